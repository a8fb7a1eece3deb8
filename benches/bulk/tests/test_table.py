"""The verdicts."""

from unittest import TestCase

from ..rows import ROWS
from ..table import HEAD, Result, Transfer, line, misses


class VerdictTest(TestCase):
    def test_row_beyond_any_of_its_goals_is_missed(self) -> None:
        cases = [
            ("volume", Transfer(60, 9, 1.25), []),
            ("volume", Transfer(59, 1, 1.26), ["too slow", "written too often"]),
            ("log-30", Transfer(50, 1.11, 9), ["sent too often"]),
            ("rejoin-100", None, ["unfinished"]),
        ]
        for name, transfer, expected in cases:
            with self.subTest(name=name, transfer=transfer):
                row, result = ROWS[name], Result(100, transfer)
                self.assertEqual(misses(row, result), expected)
                self.assertEqual(line(row, result).endswith("| met |"), not expected)
                self.assertEqual(line(row, result).count("|"), HEAD.splitlines()[0].count("|"))
