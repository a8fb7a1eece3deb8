"""Machines on the loopback device of a new network namespace, and the faults of their links.

Each machine has an address and a user id. Routing picks a packet's source address by the user, so the programs need no
option for it. No fault touches OBSERVER, from where the clients and `status` ask.
"""

import ctypes
import math
import os
import subprocess
from collections.abc import Iterable

from . import CannotRun
from .tunnel import DEVICE, Tunnel

FRONT = 10  # The machine of the balancer, or of etcd's client. The nodes are machines 1, 2, and so on.
OBSERVER = "127.0.0.1"
PEER_PORT = 7081
HTTP_PORT = 8081

CLONE_NEWNET = 0x40000000
DELAY_TABLE = 200


def ip(machine: int) -> str:
    return f"127.0.0.{10 + machine}"


def user(machine: int) -> int:
    return 61000 + machine


class Network:
    def __init__(self) -> None:
        """Moves this process into the new namespace first, so that no method can change the host's network."""
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            why = os.strerror(ctypes.get_errno())
            raise CannotRun(f"Cannot make a network namespace: {why}. It needs CAP_SYS_ADMIN and CAP_NET_ADMIN.")
        self._tunnel: Tunnel | None = None
        self._detours: list[str] = []
        self._is_narrow = False

        # The table `local` must come after our rules.
        commands = ["link set lo up mtu 1500", "rule add pref 100 lookup local", "rule del pref 0"]
        for machine in range(1, FRONT + 1):
            commands += [
                f"route add local 127.0.0.0/8 dev lo src {ip(machine)} table {100 + machine}",
                f"rule add pref 50 uidrange {user(machine)}-{user(machine)} lookup {100 + machine}",
            ]
        feed("ip", commands)
        feed("nft", ["add table ip bench", "add chain ip bench drops { type filter hook input priority 0; }"])

    def cut(self, some: list[int], others: list[int], percent: int = 100) -> None:
        """Drops this share of the packets, in each direction."""
        dice = f"numgen random mod 100 < {percent}" if percent < 100 else ""
        self._drop(f"ip saddr {source} ip daddr {target} {dice}" for source, target in links(some, others))

    def cut_calls_to(self, node: int) -> None:
        self._drop([f"ip daddr {ip(node)} tcp dport {PEER_PORT}"])

    def cut_calls_from(self, node: int) -> None:
        self._drop([f"ip saddr {ip(node)} tcp dport {PEER_PORT}"])

    def drop_new_connections(self, node: int) -> None:
        self._drop([f"ip saddr != {OBSERVER} ip daddr {ip(node)} tcp flags & (syn|ack) == syn"])

    def delay(self, some: list[int], others: list[int], seconds: float, bytes_per_second: float = math.inf) -> None:
        """Delays the packets in each direction, and limits the rate of each link."""
        self._tunnel = self._tunnel or Tunnel()
        self._tunnel.seconds, self._tunnel.bytes_per_second = seconds, bytes_per_second
        route = f"route replace 127.0.0.0/8 dev {DEVICE} table {DELAY_TABLE}"
        feed("ip", [f"link set {DEVICE} up txqueuelen 10000", route])
        self._detours = [
            f"pref 10 from {source} to {target} iif lo lookup {DELAY_TABLE}" for source, target in links(some, others)
        ]
        feed("ip", (f"rule add {rule}" for rule in self._detours))

    def delayed_bytes_to(self, machine: int) -> int:
        return self._tunnel.bytes_to[ip(machine)] if self._tunnel else 0

    def narrow(self, node: int, rate: str) -> None:
        """Lets the node send at this rate at most, with a queue of 100 packets."""
        queue = [
            "qdisc add dev lo root handle 1: htb",
            f"class add dev lo parent 1: classid 1:1 htb rate {rate} quantum 1500",
            "qdisc add dev lo parent 1:1 pfifo limit 100",
        ]
        spared = f"{{ {OBSERVER}, {ip(node)} }}"  # etcd's gateway calls its own node, which crosses no link.
        selection = [
            "add chain ip bench narrow { type filter hook output priority 0; }",
            f"add rule ip bench narrow ip saddr {ip(node)} ip daddr != {spared} meta priority set 1:1",
        ]
        feed("tc", queue)
        feed("nft", selection)
        self._is_narrow = True

    def heal(self) -> None:
        if self._detours:
            feed("ip", (f"rule del {rule}" for rule in self._detours))
        if self._is_narrow:
            feed("tc", ["qdisc del dev lo root"])
        self._detours, self._is_narrow = [], False
        feed("nft", ["flush chain ip bench drops"])

    def _drop(self, matches: Iterable[str]) -> None:
        feed("nft", (f"add rule ip bench drops {match} drop" for match in matches))


def links(some: list[int], others: list[int]) -> set[tuple[str, str]]:
    """Each direction only once, also if the groups overlap: a second rule would drop a further share."""
    return {link for a in some for b in others if a != b for link in [(ip(a), ip(b)), (ip(b), ip(a))]}


def feed(tool: str, commands: Iterable[str]) -> None:
    words = [tool, "-f" if tool == "nft" else "-batch", "-"]
    done = subprocess.run(words, input="\n".join(commands) + "\n", capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise CannotRun(f"`{tool}` failed; the kernel needs nftables, policy routing and HTB: {done.stderr.strip()}")
