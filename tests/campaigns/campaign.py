"""Runs the random tests on seeds that nobody has tried: optimised, with assertions and overflow checks."""

import argparse
import math
import random
import signal
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import batches
from catalogue import CAMPAIGNS, campaign_of, wanted
from programs import Unusable, build, workspace
from sharing import Job, Limits, Row, next_batch
from sources import random_tests, read_sources

DEFAULT_MINUTES = 10
PROGRESS_SECONDS = 10
REPLAYS_SHOWN = 3

# Far beyond the seeds of the gate, and far below an overflow in a test that multiplies its seed.
RANDOM_STARTS = range(10**6, 10**12)
SEED_MAX = 10**15


def number(parse: Callable[[str], float], least: float) -> Callable[[str], float]:
    def number(text: str) -> float:
        if not least <= (value := parse(text)) <= SEED_MAX:
            raise argparse.ArgumentTypeError(f"{text} is not between {least} and {SEED_MAX}")
        return value

    return number


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog=".ci/campaign", description=__doc__, allow_abbrev=False)
    add = parser.add_argument
    add("names", nargs="*", metavar="NAME", help="the campaigns to run (default: all)")
    add("--list", action="store_true", help="name the campaigns")
    minutes = f"the time to share, after the build (default: {DEFAULT_MINUTES}, or no limit with --seeds)"
    add("--minutes", type=number(float, 0.01), metavar="M", help=minutes)
    add("--seeds", type=number(int, 1), metavar="N", help="end each test after so many seeds")
    add("--from", type=number(int, 0), metavar="S", dest="first", help="the first seed (default: a random one)")
    options = parser.parse_intermixed_args()
    for name in set(options.names) - {it.name for it in CAMPAIGNS}:
        parser.error(f"there is no campaign {name}: --list names them")
    return options


def prepare(names: Sequence[str]) -> list[Row]:
    campaigns = [it for it in CAMPAIGNS if not names or it.name in names]
    found = wanted(set().union(*random_tests(read_sources()).values()))
    ready = build([it for it in found if campaign_of(it.path) in campaigns])
    return [Row(it, [Job(ready[test]) for test in ready if campaign_of(test.path) is it]) for it in campaigns]


def run(rows: Sequence[Row], limits: Limits, first: int, folder: Path) -> None:
    begun = shown = time.monotonic()
    while batch := next_batch(rows, limits):
        row, job, count = batch
        if (now := time.monotonic()) > shown + PROGRESS_SECONDS:
            shown, outcomes = now, [job.outcome for row in rows for job in row.jobs]
            ran, failed = sum(it.ran for it in outcomes), sum(it.failed for it in outcomes)
            minutes, seconds = divmod(int(now - begun), 60)
            print(f"{minutes:3}:{seconds:02}  {ran} seeds, {failed} failed; now {row.campaign.name}", flush=True)
        start = first + job.outcome.ran
        outcome = batches.run(job.test, range(start, start + count))
        job.seconds += time.monotonic() - now
        if outcome.replays and not job.outcome.replays:
            log = folder / f"{row.campaign.name}-{job.test.name.replace('::', '-')}.txt"
            folder.mkdir(parents=True, exist_ok=True)
            log.write_text(outcome.output)
            print(f"{row.campaign.name} has failed, see {log}\n    {outcome.replays[0]}", flush=True)
        job.outcome.add(outcome)


def summary(rows: Sequence[Row]) -> str:
    lines = [f"{'campaign':<16}{'tests':>6}{'seeds':>10}{'failed':>8}{'seconds':>9}"]
    for row in rows:
        ran, failed = sum(it.outcome.ran for it in row.jobs), sum(it.outcome.failed for it in row.jobs)
        lines.append(f"{row.campaign.name:<16}{len(row.jobs):>6}{ran:>10}{failed:>8}{row.seconds:>9.0f}  {row.verdict}")
    for row in rows:
        for job in (it for it in row.jobs if it.outcome.replays):
            what = job.outcome.trouble or f"{job.outcome.failed} of {job.outcome.ran} seeds failed"
            replays = job.outcome.replays[-1:] if job.outcome.trouble else job.outcome.replays[:REPLAYS_SHOWN]
            lines += ["", f"{row.campaign.name}, {job.test.name}: {what}", *(f"    {it}" for it in replays)]
    return "\n".join(lines)


def main() -> int:
    options = parse_options()
    if options.list:
        print("\n".join(f"{it.name:<16}{it.subject}{' (needs root)' * it.needs_root}" for it in CAMPAIGNS))
        return 0
    first = random.choice(RANDOM_STARTS) if options.first is None else options.first
    minutes = options.minutes or (math.inf if options.seeds else DEFAULT_MINUTES)
    limits = Limits(60 * minutes, options.seeds or math.inf, batches.PROCESSORS)
    rows = prepare(options.names)
    print(f"Each test starts at seed {first}.", flush=True)
    try:
        run(rows, limits, first, workspace()[0] / "campaign" / str(first))
    finally:
        print(f"\nFrom seed {first}:\n{summary(rows)}")
    return 0 if all(row.verdict in ("passed", "skipped") for row in rows) else 1


if __name__ == "__main__":
    # Like Ctrl-C, so that the running test ends too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main())
    except Unusable as why:
        sys.exit(f"error: {why}")
    except KeyboardInterrupt:
        print("Interrupted: the time was not used up.", file=sys.stderr)
        sys.exit(130)
