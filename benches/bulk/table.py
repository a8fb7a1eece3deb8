"""The verdicts, and their table in Markdown."""

from dataclasses import dataclass

from . import MB
from .rows import Row

HEAD = """\
| row | load | round trip | MB/s | limit, MB/s | share | goal | times sent | times written | verdict |
|---|---|--:|--:|---|--:|--:|--:|--:|---|"""


@dataclass(frozen=True)
class Transfer:
    bytes_per_second: float
    sent: float  # The bytes on a follower's link, for each useful byte.
    written: float  # The same for the volume of the leader, or of the follower that catches up.


@dataclass(frozen=True)
class Result:
    limit: float  # In bytes per second.
    transfer: Transfer | None  # None if it did not end in time.


def misses(row: Row, result: Result) -> list[str]:
    transfer = result.transfer
    if not transfer:
        return ["unfinished"]
    checks = {
        "too slow": transfer.bytes_per_second < row.goal * result.limit,
        "sent too often": row.sent_max is not None and transfer.sent > row.sent_max,
        "written too often": row.written_max is not None and transfer.written > row.written_max,
    }
    return [words for words, is_missed in checks.items() if is_missed]


def line(row: Row, result: Result) -> str:
    speed = share = sent = written = ""
    if transfer := result.transfer:
        speed = f"{transfer.bytes_per_second / MB:.1f}"
        share = f"{transfer.bytes_per_second / result.limit:.2f}"
        sent = count(transfer.sent, row.sent_max)
        written = count(transfer.written, row.written_max)
    setting = [f"`{row.name}`", row.words, f"{row.round_trip_ms} ms"]
    limit = f"{result.limit / MB:.0f}: {row.limit.value}"
    verdict = ", ".join(f"**{words}**" for words in misses(row, result)) or "met"
    return f"| {' | '.join([*setting, speed, limit, share, str(row.goal), sent, written, verdict])} |"


def count(times: float, most: float | None) -> str:
    return "" if most is None else f"{times:.2f} (goal {most})"
