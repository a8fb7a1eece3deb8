"""etcd, through its JSON gateway. At the front, a client does the balancer's job."""

import asyncio
import time
from base64 import b64decode, b64encode
from pathlib import Path

from .client import Answer, Client
from .cluster import SETTLE_SECONDS, VIEW_SECONDS, Cluster, System, View
from .figures import PATIENCE
from .network import FRONT, HTTP_PORT, PEER_PORT, ip

# The election timeout and the interval of heartbeats, in ms: etcd's defaults, and the leaderboard's.
TIMEOUTS = {"etcd": (1000, 100), "etcd300": (300, 50)}

TRY_SECONDS = 5
HEDGE_SECONDS = 0.5
RETRY_SECONDS = 0.05


class Etcd(Cluster):
    def __init__(self, system: System, nodes: int, directory: Path) -> None:
        super().__init__(system, nodes, directory)
        self._front = Client(ip(FRONT))
        self._favourite = 1

    def start_node(self, node: int) -> None:
        election, heartbeat = TIMEOUTS[self.system.name]
        options = {
            "name": f"n{node}",
            "data-dir": "data",
            "logger": "zap",
            "log-level": "error",
            "pre-vote": "true",
            "election-timeout": election,
            "heartbeat-interval": heartbeat,
            "listen-peer-urls": url(node, PEER_PORT),
            "initial-advertise-peer-urls": url(node, PEER_PORT),
            "listen-client-urls": url(node, HTTP_PORT),
            "advertise-client-urls": url(node, HTTP_PORT),
            "initial-cluster": ",".join(f"n{peer}={url(peer, PEER_PORT)}" for peer in self.nodes),
        }
        self.spawn(node, [self.system.slow_sync, self.system.program], options)

    async def start_front(self) -> None:
        await asyncio.sleep(SETTLE_SECONDS)
        _, leader = await self.term_and_leader()
        self._favourite = leader or 1

    def restart_front(self) -> None:
        # A new client, since requests under way return their connections to the old one.
        self._front.close()
        self._front = Client(ip(FRONT))

    async def view(self, node: int) -> View:
        answer = await self.client.ask(node, "/v3/maintenance/status", {}, VIEW_SECONDS)
        leads = answer.is_ok and answer.body.get("leader") == answer.body["header"]["member_id"]
        return View(int(answer.body.get("raftTerm", 0)), leads)

    async def write(self, machine: int, name: str) -> Answer:
        # Only if the key is new, so that the front may repeat the request.
        body = {
            "compare": [{"key": key(name), "target": "VERSION", "version": 0}],
            "success": [{"request_put": {"key": key(name)}}],
        }
        if machine == FRONT:
            return await self._ask_any("/v3/kv/txn", body)
        return await self.client.ask(machine, "/v3/kv/txn", body)

    async def read(self) -> Answer:
        return await self._ask_any("/v3/kv/range", {"key": key("a")})

    async def counts(self, node: int) -> dict[str, int] | None:
        answer = await self.client.ask(node, "/v3/kv/range", {"key": key("\0"), "range_end": key("\0")})
        if not answer.is_ok:
            return None
        return {b64decode(entry["key"]).decode(): int(entry["version"]) for entry in answer.body.get("kvs", [])}

    async def status(self) -> None:
        return None

    async def _ask_any(self, path: str, body: object) -> Answer:
        """Begins with the node that answered last. After an error or HEDGE_SECONDS, it also asks the next one."""
        deadline = time.monotonic() + PATIENCE
        node = self._favourite
        tries: dict[asyncio.Task[Answer], int] = {}
        try:
            while time.monotonic() < deadline:
                if node not in tries.values():
                    tries[asyncio.create_task(self._front.ask(node, path, body, TRY_SECONDS))] = node
                ended, _ = await asyncio.wait(tries, timeout=HEDGE_SECONDS, return_when=asyncio.FIRST_COMPLETED)
                for task in ended:
                    asked = tries.pop(task)
                    if task.result().is_ok:
                        self._favourite = asked
                        return task.result()
                    await asyncio.sleep(RETRY_SECONDS)
                node = node % len(self.nodes) + 1
            return Answer(0, {"code": "TimeoutError"})
        finally:
            for task in tries:
                task.cancel()


def url(node: int, port: int) -> str:
    return f"http://{ip(node)}:{port}"


def key(name: str) -> str:
    return b64encode(name.encode()).decode()
