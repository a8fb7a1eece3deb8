"""Three processes of the program in `node/`, each on its own machine and volume."""

import asyncio
import json
import os
import signal
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass

from availability import CannotRun
from availability.network import PEER_PORT, ip, user

from . import MIB
from .rig import Rig, Volume
from .rows import Row

NODES = [1, 2, 3]
LEADER = 1
FAR = 3
PATIENCE_SECONDS = 60


@dataclass(frozen=True)
class Status:
    applied_bytes: int
    leads: bool
    snapshot_cap: int  # In bytes per second of the rig's clock.


class Cluster:
    def __init__(self, rig: Rig, row: Row, volumes: dict[int, Volume]) -> None:
        self.volumes = volumes
        self._rig = rig
        self._row = row
        self._processes: dict[int, Process] = {}

    async def start_node(self, node: int) -> None:
        row, volume = self._row, self.volumes[node]
        # Only the leader's snapshots travel.
        state_bytes = row.absence.state_bytes if row.absence and node == LEADER else 0
        os.chown(volume.directory, user(node), user(node))
        self._processes[node] = await asyncio.create_subprocess_exec(
            self._rig.programs.node,
            *map(str, [node, row.groups, state_bytes, self._rig.slower, str(self._rig.allocates).lower()]),
            *(f"{ip(peer)}:{PEER_PORT}" for peer in NODES),
            cwd=volume.directory,
            env=volume.environment if row.has_volumes else {},
            user=user(node),
            group=user(node),
            extra_groups=[],
            stdin=PIPE,
            stdout=PIPE,
            start_new_session=True,
        )

    async def kill(self, node: int) -> None:
        if process := self._processes.pop(node, None):
            await end(process)

    async def ask(self, node: int, order: str = "status") -> Status:
        process = self._processes[node]
        assert process.stdin and process.stdout
        process.stdin.write(f"{order}\n".encode())
        with suppress(TimeoutError):
            async with asyncio.timeout(PATIENCE_SECONDS * self._rig.slower):
                if answer := await process.stdout.readline():
                    return Status(**json.loads(answer))
        raise CannotRun(f"node {node} does not answer `{order}`")

    async def applied_bytes(self, node: int) -> int:
        return (await self.ask(node)).applied_bytes

    async def settle(self) -> None:
        """Waits until LEADER leads all groups, and all nodes follow it."""

        async def leads() -> bool:
            return (await self.ask(LEADER, "lead")).leads

        async def agree() -> bool:
            return len({await self.applied_bytes(node) for node in NODES}) == 1

        if not await self._rig.within(PATIENCE_SECONDS, leads):
            raise CannotRun(f"node {LEADER} does not become the leader")
        await self.ask(LEADER, f"write {MIB // 4}")
        if not await self._rig.within(PATIENCE_SECONDS, agree):
            raise CannotRun("the first writes do not reach all nodes")


@asynccontextmanager
async def running_cluster(rig: Rig, row: Row) -> AsyncIterator[Cluster]:
    async with AsyncExitStack() as stack:
        cluster = Cluster(rig, row, {node: stack.enter_context(rig.volume()) for node in NODES})
        for node in NODES:
            stack.push_async_callback(cluster.kill, node)
            await cluster.start_node(node)
        await cluster.settle()
        yield cluster


async def end(process: Process) -> None:
    if process.returncode is None:
        # `Process.kill` would race with asyncio for the status of a process that has just ended.
        with suppress(ProcessLookupError):
            os.kill(process.pid, signal.SIGKILL)
    await process.wait()
