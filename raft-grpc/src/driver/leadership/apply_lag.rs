//! A state machine is judged by comparison, whether it is slow, hangs or restores a snapshot.
//!
//! That it takes long is no reason to give way, because the entries may be slow everywhere. The
//! reason is that another voter has applied them, and this node stays behind.

use std::time::Duration;

use raft_core::{Instant as Moment, LogIndex, Status};

/// After a hang that all nodes shared, writes wait at most so many stall timeouts for this one.
const STALL_TIMEOUTS_MAX: u32 = 2;

#[derive(Debug, Default)]
pub(super) struct ApplyLag {
    goal: Option<ApplyTarget>,
    /// The greatest applied index that another voter has reported since the last check.
    others_applied: LogIndex,
    is_overtaken: bool,
}

/// A commit index that the state machine has not reached. Progress short of it does not count.
#[derive(Clone, Copy, Debug)]
struct ApplyTarget {
    index: LogIndex,
    since: Moment,
    /// When another voter was first seen to have reached it.
    overtaken_at: Option<Moment>,
    is_missed: bool,
}

impl ApplyLag {
    pub(super) const fn is_overtaken(&self) -> bool {
        self.is_overtaken
    }

    /// How far a voter must be, to be better than this node.
    pub(super) fn goal(&self) -> Option<LogIndex> {
        self.goal.map(|goal| goal.index)
    }

    pub(super) fn on_voter_applied(&mut self, index: LogIndex) {
        self.others_applied = self.others_applied.max(index);
    }

    pub(super) fn observe(&mut self, now: Moment, status: &Status, stall_timeout: Duration) {
        let others_applied = std::mem::take(&mut self.others_applied);
        let has_backlog = status.applied < status.commit;
        if let Some(reached) = self.goal
            && reached.index <= status.applied
        {
            self.goal = None;
            // A slow node reaches each goal in the end, and is further behind by then.
            self.is_overtaken = reached.is_missed && has_backlog;
        }
        let Some(goal) = &mut self.goal else {
            if has_backlog {
                self.goal = Some(ApplyTarget {
                    index: status.commit,
                    since: now,
                    overtaken_at: None,
                    is_missed: false,
                });
            }
            return;
        };
        if goal.overtaken_at.is_none() && others_applied >= goal.index {
            goal.overtaken_at = Some(now);
        }
        if let Some(at) = goal.overtaken_at {
            // This node gets as long again as the other took.
            let longest = stall_timeout.saturating_mul(STALL_TIMEOUTS_MAX);
            let other_took = at.since(goal.since);
            goal.is_missed = now.since(at) >= other_took.clamp(stall_timeout, longest);
            if goal.is_missed {
                self.is_overtaken = true;
            }
        }
    }
}
