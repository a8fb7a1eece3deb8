"""The faults. One of the leader stays with the node that led at its beginning."""

import asyncio
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from .cluster import Cluster
from .network import FRONT

CONTROL = "none"
FOREVER_MS = 2**31


@dataclass(frozen=True)
class Fault:
    name: str
    words: str
    begin: Callable[[Cluster, int], Awaitable[None] | None]  # Takes the cluster and its leader.
    nodes: int = 3


def restart_without_connections(cluster: Cluster, leader: int) -> None:
    cluster.network.drop_new_connections(leader)
    cluster.restart_front()


def quorum_loss(cluster: Cluster, leader: int) -> None:
    hub = cluster.others(leader)[0]
    cluster.network.cut(cluster.others(hub), cluster.others(hub))


async def constrained(cluster: Cluster, leader: int) -> None:
    hub, *rest = cluster.others(leader)
    cluster.network.cut([leader], [hub])
    await asyncio.sleep(0.25)  # The hub misses some writes, but starts no election yet.
    cluster.isolate(leader)
    cluster.network.cut(rest, rest)


def crash_with_slow_disks(cluster: Cluster, leader: int, slow: list[int], sync_ms: int) -> None:
    cluster.slow_disks(slow, sync_ms)
    cluster.kill(leader)


def starve_all(cluster: Cluster) -> None:
    for node in cluster.nodes:
        cluster.starve(node, 0.2, 0.05, after=random.uniform(0, 0.25))


_ALL = [
    Fault(CONTROL, "no fault", lambda c, _: None),
    Fault("crash", "the leader is killed", lambda c, leader: c.kill(leader)),
    Fault("pause", "the leader is frozen", lambda c, leader: c.pause(leader)),
    Fault("blackhole", "the leader is cut off", lambda c, leader: c.isolate(leader)),
    Fault(
        "blackhole-in",
        "the followers' connections to the leader are cut",
        lambda c, leader: c.network.cut_calls_to(leader),
    ),
    Fault(
        "blackhole-out",
        "the leader's connections to the followers are cut",
        lambda c, leader: c.network.cut_calls_from(leader),
    ),
    Fault("disk-stall", "the leader's disk hangs", lambda c, leader: c.slow_disks([leader], FOREVER_MS)),
    Fault("disk-200", "the leader's syncs take 200 ms", lambda c, leader: c.slow_disks([leader], 200)),
    Fault("disk-1000", "the leader's syncs take 1 s", lambda c, leader: c.slow_disks([leader], 1000)),
    Fault("loss-10", "the leader loses 10 % of its packets", lambda c, leader: c.isolate(leader, 10)),
    Fault("loss-20", "the leader loses 20 % of its packets", lambda c, leader: c.isolate(leader, 20)),
    Fault("loss-30", "the leader loses 30 % of its packets", lambda c, leader: c.isolate(leader, 30)),
    Fault(
        "delay-100",
        "round trips to the leader take 200 ms",
        lambda c, leader: c.network.delay([leader], [*c.others(leader), FRONT], 0.1),
    ),
    Fault("starved-80", "the leader is frozen for 200 of every 250 ms", lambda c, leader: c.starve(leader, 0.2, 0.05)),
    Fault("starved-90", "the leader is frozen for 0.9 s of every second", lambda c, leader: c.starve(leader, 0.9, 0.1)),
    Fault("narrow", "the leader can send only 256 kbit/s", lambda c, leader: c.network.narrow(leader, "256kbit")),
    Fault(
        "no-connections",
        "the leader takes no new connections",
        lambda c, leader: c.network.drop_new_connections(leader),
    ),
    Fault(
        "no-conn+restart", "the leader takes no new connections, and the balancer restarts", restart_without_connections
    ),
    Fault(
        "chained",
        "one follower is cut from the leader",
        lambda c, leader: c.network.cut([leader], c.others(leader)[:1]),
    ),
    Fault("front-cut", "the balancer is cut from the leader", lambda c, leader: c.network.cut([leader], [FRONT])),
    Fault(
        "front-loss-30",
        "30 % of the packets between balancer and leader are lost",
        lambda c, leader: c.network.cut([leader], [FRONT], 30),
    ),
    Fault(
        "flapping",
        "the leader is cut off for 2 of every 4 s",
        lambda c, leader: c.flap(leader, [*c.others(leader), FRONT], 2),
    ),
    Fault(
        "front-flapping",
        "the balancer is cut from the leader for 2 of every 4 s",
        lambda c, leader: c.flap(leader, [FRONT], 2),
    ),
    Fault("quorum-loss", "of five nodes, only one follower reaches the others", quorum_loss, nodes=5),
    Fault("constrained", "of five nodes, only the one with the shortest log reaches a majority", constrained, nodes=5),
    Fault(
        "crash+disk-700",
        "the leader is killed, and one follower's syncs take 700 ms",
        lambda c, leader: crash_with_slow_disks(c, leader, c.others(leader)[:1], 700),
    ),
    Fault("all-disk-200", "all syncs take 150 to 250 ms", lambda c, _: c.slow_disks(c.nodes, 150, 250)),
    Fault("all-disk-uneven", "all syncs take 100 to 500 ms", lambda c, _: c.slow_disks(c.nodes, 100, 500)),
    Fault(
        "crash+all-400",
        "the leader is killed, and all syncs take 400 ms",
        lambda c, leader: crash_with_slow_disks(c, leader, c.nodes, 400),
    ),
    Fault("all-disk-1000", "all syncs take 800 to 1,200 ms", lambda c, _: c.slow_disks(c.nodes, 800, 1200)),
    Fault("all-disk-700", "all syncs take 650 to 750 ms", lambda c, _: c.slow_disks(c.nodes, 650, 750)),
    Fault(
        "all-loss-10",
        "10 % of the packets between all nodes are lost",
        lambda c, _: c.network.cut(c.nodes, c.nodes, 10),
    ),
    Fault(
        "all-delay-100",
        "round trips between all nodes take 200 ms",
        lambda c, _: c.network.delay(c.nodes, c.nodes, 0.1),
    ),
    Fault(
        "all-delay-200",
        "round trips between all nodes take 400 ms",
        lambda c, _: c.network.delay(c.nodes, c.nodes, 0.2),
    ),
    Fault("all-starved-80", "each node is frozen for 200 of every 250 ms", lambda c, _: starve_all(c)),
]
FAULTS = {fault.name: fault for fault in _ALL}
