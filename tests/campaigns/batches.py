"""Runs some seeds of one test, and reads from its output what has become of them."""

import os
import re
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from programs import SERVICE, Test
from sources import Kind

PROCESSORS = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1

# A process that takes longer hangs. Batches aim at seconds, but proptest can shrink for minutes.
SECONDS_MAX = 15 * 60

RUNNER_LINE = re.compile(r"seeds: (\d+) ran from (\d+), (\d+) failed$", re.MULTILINE)
SERVICE_LINE = re.compile(r"^(\d+) seeds, (\d+) failed: ", re.MULTILINE)
REPLAY = re.compile(r"^ *(?:replay|the whole trace): (.*)", re.MULTILINE)


@dataclass
class Outcome:
    ran: int = 0
    failed: int = 0
    replays: list[str] = field(default_factory=list)
    output: str = ""
    """That of the first failure."""
    trouble: str | None = None
    """Why the test cannot go on. No single seed is to blame."""
    is_skipped: bool = False

    def add(self, other: "Outcome") -> None:
        self.ran += other.ran
        self.failed += other.failed
        self.replays += other.replays
        self.output = self.output or other.output
        self.trouble = self.trouble or other.trouble
        self.is_skipped |= other.is_skipped


def variables(test: Test, seeds: range) -> dict[str, int]:
    return {
        Kind.SEEDED: {"FIRST_SEED": seeds.start, "SEEDS": len(seeds)},
        Kind.PROPERTY: {"PROPTEST_RNG_SEED": seeds.start},
        Kind.MINI: {"FIRST_SEED": seeds.start},
        Kind.SERVICE: {},
    }[test.kind]


def arguments(test: Test, seeds: range) -> list[str]:
    if test.kind is Kind.SERVICE:
        return ["--from", str(seeds.start), "--seeds", str(len(seeds)), "--keep-going"]
    return ["--exact", test.name, "--include-ignored"]


def command(test: Test, seeds: range) -> str:
    """The command that a person types to run the same."""
    program = SERVICE if test.kind is Kind.SERVICE else f"cargo campaign {test.option} --"
    assignments = [f"{name}={value}" for name, value in variables(test, seeds).items()]
    return " ".join([*assignments, program, *arguments(test, seeds)])


def counts(kind: Kind, seeds: range, output: str) -> tuple[int, int] | None:
    """How many seeds have run and failed, if the output shows that it were these seeds."""
    if kind is Kind.SERVICE:
        lines = [(int(ran), seeds.start, int(failed)) for ran, failed in SERVICE_LINE.findall(output)]
    elif kind is Kind.SEEDED:
        lines = [(int(ran), int(first), int(failed)) for ran, first, failed in RUNNER_LINE.findall(output)]
    else:
        verdicts = re.findall(r"^test result: \w+\. (\d+) passed; (\d+) failed", output, re.MULTILINE)
        lines = [(int(passed) + int(failed), seeds.start, int(failed)) for passed, failed in verdicts]
    if not lines or any(line[:2] != (len(seeds), seeds.start) for line in lines):
        return None
    return len(seeds), max(failed for _, _, failed in lines)


def judge(test: Test, seeds: range, status: int | None, output: str) -> Outcome:
    """`status` is that of the process, or None if it was ended for its time."""
    if status == 0 and "0 passed; 0 failed; 1 ignored" in output:
        if os.geteuid() == 0:
            return Outcome(trouble="it was skipped although it had root: a tool is missing")
        return Outcome(is_skipped=True)
    counted = counts(test.kind, seeds, output)
    ran, failed = counted or (0, 0)
    if status is None:
        trouble = f"it has not ended within {SECONDS_MAX} s"
    elif counted is None:
        trouble = f"it has ended with status {status}, and has not reported these seeds"
    elif (status == 0) != (failed == 0):
        trouble = f"it has ended with status {status} after {failed} failed seeds"
    elif failed == 0:
        return Outcome(ran)
    else:
        printed = REPLAY.findall(output) if test.kind in (Kind.SEEDED, Kind.SERVICE) else []
        return Outcome(ran, failed, list(dict.fromkeys(printed)) or [command(test, seeds)], output)
    return Outcome(ran, failed, [command(test, seeds)], output, trouble)


def run_process(test: Test, seeds: range) -> Outcome:
    # A variable of the caller would change the runs, but not their replays.
    chosen = re.compile(r"(FIRST_|MINI_)?SEEDS?|PROPTEST_\w+")
    environment = {name: value for name, value in os.environ.items() if not chosen.fullmatch(name)}
    environment |= {name: str(value) for name, value in variables(test, seeds).items()}
    # Only the replay saves a failure in the sources.
    environment |= {"PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1", "CARGO_MANIFEST_DIR": str(test.package)}
    # Not a pipe, which the test's own children could keep open.
    with tempfile.TemporaryFile("w+", errors="replace") as output:
        try:
            status = subprocess.call(
                [test.executable, *arguments(test, seeds)],
                cwd=test.package,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                timeout=SECONDS_MAX,
            )
        except subprocess.TimeoutExpired:
            status = None
        output.seek(0)
        return judge(test, seeds, status, output.read())


def run(test: Test, seeds: range) -> Outcome:
    """Uses all processors."""
    if test.kind in (Kind.SEEDED, Kind.SERVICE):
        return run_process(test, seeds)
    total = Outcome()
    with ThreadPoolExecutor(PROCESSORS) as pool:
        for outcome in pool.map(lambda seed: run_process(test, range(seed, seed + 1)), seeds):
            total.add(outcome)
    return total
