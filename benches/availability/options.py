"""The command line."""

import argparse
from collections.abc import Callable, Collection
from dataclasses import dataclass
from pathlib import Path

from .faults import FAULTS
from .figures import PATIENCE
from .results import SYSTEMS

DESCRIPTION = """\
Holds each fault against a fresh cluster of each system, and prints a table in Markdown.
Exits with 1 if a write is lost or doubled, and with 2 if a run gave no result."""

EPILOG = """\
examples:
  --systems ours,etcd,etcd300       also measure etcd with the leaderboard's timeouts
  --faults narrow,loss-30 --runs 2  add two runs of rows that vary to --results, for a median of three
  --keep-logs DIR                   find out why a row is bad; --results has the errors, and what `status` said

In a file of results, runs of another build or length supersede the earlier ones of the same fault and system.

Each run prints a line about its writes, with times in ms unless they are gaps:
  in 1 s, ever     the share that succeeds within one second, and within ten
  x                the median latency, divided by that of the calm
  gap, healed gap  the longest pause in seconds, with the fault and after it
  terms            the number of new terms
  direct           the percentage within a second at each node, beginning with the first leader
  status           the exit codes of three calls of `leaderboard status`
  BUSY MACHINE     writes were slow in the calm, so do not trust this run

faults:
"""


@dataclass(frozen=True)
class Options:
    program: str
    baseline: str | None
    etcd: str
    systems: list[str]
    faults: list[str]
    jobs: int
    runs: int
    seconds: int
    keep_logs: Path | None
    results: Path | None
    table: Path | None


def parse() -> Options:
    parser = argparse.ArgumentParser(
        prog="benches/availability/run",
        description=DESCRIPTION,
        epilog=EPILOG + "\n".join(f"  {name:17}{fault.words}" for name, fault in FAULTS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    release = str(Path(__file__).parents[2] / "target/release/leaderboard")
    add = parser.add_argument
    add("--program", default=release, help="the leaderboard (default: target/release/leaderboard)")
    add("--baseline", metavar="PROGRAM", help="an earlier release, as a further system")
    add("--etcd", metavar="PROGRAM", default="etcd", help="default: the one in the PATH")
    add(
        "--systems",
        metavar="A,B",
        type=some_of(SYSTEMS),
        help="of ours, baseline, etcd, and etcd300, which has our timeouts (default: ours, etcd and any baseline)",
    )
    add("--faults", metavar="A,B", type=some_of(FAULTS), default=list(FAULTS), help="default: all")
    add("--jobs", metavar="N", type=at_least(1), default=2, help="runs at a time (default: 2)")
    add("--runs", metavar="N", type=at_least(1), default=1, help="runs of each fault, for a median (default: 1)")
    add("--seconds", metavar="N", type=at_least(PATIENCE), default=30, help="how long a fault lasts (default: 30)")
    add("--keep-logs", metavar="DIR", type=Path, help="keep the logs of each run in a folder below DIR")
    add(
        "--results", metavar="FILE", type=Path, help="append each run as a line of JSON; the table is of the whole file"
    )
    add("--table", metavar="FILE", type=Path, help="only print the table of such a file")

    given = parser.parse_args()
    given.systems = given.systems or (["ours", "baseline", "etcd"] if given.baseline else ["ours", "etcd"])
    if "baseline" in given.systems and not given.baseline:
        parser.error("the system `baseline` needs --baseline PROGRAM")
    return Options(**vars(given))


def some_of(known: Collection[str]) -> Callable[[str], list[str]]:
    def names(text: str) -> list[str]:
        chosen = list(dict.fromkeys(text.split(",")))
        for name in chosen:
            if name not in known:
                raise argparse.ArgumentTypeError(f"there is no `{name}`; choose from {', '.join(known)}")
        return chosen

    return names


def at_least(least: int) -> Callable[[str], int]:
    def number(text: str) -> int:
        if not text.isdecimal() or int(text) < least:
            raise argparse.ArgumentTypeError(f"give a whole number of at least {least}")
        return int(text)

    return number
