"""The recipe "Link a guest to an account" of docs/support.md: the merge."""

import json
import re
import secrets
import sqlite3
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from cluster import run
from leaderboard_client import Leaderboard, LeaderboardError
from link import GUESTS_PER_ACCOUNT_MAX, LinkRefused, link
from linking import ADMIN, CLUSTER, REQUEST, LinkCase
from server import guest_id


def is_correction(method: str, route: str) -> bool:
    return method == "PUT" and route == "/v1/boards/{board}/players/{player}"


class MergeTest(LinkCase):
    def crash_at(self, moment: int) -> None:
        """Counts the moments from the end of the refused rename."""
        self.assertTrue(self.crashes_at(moment + 2))

    def test_link_repeated_merges_once_by_operator(self) -> None:
        for rules, own, score, metadata in [
            ({"operator": "sum"}, 900, 905, "own"),
            ({"operator": "sum"}, None, 5, "guest"),
            ({"operator": "best"}, 900, 900, "own"),
            ({"operator": "best", "order": "asc"}, 900, 5, "guest"),
            ({"operator": "min"}, 900, 5, "guest"),
            ({"operator": "max"}, 1, 5, "guest"),
            ({"operator": "first"}, 900, 900, "own"),
        ]:
            with self.subTest(rules=rules, own=own):
                self.new_players(own, **rules)
                self.assertEqual([self.link(), self.link()], [[], []])
                self.assert_account_has(score)
                self.assertEqual(ADMIN.player(self.board, self.account)["metadata"], metadata)

    def test_link_crashing_around_each_write_while_account_plays_counts_once(self) -> None:
        # The writes are the ban, and a correction for each of two rankings.
        for own in (900, None):
            for moment in range(6):
                with self.subTest(own=own, moment=moment):
                    self.new_players(own)
                    self.crash_at(moment)
                    ADMIN.submit(self.board, self.account, 30)
                    self.link()
                    self.assert_account_has((own or 0) + 35)

    def test_link_with_dropped_key_stops_without_adding(self) -> None:
        self.crash_at(3)
        expired = LeaderboardError("idempotency_key_expired", "", "unknown", "never")

        def request(client: Leaderboard, method: str, route: str, *args: Any, **options: Any) -> Any:
            if is_correction(method, route):
                self.assertIsNotNone(options["since"])
                raise expired
            return REQUEST(client, method, route, *args, **options)

        with mock.patch.object(Leaderboard, "request", request), self.assertRaises(LeaderboardError):
            self.link()
        self.link()
        self.assert_account_has(905)

    def test_links_at_once_to_two_accounts_count_once(self) -> None:
        def attempt(account: str) -> None:
            with suppress(LinkRefused):
                self.link(account=account)

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(attempt, [self.account, "other"] * 4))
        outcomes = [{self.account: 905}, {self.account: 900, "other": 5}]
        self.assertIn([self.ranking(), self.ranking("spring")], [[it, it] for it in outcomes])

    def test_doubtful_score_repeated_with_guests_token_counts_once(self) -> None:
        device = Leaderboard(CLUSTER.balancer, token=CLUSTER.sign(self.guest, self.board))
        self.addCleanup(device.close)
        for _ in range(2):
            device.submit(self.board, self.guest, 10, key="doubtful")
        self.link()
        device.submit(self.board, self.guest, 10, key="doubtful")
        with self.assertRaisesRegex(LeaderboardError, "player_banned"):
            device.submit(self.board, self.guest, 20)
        self.link()
        self.assert_account_has(915)

    def test_link_after_sanction_is_refused(self) -> None:
        for number, sanction in enumerate(
            [
                lambda: ADMIN.ban(self.guest, keep_scores=False),
                lambda: ADMIN.ban(self.guest, keep_scores=True, reason="cheat"),
                lambda: ADMIN.hide_player(self.guest, "cheat"),
                lambda: ADMIN.hide_score(self.board, self.guest, "cheat", season="spring"),
                lambda: ADMIN.ban(self.account, keep_scores=True),
            ]
        ):
            with self.subTest(number):
                self.new_players()
                sanction()
                before = ADMIN.profile(self.guest), ADMIN.profile(self.account)
                self.assertRaises(LinkRefused, self.link)
                self.assertEqual((ADMIN.profile(self.guest), ADMIN.profile(self.account)), before)

    def link_after(self, before_each_ban: Callable[[], object]) -> None:
        def request(client: Leaderboard, method: str, route: str, *args: Any, **options: Any) -> Any:
            if client is not ADMIN and route == "/v1/bans/{player}":
                before_each_ban()
            return REQUEST(client, method, route, *args, **options)

        with mock.patch.object(Leaderboard, "request", request):
            self.link()

    def test_link_overtaken_by_moderators_ban_leaves_that_ban(self) -> None:
        for keep_scores in (True, False):
            with self.subTest(keep_scores=keep_scores):
                self.new_players()
                ban = partial(ADMIN.ban, self.guest, keep_scores=keep_scores, reason="cheat")
                self.assertRaises(LinkRefused, self.link_after, ban)
                self.assertEqual(ADMIN.profile(self.guest)["ban"]["reason"], "cheat")
                self.assert_account_has(900)

    def test_link_while_guest_keeps_playing_moves_every_score(self) -> None:
        receipts = []
        self.link_after(lambda: receipts.append(ADMIN.submit(self.board, self.guest, 1)))
        self.assert_account_has(905 + len(receipts))

    def test_link_without_secret_or_to_itself_moves_nothing(self) -> None:
        self.assertRaises(LinkRefused, self.link, secret=self.guest)
        self.assertRaises(LinkRefused, self.link, account=self.guest)
        self.link(secret=secrets.token_hex(16))
        self.assertEqual(self.ranking(), {self.account: 900, self.guest: 5})

    def test_link_after_lifted_ban_or_lost_database_adds_nothing(self) -> None:
        self.link()
        ADMIN.unban(self.guest)
        self.assertRaises(LinkRefused, self.link, account="other")
        self.link()
        self.database.unlink()
        self.assertRaises(LinkRefused, self.link)
        self.assert_account_has(905)

    def test_link_repeated_after_rename_of_board_adds_nothing(self) -> None:
        for is_name_reused in (False, True):
            with self.subTest(is_name_reused=is_name_reused):
                self.new_players()
                name = secrets.token_hex(16)
                if is_name_reused:
                    CLUSTER.create_board(name)
                    ADMIN.submit(name, self.guest, 1)
                self.link()
                if is_name_reused:
                    ADMIN.delete_board(name)
                self.rename_board(name)
                self.assertEqual(self.link(), [])
                self.assert_account_has(905)

    def test_link_repeated_after_board_takes_name_of_unfinished_one_adds_nothing(self) -> None:
        name = secrets.token_hex(16)
        CLUSTER.create_board(name, bounds={"max": 100})
        for player in (self.guest, self.account):
            ADMIN.submit(name, player, 60)
        self.assertEqual(len(self.link()), 1)
        ADMIN.delete_board(name)
        self.rename_board(name)
        self.link()
        self.assert_account_has(905)

    def test_link_begun_with_names_alone_is_finished(self) -> None:
        self.crash_at(2)
        with closing(sqlite3.connect(self.database, isolation_level=None)) as db:
            rankings = [[self.board, "all"], [self.board, "spring"]]
            db.execute("UPDATE links SET rankings = ?", (json.dumps(rankings),))
        self.link()
        self.assert_account_has(905)

    def rename_board(self, name: str) -> None:
        backup = str(self.database.with_name(name))
        for command in (["save", backup], ["restore-board", backup, self.board, "--as", name]):
            run("backup", *command, "--endpoints", CLUSTER.balancer, "--api-key", CLUSTER.admin_key)
        ADMIN.delete_board(self.board)
        self.board = name

    def test_link_leaves_sealed_and_refused_rows(self) -> None:
        self.new_players(bounds={"max": 902})
        ADMIN.end_season(self.board, "spring")
        ADMIN.seal_season(self.board, "spring")
        self.assertEqual([it["season"] for it in self.link()], ["all"])
        self.assertEqual(self.ranking("spring"), {self.account: 900, self.guest: 5})
        ADMIN.update_board(self.board, {"bounds": {"max": 1000}})
        self.assertEqual((self.link(), self.ranking()), ([], {self.account: 905}))

    def test_link_interrupted_by_seal_returns_row_unless_it_has_moved(self) -> None:
        for moment, left, score in [(1, ["spring"], 900), (4, ["spring"], 900), (5, [], 905)]:
            with self.subTest(moment=moment):
                self.new_players()
                ADMIN.end_season(self.board, "spring")
                self.crash_at(moment)
                ADMIN.seal_season(self.board, "spring")
                self.assertEqual([it["season"] for it in self.link()], left)
                self.assertEqual(self.ranking("spring"), {self.account: score})

    def test_link_with_sum_beyond_all_scores_returns_rows(self) -> None:
        self.new_players(2**53 - 1)
        self.assertEqual([it["season"] for it in self.link()], ["all", "spring"])

    def test_link_with_slash_after_url_moves_rows(self) -> None:
        link(f"{CLUSTER.balancer}/", CLUSTER.moderator_key, str(self.database), self.secret, self.account)
        self.assert_account_has(905)

    def test_link_of_guest_on_many_boards_moves_all_pages(self) -> None:
        while not ADMIN.profile(self.guest)["next"]:
            for _ in range(10):
                board = secrets.token_hex(8)
                CLUSTER.create_board(board, season="spring", windows=["day", "week", "month"])
                ADMIN.submit(board, self.guest, 1)
        self.link()
        self.assert_account_has(905)

    def test_link_of_more_rows_reads_no_more_profiles(self) -> None:
        def profiles_read(boards: int) -> int:
            self.new_players()
            for board in [secrets.token_hex(8) for _ in range(boards)]:
                CLUSTER.create_board(board)
                ADMIN.submit_many(board, [{"player": it, "score": 1} for it in (self.guest, self.account)])
            with mock.patch.object(Leaderboard, "request", autospec=True, side_effect=REQUEST) as request:
                self.link()
            return sum(it.args[1:3] == ("GET", "/v1/players/{player}") for it in request.call_args_list)

        self.assertEqual(profiles_read(10), profiles_read(0))

    def test_link_gives_guests_name_only_to_account_that_plays_without_one(self) -> None:
        for own, own_name, name in [(900, None, "Gus"), (900, "Ann", "Ann"), (None, None, None)]:
            with self.subTest(own=own, own_name=own_name):
                self.new_players(own)
                ADMIN.set_display_name(self.guest, "Gus")
                if own_name:
                    ADMIN.set_display_name(self.account, own_name)
                self.link()
                self.assertEqual(ADMIN.profile(self.account).get("display_name"), name)

    def test_link_without_admin_warns(self) -> None:
        with self.assertLogs("link") as logs:
            self.link()
        self.assertIn("admin", logs.output[0])
        self.assert_account_has(905)

    def test_prize_of_merged_guest_goes_to_account(self) -> None:
        self.new_players(own=1)
        ADMIN.submit(self.board, "rival", 3)
        ADMIN.end_season(self.board, "spring")
        ADMIN.seal_season(self.board, "spring")
        self.link()
        recipe = (Path(__file__).parents[3] / "docs/seasons.md").read_text()
        (query,) = re.findall(r"`(SELECT .*?)`", recipe)
        with closing(sqlite3.connect(self.database)) as db:
            payees = [db.execute(query, {"player": it}).fetchone()[0] for it in self.ranking("spring")]
        self.assertEqual(payees, [self.account, "rival", self.account])

    def test_link_beyond_accounts_guests_is_refused(self) -> None:
        for _ in range(GUESTS_PER_ACCOUNT_MAX):
            secret = secrets.token_hex(16)
            ADMIN.submit(self.board, guest_id(secret), 1)
            self.link(secret)
        self.assertRaises(LinkRefused, self.link)
