"""Turns an event stream into lists."""

import json
from collections.abc import Generator
from http.client import HTTPException, HTTPResponse
from typing import Any, cast

from ._types import LiveList


def read_events(response: HTTPResponse) -> Generator[tuple[str, Any], None, None]:
    """Yields server-sent events, until the connection ends, breaks or stays silent."""
    fields: dict[bytes, bytes] = {}
    try:
        for line in response:
            if line != b"\n":
                name, _, value = line.partition(b": ")
                fields[name] = value.strip()
                continue
            if b"event" in fields and b"data" in fields:
                yield fields[b"event"].decode(), json.loads(fields[b"data"])
            fields = {}
    except (OSError, HTTPException, ValueError):
        return


def apply_event(current: LiveList | None, event: str, data: Any) -> LiveList | None:
    """Returns None for `resync`: a snapshot follows, or a refusal at the next connection."""
    if event == "snapshot":
        return cast(LiveList, {"sealed": False, **data, "live": True})
    if current is None or event not in ("bookmark", "delta"):
        return None
    rows = current["rows"]
    if event == "delta":
        named = {*data["gone"], *(row["player"] for row in data["rows"])}
        rows = [row for row in rows if row["player"] not in named]
        for row in data["rows"]:
            rows.insert(row.pop("at"), row)
        for at, row in enumerate(rows):
            if at and rows[at - 1]["score"] == row["score"] and current["ranking"] != "ordinal":
                row["rank"] = rows[at - 1]["rank"]
            else:
                row["rank"] = rows[at - 1]["rank"] + 1 if at and current["ranking"] == "dense" else at + 1
    return {**current, "rows": rows, "index": data["index"], "live": True}
