"""The result of a run, as a line of JSON and as a line for people."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Self

from . import CannotRun
from .figures import Figures

# Each system's name, and its title in a table.
SYSTEMS = {"ours": "the leaderboard", "baseline": "the baseline", "etcd": "etcd", "etcd300": "etcd with our timeouts"}


@dataclass(frozen=True)
class Status:
    exit_code: int
    output: str


@dataclass(frozen=True)
class Result:
    fault: str
    system: str
    words: str  # The system's version and settings.
    build: str
    seconds: int
    calm: Figures  # Writes before the fault.
    writes: Figures
    reads: Figures
    direct: list[Figures]  # Writes straight to each node, beginning with the first leader.
    healed: Figures  # Writes after the fault.
    new_terms: int | None
    first_leader: int
    last_leader: int | None
    status: list[Status]
    acknowledged: int
    wrong: list[str]

    @property
    def was_busy(self) -> bool:
        """Whether writes were slow even without the fault."""
        return self.calm.quick < 100 or self.calm.p50_ms > 30

    def details(self) -> str:
        writes = self.writes
        leader = "stays" if self.last_leader == self.first_leader else "moves" if self.last_leader else "NONE"
        parts = [
            f"in 1 s {writes.quick:3.0f}%",
            f"ever {writes.ever:3.0f}%",
            f"p50 {writes.p50_ms:5.0f} ms (x{writes.p50_ms / self.calm.p50_ms:.0f})",
            f"p90 {writes.p90_ms:.0f}",
            f"gap {writes.gap:.1f} s",
            f"terms {'?' if self.new_terms is None else self.new_terms}",
            f"leader {leader}",
            "direct " + "/".join(f"{node.quick:.0f}" for node in self.direct),
            f"reads {self.reads.quick:.0f}% (p90 {self.reads.p90_ms:.0f})",
            f"healed gap {self.healed.gap:.1f}",
            "status " + ("".join(str(status.exit_code) for status in self.status) or "-"),
            f"wrong {len(self.wrong)} of {self.acknowledged}",
        ]
        return ", ".join(parts) + (", BUSY MACHINE" if self.was_busy else "")

    def to_json(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def from_json(cls, line: str) -> Self:
        fields = json.loads(line)
        for name in ("calm", "writes", "reads", "healed"):
            fields[name] = Figures(**fields[name])
        fields["direct"] = [Figures(**node) for node in fields["direct"]]
        fields["status"] = [Status(**status) for status in fields["status"]]
        return cls(**fields)


def append(path: Path, result: Result) -> None:
    with path.open("a") as file:
        file.write(result.to_json() + "\n")


def read(path: Path) -> list[Result]:
    results = []
    for number, line in enumerate(path.read_text(errors="replace").splitlines(), 1):
        try:
            if line.strip():
                results.append(Result.from_json(line))
        except (ValueError, KeyError, TypeError):
            raise CannotRun(f"Line {number} of {path} is no result. Remove it, or name another file.") from None
    return results
