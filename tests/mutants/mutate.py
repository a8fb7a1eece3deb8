"""Runs the quick tests of raft-core against its mutants. Fails unless the survivors are those of survivors.txt."""

import argparse
import json
import os
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import survivors
from trials import Test, find_killer, record_tests
from weave import Mutant
from woven_build import CORE, HERE, ROOT, WORK, build, weave_core

# The test that has last killed each mutant. It runs first the next time.
KILLERS = WORK / "killers.json"


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/mutants/run", description=__doc__)
    parser.add_argument("files", nargs="*", type=core_file, help="only the mutants of these files")
    parser.add_argument("--skip-listed", action="store_true", help="assume that the listed mutants still survive")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="how many tests run at a time")
    options = parser.parse_args()
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")

    verdicts = survivors.parse((HERE / "survivors.txt").read_text(encoding="utf-8"))
    mutants, woven = weave_core({name for name, verdict in verdicts.items() if verdict == "unviable"})
    tests = record_tests(build(mutants, woven))
    if options.files:
        mutants = [mutant for mutant in mutants if mutant.file in options.files]
        verdicts = {name: verdict for name, verdict in verdicts.items() if name.split()[0] in options.files}
    due = [mutant for mutant in mutants if not (options.skip_listed and mutant.name in verdicts)]
    print(f"{len(due)} mutants, {len(tests)} tests of {sum(test.seconds for test in tests):.1f} s", flush=True)
    killers = dict.fromkeys(mutant.name for mutant in mutants) | try_mutants(due, tests, options.jobs)

    complaints = survivors.complaints(set(verdicts), killers)
    print("", *complaints, summary(verdicts, killers), sep="\n")
    return 1 if complaints else 0


def core_file(argument: str) -> str:
    path = Path(argument).resolve()
    if not (path.is_file() and path.is_relative_to(CORE)):
        raise argparse.ArgumentTypeError(f"{argument} is not a file in {CORE.relative_to(ROOT)}")
    return str(path.relative_to(CORE))


def try_mutants(mutants: list[Mutant], tests: list[Test], jobs: int) -> dict[str, str | None]:
    """The test that kills each mutant. Prints the survivors as it finds them."""
    earlier = json.loads(KILLERS.read_text()) if KILLERS.exists() else {}
    killers: dict[str, str | None] = {}
    pool = ThreadPoolExecutor(jobs)
    try:
        results = pool.map(lambda mutant: find_killer(mutant, tests, earlier.get(mutant.name)), mutants)
        for mutant, killer in zip(mutants, results, strict=True):
            killers[mutant.name] = killer
            if killer is None:
                infected = sum(mutant.number in test.infected_by for test in tests)
                print(f"{mutant.name} (line {mutant.line}, infects {infected} tests)", flush=True)
    finally:
        KILLERS.write_text(json.dumps(earlier | killers, indent=1))
        pool.shutdown(cancel_futures=True)
    return killers


def summary(verdicts: dict[str, str], killers: dict[str, str | None]) -> str:
    counts = Counter("killed" if killer else verdicts.get(name, "unlisted") for name, killer in killers.items())
    parts = ", ".join(f"{counts[kind]} {kind}" for kind in ("killed", "equivalent", "harmless", "unviable", "unlisted"))
    changing = len(killers) - counts["equivalent"] - counts["unviable"]
    score = f" The tests kill {counts['killed'] / changing:.1%} of those that change behaviour." if changing else ""
    return f"{len(killers)} mutants: {parts}.{score}"


if __name__ == "__main__":
    raise SystemExit(main())
