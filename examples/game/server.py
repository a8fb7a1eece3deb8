"""The game's own server: it serves the page, logs players in, and signs their tokens.

A login is a guest account: a cookie holds a secret, from which the player's id follows.
If your game has accounts, replace `Handler.account`.
"""

import argparse
import base64
import hashlib
import hmac
import json
import re
import secrets
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

BOARD = "dots"
TOKEN_SECONDS = 3600
COOKIE_SECONDS = 365 * 86400
NAME_LENGTH_MAX = 20
# Only these, because the directory may also hold the secret.
FILES = {"/": "index.html", "/game.js": "game.js", "/leaderboard.js": "leaderboard.js"}


class Server(ThreadingHTTPServer):
    request_queue_size = 128
    service: str
    secret: str


class Handler(BaseHTTPRequestHandler):
    server: Server

    def do_GET(self) -> None:
        if (name := FILES.get(urlsplit(self.path).path)) is None:
            return self.send_error(404)
        kind = "text/javascript" if name.endswith(".js") else "text/html"
        self.answer(Path(__file__).with_name(name).read_bytes(), {"Content-Type": kind})

    def do_POST(self) -> None:
        """`/login?name=Ann` returns a token. Without a name, the token can only read."""
        url = urlsplit(self.path)
        if url.path != "/login":
            return self.send_error(404)
        name = parse_qs(url.query).get("name", [""])[0][:NAME_LENGTH_MAX]
        player, cookie = self.account()
        claims: dict[str, object] = {
            "sub": player,
            "boards": [BOARD],
            "exp": int(time.time()) + TOKEN_SECONDS,
        }
        claims.update({"display_name": name} if name else {"read_only": True})
        token = sign(claims, self.server.secret)
        login = {"service": self.server.service, "board": BOARD, "player": player, "token": token}
        self.answer(json.dumps(login).encode(), {"Content-Type": "application/json", "Set-Cookie": cookie})

    def account(self) -> tuple[str, str]:
        """The player's id, which every ranking shows, and the cookie that proves it."""
        known = re.search(r"\bguest=([0-9a-f]{32})", self.headers.get("Cookie", ""))
        guest = known[1] if known else secrets.token_hex(16)
        cookie = f"guest={guest}; HttpOnly; SameSite=Strict; Max-Age={COOKIE_SECONDS}"
        return hashlib.sha256(guest.encode()).hexdigest()[:24], cookie

    def answer(self, body: bytes, headers: dict[str, str]) -> None:
        self.send_response(200)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


def sign(claims: dict[str, object], secret: str) -> str:
    """A JWT, as any JWT library makes it."""

    def encode(data: bytes) -> bytes:
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    signed = b".".join(encode(json.dumps(it).encode()) for it in ({"alg": "HS256"}, claims))
    return (signed + b"." + encode(hmac.digest(secret.encode(), signed, "sha256"))).decode()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("token_keys", type=Path, help="the cluster's file of secrets")
    parser.add_argument("--service", default="http://localhost:8080", help="the balancer's URL for browsers")
    parser.add_argument("--port", type=int, default=3000)
    args = parser.parse_args()
    try:
        secret = re.findall(r"(?m)^[^#\s]+\s+HS256\s+(\S+)", args.token_keys.read_text())[-1]
    except (OSError, ValueError, IndexError):
        parser.error(f"{args.token_keys} has no HS256 secret: create it with `leaderboard key new-secret`")
    with Server(("127.0.0.1", args.port), Handler) as server, suppress(KeyboardInterrupt):
        server.service, server.secret = args.service, secret
        print(f"Open http://localhost:{server.server_port}", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main()
