//! A slow disk is judged by comparison. That a sync takes long is no reason to depose a leader: the
//! next may be as slow. The reason is that a majority has stored entries without it, and stays ahead
//! for much longer than a commit takes.

use core::time::Duration;

use super::Node;
use crate::event::Event;
use crate::types::{Instant, LogIndex};

/// A node that keeps up needs at most so many commit latencies for what the others have: it may be in
/// the middle of another sync, and syncs vary.
const CATCH_UP_COMMITS: u32 = 3;

/// Entries are committed, and not yet on this node's disk.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Overtaken {
    /// The commit index at that time.
    goal: LogIndex,
    pub(super) since: Instant,
}

impl Node {
    /// How long entries have lately taken from this node's log to their commit, at the most. It stays
    /// below 16 election timeouts, and does not change while nothing is committed.
    #[must_use]
    pub const fn commit_latency(&self) -> Duration {
        self.commit_time.estimate.get()
    }

    /// Whether this node's disk is clearly slower than those of a majority: it has lacked committed
    /// entries for an election timeout, and for three [commit latencies](Self::commit_latency). A leader
    /// steps down then.
    #[must_use]
    pub fn is_disk_overtaken(&self, now: Instant) -> bool {
        now >= self.disk_stall_deadline()
    }

    /// The time in which a node that keeps up stores what the others have.
    pub(super) fn catch_up_timeout(&self) -> Duration {
        self.config.election_timeout.max(self.commit_latency().saturating_mul(CATCH_UP_COMMITS))
    }

    /// Call this when the commit index or the durable index has risen.
    pub(super) fn compare_disk_with_commit(&mut self) {
        let durable = self.log.durable_index();
        self.overtaken.take_if(|it| it.goal <= durable);
        if durable < self.commit_index {
            self.overtaken.get_or_insert(Overtaken { goal: self.commit_index, since: self.now });
        }
    }

    pub(super) fn disk_stall_deadline(&self) -> Instant {
        self.overtaken.map_or(Instant::FAR_FUTURE, |it| it.since.after(self.catch_up_timeout()))
    }

    /// Steps down, because a leader that cannot write sooner or later stops the whole cluster. It
    /// asks the best successor to campaign at once.
    pub(super) fn step_down_on_disk_stall(&mut self) {
        self.events.push(Event::DiskHangs { term: self.hard_state.term });
        self.step_down_and_transfer();
    }
}
