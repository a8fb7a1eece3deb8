"""A small client for HTTP/1.1. It keeps its connections, and never repeats a request."""

import asyncio
import json
from collections import defaultdict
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


class Client:
    def __init__(self, source: str = OBSERVER) -> None:
        self._source = source
        self._idle: dict[int, list[Connection]] = defaultdict(list)

    async def ask(self, machine: int, path: str, body: object = None, seconds: float = PATIENCE) -> Answer:
        """With a body, the method is POST."""
        writer = None
        try:
            async with asyncio.timeout(seconds):
                reader, writer = await self._connect(machine)
                writer.write(request(machine, path, body))
                answer, stays_open = await read_answer(reader)
                if stays_open:
                    self._idle[machine].append((reader, writer))
                    writer = None
                return answer
        except (OSError, EOFError, ValueError) as error:
            return Answer(0, {"code": type(error).__name__})
        finally:
            if writer:
                writer.transport.abort()

    def close(self) -> None:
        for idle in self._idle.values():
            while idle:
                idle.pop()[1].close()

    async def _connect(self, machine: int) -> Connection:
        while self._idle[machine]:
            reader, writer = self._idle[machine].pop()
            if not reader.at_eof() and not reader.exception():
                return reader, writer
            writer.close()
        return await asyncio.open_connection(ip(machine), HTTP_PORT, local_addr=(self._source, 0))


def request(machine: int, path: str, body: object) -> bytes:
    method, text = ("GET", "") if body is None else ("POST", json.dumps(body))
    return (
        f"{method} {path} HTTP/1.1\r\nHost: {ip(machine)}:{HTTP_PORT}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}"
    ).encode()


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
