//! The leadership policy: whether a leader keeps its role, and when another node campaigns.
//!
//! It has no I/O, clock or randomness. An [`LeadershipObservation`] goes in, and a [`LeadershipDecision`] comes out:
//! the [watchdog](super::watchdog) finds stalls, [eligibility](super::eligibility) judges this node
//! and the other voters, the [handover](super::handover) chooses a successor, and the
//! [head start](super::head_start) delays this node's campaign.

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
    /// As configured.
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
        // A full disk refuses commands from this turn on, so the handover must not wait.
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
        let preferred = self.handover.poll_preferred(seen, voters);
        if !seen.leads() || self.handover.is_paused(seen.now) {
            return LeadershipDecision::Stay;
        }
        match self.reason_to_give_way() {
            // The entry may be slow everywhere.
            Some(Unfit::StateMachine) if !self.watchdog.is_overtaken() => LeadershipDecision::Stay,
            // It steps down instead, because the voters that it reaches may share its trouble.
            Some(Unfit::LargePackets) => LeadershipDecision::Stay,
            Some(reason) => match self.handover.best_successor(status, voters) {
                Some((to, obstacle)) if obstacle.is_none() => {
                    LeadershipDecision::HandOverAsIneligible(to, reason)
                }
                _ => LeadershipDecision::Stay,
            },
            // A change of members would lose its answer.
            None if status.commit < status.membership_index || status.membership.is_joint() => {
                LeadershipDecision::Stay
            }
            None => match preferred {
                Some(to) => LeadershipDecision::HandOverByPriority(to),
                None => LeadershipDecision::Stay,
            },
        }
    }

    /// A slow disk is left to the core, which steps down unless the disk only stalls now and then.
    /// But the core sees no wait for a segment.
    fn reason_to_give_way(&self) -> Option<Unfit> {
        match self.unfit() {
            Some(Unfit::SlowDisk) if !self.is_segment_overdue() => None,
            reason => reason,
        }
    }

    /// The core has accepted the handover of the last decision.
    pub(super) fn on_handover_begun(&mut self, seen: &LeadershipObservation, to: NodeId) {
        self.handover.record_attempt(seen, to);
        if self.reason_to_give_way().is_none() {
            self.handover.damp_flapping(to, &seen.status.membership);
            // If it does not take over, its time begins again.
            self.eligibility.restart_settling(to, seen.now);
        }
    }

    /// The target of a handover on request or at shutdown, and what keeps it from taking over.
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

    /// How much the core should want each voter, when it chooses a successor itself.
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

    /// Takes a new random `jitter`: two nodes with the same one would split the vote at each election.
    pub(crate) fn on_role(&mut self, now: Moment, leader: Option<NodeId>, jitter: u8) {
        self.has_new_role = true;
        self.head_start.jitter = jitter;
        self.handover.on_role(now, leader);
        self.eligibility.report_verdict();
        self.eligibility.forget_voters();
    }

    pub(crate) fn on_transfer_failed(&self) {
        self.eligibility.report_verdict();
    }

    /// This node gives up its role on purpose.
    pub(crate) fn on_stopping(&self) {
        self.eligibility.report_stopping();
    }

    /// Takes the report that a peer sends beside its messages.
    pub(super) fn on_report(&mut self, peer: NodeId, progress: PeerProgress, is_voter: bool) {
        // A quick learner could not take over.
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

    /// Nothing was stuck while the group slept, and most groups sleep again before a check is due.
    pub(super) fn on_wake(&mut self, now: Moment) {
        self.check_due = now.after(CHECK_INTERVAL);
    }

    /// In this turn, because an idle group may get no other.
    pub(crate) const fn check_now(&mut self, now: Moment) {
        self.check_due = now;
    }

    /// Whether an idle group needs turns, because time alone can change a verdict.
    pub(crate) fn needs_timer(&self) -> bool {
        self.eligibility.needs_timer() || self.has_new_role || self.watchdog.needs_timer()
    }

    /// Whether an otherwise idle leader must go on learning about its voters.
    pub(crate) fn needs_heartbeats(&self, is_down: impl Fn(NodeId) -> bool) -> bool {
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
