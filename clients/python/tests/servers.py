"""Real processes for the tests, and a proxy that fails on demand."""

import itertools
import json
import os
import re
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import TypeVar

from leaderboard_client import Leaderboard

PROGRAM = os.environ["LEADERBOARD_PROGRAM"]
PORTS = itertools.count(int(os.environ["CLIENTS_PORT"]))
T = TypeVar("T")


def address() -> str:
    return f"127.0.0.1:{next(PORTS)}"


def until(condition: Callable[[], T]) -> T:
    """Waits until `condition` returns something, and returns that."""
    deadline = time.monotonic() + 60
    while not (found := condition()):
        assert time.monotonic() < deadline, "the condition never came true"
        time.sleep(0.02)
    return found


def run(*args: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([PROGRAM, *args], capture_output=True, text=True, check=True)


class Cluster:
    """Three nodes and a balancer, each known by its URL."""

    def __init__(self) -> None:
        self._dir = tempfile.TemporaryDirectory()
        keys, self._secrets = Path(self._dir.name, "keys"), Path(self._dir.name, "secrets")
        made = run("key", "new", "--name", "test", "--scope", "admin")
        self.admin_key = re.findall(r"lbk_\w+", made.stderr)[0]
        staff = run("key", "new", "--name", "staff", "--scope", "moderate")
        self.moderator_key = re.findall(r"lbk_\w+", staff.stderr)[0]
        keys.write_text(made.stdout + staff.stdout)
        self._secrets.write_text(run("key", "new-secret", "--name", "test").stdout)
        self._options = [
            "--exit-with-stdin",
            "--log=error",
            f"--api-keys={keys}",
            f"--token-keys={self._secrets}",
        ]
        nodes = [(node, address(), address()) for node in (1, 2, 3)]
        peers = ",".join(f"{node}={raft}" for node, _, raft in nodes)
        self._commands = {}
        for node, http, raft in nodes:
            own = [f"--id={node}", f"--http={http}", f"--raft={raft}", f"--data-dir={self._dir.name}/{node}"]
            self._commands[f"http://{http}"] = ["node", *own, f"--peers={peers}"]
        self.nodes = list(self._commands)
        listen, upstream = address(), ",".join(http for _, http, _ in nodes)
        self.balancer = f"http://{listen}"
        self._commands[self.balancer] = ["balancer", f"--listen={listen}", f"--nodes={upstream}"]
        self.urls = [self.balancer, *self.nodes]
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self.admin = Leaderboard(self.urls, token=self.admin_key)

    def start(self, urls: list[str]) -> None:
        for url in urls:
            command = [PROGRAM, *self._commands[url], *self._options]
            self._processes[url] = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        for url in urls:
            Leaderboard(url, timeout=60).request("GET", "/readyz")

    def kill(self, urls: Iterable[str]) -> None:
        for url in urls:
            with self._processes.pop(url) as process:
                process.kill()

    def stop(self) -> None:
        self.kill(list(self._processes))
        self._dir.cleanup()

    def leader(self) -> str:
        return self.nodes[until(lambda: self.admin.request("GET", "/v1/cluster")["leader"]) - 1]

    def create_board(self, board: str, **rules: object) -> None:
        self.admin.request("PUT", "/v1/boards/{board}", {"board": board}, {"operator": "sum", **rules})

    def sign(self, player: str, board: str = "default") -> str:
        options = f"--token-keys={self._secrets}", f"--player={player}", f"--board={board}"
        return run("key", "sign", *options).stdout


class Exchange(BaseHTTPRequestHandler):
    """A request at the proxy. Its public methods are the ways to treat it."""

    server: "Proxy"

    def do_GET(self) -> None:
        self._body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        seen, steps = self.server.seen, self.server.steps
        self.server.connections.add(self.connection)
        seen.append(dict(self.headers))
        # The client may have left, or the cluster have stopped.
        with suppress(OSError, HTTPException):
            steps[min(len(seen), len(steps)) - 1](self)

    do_POST = do_PUT = do_PATCH = do_DELETE = do_GET

    def log_message(self, *_: object) -> None:
        pass

    def _forward(self) -> HTTPResponse:
        connection = HTTPConnection(self.server.upstream.removeprefix("http://"))
        connection.request(self.command, self.path, self._body, dict(self.headers))
        with closing(connection.sock):
            return connection.getresponse()

    def answer(self, status: int, headers: Iterable[tuple[str, str]] = (), body: bytes = b"") -> None:
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() != "transfer-encoding":
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def relay(self, last: bytes | None = None) -> None:
        with self._forward() as response:
            self.answer(response.status, response.getheaders())
            while data := response.read1():
                self.wfile.write(data)
                if last and last in data:
                    return

    def keep_alive(self) -> None:
        self.answer(200, [("Connection", "keep-alive"), ("Content-Length", "2")], b"{}")

    def lose_answer(self) -> None:
        self._forward().close()

    def hang(self) -> None:
        self.rfile.read()

    def freeze_after_snapshot(self) -> None:
        self.relay(last=b"event: snapshot")
        self.hang()


Step = Callable[[Exchange], None]


def refuse(status: int, code: str, retry: str, *headers: tuple[str, str]) -> Step:
    problem = {"code": code, "detail": "", "outcome": "not_applied", "retry": retry}
    return lambda exchange: exchange.answer(status, headers, json.dumps(problem).encode())


def succeed(index: int, *headers: tuple[str, str]) -> Step:
    return lambda exchange: exchange.answer(200, [("Raft-Index", str(index)), *headers], b"{}")


def expire(offer: int | None) -> Step:
    """Refuses a write's `Idempotency-Since`, and perhaps offers another."""
    problem = {"code": "idempotency_key_expired", "detail": "", "outcome": "unknown", "retry": "never"}
    headers = [] if offer is None else [("Idempotency-Since", str(offer))]
    return lambda exchange: exchange.answer(409, headers, json.dumps(problem).encode())


class Proxy(ThreadingHTTPServer):
    """Treats each request by the next of `steps`, and repeats the last. `seen` has the headers."""

    def __init__(self, upstream: str, steps: tuple[Step, ...]) -> None:
        super().__init__(("127.0.0.1", next(PORTS)), Exchange)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.upstream, self.steps = upstream, steps
        self.seen: list[dict[str, str]] = []
        self.connections: set[socket.socket] = set()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def stop(self) -> None:
        self.shutdown()
        self.server_close()
