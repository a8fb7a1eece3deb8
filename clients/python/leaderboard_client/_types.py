"""The types that are the client's own."""

from dataclasses import dataclass
from http.client import HTTPMessage
from typing import TYPE_CHECKING, Literal, TypedDict

from ._schema import ErrorCode, Row


class _Score(TypedDict, total=False):
    metadata: object


class Score(_Score):
    """A score for `submit_many`."""

    player: str
    score: int


class LiveList(TypedDict):
    """The first rows of a ranking. `live` is false while the stream reconnects: they may be old."""

    rows: list[Row]
    live: bool
    index: int
    season: str
    ended: bool
    sealed: bool
    ranking: Literal["ordinal", "competition", "dense"]


@dataclass(eq=False)
class _ErrorFields(Exception):
    code: str
    detail: str
    outcome: Literal["not_applied", "unknown"] = "not_applied"
    retry: Literal["never", "safe", "same_key_only"] = "safe"
    status: int | None = None
    headers: HTTPMessage | None = None
    key: str | None = None
    since: int | None = None


class LeaderboardError(_ErrorFields):
    """A request that was refused, or did not succeed in time.

    `code` is one of `docs/errors.md`, or `no_answer`, `untrusted_certificate`, `unexpected_response` or
    `no_token`. `outcome` covers all attempts. After `unknown`, repeat the write with `key` and `since`.
    """

    if TYPE_CHECKING:
        # A program may give its own errors any code, but a comparison with a misspelt code must fail.
        @property
        def code(self) -> ErrorCode: ...
        @code.setter
        def code(self, code: str) -> None: ...

    def __str__(self) -> str:
        doubt = f" The outcome is unknown; the key is {self.key}." if self.outcome == "unknown" else ""
        return f"{self.code}: {self.detail}{doubt}"
