"""What all systems share: the processes of a cluster, and the faults of processes and disks."""

import asyncio
import os
import signal
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from . import CannotRun
from .client import Answer, Client
from .network import FRONT, Network, user
from .results import Status

VIEW_SECONDS = 1.2  # Longer than any fault starves a node at a time.
SETTLE_SECONDS = 1.5


@dataclass(frozen=True)
class System:
    name: str
    words: str  # Its version and settings.
    build: str  # A digest of the program.
    program: str
    slow_sync: str  # The form of slow_sync.c that suits the program.


class View(NamedTuple):
    term: int  # 0 if the node does not answer.
    leads: bool


class Cluster(ABC):
    def __init__(self, system: System, nodes: int, directory: Path) -> None:
        self.system = system
        self.nodes = list(range(1, nodes + 1))
        self.network = Network()
        self.client = Client()
        self._directory = directory
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._alternations: list[asyncio.Task[None]] = []
        directory.chmod(0o755)

    @abstractmethod
    def start_node(self, node: int) -> None: ...

    @abstractmethod
    async def start_front(self) -> None: ...

    @abstractmethod
    def restart_front(self) -> None: ...

    @abstractmethod
    async def view(self, node: int) -> View: ...

    @abstractmethod
    async def write(self, machine: int, name: str) -> Answer:
        """Raises the count of a new name to 1."""

    @abstractmethod
    async def read(self) -> Answer:
        """A linearizable read through the front."""

    @abstractmethod
    async def counts(self, node: int) -> dict[str, int] | None:
        """How often each name was written, if the node answers."""

    @abstractmethod
    async def status(self) -> Status | None:
        """The system's own diagnosis, if it has one."""

    async def start(self) -> None:
        for node in self.nodes:
            self.start_node(node)
        for _ in range(100):
            await asyncio.sleep(0.2)
            for node in self.nodes:
                if self._processes[node].poll() is not None:
                    raise CannotRun(f"node {node} does not start: {self.end_of_log(node)}")
            views = await asyncio.gather(*map(self.view, self.nodes))
            if all(view.term for view in views) and any(view.leads for view in views):
                return await self.start_front()
        raise CannotRun(f"the cluster elects no leader: {self.end_of_log(1)}")

    def stop(self) -> None:
        self._end_alternations()
        for machine in self._processes:
            self.kill(machine)

    def spawn(self, machine: int, command: list[str], options: dict[str, object], **environment: str) -> None:
        home = self._directory / str(machine)
        home.mkdir(exist_ok=True)
        os.chown(home, user(machine), user(machine))
        with self._log(machine).open("ab") as log:
            self._processes[machine] = subprocess.Popen(
                command + [f"--{name}={value}" for name, value in options.items()],
                cwd=home,
                env={**environment, "SLOW_SYNC": str(self._sync_time(machine))},
                user=user(machine),
                group=user(machine),
                extra_groups=[],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def end_of_log(self, machine: int) -> str:
        return self._log(machine).read_text(errors="replace")[-500:].strip()

    async def term_and_leader(self) -> tuple[int, int | None]:
        """The highest term, and its leader if it has one."""
        view, node = max(zip(await asyncio.gather(*map(self.view, self.nodes)), self.nodes, strict=True))
        return view.term, node if view.leads else None

    def others(self, node: int) -> list[int]:
        return [other for other in self.nodes if other != node]

    def kill(self, machine: int) -> None:
        self._processes[machine].kill()
        self._processes[machine].wait()

    def pause(self, node: int) -> None:
        self._processes[node].send_signal(signal.SIGSTOP)

    def resume(self, node: int) -> None:
        self._processes[node].send_signal(signal.SIGCONT)

    def isolate(self, node: int, percent: int = 100) -> None:
        self.network.cut([node], [*self.others(node), FRONT], percent)

    def slow_disks(self, nodes: list[int], least_ms: int, most_ms: int | None = None) -> None:
        for node in nodes:
            self._sync_time(node).write_text(f"{least_ms} {most_ms or least_ms}")

    def starve(self, node: int, stopped: float, running: float, after: float = 0) -> None:
        self._alternate(after, (lambda: self.pause(node), stopped), (lambda: self.resume(node), running))

    def flap(self, node: int, others: list[int], seconds: float) -> None:
        self._alternate(0, (lambda: self.network.cut([node], others), seconds), (self.network.heal, seconds))

    def heal(self) -> None:
        for task in self._alternations:
            if task.done():
                task.result()  # It failed, so the fault did not last.
        self._end_alternations()
        self.network.heal()
        for node in self.nodes:
            self._sync_time(node).unlink(missing_ok=True)
            if self._processes[node].poll() is None:
                self.resume(node)
            elif self._processes[node].returncode == -signal.SIGKILL:
                self.start_node(node)
            else:
                raise CannotRun(f"node {node} has ended by itself: {self.end_of_log(node)}")

    def _alternate(self, after: float, *phases: tuple[Callable[[], None], float]) -> None:
        async def repeat() -> None:
            await asyncio.sleep(after)
            while True:
                for begin, seconds in phases:
                    begin()
                    await asyncio.sleep(seconds)

        self._alternations.append(asyncio.create_task(repeat()))

    def _end_alternations(self) -> None:
        while self._alternations:
            self._alternations.pop().cancel()

    def _log(self, machine: int) -> Path:
        return self._directory / ("balancer.log" if machine == FRONT else f"node{machine}.log")

    def _sync_time(self, machine: int) -> Path:
        return self._directory / f"sync-time{machine}"
