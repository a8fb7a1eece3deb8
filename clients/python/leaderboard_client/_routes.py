"""Turns a route and its parameters into a URL, and checks that an answer belongs to them."""

import json
import re
import unicodedata
from collections.abc import Collection, Mapping
from functools import lru_cache
from typing import Any
from urllib.parse import parse_qs, quote

# A list repeats its parameter.
Params = Mapping[str, str | list[str] | int | bool | None]


def without_none(fields: Mapping[str, object]) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def expand_route(route: str, params: Params) -> str:
    query: dict[str, str] = {}
    repeated: list[tuple[str, str]] = []
    for name, value in params.items():
        if isinstance(value, (list, tuple, set, frozenset)):
            repeated += _repeat(route, name, value)
        elif value is not None:
            query[name] = _spell(value)

    # The `next` of a page is a URL. Only its cursor is used, so that no answer chooses the route.
    if cursor := query.get("cursor"):
        query["cursor"] = parse_qs(cursor.partition("?")[2]).get("cursor", [cursor])[0]
    target = route
    for name in _placeholders(route):
        if not query.get(name):
            raise ValueError(f"The {name} cannot be empty.")
        # Proxies decode `%2F` and resolve `..`, so a name in the path could choose another route.
        step = "-" if name == "player" else _quote_step(name, query.pop(name))
        target = target.replace(f"{{{name}}}", step, 1)
    for name, text in (*query.items(), *repeated):
        target += f"{'&' if '?' in target else '?'}{_quote(name)}={_quote(text)}"
    return target


def _repeat(route: str, name: str, items: Collection[str]) -> list[tuple[str, str]]:
    if name in _placeholders(route):
        raise TypeError(f"The {name} is a string, not a list.")
    # Without the parameter, the service would choose all.
    if not items:
        raise ValueError(f"The list `{name}` cannot be empty.")
    return [(name, _spell(item)) for item in items]


def _spell(value: str | int | bool) -> str:
    return json.dumps(value) if isinstance(value, bool) else str(value)


@lru_cache
def _placeholders(route: str) -> tuple[str, ...]:
    if not re.fullmatch(r"/[!-~]*", route):
        raise ValueError("A route begins with a slash, and names belong in `params`.")
    return tuple(re.findall(r"\{(\w+)\}", route))


@lru_cache
def _quote_step(name: str, value: str) -> str:
    if {".", ".."} & set(re.split(r"[/\\]", value)):
        why = 'a path treats "." and ".." as steps. Choose another name'
        raise ValueError(f'The {name} cannot be "{value}": {why}.')
    return _quote(value)


def _quote(text: str) -> str:
    # `quote` is slow even for a text that it leaves as it is.
    return text if text.isascii() and text.isalnum() else quote(text, safe="")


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
    composed = unicodedata.normalize("NFC", str(asked))
    for row in fields["rows"] if isinstance(fields.get("rows"), list) else [fields]:
        name = row.get("player") if isinstance(row, dict) else None
        if isinstance(name, str) and unicodedata.normalize("NFC", name) == composed:
            return True
    return False
