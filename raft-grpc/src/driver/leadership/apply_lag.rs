//! Finds out whether this node's state machine lags behind those of the other voters, be it slow,
//! hung, or busy restoring a snapshot. A leader that lags gives up its role.
//!
//! A long time to apply proves nothing, because the entries may be slow on every node. So this node
//! takes its commit index as a *goal*, and compares. If another voter reaches the goal first, this
//! node gets as much extra time as that voter needed. If that time runs out, the goal is *missed*,
//! and this node is *overtaken*.

use std::time::Duration;

use raft_core::{Instant as Moment, LogIndex, Status};

/// The most extra time, in stall timeouts. The least is one stall timeout. Without this limit, a
/// long hang that all nodes shared would let writes wait as long again for this node alone.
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
    /// When it became the goal.
    since: Moment,
    /// When another voter was first seen to have reached it.
    overtaken_at: Option<Moment>,
    is_missed: bool,
}

impl ApplyLag {
    pub(super) const fn is_overtaken(&self) -> bool {
        self.is_overtaken
    }

    /// The index that a voter must have applied, to be a better leader than this node.
    pub(super) fn goal(&self) -> Option<LogIndex> {
        self.goal.map(|goal| goal.index)
    }

    pub(super) fn on_voter_applied(&mut self, index: LogIndex) {
        self.others_applied = self.others_applied.max(index);
    }

    /// `stall_timeout` is the time after which a lack of progress counts as a stall.
    pub(super) fn observe(&mut self, now: Moment, status: &Status, stall_timeout: Duration) {
        let others_applied = std::mem::take(&mut self.others_applied);
        let has_backlog = status.applied < status.commit;
        if let Some(reached) = self.goal
            && reached.index <= status.applied
        {
            self.goal = None;
            // A slow node reaches each goal in the end, and is further behind by then. So it stays
            // overtaken until it reaches a goal in time, or has applied all that is committed.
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
            let longest = stall_timeout.saturating_mul(STALL_TIMEOUTS_MAX);
            let other_took = at.since(goal.since);
            goal.is_missed = now.since(at) >= other_took.clamp(stall_timeout, longest);
            if goal.is_missed {
                self.is_overtaken = true;
            }
        }
    }
}
