"""The list of the mutants that may survive."""

import re

REASON = re.compile(r"\s+(equivalent|harmless|unviable): \S.*")


def parse(listing: str) -> dict[str, str]:
    """The verdict on each listed mutant, by its name. An indented reason covers the names above it."""
    verdicts: dict[str, str] = {}
    names: list[str] = []
    for line in [*listing.splitlines(), ""]:
        if names and (reason := REASON.fullmatch(line)):
            verdicts |= dict.fromkeys(names, reason[1])
            names = []
        elif not line or line.startswith("#"):
            if names:
                raise SystemExit(f"listed without a reason: {names[0]}")
        elif line[0].isspace() or line in verdicts or line in names:
            raise SystemExit(f"neither a new name nor its reason: {line}")
        else:
            names.append(line)
    return verdicts


def complaints(listed: set[str], killers: dict[str, str | None]) -> list[str]:
    """Where the list differs from the result, which has the test that has killed each mutant."""
    found = [f"listed, but no such mutant: {name}" for name in sorted(listed - killers.keys())]
    for name, killer in killers.items():
        if killer is None and name not in listed:
            found.append(f"survives, and is not listed: {name}")
        elif killer is not None and name in listed:
            found.append(f"listed, but killed by {killer}: {name}")
    return found
