"""Client of the leaderboard service. `docs/clients.md` is its manual.

Invariant: all attempts of a write carry one idempotency key, and an error has the outcome
`not_applied` only if none of them can take effect. From the first attempt in doubt on, they also
carry one `Idempotency-Since`, so that none counts after the key is dropped. `Leaderboard._retry`
enforces both.
"""

import copy
import json
import math
import random
import re
import secrets
import ssl
import threading
import time
import unicodedata
from collections.abc import Callable, Generator, Iterable, Mapping
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPMessage, HTTPResponse, HTTPSConnection
from typing import Any, Literal, TypedDict, TypeVar, cast
from urllib.parse import SplitResult, quote, urlencode, urlsplit

__all__ = ["Leaderboard", "LeaderboardError", "LiveList", "Page", "Receipt", "Row", "Standing"]

_BACKOFF_FIRST = 0.1
_BACKOFF_MAX = 3.0
# A shorter attempt would hardly get an answer, and so only make the outcome unknown.
_ATTEMPT_MIN = 0.1
# The share of an attempt that the service may use, so that its verdict arrives in time.
_SERVICE_SHARE = 0.8
# Half the time for which the cluster keeps the key of a score. Later, a repetition could count again.
_DOUBT_MAX = 300
# An older index may have expired, and a write in doubt cannot renew it.
_INDEX_AGE_MAX = 60
_INDEX_REFRESH_TIMEOUT = 1.0
# One is enough, unless the cluster drops keys within a round trip.
_RENEWALS_MAX = 3

_T = TypeVar("_T")
_Params = Mapping[str, str | int | bool | None]


class _OptionalFields(TypedDict, total=False):
    display_name: str
    time_ms: int
    metadata: Any


class Row(_OptionalFields):
    """A player's place. `player` is None for an erased player of a sealed season.

    `time_ms` is when the score was reached, in milliseconds since 1970.
    Like `display_name`, it may be missing.
    """

    rank: int
    player: str | None
    score: int


class _Ranking(TypedDict):
    board: str
    season: str
    of: int


class Page(_Ranking):
    """The first rows of a ranking."""

    rows: list[Row]


class Standing(_Ranking, Row):
    """A player's place, and the ranking that it is in."""

    percentile: float


class Receipt(TypedDict):
    """The result of a score that has counted."""

    index: int
    term: int
    player: str
    previous: int | None
    score: int
    improved: bool
    rank: int | None
    of: int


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
class LeaderboardError(Exception):
    """A request that was refused, or did not succeed in time.

    `code` is one of `docs/errors.md`, or `no_answer`, `unexpected_response` or `no_token`.
    `outcome` covers all attempts. After `unknown`, repeat the write with `key` and `since`.
    """

    code: str
    detail: str
    outcome: Literal["not_applied", "unknown"] = "not_applied"
    retry: Literal["never", "safe", "same_key_only"] = "safe"
    status: int | None = None
    headers: HTTPMessage | None = None
    key: str | None = None
    since: int | None = None

    def __str__(self) -> str:
        doubt = f" The outcome is unknown; the key is {self.key}." if self.outcome == "unknown" else ""
        return f"{self.code}: {self.detail}{doubt}"


@dataclass
class _Request:
    method: str
    target: str
    headers: dict[str, str]
    body: bytes | None = None
    key: str | None = None
    is_anonymous: bool = False
    is_in_doubt: bool = False
    since: int | None = None
    # Whether `since` follows the latest index. A later one would hide that a copy in doubt has counted.
    may_move_since: bool = False

    @property
    def is_keyed(self) -> bool:
        """Requests for operators ignore keys."""
        return self.key is not None and not self.target.startswith(("/v1/cluster", "/v1/snapshots"))


class Leaderboard:
    """A client for balancers or nodes of one cluster. Threads may share it.

    `token` is an API key or player token, or a function that fetches one: it is called again when the
    service refuses its result. In seconds, `timeout` limits a call with all its retries, and
    `attempt_timeout` each wait for the network; after `silence_timeout`, a silent stream reconnects.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        token: str | Callable[[], str] | None = None,
        timeout: float = 30,
        attempt_timeout: float = 6,
        silence_timeout: float = 8,
        ssl_context: ssl.SSLContext | None = None,
    ) -> None:
        urls = [endpoints] if isinstance(endpoints, str) else endpoints
        self._endpoints = [_parse_endpoint(url) for url in urls]
        if not self._endpoints:
            raise ValueError("Give at least one endpoint.")
        if not (timeout > 0 and 0 < attempt_timeout < math.inf and 0 < silence_timeout < math.inf):
            raise ValueError("Time limits must be positive, and only `timeout` may be infinite.")
        self._current = 0
        # Without a lock: if threads race, an older index stays, which is as safe.
        self._index: int | None = None
        self._index_seen_at = 0.0
        self._fetch_token = token if callable(token) else None
        self._token = None if token is None or callable(token) else _check_token(token)
        self._token_lock = threading.Lock()
        self._timeout = timeout
        self._attempt_timeout = attempt_timeout
        self._silence_timeout = silence_timeout
        uses_tls = any(url.scheme == "https" for url in self._endpoints)
        self._ssl_context = ssl_context or (ssl.create_default_context() if uses_tls else None)

    def submit(
        self,
        board: str,
        player: str,
        score: int,
        *,
        metadata: object = None,
        season: str | None = None,
        key: str | None = None,
        since: int | None = None,
    ) -> Receipt:
        """Submits a score, which counts at most once.

        `key` and `since` of an error repeat a write whose outcome is unknown.
        """
        optional = _without_none({"metadata": metadata, "season": season})
        body = {"player": player, "score": score, **optional}
        answer = self.request("POST", "/v1/boards/{board}/scores", {"board": board}, body, key, since)
        return cast(Receipt, answer)

    def submit_many(
        self,
        board: str,
        scores: Iterable[Mapping[str, object]],
        *,
        key: str | None = None,
        since: int | None = None,
    ) -> list[dict[str, Any]]:
        """Submits up to 1,000 scores. Each gets a receipt or an `error`, in the same order."""
        body = {"scores": [dict(score) for score in scores]}
        answer = self.request("POST", "/v1/boards/{board}/scores", {"board": board}, body, key, since)
        return list(answer["results"])

    def top(self, board: str, *, n: int | None = None, season: str | None = None) -> Page:
        """Reads the first `n` rows."""
        params: _Params = {"board": board, "n": n, "season": season}
        return cast(Page, self.request("GET", "/v1/boards/{board}/top", params))

    def player(self, board: str, player: str, *, season: str | None = None) -> Standing:
        """Reads a player's score and rank. Fails with `unknown_player` if there is none."""
        params = {"board": board, "player": player, "season": season}
        return cast(Standing, self.request("GET", "/v1/boards/{board}/players/{player}", params))

    def request(
        self,
        method: str,
        route: str,
        params: _Params | None = None,
        body: object = None,
        key: str | None = None,
        since: int | None = None,
    ) -> Any:
        """Calls any route of `docs/interface.md` that takes and returns JSON.

        `params` fill a route such as `/v1/bans/{player}`; the others go into the query.
        """
        if key is not None and not re.fullmatch(r"[ -~]{1,128}", key):
            raise ValueError("A key is 1 to 128 printable ASCII characters.")
        if since is not None and (key is None or type(since) is not int or since < 0):
            raise ValueError("`since` is the log index of an error, and needs its `key`.")
        request = _Request(method.upper(), _expand_route(route, params or {}), {})
        if body is not None:
            request.headers["Content-Type"] = "application/json"
            request.body = json.dumps(body, allow_nan=False, ensure_ascii=False).encode()
        if request.method != "GET" and not route.endswith(":batchGet"):
            request.key = request.headers["Idempotency-Key"] = key or secrets.token_hex(16)
            # The caller may have used its own key before.
            request.is_in_doubt = key is not None
            request.since, request.may_move_since = since, since is None and request.is_keyed

        def read(response: HTTPResponse) -> Any:
            with response:
                answer = _parse_json(response.read())
            if answer is None:
                raise _unexpected(response)
            if not _matches_request(answer, route, params or {}, body):
                advice = "A proxy must pass on path and query unchanged."
                detail = f"The answer is about another board or player. {advice}"
                raise LeaderboardError("unexpected_response", detail, "unknown", "never")
            if request.is_in_doubt and response.headers["Idempotency-Recorded"] == "false":
                detail = f"All scores were refused this time: {answer}"
                raise LeaderboardError("unexpected_response", detail, retry="never")
            return answer

        deadline = time.monotonic() + self._timeout
        if request.may_move_since:
            self._refresh_old_index()
        return self._retry(request, deadline, read)

    def follow(
        self, board: str, *, n: int | None = None, season: str | None = None, metadata: bool = False
    ) -> Generator[LiveList, None, None]:
        """Yields the first `n` rows whenever they change, until the generator is closed.

        Once it has a list, it reconnects without a time limit, and raises only if it is refused for good.
        """
        params: _Params = {"board": board, "n": n, "season": season, "metadata": metadata or None}
        request = _Request("GET", _expand_route("/v1/boards/{board}/stream", params), {})
        deadline = time.monotonic() + self._timeout
        current: LiveList | None = None
        failures = 0
        while True:
            with self._retry(request, deadline, _check_stream, self._silence_timeout) as response:
                endpoint = self._current
                # An idle node may have no event for a resumed stream, but always a snapshot for a new one.
                request.headers.pop("Last-Event-ID", None)
                for event, data in _read_events(response):
                    # A node without a leader may be cut off from the others, which go on.
                    if event == "bookmark" and data["leader"] is None:
                        break
                    if (changed := _apply_event(current, event, data)) is None:
                        continue
                    self._record_index(changed["index"], response.headers)
                    is_news = event != "bookmark" or not (current and current["live"])
                    current, deadline, failures = changed, math.inf, 0
                    request.headers["Last-Event-ID"] = str(current["index"])
                    if is_news:
                        # A copy, because later deltas need the rows as they are.
                        yield copy.deepcopy(current)
            if current and current["live"]:
                current["live"] = False
                yield copy.deepcopy(current)
            if time.monotonic() > deadline:
                raise LeaderboardError("no_answer", "The stream brought no list.")
            self._fail_over(endpoint)
            failures += 1
            time.sleep(_backoff(failures))

    def _retry(
        self,
        request: _Request,
        deadline: float,
        read: Callable[[HTTPResponse], _T],
        body_timeout: float | None = None,
    ) -> _T:
        """Sends a request until it succeeds, is refused for good, or the time is over."""
        was_unauthorized = False
        failures = renewals = 0
        # By the wall clock, which also runs while the device sleeps.
        doubt_since = time.time()
        while True:
            if not request.is_in_doubt:
                doubt_since = time.time()
            if request.may_move_since:
                request.since = self._index
            endpoint = self._current
            try:
                return self._attempt(self._endpoints[endpoint], request, deadline, read, body_timeout)
            except LeaderboardError as error:
                headers = error.headers or HTTPMessage()
                may_renew = renewals < _RENEWALS_MAX and time.monotonic() + _ATTEMPT_MIN <= deadline
                # The index has expired, and no copy has counted.
                if request.may_move_since and may_renew and "Idempotency-Since" in headers:
                    renewals += 1
                    continue
                if request.key is not None:
                    request.may_move_since &= error.outcome != "unknown"
                    request.is_in_doubt |= error.outcome == "unknown"
                    # Only a recorded refusal also settles the earlier attempts.
                    if headers["Idempotency-Recorded"] == "true":
                        request.is_in_doubt = False
                    if request.is_in_doubt and error.retry != "never":
                        error.retry = "same_key_only" if request.is_keyed else "never"
                error.key, error.since = request.key, request.since
                error.outcome = "unknown" if request.is_in_doubt else "not_applied"
                refreshes = error.status == 401 and self._fetch_token is not None and not was_unauthorized
                was_unauthorized = error.status == 401
                retry_after = headers.get("Retry-After", "")
                wait = (int(retry_after) if retry_after.isdecimal() else 0) + _backoff(failures)
                is_late = time.monotonic() + wait + _ATTEMPT_MIN > deadline
                if is_late or (error.retry == "never" and not refreshes):
                    raise
                # Each endpoint has its own rate limit, which a client should not evade.
                if not refreshes and error.status != 429:
                    self._fail_over(endpoint)
                time.sleep(wait)
                if request.is_in_doubt and time.time() - doubt_since > _DOUBT_MAX:
                    raise
            failures += 1

    def _attempt(
        self,
        url: SplitResult,
        request: _Request,
        deadline: float,
        read: Callable[[HTTPResponse], _T],
        body_timeout: float | None,
    ) -> _T:
        """Sends a request once. The outcome of its error is that of this attempt alone."""
        token = None if request.is_anonymous else self._get_token()
        limit = max(0.001, min(self._attempt_timeout, deadline - time.monotonic()))
        timeout_ms = max(1, min(60_000, int(limit * _SERVICE_SHARE * 1000)))
        headers = {**request.headers, "Request-Timeout": f"{timeout_ms}ms"}
        if request.since is not None:
            headers["Idempotency-Since"] = str(request.since)
        if token is not None:
            headers["Authorization"] = f"Bearer {token}"
        # Unlike urllib, http.client follows no redirect, which would take the token elsewhere.
        connection = (
            HTTPSConnection(url.netloc, timeout=limit, context=self._ssl_context)
            if url.scheme == "https"
            else HTTPConnection(url.netloc, timeout=limit)
        )
        outcome: Literal["not_applied", "unknown"] = "not_applied"
        try:
            connection.connect()
            outcome = "unknown"
            connection.request(request.method, url.path + request.target, request.body, headers)
            socket = connection.sock
            response = connection.getresponse()
            self._record_answer(response.headers)
            if 200 <= response.status < 300:
                socket.settimeout(body_timeout or limit)
                return read(response)
            with response:
                problem = _parse_json(response.read())
        except (OSError, HTTPException) as cause:
            detail = f"{url.netloc} did not answer ({cause!r})."
            raise LeaderboardError("no_answer", detail, outcome) from cause
        finally:
            # Closing the connection would end a stream. The socket stays open until its response is closed.
            if connection.sock:
                connection.sock.close()
        if response.status == 401 and self._fetch_token:
            with self._token_lock:
                # Another thread may have replaced it already.
                if self._token == token:
                    self._token = None
        if not isinstance(problem, dict) or not problem.keys() >= {"code", "detail", "outcome", "retry"}:
            raise _unexpected(response)
        code, detail, outcome, retry = (problem[it] for it in ("code", "detail", "outcome", "retry"))
        raise LeaderboardError(code, detail, outcome, retry, response.status, response.headers)

    def _record_answer(self, headers: HTTPMessage) -> None:
        if (offered := _parse_index(headers["Idempotency-Since"])) is not None:
            # It replaces a higher one too: that would be of another log.
            self._index, self._index_seen_at = offered, time.time()
        elif (index := _parse_index(headers["Raft-Index"])) is not None:
            self._record_index(index, headers)

    def _record_index(self, index: int, headers: HTTPMessage) -> None:
        if headers["Raft-Cluster"] != "unconfirmed":
            self._index, self._index_seen_at = max(index, self._index or 0), time.time()

    def _refresh_old_index(self) -> None:
        """Asks once for a newer index after an idle time, by the wall clock. A failure keeps the old one."""
        if self._index is None or time.time() - self._index_seen_at <= _INDEX_AGE_MAX:
            return
        endpoint = self._current
        request = _Request("GET", "/readyz?level=stale", {}, is_anonymous=True)
        # Most of the call's time is for the write.
        deadline = time.monotonic() + min(_INDEX_REFRESH_TIMEOUT, self._timeout / 4)
        try:
            self._attempt(self._endpoints[endpoint], request, deadline, HTTPResponse.close, None)
        except LeaderboardError as error:
            # There, the write would probably end in doubt, with the old index.
            if error.code == "no_answer":
                self._fail_over(endpoint)

    def _get_token(self) -> str | None:
        with self._token_lock:
            if self._token is None and self._fetch_token:
                try:
                    self._token = _check_token(self._fetch_token())
                except Exception as cause:
                    raise LeaderboardError("no_token", f"The token function failed: {cause!r}") from cause
            return self._token

    def _fail_over(self, failed: int) -> None:
        # Another thread may have left this endpoint already.
        if self._current == failed:
            self._current = (failed + 1) % len(self._endpoints)


def _parse_endpoint(endpoint: str) -> SplitResult:
    url = urlsplit(endpoint.rstrip("/"))
    if not re.fullmatch(r"(?ai)https?://[\w.:\[\]-]+(/[\w./%~-]*)?", endpoint) or url.port == 0:
        raise ValueError("An endpoint is a URL such as http://localhost:8080.")
    return url


def _check_token(token: object) -> str:
    if isinstance(token, str) and re.fullmatch(r"[!-~]+", token.strip()):
        return token.strip()
    # The token is secret, so the error leaves it out.
    raise ValueError("A token is a string of printable ASCII characters.")


def _without_none(fields: Mapping[str, object]) -> dict[str, object]:
    return {name: value for name, value in fields.items() if value is not None}


def _expand_route(route: str, params: _Params) -> str:
    if not re.fullmatch(r"/[!-~]*", route):
        raise ValueError("A route begins with a slash, and names belong in `params`.")
    query = {
        name: json.dumps(it) if isinstance(it, bool) else it for name, it in _without_none(params).items()
    }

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


def _matches_request(answer: Any, route: str, params: _Params, body: object) -> bool:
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


def _parse_index(text: str | None) -> int | None:
    return int(text) if text and re.fullmatch(r"[0-9]{1,19}", text) else None


def _parse_json(text: bytes) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return None


def _unexpected(response: HTTPResponse) -> LeaderboardError:
    """The error for an answer from something other than the service, such as a proxy."""
    response.close()
    status = response.status
    is_final = 300 <= status < 500 and status not in (408, 429)
    detail = f"The answer (status {status}) is not the service's JSON."
    return LeaderboardError(
        "unexpected_response", detail, "unknown", "never" if is_final else "safe", status, response.headers
    )


def _check_stream(response: HTTPResponse) -> HTTPResponse:
    if response.headers.get_content_type() != "text/event-stream":
        raise _unexpected(response)
    return response


def _read_events(response: HTTPResponse) -> Generator[tuple[str, Any], None, None]:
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


def _apply_event(current: LiveList | None, event: str, data: Any) -> LiveList | None:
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


def _backoff(failures: int) -> float:
    """Exponential backoff with full jitter."""
    return random.uniform(0, min(_BACKOFF_MAX, _BACKOFF_FIRST * 2.0 ** min(failures, 30)))
