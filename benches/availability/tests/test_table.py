"""From the results of many runs to the table."""

import io
from contextlib import redirect_stdout
from dataclasses import replace
from unittest import TestCase

from ..__main__ import report
from ..figures import Figures
from ..results import Result, Status
from ..summary import Cell, current, medians
from ..table import render

WELL = Figures(quick=100, ever=100, p50_ms=2, p90_ms=3, gap=0.1, errors={})


def run(fault: str, system: str = "ours", writes: float = 100, reads: float = 100, gap: float = 0.1) -> Result:
    return Result(
        fault=fault,
        system=system,
        words="1.0",
        build="a",
        seconds=30,
        calm=WELL,
        writes=replace(WELL, quick=writes, gap=gap),
        reads=replace(WELL, quick=reads),
        direct=[WELL],
        healed=WELL,
        new_terms=0,
        first_leader=1,
        last_leader=1,
        status=[Status(0, "")],
        acknowledged=1000,
        wrong=[],
    )


class TableTest(TestCase):
    def test_result_through_json_is_the_same(self) -> None:
        self.assertEqual(Result.from_json(run("crash").to_json()), run("crash"))

    def test_cell_of_three_runs_has_the_median_of_each_figure(self) -> None:
        runs = [run("narrow", "ours", *figures) for figures in [(39, 60, 9), (96, 10, 2), (52, 70, 1)]]
        self.assertEqual(medians([*runs, run("narrow", "etcd")], "ours"), {"narrow": Cell(52, 100, 60, 2, 30, 3)})

    def test_writes_that_are_slow_differ_from_writes_that_fail(self) -> None:
        failing = [replace(run("pause"), writes=replace(WELL, quick=0, ever=ever)) for ever in (100, 20, 94.9)]
        slow = replace(run("crash"), writes=replace(WELL, quick=0, ever=95))
        lines = render([*failing, slow]).splitlines()
        self.assertIn("| `pause` | the leader is frozen | the leaderboard | 0 | 94.9 | 100 | 0.1 | 3 |", lines)
        self.assertIn("| 95 % of the writes succeed at all | 1 |", lines)

    def test_run_of_another_build_or_length_supersedes_only_its_cell(self) -> None:
        for later in [replace(run("crash"), build="b"), replace(run("crash"), seconds=12)]:
            kept = [run("pause"), run("crash", "etcd"), later, later]
            self.assertEqual(current([run("crash"), *kept]), kept)

    def test_summary_at_its_thresholds_counts_only_faults(self) -> None:
        ours = [run("none"), run("crash", writes=95), run("pause", writes=94.9), run("narrow", "ours", 0, 0, 29.9)]
        text = render([*ours, *(run(it.fault, "etcd") for it in ours), run("crash", "baseline")])
        for line in [
            "| faults, of 3, in which | the leaderboard | the baseline | etcd |",
            "| 95 % of the writes take under 1 s | 1 | 1 of 1 | 3 |",
            "| writes are more than five points behind etcd's | 2 | 0 of 1 |  |",
            "| reads are more than five points behind etcd's | 1 | 0 of 1 |  |",
            "| writes stop for the whole time | 1 | 0 of 1 | 0 |",
            "| `pause` | the leader is frozen | the leaderboard | 94.9 | 100 | 100 | 0.1 | 1 |",
            "|  |  | etcd | 100 | 100 | 100 | 0.1 | 1 |",
            "- `pause`: writes 94.9 % against 100 %.",
            "- `narrow`: writes 0 % against 100 %, reads 0 % against 100 %, a pause of 29.9 s against 0.1 s.",
        ]:
            self.assertIn(line, text.splitlines())
        self.assertNotIn("- `crash`", text)

    def test_table_without_etcd_claims_no_comparison(self) -> None:
        self.assertNotIn("etcd", render([run("crash")]))

    def test_lost_write_in_a_superseded_run_still_fails(self) -> None:
        with redirect_stdout(io.StringIO()) as output:
            self.assertEqual(report([run("crash")]), 0)
            self.assertEqual(report([replace(run("crash"), build="b", wrong=["front-7"]), run("crash")]), 1)
        self.assertIn("front-7", output.getvalue())
