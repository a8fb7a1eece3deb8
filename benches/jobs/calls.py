"""The jobs of the clients."""

import json
import os
import random
import subprocess
import sys
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from subprocess import PIPE

from availability import CannotRun

from .job import Job, Side, Time
from .servers import BOARD, HOST, Cluster, Valkey

PASSES = 21


@dataclass(frozen=True)
class Call:
    name: str  # As the callers know it.
    words: str
    players: int  # How many one call names.
    repetitions: int  # In one pass.


CALLS = [
    Call("rank", "a player's rank", 1, 100),
    Call("around", "five neighbours on each side", 1, 50),
    Call("top", "top 100", 0, 50),
    Call("score", "one score", 1, 50),
    Call("friends", "200 friends", 200, 10),
    Call("scores", "1,000 scores", 1000, 2),
]


class Caller:
    """A process of `callers`. It serves all jobs, so that its connection stays open and its code compiled."""

    def __init__(self, command: list[str], environment: dict[str, str] | None = None) -> None:
        self._command = command
        self._process = subprocess.Popen(command, env=environment, stdin=PIPE, stdout=PIPE, text=True)

    def run(self, call: Call, players: list[str]) -> Time:
        assert self._process.stdin and self._process.stdout
        groups = [random.sample(players, call.players) for _ in range(call.repetitions)]
        with suppress(BrokenPipeError):
            print(json.dumps({"call": call.name, "groups": groups}), file=self._process.stdin, flush=True)
            if answer := self._process.stdout.readline():
                return Time(*(total / call.repetitions for total in json.loads(answer)))
        raise CannotRun(f"`{' '.join(self._command)}` has ended.")

    def close(self) -> None:
        self._process.kill()
        self._process.communicate()


def python_caller(clients: Path, cluster: Cluster) -> Caller:
    path = os.pathsep.join([str(clients / "python"), str(Path(__file__).parents[1])])
    command = [sys.executable, "-BPm", "jobs.callers.ours", f"http://{cluster.endpoint}", BOARD]
    return Caller(command, {**os.environ, "PYTHONPATH": path})


def javascript_caller(clients: Path, cluster: Cluster) -> Caller:
    script = Path(__file__).with_name("callers") / "ours.mjs"
    module = clients / "javascript/leaderboard.js"
    return Caller(["node", str(script), module.as_uri(), f"http://{cluster.endpoint}", BOARD])


def valkey_caller(valkey: Valkey) -> Caller:
    return Caller([sys.executable, "-BPm", "jobs.callers.theirs", HOST, str(valkey.port), BOARD])


def jobs(language: str, callers: dict[Side, Caller], players: list[str]) -> list[Job]:
    return [
        Job(
            f"{language}: {call.words}",
            {side: partial(caller.run, call, players) for side, caller in callers.items()},
            PASSES,
        )
        for call in CALLS
    ]
