//! The input of the leadership policy.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Instant as Moment, NodeId, RoleKind, Status};

/// The state of a node at one moment, and the findings of its detectors.
#[derive(Clone, Debug)]
pub(super) struct LeadershipObservation {
    pub(super) now: Moment,
    pub(super) status: Status,
    /// The election timeout, lengthened while many groups of this process are busy.
    pub(super) election_timeout: Duration,
    /// How long a commit has lately taken.
    pub(super) commit_latency: Duration,
    /// Whether the disk is clearly behind those of a majority.
    pub(super) is_disk_overtaken: bool,
    pub(super) is_disk_full: bool,
    /// Whether the log has no room for proposals until its next segment is prepared.
    pub(super) awaits_segment: bool,
    /// Whether the log is held back, because the logs of all groups exceed their shared budget.
    pub(super) is_throttled: bool,
    /// Whether proposals do not reach the leader that this node follows.
    pub(super) cannot_forward: bool,
    /// The links to the other members; empty unless this node leads.
    pub(super) links: BTreeMap<NodeId, LinkSymptoms>,
}

/// The default is a healthy link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkSymptoms {
    pub(super) is_down: bool,
    /// Entries have recently not got through.
    pub(super) is_stalled: bool,
    pub(super) loses_large_packets: bool,
    /// New connections to the peer fail, even if the open ones work.
    pub(super) fails_to_connect_anew: bool,
}

impl LeadershipObservation {
    pub(super) fn leads(&self) -> bool {
        self.status.role == RoleKind::Leader
    }

    /// Lengthens `timeout` to three commit latencies, so that healthy nodes meet it even while
    /// commits are slow.
    pub(super) fn allow_for_latency(&self, timeout: Duration) -> Duration {
        timeout.max(self.commit_latency.saturating_mul(3))
    }

    pub(super) fn link(&self, peer: NodeId) -> LinkSymptoms {
        self.links.get(&peer).copied().unwrap_or_default()
    }

    /// Whether this peer answers the heartbeats of this leader.
    pub(super) fn is_active(&self, peer: NodeId) -> bool {
        self.status.peers.iter().any(|it| it.id == peer && it.recently_active)
    }
}
