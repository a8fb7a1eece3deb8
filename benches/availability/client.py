"""A small client for HTTP/1.1. It keeps its connections, and never repeats a request."""

import asyncio
import json
from dataclasses import dataclass
from typing import Any

from .figures import PATIENCE
from .network import HTTP_PORT, OBSERVER, ip

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@dataclass(frozen=True)
class Answer:
    status: int  # 0 if none came.
    body: dict[str, Any]

    @property
    def is_ok(self) -> bool:
        return self.status == 200

    @property
    def error(self) -> str | None:
        return None if self.is_ok else str(self.body.get("code", self.status))


class Pool:
    """The connections to one server."""

    def __init__(self, host: str, port: int, source: str) -> None:
        self._host = host
        self._port = port
        self._source = source
        self._idle: list[Connection] = []

    async def ask(self, method: str, path: str, body: object = None, seconds: float = PATIENCE) -> Answer:
        writer = None
        try:
            async with asyncio.timeout(seconds):
                reader, writer = await self._connect()
                writer.write(self._request(method, path, body))
                answer, stays_open = await read_answer(reader)
                if stays_open:
                    self._idle.append((reader, writer))
                    writer = None
                return answer
        except (OSError, EOFError, ValueError) as error:
            return Answer(0, {"code": type(error).__name__})
        finally:
            if writer:
                writer.transport.abort()

    def close(self) -> None:
        while self._idle:
            self._idle.pop()[1].close()

    async def _connect(self) -> Connection:
        while self._idle:
            reader, writer = self._idle.pop()
            if not reader.at_eof() and not reader.exception():
                return reader, writer
            writer.close()
        return await asyncio.open_connection(self._host, self._port, local_addr=(self._source, 0))

    def _request(self, method: str, path: str, body: object) -> bytes:
        text = "" if body is None else json.dumps(body)
        return (
            f"{method} {path} HTTP/1.1\r\nHost: {self._host}:{self._port}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}"
        ).encode()


class Client:
    """A pool for each machine of the network."""

    def __init__(self, source: str = OBSERVER) -> None:
        self._source = source
        self._pools: dict[int, Pool] = {}

    async def ask(self, machine: int, path: str, body: object = None, seconds: float = PATIENCE) -> Answer:
        """With a body, the method is POST."""
        pool = self._pools.setdefault(machine, Pool(ip(machine), HTTP_PORT, self._source))
        return await pool.ask("GET" if body is None else "POST", path, body, seconds)

    def close(self) -> None:
        for pool in self._pools.values():
            pool.close()


async def read_answer(reader: asyncio.StreamReader) -> tuple[Answer, bool]:
    """Also returns whether the connection stays open."""
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().strip().split("\r\n")
    headers = {name: value for name, _, value in (line.partition(": ") for line in lines)}
    text = await reader.readexactly(int(headers.get("content-length", 0)))
    if "transfer-encoding" in headers:
        while size := int(await reader.readline(), 16):
            text += (await reader.readexactly(size + 2))[:-2]
        while (await reader.readline()).strip():
            pass  # Trailers.
    body = json.loads(text) if text.startswith(b"{") else {}
    return Answer(int(first.split()[1]), body), headers.get("connection") != "close"
