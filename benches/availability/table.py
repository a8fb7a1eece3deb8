"""The results in Markdown, for README.md and docs/benchmarks.md."""

from . import summary
from .faults import CONTROL, FAULTS
from .figures import PATIENCE
from .results import SYSTEMS, Result
from .summary import Cell, Column


def render(results: list[Result]) -> str:
    runs = summary.current(results)
    columns = {system: column for system in SYSTEMS if (column := summary.medians(runs, system))}
    if not columns:
        return "There are no results."
    blocks = [
        setups(runs, columns),
        counts(columns),
        legend(runs),
        matrix(columns),
        lost_rows(columns.get("ours", {}), columns.get("etcd", {})),
        safety(results),  # No later run supersedes a lost write.
    ]
    return "\n\n".join(block for block in blocks if block)


def setups(runs: list[Result], columns: dict[str, Column]) -> str:
    rows = []
    for system in columns:
        builds = {run.build: run.words for run in runs if run.system == system}
        mixed = f" (the rows are from {len(builds)} builds)" if len(builds) > 1 else ""
        rows.append([SYSTEMS[system], "; ".join(sorted(set(builds.values()))) + mixed])
    return markdown(["system", "setup"], [], rows)


def counts(columns: dict[str, Column]) -> str:
    total = len({fault for column in columns.values() for fault in column} - {CONTROL})
    rows: dict[str, list[str]] = {}
    for system, column in columns.items():
        etcd = {} if system == "etcd" else columns.get("etcd", {})
        for claim, holds in summary.verdicts(column, etcd).items():
            text = str(sum(holds)) if len(holds) == total else f"{sum(holds)} of {len(holds)}"
            rows.setdefault(claim, []).append(text if holds else "")
    filled = [[claim, *cells] for claim, cells in rows.items() if any(cells)]
    return markdown([f"faults, of {total}, in which"], [SYSTEMS[system] for system in columns], filled) if total else ""


def legend(runs: list[Result]) -> str:
    seconds = " or ".join(map(str, sorted({run.seconds for run in runs})))
    text = (
        f"Each fault lasts {seconds} s. The table has the share of the requests that succeed, and the longest pause "
        "of the writes. Of several runs, each figure is the median.\n"
        f"*At all* means within the {PATIENCE} s that a client waits. It leaves out the writes of the fault's last "
        f"{PATIENCE - 1} s, which could outwait the fault, so it can be below the share in 1 s."
    )
    if busy := sum(run.was_busy for run in runs):
        text += f"\n**The machine was busy:** in {busy} of {len(runs)} runs, writes were slow before the fault."
    return text


def matrix(columns: dict[str, Column]) -> str:
    rows = []
    for name, fault in FAULTS.items():
        heading = [f"`{name}`", fault.words]
        for system, column in columns.items():
            if cell := column.get(name):
                rows.append([*heading, SYSTEMS[system], *figures(cell)])
                heading = ["", ""]
    titles = ["writes in 1 s, %", "writes at all, %", "reads in 1 s, %", "longest pause, s", "runs"]
    return markdown(["name", "fault", "system"], titles, rows)


def figures(cell: Cell) -> list[str]:
    return [f"{cell.writes:g}", f"{cell.writes_ever:g}", f"{cell.reads:g}", f"{cell.gap:.1f}", str(cell.runs)]


def lost_rows(ours: Column, etcd: Column) -> str:
    compared = {name: summary.losses(ours[name], etcd[name]) for name in FAULTS if name in ours and name in etcd}
    lines = [f"- `{name}`: {', '.join(losses)}." for name, losses in compared.items() if losses]
    margin = "by more than five points or a second of pause"
    if not lines:
        return f"The leaderboard loses no row to etcd {margin}." if compared else ""
    return "\n".join([f"The leaderboard loses these rows to etcd, {margin}:", "", *lines])


def safety(results: list[Result]) -> str:
    lines = [
        f"- {SYSTEMS[run.system]} under `{run.fault}`: {len(run.wrong)}, such as `{run.wrong[0]}`."
        for run in results
        if run.wrong
    ]
    if lines:
        return "\n".join(["**Writes were lost, doubled, or applied in spite of a refusal:**", "", *lines])
    return "Each acknowledged write counts exactly once."


def markdown(left: list[str], right: list[str], rows: list[list[str]]) -> str:
    """Takes the titles of the columns that align left, and of those that align right."""
    head, *body = (f"| {' | '.join(row)} |" for row in [left + right, *rows])
    return "\n".join([head, "|" + "---|" * len(left) + "--:|" * len(right), *body])
