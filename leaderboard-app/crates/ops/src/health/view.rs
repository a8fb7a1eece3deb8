//! The JSON of `GET /v1/cluster`. Nodes write it; the balancer, the command line and the launcher
//! read it, also from earlier releases, which lack some fields. The comments are those of `/openapi.json`.

use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::credentials::CredentialTrouble;
use super::finding::Finding;
use crate::advice;
use crate::build_info::Build;

#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[schemars(rename = "Cluster", transform = RecursiveTransform(omit_reading_hints))]
pub struct ClusterView {
    pub cluster: String,
    /// Distinguishes clusters, also those with one name; `null` until this node belongs to one.
    pub cluster_id: Option<String>,
    /// The log does not name the data directories of all voters yet.
    #[serde(default)]
    pub bootstrapping: bool,
    /// The initial members for which this empty node waits, before it bootstraps a cluster.
    #[serde(default)]
    pub missing_members: Vec<u64>,
    /// Its `--peers` names only itself, so it refuses a second voter.
    #[serde(default)]
    pub only_initial_member: bool,
    /// Set while this node is empty and waits to be added: `new_member`, or `replacement` if the
    /// member with its number must be removed first.
    pub joining: Option<String>,
    /// Set while this node makes no progress: `apply` if its state machine hangs; as a leader,
    /// `replication` if its entries reach no majority, or `commit` if no majority stores them.
    pub stall: Option<String>,
    /// Set while this node finds itself unfit to lead: `disk_full`, `log_budget`, `state_machine`,
    /// `slow_disk`, `large_packets` or `forwarding`.
    pub unfit: Option<String>,
    /// The same in words.
    pub unfit_detail: Option<String>,
    /// Its `--leader-priority`.
    #[schemars(with = "u8")]
    pub leader_priority: Option<u8>,
    /// Its certificates that expire soon or are not valid, and its changed files that it refuses.
    #[serde(default)]
    pub credential_troubles: Vec<CredentialTrouble>,
    #[schemars(with = "Build")]
    pub build: Option<Build>,
    /// The version of commands that the cluster writes. It rises when no member runs an older program, or holds it.
    #[serde(default)]
    pub command_version: u8,
    /// The newest version of commands that this node knows.
    #[serde(default)]
    pub command_version_max: u8,
    /// The members that have announced an older version of commands than this node knows.
    #[serde(default)]
    pub outdated_members: Vec<u64>,
    /// The members whose `--version-max` is below the newest version that this node knows.
    #[serde(default)]
    pub held_members: Vec<u64>,
    pub node: u64,
    pub role: String,
    pub leader: Option<u64>,
    pub term: u64,
    pub members: Vec<MemberView>,
    /// The other voters; empty unless this node leads.
    #[serde(default)]
    pub voters: Vec<VoterView>,
    pub last_index: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    pub snapshot_index: u64,
    /// The digest of the state after the entry `applied_index`.
    pub digest: String,
    /// The difference from the leader's state at the last comparison: a bug, or faulty hardware.
    pub diverged: Option<DivergedView>,
    #[serde(default)]
    #[serde(rename = "incarnation")]
    pub directory_id: String,
    #[serde(default)]
    pub links: Vec<LinkView>,
    /// By how much the time of the boards is ahead of the clocks, because a leader's clock was.
    /// Until the clocks reach it, days, weeks and months stand still.
    #[serde(default)]
    pub boards_ahead_seconds: u64,
    /// How long ago a continuous backup last told this node that it is up to date; `null` if none has
    /// since the node's start. It tells only one node at a time.
    pub backup_age_seconds: Option<u64>,
    /// Set if its last report to this node was that it is not healthy.
    pub backup_trouble: Option<TroubleView>,
    /// The problems that `leaderboard status` finds in this view alone. A balancer's `/lb/cluster` has those of all nodes.
    #[serde(skip_deserializing)]
    pub findings: Vec<Finding>,
    #[serde(default)]
    pub log: LogView,
    /// The disk with the data directory, if the system reports it.
    pub disk: Option<DiskView>,
    #[serde(default)]
    pub memory: MemoryView,
    #[serde(default)]
    pub queues: QueuesView,
    /// The most recent events, the newest last.
    #[schemars(with = "Vec<serde_json::Map<String, Value>>")]
    #[serde(skip_deserializing)]
    pub events: Vec<Value>,
    /// The view came through a balancer that is not sure of its cluster.
    #[serde(skip)]
    pub is_unconfirmed: bool,
}

/// The digests of two states that should be equal.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Diverged", !default)]
pub struct DivergedView {
    /// The index of the entry after which the states were compared.
    pub index: u64,
    pub digest: String,
    pub leader_digest: String,
}

/// The lengths of this node's queues. Each has a limit: see `raft_grpc::QueueDepths`.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Queues", !default)]
pub struct QueuesView {
    pub proposals: usize,
    pub proposals_in_log: usize,
    pub reads: usize,
    pub reads_waiting: usize,
    pub frames: usize,
    pub receipts: usize,
}

/// The log on this node's disk. The counters begin at the start of the process.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Log", !default)]
pub struct LogView {
    /// `ample`, or `low` if entries wait for disk space.
    pub space: String,
    /// Whether the log has lost entries that the node may have acknowledged, and waits for the
    /// leader to send them again.
    #[serde(rename = "limping")]
    pub degraded: bool,
    /// Set if a file of the log was deleted, moved or replaced. The node then takes no part in the
    /// cluster, and only keeps its data for a backup.
    pub missing: Option<MissingView>,
    pub backlog_bytes: u64,
    pub syncs: u64,
    pub longest_sync_ms: u64,
    /// The median time of three recent syncs; 0 after a minute without a sync.
    pub recent_sync_ms: u64,
    /// For how long the current sync has been running. It grows while the disk hangs.
    pub pending_sync_seconds: u64,
    pub scrubbed_bytes: u64,
    pub damages: u64,
    pub repairs: u64,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "MissingLog", !default)]
pub struct MissingView {
    pub file: String,
    /// The last entry that a stale backup of this node contains.
    pub last_term: u64,
    pub last_index: u64,
    /// The `incarnation` of each voter for which this log names one.
    pub voter_directories: Vec<String>,
    /// Whether this log ends in the joint phase of a change of members.
    pub joint: bool,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Disk", !default)]
pub struct DiskView {
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// How many more files can be created, if the file system limits that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub free_inodes: Option<u64>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Member", !default)]
pub struct MemberView {
    pub id: u64,
    pub raft: Option<String>,
    pub http: Option<String>,
    pub kind: String,
    /// Only the leader reports this for all members; another node reports its own.
    pub match_index: Option<u64>,
    /// Only the leader reports this.
    pub lag_entries: Option<u64>,
    pub healthy: bool,
}

/// A voter, as its leader judges it.
#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Voter", !default)]
pub struct VoterView {
    pub id: u64,
    /// `null` until it has told this leader.
    pub leader_priority: Option<u8>,
    /// Why it is unfit to lead: its own reason, `new_connections`, `lagging`, `unreachable` or `stopping`.
    pub unfit: Option<String>,
    /// The same in words.
    pub unfit_detail: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Link", !default)]
pub struct LinkView {
    pub id: u64,
    pub address: String,
    pub connected: bool,
    /// Why there is no connection, once an attempt has failed.
    pub error: Option<String>,
    /// Why new connections fail, although an old one works.
    pub new_connection_error: Option<String>,
    /// Whether entries do not get through, although small messages do.
    pub stalled: bool,
    pub dropped: u64,
    /// By how much the other node's clock is ahead of this node's; negative if it is behind. The
    /// leader reports it for all nodes, a follower for the leader.
    pub clock_ahead_seconds: Option<i64>,
}

/// The memory of a node.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, JsonSchema)]
#[serde(default)]
#[schemars(rename = "Memory", !default)]
pub struct MemoryView {
    /// The memory that the node may need: for the state, copies of the boards, the log and buffers.
    pub used_bytes: u64,
    /// The smallest `--memory-max` of the connected voters.
    pub max_bytes: u64,
    /// The node that has this limit.
    pub limiting_node: u64,
    /// Whether writes that add players or boards are refused.
    pub full: bool,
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

/// The schema describes what a node writes.
fn omit_reading_hints(schema: &mut Schema) {
    schema.remove("default");
    schema.remove("readOnly");
}

impl ClusterView {
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }

    pub fn missing_log(&self) -> Option<&MissingView> {
        self.log.missing.as_ref()
    }

    /// Whether both nodes know the ids of their clusters, and these differ.
    pub fn cluster_id_differs(&self, other: &Self) -> bool {
        self.cluster_id.as_ref().zip(other.cluster_id.as_ref()).is_some_and(|(one, two)| one != two)
    }

    /// Whether neither the name nor the id tells the clusters of both nodes apart.
    pub fn may_be_in_cluster_of(&self, other: &Self) -> bool {
        self.cluster == other.cluster && !self.cluster_id_differs(other)
    }

    /// The priorities that this node knows, by the nodes' ids.
    pub fn priorities(&self) -> impl Iterator<Item = (u64, u8)> {
        let others = self.voters.iter().filter_map(|it| Some((it.id, it.leader_priority?)));
        others.chain(self.leader_priority.map(|own| (self.node, own)))
    }

    pub fn member(&self, id: u64) -> Option<&MemberView> {
        self.members.iter().find(|member| member.id == id)
    }
}

impl LinkView {
    /// Why the handshake fails, if a node has answered at the address.
    pub(super) fn refusal(&self) -> Option<&str> {
        self.error.as_ref().filter(|_| !self.connected)?.strip_prefix("refused: ")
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
    let raft = known.and_then(|it| it.raft.as_deref());
    let http = known.and_then(|it| it.http.as_deref());
    advice::add_member(id, raft, http)
}

/// These nodes, as in "node 1 and node 2".
pub(super) fn name_nodes<'a>(nodes: impl IntoIterator<Item = &'a u64>) -> String {
    let names: Vec<_> = nodes.into_iter().map(|node| format!("node {node}")).collect();
    names.join(" and ")
}
