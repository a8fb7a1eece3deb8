"""The command."""

import asyncio
import os
import sys
import tempfile
from pathlib import Path

from . import CannotRun, programs, results, table
from .options import Options, parse
from .schedule import Schedule
from .worker import Job, cancel_on_signals


def main() -> int:
    options = parse()
    try:
        if options.table:
            return report(results.read(options.table))
        return asyncio.run(run(options))
    except (CannotRun, OSError) as error:
        print(error, file=sys.stderr)
        return 2


async def run(options: Options) -> int:
    cancel_on_signals()
    os.umask(0o022)  # The machines' users read our files.
    programs.check_machine()
    if options.results:
        options.results.touch()
    earlier = results.read(options.results) if options.results else []
    logs = None
    if options.keep_logs:
        options.keep_logs.mkdir(parents=True, exist_ok=True)
        logs = str(options.keep_logs.resolve())

    with tempfile.TemporaryDirectory(prefix="availability-") as directory:
        systems = programs.prepare(options, Path(directory))
        # Whole passes, so that a busy minute cannot spoil all runs of a fault.
        one_pass = [Job(fault, system, options.seconds, logs) for fault in options.faults for system in systems]
        schedule = Schedule(one_pass * options.runs, options.results)
        try:
            await schedule.run(options.jobs)
        except asyncio.CancelledError:
            print(f"Interrupted after {len(schedule.results)} runs.", file=sys.stderr)
            return report(earlier + schedule.results) or 130

    code = report(earlier + schedule.results)
    for failure in schedule.failures:
        print(failure, file=sys.stderr)
    return code or (2 if schedule.failures else 0)


def report(runs: list[results.Result]) -> int:
    print(table.render(runs))
    return 1 if any(run.wrong for run in runs) else 0


if __name__ == "__main__":
    sys.exit(main())
