//! The watchdog: health is progress. A heartbeat shows that a small packet arrived, not that
//! entries replicate or apply. A leader that makes no progress gives up its role if another node
//! could do better, and then lets the others campaign first.
//!
//! *T* is the stall timeout: four election timeouts, and at least two seconds. "The others" are the
//! voters without this node. They must be a majority to replace it, because a shorter log does not
//! get its vote.
//!
//! | row | stands still | situation | [`Stall`] | a leader |
//! |--:|---|---|---|---|
//! | 1 | commit index, for *T* | entries reach no majority; the others that answer heartbeats are one | `Replication` | steps down |
//! | 2 | commit index, for *T* | entries reach no majority; too few others answer | `Replication` | steps down after 3 *T*, if all the others are a majority |
//! | 3 | commit index, for 3 *T* and three commit latencies | entries reach a majority, which does not store them | `Commit` | steps down, if the others that have stored more, do not answer, or wait for a snapshot from its hung disk are a majority |
//! | 4 | applied index, or it is slow | another voter [stays ahead](super::apply_lag) | `Apply`, if it stands still for *T* | [hands over](super::handover) |
//! | 5 | applied index, for 3 *T* | otherwise: the entry may be slow everywhere | `Apply` | stays |
//! | 6 | a follower's proposals, on their way here | probes show that large packets pass to or from no majority | `Replication` | steps down, if the others that answer heartbeats are a majority |
//! | 7 | the end of the log, for 3 *T* and three commit latencies | the log waits for its next segment. It takes no entry, so no majority overtakes its disk | none | hands over |
//!
//! Rows 1 to 3 and 6 apply only to a leader, and take precedence. In rows 2 and 3 the silent voters may
//! be down, in row 6 all links may be bad, and each step-down interrupts reads, so a node steps down only once in its
//! [probation](super::head_start).

use std::time::Duration;

use raft_core::{Instant as Moment, LogIndex, NodeId, ReplicationState};

use super::apply_lag::ApplyLag;
use super::observation::LeadershipObservation;
use crate::status::Stall;
use crate::unfit::Unfit;

/// A standstill that no other node would avoid counts as a stall after this multiple of the stall
/// timeout.
const SHARED_STALL_FACTOR: u32 = 3;

/// For how long a leader watches its links after a follower's proposals were lost. A stall shows
/// within a few seconds.
const PROBING_TIME: Duration = Duration::from_secs(8);

/// Watches the commit index, the applied index and the end of the log of a node.
#[derive(Debug, Default)]
pub(super) struct Watchdog {
    stall_timeout: Duration,
    commit_stall: Option<Stall>,
    apply_stall: Option<Stall>,
    commit: Option<StuckIndex>,
    apply: Option<StuckIndex>,
    log_end: Option<StuckIndex>,
    is_segment_overdue: bool,
    apply_lag: ApplyLag,
    /// When a follower has last reported lost proposals.
    unreached_at: Option<Moment>,
}

/// An index that has not moved, though it had a goal.
#[derive(Clone, Copy, Debug)]
struct StuckIndex {
    index: LogIndex,
    since: Moment,
}

impl StuckIndex {
    fn track(before: Option<Self>, index: LogIndex, goal: LogIndex, now: Moment) -> Option<Self> {
        if index >= goal {
            return None;
        }
        match before {
            Some(stuck) if stuck.index == index => Some(stuck),
            _ => Some(Self { index, since: now }),
        }
    }
}

impl Watchdog {
    pub(super) fn new(stall_timeout: Duration) -> Self {
        Self { stall_timeout, ..Self::default() }
    }

    pub(super) fn observe(&mut self, seen: &LeadershipObservation) {
        self.apply_stall = self.detect_apply_stall(seen);
        self.commit_stall = self.detect_commit_stall(seen);
        self.is_segment_overdue = self.detect_overdue_segment(seen);
        if let Some(at) = self.unreached_at
            && (!seen.leads() || seen.now.since(at) > PROBING_TIME)
        {
            self.unreached_at = None;
        }
    }

    pub(super) fn stall(&self) -> Option<Stall> {
        self.commit_stall.or(self.apply_stall)
    }

    /// The part of this node that is to blame.
    pub(super) fn unfit(&self) -> Option<Unfit> {
        if self.is_overtaken() {
            return Some(Unfit::StateMachine);
        }
        match self.apply_stall.or(self.commit_stall) {
            Some(Stall::Apply) => Some(Unfit::StateMachine),
            Some(Stall::Replication) => Some(Unfit::LargePackets),
            // If no majority stores this leader's entries, the trouble is the others'.
            Some(Stall::Commit) | None => {
                if self.is_segment_overdue {
                    Some(Unfit::SlowDisk)
                } else {
                    None
                }
            }
        }
    }

    pub(super) const fn is_overtaken(&self) -> bool {
        self.apply_lag.is_overtaken()
    }

    pub(super) const fn is_segment_overdue(&self) -> bool {
        self.is_segment_overdue
    }

    pub(super) fn apply_goal(&self) -> Option<LogIndex> {
        self.apply_lag.goal()
    }

    /// Rows 1 to 3, and 6.
    pub(super) fn reason_to_step_down(
        &self,
        seen: &LeadershipObservation,
        is_on_probation: bool,
    ) -> Option<Stall> {
        if !is_on_probation && self.is_unreachable(seen) {
            return Some(Stall::Replication);
        }
        match self.commit_stall {
            Some(stall) if self.should_step_down(stall, seen, is_on_probation) => Some(stall),
            _ => None,
        }
    }

    pub(super) fn on_voter_applied(&mut self, index: LogIndex) {
        self.apply_lag.on_voter_applied(index);
    }

    pub(super) const fn begin_probing(&mut self, now: Moment) {
        self.unreached_at = Some(now);
    }

    pub(super) fn needs_timer(&self) -> bool {
        self.stall().is_some() || self.log_end.is_some() || self.unreached_at.is_some()
    }

    /// Row 6: whether a leader that proposals do not reach is to blame.
    fn is_unreachable(&self, seen: &LeadershipObservation) -> bool {
        let members = &seen.status.membership;
        let passes_large_packets = |id| seen.is_active(id) && !seen.link(id).loses_large_packets;
        self.unreached_at.is_some()
            && !members.is_quorum(|id| id == seen.status.id || passes_large_packets(id))
            && members.is_quorum(|id| seen.is_active(id))
    }

    fn is_long_stall(&self, standstill: StuckIndex, now: Moment) -> bool {
        now.since(standstill.since) >= self.stall_timeout.saturating_mul(SHARED_STALL_FACTOR)
    }

    /// Whether slow commits cannot explain the standstill either.
    fn is_unusually_long(&self, standstill: StuckIndex, seen: &LeadershipObservation) -> bool {
        seen.now.since(standstill.since) >= seen.allow_for_latency(self.stall_timeout)
            && self.is_long_stall(standstill, seen.now)
    }

    /// Row 7. Only the segment ends it: the first entry of the next leader needs no room.
    fn detect_overdue_segment(&mut self, seen: &LeadershipObservation) -> bool {
        let end = seen.status.last.index;
        let goal = if seen.awaits_segment { end.next() } else { end };
        self.log_end = StuckIndex::track(self.log_end, end, goal, seen.now);
        let Some(standstill) = self.log_end else { return false };
        self.is_segment_overdue || self.is_unusually_long(standstill, seen)
    }

    /// Rows 4 and 5: whether the state machine hangs.
    fn detect_apply_stall(&mut self, seen: &LeadershipObservation) -> Option<Stall> {
        let &LeadershipObservation { now, ref status, .. } = seen;
        self.apply_lag.observe(now, status, self.stall_timeout);
        // A restore shows no progress until it ends.
        let is_restoring = status.snapshot.is_some_and(|it| it.position.index > status.applied);
        let goal = if is_restoring { status.applied } else { status.commit };
        self.apply = StuckIndex::track(self.apply, status.applied, goal, now);
        let standstill = self.apply?;
        if now.since(standstill.since) < self.stall_timeout {
            return None;
        }
        if self.is_overtaken() || self.is_long_stall(standstill, now) {
            Some(Stall::Apply)
        } else {
            None
        }
    }

    /// Rows 1 to 3: why the commit index of a leader stands still, if it does.
    fn detect_commit_stall(&mut self, seen: &LeadershipObservation) -> Option<Stall> {
        let &LeadershipObservation { now, ref status, .. } = seen;
        let goal = if seen.leads() { status.last.index } else { status.commit };
        self.commit = StuckIndex::track(self.commit, status.commit, goal, now);
        let standstill = self.commit?;
        if now.since(standstill.since) < self.stall_timeout {
            return None;
        }
        let gets_entries =
            |id| id == status.id || (seen.is_active(id) && !seen.link(id).is_stalled);
        if !status.membership.is_quorum(gets_entries) {
            return Some(Stall::Replication);
        }
        if self.is_unusually_long(standstill, seen) { Some(Stall::Commit) } else { None }
    }

    /// Rows 1 to 3: whether a leader with this stall should step down.
    fn should_step_down(
        &self,
        stall: Stall,
        seen: &LeadershipObservation,
        is_on_probation: bool,
    ) -> bool {
        let &LeadershipObservation { now, ref status, .. } = seen;
        let Some(standstill) = self.commit else { return false };
        let others_are_majority = |counts: &dyn Fn(NodeId) -> bool| {
            status.membership.is_quorum(|id| id != status.id && counts(id))
        };
        let answers = |id| seen.is_active(id);
        let has_stored_more =
            |id| status.peers.iter().any(|it| it.id == id && it.match_index > status.commit);
        // A snapshot for a peer comes from this node's disk.
        let awaits_own_disk = |id| {
            let mut peers = status.peers.iter();
            status.durable <= status.commit
                && peers.any(|it| {
                    it.id == id && matches!(it.replication_state, ReplicationState::Snapshot { .. })
                })
        };
        let is_due = self.is_long_stall(standstill, now) && !is_on_probation;
        match stall {
            // Row 1.
            Stall::Replication if others_are_majority(&answers) => true,
            // Row 2. A voter that this node does not hear may still reach the others.
            Stall::Replication => is_due && others_are_majority(&|_| true),
            // Row 3.
            Stall::Commit => {
                is_due
                    && others_are_majority(&|id| {
                        has_stored_more(id) || !answers(id) || awaits_own_disk(id)
                    })
            }
            Stall::Apply => false,
        }
    }
}
