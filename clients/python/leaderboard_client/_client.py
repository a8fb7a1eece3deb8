"""The blocking client.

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
from collections.abc import Callable, Generator, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from http.client import HTTPException, HTTPMessage, HTTPResponse
from ipaddress import ip_address
from typing import Any, Literal, TypeVar, cast
from urllib.parse import SplitResult, urlsplit

from ._cancellation import pause, raise_if_cancelled
from ._events import apply_event, read_events
from ._fork import PerProcess
from ._methods import Methods
from ._pool import Pool
from ._routes import Params, expand_route, matches_request, without_none
from ._schema import BatchResult, Consistency, Page, Receipt
from ._token import TokenSource
from ._types import LeaderboardError, LiveList, Score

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

_ENCODER = json.JSONEncoder(allow_nan=False, ensure_ascii=False)
_INDEX = re.compile(r"[0-9]{1,19}")

_T = TypeVar("_T")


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
    # After a stream has had a trusted certificate, an untrusted one may pass, as a captive portal does.
    waits_for_trust: bool = False

    @property
    def is_keyed(self) -> bool:
        """Requests for operators ignore keys."""
        return self.key is not None and not self.target.startswith(("/v1/cluster", "/v1/snapshots"))


class Leaderboard(Methods):
    """A client for balancers or nodes of one cluster. Threads may share it.

    `token` is an API key or player token, or a function that fetches one: it runs in a thread of its own,
    and is called again when the service refuses its result. `allow_plaintext` lets an API key go over
    `http://` to another machine. In seconds, `timeout` limits a call with that function and all retries, and
    `attempt_timeout` each wait for the network; after `silence_timeout`, a silent stream reconnects.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        token: str | Callable[[], str] | None = None,
        allow_plaintext: bool = False,
        timeout: float = 30,
        attempt_timeout: float = 10,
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
        self._index_lock = PerProcess(threading.Lock)
        # The index that a `session` read must reflect. Unlike `_index`, it never falls.
        self._session_index = 0
        self._index: int | None = None
        self._index_seen_at = 0.0
        exposes_key = not allow_plaintext and any(map(_is_plaintext_network, self._endpoints))
        self._tokens = TokenSource(token, timeout, exposes_key)
        self._timeout = timeout
        self._attempt_timeout = attempt_timeout
        self._silence_timeout = silence_timeout
        uses_tls = any(url.scheme == "https" for url in self._endpoints)
        self._pool = Pool(ssl_context or (ssl.create_default_context() if uses_tls else None))

    def __enter__(self) -> "Leaderboard":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the idle connections. A later call opens a new connection."""
        self._pool.close()

    def submit(
        self,
        board: str,
        player: str,
        score: int,
        *,
        metadata: object = None,
        season: str | None = None,
        season_ranks: bool = False,
        all_time_only: bool = False,
        if_match: str | None = None,
        key: str | None = None,
        since: int | None = None,
    ) -> Receipt:
        """Submits a score, which counts at most once.

        With `season_ranks`, the receipt also has the ranks in the open seasons. With `all_time_only`, the
        score counts in no season. `key` and `since` of an error repeat a write whose outcome is unknown.
        """
        flags = {"season_ranks": season_ranks or None, "all_time_only": all_time_only or None}
        optional = without_none({"metadata": metadata, "season": season, **flags})
        body = {"player": player, "score": score, **optional}
        answer = self.request(
            "POST", "/v1/boards/{board}/scores", {"board": board}, body, key, since, if_match=if_match
        )
        return cast(Receipt, answer)

    def submit_many(
        self,
        board: str,
        scores: Iterable[Score | Mapping[str, object]],
        *,
        season: str | None = None,
        season_ranks: bool = False,
        all_time_only: bool = False,
        if_match: str | None = None,
        key: str | None = None,
        since: int | None = None,
    ) -> list[BatchResult | Any]:  # With `Any`, it also passes as a list of plain dicts.
        """Submits up to 1,000 scores. Each gets a receipt or an `error`, in the same order.

        Any mapping is accepted, but a type checker checks only `Score(player=…, score=…)`.
        Read a result with `result["score"]`, or with `result.get(name)` if the name is a variable.
        To have a result's error code checked, annotate it as `ErrorCode`.
        """
        flags = {"season_ranks": season_ranks or None, "all_time_only": all_time_only or None}
        optional = without_none({"season": season, **flags})
        body = {"scores": [dict(score) for score in scores], **optional}
        answer = self.request(
            "POST", "/v1/boards/{board}/scores", {"board": board}, body, key, since, if_match=if_match
        )
        return list(answer["results"])

    def pages(
        self,
        board: str,
        *,
        n: int | None = None,
        season: str | None = None,
        cursor: str | None = None,
        consistency: Consistency | None = None,
        min_index: int | None = None,
    ) -> Generator[Page, None, None]:
        """Yields a whole ranking, in pages of `n` rows. With a page's `next` as `cursor`, those after it."""
        while True:
            page = self.top(
                board, n=n, season=season, cursor=cursor, consistency=consistency, min_index=min_index
            )
            # By the season's name, because an alias may move on.
            cursor, season = page["next"], page["season"]
            yield page
            if cursor is None:
                return

    def request(
        self,
        method: str,
        route: str,
        params: Params | None = None,
        body: object = None,
        key: str | None = None,
        since: int | None = None,
        *,
        consistency: Consistency | None = None,
        min_index: int | None = None,
        if_match: str | None = None,
        if_none_match: str | None = None,
        with_etag: bool = False,
    ) -> Any:
        """Calls any route of `docs/interface.md` that takes and returns JSON.

        `params` fill a route such as `/v1/bans/{player}`; the others go into the query. `with_etag` adds
        the field `etag` to the answer. The answer is None if a read still has the tag in `if_none_match`.
        """
        method = method.upper()
        is_write = method != "GET" and not route.endswith(":batchGet")
        query = {**(params or {})}

        if consistency is not None:
            if query.get("consistency") is not None:
                raise ValueError("Give `consistency` only once.")
            query["consistency"] = consistency
        if key is not None and not is_write:
            raise ValueError("Only a write takes a `key`.")
        if key is not None and not re.fullmatch(r"[ -~]{1,128}", key):
            raise ValueError("A key is 1 to 128 printable ASCII characters.")
        if since is not None and (key is None or type(since) is not int or since < 0):
            raise ValueError("`since` is the log index of an error, and needs its `key`.")

        request = _Request(method, expand_route(route, query), {})
        if query.get("consistency") == "session":
            min_index = max(min_index or 0, self._session_index)
        if min_index is not None:
            request.headers["Raft-Min-Index"] = f"{min_index};seen"
        for name, etag in (("If-Match", if_match), ("If-None-Match", if_none_match)):
            if etag is not None:
                request.headers[name] = _strong_etag(etag)
        if body is not None:
            request.headers["Content-Type"] = "application/json"
            request.body = _ENCODER.encode(body).encode()
        if is_write:
            request.key = request.headers["Idempotency-Key"] = key or secrets.token_hex(16)
            # The caller may have used its own key before.
            request.is_in_doubt = key is not None
            request.since, request.may_move_since = since, since is None and request.is_keyed

        def read(response: HTTPResponse) -> Any:
            with response:
                answer = _parse_json(response.read())
            if response.status == 304:
                return None
            if answer is None:
                raise _unexpected(response)
            if not matches_request(answer, route, params or {}, body):
                advice = "A proxy must pass on path and query unchanged."
                detail = f"The answer is about another board or player. {advice}"
                raise LeaderboardError("unexpected_response", detail, "unknown", "never")
            if request.is_in_doubt and response.headers["Idempotency-Recorded"] == "false":
                detail = f"All scores were refused this time: {answer}"
                raise LeaderboardError("unexpected_response", detail, retry="never")
            return {**answer, "etag": response.headers["ETag"]} if with_etag else answer

        deadline = time.monotonic() + self._timeout
        if request.may_move_since:
            self._refresh_old_index()
        return self._retry(request, deadline, read)

    def follow(
        self, board: str, *, n: int | None = None, season: str | None = None, metadata: bool = False
    ) -> Generator[LiveList, None, None]:
        """Yields the first `n` rows whenever they change, until the generator is closed.

        Once it has a list, it reconnects without a time limit. It raises only if it is refused for good.
        """
        params: Params = {"board": board, "n": n, "season": season, "metadata": metadata or None}
        request = _Request("GET", expand_route("/v1/boards/{board}/stream", params), {})
        deadline = time.monotonic() + self._timeout
        current: LiveList | None = None
        failures = 0
        while True:
            with self._retry(request, deadline, _check_stream, self._silence_timeout) as response:
                endpoint = self._current
                # An idle node may have no event for a resumed stream, but always a snapshot for a new one.
                request.headers.pop("Last-Event-ID", None)
                for event, data in read_events(response):
                    raise_if_cancelled()
                    # A node without a leader may be cut off from the others, which go on.
                    if event == "bookmark" and data["leader"] is None:
                        break
                    if (changed := apply_event(current, event, data)) is None:
                        continue
                    self._record_index(changed["index"], response.headers)
                    is_news = event != "bookmark" or not (current and current["live"])
                    current, deadline, failures = changed, math.inf, 0
                    request.waits_for_trust = True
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
            pause(_backoff(failures))

    def _retry(
        self,
        request: _Request,
        deadline: float,
        read: Callable[[HTTPResponse], _T],
        body_timeout: float | None = None,
    ) -> _T:
        """Sends a request until it succeeds, is refused for good, trusts no endpoint, or the time is over."""
        was_unauthorized = False
        failures = renewals = 0
        # By the wall clock, which also runs while the device sleeps.
        doubt_since = time.time()
        # The endpoints of the latest attempts in a row that have met an untrusted certificate.
        untrusted: set[int] = set()
        while True:
            if not request.is_in_doubt:
                doubt_since = time.time()
            if request.may_move_since:
                request.since = self._index
            endpoint = self._endpoint_except(untrusted)
            try:
                return self._attempt(self._endpoints[endpoint], request, deadline, read, body_timeout)
            except LeaderboardError as error:
                headers = error.headers or HTTPMessage()
                may_renew = renewals < _RENEWALS_MAX and time.monotonic() + _ATTEMPT_MIN <= deadline
                # The index has expired, and no copy has counted.
                if request.may_move_since and may_renew and "Idempotency-Since" in headers:
                    renewals += 1
                    continue
                # Also if this call ends here, so that the next one does not wait for the same endpoint.
                # But each endpoint has its own rate limit, which a client should not evade.
                if (error.retry != "never" or error.outcome == "unknown") and error.status != 429:
                    self._fail_over(endpoint)

                # Waiting mends no wrong set-up. But any other failure may pass, so the count begins again.
                if error.code == "untrusted_certificate" and not request.waits_for_trust:
                    untrusted.add(endpoint)
                else:
                    untrusted.clear()
                if len(untrusted) == len(self._endpoints):
                    error.retry = "never"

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
                refreshes = error.status == 401 and self._tokens.can_renew and not was_unauthorized
                was_unauthorized = error.status == 401
                wait = 0 if untrusted else _retry_after(headers) + _backoff(failures)
                is_late = time.monotonic() + wait + _ATTEMPT_MIN > deadline
                if is_late or (error.retry == "never" and not refreshes):
                    raise
                pause(wait)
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
        token = None if request.is_anonymous else self._tokens.get(deadline)
        limit = max(0.001, min(self._attempt_timeout, deadline - time.monotonic()))
        timeout_ms = max(1, min(60_000, int(limit * _SERVICE_SHARE * 1000)))
        headers = {**request.headers, "Request-Timeout": f"{timeout_ms}ms"}
        if request.since is not None:
            headers["Idempotency-Since"] = str(request.since)
        if token is not None:
            headers["Authorization"] = f"Bearer {token}"
        is_stream = body_timeout is not None
        # A kept connection may break just now, so it serves only requests that can be repeated.
        connection = self._pool.take(
            url, limit, may_reuse=not is_stream and (request.key is None or request.is_keyed)
        )
        is_reusable = False
        outcome: Literal["not_applied", "unknown"] = "not_applied"
        try:
            if connection.sock is None:
                connection.connect()
            raise_if_cancelled()  # A call that was cancelled meanwhile sends nothing.
            outcome = "unknown"
            connection.request(request.method, url.path + request.target, request.body, headers)
            socket = connection.sock
            response = connection.getresponse()
            self._record_answer(response.headers)
            if 200 <= response.status < 300 or (response.status == 304 and "If-None-Match" in headers):
                if is_stream:
                    socket.settimeout(body_timeout)
                result = read(response)
                is_reusable = not is_stream
                return result
            with response:
                problem = _parse_json(response.read())
            is_reusable = True
        except ssl.SSLCertVerificationError as cause:
            raise _untrusted(url, cause) from cause
        except (OSError, HTTPException) as cause:
            # The other kept connections may be dead too, and each would cost an attempt.
            self._pool.close()
            detail = f"{url.netloc} did not answer ({cause!r})."
            raise LeaderboardError("no_answer", detail, outcome) from cause
        finally:
            if connection.sock and is_reusable:
                self._pool.keep(url, connection)
            elif connection.sock:
                # Closing the connection would end a stream. The socket stays open for its response.
                connection.sock.close()
        if response.status == 401:
            self._tokens.discard(token)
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
            with self._index_lock.get():
                self._session_index = max(index, self._session_index)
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
            self._attempt(self._endpoints[endpoint], request, deadline, HTTPResponse.read, None)
        except LeaderboardError as error:
            # There, the write would probably end in doubt, with the old index.
            if error.code in ("no_answer", "untrusted_certificate"):
                self._fail_over(endpoint)

    def _endpoint_except(self, excluded: set[int]) -> int:
        """The current endpoint, or the next that is not excluded. Other threads move the current one too."""
        endpoint = self._current
        while endpoint in excluded:
            endpoint = (endpoint + 1) % len(self._endpoints)
        return endpoint

    def _fail_over(self, failed: int) -> None:
        # Another thread may have left this endpoint already.
        if self._current == failed:
            self._current = (failed + 1) % len(self._endpoints)


def _parse_endpoint(endpoint: str) -> SplitResult:
    # The parser's errors quote parts of the URL, which may have a password.
    with suppress(ValueError):
        url = urlsplit(endpoint.rstrip("/"))
        if re.fullmatch(r"(?ai)https?://[\w.:\[\]-]+(/[\w./%~-]*)?", endpoint) and url.port != 0:
            return url
    raise ValueError("An endpoint is a URL such as http://localhost:8080.")


def _is_plaintext_network(url: SplitResult) -> bool:
    try:
        is_loopback = ip_address(url.hostname or "").is_loopback
    except ValueError:
        is_loopback = url.hostname == "localhost"
    return url.scheme == "http" and not is_loopback


def _strong_etag(etag: str) -> str:
    """The entity tag as the service has sent it.

    All its tags are strong, and a weak one never matches `If-Match`. But a proxy that compresses an answer
    marks its tag as weak, with `W/`.
    """
    return re.sub(r"(^|, *)W/", r"\1", etag)


def _parse_index(text: str | None) -> int | None:
    return int(text) if text and _INDEX.fullmatch(text) else None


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


def _untrusted(url: SplitResult, cause: ssl.SSLCertVerificationError) -> LeaderboardError:
    detail = (
        f"The certificate of {url.netloc} is not trusted ({cause}). It must be current, name this host, and "
        "come from a trusted authority. To trust your own, set SSL_CERT_FILE=ca.pem, or pass "
        '`ssl_context=ssl.create_default_context(cafile="ca.pem")`.'
    )
    # The handshake comes before the request, so nothing was sent.
    return LeaderboardError("untrusted_certificate", detail, "not_applied")


def _check_stream(response: HTTPResponse) -> HTTPResponse:
    if response.headers.get_content_type() != "text/event-stream":
        raise _unexpected(response)
    return response


def _retry_after(headers: HTTPMessage) -> int:
    seconds = headers.get("Retry-After", "")
    return int(seconds) if seconds.isdecimal() else 0


def _backoff(failures: int) -> float:
    """Exponential backoff with full jitter."""
    return random.uniform(0, min(_BACKOFF_MAX, _BACKOFF_FIRST * 2.0 ** min(failures, 30)))
