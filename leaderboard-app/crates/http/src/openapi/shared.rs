//! Parts that many operations share: names, parameters and headers.

use serde_json::{Value, json};

/// The longest name that the description allows.
pub const NAME_BYTES_MAX: usize = 64;

/// The schema of all names.
pub const NAME: &str = "Name";

pub(super) const INTRODUCTION: &str = "\
A leaderboard that is replicated with Raft. Every node and the balancer answer all requests.\n\n\
**Reads** are linearizable by default; you can ask for [less](/docs/freshness.md). \
**Writes** are answered when a majority of the nodes has them on disk, and repetitions with the same `Idempotency-Key` count once. **Errors** are `application/problem+json` with a stable `code` \
([all of them](/docs/errors.md)).";

/// A name has 1 to 64 bytes of UTF-8, but a schema can only count characters.
pub fn name_schema() -> Value {
    let description = format!(
        "1 to {NAME_BYTES_MAX} bytes of UTF-8 without control characters (U+0000 to U+001F, U+007F to U+009F)."
    );
    json!({
        "type": "string",
        "minLength": 1,
        "maxLength": NAME_BYTES_MAX,
        "pattern": r"^[^\x00-\x1f\x7f-\x9f]+$",
        "description": description,
        "examples": ["alice"],
    })
}

/// A path segment.
pub(super) fn path_parameter(name: &str) -> Value {
    let (schema, description, example) = match name {
        "member" => {
            let id = json!({ "type": "string", "pattern": "^[1-9][0-9]{0,17}$" });
            (id, "The id of the node.", "4")
        }
        "player" => {
            let schema = json!({ "$ref": format!("#/components/schemas/{NAME}") });
            let description = "Percent-encoded, so that it may have a slash, as %2F. Browsers \
                               cannot send `.` and `..`: write `-`, and `?player=..` behind it.";
            (schema, description, "alice")
        }
        _ => {
            let schema = json!({ "$ref": format!("#/components/schemas/{NAME}") });
            let example = if name == "season" { "spring" } else { "sprint" };
            (schema, "Percent-encoded, so that it may have a slash, as %2F.", example)
        }
    };
    json!({
        "name": name, "in": "path", "required": true, "description": description, "schema": schema,
        "example": example,
    })
}

fn parameter(name: &str, place: &str, description: &str, schema: &Value) -> Value {
    json!({ "name": name, "in": place, "description": description, "schema": schema })
}

pub(super) fn parameters() -> Value {
    let level = json!({ "type": "string", "enum": ["linearizable", "leader", "session", "stale"] });
    json!({
        // The header is no parameter of its own, because generated clients would give both one name.
        "consistency": parameter(
            "consistency", "query",
            "How recent the data must be; default `linearizable`. The header `Consistency` does the same.",
            &level,
        ),
        "Raft-Min-Index": parameter(
            "Raft-Min-Index", "header",
            "The answer must reflect at least this log index: `Raft-Index` of an earlier answer.",
            &json!({ "type": "string", "pattern": "^[0-9]{1,15}(;seen)?$" }),
        ),
        "If-None-Match": parameter(
            "If-None-Match", "header", "`ETag` of an earlier answer: 304 if nothing has changed.",
            &json!({ "type": "string" }),
        ),
        "If-Match": parameter(
            "If-Match", "header",
            "`ETag` of an earlier answer: 412 if the board has changed since. `*`: 412 if there is none, or in a PUT for a player. \
             A ban, a hiding, a display name, a score and a seal also take their own tag from a profile or a review.",
            &json!({ "type": "string" }),
        ),
        "Request-Timeout": parameter(
            "Request-Timeout", "header",
            "How long the request may take, from 1ms to 60s.",
            &json!({ "type": "string", "pattern": "^([1-9][0-9]{0,3}ms|[1-9]s|[1-5][0-9]s|60s)$", "examples": ["800ms"] }),
        ),
        "Idempotency-Key": parameter(
            "Idempotency-Key", "header",
            "Repetitions with the same key count once and get the same answer, while the key is kept.",
            &json!({ "type": "string", "pattern": "^[!-~]{1,128}$" }),
        ),
        "Idempotency-Since": parameter(
            "Idempotency-Since", "header",
            "A `Raft-Index` that you saw before you first sent this key. With it, no copy counts after the key was dropped.",
            &json!({ "type": "string", "pattern": "^[0-9]{1,18}$" }),
        ),
    })
}

/// How clients send an API key.
pub(super) fn security_scheme() -> Value {
    let description = "An API key, a player token or the local admin key, where one is required ([details](/docs/protection.md)).";
    json!({ "type": "http", "scheme": "bearer", "description": description })
}

pub(super) fn headers() -> Value {
    let header =
        |description: &str, schema: Value| json!({ "description": description, "schema": schema });
    let integer = || json!({ "type": "integer", "minimum": 0 });
    json!({
        "Raft-Index": header("The log index that the answer reflects.", integer()),
        "Raft-Term": header("The term of that entry.", integer()),
        "Raft-Cluster": header("The id of the cluster, if it is known.", json!({ "type": "string" })),
        "Raft-Directories": header("The ids of the members' data directories, with commas between.", json!({ "type": "string" })),
        "Export-Rows": header("The number of rows. A file with fewer was cut off.", integer()),
        "Raft-Node": header("Who answered.", integer()),
        "Raft-Leader": header("The leader, if it is known.", integer()),
        "Consistency": header("The level that was used.", json!({ "type": "string" })),
        "ETag": header("Changes with every change of the board.", json!({ "type": "string" })),
        "X-Request-Id": header("The request's id in the logs.", json!({ "type": "string" })),
        "Link": header("The next page, as `<…>; rel=\"next\"`, relative to this one.", json!({ "type": "string" })),
        "Retry-After": header("Seconds to wait.", integer()),
        "Idempotency-Key": header(
            "The key that the balancer added to the request.", json!({ "type": "string" }),
        ),
        "Idempotency-Since": header(
            "With `idempotency_key_expired`: the value for another attempt, if you sent no other copy.", json!({ "type": "integer" }),
        ),
        "Idempotency-Recorded": header(
            "`true` if the refusal holds for every request with this key. `false` with status 200 if all scores were refused, and nothing was recorded.", json!({ "type": "string" }),
        ),
        "Idempotency-Replayed": header(
            "`true` if an earlier request with the same key decided it.", json!({ "type": "string" }),
        ),
    })
}
