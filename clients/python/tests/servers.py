"""Free ports for the tests, and a proxy that fails on demand."""

import itertools
import json
import os
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TypeVar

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


class Exchange(BaseHTTPRequestHandler):
    """A request at the proxy. Its public methods are the ways to treat it."""

    server: "Proxy"

    def do_GET(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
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
        connection.request(self.command, self.path, self.body, dict(self.headers))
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

    def relay_with_weak_etag(self) -> None:
        """As a proxy does that compresses answers."""
        with self._forward() as response:
            headers = [
                (name, f"W/{it}" if name.lower() == "etag" else it) for name, it in response.getheaders()
            ]
            self.answer(response.status, headers, response.read())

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


class TlsProxy(Proxy):
    """`certificate` may be changed at any time. `handshakes` counts the attempts to reach it."""

    def __init__(self, upstream: str, steps: tuple[Step, ...], certificate: ssl.SSLContext) -> None:
        self.certificate, self.handshakes = certificate, 0
        super().__init__(upstream, steps)
        self.url = f"https://127.0.0.1:{self.server_port}"

    def get_request(self) -> tuple[socket.socket, object]:
        connection, peer = super().get_request()
        self.handshakes += 1
        return self.certificate.wrap_socket(connection, server_side=True), peer
