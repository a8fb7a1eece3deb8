//! The status of a node, for operators and metrics.

use alloc::vec::Vec;
use core::fmt;

use crate::membership::Membership;
use crate::snapshot::SnapshotId;
use crate::types::{LogIndex, LogPosition, NodeId, Term};

/// The roles of Figure 4, and the pre-candidate of thesis §9.6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "kebab-case")
)]
pub enum RoleKind {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks whether it would be elected.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Leads its term.
    Leader,
}

impl fmt::Display for RoleKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        })
    }
}

/// The status of a node, as the node itself sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Status {
    /// Its id.
    pub id: NodeId,
    /// Its role.
    pub role: RoleKind,
    /// Its term.
    pub term: Term,
    /// The candidate that it voted for in that term.
    pub voted_for: Option<NodeId>,
    /// The leader of that term, if it knows one.
    pub leader: Option<NodeId>,
    /// Its last entry.
    pub last: LogPosition,
    /// The index up to which its log is on disk.
    pub durable: LogIndex,
    /// The greatest index that it knows to be committed.
    pub commit: LogIndex,
    /// The greatest index that its state machine has reported as applied.
    pub applied: LogIndex,
    /// Whether the node's state machine has caught up with the commit index. A busy node always
    /// lags a little, so a small lag still counts as caught up: up to
    /// [`Config::inflight_bytes_max`](crate::Config) bytes of entries.
    ///
    /// This is false while the node restores a snapshot, or applies a long log. Such a node would
    /// keep clients waiting, so it prefers that another node leads.
    pub loaded: bool,
    /// The last entry that compaction has removed from the log (§7).
    pub base: LogPosition,
    /// The newest snapshot.
    pub snapshot: Option<SnapshotId>,
    /// The members of the cluster, as of its last entry.
    pub membership: Membership,
    /// The index of the entry that holds `membership`. A request for a membership change can
    /// include this index. The leader then refuses the request if the members have changed in the
    /// meantime.
    pub membership_index: LogIndex,
    /// The node to which this leader is transferring its leadership, if any.
    pub transferring_to: Option<NodeId>,
    /// The other members, as a leader knows them; empty unless this node leads.
    pub peers: Vec<PeerStatus>,
}

/// The status of one other member, as the leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct PeerStatus {
    /// Its id.
    pub id: NodeId,
    /// The index up to which it has the leader's log on disk (§5.3, matchIndex).
    pub match_index: LogIndex,
    /// The next index to send to it (§5.3, nextIndex).
    pub next_index: LogIndex,
    /// Whether it answered within the last election timeout, or two round trips if that is longer.
    pub recently_active: bool,
    /// Set only while the leader knows that the peer is not [loaded](Status::loaded). The value is
    /// the index up to which the peer has applied the log.
    pub loading: Option<LogIndex>,
    /// How the leader sends to it.
    #[cfg_attr(feature = "serde", serde(rename = "pace"))]
    pub replication_state: ReplicationState,
}

impl PeerStatus {
    /// The status of a member that has not answered yet. This constructor is for tests of code that
    /// reads a status.
    #[must_use]
    pub const fn new(id: NodeId) -> Self {
        Self {
            id,
            match_index: LogIndex(0),
            next_index: LogIndex(1),
            recently_active: false,
            loading: None,
            replication_state: ReplicationState::Probe,
        }
    }
}

/// How a leader sends to a peer (§5.3, §7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "kebab-case"))]
pub enum ReplicationState {
    /// The leader does not know yet where the logs agree, and sends one message at a time.
    Probe,
    /// Pipelining: the leader sends without waiting for answers, within a window.
    Replicate,
    /// The peer fetches a snapshot, because its log ends before the leader's begins.
    Snapshot {
        /// How many bytes of the snapshot the peer has, as far as the leader knows.
        held: u64,
    },
}
