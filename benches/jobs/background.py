"""The background jobs of one large board."""

import time
from collections.abc import Iterator

from .api import call
from .servers import BOARD, Cluster
from .stalls import Bystander, Stall

CAPACITY = 1000


def stalls(cluster: Cluster, players: int) -> Iterator[Stall]:
    """Cuts the board, so no other job can follow."""
    bystander = Bystander(cluster)
    yield bystander.during(f"nothing, with {players:,} players", lambda: time.sleep(1))
    yield bystander.during_snapshots("their snapshot, at three nodes in turn")
    yield bystander.during(
        f"their cut to a `capacity` of {CAPACITY:,}",
        lambda: call(cluster.port, "PATCH", f"/v1/boards/{BOARD}", {"capacity": CAPACITY}),
    )
