"""Shares the time among the campaigns, and the time of each among its tests."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from batches import Outcome
from catalogue import Campaign
from programs import Test

# Long enough that the start of a process, and the wait for its last seed, cost little.
BATCH_SECONDS_MAX = 20

# The first seeds say little about the time of the others.
GROWTH_MAX = 4


@dataclass
class Job:
    """A test, and what it has done so far."""

    test: Test
    outcome: Outcome = field(default_factory=Outcome)
    seconds: float = 0


@dataclass
class Row:
    """A campaign, and what it has done so far."""

    campaign: Campaign
    jobs: list[Job]

    @property
    def seconds(self) -> float:
        return sum(job.seconds for job in self.jobs)

    @property
    def verdict(self) -> str:
        outcomes = [job.outcome for job in self.jobs]
        if any(it.failed or it.trouble for it in outcomes):
            return "FAILED"
        if outcomes and self.campaign.needs_root and all(it.is_skipped for it in outcomes):
            return "skipped"
        return "passed" if outcomes and all(it.ran for it in outcomes) else "RAN NO SEED"


@dataclass(frozen=True)
class Limits:
    seconds: float
    seeds: float
    """For each test. Either limit may be infinite."""
    processors: int


def next_batch(rows: Sequence[Row], limits: Limits) -> tuple[Row, Job, int] | None:
    """The next test, and its number of seeds. Each test gets one batch, however short the time is."""
    left = limits.seconds - sum(row.seconds for row in rows)
    waiting = [
        (row, job)
        for row in rows
        for job in row.jobs
        if not (job.outcome.trouble or job.outcome.is_skipped)
        if job.outcome.ran < limits.seeds and (left > 0 or job.outcome.ran == 0)
    ]
    if not waiting:
        return None
    row, job = min(
        waiting, key=lambda it: (it[1].outcome.ran > 0, it[0].seconds / it[0].campaign.weight, it[1].seconds)
    )
    ran = job.outcome.ran
    share = limits.seconds * row.campaign.weight / sum(it.campaign.weight for it in rows) / len(row.jobs)
    seconds = min(BATCH_SECONDS_MAX, share / 3, left)
    fitting = min(int(seconds * ran / job.seconds), GROWTH_MAX * ran) if ran else 0
    return row, job, int(min(max(fitting, limits.processors), limits.seeds - ran))
