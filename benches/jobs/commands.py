"""The jobs of the command line and of the servers."""

import os
import random
import resource
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from subprocess import PIPE

from availability import CannotRun

from .api import call
from .job import Job, Side, Time, timed
from .servers import BOARD, Cluster, Valkey

LONG_PASSES = 3
SHORT_PASSES = 101
SCORE_MAX = 1_000_000


class Commands:
    def __init__(self, cluster: Cluster, valkey: Valkey, check_rdb: str, directory: Path, players: list[str]) -> None:
        self._cluster = cluster
        self._valkey = valkey
        self._check_rdb = check_rdb
        self._directory = directory
        self._players = players

    def load(self) -> Job:
        """Fills both systems, so it runs once, and before all other jobs."""
        self._write_scores()
        call(self._cluster.port, "PUT", f"/v1/boards/{BOARD}", {"operator": "sum"})
        return pair(
            f"`import` of {len(self._players):,} players",
            lambda: self._ours("import", BOARD, "scores.csv", "--strict"),
            lambda: self._run(self._valkey.command("--pipe"), self._directory / "scores.resp"),
            passes=1,
        )

    def jobs(self) -> list[Job]:
        """`backup verify` reads the files of `backup save`."""
        player = self._players[0]
        return [
            pair(
                "`rank`",
                lambda: self._ours("rank", BOARD, player),
                lambda: self._theirs("zrevrank", BOARD, player, "withscore"),
                passes=SHORT_PASSES,
            ),
            pair(
                "`export`",
                lambda: self._ours("export", BOARD),
                lambda: self._theirs("zrevrange", BOARD, "0", "-1", "withscores"),
            ),
            pair("`backup save`, which also verifies", self._save_backup, lambda: self._theirs("--rdb", "saved.rdb")),
            pair(
                "`backup verify`",
                lambda: self._ours("backup", "verify", "saved.backup"),
                lambda: self._run([self._check_rdb, "saved.rdb"]),
            ),
        ]

    def restarts(self) -> Iterator[Job]:
        """Must run before any job that takes a snapshot. The replicas of Valkey take one when they come back."""
        yield self._restart("restart of all nodes after a kill, from the import's log", passes=1)
        self._valkey.wait_for_replicas()
        self._valkey.rewrite_logs()
        self._ours("snapshot")
        yield self._restart("the same, from a snapshot", passes=LONG_PASSES)
        self._valkey.wait_for_replicas()

    def snapshot(self) -> Job:
        def ours() -> Time:
            # A node that has a snapshot of its state takes no other.
            call(self._cluster.node_ports[0], "POST", "/add_vote", {"player": self._players[0]})
            return timed(lambda: call(self._cluster.node_ports[0], "POST", "/v1/snapshots"))

        return pair("a snapshot at one idle node", ours, lambda: timed(self._valkey.save), passes=5)

    def _restart(self, words: str, passes: int) -> Job:
        return pair(
            words,
            lambda: timed(self._cluster.restart_nodes),
            lambda: timed(lambda: self._valkey.restart(len(self._players))),
            passes,
        )

    def _write_scores(self) -> None:
        scores = random.Random(0)
        with open(self._directory / "scores.csv", "w") as csv, open(self._directory / "scores.resp", "w") as resp:
            csv.write("player,score\n")
            for player in self._players:
                score = str(scores.randrange(SCORE_MAX))
                csv.write(f"{player},{score}\n")
                resp.write(encode("ZINCRBY", BOARD, score, player))

    def _save_backup(self) -> Time:
        (self._directory / "saved.backup").unlink(missing_ok=True)
        return self._ours("backup", "save", "saved.backup")

    def _ours(self, *arguments: str) -> Time:
        return self._run([self._cluster.program, *arguments])

    def _theirs(self, *arguments: str) -> Time:
        return self._run(self._valkey.command(*arguments))

    def _run(self, command: list[str], source: Path = Path(os.devnull)) -> Time:
        environment = {"LEADERBOARD_ENDPOINTS": self._cluster.endpoint}
        with open(source, "rb") as stdin, open(self._directory / "output", "wb") as stdout:
            start, used = time.perf_counter(), children_seconds()
            done = subprocess.run(
                command, cwd=self._directory, env=environment, stdin=stdin, stdout=stdout, stderr=PIPE, check=False
            )
            taken = Time(time.perf_counter() - start, children_seconds() - used)
        if done.returncode != 0:
            raise CannotRun(f"`{' '.join(command)}` failed: {done.stderr.decode().strip()}")
        return taken


def pair(words: str, ours: Callable[[], Time], valkey: Callable[[], Time], passes: int = LONG_PASSES) -> Job:
    return Job(words, {Side.OURS: ours, Side.VALKEY: valkey}, passes)


def children_seconds() -> float:
    """The processor time of the child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def encode(*words: str) -> str:
    """A command of ASCII words, in Valkey's protocol."""
    return f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words)
