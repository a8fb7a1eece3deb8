"""Each method offers the parameters that the OpenAPI document gives its route, and refuses all else."""

import asyncio
import inspect
import json
import keyword
import re
import unittest
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qs, urlsplit

from cluster import CLUSTER
from leaderboard_client import AsyncLeaderboard, Leaderboard, LeaderboardError
from servers import Exchange, Proxy, refuse

API = CLUSTER.admin.request("GET", "/openapi.json")
WITHOUT_ROUTE = {"close", "request"}
# The required arguments that are not strings.
ARGUMENTS = {
    "score": 1,
    "scores": [{"player": "a", "score": 1}],
    "players": ["a"],
    "names": [],
    "rankings": [],
    "rules": {},
}
# The option for a header, a value, and how the header spells it.
HEADERS = {
    "Idempotency-Key": ("key", "own", "own"),
    "Idempotency-Since": ("since", 7, "7"),
    "If-Match": ("if_match", '"tag"', '"tag"'),
    "If-None-Match": ("if_none_match", "*", "*"),
    "Raft-Min-Index": ("min_index", 7, "7;seen"),
}
# The client sets these itself.
NO_OPTIONS = ["Request-Timeout", "Last-Event-ID"]
# Only `request` takes this for a read, because the answer may then be None.
NO_OPTIONS_OF_READS = ["If-None-Match"]
# `create_board` has its own condition, and a new stream reflects all acknowledged writes anyway.
NO_OPTIONS_OF = {"create_board": ["If-Match", "If-None-Match"], "follow": ["Raft-Min-Index"]}


@dataclass
class Sent:
    method: str
    path: str
    # By the place of a parameter: `query`, `header` or `body`.
    values: dict[str, dict[str, Any]]


class OptionsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.sent: list[Sent] = []
        self.proxy = Proxy(CLUSTER.balancer, (self.record,))
        self.addCleanup(self.proxy.stop)
        # An asynchronous client belongs to one event loop.
        self.loop = asyncio.new_event_loop()
        self.addCleanup(self.loop.close)

    def record(self, exchange: Exchange) -> None:
        url = urlsplit(exchange.path)
        values = {
            "query": {name: " and ".join(texts) for name, texts in parse_qs(url.query).items()},
            "header": dict(exchange.headers),
            "body": json.loads(exchange.body or "{}"),
        }
        self.sent.append(Sent(exchange.command, url.path, values))
        refuse(422, "invalid_name", "never")(exchange)

    def send(self, method: Callable[..., Any], *args: object, **options: object) -> Sent:
        """Calls a method or generator of either client, and returns its request."""
        with suppress(LeaderboardError):
            result = method(*args, **options)
            if inspect.isgenerator(result):
                next(result)
            else:
                self.loop.run_until_complete(first_result(result))
        return self.sent.pop()

    def test_every_method_passes_an_option_on_or_refuses_it_before_sending(self) -> None:
        for client in (Leaderboard(self.proxy.url), AsyncLeaderboard(self.proxy.url)):
            names = {it for it in dir(Leaderboard) if not it.startswith("_")} - WITHOUT_ROUTE
            self.assertGreaterEqual(len(names), 42)
            for name in sorted(names):
                with self.subTest(client=type(client).__name__, method=name):
                    self.check_method(name, getattr(client, name))

    def check_method(self, name: str, method: Callable[..., Any]) -> None:
        signature = inspect.signature(method).parameters.values()
        required = [it.name for it in signature if it.default is it.empty]
        args = [ARGUMENTS.get(it, it) for it in required]
        plain = self.send(method, *args)
        without_option = [*required, *NO_OPTIONS, *NO_OPTIONS_OF.get(name, [])]
        if plain.method == "GET":
            without_option += NO_OPTIONS_OF_READS

        passed_on = set()
        for parameter in parameters(plain, takes_rules="rules" in required):
            if parameter["name"] in without_option:
                continue
            option, value, spelt = example(parameter)
            # `since` belongs to a key.
            options = {option: value} | ({"key": "k"} if option == "since" else {})
            sent = self.send(method, *args, **options)
            self.assertEqual(sent.values[parameter["in"]].get(parameter["name"]), spelt, option)
            passed_on.add(option)
        self.assertEqual(passed_on, {it.name for it in signature} - {*required})

        self.assertRaises(TypeError, self.send, method, *args, idempotency_key="k")
        self.assertRaises(TypeError, self.send, method, *args, "spring")
        self.assertEqual(self.sent, [])

    def test_constructor_and_request_refuse_what_they_would_drop(self) -> None:
        for kind in (Leaderboard, AsyncLeaderboard):
            self.assertRaises(TypeError, kind, self.proxy.url, "token")
            self.assertRaises(TypeError, kind, self.proxy.url, api_key="token")

            read = (kind(self.proxy.url).request, "GET", "/v1/boards")
            self.assertRaises(TypeError, self.send, *read, n=1)
            self.assertRaises(TypeError, self.send, *read, "n=1")
            self.assertRaises(ValueError, self.send, *read, key="k")
            self.assertRaises(ValueError, self.send, *read, {"consistency": "leader"}, consistency="stale")
            self.assertEqual(self.sent, [])

            sent = self.send(*read, {"n": 1, "consistency": None}, consistency="stale")
            self.assertEqual(sent.values["query"], {"n": "1", "consistency": "stale"})

    def test_session_in_params_asks_for_the_index(self) -> None:
        sent = self.send(Leaderboard(self.proxy.url).request, "GET", "/v1/boards", {"consistency": "session"})
        self.assertEqual(sent.values["header"].get("Raft-Min-Index"), "0;seen")


async def first_result(call: Any) -> object:
    return await (anext(call) if inspect.isasyncgen(call) else call)


def parameters(sent: Sent, takes_rules: bool) -> list[dict[str, Any]]:
    """Those of the request's route beside its path, and the optional fields of its kind of body."""
    route = next(it for it in API["paths"] if re.fullmatch(re.sub(r"\{\w+\}", "[^/:]+", it), sent.path))
    operation = API["paths"][route][sent.method.lower()]
    found = [it for it in map(resolve, operation["parameters"]) if it["in"] != "path"]
    # The rules are the body as a whole.
    if takes_rules or "requestBody" not in operation:
        return found

    body = resolve(operation["requestBody"]["content"]["application/json"]["schema"])
    kind = next(it for it in body.get("oneOf", [body]) if {*it.get("required", [])} <= {*sent.values["body"]})
    optional = kind["properties"].keys() - kind.get("required", [])
    return found + [{"name": it, "in": "body", "schema": kind["properties"][it]} for it in optional]


def example(parameter: dict[str, Any]) -> tuple[str, object, object]:
    """The option for a parameter, a value that is not its default, and how a request spells that."""
    name, schema = parameter["name"], resolve(parameter["schema"])
    if parameter["in"] == "header":
        return HEADERS[name]
    if schema.get("type") == "array":
        return name, ["one", "two"], "one and two"

    by_type = {"integer": 3, "boolean": not schema.get("default")}
    value = schema["enum"][-1] if "enum" in schema else by_type.get(str(schema.get("type")), "text")
    option = f"{name}_" if keyword.iskeyword(name) else name
    return option, value, str(value).lower() if parameter["in"] == "query" else value


def resolve(part: dict[str, Any]) -> Any:
    if "$ref" not in part:
        return part
    *_, kind, name = part["$ref"].split("/")
    return API["components"][kind][name]
