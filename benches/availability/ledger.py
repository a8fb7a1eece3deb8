"""How often each write may count, given its answer."""

from .client import Answer


class Ledger:
    def __init__(self) -> None:
        self._allowed: dict[str, set[int]] = {}

    def note(self, name: str, answer: Answer) -> None:
        if answer.is_ok:
            self._allowed[name] = {1}
        elif answer.body.get("outcome") == "not_applied":
            self._allowed[name] = {0}
        else:
            self._allowed[name] = {0, 1}

    def acknowledged(self) -> int:
        return sum(allowed == {1} for allowed in self._allowed.values())

    def wrong(self, counts_of_nodes: list[dict[str, int]]) -> list[str]:
        """The writes that some node has lost, doubled, or applied in spite of a refusal."""
        return [
            name
            for name, allowed in self._allowed.items()
            if any(counts.get(name, 0) not in allowed for counts in counts_of_nodes)
        ]
