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

    def test_each_bound_of_value_is_skipped_but_no_extreme_of_iterator(self) -> None:
        self.assertEqual(
            names("fn f() -> u8 { a.min(b).max(c.iter().max()) }"),
            ["unclamp `a.min(b)`", "unclamp `a.min(b).max(c.iter().max())`"],
        )

    def test_only_step_of_one_is_dropped(self) -> None:
        self.assertEqual(names("fn f() -> u8 { g(a + 1, b - 1, c + 10, d * 1) }"), ["unstep `a + 1`", "unstep `b - 1`"])

    def test_woven_bound_and_step_evaluate_each_operand_once(self) -> None:
        woven = Weaver("a.rs", b"fn f() -> u8 { g()\n.min(h() - 1,) }", [], set()).weave().decode()
        self.assertEqual([woven.count(it) for it in ("g()", "h()", "pick(")], [1, 1, 2])

    def test_unviable_bound_and_step_stay_as_written(self) -> None:
        source = b"fn f() -> u8 { a.min(b + 1) }"
        unviable = {"a.rs f: unclamp `a.min(b + 1)`", "a.rs f: unstep `b + 1`"}
        self.assertEqual(Weaver("a.rs", source, [], unviable).weave(), source)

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
