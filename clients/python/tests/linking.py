"""What the tests of the example game's `link.py` share."""

import itertools
import logging
import secrets
import tempfile
import unittest
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from cluster import CLUSTER
from leaderboard_client import Leaderboard
from link import link
from server import guest_id

ADMIN = CLUSTER.admin
REQUEST = Leaderboard.request
logging.getLogger("link").addHandler(logging.NullHandler())


class Crash(Exception):
    pass


class LinkCase(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.database = Path(directory.name, "links.db")
        self.key = CLUSTER.moderator_key
        self.new_players()

    def new_players(self, own: int | None = 900, **rules: Any) -> None:
        """The guest has 5, on a new board with a season."""
        self.secret, self.account, self.board = (secrets.token_hex(16) for _ in range(3))
        self.guest = guest_id(self.secret)
        CLUSTER.create_board(self.board, season="spring", **rules)
        if own is not None:
            ADMIN.submit(self.board, self.account, own, metadata="own")
        ADMIN.submit(self.board, self.guest, 5, metadata="guest")

    def link(self, secret: str | None = None, account: str | None = None) -> list[Any]:
        arguments = str(self.database), secret or self.secret, account or self.account
        return link(CLUSTER.balancer, self.key, *arguments)

    def ranking(self, season: str = "all") -> dict[str, int]:
        return {it["player"]: it["score"] for it in ADMIN.top(self.board, season=season)["rows"]}

    def assert_account_has(self, score: int) -> None:
        self.assertEqual([self.ranking(), self.ranking("spring")], [{self.account: score}] * 2)

    def link_with(self, at_write: Callable[[str, Callable[[], Any]], Any]) -> None:
        """`at_write` gets the method of each of the link's writes, and a function that sends it."""

        def request(client: Leaderboard, method: str, *args: Any, **options: Any) -> Any:
            send = partial(REQUEST, client, method, *args, **options)
            return send() if client is ADMIN or method == "GET" else at_write(method, send)

        with mock.patch.object(Leaderboard, "request", request):
            self.link()

    def crashes_at(self, moment: int, meanwhile: Callable[[], object] = lambda: None) -> bool:
        """The moments are those before and after each write."""
        moments = itertools.count()

        def pass_moment() -> None:
            meanwhile()
            if next(moments) == moment:
                raise Crash

        def at_write(_: str, send: Callable[[], Any]) -> Any:
            pass_moment()
            try:
                return send()
            finally:
                pass_moment()

        with suppress(Crash):
            self.link_with(at_write)
            return False
        return True
