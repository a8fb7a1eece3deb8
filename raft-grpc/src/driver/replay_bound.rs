//! Bounds the time that a restart needs to *replay* the entries after the newest snapshot.
//!
//! The Raft node asks for a snapshot by the size of the log alone, but a short command may be slow
//! to apply. So the driver adds a rule: **a snapshot is due when the entries since the last
//! snapshot have taken much longer to apply than that snapshot took.** Each group counts its own
//! time.

use std::time::Duration;

use raft_core::{LogIndex, NodeId, PeerStatus, ReplicationState};

use super::Driver;
use crate::common::state_link::Replay;
use crate::config::NodeConfig;

/// A shorter replay is not worth a snapshot. It is also the threshold until a snapshot was timed.
const REPLAY_MIN: Duration = Duration::from_secs(5);

/// A snapshot is due when a replay would take this many times as long as a snapshot. Such snapshots
/// therefore add about a quarter to the time of applying. On a voter that lowers its threshold (see
/// `threshold`), they add at most a third.
const REPLAY_PER_SNAPSHOT_TIME: u32 = 4;

#[derive(Debug)]
pub(crate) struct ReplayBound {
    /// The commit index at the node's start. The node replays its log up to here.
    replay_end: LogIndex,
    /// How many bytes of the entries before a snapshot the log keeps for its peers.
    trailing_bytes_max: u64,
}

impl ReplayBound {
    pub(crate) const fn new(config: &NodeConfig, replay_end: LogIndex) -> Self {
        Self { replay_end, trailing_bytes_max: config.trailing_bytes_max }
    }
}

impl Driver {
    /// Whether a snapshot is due by the rule of this file, and nothing speaks against one now.
    pub(super) fn is_replay_too_long(&self) -> bool {
        let snapshot_time = self.apply.times.last_capture() + self.snapshots.last_write_time();
        let voters = self.node.membership().voters();
        let id = self.publisher.id();
        self.apply.times.replay() >= threshold(snapshot_time, voters, id)
            // A snapshot in progress resets the replay time when it captures the state.
            && self.snapshots.is_idle()
            // During the replay of a start, a snapshot would only slow that start down.
            && self.state.applied >= self.replay_bound.replay_end
            // The node keeps its log until a check has shown that the replay gave the right state.
            && self.requests.link.replay() == Replay::Trusted
            && !self.has_peer_that_catches_up()
    }

    /// Whether a new snapshot would set a peer back, by dropping entries that the peer lacks, or by
    /// replacing the snapshot that the peer is fetching.
    fn has_peer_that_catches_up(&self) -> bool {
        let peers = self.node.status().peers;
        let fetches_snapshot =
            |peer: &PeerStatus| matches!(peer.replication_state, ReplicationState::Snapshot { .. });
        self.peer_lags().any(|(id, lacking_bytes)| {
            lacking_bytes > self.replay_bound.trailing_bytes_max
                || peers.iter().any(|peer| peer.id == id && fetches_snapshot(peer))
        })
    }
}

/// The replay time from which a snapshot is due on the node `id`.
///
/// All voters apply the same entries, so with one threshold they would all take their snapshots at
/// once. Each voter therefore lowers the threshold by a different amount, less than a quarter.
fn threshold(snapshot_time: Duration, voters: &[NodeId], id: NodeId) -> Duration {
    let whole = (snapshot_time * REPLAY_PER_SNAPSHOT_TIME).max(REPLAY_MIN);
    match voters.iter().position(|voter| *voter == id) {
        Some(rank) => {
            let step = whole / 4 / voters.len() as u32;
            whole.saturating_sub(step * rank as u32)
        }
        None => whole,
    }
}
