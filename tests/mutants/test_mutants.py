"""Tests of the parts that need no build."""

import unittest

import survivors
from weave import Mutant, Weaver


def names(source: str) -> list[str]:
    mutants: list[Mutant] = []
    Weaver("a.rs", source.encode(), mutants, set()).weave()
    return [mutant.name.removeprefix("a.rs f: ") for mutant in mutants]


class Weaving(unittest.TestCase):
    def test_each_site_has_one_name(self) -> None:
        self.assertEqual(
            names("fn f() { if a < b && c { return; } g(); g(); }"),
            [
                "shift `a < b`",
                "drop `a < b`",
                "drop `c`",
                "delete `return if a < b && c`",
                "delete `g()`",
                "delete `g()` #2",
            ],
        )

    def test_name_of_moved_code_stays(self) -> None:
        self.assertIn(names("fn f() { a.b(); }")[0], names("\n\nfn f() {\n g();\n a\n  .b();\n}"))

    def test_tests_and_invariants_have_no_mutants(self) -> None:
        self.assertEqual(names("fn check_invariants() { g(); } mod tests { fn f() { g(); } }"), [])


class Listing(unittest.TestCase):
    def test_reason_covers_names_above_it(self) -> None:
        self.assertEqual(survivors.parse("# Topic\na\nb\n    harmless: why"), {"a": "harmless", "b": "harmless"})

    def test_name_without_reason_or_twice_is_refused(self) -> None:
        for listing in [
            "a",
            "a\n    harmless:",
            "a\n    fine: why",
            "a\n\nb\n    harmless: why",
            "a\na\n    harmless: why",
        ]:
            with self.subTest(listing), self.assertRaises(SystemExit):
                survivors.parse(listing)

    def test_each_difference_from_result_is_complaint(self) -> None:
        killers = {"known": None, "new": None, "mended": "test", "dead": "test"}
        complaints = survivors.complaints({"known", "mended", "gone"}, killers)
        self.assertEqual([complaint.split()[-1] for complaint in complaints], ["gone", "new", "mended"])
