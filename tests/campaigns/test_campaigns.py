"""Tests of `.ci/campaign`, and that it runs every random test. They build nothing."""

import math
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import batches
from batches import Outcome, judge
from catalogue import CAMPAIGNS, DECLARED, LEFT_OUT, Campaign, campaign_of, wanted
from programs import Program, Test, Unusable, full_name
from sharing import Job, Limits, Row, next_batch
from sources import ROOT, Kind, RandomTest, random_tests, read_sources

SEEDED = Test(Kind.SEEDED, "a::b", Path("program"), option="--test wal")
PROPERTY = Test(Kind.PROPERTY, "a::b", Path("program"), option="--lib")
SERVICE = Test(Kind.SERVICE, "simulate-service", Path("program"))


class Coverage(unittest.TestCase):
    found = random_tests(read_sources())
    tests = wanted(set().union(*found.values()))

    def test_each_random_test_has_a_campaign(self) -> None:
        self.assertEqual([it for it in self.tests if not campaign_of(it.path)], [], "add them to catalogue.py")

    def test_each_file_with_seeds_leads_to_a_test(self) -> None:
        known = (*LEFT_OUT, *(it.path for it in DECLARED))
        lost = [path for path, tests in self.found.items() if not tests and not path.startswith(known)]
        self.assertEqual(lost, [], "declare their tests in catalogue.py")

    def test_each_campaign_has_a_test(self) -> None:
        used = {campaign_of(it.path) for it in self.tests}
        self.assertEqual([it.name for it in CAMPAIGNS if it not in used], [])


class Search(unittest.TestCase):
    def test_tests_are_found_through_helpers_and_in_proptest_blocks(self) -> None:
        test = "#[test]\n#[ignore]\nfn {}() {{\n    {}\n}}\n".format
        sources = {
            "p/t/main.rs": "fn each() {\n    run_seeds(1, go);\n}\n",
            "p/t/a.rs": "use crate::{each, n};\nfn own() {\n    each();\n}\n" + test("far", "own();") + test("no", ""),
            "p/t/b.rs": "fn each() {\n}\n" + test("namesake", "each();") + test("direct", "run_seeds(1, go);"),
            "p/t/c.rs": "proptest! {\n    #[test]\n    fn drawn(a in 0..1) {\n    }\n}\n" + test("after", ""),
        }
        found = {(it.name, it.kind) for tests in random_tests(sources).values() for it in tests}
        self.assertEqual(found, {("far", Kind.SEEDED), ("direct", Kind.SEEDED), ("drawn", Kind.PROPERTY)})

    def test_property_with_seeds_of_the_runner_runs_once(self) -> None:
        seeded, drawn = (RandomTest("p/a.rs", "t", kind) for kind in (Kind.SEEDED, Kind.PROPERTY))
        self.assertEqual(set(wanted([seeded, drawn])), {seeded, *DECLARED})

    def test_name_gets_the_modules_of_its_file_or_is_refused(self) -> None:
        program, test = Program(ROOT / "p/lib.rs", ROOT, "--lib"), RandomTest("p/b.rs", "t", Kind.SEEDED)
        self.assertEqual(full_name(test, program, ["a::t", "b::tests::t", "b::tests::at"]), "b::tests::t")
        self.assertRaises(Unusable, full_name, test, program, ["a::t"])


class Verdicts(unittest.TestCase):
    def test_reported_seeds_are_counted(self) -> None:
        self.assertEqual(judge(SEEDED, range(5, 9), 0, "test a::b ... seeds: 4 ran from 5, 0 failed\n"), Outcome(4))
        self.assertEqual(judge(SERVICE, range(5, 9), 0, "4 seeds, 0 failed: 8 simulated minutes\n"), Outcome(4))
        self.assertEqual(judge(PROPERTY, range(5, 6), 0, "test result: ok. 1 passed; 0 failed;"), Outcome(1))

    def test_failed_seed_has_a_whole_replay(self) -> None:
        for test, output, replay in [
            (SEEDED, "seeds: 1 ran from 5, 1 failed\nreplay: SEED=5 cargo\n", "SEED=5 cargo"),
            (SERVICE, "the whole trace: run --replay 5\n1 seeds, 1 failed: 2\n", "run --replay 5"),
            (
                PROPERTY,
                "test result: FAILED. 0 passed; 1 failed;",
                "PROPTEST_RNG_SEED=5 cargo campaign --lib -- --exact a::b --include-ignored",
            ),
        ]:
            self.assertEqual(judge(test, range(5, 6), 101, output), Outcome(1, 1, [replay], output))

    def test_run_without_its_seeds_or_with_another_failure_is_trouble(self) -> None:
        for test, status, output in [
            (SEEDED, 0, "test result: ok. 1 passed; 0 failed;"),
            (SEEDED, 0, "seeds: 1 ran from 1, 0 failed\n"),
            (SEEDED, -6, "stack overflow"),
            (SEEDED, 101, "seeds: 1 ran from 5, 0 failed\n"),
            (PROPERTY, 0, "test result: ok. 0 passed; 0 failed; 0 ignored"),
        ]:
            outcome = judge(test, range(5, 6), status, output)
            self.assertTrue(outcome.trouble and outcome.replays, output)

    def test_process_that_hangs_is_ended(self) -> None:
        with tempfile.TemporaryDirectory() as folder, mock.patch.object(batches, "SECONDS_MAX", 0.01):
            program = Path(folder, "program")
            program.write_text(f"#!{sys.executable}\nimport signal\nsignal.pause()\n")
            program.chmod(0o700)
            outcome = batches.run(Test(Kind.SEEDED, "a", program, option="--lib"), range(5, 7))
        self.assertIn("has not ended", outcome.trouble or "")
        self.assertEqual(outcome.replays, ["FIRST_SEED=5 SEEDS=2 cargo campaign --lib -- --exact a --include-ignored"])

    def test_only_a_campaign_that_needs_root_may_run_no_seed(self) -> None:
        output = "test result: ok. 0 passed; 0 failed; 1 ignored;"
        with mock.patch("os.geteuid", return_value=0):
            self.assertTrue(judge(SEEDED, range(1), 0, output).trouble)
        with mock.patch("os.geteuid", return_value=1000):
            skipped = [Job(SEEDED, judge(SEEDED, range(1), 0, output))]
        self.assertEqual(Row(Campaign("", "", (), needs_root=True), skipped).verdict, "skipped")
        self.assertEqual(Row(Campaign("", "", ()), skipped).verdict, "RAN NO SEED")
        self.assertEqual(Row(Campaign("", "", (), needs_root=True), []).verdict, "RAN NO SEED")


class Sharing(unittest.TestCase):
    def play(self, limits: Limits) -> list[Row]:
        """A campaign of slow seeds, and one with three times its weight and two tests of quick seeds."""
        rows = [Row(Campaign("", "", (), n), [Job(SEEDED) for _ in range(tests)]) for n, tests in [(1, 1), (3, 2)]]
        while batch := next_batch(rows, limits):
            row, job, count = batch
            job.outcome.ran += count
            job.seconds += count * (2 if row is rows[0] else 0.001)
        return rows

    def test_time_is_shared_by_weight(self) -> None:
        slow, quick = self.play(Limits(1200, math.inf, 2))
        self.assertAlmostEqual(slow.seconds + quick.seconds, 1200, delta=4)
        self.assertAlmostEqual(slow.seconds, 300, delta=20)
        self.assertAlmostEqual(quick.jobs[0].seconds, 450, delta=20)

    def test_each_test_runs_the_given_seeds_and_some_in_any_time(self) -> None:
        for limits, ran in [(Limits(math.inf, 77, 2), 77), (Limits(1, math.inf, 2), 2), (Limits(60, 1, 2), 1)]:
            self.assertEqual({job.outcome.ran for row in self.play(limits) for job in row.jobs}, {ran})
