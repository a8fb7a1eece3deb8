"""Three nodes and a balancer as processes on loopback, and requests to them."""

import http.client
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

VOTERS = (1, 2, 3)
LEARNER = 4
BALANCER = 0
PATIENCE_SECONDS = 30
REFUSED_FOR_SAFETY = 3


class Failure(Exception):
    """The cluster has broken a promise, or has not reached a state in time."""


@dataclass(frozen=True)
class Answer:
    """Status 0 means that there was none."""

    status: int
    body: Any
    headers: dict[str, str]


def wait_for(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise Failure(f"waited {PATIENCE_SECONDS} s for {what}")
        time.sleep(0.05)


def free_addresses(count: int) -> list[str]:
    # On Linux all of 127.0.0.0/8 is this machine. On an address of our own, nothing takes a stopped node's port.
    host = f"127.{1 + os.getpid() // 256 % 250}.{os.getpid() % 256}.1" if sys.platform == "linux" else "127.0.0.1"
    listeners = [socket.create_server((host, 0)) for _ in range(count)]
    addresses = [f"{host}:{listener.getsockname()[1]}" for listener in listeners]
    for listener in listeners:
        listener.close()
    return addresses


class Cluster:
    def __init__(self, directory: Path) -> None:
        free = free_addresses(2 * len(VOTERS) + 2)
        self.http = {number: free.pop() for number in (BALANCER, *VOTERS)}
        self.raft = {number: free.pop() for number in (*VOTERS, LEARNER)}
        self.directory = directory
        self.peers: dict[int, Sequence[int]] = dict.fromkeys(VOTERS, VOTERS)
        """The ids in each node's `--peers` at its next start."""
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, program: Path, *numbers: int, options: Sequence[str] = ()) -> None:
        """Returns when the processes serve linearizable reads."""
        for number in numbers:
            self.spawn(program, number, options)
        self.wait_for(
            f"processes {numbers} to serve",
            lambda: all(self.send(number, "GET", "/top_n_scores").status == 200 for number in numbers),
        )

    def spawn(self, program: Path, number: int, options: Sequence[str]) -> None:
        if number == BALANCER:
            name = "balancer"
            words = ["balancer", "--listen", self.http[number], "--nodes", ",".join(self.http[it] for it in VOTERS)]
        else:
            name = f"node-{number}"
            words = ["node", f"--id={number}", f"--data-dir={self.directory / name}", "--threads=4"]
            words += ["--http", self.http[number], "--raft", self.raft[number]]
            words += ["--peers", ",".join(f"{it}={self.raft[it]}" for it in self.peers[number])]
            # Each program then reads snapshots that the other one wrote.
            words += ["--snapshot-after-bytes=64KiB", "--trailing-bytes-max=16KiB"]
        words += options
        environment = {key: value for key, value in os.environ.items() if not key.startswith("LEADERBOARD_")}
        environment["XDG_DATA_HOME"] = str(self.directory.resolve())
        with (self.directory / f"{name}.log").open("ab") as log:
            self.processes[number] = subprocess.Popen(
                [program, *words, "--exit-with-stdin"], stdin=subprocess.PIPE, stdout=log, stderr=log, env=environment
            )

    def stop(self, number: int) -> None:
        process = self.processes.pop(number)
        process.terminate()
        wait_for(f"process {number} to stop", lambda: process.poll() is not None)
        if process.returncode != 0:
            raise Failure(f"process {number} stopped with exit code {process.returncode}")

    def kill(self, number: int) -> None:
        process = self.processes.pop(number)
        process.kill()
        process.wait()

    def expect_refused_start(self, program: Path, number: int) -> str:
        """Returns the last words of a node that must refuse to start, for safety."""
        self.spawn(program, number, ())
        process = self.processes[number]
        wait_for(f"node {number} to refuse its start", lambda: process.poll() is not None)
        del self.processes[number]
        if process.returncode != REFUSED_FOR_SAFETY:
            raise Failure(f"node {number} ended with exit code {process.returncode}")
        return (self.directory / f"node-{number}.log").read_text().splitlines()[-1]

    def wait_for(self, what: str, holds: Callable[[], object]) -> None:
        """Fails at once if a process has ended by itself."""

        def check() -> object:
            for number, process in self.processes.items():
                if process.poll() is not None:
                    raise Failure(f"process {number} ended with exit code {process.returncode} (0 is the balancer)")
            return holds()

        wait_for(what, check)

    def send(self, to: int, method: str, path: str, body: object = None, key: str | None = None) -> Answer:
        headers = {"Request-Timeout": "2s"}
        if key is not None:
            headers["Idempotency-Key"] = key
        # Older releases create no local admin key, and ignore one.
        if (admin_key := self.directory / "leaderboard" / "admin.key").exists():
            headers["Authorization"] = f"Bearer {admin_key.read_text().strip()}"
        if body is not None:
            headers["Content-Type"] = "application/json"
        connection = http.client.HTTPConnection(self.http[to], timeout=10)
        try:
            connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
            response = connection.getresponse()
            answered = {name.lower(): value for name, value in response.getheaders()}
            return Answer(response.status, json.loads(response.read()), answered)
        except ConnectionRefusedError:
            return Answer(0, {"outcome": "not_applied", "retry": "safe", "code": "no connection"}, {})
        except (OSError, http.client.HTTPException):
            return Answer(0, {"outcome": "unknown", "retry": "same_key_only", "code": "no answer"}, {})
        finally:
            connection.close()

    def ask(self, to: int, method: str, path: str, body: object = None, key: str | None = None) -> Answer:
        """Repeats the request until it succeeds, or its error forbids that."""
        answers: list[Answer] = []

        def is_final() -> bool:
            answers.append(self.send(to, method, path, body, key))
            return answers[-1].status in (200, 201) or answers[-1].body["retry"] == "never"

        self.wait_for(f"an answer to {method} {path}", is_final)
        return answers[-1]

    def demand(self, to: int, method: str, path: str, body: object = None, key: str | None = None) -> Any:
        """Like `ask`, for a request that must succeed. Returns the body of the answer."""
        answer = self.ask(to, method, path, body, key)
        if answer.status not in (200, 201):
            raise Failure(f"{method} {path}: {answer.body}")
        return answer.body

    def views(self) -> list[Any]:
        """The cluster as each running node sees it."""
        return [self.demand(number, "GET", "/v1/cluster") for number in VOTERS if number in self.processes]

    def make_leader(self, number: int) -> None:
        def leads() -> bool:
            self.send(number, "POST", "/v1/cluster/leader:transfer", {"to": number})
            return all(view["leader"] == number for view in self.views())

        self.wait_for(f"node {number} to lead", leads)
