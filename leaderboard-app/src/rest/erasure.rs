//! Erases removed persons from this node's disk. The state forgets them at once, but the log has
//! their names until it is shortened, which a quiet cluster may not do for months.

use std::fmt::Display;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::change::Change;
use raft_grpc::{Consistency, LogIndex, RaftHandle, SnapshotId};
use tokio::sync::watch;

/// How often the node looks for removed persons. `docs/protection.md` promises twice this time,
/// because an attempt may fail.
const INTERVAL: Duration = Duration::from_secs(12 * 60 * 60);

/// The time limit of each step: a snapshot of millions of players takes a while.
const STEP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// A removal, as [`Leaderboard::last_removal`] returns it: it grows when there are names to erase.
type Removal = (u64, LogIndex);

/// The erasure of removed persons from the disk of this node.
pub(crate) struct Erasure {
    raft: RaftHandle<Leaderboard>,
    /// The last removal whose player is no longer on the disk.
    done: Mutex<Removal>,
}

impl Erasure {
    pub(crate) const fn new(raft: RaftHandle<Leaderboard>) -> Self {
        Self { raft, done: Mutex::new((0, LogIndex(0))) }
    }

    /// Erases removed persons from time to time, until the node stops.
    pub(crate) async fn run(&self, mut stopping: watch::Receiver<bool>) {
        while tokio::time::timeout(INTERVAL, stopping.wait_for(|stopping| *stopping)).await.is_err()
        {
            if let Some(removal) = self.due()
                && self.raft.snapshot(STEP_TIMEOUT).await.is_ok()
            {
                self.erase(removal, STEP_TIMEOUT).await;
            }
        }
    }

    /// The last removal of a player, if the name may still be on the disk: in the log, or in a snapshot
    /// that is older than one that this node has restored.
    pub(crate) fn due(&self) -> Option<Removal> {
        let removal = self.raft.read_stale().last_removal();
        let done = *self.done.lock().unwrap_or_else(PoisonError::into_inner);
        (removal > done).then_some(removal)
    }

    /// Erases the players that were removed up to this entry. Call it after a snapshot of a later
    /// state. Returns the newest snapshot; `None` if it did not succeed, and then it is still due.
    pub(crate) async fn erase(&self, removal: Removal, timeout: Duration) -> Option<SnapshotId> {
        match self.forget_log(timeout).await {
            Ok(snapshot) => {
                let mut done = self.done.lock().unwrap_or_else(PoisonError::into_inner);
                *done = removal.max(*done);
                drop(done);
                tracing::info!(target: "leaderboard_app::node::erasure", "removed players are erased from the log on disk");
                Some(snapshot)
            }
            Err(why) => {
                tracing::warn!(target: "leaderboard_app::node::erasure", "removed players are still in the log on disk: {why}");
                None
            }
        }
    }

    /// Takes a second snapshot, because the node keeps two, and deletes the log before both.
    async fn forget_log(&self, timeout: Duration) -> Result<SnapshotId, String> {
        let raft = &self.raft;
        // It needs a newer entry, and this one changes nothing.
        let turn = Change::Turn.encode(None);
        let entry = raft.propose_within(turn, timeout).await.map_err(text)?;
        let applied = Consistency::AtLeast(entry.position.index);
        drop(raft.read_within(applied, timeout).await.map_err(text)?);
        let snapshot = raft.snapshot(timeout).await.map_err(text)?;
        raft.forget(timeout).await.map_err(text)?;
        Ok(snapshot)
    }
}

fn text(error: impl Display) -> String {
    error.to_string()
}
