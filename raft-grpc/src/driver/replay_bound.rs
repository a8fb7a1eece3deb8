//! The bound of a restart. **A snapshot is due when the entries since the last one have taken much
//! longer to apply than that snapshot took.** The core counts only bytes, and a short command may be slow.
//!
//! Each group counts its own time. The rule waits for the end of a start's replay, and at a leader
//! for a follower that catches up.

use std::time::Duration;

use raft_core::{LogIndex, NodeId, PeerStatus, ReplicationState};

use super::Driver;
use crate::common::state_link::Replay;
use crate::config::NodeConfig;

/// A shorter replay is not worth a snapshot. It is also the threshold until a snapshot was timed.
const REPLAY_MIN: Duration = Duration::from_secs(5);

/// So these snapshots add at most a quarter to the time of applying, or a third with staggering.
const REPLAY_PER_SNAPSHOT_TIME: u32 = 4;

#[derive(Debug)]
pub(crate) struct ReplayBound {
    /// The commit index at the start.
    replay_end: LogIndex,
    trailing_bytes_max: u64,
}

impl ReplayBound {
    pub(crate) const fn new(config: &NodeConfig, replay_end: LogIndex) -> Self {
        Self { replay_end, trailing_bytes_max: config.trailing_bytes_max }
    }
}

impl Driver {
    pub(super) fn is_replay_too_long(&self) -> bool {
        let snapshot_time = self.apply.times.last_capture() + self.snapshots.last_write_time();
        let voters = self.node.membership().voters();
        let id = self.publisher.id();
        self.apply.times.replay() >= threshold(snapshot_time, voters, id)
            // One in progress resets the time with its capture.
            && self.snapshots.is_idle()
            // A snapshot would slow down the start that it is too late to shorten.
            && self.state.applied >= self.replay_bound.replay_end
            && self.requests.link.replay() == Replay::Trusted
            && !self.has_peer_that_catches_up()
    }

    /// Whether a snapshot could take from a peer the entries or the snapshot that it fetches.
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

/// All voters apply alike, so each lowers the threshold by another part of less than a quarter.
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
