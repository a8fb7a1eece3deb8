"""From runs to medians, and from medians to the counts that compare the systems."""

from collections import defaultdict
from dataclasses import dataclass
from statistics import median

from .faults import CONTROL
from .results import Result


@dataclass(frozen=True)
class Cell:
    """The medians of one system under one fault."""

    writes: float
    writes_ever: float
    reads: float
    gap: float
    seconds: int
    runs: int


Column = dict[str, Cell]  # By the name of the fault.


def current(results: list[Result]) -> list[Result]:
    """A run with another build or length supersedes the earlier ones of its cell: their median would mean nothing."""
    last = {(run.system, run.fault): (run.build, run.seconds) for run in results}
    return [run for run in results if (run.build, run.seconds) == last[run.system, run.fault]]


def medians(results: list[Result], system: str) -> Column:
    by_fault = defaultdict(list)
    for run in results:
        if run.system == system:
            by_fault[run.fault].append(run)
    return {
        fault: Cell(
            writes=round(median(run.writes.quick for run in runs), 1),
            writes_ever=round(median(run.writes.ever for run in runs), 1),
            reads=round(median(run.reads.quick for run in runs), 1),
            gap=round(median(run.writes.gap for run in runs), 1),
            seconds=runs[0].seconds,
            runs=len(runs),
        )
        for fault, runs in by_fault.items()
    }


def verdicts(column: Column, etcd: Column) -> dict[str, list[bool]]:
    """For each claim, whether it holds under each fault that has the figures for it."""
    cells = {fault: cell for fault, cell in column.items() if fault != CONTROL}
    pairs = [(cell, etcd[fault]) for fault, cell in cells.items() if fault in etcd]
    return {
        "95 % of the writes take under 1 s": [cell.writes >= 95 for cell in cells.values()],
        "95 % of the writes succeed at all": [cell.writes_ever >= 95 for cell in cells.values()],
        "writes are more than five points behind etcd's": [is_behind(a.writes, b.writes) for a, b in pairs],
        "reads are more than five points behind etcd's": [is_behind(a.reads, b.reads) for a, b in pairs],
        # A write that was under way can still succeed as the fault begins.
        "writes stop for the whole time": [cell.gap >= cell.seconds - 1 for cell in cells.values()],
    }


def losses(ours: Cell, etcd: Cell) -> list[str]:
    found = []
    if is_behind(ours.writes, etcd.writes):
        found.append(f"writes {ours.writes:g} % against {etcd.writes:g} %")
    if is_behind(ours.reads, etcd.reads):
        found.append(f"reads {ours.reads:g} % against {etcd.reads:g} %")
    if round(ours.gap - etcd.gap, 1) > 1:
        found.append(f"a pause of {ours.gap:.1f} s against {etcd.gap:.1f} s")
    return found


def is_behind(percent: float, other: float) -> bool:
    return round(other - percent, 1) > 5
