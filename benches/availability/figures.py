"""From the times of requests to figures."""

from collections import Counter
from dataclasses import dataclass
from itertools import pairwise

PATIENCE = 10  # A client gives up after so many seconds.


@dataclass(frozen=True)
class Request:
    sent: float
    ended: float
    error: str | None = None


@dataclass(frozen=True)
class Figures:
    quick: float  # The percentage that succeeded within a second.
    ever: float  # The percentage that succeeded within PATIENCE.
    p50_ms: float
    p90_ms: float
    gap: float  # The longest time without a success, in seconds.
    errors: dict[str, int]


def figures(requests: list[Request], begin: float, end: float) -> Figures:
    """Of the requests that were sent in this time. One that failed has taken PATIENCE, however soon it failed."""
    sent = [it for it in requests if begin <= it.sent < end]
    took = sorted(it.ended - it.sent if it.error is None else PATIENCE for it in sent) or [PATIENCE]
    successes = sorted(it.ended for it in requests if it.error is None and begin < it.ended < end)
    return Figures(
        quick=round(100 * sum(seconds <= 1 for seconds in took) / len(took), 1),
        ever=round(100 * sum(seconds < PATIENCE for seconds in took) / len(took), 1),
        p50_ms=round(1000 * took[len(took) // 2], 1),
        p90_ms=round(1000 * took[len(took) * 9 // 10], 1),
        gap=round(max(later - earlier for earlier, later in pairwise([begin, *successes, end])), 2),
        errors=dict(Counter(it.error for it in sent if it.error is not None)),
    )
