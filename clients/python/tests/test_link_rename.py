"""The recipe "Link a guest to an account" of docs/support.md: the rename."""

import itertools
import secrets
import sqlite3
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from typing import Any

from leaderboard_client import LeaderboardError
from link import LinkRefused
from linking import ADMIN, CLUSTER, Crash, LinkCase
from server import guest_id


class RenameTest(LinkCase):
    def setUp(self) -> None:
        super().setUp()
        self.key = CLUSTER.admin_key
        self.new_players(own=None)

    def assert_only_guest_is_banned(self) -> None:
        self.assertEqual({self.guest, self.account} & set(ADMIN.bans()["players"]), {self.guest})

    def test_link_to_new_account_crashing_around_each_write_keeps_name_ties_and_sealed_wins(self) -> None:
        # The writes are the rename and the ban.
        for moment in range(5):
            with self.subTest(moment=moment):
                self.new_players(own=None)
                ADMIN.submit(self.board, "rival", 5)
                ADMIN.set_display_name(self.guest, "Gus")
                ADMIN.end_season(self.board, "spring")
                ADMIN.seal_season(self.board, "spring")
                self.assertEqual(self.crashes_at(moment), moment < 4)
                self.assertEqual(self.link(), [])
                for season in ("all", "spring"):
                    self.assertEqual(list(self.ranking(season).items()), [(self.account, 5), ("rival", 5)])
                self.assertEqual(ADMIN.profile(self.account)["display_name"], "Gus")
                self.assert_only_guest_is_banned()
                self.assertRaises(LinkRefused, self.link, account="other")

    def test_link_to_new_account_crashing_while_both_play_counts_each_score_once(self) -> None:
        def play() -> None:
            player, points = next(scores, (None, 0))
            with suppress(LeaderboardError):
                if player:
                    ADMIN.submit(self.board, player, points)
                    counted.append(points)

        for is_account_first in (False, True):
            for moment in itertools.count():
                self.new_players(own=None)
                players = [self.account, self.guest] if is_account_first else [self.guest, self.account]
                scores = zip([players[0], *players * 2], (10, 100, 1000, 10_000, 100_000), strict=True)
                counted = [5]
                has_crashed = self.crashes_at(moment, play)
                play()
                self.link()
                self.assert_account_has(sum(counted))
                self.assert_only_guest_is_banned()
                if not has_crashed:
                    break

    def test_rename_arriving_after_ban_leaves_account_unbanned(self) -> None:
        delayed = []

        def delay(_: str, send: Callable[[], Any]) -> None:
            delayed.append(send)
            raise Crash

        self.assertRaises(Crash, self.link_with, delay)
        self.assertTrue(self.crashes_at(2, lambda: ADMIN.submit(self.board, self.guest, 1)))
        self.link()
        # Without its rows, the account could take the guest's again, and the ban with them.
        ADMIN.erase_player(self.account)
        delayed[0]()
        self.assert_only_guest_is_banned()

    def test_rename_with_dropped_key_is_sent_with_another(self) -> None:
        def expire_once(_: str, send: Callable[[], Any]) -> Any:
            if errors:
                raise errors.pop()
            return send()

        for moment in (0, 1):
            with self.subTest(moment=moment):
                self.new_players(own=None)
                self.crashes_at(moment)
                errors = [LeaderboardError("idempotency_key_expired", "", "unknown", "never")]
                self.link_with(expire_once)
                self.assert_account_has(5)
                self.assertEqual(ADMIN.profile(self.guest)["scores"], [])

    def test_links_at_once_of_two_guests_to_new_account_count_once(self) -> None:
        other = secrets.token_hex(16)
        ADMIN.submit(self.board, guest_id(other), 20)
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(self.link, [self.secret, other] * 4))
        self.assert_account_has(25)
        self.assert_only_guest_is_banned()

    def test_rename_overtaken_by_moderators_ban_sheds_no_ban(self) -> None:
        def ban_first(method: str, send: Callable[[], Any]) -> Any:
            if method == "PATCH":
                ADMIN.ban(self.guest, keep_scores=True, reason="cheat")
            return send()

        self.link_with(ban_first)
        self.assertEqual((ADMIN.profile(self.account)["ban"]["reason"], self.ranking()), ("cheat", {}))

    def test_link_begun_with_ban_is_finished_without_rename(self) -> None:
        self.key = CLUSTER.moderator_key
        self.assertTrue(self.crashes_at(3))
        with closing(sqlite3.connect(self.database, isolation_level=None)) as db:
            db.execute("DELETE FROM moves")
        self.key = CLUSTER.admin_key
        self.link()
        self.assert_account_has(5)
        self.assert_only_guest_is_banned()
