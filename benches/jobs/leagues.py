"""Many small boards with days, weeks and months, which become a year old on a false calendar."""

import time
from collections.abc import Iterator
from pathlib import Path

from availability import CannotRun

from .api import Request, call, call_all
from .job import Job, Side, timed
from .servers import Cluster
from .stalls import Bystander, Stall, snapshot_in_turn

MONTHS = 12
DAYS_OF_MONTH = 31
RULES = {"windows": ["day", "week", "month"], "seal_after_seconds": 3600}
RENAMES = 1000
RESTARTS = 3
CACHE_SECONDS = 1  # For so long, a process goes on with the date that it has read.


class Calendar:
    """The date of the cluster, by libfaketime."""

    def __init__(self, directory: Path) -> None:
        self._file = directory / "calendar"
        self._days = 0
        self.advance(0)

    @staticmethod
    def library() -> Path:
        for found in Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"):
            return found
        raise CannotRun("libfaketime is missing. Install Debian's `libfaketime`, or leave `leagues` out of --parts.")

    def environment(self) -> dict[str, str]:
        return {
            "LD_PRELOAD": str(self.library()),
            "FAKETIME_TIMESTAMP_FILE": str(self._file),
            "FAKETIME_CACHE_DURATION": str(CACHE_SECONDS),
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def advance(self, days: int) -> None:
        self._days += days
        written = self._file.with_suffix(".new")
        written.write_text(f"+{self._days}d\n")
        written.replace(self._file)


class Leagues:
    def __init__(self, cluster: Cluster, calendar: Calendar, boards: int) -> None:
        self._cluster = cluster
        self._calendar = calendar
        self._boards = range(boards)

    def rows(self) -> Iterator[Job | Stall]:
        """Each job must have run before the next row is taken."""
        bystander, port = Bystander(self._cluster), self._cluster.port
        self._play_a_year()
        snapshot_in_turn(self._cluster)
        boards = f"{len(self._boards):,} boards that are a year old"
        yield bystander.during(f"nothing, with {boards}", lambda: time.sleep(1))
        yield bystander.during("a ban", lambda: call(port, "PUT", f"/v1/bans/{player(0, 0)}"))
        yield bystander.during("a rename", lambda: call(port, *rename(0, MONTHS - 1)))
        yield bystander.during("their midnight", lambda: self._calendar.advance(1), linger_seconds=4)
        yield bystander.during_snapshots("their snapshot, at three nodes in turn")

        snapshot_in_turn(self._cluster)
        yield self._restart(f"restart from a snapshot of {boards}")
        renames = [rename(board, month) for board in self._boards[1:] for month in range(MONTHS)][:RENAMES]
        call_all(port, renames, connections=1)
        yield self._restart(f"the same, after {len(renames):,} renames")

    def _play_a_year(self) -> None:
        """Each board gets a new player each month, so that it has all the seasons that it keeps."""
        port = self._cluster.port
        call_all(port, (Request("PUT", f"/v1/boards/league{board}", RULES) for board in self._boards))
        for month in range(MONTHS):
            if month > 0:
                self._calendar.advance(DAYS_OF_MONTH)
                time.sleep(1.5 * CACHE_SECONDS)
            call_all(port, (score(board, month) for board in self._boards))

    def _restart(self, words: str) -> Job:
        return Job(words, {Side.OURS: lambda: timed(self._cluster.restart_nodes)}, RESTARTS)


def player(board: int, month: int) -> str:
    return f"p{board * MONTHS + month:07}"


def score(board: int, month: int) -> Request:
    return Request("POST", f"/v1/boards/league{board}/scores", {"player": player(board, month), "score": 1})


def rename(board: int, month: int) -> Request:
    return Request("PATCH", f"/v1/players/{player(board, month)}", {"player": f"account-{player(board, month)}"})
