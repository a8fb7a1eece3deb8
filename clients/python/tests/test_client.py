import asyncio
import itertools
import pickle
import socket
import threading
import time
import unittest
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from typing import Any
from unittest import mock

from cluster import CLUSTER
from leaderboard_client import AsyncLeaderboard, Leaderboard, LeaderboardError, LiveList, Row
from servers import Exchange, Proxy, Step, address, expire, refuse, succeed, until

ADMIN = CLUSTER.admin
ONE_SLOT = mock.patch("leaderboard_client._asyncio.CONNECTIONS_MAX", 1)


def connect(endpoints: str | list[str], **options: Any) -> Leaderboard:
    return Leaderboard(endpoints, **{"token": CLUSTER.admin_key, **options})


def closed_url() -> str:
    return f"http://{address()}"


def sinces(proxy: Proxy) -> list[int | None]:
    """The `Idempotency-Since` of each write."""
    writes = (it for it in proxy.seen if "Idempotency-Key" in it)
    return [int(it["Idempotency-Since"]) if "Idempotency-Since" in it else None for it in writes]


def await_rows(lists: Iterator[LiveList], rows: Callable[[], list[Row]]) -> None:
    """Takes lists until one is live and has these rows, in a thread that may be left behind."""
    matches = (it for it in lists if it["live"] and it["rows"] == rows())
    found: list[LiveList] = []
    threading.Thread(target=lambda: found.append(next(matches)), daemon=True).start()
    until(lambda: found)


class HeldToken:
    """A token function that holds its call back until `release` is set."""

    def __init__(self) -> None:
        self.caller: Future[threading.Thread] = Future()
        self.release = threading.Event()

    def __call__(self) -> str:
        self.caller.set_result(threading.current_thread())
        self.release.wait()
        return "token"


class ClientTest(unittest.TestCase):
    def proxy(self, *steps: Step) -> Proxy:
        proxy = Proxy(CLUSTER.balancer, steps)
        self.addCleanup(proxy.stop)
        return proxy

    def fails(self, call: Callable[[], object], **expected: object) -> LeaderboardError:
        with self.assertRaises(LeaderboardError) as raised:
            call()
        self.assertEqual({name: getattr(raised.exception, name) for name in expected}, expected)
        return raised.exception

    def test_submit_answer_lost_counts_once_with_one_key_at_all_endpoints(self) -> None:
        first = self.proxy(Exchange.lose_answer)
        second = self.proxy(lambda it: it.answer(502, body=b"<html>"), Exchange.hang, Exchange.relay)
        connect([first.url, closed_url(), second.url], attempt_timeout=0.5).submit("default", "once", 5)
        self.assertEqual(ADMIN.player("default", "once")["score"], 5)
        self.assertEqual(len({it["Idempotency-Key"] for it in first.seen + second.seen}), 1)

    def test_submit_by_default_leaves_time_for_four_syncs_of_two_seconds(self) -> None:
        proxy = self.proxy(Exchange.relay)
        connect(proxy.url).submit("default", "patient", 1)
        asyncio.run(AsyncLeaderboard(proxy.url, token=CLUSTER.admin_key).submit("default", "patient", 1))
        self.assertEqual({it["Request-Timeout"] for it in proxy.seen if "Idempotency-Key" in it}, {"8000ms"})

    def test_call_after_one_that_ran_out_of_time_begins_at_next_endpoint(self) -> None:
        urls = [self.proxy(Exchange.hang).url for _ in range(2)]
        client = connect(urls, timeout=0.1)
        for url in urls:
            error = self.fails(lambda: client.top("default"), code="no_answer")
            self.assertIn(url.removeprefix("http://"), str(error))

    def test_submit_refused_after_lost_answer_stays_unknown_until_repeated(self) -> None:
        refusals = refuse(503, "no_leader", "safe"), refuse(401, "key_required", "never")
        client = connect(self.proxy(Exchange.lose_answer, *refusals).url)
        error = self.fails(
            lambda: client.submit("default", "doubt", 5), code="key_required", outcome="unknown"
        )
        self.fails(lambda: client.submit("default", "doubt", 5, key=error.key), outcome="unknown")
        # Process pools and task queues pickle errors.
        ADMIN.submit("default", "doubt", 5, key=pickle.loads(pickle.dumps(error)).key)
        self.assertEqual(ADMIN.player("default", "doubt")["score"], 5)

    def test_submit_recorded_refusal_after_lost_answer_is_not_applied(self) -> None:
        client = connect(self.proxy(Exchange.lose_answer, Exchange.relay).url)
        self.fails(lambda: client.submit("missing", "alice", 1), code="unknown_board", outcome="not_applied")

    def test_submit_many_unrecorded_refusals_settle_only_a_first_attempt(self) -> None:
        scores = [{"player": "", "score": 1}]
        self.assertEqual(ADMIN.submit_many("default", scores)[0]["error"]["code"], "invalid_name")
        client = connect(self.proxy(Exchange.lose_answer, Exchange.relay).url)
        self.fails(lambda: client.submit_many("default", scores), outcome="unknown")

    def test_submit_deadline_passed_reports_whether_it_was_sent(self) -> None:
        closed = connect(closed_url(), timeout=0.3)
        silent = connect(self.proxy(Exchange.hang).url, timeout=0.3)
        self.fails(lambda: closed.submit("default", "a", 1), code="no_answer", outcome="not_applied")
        self.fails(lambda: silent.submit("default", "a", 1), outcome="unknown", retry="same_key_only")
        self.fails(lambda: silent.top("default"), outcome="not_applied", key=None)

    def test_submit_in_doubt_after_suspension_is_not_repeated(self) -> None:
        proxy, now = self.proxy(Exchange.lose_answer, Exchange.relay), time.time()
        with mock.patch("time.time", lambda: now + 3600 * len(proxy.seen)):
            self.fails(lambda: connect(proxy.url).submit("default", "a", 1), outcome="unknown")
        self.assertEqual(len(proxy.seen), 1)

    def test_since_is_highest_index_of_confirmed_answers(self) -> None:
        busy = refuse(503, "no_leader", "safe", ("Raft-Index", "9"))
        stranger = succeed(50, ("Raft-Cluster", "unconfirmed"))
        proxy = self.proxy(succeed(7), succeed(5), stranger, busy, succeed(10))
        client = connect(proxy.url)
        for _ in range(4):
            client.submit("default", "a", 1)
        self.assertEqual(sinces(proxy), [None, 7, 7, 7, 9])

    def test_since_after_stream_event_is_its_index(self) -> None:
        CLUSTER.create_board("events")
        proxy = self.proxy(Exchange.relay)
        client = connect(proxy.url)
        with closing(client.follow("events")) as lists:
            next(lists)
            ADMIN.submit("events", "a", 1)
            index = next(lists)["index"]
        client.submit("events", "a", 1)
        self.assertEqual(sinces(proxy), [index])

    def test_since_in_doubt_is_frozen_and_not_renewed(self) -> None:
        busy = refuse(503, "no_leader", "safe", ("Raft-Index", "9"))
        for first, since in ((succeed(7), 7), (lambda it: it.answer(200, body=b"{}"), None)):
            proxy = self.proxy(first, lambda it: it.answer(502), busy, expire(20))
            client = connect(proxy.url)
            client.top("default")
            self.fails(
                lambda it=client: it.submit("default", "a", 1), outcome="unknown", retry="never", since=since
            )
            self.assertEqual(sinces(proxy), [since] * 3)

    def test_since_beyond_the_log_is_renewed_and_counts_once(self) -> None:
        for key in (None, "own-key"):
            proxy = self.proxy(succeed(10**9), Exchange.relay)
            client = connect(proxy.url)
            client.top("default")
            self.assertEqual(client.submit("default", f"renewed {key}", 5, key=key)["score"], 5)
            self.assertEqual([it == 10**9 for it in sinces(proxy)], [True, False])
            self.assertEqual(len({it["Idempotency-Key"] for it in proxy.seen[1:]}), 1)

    def test_since_expired_without_offer_or_too_often_is_unknown(self) -> None:
        for offer, sent in ((None, [None]), (3, [None, 3, 3, 3])):
            proxy = self.proxy(expire(offer))
            self.fails(
                lambda it=proxy: connect(it.url).submit("default", "a", 1), outcome="unknown", retry="never"
            )
            self.assertEqual(sinces(proxy), sent)

    def test_since_of_caller_is_never_renewed(self) -> None:
        proxy = self.proxy(succeed(7), expire(20))
        client = connect(proxy.url)
        client.top("default")
        self.fails(lambda: client.submit("default", "a", 1, key="k", since=0), outcome="unknown", since=0)
        self.fails(lambda: client.submit_many("default", [], key="k", since=3), since=3)
        self.assertEqual(sinces(proxy), [0, 3])
        self.assertRaises(ValueError, client.submit, "default", "a", 1, since=3)

    def test_since_after_idle_time_is_refreshed_if_possible(self) -> None:
        for refresh, is_newer in ((Exchange.relay, True), (Exchange.hang, False)):
            proxy = self.proxy(succeed(0), refresh, succeed(0))
            client = connect(proxy.url, timeout=30 if is_newer else 2)
            client.top("default")
            with mock.patch("time.time", return_value=time.time() + 61):
                client.submit("default", "a", 1)
                client.submit("default", "a", 1)
            self.assertEqual(["Authorization" in it for it in proxy.seen], [True, False, True, True])
            self.assertEqual(sinces(proxy)[0] > 0, is_newer)

    def test_retry_never_or_retry_after_beyond_deadline_sends_once(self) -> None:
        late = refuse(429, "too_many_requests", "safe", ("Retry-After", "3600"))
        proxy = self.proxy(refuse(422, "invalid_name", "never"), late, Exchange.relay)
        for code in ("invalid_name", "too_many_requests"):
            self.fails(lambda: connect(proxy.url).submit("default", "a", 1), code=code, outcome="not_applied")

    def test_operator_request_answer_lost_is_not_repeated(self) -> None:
        client = connect(self.proxy(Exchange.lose_answer, Exchange.relay).url)
        self.fails(lambda: client.request("POST", "/v1/snapshots"), outcome="unknown", retry="never")

    def test_redirect_to_other_origin_is_not_followed(self) -> None:
        other = self.proxy(Exchange.relay)
        client = connect(self.proxy(lambda it: it.answer(307, [("Location", other.url + it.path)])).url)
        self.fails(lambda: client.top("default"), code="unexpected_response", status=307)
        self.fails(lambda: next(client.follow("default")), code="unexpected_response")
        self.assertEqual(other.seen, [])

    def test_token_function_failed_or_refused_is_called_again(self) -> None:
        client = connect(CLUSTER.balancer, token=iter([None, "expired", CLUSTER.sign("holder")]).__next__)
        client.submit("default", "holder", 1)
        self.assertEqual(client.submit("default", "holder", 1)["score"], 2)
        self.fails(lambda: client.submit("default", "other", 1), code="scope_required")
        self.fails(
            lambda: connect(CLUSTER.balancer, token=lambda: "wrong").top("default"), code="key_required"
        )

    def test_names_with_url_syntax_reach_their_player(self) -> None:
        board = "a/b %?"
        CLUSTER.create_board(board)
        names = ["...", "-", "/", "%", "%2e", "a//b", "a+b c", "?x=1#&", "\\", "{board}", "zoë🎲"]
        for score, name in enumerate(names):
            ADMIN.submit(board, name, score)
            found = ADMIN.player(board, name, season="all")
            self.assertEqual((found["player"], found["score"]), (name, score))

    def test_player_name_on_every_route_stays_out_of_the_path(self) -> None:
        paths: list[str] = []

        def record(exchange: Exchange) -> None:
            paths.append(exchange.path.partition("?")[0])
            exchange.relay()

        client, name = connect(self.proxy(record).url), "a/boards/zoe\u0308"
        on_board = {"board": "default", "player": name}
        client.request("PUT", "/v1/boards/{board}/players/{player}", on_board, {"score": 1})
        client.request("GET", "/v1/boards/{board}/players/{player}/around", on_board)
        client.request("PATCH", "/v1/players/{player}", {"player": "a/boards/zoë"}, {"player": "AC/DC"})
        client.request("PUT", "/v1/bans/{player}", {"player": name})
        player = "/v1/boards/default/players/-"
        self.assertEqual(paths, [player, f"{player}/around", "/v1/players/-", "/v1/bans/-"])
        self.assertRaises(ValueError, client.top, "a/../../cluster")

    def test_answer_about_other_player_or_board_is_refused(self) -> None:
        client = connect(self.proxy(lambda it: it.answer(200, body=b'{"board":"cup","player":"bob"}')).url)
        self.fails(lambda: client.player("cup", "alice"), code="unexpected_response")
        self.fails(lambda: client.top("/cup"), code="unexpected_response")
        self.fails(
            lambda: client.request("DELETE", "/v1/players/{player}", {"player": "alice"}), outcome="unknown"
        )

    def test_board_deletion_answered_about_player_is_refused(self) -> None:
        client = connect(self.proxy(lambda it: it.answer(200, body=b'{"player":"al","removed":1}')).url)
        params = {"board": "cup/players/al"}
        self.fails(lambda: client.request("DELETE", "/v1/boards/{board}", params), code="unexpected_response")

    def test_api_key_over_http_to_other_machine_needs_consent(self) -> None:
        key = CLUSTER.admin_key
        for endpoints in ("http://game.example", "HTTP://127.0.0.1.example", [CLUSTER.balancer, "http://a"]):
            for kind in (Leaderboard, AsyncLeaderboard):
                self.assertRaisesRegex(ValueError, "allow_plaintext", kind, endpoints, token=key)
                kind(endpoints, token=key, allow_plaintext=True)
                kind(endpoints, token=CLUSTER.sign("alice"))
                kind(endpoints)
        fetching = connect([CLUSTER.balancer, "http://a"], token=lambda: key)
        with mock.patch("socket.create_connection", side_effect=AssertionError("not to be sent")):
            self.fails(lambda: fetching.top("default"), code="no_token")
        connect(["https://game.example", "http://LOCALHOST:8080", "http://127.1.2.3", "http://[::1]:8080"])

    def test_arguments_invalid_are_refused(self) -> None:
        for endpoints in ([], "localhost:8080", "http://user:secret@localhost", "http://localhost:x"):
            self.assertRaises(ValueError, connect, endpoints)
        for endpoint in ("http://user:secret", "http://user:secret\u2100@a", "http://user:[secret]@a"):
            with self.assertRaisesRegex(ValueError, "^An endpoint is") as refusal:
                connect(endpoint)
            self.assertIsNone(refusal.exception.__context__)
        self.assertRaisesRegex(ValueError, "^A token is [^:]*$", connect, CLUSTER.balancer, token="a\nb")
        self.assertRaises(ValueError, ADMIN.top, "..")
        self.assertRaises(ValueError, ADMIN.submit, "default", "a", 1, key="ü")
        self.fails(lambda: ADMIN.submit("default", "a", 2**53), code="out_of_range")

    def test_follow_deltas_give_the_ranks_of_each_ranking(self) -> None:
        for ranking in ("ordinal", "competition", "dense"):
            CLUSTER.create_board(ranking, ranking=ranking)
            lists = ADMIN.follow(ranking, n=4, metadata=True)
            next(lists)
            for scores in ([1, 5, 5, 3], [9, 0, 0, 0, 4]):
                rows = [{"player": f"p{at}", "score": it, "metadata": "ü"} for at, it in enumerate(scores)]
                ADMIN.submit_many(ranking, rows)
                await_rows(lists, lambda board=ranking: ADMIN.top(board, n=4)["rows"])
            lists.close()

    def test_follow_new_display_name_arrives_and_keeps_the_time(self) -> None:
        CLUSTER.create_board("named")
        ADMIN.submit("named", "u1", 1)
        row: Row = {"rank": 1, "player": "u1", "score": 1, "time_ms": ADMIN.player("named", "u1")["time_ms"]}
        with closing(ADMIN.follow("named")) as lists:
            next(lists)
            ADMIN.request("PUT", "/v1/players/{player}/name", {"player": "u1"}, {"display_name": "Kenji"})
            await_rows(lists, lambda: [{**row, "display_name": "Kenji"}])

    def test_follow_silent_connection_resumes_then_deleted_board_raises(self) -> None:
        CLUSTER.create_board("quiet")
        proxy = self.proxy(Exchange.freeze_after_snapshot, Exchange.relay)
        with closing(connect(proxy.url, silence_timeout=0.5).follow("quiet")) as lists:
            index = next(lists)["index"]
            ADMIN.submit("quiet", "alice", 1)
            self.assertFalse(next(lists)["live"])
            await_rows(lists, lambda: ADMIN.top("quiet")["rows"])
            self.assertEqual(proxy.seen[1]["Last-Event-ID"], str(index))
            ADMIN.request("DELETE", "/v1/boards/quiet")
            self.fails(lambda: list(lists), code="unknown_board")

    def test_follow_resumption_without_events_asks_for_snapshot(self) -> None:
        stream = [("Content-Type", "text/event-stream")]
        proxy = self.proxy(Exchange.freeze_after_snapshot, lambda it: it.answer(200, stream), Exchange.relay)
        with closing(connect(proxy.url, silence_timeout=0.5).follow("default")) as lists:
            self.assertEqual([next(lists)["live"], next(lists)["live"]], [True, False])
            ADMIN.submit("default", "a", 1)
            self.assertTrue(next(lists)["live"])
        self.assertEqual(["Last-Event-ID" in it for it in proxy.seen[:3]], [False, True, False])

    def test_follow_without_first_list_fails_at_deadline(self) -> None:
        self.fails(lambda: next(connect(closed_url(), timeout=0.2).follow("default")), code="no_answer")

    def test_leader_and_balancer_killed_sums_are_exact_and_stream_equals_ranking(self) -> None:
        CLUSTER.create_board("sums")
        lists = connect(CLUSTER.urls).follow("sums", n=5)
        latest = [next(lists)]
        acknowledged: list[tuple[str, int]] = []
        stop = threading.Event()

        def watch() -> None:
            # Deleting the board ends it.
            with self.assertRaises(LeaderboardError):
                for latest[0] in lists:
                    pass

        def write(at: int) -> None:
            # Half of them must wait for the balancer to return.
            client = connect(CLUSTER.urls if at % 2 else CLUSTER.balancer, timeout=60)
            for score in itertools.takewhile(lambda _: not stop.is_set(), itertools.cycle(range(1, 8))):
                client.submit("sums", f"p{at}", score)
                acknowledged.append((f"p{at}", score))

        def progress() -> None:
            goal = len(acknowledged) + 50
            until(lambda: len(acknowledged) >= goal)

        watcher = threading.Thread(target=watch, daemon=True)
        watcher.start()
        with ThreadPoolExecutor(8) as pool:
            writers = pool.map(write, range(8))
            try:
                for _ in range(3):
                    progress()
                    victims = [CLUSTER.leader(), CLUSTER.balancer]
                    CLUSTER.kill(victims)
                    progress()
                    CLUSTER.restart(victims)
            finally:
                stop.set()
            list(writers)
        sums: Counter[str] = Counter()
        for player, score in acknowledged:
            sums[player] += score
        rows = ADMIN.top("sums")["rows"]
        self.assertEqual({row["player"]: row["score"] for row in rows}, sums)
        until(lambda: latest[0]["live"] and latest[0]["rows"] == rows[:5])
        ADMIN.request("DELETE", "/v1/boards/sums")
        until(lambda: not watcher.is_alive())

    def test_typed_methods_with_conditions_and_pages_reach_their_routes(self) -> None:
        ADMIN.create_board("cup", {"season": "spring", "capacity": 9})
        self.fails(lambda: ADMIN.create_board("cup", {}), code="board_exists")
        etag = ADMIN.board("cup")["etag"]
        self.assertIsNone(ADMIN.request("GET", "/v1/boards/cup", if_none_match=etag))
        ADMIN.update_board("cup", {"capacity": None}, if_match=etag)
        self.fails(lambda: ADMIN.submit("cup", "x", 1, if_match=etag), code="condition_failed")
        ADMIN.submit_many("cup", [{"player": it, "score": 2} for it in "xy"], season="spring")
        self.assertEqual(ADMIN.submit("cup", "z", 1, season_ranks=True)["seasons"][0]["rank"], 3)
        self.assertEqual([len(it["rows"]) for it in ADMIN.pages("cup", n=2, season="current")], [2, 1])
        self.assertEqual(ADMIN.ranks("cup", from_=2, to=3)["rows"], ADMIN.around("cup", "y", above=0)["rows"])
        self.fails(lambda: ADMIN.set_score("cup", "x", 5, if_score=0), code="condition_failed")
        ADMIN.set_score("cup", "x", 2, metadata="replay")
        ADMIN.set_score("cup", "x", 3)
        self.assertEqual(ADMIN.player("cup", "x").get("metadata"), "replay")
        ADMIN.set_score("cup", "x", 2, metadata=None)
        self.assertNotIn("metadata", ADMIN.player("cup", "x"))
        ADMIN.rename_player("x", "w")
        ADMIN.hide_player("y", "too fast")
        self.assertEqual(ADMIN.friends("cup", ["w", "x", "y"])["unknown"], ["x", "y"])
        self.assertEqual(ADMIN.end_season("cup", "spring")["ended"], ["spring"])

    def test_standings_of_listed_or_prefixed_boards_come_in_pages(self) -> None:
        boards = ["track a&b", "track c,d", "track e?cursor=f"]
        for board in (*boards, "tracks"):
            ADMIN.create_board(board, {})
            ADMIN.submit_many(board, [{"player": "fast", "score": 2}, {"player": "slow", "score": 1}])

        for selection in ({"board": boards}, {"prefix": "track "}):
            first = ADMIN.standings(**selection, player="slow", limit=2)
            second = ADMIN.standings(**selection, player="slow", limit=2, cursor=first["next"])
            found = [(it["board"], it["player"]["rank"]) for it in first["boards"] + second["boards"]]
            self.assertEqual(found, [(board, 2) for board in boards])
            self.assertIsNone(second["next"])

        self.assertEqual(ADMIN.standings(board=["tracks", "unbuilt"])["missing"], ["unbuilt"])
        self.assertRaises(ValueError, ADMIN.standings, board=[])
        self.assertRaises(TypeError, ADMIN.top, boards)

    def test_lists_of_scores_and_names_name_their_refused_items(self) -> None:
        ADMIN.create_board("league", {})
        ADMIN.submit_many("league", [{"player": "ida", "score": 3}, {"player": "jon", "score": 2}])

        scores = [{"player": it, "score": 1, "if_score": 3} for it in ("ida", "jon")]
        [refused] = ADMIN.overwrite_scores("league", scores)["refused"]
        self.assertEqual((refused["player"], refused["error"]["code"]), ("jon", "condition_failed"))
        players = ADMIN.review_players("league", ["ida", "jon", "kim"])["players"]
        self.assertEqual([it.get("score") for it in players], [1, 2, None])

        self.assertEqual(ADMIN.set_display_names([{"player": "jon", "display_name": "Jon"}])["changed"], 1)
        self.assertEqual(ADMIN.player("league", "jon")["display_name"], "Jon")

    def test_submit_for_all_time_only_counts_in_no_season(self) -> None:
        CLUSTER.create_board("history", windows=["week"])
        ADMIN.submit("history", "old", 1, all_time_only=True)
        ADMIN.submit_many("history", [{"player": "older", "score": 1}], all_time_only=True)
        self.assertEqual([ADMIN.top("history", season=it)["of"] for it in ("all", "week")], [2, 0])

    def test_condition_with_weak_tag_holds_until_a_change(self) -> None:
        CLUSTER.create_board("packed")
        client = connect(self.proxy(Exchange.relay_with_weak_etag).url)
        etag = client.board("packed")["etag"]
        self.assertRegex(etag, "^W/")
        self.assertIsNone(client.request("GET", "/v1/boards/packed", if_none_match=etag))
        client.update_board("packed", {"capacity": 9}, if_match=etag)
        self.fails(
            lambda: client.update_board("packed", {"capacity": 8}, if_match=etag), code="condition_failed"
        )

    def test_session_read_after_write_asks_for_its_index(self) -> None:
        proxy = self.proxy(Exchange.relay)
        client = connect(proxy.url)
        index = client.submit("default", "session", 1)["index"]
        self.assertEqual(client.player("default", "session", consistency="session")["score"], 1)
        self.assertEqual(proxy.seen[-1]["Raft-Min-Index"], f"{index};seen")

    def test_session_read_with_index_from_before_restore_reflects_own_write(self) -> None:
        client = connect(self.proxy(succeed(10**9), Exchange.relay).url)
        client.top("default")
        client.submit("default", "restored", 1)
        self.assertEqual(client.player("default", "restored", consistency="session")["score"], 1)

    def test_connection_is_kept_unless_old_or_forked_or_request_is_unrepeatable(self) -> None:
        proxy = self.proxy(Exchange.keep_alive)
        with connect(proxy.url) as client:
            client.top("default")
            client.submit("default", "a", 1)
            self.assertEqual(len(proxy.connections), 1)
            with mock.patch("time.time", return_value=time.time() + 25):
                client.top("default")
            with mock.patch("os.getpid", return_value=0):
                client.top("default")
                client.request("POST", "/v1/snapshots")
            self.assertEqual(len(proxy.connections), 4)

    def test_kept_connection_closed_while_idle_leaves_no_doubt(self) -> None:
        proxy = self.proxy(Exchange.keep_alive, Exchange.relay)
        client = connect(proxy.url)
        client.top("default")
        proxy.connections.pop().shutdown(socket.SHUT_RDWR)
        self.fails(lambda: client.submit("default", "", 1), code="invalid_name", outcome="not_applied")

    def test_kept_connection_broken_after_write_counts_once(self) -> None:
        proxy = self.proxy(Exchange.keep_alive, Exchange.lose_answer, Exchange.relay)
        client = connect(proxy.url)
        client.top("default")
        self.assertEqual(client.submit("default", "kept", 5)["score"], 5)

    def test_asyncio_many_lists_and_writes_get_their_own_answers(self) -> None:
        async def token() -> str:
            return CLUSTER.admin_key

        async def watch(client: AsyncLeaderboard) -> None:
            async for top in client.follow("tasks"):
                if len(top["rows"]) == 50:
                    return

        async def main() -> None:
            async with AsyncLeaderboard(CLUSTER.balancer, token=token) as client:
                await client.create_board("tasks", {"operator": "sum"})
                lists = asyncio.gather(*(watch(client) for _ in range(40)))
                receipts = await asyncio.gather(*(client.submit("tasks", f"p{it}", it) for it in range(50)))
                self.assertEqual([it["score"] for it in receipts], list(range(50)))
                await asyncio.wait_for(lists, 60)
                with self.assertRaises(LeaderboardError):
                    await client.top("missing")

        asyncio.run(main())

    def test_asyncio_cancelled_call_stops_retrying(self) -> None:
        proxy = self.proxy(refuse(503, "no_leader", "safe", ("Retry-After", "600")))
        threads = set(threading.enumerate())

        async def main() -> None:
            call = asyncio.create_task(AsyncLeaderboard(proxy.url, timeout=3600).submit("default", "a", 1))
            await asyncio.to_thread(until, lambda: proxy.seen)
            call.cancel()

        asyncio.run(main())
        until(lambda: set(threading.enumerate()) <= threads)
        self.assertEqual(len(proxy.seen), 1)

    def test_asyncio_write_cancelled_while_token_is_fetched_sends_nothing(self) -> None:
        proxy, token = self.proxy(succeed(1)), HeldToken()
        threads = set(threading.enumerate())

        async def main() -> None:
            call = asyncio.create_task(AsyncLeaderboard(proxy.url, token=token).submit("default", "a", 1))
            await asyncio.to_thread(token.caller.result, 60)
            call.cancel()
            await asyncio.wait([call])
            token.release.set()

        asyncio.run(main())
        until(lambda: set(threading.enumerate()) <= threads)
        self.assertEqual(proxy.seen, [])

    @ONE_SLOT
    def test_asyncio_write_cancelled_as_it_gets_its_slot_sends_nothing_and_frees_it(self) -> None:
        async def main(yields: int) -> None:
            proxy, token = self.proxy(succeed(1)), HeldToken()
            client = AsyncLeaderboard(proxy.url, token=token)
            call = asyncio.create_task(client.submit("default", "a", 1))
            for _ in range(yields):
                await asyncio.sleep(0)
            call.cancel()
            await asyncio.wait([call], timeout=10)
            token.release.set()
            self.assertTrue(call.cancelled())
            await client.top("default")
            self.assertEqual(sinces(proxy), [])

        for yields in range(6):
            asyncio.run(main(yields))

    @ONE_SLOT
    def test_asyncio_queue_timeout_is_unknown_only_for_key_of_caller(self) -> None:
        async def main() -> None:
            client = AsyncLeaderboard(self.proxy(succeed(1)).url, timeout=0.01)
            # A real call would free the slot after the same time limit.
            await client._calls.get().acquire()
            errors = await asyncio.gather(
                client.submit("default", "a", 1),
                client.submit("default", "a", 1, key="k", since=7),
                client.request("PUT", "/v1/bans/a", None, None, "k", 7),
                return_exceptions=True,
            )
            repeated = ("no_answer", "unknown", "same_key_only", "k", 7)
            self.assertEqual(
                [(it.code, it.outcome, it.retry, it.key, it.since) for it in errors],
                [("no_answer", "not_applied", "safe", None, None), repeated, repeated],
            )

        asyncio.run(main())

    @ONE_SLOT
    def test_asyncio_thread_not_started_frees_its_slot(self) -> None:
        async def main() -> None:
            client = AsyncLeaderboard(self.proxy(succeed(1)).url)
            with (
                mock.patch("threading.Thread.start", side_effect=RuntimeError),
                self.assertRaises(RuntimeError),
            ):
                await client.top("default")
            await client.top("default")

        asyncio.run(main())
