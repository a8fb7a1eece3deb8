"""The figures and checks of one run."""

from unittest import TestCase

from .. import CannotRun
from ..client import Answer
from ..figures import Figures, Request, figures
from ..ledger import Ledger
from ..programs import etcd_version


class FiguresTest(TestCase):
    def test_request_that_fails_at_once_is_not_quick(self) -> None:
        requests = [Request(0, 0.5), Request(1, 2), Request(3, 6), Request(4, 4.1, "overloaded")]
        self.assertEqual(figures(requests, 0, 7), Figures(50, 75, 3000, 10000, 4, {"overloaded": 1}))

    def test_request_sent_earlier_only_ends_a_gap(self) -> None:
        found = figures([Request(0, 14), Request(19.5, 20.25), Request(20, 29)], 10, 20)
        self.assertEqual((found.quick, found.gap), (100, 6))

    def test_gap_without_requests_is_the_whole_time(self) -> None:
        found = figures([], 5, 35)
        self.assertEqual((found.quick, found.gap), (0, 30))


class LedgerTest(TestCase):
    def test_count_at_one_node_must_fit_the_answer(self) -> None:
        cases = [
            (Answer(200, {}), [1]),
            (Answer(503, {"outcome": "not_applied"}), [0]),
            (Answer(503, {"outcome": "unknown"}), [0, 1]),
            (Answer(0, {}), [0, 1]),
        ]
        for answer, allowed in cases:
            ledger = Ledger()
            ledger.note("a", answer)
            self.assertEqual(ledger.acknowledged(), int(answer.status == 200))
            for count in range(3):
                with self.subTest(answer=answer, count=count):
                    wrong = ledger.wrong([{"a": allowed[0]}, {"a": count} if count else {}])
                    self.assertEqual(wrong, [] if count in allowed else ["a"])


class VersionTest(TestCase):
    def test_etcd_recent_is_accepted(self) -> None:
        for version in ["3.5.16", "3.6.0", "3.10.1"]:
            self.assertEqual(etcd_version(f"etcd Version: {version}\nGo Version: go1.24.0"), version)

    def test_etcd_old_or_unknown_is_refused_with_advice(self) -> None:
        for output in ["etcd Version: 3.4.23", "etcd Version: 3.5.9", "etcdctl version: 3.6.0"]:
            with self.assertRaisesRegex(CannotRun, "Install etcd 3.5.16"):
                etcd_version(output)
