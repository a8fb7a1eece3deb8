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
        epilog="faults:\n" + "\n".join(f"  {name:17}{fault.words}" for name, fault in FAULTS.items()),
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
