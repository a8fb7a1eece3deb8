"""Runs single tests, with and without a mutant.

A mutant *infects* a test if it changes a value or skips a statement there. The tests are deterministic, so only an
infected test can kill the mutant, and one run without mutants finds all infections.
"""

import contextlib
import math
import os
import re
import resource
import subprocess
from dataclasses import dataclass

from weave import Mutant
from woven_build import Program

# A pinned digest changes with any behaviour, right or wrong, and is then renewed.
EXEMPT_TESTS = re.compile(r"determinism::.*")
# These limits end a mutant's endless loop. Processor time does not depend on the load of the machine.
SLOWDOWN_MAX = 10
MEMORY_BYTES_MAX = 2 << 30
# Nothing is inherited: `UPDATE_GOLDENFILES`, for one, would let each script pass.
ENVIRONMENT = {
    "PROPTEST_RNG_SEED": "1",
    "PROPTEST_MAX_SHRINK_ITERS": "0",
    "PROPTEST_DISABLE_FAILURE_PERSISTENCE": "1",
}


@dataclass(frozen=True)
class Test:
    program: Program
    name: str
    seconds: float
    infected_by: frozenset[int]

    def kills(self, mutant: Mutant) -> bool:
        seconds_max = math.ceil(0.5 + SLOWDOWN_MAX * self.seconds)
        limits = {resource.RLIMIT_CPU: seconds_max, resource.RLIMIT_AS: MEMORY_BYTES_MAX, resource.RLIMIT_CORE: 0}
        with start(self.program, self.name, {"MUTANT": str(mutant.number)}, subprocess.DEVNULL) as process:
            set_limits(process, limits)
            return process.wait() != 0


def record_tests(programs: list[Program]) -> list[Test]:
    """Runs each test without a mutant. Returns the cheapest first."""
    tests = [record(program, name) for program in programs for name in list_tests(program)]
    return sorted(tests, key=lambda test: test.seconds)


def find_killer(mutant: Mutant, tests: list[Test], likely: str | None) -> str | None:
    """The name of the first test that fails with the mutant."""
    infected = [test for test in tests if mutant.number in test.infected_by]
    infected.sort(key=lambda test: test.name != likely)
    return next((test.name for test in infected if test.kills(mutant)), None)


def list_tests(program: Program) -> list[str]:
    listing = subprocess.check_output([program.path, "--list"], cwd=program.package, text=True)
    return [name for name in re.findall(r"^(\S+): test$", listing, re.MULTILINE) if not EXEMPT_TESTS.fullmatch(name)]


def record(program: Program, name: str) -> Test:
    before = processor_seconds()
    with start(program, name, {}, subprocess.PIPE) as process:
        # Otherwise a test that needs more memory would seem to kill each mutant.
        set_limits(process, {resource.RLIMIT_AS: MEMORY_BYTES_MAX})
        output, errors = process.communicate()
    report = re.compile(r"infected by (\d+)\n")
    if process.returncode != 0:
        raise SystemExit(f"{output}{report.sub('', errors)}{program.name} {name} fails without a mutant")
    return Test(program, name, processor_seconds() - before, frozenset(map(int, report.findall(errors))))


def start(program: Program, name: str, variables: dict[str, str], output: int) -> subprocess.Popen[str]:
    command = [os.fspath(program.path), "--test-threads=1", "--exact", name]
    environment = ENVIRONMENT | variables
    return subprocess.Popen(command, cwd=program.package, env=environment, stdout=output, stderr=output, text=True)


def set_limits(process: subprocess.Popen[str], limits: dict[int, int]) -> None:
    # From outside, because `preexec_fn` is slow, and not safe with threads.
    with contextlib.suppress(ProcessLookupError):
        for kind, limit in limits.items():
            resource.prlimit(process.pid, kind, (limit, limit))


def processor_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
