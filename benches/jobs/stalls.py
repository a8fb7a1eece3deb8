"""How long the ordinary calls of another board wait while a job runs."""

import asyncio
import itertools
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass

from .api import Request, call, succeed
from .job import timed
from .servers import Cluster, connect

BOARD = "/v1/boards/bystander"
RATE = 300  # Of writes, and of reads.
WARM_UP_SECONDS = 0.3


@dataclass(frozen=True)
class Stall:
    words: str
    seconds: float  # Of the job.
    writes: list[float]
    reads: list[float]
    node_bytes: int


class Bystander:
    """An open loop through the balancer. A latency counts from when the call was due, and includes its retries."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        call(cluster.port, "PUT", BOARD, {"operator": "sum"})

    def during(self, words: str, job: Callable[[], None], linger_seconds: float = 1) -> Stall:
        """The calls go on for `linger_seconds`, because a job can leave work in the background."""
        return asyncio.run(self._during(words, job, linger_seconds))

    def during_snapshots(self, words: str) -> Stall:
        return self.during(words, lambda: snapshot_in_turn(self._cluster))

    async def _during(self, words: str, job: Callable[[], None], linger_seconds: float) -> Stall:
        end = asyncio.Event()
        requests = [Request("POST", f"{BOARD}/scores", {"player": "a", "score": 1}), Request("GET", f"{BOARD}/top")]
        senders = [asyncio.create_task(self._send_until(end, request)) for request in requests]
        await asyncio.sleep(WARM_UP_SECONDS)
        took = await asyncio.to_thread(timed, job)
        await asyncio.sleep(linger_seconds)
        end.set()
        writes, reads = await asyncio.gather(*senders)
        return Stall(words, took.seconds, writes, reads, self._cluster.node_bytes())

    async def _send_until(self, end: asyncio.Event, request: Request) -> list[float]:
        async def latency(due: float) -> float:
            await succeed(pool, request)
            return time.perf_counter() - due

        begin, calls = time.perf_counter(), []
        with closing(connect(self._cluster.port)) as pool:
            for due in itertools.count(begin, 1 / RATE):
                await asyncio.sleep(due - time.perf_counter())
                if end.is_set():
                    break
                calls.append(asyncio.create_task(latency(due)))
            return (await asyncio.gather(*calls))[int(WARM_UP_SECONDS * RATE) :]


def snapshot_in_turn(cluster: Cluster) -> None:
    for port in cluster.node_ports:
        call(port, "POST", "/v1/snapshots")
