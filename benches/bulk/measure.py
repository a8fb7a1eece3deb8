"""One row: its limit, and then the library's speed."""

import asyncio
import sys
from asyncio.subprocess import PIPE
from dataclasses import dataclass

from availability import CannotRun
from availability.network import ip

from . import KIB, MIB, plain
from .cluster import FAR, LEADER, NODES, Cluster, end, running_cluster
from .rig import Rig
from .rows import Absence, Limit, Row
from .table import Result, Transfer

SECONDS = 3
CATCH_UP_SECONDS_MAX = 40
OPEN_BYTES = 16 * MIB  # Twice a leader's window.
GREETING_BYTES = 100 * KIB  # More than handshakes and heartbeats take.


@dataclass(frozen=True)
class Sample:
    time: float
    sent: int
    written: int

    def since(self, before: "Sample", useful_bytes: int) -> Transfer:
        sent, written = self.sent - before.sent, self.written - before.written
        return Transfer(useful_bytes / (self.time - before.time), sent / useful_bytes, written / useful_bytes)


def sample(rig: Rig, cluster: Cluster, writer: int) -> Sample:
    return Sample(rig.now(), rig.network.delayed_bytes_to(FAR), cluster.volumes[writer].written_bytes())


async def measure(rig: Rig, row: Row) -> Result:
    async with running_cluster(rig, row) as cluster:
        limit = await limit_of(rig, cluster, row)
        if limit <= 0:
            raise CannotRun("plain TCP is slower than the writes; on a busy machine, use --slower")
        transfer = await (catch_up(rig, cluster, row, row.absence) if row.absence else writes(rig, cluster, row))
        return Result(limit, transfer)


async def limit_of(rig: Rig, cluster: Cluster, row: Row) -> float:
    if row.limit == Limit.CAP:
        return (await cluster.ask(LEADER)).snapshot_cap
    if row.limit == Limit.VOLUME:
        with rig.volume() as volume:
            return await run_plain(rig, ["volume", str(volume.directory / "file")], volume.environment)
    source, target = max(NODES) + 1, max(NODES) + 2
    times = [str(seconds * rig.slower) for seconds in (warm_seconds(row), SECONDS)]
    with rig.long_links([source], [target], row.round_trip_ms):
        tcp = await run_plain(rig, ["tcp", ip(source), ip(target), *times])
    return tcp - (row.absence.load_bytes_per_second if row.absence else 0)


async def run_plain(rig: Rig, words: list[str], environment: dict[str, str] | None = None) -> float:
    process = await asyncio.create_subprocess_exec(sys.executable, plain.__file__, *words, env=environment, stdout=PIPE)
    try:
        output, _ = await process.communicate()
    finally:
        await end(process)
    if process.returncode != 0:
        raise CannotRun("the limit cannot be measured")
    return float(output) * rig.slower


def warm_seconds(row: Row) -> float:
    """Enough for the slow start of TCP, and to use up the segments that a log has made while it was idle."""
    return 1 + 15 * row.round_trip_ms / 1000


async def writes(rig: Rig, cluster: Cluster, row: Row) -> Transfer | None:
    with rig.long_links(NODES, NODES, row.round_trip_ms):
        await cluster.ask(LEADER, f"saturate {OPEN_BYTES}")
        await rig.sleep(warm_seconds(row))
        applied = await cluster.applied_bytes(LEADER)
        before = sample(rig, cluster, LEADER)
        await rig.sleep(SECONDS)
        useful_bytes = await cluster.applied_bytes(LEADER) - applied
        return sample(rig, cluster, LEADER).since(before, useful_bytes) if useful_bytes else None


async def catch_up(rig: Rig, cluster: Cluster, row: Row, absence: Absence) -> Transfer | None:
    """The time runs from the first data for the follower until it lacks at most one second of new writes."""
    await cluster.kill(FAR)
    missed = (await cluster.ask(LEADER, f"write {absence.missed_bytes}")).applied_bytes
    if absence.state_bytes:
        await cluster.ask(LEADER, "snapshot")
    before = sample(rig, cluster, FAR)

    async def receives() -> bool:
        return rig.network.delayed_bytes_to(FAR) > before.sent + GREETING_BYTES

    async def has_caught_up() -> bool:
        recent = await cluster.applied_bytes(LEADER) - absence.load_bytes_per_second
        return await cluster.applied_bytes(FAR) >= max(missed, recent)

    with rig.long_links([FAR], NODES, row.round_trip_ms):
        await cluster.start_node(FAR)
        if not await rig.within(CATCH_UP_SECONDS_MAX, receives):
            return None
        begun = Sample(rig.now(), before.sent, before.written)
        if absence.load_bytes_per_second:
            await cluster.ask(LEADER, f"pace {absence.load_bytes_per_second // rig.slower}")
        if not await rig.within(CATCH_UP_SECONDS_MAX, has_caught_up):
            return None
        ended = sample(rig, cluster, FAR)
        # A leader that stalls its writes would make catching up easy.
        if await cluster.applied_bytes(LEADER) - missed < 0.9 * absence.load_bytes_per_second * (
            ended.time - begun.time
        ):
            raise CannotRun("the leader did not keep up with the writes; on a busy machine, use --slower")
        return ended.since(begun, absence.state_bytes or absence.missed_bytes)
