//! Answers of nodes: their view of the cluster, and their refusals.

use http::StatusCode;
use leaderboard_app_http::build_info::Build;
use leaderboard_app_http::model::Scope;
use serde::Deserialize;
use serde_json::Value;

use crate::output::escape::sanitize;

/// `GET /v1/cluster`, as far as it is shown. Other fields are ignored.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct ClusterView {
    pub(crate) cluster: String,
    pub(crate) node: u64,
    pub(crate) role: String,
    pub(crate) leader: Option<u64>,
    pub(crate) term: u64,
    pub(crate) members: Vec<MemberView>,
    pub(crate) last_index: u64,
    pub(crate) commit_index: u64,
    pub(crate) applied_index: u64,
    pub(crate) snapshot_index: u64,
    pub(crate) digest: String,
    /// How its state differs from the leader's, if it does.
    #[serde(default)]
    pub(crate) diverged: Option<Value>,
    // Older versions do not send these fields.
    #[serde(default)]
    pub(crate) cluster_id: Option<String>,
    /// The view came through a balancer that is not sure of its cluster.
    #[serde(skip)]
    pub(crate) is_unconfirmed: bool,
    /// The log does not name the data directories of all voters yet.
    #[serde(default)]
    pub(crate) bootstrapping: bool,
    /// Why the node waits to be added, if it does.
    #[serde(default)]
    pub(crate) joining: Option<String>,
    /// Why the node makes no progress, if it does not.
    #[serde(default)]
    pub(crate) stall: Option<String>,
    #[serde(default)]
    pub(crate) build: Option<Build>,
    #[serde(default)]
    pub(crate) incarnation: String,
    #[serde(default)]
    pub(crate) command_version: Option<u8>,
    #[serde(default)]
    pub(crate) outdated_members: Vec<u64>,
    #[serde(default)]
    pub(crate) memory: Option<MemoryView>,
    #[serde(default)]
    pub(crate) links: Vec<LinkView>,
    #[serde(default)]
    pub(crate) log: Option<LogView>,
    #[serde(default)]
    pub(crate) disk: Option<DiskView>,
    #[serde(default)]
    pub(crate) boards_ahead_seconds: u64,
    #[serde(default)]
    pub(crate) backup_age_seconds: Option<u64>,
}

/// The connection of a node to another one.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct LinkView {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) connected: bool,
    #[serde(default)]
    pub(crate) error: Option<String>,
    #[serde(default)]
    pub(crate) stalled: bool,
    #[serde(default)]
    pub(crate) clock_ahead_seconds: Option<i64>,
}

/// The log on the disk of a node.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct LogView {
    pub(crate) space: String,
    #[serde(default)]
    pub(crate) limping: bool,
    #[serde(default)]
    pub(crate) damages: u64,
    #[serde(default)]
    pub(crate) missing: Option<MissingView>,
}

/// A log whose files were deleted, moved or replaced.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct MissingView {
    pub(crate) file: String,
    pub(crate) last_term: u64,
    pub(crate) last_index: u64,
}

/// The file system that contains the log.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct DiskView {
    pub(crate) free_bytes: u64,
    pub(crate) total_bytes: u64,
}

/// The memory of a node.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct MemoryView {
    pub(crate) full: bool,
    /// The node whose limit applies.
    #[serde(default)]
    pub(crate) limiting_node: Option<u64>,
}

/// A member, as a node sees it.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct MemberView {
    pub(crate) id: u64,
    pub(crate) raft: Option<String>,
    pub(crate) http: Option<String>,
    pub(crate) kind: String,
    pub(crate) match_index: Option<u64>,
    pub(crate) lag_entries: Option<u64>,
    pub(crate) healthy: bool,
}

impl ClusterView {
    pub(crate) fn is_leader(&self) -> bool {
        self.role == "leader"
    }

    pub(crate) fn missing_log(&self) -> Option<&MissingView> {
        self.log.as_ref()?.missing.as_ref()
    }

    /// Whether both nodes know the ids of their clusters, and these differ.
    pub(crate) fn cluster_id_differs(&self, other: &Self) -> bool {
        self.cluster_id.as_ref().zip(other.cluster_id.as_ref()).is_some_and(|(one, two)| one != two)
    }

    /// Whether neither the name nor the id tells the clusters of both nodes apart.
    pub(crate) fn may_be_in_cluster_of(&self, other: &Self) -> bool {
        self.cluster == other.cluster && !self.cluster_id_differs(other)
    }

    pub(crate) fn member(&self, id: u64) -> Option<&MemberView> {
        self.members.iter().find(|member| member.id == id)
    }
}

impl MemberView {
    pub(crate) fn is_voter(&self) -> bool {
        self.kind == "voter"
    }
}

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
    /// Parses an unsuccessful response, whatever server has sent it.
    pub(crate) fn from_response(status: StatusCode, body: &Value) -> Self {
        let text = |name: &str| body.get(name).and_then(Value::as_str);
        let detail = match text("detail") {
            Some(detail) => sanitize(detail),
            None => format!("the answer is {status}"),
        };
        let unknown = match text("outcome") {
            Some(outcome) => outcome != "not_applied",
            // The response is from neither a node nor a balancer.
            None => status.is_server_error(),
        };
        Self {
            status,
            code: text("code").map(sanitize).unwrap_or_default(),
            title: text("title").map(sanitize).unwrap_or_default(),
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
