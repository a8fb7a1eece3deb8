"""Runs the jobs, a few at a time, and shows the progress."""

import asyncio
import contextlib
import math
import pickle
import sys
from collections.abc import Iterator
from pathlib import Path
from subprocess import PIPE

from . import CannotRun, results, worker
from .results import Result
from .worker import Job

SECONDS_AROUND_FAULT = 13


class Schedule:
    def __init__(self, jobs: list[Job], file: Path | None) -> None:
        self.results: list[Result] = []
        self.failures: list[str] = []
        self._jobs = jobs
        self._file = file

    async def run(self, at_a_time: int) -> None:
        seconds = sum(job.seconds + SECONDS_AROUND_FAULT for job in self._jobs[::at_a_time])
        print(f"Runs: {len(self._jobs)}, {at_a_time} at a time, about {math.ceil(seconds / 60)} min.", file=sys.stderr)
        waiting = iter(self._jobs)
        async with asyncio.TaskGroup() as group:
            for _ in range(at_a_time):
                group.create_task(self._work_on(waiting))

    async def _work_on(self, waiting: Iterator[Job]) -> None:
        for job in waiting:
            line = f"{job.fault:15} {job.system.name:8} "
            try:
                result = await run_in_worker(job)
            except CannotRun as error:
                line += f"NO RESULT: {error}"
                self.failures.append(line)
            else:
                line += result.details()
                self.results.append(result)
                if self._file:
                    results.append(self._file, result)
            print(f"{len(self.results) + len(self.failures):3}/{len(self._jobs)} {line}", file=sys.stderr)


async def run_in_worker(job: Job) -> Result:
    # In a session of its own, so that Ctrl-C reaches only us, and cannot end a worker's `ip` or `nft`.
    process = await asyncio.create_subprocess_exec(
        sys.executable, "-BPm", worker.__name__, stdin=PIPE, stdout=PIPE, start_new_session=True
    )
    try:
        output, _ = await process.communicate(pickle.dumps(job))
    except asyncio.CancelledError:
        with contextlib.suppress(ProcessLookupError):
            process.terminate()
        await process.wait()
        raise
    if process.returncode != 0:
        raise CannotRun(output.decode().strip() or f"its process ended with {process.returncode}")
    return Result.from_json(output.decode())
