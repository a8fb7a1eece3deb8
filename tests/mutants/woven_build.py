"""Copies the working tree, weaves the mutants into its core, and builds the test programs there."""

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path

from weave import Mutant, Weaver

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CORE = ROOT / "raft-core/src"
WORK = ROOT / "target/mutants-core"
COPY = WORK / "tree"
NAMES = WORK / "names.txt"

TARGETS = ["--package=raft-core", "--package=raft-tests", "--lib", "--test=paper", "--test=golden", "--test=properties"]
# Random tests spend their time in these crates.
OPTIMISED = ["raft-core", "raft-sim", "bytes"]


@dataclass(frozen=True)
class Program:
    name: str
    path: Path
    package: Path


def weave_core(unviable: set[str]) -> tuple[list[Mutant], dict[Path, bytes]]:
    """All mutants, and the files that have them."""
    mutants: list[Mutant] = []
    woven = {
        path: Weaver(str(path.relative_to(CORE)), path.read_bytes(), mutants, unviable).weave()
        for path in sorted(CORE.rglob("*.rs"))
        if "tests" not in path.relative_to(CORE).with_suffix("").parts
    }
    woven[CORE / "lib.rs"] = b"#![allow(warnings)]\n" + woven[CORE / "lib.rs"] + b"\nmod switch;\n"
    woven[CORE / "switch.rs"] = (HERE / "switch.rs").read_bytes()
    return mutants, woven


def copy_tree(woven: dict[Path, bytes]) -> None:
    """Writes only files that differ, so that cargo builds only what has changed."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    paths = [ROOT / name for name in subprocess.check_output(command, cwd=ROOT, text=True).split("\0")]
    files = {path: path.read_bytes() for path in paths if path.is_file()} | woven
    for copy in list(COPY.rglob("*")):
        if copy.is_file() and ROOT / copy.relative_to(COPY) not in files:
            copy.unlink()
    for path, content in files.items():
        copy = COPY / path.relative_to(ROOT)
        if not copy.exists() or copy.read_bytes() != content:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(content)


def build(mutants: list[Mutant], woven: dict[Path, bytes]) -> list[Program]:
    copy_tree(woven)
    NAMES.write_text("".join(f"{mutant.number} {mutant.name}\n" for mutant in mutants), encoding="utf-8")
    command = ["cargo", "test", "--no-run", "--message-format=json-render-diagnostics", *TARGETS]
    command += [f"--target-dir={WORK / 'target'}", "--config=profile.test.incremental=true"]
    command += [f"--config=profile.test.package.{crate}.opt-level=1" for crate in OPTIMISED]
    cargo = subprocess.run(command, cwd=COPY, stdout=subprocess.PIPE, check=False)
    if cargo.returncode != 0:
        raise SystemExit(f"{COPY} does not build. If `pick(N, …)` is the cause, list mutant N of {NAMES} as unviable.")
    return [
        Program(message["target"]["name"], Path(message["executable"]), Path(message["manifest_path"]).parent)
        for message in map(json.loads, cargo.stdout.splitlines())
        if message.get("executable")
    ]
