"""The process of one run. It reads a job, and prints the result, or why there is none."""

import asyncio
import itertools
import pickle
import shutil
import signal
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from . import CannotRun, etcd
from .cluster import System
from .faults import FAULTS
from .leaderboard import Leaderboard
from .measure import measure
from .results import Result


@dataclass(frozen=True)
class Job:
    fault: str
    system: System
    seconds: int
    keep_logs: str | None


def main() -> int:
    try:
        print(asyncio.run(run(pickle.load(sys.stdin.buffer))).to_json())
    except (CannotRun, OSError) as error:
        print(error)
        return 2
    except asyncio.CancelledError:
        return 130
    return 0


async def run(job: Job) -> Result:
    cancel_on_signals()
    fault = FAULTS[job.fault]
    kind = etcd.Etcd if job.system.name in etcd.TIMEOUTS else Leaderboard
    # In memory, a sync takes only the time that a fault gives it.
    with tempfile.TemporaryDirectory(prefix="availability-", dir="/dev/shm") as directory:
        cluster = kind(job.system, fault.nodes, Path(directory))
        try:
            return await measure(cluster, fault, job.seconds)
        finally:
            cluster.stop()
            if job.keep_logs:
                kept = new_folder(f"{job.keep_logs}/{job.fault}-{job.system.name}")
                for log in Path(directory).glob("*.log"):
                    shutil.copy(log, kept)


def new_folder(stem: str) -> Path:
    numbers = itertools.count(1)
    while True:
        folder = Path(f"{stem}-{next(numbers)}")
        try:
            folder.mkdir()
        except FileExistsError:
            continue
        return folder


def cancel_on_signals() -> None:
    """Only the first signal cancels the current task, so that a second one cannot cut its cleaning short."""
    task = asyncio.current_task()
    assert task
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:  # As under `nohup`.
            asyncio.get_running_loop().add_signal_handler(number, lambda: task.cancelling() or task.cancel())


if __name__ == "__main__":
    sys.exit(main())
