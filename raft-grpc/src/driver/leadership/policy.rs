//! The leadership policy: whether a leader keeps its role, and when another node campaigns.
//!
//! The policy has no I/O, clock or randomness. In each *check*, a [`LeadershipObservation`] goes in
//! and a [`LeadershipDecision`] comes out. It has four parts:
//!
//! - The [watchdog](super::watchdog) finds *stalls*, in which this node makes no progress.
//! - [Eligibility](super::eligibility) gives this node and each other voter a *verdict*: eligible
//!   to lead, or `Unfit` for some reason. A reason that rules out a takeover is an *obstacle*.
//! - The [handover](super::handover) chooses a successor.
//! - The [head start](super::head_start) delays this node's campaign. It also keeps the
//!   *probation*, the time after a step-down in which this node is slower to step down again.
//!
//! An idle group may *sleep*. It then has no timers and no heartbeats, and so gets no checks.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{GroupId, Instant as Moment, NodeId};

use super::eligibility::{Eligibility, Voter};
use super::handover::{Handover, preference_for};
use super::head_start::{HeadStart, Timing};
use super::observation::LeadershipObservation;
use super::watchdog::Watchdog;
use crate::config::NodeConfig;
use crate::inbox::PeerProgress;
use crate::status::Stall;
use crate::unfit::{Unfit, VoterFitness};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest standstill that counts as a stall.
const STALL_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// How many election timeouts a stall lasts at least.
const STALL_ELECTION_TIMEOUTS: u32 = 4;

/// The action that the policy wants of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeadershipDecision {
    Stay,
    /// Without naming a successor.
    StepDown(Stall),
    HandOverAsIneligible(NodeId, Unfit),
    HandOverByPriority(NodeId),
}

#[derive(Debug)]
pub(crate) struct Policy {
    /// The election timeout as configured, without the slack that a busy process adds.
    election_timeout: Duration,
    check_due: Moment,
    /// Whether role or leader have changed since the last check.
    has_new_role: bool,
    watchdog: Watchdog,
    eligibility: Eligibility,
    handover: Handover,
    head_start: HeadStart,
}

impl Policy {
    /// `jitter` must be random.
    pub(crate) fn new(config: &NodeConfig, group: GroupId, jitter: u8) -> Self {
        let election_timeout = config.election_timeout;
        let stall_timeout =
            election_timeout.saturating_mul(STALL_ELECTION_TIMEOUTS).max(STALL_TIMEOUT_MIN);
        Self {
            election_timeout,
            check_due: Moment::default(),
            has_new_role: false,
            watchdog: Watchdog::new(stall_timeout),
            eligibility: Eligibility::new(stall_timeout),
            handover: Handover::new(config, group, stall_timeout),
            head_start: HeadStart::new(election_timeout, jitter),
        }
    }

    /// Whether it is time to [decide](Self::decide).
    pub(super) fn is_due(&self, now: Moment, is_disk_full: bool) -> bool {
        // A full disk refuses commands at once, so the handover must not wait for the next check.
        let was_disk_full = self.unfit() == Some(Unfit::DiskFull);
        now >= self.check_due || is_disk_full != was_disk_full
    }

    pub(super) fn decide(&mut self, seen: &LeadershipObservation) -> LeadershipDecision {
        self.check_due = seen.now.after(CHECK_INTERVAL);
        self.has_new_role = false;
        self.watchdog.observe(seen);
        self.eligibility.judge_self(seen, self.watchdog.unfit());
        self.eligibility.judge_voters(seen, self.watchdog.apply_goal());

        let is_on_probation = self.head_start.is_on_probation(seen.now);
        let reason_to_step_down = self.watchdog.reason_to_step_down(seen, is_on_probation);
        self.head_start.observe(seen, self.watchdog.stall(), reason_to_step_down.is_some());
        match reason_to_step_down {
            Some(stall) => LeadershipDecision::StepDown(stall),
            None => self.decide_handover(seen),
        }
    }

    fn decide_handover(&mut self, seen: &LeadershipObservation) -> LeadershipDecision {
        let (status, voters) = (&seen.status, self.eligibility.voters());
        // `poll_preferred` must run in every check, because it also updates `handover.is_pending`.
        let preferred = self.handover.poll_preferred(seen, voters);
        if !seen.leads() || self.handover.is_paused(seen.now) {
            return LeadershipDecision::Stay;
        }
        match self.reason_to_give_way() {
            // This node's state machine stands still, but no other voter has been ahead of it for
            // long. So the entry may be slow on every node.
            Some(Unfit::StateMachine) if !self.watchdog.is_overtaken() => LeadershipDecision::Stay,
            // This node's entries reach no majority. The watchdog makes such a leader step down
            // instead: a voter that the leader still reaches may share the leader's trouble.
            Some(Unfit::LargePackets) => LeadershipDecision::Stay,
            Some(reason) => match self.handover.best_successor(status, voters) {
                Some((to, obstacle)) if obstacle.is_none() => {
                    LeadershipDecision::HandOverAsIneligible(to, reason)
                }
                _ => LeadershipDecision::Stay,
            },
            // A handover by priority waits for a change of members, whose caller would otherwise
            // get no answer.
            None if status.commit < status.membership_index || status.membership.is_joint() => {
                LeadershipDecision::Stay
            }
            None => match preferred {
                Some(to) => LeadershipDecision::HandOverByPriority(to),
                None => LeadershipDecision::Stay,
            },
        }
    }

    /// Why this leader should hand over. A slow disk is no such reason, because the Raft node steps
    /// down for that by itself. But the Raft node does not see that the log waits for its next
    /// segment file, so that kind of slow disk counts.
    fn reason_to_give_way(&self) -> Option<Unfit> {
        match self.unfit() {
            Some(Unfit::SlowDisk) if !self.is_segment_overdue() => None,
            reason => reason,
        }
    }

    /// The Raft node has accepted the handover of the last decision.
    pub(super) fn on_handover_begun(&mut self, seen: &LeadershipObservation, to: NodeId) {
        self.handover.record_attempt(seen, to);
        if self.reason_to_give_way().is_none() {
            // A handover by priority. Its target must be eligible for longer before the next one.
            self.handover.damp_flapping(to, &seen.status.membership);
            // If the target does not take over, that wait counts from this attempt.
            self.eligibility.restart_settling(to, seen.now);
        }
    }

    /// The target of a handover on request or at shutdown, with its obstacle if it has one. `named`
    /// is the target that the request asks for.
    pub(super) fn choose_successor(
        &mut self,
        seen: &LeadershipObservation,
        named: Option<NodeId>,
    ) -> Option<(NodeId, Option<Unfit>)> {
        self.eligibility.judge_voters(seen, self.watchdog.apply_goal());
        let voters = self.eligibility.voters();
        match named {
            Some(id) => Some((id, voters.get(&id).and_then(Voter::obstacle))),
            None => self.handover.best_successor(&seen.status, voters),
        }
    }

    /// How much the Raft node should want each voter, when it chooses a successor itself.
    pub(super) fn preferences(&self) -> impl Iterator<Item = (NodeId, u16)> {
        let voters = self.eligibility.voters();
        let is_any_eligible = voters.values().any(|it| it.verdict.is_ok());
        voters.iter().map(move |(&id, voter)| (id, preference_for(voter, is_any_eligible)))
    }

    /// Call this only while the node does not lead.
    pub(super) fn extend_head_start(&mut self, timing: Timing) {
        let is_ineligible = self.eligibility.own_obstacle().is_some();
        self.head_start.extend(timing, self.handover.priority, is_ineligible);
    }

    /// Until when this node lets the others campaign first.
    pub(crate) const fn earliest_campaign(&self) -> Moment {
        self.head_start.end()
    }

    /// The role or the leader has changed. `jitter` must be a new random number: two nodes that
    /// kept the same jitter would split the vote at each election.
    pub(crate) fn on_role(&mut self, now: Moment, leader: Option<NodeId>, jitter: u8) {
        self.has_new_role = true;
        self.head_start.jitter = jitter;
        self.handover.on_role(now, leader);
        self.eligibility.report_verdict();
        self.eligibility.forget_voters();
    }

    /// Takes back the report of `on_stopping`.
    pub(crate) fn on_transfer_failed(&self) {
        self.eligibility.report_verdict();
    }

    /// This node gives up its role on purpose.
    pub(crate) fn on_stopping(&self) {
        self.eligibility.report_stopping();
    }

    /// Takes the report that a peer sends beside its messages.
    pub(super) fn on_report(&mut self, peer: NodeId, progress: PeerProgress, is_voter: bool) {
        // Only voters count for the comparison of state machines: a learner could not take over.
        if is_voter {
            self.watchdog.on_voter_applied(progress.applied.index);
        }
        if progress.unfit == Some(Unfit::Stopping) {
            self.handover.on_stopping(peer);
        }
    }

    /// Takes the same report once more, if this node leads and the peer is a voter.
    pub(super) fn on_report_to_leader(
        &mut self,
        now: Moment,
        voter: NodeId,
        progress: PeerProgress,
    ) {
        let may_change_verdict = self.eligibility.on_report(voter, progress);
        if may_change_verdict {
            self.check_now(now);
        }
    }

    /// A follower's proposals have not reached this leader.
    pub(super) const fn on_unreached(&mut self, now: Moment) {
        self.watchdog.begin_probing(now);
    }

    /// Postpones the check after a sleep. Nothing was stuck while the group slept, and most groups
    /// sleep again before the check is due.
    pub(super) fn on_wake(&mut self, now: Moment) {
        self.check_due = now.after(CHECK_INTERVAL);
    }

    /// Makes the check due at once, because an idle group may go to sleep before a later check.
    pub(crate) const fn check_now(&mut self, now: Moment) {
        self.check_due = now;
    }

    /// Whether an idle group needs checks, because time alone can change a verdict.
    pub(crate) fn needs_timer(&self) -> bool {
        self.eligibility.needs_timer() || self.has_new_role || self.watchdog.needs_timer()
    }

    /// Whether an otherwise idle leader must go on learning about its voters.
    pub(crate) fn needs_heartbeats(&self, is_down: impl Fn(NodeId) -> bool) -> bool {
        // An ineligible leader keeps watching each voter that could take over.
        let could_relieve = |voter: &Voter| self.unfit().is_some() && voter.obstacle().is_none();
        let mut voters = self.eligibility.voters().iter();
        self.handover.is_pending
            || voters.any(|(&id, it)| could_relieve(it) || it.needs_watching(is_down(id)))
    }

    pub(crate) const fn election_timeout(&self) -> Duration {
        self.election_timeout
    }

    pub(super) fn stall(&self) -> Option<Stall> {
        self.watchdog.stall()
    }

    pub(crate) const fn is_segment_overdue(&self) -> bool {
        self.watchdog.is_segment_overdue()
    }

    pub(crate) const fn unfit(&self) -> Option<Unfit> {
        self.eligibility.own()
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = VoterFitness> + Clone {
        self.eligibility.voter_statuses()
    }

    /// The verdict on this node, as the links report it to the peers.
    pub(crate) fn shared_verdict(&self) -> Arc<Mutex<Option<Unfit>>> {
        self.eligibility.shared_verdict()
    }
}

#[cfg(test)]
mod tests;
