"""Requests at a steady rate. None waits for another, so slow answers do not thin out the load."""

import asyncio
import itertools
import random
import time
from collections.abc import Awaitable, Callable

from .client import Answer
from .cluster import Cluster
from .figures import Request
from .ledger import Ledger
from .network import FRONT


class Load:
    """Starting a stream of requests returns a list, which grows as they end."""

    def __init__(self, cluster: Cluster) -> None:
        self.ledger = Ledger()
        self._cluster = cluster
        self._streams: list[asyncio.Task[None]] = []
        self._requests: list[asyncio.Task[None]] = []

    def start_writes(self, machine: int, per_second: int) -> list[Request]:
        numbers = itertools.count()

        async def write() -> Answer:
            name = f"{'front' if machine == FRONT else machine}-{next(numbers)}"
            answer = await self._cluster.write(machine, name)
            self.ledger.note(name, answer)
            return answer

        return self._start(write, per_second)

    def start_reads(self, per_second: int) -> list[Request]:
        return self._start(self._cluster.read, per_second)

    async def finish(self) -> None:
        for stream in self._streams:
            stream.cancel()
        await asyncio.gather(*self._requests)

    def _start(self, send: Callable[[], Awaitable[Answer]], per_second: int) -> list[Request]:
        ended: list[Request] = []

        async def request() -> None:
            sent = time.monotonic()
            answer = await send()
            ended.append(Request(sent, time.monotonic(), answer.error))

        async def stream() -> None:
            due = time.monotonic()
            while True:
                due += random.uniform(0.5, 1.5) / per_second  # Uneven, so as not to keep step with a fault.
                await asyncio.sleep(due - time.monotonic())
                self._requests.append(asyncio.create_task(request()))

        self._streams.append(asyncio.create_task(stream()))
        return ended
