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
    /// Whether its state machine has caught up with the commit index. A busy node always lags a
    /// little, so it may lack as many entries as may be in flight to a peer.
    ///
    /// This is false while the node restores a snapshot, or applies a long log. It then lets other
    /// nodes lead if it can.
    pub loaded: bool,
    /// The last entry that is no longer in the log (§7).
    pub base: LogPosition,
    /// The newest snapshot.
    pub snapshot: Option<SnapshotId>,
    /// The members of the cluster, as of its last entry.
    pub membership: Membership,
    /// The index of the entry that brought these members. A request for a change can name it, to be
    /// refused if the members have changed since.
    pub membership_index: LogIndex,
    /// The target of this leader's transfer, if one is in progress.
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
    /// The index that it has applied, if its state machine is known to lag too far behind to count
    /// as [loaded](Status::loaded).
    pub loading: Option<LogIndex>,
    /// How the leader sends to it.
    #[cfg_attr(feature = "serde", serde(rename = "pace"))]
    pub replication_state: ReplicationState,
}

impl PeerStatus {
    /// A member that has not answered yet. Nodes create these themselves; this is for tests of code
    /// that reads them.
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
        /// How many bytes of it the peer was last known to hold.
        held: u64,
    },
}
