"""The course of one run: calm, the fault, recovery, and the count of all writes."""

import asyncio
from dataclasses import replace
from time import monotonic as now

from . import CannotRun
from .cluster import Cluster
from .faults import Fault
from .figures import PATIENCE, figures
from .load import Load
from .network import FRONT
from .results import Result, Status

WRITES_PER_SECOND = 20
READS_PER_SECOND = 8
DIRECT_WRITES_PER_SECOND = 4
CALM_SECONDS = 3
HEALED_SECONDS = 4


async def measure(cluster: Cluster, fault: Fault, seconds: int) -> Result:
    await cluster.start()
    load = Load(cluster)
    started = now()
    writes = load.start_writes(FRONT, WRITES_PER_SECOND)
    reads = load.start_reads(READS_PER_SECOND)
    await asyncio.sleep(CALM_SECONDS)
    first_term, leader = await cluster.term_and_leader()
    if leader is None:
        raise CannotRun("the cluster lost its leader before the fault; use fewer --jobs, or a quieter machine")
    calm_until = now() - 0.3  # Later requests may meet the fault.

    if beginning := fault.begin(cluster, leader):
        await beginning
    begin = now()
    # Not earlier: they would open connections between nodes that a cluster behind a balancer may lack.
    direct = [load.start_writes(node, DIRECT_WRITES_PER_SECOND) for node in [leader, *cluster.others(leader)]]
    looks = [asyncio.create_task(status_after(cluster, share * seconds)) for share in (0.3, 0.55, 0.8)]
    await asyncio.sleep(seconds)
    end = now()
    last_term, last_leader = await cluster.term_and_leader()
    await asyncio.sleep(end + 1 - now())  # The last request, too, spends its whole second under the fault.

    cluster.heal()
    healed = now()
    await asyncio.sleep(HEALED_SECONDS)
    await load.finish()
    counts = [await counts_of(cluster, node) for node in cluster.nodes]

    ever = figures(writes, begin, end + 1 - PATIENCE).ever  # Later writes may outwait the fault.
    return Result(
        fault=fault.name,
        system=cluster.system.name,
        words=cluster.system.words,
        build=cluster.system.build,
        seconds=seconds,
        calm=figures(writes, started, calm_until),
        writes=replace(figures(writes, begin, end), ever=ever),
        reads=figures(reads, begin, end),
        direct=[figures(requests, begin, end) for requests in direct],
        healed=figures(writes, healed, healed + HEALED_SECONDS),
        new_terms=last_term - first_term if last_term else None,
        first_leader=leader,
        last_leader=last_leader,
        status=[status for status in await asyncio.gather(*looks) if status],
        acknowledged=load.ledger.acknowledged(),
        wrong=load.ledger.wrong(counts),
    )


async def status_after(cluster: Cluster, seconds: float) -> Status | None:
    """Looks at the cluster as an operator and a monitor would, which adds to the load."""
    await asyncio.sleep(seconds)
    async with asyncio.TaskGroup() as group:
        for node in cluster.nodes:
            group.create_task(cluster.client.ask(node, "/readyz", seconds=2))
        return await cluster.status()


async def counts_of(cluster: Cluster, node: int) -> dict[str, int]:
    deadline = now() + 3 * PATIENCE
    while (counts := await cluster.counts(node)) is None:
        if now() > deadline:
            raise CannotRun(f"node {node} answers no read after the fault has ended: {cluster.end_of_log(node)}")
        await asyncio.sleep(0.5)
    return counts
