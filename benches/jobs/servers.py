"""The processes of both systems, on the loopback interface."""

import asyncio
import json
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE

from availability import CannotRun
from availability.client import Pool

HOST = "127.0.0.1"
BOARD = "game"  # Also the key of Valkey's sorted set.
PATIENCE_SECONDS = 120
# The offsets from the first port, which is the balancer's.
NODES = [1, 2, 3]
VALKEYS = [4, 5, 6]
PORTS = 7


class Processes:
    def __init__(self, directory: Path, commands: dict[str, list[str]]) -> None:
        self._directory = directory
        self._commands = commands
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        for name, command in self._commands.items():
            home = self._directory / name
            home.mkdir(exist_ok=True)
            with open(home / "log", "wb") as log:
                self._running[name] = subprocess.Popen(
                    command, cwd=home, env={}, stdin=DEVNULL, stdout=log, stderr=log, start_new_session=True
                )

    def kill(self) -> None:
        for process in self._running.values():
            # The whole group, because Valkey forks to save its data.
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        while self._running:
            self._running.popitem()[1].wait()

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        def logs_of_ended() -> list[Path]:
            return [self._directory / name / "log" for name, it in self._running.items() if it.poll() is not None]

        wait_until("Valkey", is_ready, logs_of_ended)


class Cluster:
    """The three nodes and the balancer of `leaderboard cluster`."""

    def __init__(self, program: str, directory: Path, first_port: int, environment: dict[str, str]) -> None:
        self.program = program
        self.port = first_port
        self.node_ports = [first_port + node for node in NODES]
        self.endpoint = f"{HOST}:{first_port}"
        self._data = directory / "cluster"
        self._log = directory / "launcher.log"
        self._pids: dict[str, int | None] = {}
        command = [program, "cluster", "--output=json", "--direct", "--no-backup", "--no-api-keys"]
        command += [f"--data-dir={self._data}", f"--base-port={first_port}"]
        with open(self._log, "wb") as log:
            self._launcher = subprocess.Popen(
                command, env=environment, stdin=PIPE, stdout=PIPE, stderr=log, text=True, start_new_session=True
            )

    def wait_until_started(self) -> None:
        self._read_status()
        self._wait_for([*self.node_ports, self.port])

    def restart_nodes(self) -> None:
        for verb in ("kill", "restart"):
            self._order([f"{verb} {node}" for node in NODES])
        self._wait_for(self.node_ports)

    def node_bytes(self) -> int:
        """Of the largest node, without the files that it maps."""
        pages = [Path(f"/proc/{self._pids[f'node-{node}']}/statm").read_text().split() for node in NODES]
        return max(int(resident) - int(shared) for _, resident, shared, *_ in pages) * os.sysconf("SC_PAGE_SIZE")

    def close(self) -> None:
        """The launcher ends with its input. An orderly stop of the nodes would wait for their snapshots."""
        self._launcher.communicate("".join(f"kill {member}\n" for member in [*NODES, "b"]))

    def _wait_for(self, ports: list[int]) -> None:
        def logs_of_ended() -> list[Path]:
            self._order(["s"])
            return [self._data / f"{name}.log" for name, pid in self._pids.items() if pid is None]

        wait_until("The cluster", lambda: all(map(is_ready, ports)), logs_of_ended)

    def _order(self, commands: list[str]) -> None:
        with suppress(BrokenPipeError):
            print(*commands, sep="\n", file=self._launcher.stdin, flush=True)
        for _ in commands:
            self._read_status()

    def _read_status(self) -> None:
        assert self._launcher.stdout
        if not (line := self._launcher.stdout.readline()):
            raise CannotRun(f"The cluster has ended: {self._log.read_text()[-500:]}")
        status = json.loads(line)
        if status["refused"]:
            raise CannotRun(status["refused"])
        self._pids = {f"node-{node['id']}": node["pid"] for node in status["nodes"]}
        self._pids["balancer"] = status["balancer"]["pid"]


class Valkey:
    """A primary and two replicas that sync every write, and rewrite their logs only when they are told to."""

    def __init__(self, server: str, cli: str, directory: Path, first_port: int) -> None:
        self._cli = cli
        self._ports = [first_port + offset for offset in VALKEYS]
        self.port = self._ports[0]
        common = [server, "--bind", HOST, "--save", "", "--appendonly", "yes", "--appendfsync", "always"]
        common += ["--repl-diskless-sync-delay", "0", "--auto-aof-rewrite-percentage", "0"]
        commands = {}
        for port in self._ports:
            role = [] if port == self.port else ["--replicaof", HOST, str(self.port)]
            commands[f"valkey-{port}"] = [*common, "--port", str(port), *role]
        self._processes = Processes(directory, commands)

    def start(self) -> None:
        self._processes.start()
        self.wait_for_replicas()

    def wait_for_replicas(self) -> None:
        self._processes.wait_until(lambda: self._ask(self.port, "info", "replication").count("state=online") == 2)

    def restart(self, players: int) -> None:
        self._processes.kill()
        self._processes.start()
        self.wait_for(players)

    def save(self) -> None:
        """The primary writes a snapshot."""
        self._in_background(self.port, "bgsave")

    def rewrite_logs(self) -> None:
        for port in self._ports:
            self._in_background(port, "bgrewriteaof")

    def close(self) -> None:
        self._processes.kill()

    def wait_for(self, players: int) -> None:
        """Waits until each server has that many players."""
        self._processes.wait_until(lambda: all(self._ask(it, "zcard", BOARD) == str(players) for it in self._ports))

    def command(self, *arguments: str, port: int | None = None) -> list[str]:
        return [self._cli, "-e", "-h", HOST, "-p", str(port or self.port), *arguments]

    def _in_background(self, port: int, command: str) -> None:
        # A server refuses it while it loads its data, or does another such job.
        self._processes.wait_until(lambda: "started" in self._ask(port, command))
        self._processes.wait_until(lambda: "_in_progress:1" not in self._ask(port, "info", "persistence"))

    def _ask(self, port: int, *arguments: str) -> str:
        command = self.command(*arguments, port=port)
        return subprocess.run(command, env={}, capture_output=True, text=True, check=False).stdout.strip()


def wait_until(system: str, is_ready: Callable[[], bool], logs_of_ended: Callable[[], list[Path]]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not is_ready():
        if logs := logs_of_ended():
            raise CannotRun(f"{system} has lost a process. {logs[0]} ends with: {logs[0].read_text()[-500:]}")
        if time.monotonic() > deadline:
            raise CannotRun(f"{system} is not ready after {PATIENCE_SECONDS} s.")
        time.sleep(0.02)


def connect(port: int) -> Pool:
    return Pool(HOST, port, HOST)


def is_ready(port: int) -> bool:
    async def ask() -> bool:
        with closing(connect(port)) as pool:
            return (await pool.ask("GET", "/readyz", seconds=2)).is_ok

    return asyncio.run(ask())


def check_ports(first_port: int) -> None:
    """Otherwise the jobs could write to a server that is not theirs."""
    for port in range(first_port, first_port + PORTS):
        try:
            socket.create_server((HOST, port)).close()
        except (OSError, OverflowError) as error:
            raise CannotRun(f"Port {port} is not free: {error}. Choose others with --port.") from error
