#!/usr/bin/env python3
"""A rolling upgrade of three real hosts with 50 groups under writes, with kills during each first start.

Every acknowledged write must be on all hosts, once and in order, and no refused one. Needs Linux, git and cargo.
"""

import argparse
import itertools
import os
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
BUSY = range(50)
DELETED, REJOINED, STOPPED, BOOTSTRAPPED_MEANWHILE = 60, 61, 62, 70
TIMEOUT_SECONDS = 120


def require(condition: bool, failure: str) -> None:
    if not condition:
        sys.exit(f"FAILED: {failure}")


def build(tree: Path, program: Path) -> Path:
    """Both releases use one target directory, so that their dependencies are built once."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
    command = ["cargo", "build", "--example", "upgrade-host", "--target-dir", str(target)]
    subprocess.run(command, cwd=tree, check=True)
    shutil.copy(target / "debug/examples/upgrade-host", program)
    return program


def check_out(commit: str, tree: Path) -> Path:
    tree.mkdir()
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, check=True, stdout=subprocess.PIPE)
    # With today's times, or cargo might take another commit's build for current.
    subprocess.run(["tar", "-xm"], cwd=tree, input=archive.stdout, check=True)
    own_copy = tree / HERE.relative_to(ROOT) / "host.rs"
    shutil.copy(HERE / "host.rs", own_copy if own_copy.exists() else tree / "raft-grpc/examples/upgrade-host.rs")
    return tree


class Host:
    def __init__(self, number: int, work: Path, program: Path) -> None:
        self.number = number
        self.directory = work / str(number)
        self.program = program
        self.lock = threading.Lock()
        self.launch()

    def launch(self) -> None:
        # An address of the loopback network for this run alone, so that its ports are free.
        ip = "127." + ".".join(map(str, (os.getpid() | 1 << 23).to_bytes(3, "big")))
        command = [str(self.program), str(self.number), str(self.directory), ip]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def start_groups(self, groups: range = BUSY) -> None:
        for group in groups:
            answer = self.ask("found", group)
            require(answer.startswith("ok"), f"host {self.number} does not start group {group}: {answer}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        with self.lock:
            self.process.communicate(timeout=TIMEOUT_SECONDS)
        require(self.process.returncode == 0, f"host {self.number} does not stop in good order")

    def ask(self, verb: str, group: int, number: int = 0) -> str:
        """Returns an empty text if the host is down, or dies first."""
        with self.lock:
            process = self.process
            assert process.stdin and process.stdout
            try:
                process.stdin.write(f"{verb} {group} {number}\n".encode())
                line: bytes = process.stdout.readline()
            except (OSError, ValueError):
                return ""
        return line.decode()

    def insist(self, verb: str, group: int, number: int = 0) -> list[int]:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not (answer := self.ask(verb, group, number)).startswith("ok"):
            require(time.monotonic() < deadline, f"{verb} of group {group} at host {self.number}: {answer}")
            time.sleep(0.1)
        return [int(word) for word in answer.split()[1:]]


class Writes:
    """Sends each number once, and remembers what became of it."""

    def __init__(self) -> None:
        self.numbers = itertools.count(1)
        self.acknowledged: dict[int, list[tuple[int, int]]] = {}
        self.possible: set[tuple[int, int]] = set()
        self.is_over = threading.Event()

    def attempt(self, host: Host, group: int) -> bool:
        number = next(self.numbers)
        answer = host.ask("write", group, number)
        if not answer.startswith("no not applied"):
            self.possible.add((group, number))
        if answer.startswith("ok"):
            self.acknowledged.setdefault(group, []).append((int(answer.split()[1]), number))
        return answer.startswith("ok")

    def keep_writing(self, host: Host) -> None:
        while not self.is_over.wait(0.01):
            self.attempt(host, random.choice(BUSY))

    def to_each(self, host: Host, groups: range | list[int] = BUSY) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        for group in groups:
            while not self.attempt(host, group):
                require(time.monotonic() < deadline, f"group {group} takes no write at host {host.number}")
                time.sleep(0.1)

    def check(self, host: Host) -> None:
        for group, writes in self.acknowledged.items():
            expected = [number for _index, number in sorted(writes)]
            found = host.insist("read", group)
            where = f"group {group} at host {host.number}"
            require([it for it in found if it in expected] == expected, f"{where} has lost or reordered a write")
            require(len(set(found)) == len(found), f"{where} has a write twice")
            require(all((group, it) in self.possible for it in found), f"{where} has a refused or foreign write")


def bootstrap(hosts: list[Host], group: int, writes: Writes) -> None:
    for host in hosts:
        host.insist("found", group)
    writes.to_each(hosts[0], [group])


def prepare(hosts: list[Host], writes: Writes) -> None:
    for _ in range(15):
        writes.to_each(hosts[0])
    for group in (DELETED, REJOINED, STOPPED):
        bootstrap(hosts, group, writes)
    for host in hosts:
        host.insist("delete", DELETED)
    del writes.acknowledged[DELETED]
    hosts[0].insist("move", REJOINED, 2)
    hosts[2].insist("delete", REJOINED)
    hosts[2].insist("join", REJOINED)
    hosts[0].insist("move", REJOINED, 3)


def upgrade(host: Host, program: Path) -> None:
    if host.number == 2:
        host.stop()
    else:
        host.kill()
    host.program = program
    for started in (0, 0, 0, 10, 20, 30, 40):
        host.launch()
        host.start_groups(BUSY[:started])
        # At some step of opening the directory, or of the next group.
        killer = threading.Timer(random.uniform(0, 0.01 if started else 0.1), host.kill)
        killer.start()
        host.ask("found", started)
        killer.join()
    host.launch()
    host.start_groups()


def run(hosts: list[Host], new: Path, writes: Writes) -> None:
    for host in hosts:
        host.start_groups()
    writers = [threading.Thread(target=writes.keep_writing, args=[host], daemon=True) for host in hosts]
    for writer in writers:
        writer.start()
    prepare(hosts, writes)
    for host in hosts:
        upgrade(host, new)
        bootstrap(hosts, BOOTSTRAPPED_MEANWHILE + host.number, writes)
        # Now every majority needs the upgraded host.
        other = hosts[host.number % 3]
        other.kill()
        writes.to_each(host)
        other.launch()
        other.start_groups()
        print(f"host {host.number} is upgraded", flush=True)
    for host in hosts:
        host.kill()
    writes.is_over.set()
    for writer in writers:
        writer.join()
    for host in hosts:
        host.launch()
        for group in writes.acknowledged:
            host.insist("join", group)
        require("deleted" in host.ask("found", DELETED), "the deleted group is bootstrapped again")
    for host in hosts:
        writes.check(host)
    hosts[0].kill()
    writes.to_each(hosts[2], [REJOINED, STOPPED])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="the release to begin with, 0.1.2 or later: see docs/upgrade.md")
    commit = parser.parse_args().commit
    with tempfile.TemporaryDirectory() as directory:
        work = Path(directory)
        old = build(check_out(commit, work / "tree"), work / "old")
        new = build(ROOT, work / "new")
        hosts = [Host(number, work, old) for number in (1, 2, 3)]
        writes = Writes()
        try:
            run(hosts, new, writes)
        finally:
            writes.is_over.set()
            for host in hosts:
                host.kill()
    print(f"all {sum(map(len, writes.acknowledged.values()))} acknowledged writes are there, once and in order")


if __name__ == "__main__":
    main()
