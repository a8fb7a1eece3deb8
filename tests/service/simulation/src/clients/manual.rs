//! Checks each answer alone against the manual: its headers, and whether its refusal is allowed.

use bytes::Bytes;
use http::{HeaderMap, Method, Response, StatusCode};
use serde_json::Value;

const ERRORS: &str = include_str!("../../../../../docs/errors.md");

/// Returns the rule that the answer breaks. `body` is its JSON.
pub(super) fn broken_rule(
    (method, request): (&Method, &HeaderMap),
    response: &Response<Bytes>,
    body: &Value,
) -> Option<&'static str> {
    let asked = |name| request.get(name).and_then(|it| it.to_str().ok());
    let told = |name| response.headers().get(name).and_then(|it| it.to_str().ok());
    let index = |text: Option<&str>| text?.parse::<u64>().ok();
    let (status, code) = (response.status(), body["code"].as_str().unwrap_or_default());
    let is_refusal = status.is_client_error() || status.is_server_error();
    let levels: &[&str] = match (asked("consistency"), asked("raft-min-index")) {
        (None | Some("linearizable"), _) => &["linearizable"],
        (Some("leader"), _) => &["leader", "linearizable"],
        (_, None) => &["stale"],
        (_, Some(least)) if least.ends_with(";seen") => &["session", "linearizable"],
        _ => &["session"],
    };
    let has_key = asked("idempotency-key").or(told("idempotency-key")).is_some();
    let blames_keys = body["detail"].as_str().is_some_and(|it| it.contains("idempotency keys"));
    let rules = [
        ("X-Request-Id is that of the request", told("x-request-id") == asked("x-request-id")),
        (
            "Consistency is a level that the request allows",
            is_refusal
                || method != Method::GET
                || told("consistency").is_some_and(|it| levels.contains(&it)),
        ),
        (
            "304 has the ETag of If-None-Match",
            status != StatusCode::NOT_MODIFIED || told("etag") == asked("if-none-match"),
        ),
        (
            "only a write without a key is given one",
            told("idempotency-key").is_none()
                || method != Method::GET && asked("idempotency-key").is_none(),
        ),
        (
            "only a write with a key is replayed or recorded",
            has_key
                || told("idempotency-replayed").is_none()
                    && told("idempotency-recorded") != Some("true"),
        ),
        (
            "only an expired key gets an Idempotency-Since, and a later one",
            told("idempotency-since").is_none()
                || code == "idempotency_key_expired"
                    && index(told("idempotency-since")) > index(asked("idempotency-since")),
        ),
        (
            "503 has Retry-After",
            status != StatusCode::SERVICE_UNAVAILABLE || told("retry-after").is_some(),
        ),
        ("an error is as docs/errors.md describes it", !is_refusal || is_documented(status, body)),
        (
            "a read has no unknown outcome, and needs no room",
            method != Method::GET || body["outcome"] != "unknown" && !code.ends_with("_full"),
        ),
        (
            "only idempotency keys leave no memory for a deletion",
            method != Method::DELETE || code != "memory_full" || blames_keys,
        ),
    ];
    rules.into_iter().find_map(|(rule, holds)| (!holds).then_some(rule))
}

/// Whether the first line of the code's section has this status, outcome and advice. If it names
/// two outcomes, the advice depends on the case.
fn is_documented(status: StatusCode, problem: &Value) -> bool {
    let field = |name: &str| problem[name].as_str().unwrap_or("none");
    let Some((_, section)) = ERRORS.split_once(&format!("### {}\n\n", field("code"))) else {
        return false;
    };
    let line = section.lines().next().unwrap_or_default();
    let names = |name| line.contains(&format!("`{}`", field(name)));
    line.starts_with(status.as_str())
        && names("outcome")
        && (names("retry") || !line.contains("retry"))
}
