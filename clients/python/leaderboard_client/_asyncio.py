"""The client for asyncio. It runs the blocking client in threads, so the rules for retries exist once."""

import asyncio
import contextvars
import inspect
import ssl
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator, Iterable
from concurrent.futures import Future
from contextlib import suppress
from functools import wraps
from typing import Any, Concatenate, ParamSpec, TypeVar

from ._cancellation import cancelled
from ._client import Leaderboard
from ._fork import PerProcess
from ._methods import AsyncMethods
from ._pool import CONNECTIONS_MAX
from ._types import LeaderboardError

_P = ParamSpec("_P")
_T = TypeVar("_T")
_loop: contextvars.ContextVar[asyncio.AbstractEventLoop] = contextvars.ContextVar("loop")


def _coroutine(
    method: Callable[Concatenate[Leaderboard, _P], _T],
) -> Callable[Concatenate["AsyncLeaderboard", _P], Coroutine[Any, Any, _T]]:
    @wraps(method)
    async def call(self: "AsyncLeaderboard", /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
        slots = self._calls.get()
        if not await _acquire(slots, self._queue_timeout):
            given = inspect.signature(method).bind(self._client, *args, **kwargs).arguments
            raise _queue_error(given.get("key"), given.get("since"))
        return await _in_thread(lambda: method(self._client, *args, **kwargs), slots.release)

    return call


def _generator(
    method: Callable[Concatenate[Leaderboard, _P], Generator[_T, None, None]],
) -> Callable[Concatenate["AsyncLeaderboard", _P], AsyncGenerator[_T, None]]:
    @wraps(method)
    async def call(
        self: "AsyncLeaderboard", /, *args: _P.args, **kwargs: _P.kwargs
    ) -> AsyncGenerator[_T, None]:
        items = method(self._client, *args, **kwargs)
        try:
            while (item := await _in_thread(lambda: next(items, None))) is not None:
                yield item
        finally:
            # A generator that still runs was cancelled, and ends at its next event.
            with suppress(ValueError):
                items.close()

    return call


class AsyncLeaderboard(AsyncMethods):
    """`Leaderboard` for one event loop. `token` may also be a coroutine function.

    Such a function runs in the event loop, and is cancelled after `attempt_timeout`.
    Up to 32 calls run at once, besides any number of lists. Others first wait up to `timeout`,
    and then fail with `no_answer`. A cancelled write may still count.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        token: str | Callable[[], str | Awaitable[str]] | None = None,
        allow_plaintext: bool = False,
        timeout: float = 30,
        attempt_timeout: float = 10,
        silence_timeout: float = 8,
        ssl_context: ssl.SSLContext | None = None,
    ) -> None:
        self._calls = PerProcess(lambda: asyncio.Semaphore(CONNECTIONS_MAX))
        self._queue_timeout = timeout
        self._client = Leaderboard(
            endpoints,
            token=(lambda: _resolve(token(), attempt_timeout)) if callable(token) else token,
            allow_plaintext=allow_plaintext,
            timeout=timeout,
            attempt_timeout=attempt_timeout,
            silence_timeout=silence_timeout,
            ssl_context=ssl_context,
        )

    async def __aenter__(self) -> "AsyncLeaderboard":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the kept connections."""
        await _in_thread(self._client.close)

    submit = _coroutine(Leaderboard.submit)
    submit_many = _coroutine(Leaderboard.submit_many)
    request = _coroutine(Leaderboard.request)
    pages = _generator(Leaderboard.pages)
    follow = _generator(Leaderboard.follow)


async def _acquire(slots: asyncio.Semaphore, timeout: float) -> bool:
    """Before Python 3.12, `wait_for` would swallow a cancellation that arrives together with the slot."""
    slot = asyncio.create_task(slots.acquire())
    try:
        await asyncio.wait([slot], timeout=timeout)
        return slot.done()
    except asyncio.CancelledError:
        if slot.done() and not slot.cancelled():
            slots.release()
        raise
    finally:
        slot.cancel()


def _queue_error(key: str | None, since: int | None) -> LeaderboardError:
    error = LeaderboardError("no_answer", "Earlier calls still wait for the service.", key=key, since=since)
    # The caller may have used its own key before.
    if key is not None:
        error.outcome, error.retry = "unknown", "same_key_only"
    return error


async def _in_thread(work: Callable[[], _T], on_exit: Callable[[], None] = lambda: None) -> _T:
    """Not in the loop's executor: waiting lists would use up its threads, and delay the program's exit."""
    loop, stop = asyncio.get_running_loop(), threading.Event()
    result: Future[_T] = Future()
    result.set_running_or_notify_cancel()

    def run() -> None:
        cancelled.set(stop)
        _loop.set(loop)
        try:
            result.set_result(work())
        except BaseException as error:
            result.set_exception(error)
        # The loop may be closed by now.
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(on_exit)

    try:
        threading.Thread(target=contextvars.copy_context().run, args=[run], daemon=True).start()
    except Exception:
        on_exit()
        raise
    try:
        return await asyncio.wrap_future(result)
    finally:
        stop.set()


def _resolve(token: str | Awaitable[str], timeout: float) -> str:
    if inspect.isawaitable(token):
        return asyncio.run_coroutine_threadsafe(asyncio.wait_for(token, timeout), _loop.get()).result()
    return token
