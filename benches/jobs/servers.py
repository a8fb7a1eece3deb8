"""The processes of both systems, on the loopback interface."""

import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from subprocess import DEVNULL

from availability import CannotRun

HOST = "127.0.0.1"
BOARD = "game"  # Also the key of Valkey's sorted set.
PATIENCE_SECONDS = 120
# The offsets from the first port, which is the balancer's.
NODES = [1, 2, 3]
RAFT = 3
VALKEYS = [7, 8, 9]
PORTS = 10


class Processes:
    def __init__(self, directory: Path, commands: dict[str, list[str]], environment: dict[str, str]) -> None:
        self._directory = directory
        self._commands = commands
        self._environment = environment
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        for name, command in self._commands.items():
            home = self._directory / name
            home.mkdir(exist_ok=True)
            with open(home / "log", "wb") as log:
                self._running[name] = subprocess.Popen(
                    command,
                    cwd=home,
                    env=self._environment,
                    stdin=DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                )

    def kill(self) -> None:
        for process in self._running.values():
            # The whole group, because Valkey forks to save its data.
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        while self._running:
            self._running.popitem()[1].wait()

    def resident_bytes(self) -> int:
        """Of the largest process, without the files that it maps."""
        pages = [Path(f"/proc/{it.pid}/statm").read_text().split() for it in self._running.values()]
        return max(int(resident) - int(shared) for _, resident, shared, *_ in pages) * os.sysconf("SC_PAGE_SIZE")

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not is_ready():
            for name, process in self._running.items():
                if process.poll() is not None:
                    raise CannotRun(f"{name} has ended: {(self._directory / name / 'log').read_text()[-500:]}")
            if time.monotonic() > deadline:
                raise CannotRun(f"Not ready after {PATIENCE_SECONDS} s: {', '.join(self._running)}")
            time.sleep(0.02)


class Cluster:
    """Three nodes and a balancer."""

    def __init__(self, program: str, directory: Path, first_port: int, node_environment: dict[str, str]) -> None:
        self.program = program
        self.port = first_port
        self.node_ports = [first_port + node for node in NODES]
        self.endpoint = f"{HOST}:{first_port}"
        http = {node: f"{HOST}:{first_port + node}" for node in NODES}
        raft = {node: f"{HOST}:{first_port + RAFT + node}" for node in NODES}
        peers = ",".join(f"{node}={address}" for node, address in raft.items())
        common = [program, "node", "--data-dir=data", "--no-api-keys", f"--peers={peers}"]
        nodes = {f"node-{it}": [*common, f"--id={it}", f"--http={http[it]}", f"--raft={raft[it]}"] for it in NODES}
        balancer = [program, "balancer", "--no-api-keys", f"--listen={self.endpoint}"]
        balancer.append(f"--nodes={','.join(http.values())}")
        self._node_endpoints = list(http.values())
        self._nodes = Processes(directory, nodes, node_environment)
        self._balancer = Processes(directory, {"balancer": balancer}, {})

    def start(self) -> None:
        self._start_nodes()
        self._balancer.start()
        self._balancer.wait_until(lambda: is_ready(self.endpoint))

    def restart_nodes(self) -> None:
        self._nodes.kill()
        self._start_nodes()

    def node_bytes(self) -> int:
        return self._nodes.resident_bytes()

    def close(self) -> None:
        self._balancer.kill()
        self._nodes.kill()

    def _start_nodes(self) -> None:
        self._nodes.start()
        self._nodes.wait_until(lambda: all(map(is_ready, self._node_endpoints)))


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
        self._processes = Processes(directory, commands, {})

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


def is_ready(endpoint: str) -> bool:
    with suppress(OSError, HTTPException), closing(HTTPConnection(endpoint, timeout=2)) as connection:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200
    return False


def check_ports(first_port: int) -> None:
    """Otherwise the jobs could write to a server that is not theirs."""
    for port in range(first_port, first_port + PORTS):
        try:
            socket.create_server((HOST, port)).close()
        except (OSError, OverflowError) as error:
            raise CannotRun(f"Port {port} is not free: {error}. Choose others with --port.") from error
