"""Keeps the token, and fetches a new one within the time limit of a call.

Invariant: no lock is held while the user's function runs.
"""

import re
import time
from collections.abc import Callable
from concurrent import futures
from concurrent.futures import Future
from contextvars import copy_context
from threading import TIMEOUT_MAX, Lock, Thread

from ._fork import PerProcess
from ._types import LeaderboardError


class _Fetch:
    """The latest run of the token function. Calls share it until it ends, or until `expires_at`."""

    def __init__(self) -> None:
        self.lock = Lock()
        self.result: Future[str] | None = None
        self.expires_at = 0.0


class TokenSource:
    """A fixed token, or the latest one of a function. A run that exceeds `timeout` is taken for hung.

    With `exposes_key`, the connection is not fit for an API key, so only player tokens are accepted.
    """

    def __init__(self, token: str | Callable[[], str] | None, timeout: float, exposes_key: bool) -> None:
        self._function = token if callable(token) else None
        self._token = None if token is None or callable(token) else _check_token(token, exposes_key)
        self._exposes_key = exposes_key
        self._timeout = timeout
        self._fetch = PerProcess(_Fetch)

    @property
    def can_renew(self) -> bool:
        return self._function is not None

    def get(self, deadline: float) -> str | None:
        """Returns the token, or raises `no_token` by `deadline`, which is a monotonic time."""
        if self._function is None:
            return self._token
        fetch = self._fetch.get()
        with fetch.lock:
            if self._token is not None:
                return self._token
            is_new = False
            if fetch.result is None or fetch.result.done() or time.monotonic() >= fetch.expires_at:
                fetch.result, fetch.expires_at, is_new = Future(), time.monotonic() + self._timeout, True
            result, deadline = fetch.result, min(deadline, fetch.expires_at)
        if is_new:
            self._start(self._function, result)
        return _wait(result, deadline)

    def discard(self, refused: str | None) -> None:
        with self._fetch.get().lock:
            # Another thread may have replaced it already.
            if self.can_renew and self._token == refused:
                self._token = None

    def _start(self, function: Callable[[], str], result: Future[str]) -> None:
        """Runs the function in a thread, because a call can leave a thread behind, but not interrupt it."""

        def run() -> None:
            try:
                token = _check_token(function(), self._exposes_key)
            except BaseException as error:
                result.set_exception(error)
                return
            with self._fetch.get().lock:
                # A run that was taken for hung must not replace the token of a later run.
                token = self._token = self._token or token
                result.set_result(token)

        try:
            Thread(target=copy_context().run, args=[run], daemon=True).start()
        except RuntimeError:
            # Python starts no thread while it exits, and a last score may be submitted then.
            run()


def _wait(result: Future[str], deadline: float) -> str:
    try:
        cause = result.exception(min(deadline - time.monotonic(), TIMEOUT_MAX))
    except futures.TimeoutError:
        raise LeaderboardError("no_token", "The token function did not return in time.") from None
    if isinstance(cause, Exception):
        raise LeaderboardError("no_token", f"The token function failed: {cause!r}") from cause
    return result.result()


def _check_token(token: object, exposes_key: bool) -> str:
    """The token is secret, so the errors leave it out."""
    if not isinstance(token, str) or not re.fullmatch(r"[!-~]+", token.strip()):
        raise ValueError("A token is a string of printable ASCII characters.")
    # As for the service, a player token is one with three parts.
    if exposes_key and token.count(".") != 2:
        raise ValueError(
            "An API key goes over http:// only to this machine. "
            "Use https://, or set `allow_plaintext=True` on a network that you trust."
        )
    return token.strip()
