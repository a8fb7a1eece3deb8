"""What a job is, and how it is measured."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto


class Side(Enum):
    OURS = auto()
    VALKEY = auto()
    BASELINE = auto()  # An earlier release of our client.


@dataclass(frozen=True)
class Time:
    """Of one command or call."""

    seconds: float
    processor_seconds: float | None = None  # Of the caller alone.


@dataclass(frozen=True)
class Job:
    words: str
    sides: dict[Side, Callable[[], Time]]
    passes: int


def measure(job: Job, passes_max: int) -> list[dict[Side, Time]]:
    """The sides alternate, so that a slow moment of the machine meets them all."""
    return [{side: run() for side, run in job.sides.items()} for _ in range(min(job.passes, passes_max))]


def timed(work: Callable[[], None]) -> Time:
    start = time.perf_counter()
    work()
    return Time(time.perf_counter() - start)
