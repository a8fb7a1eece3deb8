//! The watchdog: health is progress. A heartbeat shows that a small packet arrived, not that
//! entries replicate or apply. A leader that makes no progress gives up its role if another node
//! could do better, and then lets the others campaign first.
//!
//! *T* is the stall timeout: four election timeouts, and at least two seconds. A *long* standstill
//! lasts 3 *T*. An *unusually long* one also lasts three times as long as recent commits took.
//!
//! "The others" are the voters without this node. This node does not vote for a shorter log. So the
//! others can replace it only if they are a majority by themselves.
//!
//! The code refers to these rows:
//!
//! 1. The commit index stands still for *T*, and entries reach no majority. The others that answer
//!    heartbeats are a majority. The leader steps down.
//! 2. As in row 1, but too few others answer. The leader steps down after a long standstill, if all
//!    the others together are a majority.
//! 3. The commit index stands still unusually long, although entries reach a majority. The leader
//!    steps down if a majority of others might commit without it. A voter counts if it has stored
//!    uncommitted entries, does not answer, or waits for a snapshot from this node's hung disk.
//! 4. Another voter [stays ahead](super::apply_lag) in applying entries: this node is *overtaken*.
//!    A leader [hands over](super::handover). It is also a stall if the applied index stands still
//!    for *T*.
//! 5. The applied index has a long standstill, and no voter is ahead. That is a stall, but the
//!    leader stays, because the entry may be slow on every node.
//! 6. A follower's proposals do not arrive, and probes show that large packets pass between this
//!    node and no majority. The leader steps down, if the others that answer are a majority.
//! 7. The log waits unusually long for its next segment file. The leader hands over. This needs its
//!    own rule: the log takes no entry, so the disk never falls behind those of the others.
//!
//! Rows 1 to 3 and 6 apply only to a leader, and take precedence.
//!
//! A step-down may not help: in rows 2 and 3 the silent voters may be down, and in row 6 all links
//! may be bad. Each step-down also interrupts reads. So these three rows do not apply during
//! [*probation*](super::head_start), which is the time after this node has stepped down.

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
    /// The standstills of the three indexes. Each is `None` while its index has nothing to reach.
    commit: Option<StuckIndex>,
    apply: Option<StuckIndex>,
    log_end: Option<StuckIndex>,
    is_segment_overdue: bool,
    apply_lag: ApplyLag,
    /// When a follower has last reported lost proposals.
    unreached_at: Option<Moment>,
}

/// An index that has not moved, although it should have.
#[derive(Clone, Copy, Debug)]
struct StuckIndex {
    index: LogIndex,
    since: Moment,
}

impl StuckIndex {
    /// Updates the standstill `before`. An index is stuck only while it is below `goal`, and each
    /// move restarts the time.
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

    /// Why this node should not lead, if one of its own parts is to blame.
    pub(super) fn unfit(&self) -> Option<Unfit> {
        if self.is_overtaken() {
            return Some(Unfit::StateMachine);
        }
        match self.apply_stall.or(self.commit_stall) {
            Some(Stall::Apply) => Some(Unfit::StateMachine),
            // Entries reach no majority, although heartbeats may. So large packets are taken as
            // lost.
            Some(Stall::Replication) => Some(Unfit::LargePackets),
            // A commit stall does not count against this node: its entries reach the others, which
            // do not store them.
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

    /// The index that a voter must have applied, to be a better leader than this node.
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

    /// Whether the checks must go on although the group is idle.
    pub(super) fn needs_timer(&self) -> bool {
        self.stall().is_some() || self.log_end.is_some() || self.unreached_at.is_some()
    }

    /// Row 6: whether a follower's proposals were lost, and this leader's links are to blame. That
    /// is so if a majority answers heartbeats, but large packets pass to no majority.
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

    /// Whether the standstill is long, and also longer than slow commits can explain.
    fn is_unusually_long(&self, standstill: StuckIndex, seen: &LeadershipObservation) -> bool {
        seen.now.since(standstill.since) >= seen.allow_for_latency(self.stall_timeout)
            && self.is_long_stall(standstill, seen.now)
    }

    /// Row 7. Once overdue, the segment stays overdue until it is there, even if the log grows
    /// meanwhile. A new leader's first entry needs no room, so growth is no sign of recovery.
    fn detect_overdue_segment(&mut self, seen: &LeadershipObservation) -> bool {
        let end = seen.status.last.index;
        // The end of the log is expected to advance only while the log waits for a segment.
        let goal = if seen.awaits_segment { end.next() } else { end };
        self.log_end = StuckIndex::track(self.log_end, end, goal, seen.now);
        let Some(standstill) = self.log_end else { return false };
        self.is_segment_overdue || self.is_unusually_long(standstill, seen)
    }

    /// Rows 4 and 5: whether the state machine hangs.
    fn detect_apply_stall(&mut self, seen: &LeadershipObservation) -> Option<Stall> {
        let &LeadershipObservation { now, ref status, .. } = seen;
        self.apply_lag.observe(now, status, self.stall_timeout);
        // The restore of a snapshot shows no progress until it ends. So meanwhile the applied index
        // is its own goal, and never counts as stuck.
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
        // Only a leader is expected to commit the rest of its log.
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
        let every_voter = |_| true;
        let has_stored_more =
            |id| status.peers.iter().any(|it| it.id == id && it.match_index > status.commit);
        // A snapshot for a peer comes from this node's disk. That disk may hang, if it has stored
        // nothing beyond the commit index.
        let awaits_own_disk = |id| {
            let mut peers = status.peers.iter();
            status.durable <= status.commit
                && peers.any(|it| {
                    it.id == id && matches!(it.replication_state, ReplicationState::Snapshot { .. })
                })
        };
        let may_step_down_on_suspicion = self.is_long_stall(standstill, now) && !is_on_probation;
        match stall {
            // Row 1.
            Stall::Replication if others_are_majority(&answers) => true,
            // Row 2. A voter that this node does not hear may still reach the others.
            Stall::Replication => may_step_down_on_suspicion && others_are_majority(&every_voter),
            // Row 3.
            Stall::Commit => {
                may_step_down_on_suspicion
                    && others_are_majority(&|id| {
                        has_stored_more(id) || !answers(id) || awaits_own_disk(id)
                    })
            }
            Stall::Apply => false,
        }
    }
}
