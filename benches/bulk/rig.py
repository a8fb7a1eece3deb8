"""Links, volumes and a clock that are all slowed by one factor. Callers see only the times and rates without it."""

import asyncio
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from availability.network import Network
from availability.programs import compile_slow_sync, install, output_of

from . import MB, MIB

LINK_BYTES_PER_SECOND = 125 * MB
VOLUME_BYTES_PER_SECOND = 125 * MB
SYNC_MS = 2
POLL_SECONDS = 0.02


@dataclass(frozen=True)
class Programs:
    node: str
    preload: str


def prepare(node: str, directory: Path, advice: str) -> Programs:
    directory.chmod(0o755)
    slow_sync = compile_slow_sync(directory / "slow_sync.so", "-DPRELOAD", "-shared", "-fPIC")
    volume = str(directory / "volume.so")
    output_of(["cc", "-O2", "-shared", "-fPIC", "-o", volume, str(Path(__file__).with_name("volume.c"))])
    return Programs(install(node, directory / "node", advice), f"{volume} {slow_sync}")


def configure_tcp() -> None:
    """Makes the current namespace independent of the machine's settings, and each row of those before it."""
    settings = {
        "tcp_congestion_control": "reno",  # On a link without losses, it repeats best.
        "tcp_no_metrics_save": "1",
        "tcp_rmem": f"4096 131072 {32 * MIB}",
        "tcp_wmem": f"4096 16384 {4 * MIB}",  # The default of Linux.
    }
    for name, value in settings.items():
        Path("/proc/sys/net/ipv4", name).write_text(value)


@dataclass(frozen=True)
class Volume:
    directory: Path
    environment: dict[str, str]  # Slows a process down to this volume.

    def written_bytes(self) -> int:
        return int.from_bytes((self.directory / "written").read_bytes(), sys.byteorder)


@dataclass(frozen=True)
class Rig:
    network: Network
    programs: Programs
    slower: int
    allocates: bool = False

    def now(self) -> float:
        return time.monotonic() / self.slower

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds * self.slower)

    async def within(self, seconds: float, is_done: Callable[[], Awaitable[bool]]) -> bool:
        deadline = self.now() + seconds
        while not await is_done():
            if self.now() > deadline:
                return False
            await self.sleep(POLL_SECONDS)
        return True

    @contextmanager
    def long_links(self, some: list[int], others: list[int], round_trip_ms: int) -> Iterator[None]:
        self.network.delay(some, others, round_trip_ms / 2000 * self.slower, LINK_BYTES_PER_SECOND / self.slower)
        try:
            yield
        finally:
            self.network.heal()

    @contextmanager
    def volume(self) -> Iterator[Volume]:
        # In memory, a sync takes only the time that the model gives it.
        with tempfile.TemporaryDirectory(prefix="bulk-", dir="/dev/shm") as directory:
            sync_time, written = Path(directory, "sync-time"), Path(directory, "written")
            sync_time.write_text(f"{SYNC_MS * self.slower} {SYNC_MS * self.slower}")
            written.write_bytes(bytes(8))
            written.chmod(0o666)
            environment = {
                "LD_PRELOAD": self.programs.preload,
                "SLOW_SYNC": str(sync_time),
                "VOLUME_RATE": str(VOLUME_BYTES_PER_SECOND // self.slower),
                "VOLUME_WRITTEN": str(written),
            }
            yield Volume(Path(directory), environment)
