"""The leaderboard, with its balancer at the front."""

import asyncio
import random
from subprocess import PIPE, STDOUT

from . import CannotRun
from .client import Answer
from .cluster import SETTLE_SECONDS, VIEW_SECONDS, Cluster, View
from .network import FRONT, HTTP_PORT, PEER_PORT, ip
from .results import Status

PAGE_ROWS = 1000
STATUS_SECONDS = 30


class Leaderboard(Cluster):
    def start_node(self, node: int) -> None:
        options = {
            "id": node,
            "data-dir": "data",
            "raft": f"{ip(node)}:{PEER_PORT}",
            "http": endpoint(node),
            "peers": ",".join(f"{peer}={ip(peer)}:{PEER_PORT}" for peer in self.nodes),
        }
        self.spawn(node, [self.system.program, "node", "--no-api-keys"], options, LD_PRELOAD=self.system.slow_sync)

    async def start_front(self) -> None:
        self._start_balancer()
        for _ in range(100):
            await asyncio.sleep(0.2)
            if (await self.client.ask(FRONT, "/readyz")).is_ok:
                return await asyncio.sleep(SETTLE_SECONDS)
        raise CannotRun(f"the balancer does not become ready: {self.end_of_log(FRONT)}")

    def restart_front(self) -> None:
        self.kill(FRONT)
        self._start_balancer()

    async def view(self, node: int) -> View:
        body = (await self.client.ask(node, "/v1/cluster", seconds=VIEW_SECONDS)).body
        return View(body.get("term", 0), body.get("role") == "leader")

    async def write(self, machine: int, name: str) -> Answer:
        return await self.client.ask(machine, "/add_vote", {"player": name, "score": 1})

    async def read(self) -> Answer:
        return await self.client.ask(FRONT, f"/top_n_scores?n={random.randint(1, 20)}")

    async def counts(self, node: int) -> dict[str, int] | None:
        found: dict[str, int] = {}
        first = 1
        while True:
            path = f"/v1/boards/default/ranks?from={first}&to={first + PAGE_ROWS - 1}&n={PAGE_ROWS}"
            answer = await self.client.ask(node, path)
            if not answer.is_ok:
                return None
            found.update((row["player"], row["score"]) for row in answer.body["rows"])
            if len(answer.body["rows"]) < PAGE_ROWS:
                return found
            first += PAGE_ROWS

    async def status(self) -> Status:
        process = await asyncio.create_subprocess_exec(
            self.system.program, "status", "--endpoints", endpoint(FRONT), env={}, stdout=PIPE, stderr=STDOUT
        )
        try:
            output, _ = await asyncio.wait_for(process.communicate(), STATUS_SECONDS)
        except TimeoutError:
            output = b"`status` did not end"
        finally:
            if process.returncode is None:
                process.kill()
            code = await process.wait()
        return Status(code, output.decode())

    def _start_balancer(self) -> None:
        nodes = ",".join(map(endpoint, self.nodes))
        options: dict[str, object] = {"listen": endpoint(FRONT), "nodes": nodes}
        self.spawn(FRONT, [self.system.program, "balancer", "--no-api-keys"], options)


def endpoint(machine: int) -> str:
    return f"{ip(machine)}:{HTTP_PORT}"
