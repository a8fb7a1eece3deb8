"""The table in Markdown. Each figure is the median of the passes, and each ratio is taken within a pass."""

from statistics import median

from .job import Side, Time
from .stalls import Stall

HEAD = """\
| job | ms | Valkey, ms | speed | caller's processor, ms | share of the baseline's |
|---|--:|--:|--:|--:|--:|"""
STALLS_HEAD = """\
| during | lasts, ms | writes: p99, ms | longest | reads: p99, ms | longest | memory of a node, MiB |
|---|--:|--:|--:|--:|--:|--:|"""


def line(words: str, passes: list[dict[Side, Time]]) -> str:
    ours, valkey, baseline = ([times[side] for times in passes if side in times] for side in Side)
    cells = [
        words,
        milliseconds(seconds(ours)),
        milliseconds(seconds(valkey)),
        ratio(seconds(valkey), seconds(ours)),
        milliseconds(processor_seconds(ours)),
        ratio(processor_seconds(ours), processor_seconds(baseline)),
    ]
    return f"| {' | '.join(cells)} |"


def stall_line(stall: Stall) -> str:
    cells = [stall.words, milliseconds([stall.seconds])]
    for latencies in map(sorted, (stall.writes, stall.reads)):
        cells += [milliseconds([latencies[len(latencies) * 99 // 100]]), milliseconds(latencies[-1:])]
    return f"| {' | '.join(cells)} | {stall.node_bytes >> 20:,} |"


def seconds(times: list[Time]) -> list[float]:
    return [time.seconds for time in times]


def processor_seconds(times: list[Time]) -> list[float]:
    return [time.processor_seconds for time in times if time.processor_seconds is not None]


def milliseconds(durations: list[float]) -> str:
    if not durations:
        return ""
    middle = 1000 * median(durations)
    return f"{middle:.2f}" if middle < 10 else f"{middle:,.0f}"


def ratio(dividends: list[float], divisors: list[float]) -> str:
    if not (dividends and divisors):
        return ""
    return f"{median(dividend / divisor for dividend, divisor in zip(dividends, divisors, strict=True)):.2f}"
