//! What a node says about the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::build_info::Build;
use crate::escape::sanitize;

/// `GET /v1/cluster`, as far as it is shown. Other fields are ignored.
#[derive(Clone, Debug, Deserialize)]
pub struct ClusterView {
    pub cluster: String,
    pub node: u64,
    pub role: String,
    pub leader: Option<u64>,
    pub term: u64,
    pub members: Vec<MemberView>,
    pub last_index: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    pub snapshot_index: u64,
    pub digest: String,
    /// How its state differs from the leader's, if it does.
    #[serde(default)]
    pub diverged: Option<Value>,
    // Older versions do not send these fields.
    #[serde(default)]
    pub cluster_id: Option<String>,
    /// The view came through a balancer that is not sure of its cluster.
    #[serde(skip)]
    pub is_unconfirmed: bool,
    /// The log does not name the data directories of all voters yet.
    #[serde(default)]
    pub bootstrapping: bool,
    /// Why the node waits to be added, if it does.
    #[serde(default)]
    pub joining: Option<String>,
    /// Why the node makes no progress, if it does not.
    #[serde(default)]
    pub stall: Option<String>,
    #[serde(default)]
    pub build: Option<Build>,
    #[serde(default)]
    pub incarnation: String,
    #[serde(default)]
    pub command_version: Option<u8>,
    #[serde(default)]
    pub command_version_max: Option<u8>,
    #[serde(default)]
    pub outdated_members: Vec<u64>,
    #[serde(default)]
    pub memory: Option<MemoryView>,
    #[serde(default)]
    pub links: Vec<LinkView>,
    #[serde(default)]
    pub log: Option<LogView>,
    #[serde(default)]
    pub disk: Option<DiskView>,
    #[serde(default)]
    pub boards_ahead_seconds: u64,
    #[serde(default)]
    pub backup_age_seconds: Option<u64>,
    #[serde(default)]
    pub backup_trouble: Option<TroubleView>,
}

/// Why a continuous backup said that its archive cannot be relied on.
#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[schemars(rename = "BackupTrouble")]
pub struct TroubleView {
    /// `displaced`, `unwritable`, `damaged`, `base_overdue` or `expiry_overdue`.
    pub kind: String,
    /// How long ago it last said so.
    pub age_seconds: u64,
}

/// The connection of a node to another one.
#[derive(Clone, Debug, Deserialize)]
pub struct LinkView {
    pub id: u64,
    pub address: String,
    pub connected: bool,
    #[serde(default)]
    pub error: Option<String>,
    #[serde(default)]
    pub stalled: bool,
    #[serde(default)]
    pub clock_ahead_seconds: Option<i64>,
}

/// The log on the disk of a node.
#[derive(Clone, Debug, Deserialize)]
pub struct LogView {
    pub space: String,
    #[serde(default)]
    pub limping: bool,
    #[serde(default)]
    pub damages: u64,
    #[serde(default)]
    pub missing: Option<MissingView>,
}

/// A log whose files were deleted, moved or replaced.
#[derive(Clone, Debug, Deserialize)]
pub struct MissingView {
    pub file: String,
    pub last_term: u64,
    pub last_index: u64,
}

/// The file system that contains the log.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct DiskView {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// The memory of a node.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct MemoryView {
    pub full: bool,
    /// The node whose limit applies.
    #[serde(default)]
    pub limiting_node: Option<u64>,
}

/// A member, as a node sees it.
#[derive(Clone, Debug, Deserialize)]
pub struct MemberView {
    pub id: u64,
    pub raft: Option<String>,
    pub http: Option<String>,
    pub kind: String,
    pub match_index: Option<u64>,
    pub lag_entries: Option<u64>,
    pub healthy: bool,
}

impl ClusterView {
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }

    pub fn missing_log(&self) -> Option<&MissingView> {
        self.log.as_ref()?.missing.as_ref()
    }

    /// Whether both nodes know the ids of their clusters, and these differ.
    pub fn cluster_id_differs(&self, other: &Self) -> bool {
        self.cluster_id.as_ref().zip(other.cluster_id.as_ref()).is_some_and(|(one, two)| one != two)
    }

    /// Whether neither the name nor the id tells the clusters of both nodes apart.
    pub fn may_be_in_cluster_of(&self, other: &Self) -> bool {
        self.cluster == other.cluster && !self.cluster_id_differs(other)
    }

    pub fn member(&self, id: u64) -> Option<&MemberView> {
        self.members.iter().find(|member| member.id == id)
    }
}

impl MemberView {
    pub fn is_voter(&self) -> bool {
        self.kind == "voter"
    }
}

/// The most reliable view: that of the newest leader, or else any.
pub fn most_authoritative_view<'a>(
    views: impl IntoIterator<Item = &'a ClusterView>,
) -> Option<&'a ClusterView> {
    views.into_iter().max_by_key(|view| (view.is_leader(), view.term))
}

/// The command that adds a node, with placeholders for the addresses that are not known.
pub fn format_add_command(id: u64, known: Option<&MemberView>) -> String {
    let raft = known.and_then(|it| it.raft.as_deref()).unwrap_or("RAFT");
    let http = known.and_then(|it| it.http.as_deref()).unwrap_or("HTTP");
    sanitize(&format!("`leaderboard members add {id} {raft} {http}`"))
}
