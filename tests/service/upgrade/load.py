"""Clients that write all the time, and the account of what they were told."""

import random
import threading
from collections import Counter
from dataclasses import dataclass
from typing import Any, Literal

from cluster import BALANCER, VOTERS, Answer, Cluster, Failure

BOARDS = ("default", "singles", "batches")
SCORE_MAX = 1000
CLIENTS = 4
ATTEMPTS_MAX = 20
PAUSE_SECONDS = 0.02


@dataclass
class Write:
    """No other write has its players, so their scores show how often exactly this one has counted."""

    key: str
    board: str
    scores: dict[str, int]
    outcome: Literal["acknowledged", "not_applied", "unknown"] = "not_applied"
    answer: Any = None
    attempts: int = 0

    def request(self) -> tuple[str, str, object, str]:
        rows = [{"player": player, "score": score} for player, score in self.scores.items()]
        path = "/add_vote" if self.board == "default" else f"/v1/boards/{self.board}/scores"
        return "POST", path, {"scores": rows} if self.board == "batches" else rows[0], self.key

    def record(self, answer: Answer) -> bool:
        """Returns whether the write may be sent again."""
        self.attempts += 1
        self.answer = answer.body
        if answer.status == 200:
            self.outcome = "acknowledged"
            return False
        if answer.headers.get("idempotency-recorded") == "true":
            self.outcome = "not_applied"
        elif answer.body["outcome"] == "unknown":
            # A later refusal that is not recorded says nothing about this attempt.
            self.outcome = "unknown"
        if answer.body["retry"] != "never":
            return True
        if max(self.scores.values()) <= SCORE_MAX:
            raise Failure(f"a valid write is refused for good: {self}")
        return False

    def check(self, scores: dict[str, int]) -> None:
        """Takes its players out of the scores of its board."""
        found = {player: scores.pop(player) for player in self.scores if player in scores}
        may_count, may_lack = self.outcome != "not_applied", self.outcome != "acknowledged"
        if not (may_count and found == self.scores or may_lack and not found):
            raise Failure(f"write {self.key} is {self.outcome} with {self.scores}, but the board has {found}")


class Load:
    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster = cluster
        self.writes: list[Write] = []
        self.failures: list[Exception] = []
        self.stopping = threading.Event()
        self.pause_seconds = PAUSE_SECONDS
        self.clients = [threading.Thread(target=self.run_client, args=(seed, it)) for it in range(CLIENTS)]
        for client in self.clients:
            client.start()

    def run_client(self, seed: int, client: int) -> None:
        chance = random.Random(f"{seed}-{client}")
        doors = [BALANCER] if client % 2 == 0 else VOTERS
        number = 0
        try:
            while not self.stopping.is_set():
                number += 1
                key, board = f"{chance.getrandbits(128):032x}", chance.choice(BOARDS)
                # Small and large batches are remembered in different ways.
                rows = chance.choice((2, 5, 25)) if board == "batches" else 1
                too_high = SCORE_MAX if board == "singles" and chance.random() < 0.2 else 0
                scores = {f"{client}-{number}-{row}": too_high + chance.randint(1, 99) for row in range(rows)}
                write = Write(key, board, scores)
                # Some clients give up at once, which leaves writes that are unknown or not applied.
                attempts = 1 if chance.random() < 0.2 else ATTEMPTS_MAX
                # Retries draw from a source of their own, so that the seed alone decides the writes.
                route = random.Random(chance.random())
                for _ in range(attempts):
                    again = write.record(self.cluster.send(route.choice(doors), *write.request()))
                    if not again or self.stopping.wait(PAUSE_SECONDS * write.attempts):
                        break
                self.writes.append(write)
                # A late copy of an earlier write, which the other program may have decided, must change nothing.
                earlier = route.choice(self.writes)
                if earlier.outcome == "acknowledged" and route.random() < 0.2:
                    self.cluster.send(route.choice(doors), *earlier.request())
                self.stopping.wait(self.pause_seconds)
        except Exception as failure:  # noqa: BLE001 - the main thread reports it
            self.failures.append(failure)

    def wait_for_progress(self, count: int) -> None:
        begin = len(self.writes)

        def has_progressed() -> bool:
            self.raise_failure()
            return sum(write.outcome == "acknowledged" for write in self.writes[begin:]) >= count

        self.cluster.wait_for(f"{count} more acknowledged writes", has_progressed)

    def kill_amid_writes(self, node: int) -> None:
        """Without their pauses, the clients have writes under way when the node dies."""
        self.pause_seconds = 0
        self.wait_for_progress(30)
        self.cluster.kill(node)
        self.pause_seconds = PAUSE_SECONDS

    def raise_failure(self) -> None:
        if self.failures:
            raise Failure(f"a client: {self.failures[0]!r}")

    def stop(self) -> None:
        self.stopping.set()
        for client in self.clients:
            client.join()

    def summary(self) -> str:
        counts = Counter(write.outcome for write in self.writes[:])
        repeated = sum(write.attempts > 1 for write in self.writes[:])
        return ", ".join(f"{count} {outcome}" for outcome, count in sorted(counts.items())) + f"; {repeated} retried"
