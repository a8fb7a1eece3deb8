"""Finds the random tests in the sources, so that a new one joins its campaign without an entry in a list.

A test is random if it calls `run_seeds` or proptest, itself or through functions of its file or of an imported module.
The patterns rely on rustfmt.
"""

import os
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).resolve().parents[2]

COMMENT = re.compile(r"^ *//.*\n", re.MULTILINE)
FUNCTION = re.compile(
    r"^(?P<indent> *)(?P<attributes>(?:#\[.*\]\s+)*)(?P<public>pub\S* )?(?:async )?fn (?P<name>\w+)", re.MULTILINE
)
PROPTEST_BLOCK = re.compile(r"^( *)(?:proptest::)?proptest! \{$.*?^\1\}", re.MULTILINE | re.DOTALL)


class Kind(Enum):
    """How a test learns its seeds."""

    SEEDED = auto()
    PROPERTY = auto()
    MINI = auto()
    SERVICE = auto()


MARKS = {
    Kind.SEEDED: re.compile(r"\brun_seeds\("),
    Kind.PROPERTY: re.compile(r"\bTestRunner::(new|default)\(|\bproptest!"),
}


@dataclass(frozen=True)
class RandomTest:
    path: str
    name: str
    kind: Kind


@dataclass(frozen=True)
class Function:
    path: str
    name: str
    body: str
    is_test: bool
    is_shared: bool
    is_in_proptest: bool


def read_sources() -> dict[str, str]:
    sources = {}
    for folder, children, files in os.walk(ROOT):
        children[:] = [it for it in children if it not in ("target", "node_modules") and not it.startswith(".")]
        for path in (Path(folder, name) for name in files if name.endswith(".rs")):
            sources[path.relative_to(ROOT).as_posix()] = COMMENT.sub("", path.read_text(encoding="utf-8"))
    return sources


def functions(path: str, text: str) -> Iterator[Function]:
    blocks = [range(*block.span()) for block in PROPTEST_BLOCK.finditer(text)]
    for head in FUNCTION.finditer(text):
        end = text.find(f"\n{head['indent']}}}", head.end())
        is_shared = bool(head["public"]) or path.endswith("/main.rs")
        is_in_proptest = any(head.start() in block for block in blocks)
        body = text[head.end() : end]
        yield Function(path, head["name"], body, "#[test]" in head["attributes"], is_shared, is_in_proptest)


def calls(caller: Function, helper: Function, caller_file: str) -> bool:
    if caller.path == helper.path:
        return bool(re.search(rf"(?<![\w.:]){helper.name}\b(?![.:])", caller.body))
    file = PurePosixPath(helper.path)
    module = {"main": "crate", "mod": file.parent.name}.get(file.stem, file.stem)
    if f"{module}::{helper.name}(" in caller.body:
        return True
    is_imported = bool(re.search(rf"\buse [^;]*\b{module}::[^;]*\b{helper.name}\b", caller_file))
    return is_imported and bool(re.search(rf"(?<![\w.:]){helper.name}\(", caller.body))


def callers(start: Function, sources: Mapping[str, str]) -> set[Function]:
    """This function, and all that lead to it."""
    found, unvisited = {start}, [start]
    while unvisited:
        helper = unvisited.pop()
        if helper.is_test:
            continue
        # Another part of the repository may have a module and a function of the same names.
        part = "/".join(helper.path.split("/")[: 3 if helper.path.startswith("tests/raft/") else 2])
        for path in [it for it in sources if it.startswith(part)] if helper.is_shared else [helper.path]:
            new = {it for it in functions(path, sources[path]) if calls(it, helper, sources[path])} - found
            found |= new
            unvisited += new
    return found


def random_tests(sources: Mapping[str, str]) -> dict[str, set[RandomTest]]:
    """For each file that calls `run_seeds` or proptest, the tests that lead to these calls."""
    found: dict[str, set[RandomTest]] = {}
    for kind, mark in MARKS.items():
        for path in (path for path, text in sources.items() if mark.search(text)):
            tests = found.setdefault(path, set())
            for function in functions(path, sources[path]):
                if mark.search(function.body) or (kind is Kind.PROPERTY and function.is_in_proptest):
                    tests |= {RandomTest(it.path, it.name, kind) for it in callers(function, sources) if it.is_test}
    return found
