"""Hooks for Schemathesis: rules for requests that OpenAPI cannot express, and a check of the response headers."""

import uuid

import schemathesis
from schemathesis.core.failures import AcceptedNegativeData, Failure
from schemathesis.openapi.checks import UndefinedContentType

# Headers that need no description: those of any HTTP server, and those for browsers.
PLAIN = {
    "accept-patch",
    "allow",
    "cache-control",
    "connection",
    "content-disposition",
    "content-length",
    "content-security-policy",
    "content-type",
    "cross-origin-opener-policy",
    "date",
    "referrer-policy",
    "set-cookie",
    "transfer-encoding",
    "vary",
    "x-accel-buffering",
    "x-content-type-options",
}


@schemathesis.check
def no_undocumented_header(ctx, response, case):
    """Fails if a response has a header that the document does not list for its status."""
    described = case.operation.responses.find_by_status_code(response.status_code)
    if described is None:
        return
    names = {name.lower() for name, _ in described.headers.items()}
    unknown = {name.lower() for name in response.headers} - names - PLAIN
    assert not unknown, f"headers that are not documented: {', '.join(sorted(unknown))}"


@schemathesis.hook
def filter_failure(
    ctx: schemathesis.HookContext, failure: Failure, case: schemathesis.Case, response: schemathesis.Response
) -> bool:
    """Keeps all failures, except where the service is right."""
    if isinstance(failure, UndefinedContentType) and case.operation.label == "GET /v1/boards/{board}/export":
        # The document has only the default type, because generated clients parse all responses as the first one.
        return case.query.get("format", "csv") == "csv"
    if not isinstance(failure, AcceptedNegativeData):
        return True
    if "in header" in failure.message and str(case.headers.get("Last-Event-ID")).isdecimal():
        # Schemathesis validates this number after it has turned it into text.
        return False
    if case.operation.label == "POST /v1/boards/{board}/scores":
        # Each score of a batch is refused in its own result.
        return not any("error" in result for result in response.json().get("results", []))
    return True


def without_points(value):
    """Turns `10.0` into `10`: both are integers for a schema, but the service accepts only the second."""
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, list):
        return [without_points(item) for item in value]
    if isinstance(value, dict):
        return {name: without_points(member) for name, member in value.items()}
    return value


def with_one_change(ranking: dict[str, object]) -> dict[str, object]:
    """Each ranking of a correction has exactly one of `score`, `subtract` and `remove`."""
    change = next(({name: ranking[name]} for name in ("score", "subtract") if name in ranking), {"remove": True})
    return {name: ranking[name] for name in ("season", "etag") if name in ranking} | change


@schemathesis.hook
def before_call(ctx, case, kwargs):
    """Corrects parameters that are valid alone, but not in combination."""
    if not case.meta or not case.meta.generation.mode.is_positive:
        return
    case.body = without_points(case.body)
    query, headers = case.query or {}, case.headers or {}
    if case.method == "GET":
        # A generated cursor is never valid, and `limit` is only for pages, not for a single player.
        query.pop("cursor", None)
        if "player" in query:
            query.pop("limit", None)
    if "prefix" in query:
        # Standings are of the boards with a prefix, or of listed ones.
        query.pop("board", None)
    if query.get("format") in ("json", "jsonl"):
        # It is only for tables.
        query.pop("spreadsheet", None)
    body = case.body if isinstance(case.body, dict) else {}
    if "if_score" in body:
        # A write has only one condition.
        headers.pop("If-Match", None)
        headers.pop("If-None-Match", None)
    for fields in (body, query):
        if "season" in fields:
            # These exclude each other.
            fields.pop("all_time_only", None)
    if "rankings" in body:
        # A correction names each season once.
        body["rankings"] = list({it["season"]: with_one_change(it) for it in body["rankings"]}.values())
    if str(query.get("changes")).lower() == "true":
        # Only a dry run compares, and it lists the refused rows.
        query["dry_run"] = "true"
        query.pop("strict", None)
    if body.get("step", "begin") != "begin":
        # The later steps of a restore name its beginning.
        body.setdefault("id", 1)
    if "Idempotency-Key" in headers:
        # Each request needs a new key.
        headers["Idempotency-Key"] = str(uuid.uuid4())
