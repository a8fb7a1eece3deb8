"""Long links under the kernel's own TCP, by a detour through this process: not every kernel has netem."""

import asyncio
import fcntl
import math
import os
import socket
import struct
from collections import Counter
from pathlib import Path

TUN = "/dev/net/tun"
DEVICE = "late"
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
IFF_VNET_HDR = 0x4000
TUN_F_CSUM = 0x01
TUN_F_TSO4 = 0x02
VNET_HEADER_BYTES = 10
PACKET_BYTES_MAX = VNET_HEADER_BYTES + 65536


class Tunnel:
    """A device that returns each packet later, and loses none. Each direction between two addresses is a link."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self.bytes_per_second = math.inf
        self.bytes_to: Counter[str] = Counter()
        self._busy_until: dict[tuple[bytes, bytes], float] = {}
        self._device = os.open(TUN, os.O_RDWR)
        flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR
        fcntl.ioctl(self._device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), flags))
        # With segmentation offload, up to 64 KiB travel as one packet. Only so can Python carry a gigabit.
        fcntl.ioctl(self._device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
        settings = Path("/proc/sys/net/ipv4/conf")
        for name, value in {"route_localnet": "1", "accept_local": "1", "rp_filter": "0"}.items():
            (settings / DEVICE / name).write_text(value)
        (settings / "all/rp_filter").write_text("0")
        self._loop = asyncio.get_running_loop()
        self._loop.add_reader(self._device, self._forward)

    def _forward(self) -> None:
        packet = os.read(self._device, PACKET_BYTES_MAX)
        source, target = struct.unpack_from("12x4s4s", packet, VNET_HEADER_BYTES)
        length = len(packet) - VNET_HEADER_BYTES
        self.bytes_to[socket.inet_ntoa(target)] += length
        sent = max(self._loop.time(), self._busy_until.get((source, target), 0)) + length / self.bytes_per_second
        self._busy_until[source, target] = sent
        self._loop.call_at(sent + self.seconds, os.write, self._device, packet)
