"""The token function, and forks. These tests need no cluster."""

import asyncio
import contextvars
import os
import signal
import threading
import unittest
import warnings
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any
from unittest import mock

from leaderboard_client import AsyncLeaderboard, Leaderboard, LeaderboardError
from servers import Proxy, succeed

# Only a failing test waits so long.
PATIENCE = 10
SHORT = 0.05


def in_thread(work: Callable[[], object]) -> Future[Any]:
    """Gives the result or the error of `work`, in a thread that may be left behind."""
    result: Future[Any] = Future()

    def run() -> None:
        try:
            result.set_result(work())
        except LeaderboardError as error:
            result.set_result(error)

    threading.Thread(target=run, daemon=True).start()
    return result


class HangsOnce:
    """A token function whose first run lasts until `release` is set."""

    def __init__(self) -> None:
        self.runs: list[threading.Thread] = []
        self.entered, self.release = threading.Event(), threading.Event()

    def __call__(self) -> str:
        self.runs.append(threading.current_thread())
        if self.entered.is_set():
            return "later"
        self.entered.set()
        self.release.wait()
        return "first"


class TokenTest(unittest.TestCase):
    def setUp(self) -> None:
        self.proxy, self.token = Proxy("", (succeed(1),)), HangsOnce()
        self.addCleanup(self.proxy.stop)
        self.addCleanup(self.token.release.set)

    def tokens_sent(self) -> list[str]:
        return [it["Authorization"].removeprefix("Bearer ") for it in self.proxy.seen]

    def assert_succeeds_in_child(self, call: Callable[[], object]) -> None:
        with warnings.catch_warnings():
            # Python 3.12 warns of a fork with threads, which is the case under test.
            warnings.simplefilter("ignore", DeprecationWarning)
            child = os.fork()
        if child == 0:
            try:
                signal.alarm(PATIENCE)
                call()
                os._exit(0)
            finally:
                os._exit(1)
        self.assertEqual(os.waitpid(child, 0)[1], 0)

    def test_function_hangs_call_fails_at_its_time_limit(self) -> None:
        client = Leaderboard(self.proxy.url, token=self.token, timeout=SHORT)
        error = in_thread(lambda: client.submit("default", "a", 1)).result(PATIENCE)
        self.assertEqual((error.code, error.outcome, self.proxy.seen), ("no_token", "not_applied", []))

    def test_function_hangs_for_good_later_call_runs_it_again(self) -> None:
        client = Leaderboard(self.proxy.url, token=self.token, timeout=SHORT)
        in_thread(lambda: client.top("default")).result(PATIENCE)
        with mock.patch.object(client, "_timeout", PATIENCE):
            client.top("default")
        self.assertEqual(self.tokens_sent(), ["later"])

    def test_function_returns_late_next_call_uses_its_token(self) -> None:
        client = Leaderboard(self.proxy.url, token=self.token, timeout=SHORT)
        in_thread(lambda: client.top("default")).result(PATIENCE)
        self.token.entered.wait(PATIENCE)
        self.token.release.set()
        self.token.runs[0].join()
        with mock.patch.object(client, "_timeout", PATIENCE):
            client.top("default")
        self.assertEqual(self.tokens_sent(), ["first"])

    def test_calls_at_once_without_time_limit_share_one_run(self) -> None:
        client = Leaderboard(self.proxy.url, token=self.token, timeout=float("inf"))
        calls = [in_thread(lambda: client.top("default")) for _ in range(4)]
        self.token.entered.wait(PATIENCE)
        self.token.release.set()
        self.assertEqual([it.result(PATIENCE) for it in calls], [{}] * 4)
        self.assertEqual((self.tokens_sent(), len(self.token.runs)), (["first"] * 4, 1))

    def test_function_sees_context_of_caller_also_if_no_thread_starts(self) -> None:
        login: contextvars.ContextVar[str] = contextvars.ContextVar("login")
        login.set("ann")
        Leaderboard(self.proxy.url, token=login.get).top("default")
        with mock.patch("leaderboard_client._token.Thread") as thread:
            thread.return_value.start.side_effect = RuntimeError
            Leaderboard(self.proxy.url, token=login.get).top("default")
        self.assertEqual(self.tokens_sent(), ["ann", "ann"])

    def test_asyncio_coroutine_hangs_all_calls_fail_at_their_time_limit(self) -> None:
        async def main() -> list[Any]:
            never = asyncio.Event()
            client = AsyncLeaderboard(self.proxy.url, token=never.wait, timeout=SHORT, attempt_timeout=600)
            calls = asyncio.gather(*(client.top("default") for _ in range(10)), return_exceptions=True)
            return await asyncio.wait_for(calls, PATIENCE)

        self.assertEqual([it.code for it in asyncio.run(main())], ["no_token"] * 10)

    def test_fork_while_function_runs_child_fetches_its_own_token(self) -> None:
        client = Leaderboard(self.proxy.url, token=self.token)
        call = in_thread(lambda: client.top("default"))
        self.token.entered.wait(PATIENCE)
        self.assert_succeeds_in_child(lambda: client.top("default"))
        self.token.release.set()
        call.result(PATIENCE)
        self.assertEqual(self.tokens_sent(), ["later", "first"])

    def test_fork_while_index_is_recorded_child_records_its_own(self) -> None:
        client = Leaderboard(self.proxy.url)

        def held_max(*values: int) -> int:
            # Only the first index is compared with 0, and that happens under the lock.
            if values == (1, 0):
                self.token()
            return max(values)

        with mock.patch("leaderboard_client._client.max", held_max, create=True):
            call = in_thread(lambda: client.top("default"))
            self.assertTrue(self.token.entered.wait(PATIENCE))
            self.assert_succeeds_in_child(lambda: client.top("default"))
            self.token.release.set()
            call.result(PATIENCE)

    @mock.patch("leaderboard_client._asyncio.CONNECTIONS_MAX", 1)
    def test_fork_while_asyncio_slots_are_taken_child_has_its_own(self) -> None:
        client = AsyncLeaderboard(self.proxy.url, token=self.token)
        call = in_thread(lambda: asyncio.run(client.top("default")))
        self.token.entered.wait(PATIENCE)
        self.assert_succeeds_in_child(lambda: asyncio.run(client.top("default")))
        self.token.release.set()
        call.result(PATIENCE)
