"""Hooks for Schemathesis: rules for requests that OpenAPI cannot express, and a check of the response headers."""

import uuid

import schemathesis

# Headers that need no description: those of any HTTP server, and those for browsers.
PLAIN = {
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


def without_points(value):
    """Turns `10.0` into `10`: both are integers for a schema, but the service accepts only the second."""
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, list):
        return [without_points(item) for item in value]
    if isinstance(value, dict):
        return {name: without_points(member) for name, member in value.items()}
    return value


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
    if "consistency" in query:
        # The header is the same parameter.
        headers.pop("Consistency", None)
    if "Idempotency-Key" in headers:
        # Each request needs a new key.
        headers["Idempotency-Key"] = str(uuid.uuid4())
