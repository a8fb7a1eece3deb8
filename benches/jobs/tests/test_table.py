"""The figures of a line."""

from unittest import TestCase

from ..job import Side, Time
from ..stalls import Stall
from ..table import line, stall_line


class LineTest(TestCase):
    def test_ratios_on_machine_of_changing_speed_are_taken_within_each_pass(self) -> None:
        passes = [
            {Side.OURS: Time(ours, ours / 1000), Side.VALKEY: Time(valkey), Side.BASELINE: Time(9, valkey / 1000)}
            for ours, valkey in [(1, 2), (2, 9), (5, 10)]
        ]
        self.assertEqual(line("job", passes), "| job | 2,000 | 9,000 | 2.00 | 2.00 | 0.50 |")

    def test_job_without_other_sides_has_empty_cells(self) -> None:
        self.assertEqual(line("job", [{Side.OURS: Time(0.001)}]), "| job | 1.00 |  |  |  |  |")

    def test_stall_with_one_slow_write_in_200_shows_it_only_as_longest(self) -> None:
        stall = Stall("job", 2, writes=[0.5] + [0.002] * 199, reads=[0.001], node_bytes=3 << 20)
        self.assertEqual(stall_line(stall), "| job | 2,000 | 2.00 | 500 | 1.00 | 1.00 | 3 |")
