"""Keeps connections between requests.

Invariant: a connection serves one request of one process at a time, and is kept only after its answer
was read to the end. The pool never repeats a request: only the client knows when that is safe.
"""

import os
import ssl
import time
from collections import deque
from contextlib import suppress
from http.client import HTTPConnection, HTTPSConnection
from urllib.parse import SplitResult

CONNECTIONS_MAX = 32
# Below the service's `--idle-timeout`, and the time after which a NAT silently forgets a connection.
_IDLE_MAX = 20


class Pool:
    """Threads share it without a lock, which a fork could inherit locked: `deque.pop` is atomic."""

    def __init__(self, ssl_context: ssl.SSLContext | None) -> None:
        self._ssl_context = ssl_context
        self._idle: dict[SplitResult, deque[tuple[HTTPConnection, int, float]]] = {}

    def take(self, url: SplitResult, timeout: float, *, may_reuse: bool) -> HTTPConnection:
        """Returns a kept connection, or a connection that is not yet open."""
        with suppress(KeyError, IndexError):
            while may_reuse:
                connection, process, kept_at = self._idle[url].pop()
                # By the wall clock, which also runs while the device sleeps.
                if process == os.getpid() and time.time() - kept_at < _IDLE_MAX and _is_quiet(connection):
                    connection.sock.settimeout(timeout)
                    return connection
                connection.close()
        # Unlike urllib, http.client follows no redirect, which would take the token elsewhere.
        if url.scheme == "https":
            return HTTPSConnection(url.netloc, timeout=timeout, context=self._ssl_context)
        return HTTPConnection(url.netloc, timeout=timeout)

    def keep(self, url: SplitResult, connection: HTTPConnection) -> None:
        idle = self._idle.setdefault(url, deque())
        if len(idle) < CONNECTIONS_MAX:
            idle.append((connection, os.getpid(), time.time()))
        else:
            connection.close()

    def close(self) -> None:
        for idle in list(self._idle.values()):
            with suppress(IndexError):
                while True:
                    idle.pop()[0].close()

    __del__ = close


def _is_quiet(connection: HTTPConnection) -> bool:
    """Whether the peer has neither closed the connection nor sent something, such as a proxy's 408."""
    try:
        connection.sock.setblocking(False)
        connection.sock.recv(1)
    except OSError as error:
        return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
    return False
