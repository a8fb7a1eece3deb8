"""The game's own server: it logs guests in, and signs their tokens. For trials, it also serves the page.

`POST /login?name=Ann` takes `{"secret": "…"}`. The device has made that secret, and the player's id
is its hash. If your game has accounts, replace `Handler.guest_secret` and `guest_id`.

Browsers keep a server's cookie longer than a page's storage, so each login from the login's own origin
copies the secret to a cookie. The cookie wins over the posted secret, and the answer then has
its `secret`. A page that has a stored secret overrules the cookie with `{"secret": "…", "stored": true}`.
A page that knows the login under another path than `/login` adds that `path`.
"""

import argparse
import base64
import hashlib
import hmac
import json
import re
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

TOKEN_SECONDS = 3600
# The longest life that browsers give a cookie.
COOKIE_SECONDS = 400 * 86400
# Browsers let no other host, and no page without HTTPS, set a cookie with this prefix.
HTTPS_PREFIX = "__Host-"
SECRET = r"[0-9A-Za-z_-]{32,128}"
BODY_BYTES_MAX = 1024
NAME_LENGTH_MAX = 20
# Only these, because the directory may also hold the secret.
FILES = {"/": "index.html"} | {f"/{it}": it for it in ("game.js", "guest.js", "leaderboard.js")}


class Server(ThreadingHTTPServer):
    request_queue_size = 128
    service: str
    board: str
    token_keys: Path
    token_secret: str


class Handler(BaseHTTPRequestHandler):
    server: Server
    timeout = 10

    def do_GET(self) -> None:
        path = urlsplit(self.path).path
        if path == "/login":
            return self.refuse(405, "This login takes a POST with the secret of a guest.")
        if (name := FILES.get(path)) is None:
            return self.refuse(404, "There is no such file.")
        kind = "text/javascript" if name.endswith(".js") else "text/html"
        self.answer(200, kind, Path(__file__).with_name(name).read_bytes())

    def do_OPTIONS(self) -> None:
        self.answer(200, "text/plain", b"")

    def do_POST(self) -> None:
        url = urlsplit(self.path)
        if url.path != "/login":
            return self.refuse(404, "The login is at /login.")
        try:
            body = self.read_body()
            secret, is_from_cookie = self.guest_secret(body)
            player = guest_id(secret)
        except ValueError as error:
            return self.refuse(400, str(error))
        expiry = int(time.time()) + TOKEN_SECONDS
        claims: dict[str, object] = {"sub": player, "boards": [self.server.board], "exp": expiry}
        if name := parse_qs(url.query).get("name", [""])[0][:NAME_LENGTH_MAX]:
            claims["display_name"] = name
        token = sign(claims, self.token_secret())
        login = {"service": self.server.service, "board": self.server.board, "player": player, "token": token}
        if is_from_cookie:
            login["secret"] = str(secret)
        self.answer(200, "application/json", json.dumps(login).encode(), self.cookie(body, str(secret)))

    def read_body(self) -> dict[str, object]:
        length = self.headers.get("Content-Length", "0")
        if not re.fullmatch(r"[0-9]{1,9}", length) or int(length) > BODY_BYTES_MAX:
            raise ValueError(f"The body may have up to {BODY_BYTES_MAX} bytes.")
        with suppress(ValueError, RecursionError):
            body = json.loads(self.rfile.read(int(length)))
            if isinstance(body, dict) and "secret" in body:
                return body
        raise ValueError("The body must be a JSON object with a `secret`.")

    def guest_secret(self, body: dict[str, object]) -> tuple[object, bool]:
        """The secret, and whether it is from the cookie, which no page can read by itself."""
        pattern = rf"(?:^|; *){self.cookie_name(body)}=({SECRET})(?:;|$)"
        cookie = re.search(pattern, self.headers.get("Cookie", ""))
        return (cookie[1], True) if cookie and not body.get("stored") else (body["secret"], False)

    def cookie_name(self, body: dict[str, object]) -> str:
        """All ports and paths of a host share its cookies, so the name tells the logins of games apart."""
        scheme, _, host = self.headers.get("Origin", "").partition("://")
        login = f"{host}{body.get('path', '/login')}".encode(errors="replace")
        prefix = "" if scheme == "http" else HTTPS_PREFIX
        return f"{prefix}guest-{hashlib.sha256(login).hexdigest()[:16]}"

    def cookie(self, body: dict[str, object], secret: str) -> str | None:
        """None for other origins, or another site's form could replace the guest with one that it knows."""
        scheme, _, host = self.headers.get("Origin", "").partition("://")
        if self.headers["Sec-Fetch-Site"] != "same-origin" and not (host and host == self.headers["Host"]):
            return None
        secure = "" if scheme == "http" else "; Secure"
        attributes = f"Path=/; Max-Age={COOKIE_SECONDS}; HttpOnly; SameSite=Strict{secure}"
        return f"{self.cookie_name(body)}={secret}; {attributes}"

    def token_secret(self) -> str:
        """Follows a rotation. While the file is unusable, the last secret stays, as it does in the nodes."""
        try:
            self.server.token_secret = newest_secret(self.server.token_keys)
        except (OSError, ValueError) as error:
            self.log_error("Signing with the previous secret: %s", error)
        return self.server.token_secret

    def refuse(self, status: int, detail: str) -> None:
        self.answer(status, "application/json", json.dumps({"detail": detail}).encode())

    def answer(self, status: int, kind: str, body: bytes, cookie: str | None = None) -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", "no-store")
        if cookie:
            self.send_header("Set-Cookie", cookie)
        # Any site may log its own guests in. With `*`, a browser hides the answer to a request with cookies.
        self.send_header("Access-Control-Allow-Origin", "*")
        self.send_header("Access-Control-Allow-Headers", "Content-Type")
        self.end_headers()
        self.wfile.write(body)


def guest_id(secret: object) -> str:
    """The player's id, which every ranking shows. Only the secret proves it."""
    if not isinstance(secret, str) or not re.fullmatch(SECRET, secret):
        raise ValueError("A secret has 32 to 128 random letters, digits, `-` or `_`.")
    return hashlib.sha256(secret.encode()).hexdigest()[:24]


def newest_secret(token_keys: Path) -> str:
    secrets: list[str] = re.findall(r"(?m)^[^#\s]+\s+HS256\s+(\S+)", token_keys.read_text())
    if not secrets:
        raise ValueError(f"{token_keys} has no HS256 secret")
    return secrets[-1]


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
    parser.add_argument("--board", default="dots", help="the board that the tokens allow")
    parser.add_argument("--port", type=int, default=3000)
    args = parser.parse_args()
    try:
        secret = newest_secret(args.token_keys)
    except (OSError, ValueError) as error:
        parser.error(f"{error}: create the file with `leaderboard key new-secret`")
    with Server(("127.0.0.1", args.port), Handler) as server, suppress(KeyboardInterrupt):
        server.service, server.board = args.service, args.board
        server.token_keys, server.token_secret = args.token_keys, secret
        print(f"Open http://localhost:{server.server_port}", flush=True)
        server.serve_forever()


if __name__ == "__main__":
    main()
