"""Requests to the service that must succeed."""

import asyncio
from collections.abc import Iterable
from contextlib import closing
from typing import NamedTuple

from availability import CannotRun
from availability.client import Pool

from .servers import PATIENCE_SECONDS, connect

CONNECTIONS = 64
TRANSIENT = {0, 429, 502, 503, 504}


class Request(NamedTuple):
    method: str
    path: str
    body: object = None


async def succeed(pool: Pool, request: Request) -> None:
    """Repeats it without a key, so a score may count twice: no job here depends on a sum."""
    try:
        async with asyncio.timeout(PATIENCE_SECONDS):
            while (answer := await pool.ask(*request, seconds=PATIENCE_SECONDS)).status in TRANSIENT:
                await asyncio.sleep(0.05)
    except TimeoutError as error:
        raise CannotRun(f"{request.method} {request.path} did not succeed within {PATIENCE_SECONDS} s.") from error
    if answer.status >= 300:
        raise CannotRun(f"{request.method} {request.path} got {answer.status}: {answer.body}")


def call(port: int, method: str, path: str, body: object = None) -> None:
    call_all(port, [Request(method, path, body)])


def call_all(port: int, requests: Iterable[Request], connections: int = CONNECTIONS) -> None:
    rest = iter(requests)

    async def work() -> None:
        with closing(connect(port)) as pool:
            for request in rest:
                await succeed(pool, request)

    async def run() -> None:
        await asyncio.gather(*(work() for _ in range(connections)))

    asyncio.run(run())
