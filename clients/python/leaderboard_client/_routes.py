"""Turns a route and its parameters into a URL, and checks that an answer belongs to them."""

import json
import re
import unicodedata
from collections.abc import Mapping
from typing import Any
from urllib.parse import parse_qs, quote, urlencode

Params = Mapping[str, str | int | bool | None]


def without_none(fields: Mapping[str, object]) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def expand_route(route: str, params: Params) -> str:
    if not re.fullmatch(r"/[!-~]*", route):
        raise ValueError("A route begins with a slash, and names belong in `params`.")
    query = {
        name: json.dumps(it) if isinstance(it, bool) else it for name, it in without_none(params).items()
    }
    # The `next` of a page is a URL. Only its cursor is used, so that no answer chooses the route.
    if isinstance(cursor := query.get("cursor"), str):
        query["cursor"] = parse_qs(cursor.partition("?")[2]).get("cursor", [cursor])[0]

    def fill(placeholder: re.Match[str]) -> str:
        name = placeholder[1]
        value = str(query.get(name, ""))
        if not value:
            raise ValueError(f"The {name} cannot be empty.")
        # Proxies decode `%2F` and resolve `..`, so a name in the path could choose another route.
        if name == "player":
            return "-"
        if {".", ".."} & set(re.split(r"[/\\]", value)):
            why = 'a path treats "." and ".." as steps. Choose another name'
            raise ValueError(f'The {name} cannot be "{value}": {why}.')
        del query[name]
        return quote(value, safe="")

    path = re.sub(r"\{(\w+)\}", fill, route)
    return f"{path}{'&' if '?' in path else '?'}{urlencode(query, quote_via=quote)}" if query else path


def matches_request(answer: Any, route: str, params: Params, body: object) -> bool:
    """Whether an answer is about the board and the player of its request.

    A proxy that rewrites the path, or ignores the query, brings another one.
    """
    fields = answer if isinstance(answer, dict) else {}
    names_board = route.endswith("{board}") or ("{board}" in route and "board" in fields)
    if names_board and fields.get("board") != str(params["board"]):
        return False
    if "{player}" not in route:
        return True
    # A renamed player has the name in the body, and the service composes names.
    asked = body["player"] if isinstance(body, dict) and "player" in body else params["player"]
    rows = fields["rows"] if isinstance(fields.get("rows"), list) else [fields]
    names = (row.get("player") for row in rows if isinstance(row, dict))
    composed = (unicodedata.normalize("NFC", name) for name in names if isinstance(name, str))
    return unicodedata.normalize("NFC", str(asked)) in composed
