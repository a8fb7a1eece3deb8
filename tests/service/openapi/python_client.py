"""Uses the client that openapi-python-client generates. `clients` runs this file beside it."""

import io
import json
import os
import unittest
from pathlib import Path
from typing import TypeVar

from generated import Client, models
from generated.api.boards import (
    around,
    change_board,
    delete_board,
    distribution,
    end_season,
    export_board,
    get_board,
    get_player,
    get_players,
    import_scores,
    list_boards,
    list_seasons,
    seal_season,
    set_board,
    submit_scores,
    top,
)
from generated.api.cluster import cluster, take_backup, transfer_leadership
from generated.api.votes import add_vote, top_scores
from generated.types import File

T = TypeVar("T")

CLIENT = Client(os.environ["LEADERBOARD_URL"], raise_on_unexpected_status=True)
DOCUMENT = json.loads(Path("openapi.json").read_text(encoding="utf-8"))


def expect(kind: type[T], answer: object) -> T:
    """Returns the answer, if it was parsed as this type."""
    assert isinstance(answer, kind), answer
    return answer


class GeneratedClient(unittest.TestCase):
    def create(self, board: str, rules: models.Rules) -> None:
        only_new = models.SetBoardIfNoneMatch("*")
        answer = set_board.sync(board, client=CLIENT, body=rules, if_none_match=only_new)
        self.assertTrue(expect(models.BoardSet, answer).created)
        self.addCleanup(lambda: expect(models.BoardDeleted, delete_board.sync(board, client=CLIENT)))

    def submit(self, board: str, player: str, score: int) -> object:
        body = models.SubmitScoresBodyType0(player=player, score=score, metadata={"car": "red"})
        return submit_scores.sync(board, client=CLIENT, body=body)

    def test_every_operation_has_a_module(self) -> None:
        operations = sum(len(methods) for methods in DOCUMENT["paths"].values())
        self.assertEqual(len(list(Path("generated/api").glob("*/[!_]*.py"))), operations)

    def test_board_with_every_rule_is_read_back(self) -> None:
        rules = {
            "operator": "sum",
            "order": "asc",
            "ranking": "dense",
            "capacity": 100,
            "bounds": {"min": 0, "max": 1_000_000},
            "metadata_bytes_max": 64,
            "windows": ["day", "week", "month"],
            "season": "spring",
            "seasons_kept": 3,
            "named_seasons_kept": 30,
            "utc_offset_minutes": 540,
            "week_start": "sunday",
            "season_until_ms": 9_000_000_000_000,
            "seal_after_seconds": 3600,
            "submission_bounds": {"min": 1, "max": 100_000},
            "format": "time",
            "decimals": 3,
        }
        # A zone excludes a fixed offset.
        self.assertEqual(rules.keys(), described_rules().keys() - {"time_zone"})
        self.create("py/rules", models.Rules.from_dict(rules))
        board = expect(models.Board, get_board.sync("py/rules", client=CLIENT))
        self.assertEqual({name: board.to_dict()[name] for name in rules}, rules)
        self.assertIn(board, expect(models.Boards, list_boards.sync(client=CLIENT)).boards)

    def test_board_without_rules_has_the_described_defaults(self) -> None:
        self.create("py-defaults", models.Rules())
        board = expect(models.Board, get_board.sync("py-defaults", client=CLIENT)).to_dict()
        no_bounds = {"min": -(2**53 - 1), "max": 2**53 - 1}
        for name, schema in described_rules().items():
            default = json.loads(schema["description"].split("Default: ")[1].strip("`."))
            value = board.get(name) if name == "time_zone" else board[name]
            self.assertEqual(None if value == no_bounds else value, default, name)

    def test_change_of_one_rule_keeps_the_others(self) -> None:
        self.create("py-change", models.Rules(capacity=5))
        change = models.Rules(decimals=2)
        expect(models.BoardSet, change_board.sync("py-change", client=CLIENT, body=change))
        board = expect(models.Board, get_board.sync("py-change", client=CLIENT))
        self.assertEqual((board.capacity, board.decimals), (5, 2))

    def test_submitted_scores_are_read(self) -> None:
        name = "py-scores"
        self.create(name, models.Rules(bounds=models.LimitsType0(max_=100)))
        self.assertEqual(expect(models.Receipt, self.submit(name, "ann", 10)).rank, 1)
        item = models.SubmitScoresBodyType1ScoresItem
        several = models.SubmitScoresBodyType1(scores=[item("bob", 7), item("eve", 101)])
        results = expect(models.Results, submit_scores.sync(name, client=CLIENT, body=several)).results
        self.assertEqual([type(result) for result in results], [models.Receipt, models.RefusedScore])

        rows = expect(models.Page, top.sync(name, client=CLIENT)).rows
        self.assertEqual([(row.player, row.score) for row in rows], [("ann", 10), ("bob", 7)])
        self.assertEqual(rows[0].metadata, {"car": "red"})
        self.assertEqual(expect(models.PlayerOnBoard, get_player.sync(name, "bob", client=CLIENT)).rank, 2)
        self.assertEqual(expect(models.Window2, around.sync(name, "bob", client=CLIENT)).rows[-1], rows[1])
        friends = models.GetPlayersBody(["bob", "eve"])
        self.assertEqual(expect(models.Group, get_players.sync(name, client=CLIENT, body=friends)).unknown, ["eve"])
        self.assertEqual(expect(models.Distribution, distribution.sync(name, client=CLIENT)).of, 2)

    def test_refusal_is_a_problem(self) -> None:
        problem = expect(models.Problem, self.submit("py-missing", "ann", 1))
        self.assertEqual((problem.code, problem.retry), ("unknown_board", models.Retry.NEVER))

    def test_sealed_season_is_listed_and_read(self) -> None:
        name = "py-seasons"
        self.create(name, models.Rules(season="spring", windows=[models.RulesWindowsType0Item.WEEK]))
        expect(models.Receipt, self.submit(name, "ann", 10))
        expect(models.SeasonChanged, end_season.sync(name, "spring", client=CLIENT))
        expect(models.SeasonChanged, seal_season.sync(name, "spring", client=CLIENT))
        seasons = expect(models.Seasons, list_seasons.sync(name, client=CLIENT)).seasons
        self.assertEqual([season.season for season in seasons if season.seal], ["spring"])
        self.assertEqual(expect(models.Page, top.sync(name, client=CLIENT, season="spring")).of, 1)

    def test_imported_file_is_exported(self) -> None:
        self.create("py-files", models.Rules())
        file = File(io.BytesIO(b"player,score\nann,10\nbob,7\n"))
        self.assertEqual(expect(models.Imported, import_scores.sync("py-files", client=CLIENT, body=file)).counted, 2)
        self.assertIn("ann,10", expect(str, export_board.sync("py-files", client=CLIENT)))
        self.assertTrue(expect(File, take_backup.sync(client=CLIENT)).payload.read())

    def test_vote_counts(self) -> None:
        vote = models.NewVote(player="py-voter", score=3)
        self.assertEqual(expect(models.CountedVote, add_vote.sync(client=CLIENT, body=vote)).score, 3)
        self.assertIn("py-voter", [vote.player for vote in expect(list, top_scores.sync(client=CLIENT))])

    def test_transfer_without_a_body_succeeds(self) -> None:
        members = expect(models.Cluster, cluster.sync(client=CLIENT)).members
        leader = expect(models.Leads, transfer_leadership.sync(client=CLIENT)).leader
        self.assertIn(leader, [member.id for member in members])


def described_rules() -> dict[str, dict[str, str]]:
    """The schema of each rule of a board."""
    fields = DOCUMENT["components"]["schemas"]["Rules"]["properties"]
    return {name: schema for name, schema in fields.items() if name != "reinterpret_scores"}
