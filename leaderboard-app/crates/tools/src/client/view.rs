//! Answers of nodes: their view of the cluster, and their refusals.

use http::StatusCode;
use leaderboard_app_http::protection::Scope;
pub(crate) use leaderboard_app_ops::health::view::{ClusterView, MemberView};
use serde_json::Value;

use crate::output::escape::sanitize;

/// The code of a refusal that stands for a stranger's answer. No node has it.
const NOT_A_NODE: &str = "not_a_node";

/// Why something was refused (RFC 9457).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) code: String,
    pub(crate) title: String,
    pub(crate) detail: String,
    /// Nothing was done, and the same request may succeed later.
    pub(crate) may_try_again: bool,
    /// The same request must not be sent again.
    pub(crate) is_final: bool,
    /// The request may have been carried out.
    pub(crate) unknown: bool,
    /// This copy has had no effect, and the answer has an `Idempotency-Since` for another.
    pub(crate) offers_renewal: bool,
    /// The least scope of a key that would be allowed.
    pub(crate) missing_scope: Option<Scope>,
}

impl Refusal {
    /// A stranger's error, which may pass. `unknown`: the request may have changed something.
    pub(crate) fn from_stranger(status: StatusCode, detail: String, unknown: bool) -> Self {
        Self {
            code: NOT_A_NODE.to_owned(),
            detail,
            may_try_again: !unknown,
            unknown,
            ..Self::from_response(status, &Value::Null)
        }
    }

    /// The refusal of a first probe in plaintext. The request itself was not sent.
    pub(crate) fn tls_required() -> Self {
        Self {
            code: "tls_required".to_owned(),
            detail: "The request was not sent: use https:// instead of http://.".to_owned(),
            is_final: true,
            ..Self::from_response(StatusCode::BAD_REQUEST, &Value::Null)
        }
    }

    pub(crate) fn is_from_stranger(&self) -> bool {
        self.code == NOT_A_NODE
    }

    /// Parses an unsuccessful response.
    pub(crate) fn from_response(status: StatusCode, body: &Value) -> Self {
        let text = |name: &str| body.get(name).and_then(Value::as_str);
        let detail = match text("detail") {
            Some(detail) => sanitize(detail),
            None => format!("the answer is {status}"),
        };
        let unknown = match text("outcome") {
            Some(outcome) => outcome != "not_applied",
            // The response is no problem document.
            None => status.is_server_error(),
        };
        Self {
            status,
            code: text("code").map_or_default(sanitize),
            title: text("title").map_or_default(sanitize),
            detail,
            may_try_again: !unknown && text("retry") == Some("safe"),
            is_final: text("retry") == Some("never"),
            unknown,
            offers_renewal: false,
            missing_scope: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bidi_and_control_characters_are_replaced() {
        assert_eq!(sanitize("a\u{202e}b\u{1b}[2J\u{2066}"), "a\u{fffd}b\u{fffd}[2J\u{fffd}");
        assert_eq!(sanitize("José, 李雷, 👩\u{200d}🚀"), "José, 李雷, 👩\u{200d}🚀");
    }

    #[test]
    fn refusal_parses_outcome_and_retry_advice() {
        let of = |status, body: Value| {
            Refusal::from_response(StatusCode::from_u16(status).unwrap(), &body)
        };
        let refusal = of(
            503,
            json!({ "code": "no_leader", "detail": "No\u{1b}[2J", "outcome": "not_applied",
                    "retry": "safe" }),
        );
        assert!(refusal.may_try_again && !refusal.unknown);
        assert_eq!((&*refusal.code, &*refusal.detail), ("no_leader", "No\u{fffd}[2J"));
        let refusal = of(504, json!({ "outcome": "unknown", "retry": "never" }));
        assert!(!refusal.may_try_again && refusal.unknown);
        assert_eq!(refusal.detail, "the answer is 504 Gateway Timeout");
        assert!(of(502, Value::Null).unknown && !of(404, Value::Null).unknown);
    }
}
