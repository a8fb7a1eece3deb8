"""What is measured, and the goals."""

from dataclasses import dataclass
from enum import Enum

from . import MB, MIB


class Limit(Enum):
    VOLUME = "the volume"
    TCP = "plain TCP"
    REST_OF_TCP = "plain TCP, less the writes"
    CAP = "the cap on snapshots"


@dataclass(frozen=True)
class Absence:
    """A follower misses some commands, and returns from afar."""

    missed_bytes: int
    state_bytes: int = 0  # With a state, the leader compacts its log, so that the follower needs the snapshot.
    load_bytes_per_second: int = 0  # The writes while the follower catches up.


@dataclass(frozen=True)
class Row:
    name: str
    words: str
    round_trip_ms: int
    limit: Limit
    goal: float  # The least share of the limit.
    absence: Absence | None = None  # Without one, the row measures writes.
    has_volumes: bool = True
    groups: int = 0  # With groups, each node is a `Host`.
    slower: int = 1  # So that two cores are not the limit.
    sent_max: float | None = None
    written_max: float | None = None


LOG = Absence(56 * MIB)  # Less than makes a snapshot due.
SNAPSHOT = Absence(20 * MIB, 192 * MIB)  # More than the log keeps behind a snapshot.
REJOIN = Absence(20 * MIB, 192 * MIB, 8 * MB)

ALL = [
    Row("volume", "writes", 2, Limit.VOLUME, 0.6, slower=4, written_max=1.25),
    Row("host", "writes to a `Host` of 16 groups", 2, Limit.VOLUME, 0.55, groups=16, slower=4, written_max=1.35),
    Row("volume-30", "writes", 30, Limit.TCP, 0.7, slower=2, sent_max=1.1),
    Row("writes-100", "writes, with instant disks", 100, Limit.TCP, 0.8, has_volumes=False),
    Row("log-30", "catching up from the log", 30, Limit.TCP, 0.5, LOG, slower=2, sent_max=1.1),
    Row("snapshot-30", "a snapshot", 30, Limit.CAP, 0.7, SNAPSHOT),
    Row("snapshot-100", "a snapshot", 100, Limit.TCP, 0.6, SNAPSHOT),
    Row("rejoin-100", "rejoining under writes of 8 MB/s", 100, Limit.REST_OF_TCP, 0.45, REJOIN),
]
ROWS = {row.name: row for row in ALL}
