"""Builds the test programs, and finds each random test in them."""

import json
import subprocess
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from sources import ROOT, Kind, RandomTest

SERVICE = "tests/service/simulation/run"


class Unusable(Exception):
    """The campaigns cannot start."""


@dataclass(frozen=True)
class Program:
    root: Path
    """Its `main.rs` or `lib.rs`."""
    package: Path
    option: str
    """The option that selects it in `cargo test`."""


@dataclass(frozen=True)
class Test:
    """A test that is ready to run."""

    kind: Kind
    name: str
    executable: Path
    package: Path = ROOT
    option: str = ""


def output_of(*command: str | Path, folder: Path = ROOT) -> str:
    done = subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise Unusable(f"`{' '.join(map(str, command))}` has failed")
    return done.stdout


@cache
def workspace() -> tuple[Path, list[Program]]:
    """The target directory, and the test programs that have modules."""
    metadata = json.loads(output_of("cargo", "metadata", "--no-deps", "--format-version", "1"))
    programs = [
        Program(root, Path(package["manifest_path"]).parent, "--lib" if is_lib else f"--test {target['name']}")
        for package in metadata["packages"]
        for target in package["targets"]
        for root, is_lib in [(Path(target["src_path"]), target["kind"] == ["lib"])]
        if target["test"] and (is_lib or target["kind"] == ["test"] and root.name == "main.rs")
    ]
    return Path(metadata["target_directory"]), programs


def program_of(test: RandomTest, programs: Iterable[Program]) -> Program:
    around = [it for it in programs if (ROOT / test.path).is_relative_to(it.root.parent)]
    if not around:
        raise Unusable(f"no test program has {test.path}")
    return max(around, key=lambda it: len(it.root.parts))


def full_name(test: RandomTest, program: Program, listed: Sequence[str]) -> str:
    """The name with its modules, among those that the program lists."""
    file = (ROOT / test.path).relative_to(program.root.parent).with_suffix("")
    module = "::".join(it for it in file.parts if it not in ("main", "lib", "mod"))
    named = [it for it in listed if it.rpartition("::")[2] == test.name]
    # An inline module adds to the path of the file, and another harness has no modules.
    fitting = [it for it in named if it.startswith(module)] or [it for it in named if it == test.name]
    if not fitting:
        raise Unusable(f"`{program.option}` has no test {test.name} from {test.path}")
    return min(fitting, key=len)


def build_programs(programs: Iterable[Program]) -> dict[Path, Path]:
    """The executable for each root. With `-p`, cargo would build all dependencies again with other features."""
    options = [word for option in sorted({it.option for it in programs}) for word in option.split()]
    if not options:
        return {}
    lines = output_of("cargo", "campaign", "--no-run", "--message-format", "json-render-diagnostics", *options)
    built = [it for it in map(json.loads, lines.splitlines()) if it.get("executable") and it["profile"]["test"]]
    return {Path(it["target"]["src_path"]): Path(it["executable"]) for it in built}


@cache
def listed_tests(executable: Path, package: Path) -> list[str]:
    lines = output_of(executable, "--list", folder=package).splitlines()
    return [line.removesuffix(": test") for line in lines if line.endswith(": test")]


def build(tests: Sequence[RandomTest]) -> dict[RandomTest, Test]:
    target, all_programs = workspace()
    programs = {it: program_of(it, all_programs) for it in tests if it.kind is not Kind.SERVICE}
    executables = build_programs(programs.values())
    ready = {}
    for test in tests:
        if test.kind is Kind.SERVICE:
            output_of(ROOT / SERVICE, "--help")
            ready[test] = Test(test.kind, test.name, target / "debug" / test.name)
        else:
            program = programs[test]
            executable = executables[program.root]
            name = full_name(test, program, listed_tests(executable, program.package))
            ready[test] = Test(test.kind, name, executable, program.package, program.option)
    return ready
