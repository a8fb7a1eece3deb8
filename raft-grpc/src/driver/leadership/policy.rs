//! The leadership policy: whether a leader keeps its role, and when another node campaigns.
//!
//! It has no I/O, clock or randomness. An [`Observation`] goes in, and a [`Decision`] comes out:
//! the [watchdog](super::watchdog) finds stalls, [fitness](super::fitness) judges this node and the
//! other voters, and the [handover](super::handover) chooses a successor.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_core::{GroupId, Instant as Moment, NodeId, RoleKind, Term};

use super::fitness::{Fitness, Voter};
use super::handover::{Handover, preference_for};
use super::observation::Observation;
use super::watchdog::Watchdog;
use crate::config::NodeConfig;
use crate::inbox::Progress;
use crate::status::Stall;
use crate::unfit::{Unfit, VoterFitness};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest standstill that counts as a stall.
const STALL_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// How many election timeouts a stall lasts at least.
const STALL_ELECTION_TIMEOUTS: u32 = 4;

/// How many election timeouts a node waits, so that other candidates come first. An unfit node comes
/// last, also after one with priority zero.
const LOWEST_PRIORITY_DELAY: u32 = 2;
const UNFIT_DELAY: u32 = 4;

/// A node that has stepped down has the longest log, and wins again if the others' links are too slow for
/// their head start. So each sign of that doubles the delay, up to so many times.
const DELAY_DOUBLINGS_MAX: u32 = 2;

/// The longest wait for the votes of others, because the commit latency can outlast the slowness.
const VOTE_TIME_MAX: Duration = Duration::from_secs(2);

/// The action that the policy wants of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Stay,
    /// Without naming a successor.
    StepDown(Stall),
    HandOverAsUnfit(NodeId, Unfit),
    HandOverByPriority(NodeId),
}

#[derive(Debug)]
pub(crate) struct Policy {
    /// As configured.
    election_timeout: Duration,
    /// In 256ths of an election timeout. It keeps several unfit nodes from campaigning at once.
    jitter: u8,
    /// Since the probation began.
    delay_doublings: u32,
    /// The term at the last check.
    term: Term,
    /// When the last election that others began should end: a vote takes as long as a commit.
    others_campaign_until: Moment,
    check_due: Moment,
    /// Whether role or leader have changed since the last check.
    has_new_role: bool,
    watchdog: Watchdog,
    fitness: Fitness,
    handover: Handover,
}

impl Policy {
    /// `jitter` must be random.
    pub(crate) fn new(config: &NodeConfig, group: GroupId, jitter: u8) -> Self {
        let election_timeout = config.election_timeout;
        let stall_timeout =
            election_timeout.saturating_mul(STALL_ELECTION_TIMEOUTS).max(STALL_TIMEOUT_MIN);
        Self {
            election_timeout,
            jitter,
            delay_doublings: 0,
            term: Term(0),
            others_campaign_until: Moment::default(),
            check_due: Moment::default(),
            has_new_role: false,
            watchdog: Watchdog::new(stall_timeout),
            fitness: Fitness::new(stall_timeout),
            handover: Handover::new(config, group, stall_timeout),
        }
    }

    /// Whether it is time to [decide](Self::decide).
    pub(super) fn is_due(&self, now: Moment, is_disk_full: bool) -> bool {
        // A full disk refuses commands from this turn on, so the handover must not wait.
        now >= self.check_due || is_disk_full != (self.unfit() == Some(Unfit::DiskFull))
    }

    pub(super) fn decide(&mut self, seen: &Observation) -> Decision {
        self.check_due = seen.now.after(CHECK_INTERVAL);
        self.has_new_role = false;
        self.watchdog.observe(seen);
        self.fitness.judge_self(seen, self.watchdog.unfit());
        self.fitness.judge_voters(seen, self.watchdog.apply_goal());
        let reason_to_step_down = self.watchdog.reason_to_step_down(seen);
        self.extend_head_start(seen, reason_to_step_down.is_some());
        if let Some(stall) = reason_to_step_down {
            // The others take this node for alive for one more election timeout.
            self.watchdog.begin_probation(seen.now.after(self.election_timeout));
            return Decision::StepDown(stall);
        }
        self.decide_handover(seen)
    }

    fn extend_head_start(&mut self, seen: &Observation, steps_down: bool) {
        let status = &seen.status;
        let has_new_term = std::mem::replace(&mut self.term, status.term) < status.term;
        // Their pre-vote has found a majority, but their vote is slow or split.
        let others_campaign =
            has_new_term && status.role == RoleKind::Follower && status.leader.is_none();
        if others_campaign {
            self.others_campaign_until = seen.now.after(seen.commit_latency.min(VOTE_TIME_MAX));
        }
        if self.watchdog.probation_start(seen.now).is_none() {
            self.delay_doublings = 0;
        } else if others_campaign || steps_down {
            self.delay_doublings = DELAY_DOUBLINGS_MAX.min(self.delay_doublings + 1);
        }
    }

    #[expect(clippy::match_same_arms, reason = "each arm has its own reason")]
    fn decide_handover(&mut self, seen: &Observation) -> Decision {
        let (status, voters) = (&seen.status, self.fitness.voters());
        let preferred = self.handover.poll_preferred(seen, voters);
        if !seen.leads() || self.handover.is_paused(seen.now) {
            return Decision::Stay;
        }
        match self.unfit() {
            // The entry may be slow everywhere.
            Some(Unfit::StateMachine) if !self.watchdog.is_overtaken() => Decision::Stay,
            // It steps down instead, because the voters that it reaches may share its trouble.
            Some(Unfit::LargePackets) => Decision::Stay,
            // The core steps down if this disk is overtaken in this term too.
            Some(Unfit::SlowDisk) => Decision::Stay,
            Some(reason) => match self.handover.best_successor(status, voters) {
                Some((to, None)) => Decision::HandOverAsUnfit(to, reason),
                _ => Decision::Stay,
            },
            // A change of members would lose its answer.
            None if status.commit < status.membership_index || status.membership.is_joint() => {
                Decision::Stay
            }
            None => preferred.map_or(Decision::Stay, Decision::HandOverByPriority),
        }
    }

    /// The core has accepted the handover of the last decision.
    pub(super) fn on_handover_begun(&mut self, seen: &Observation, to: NodeId) {
        self.handover.record_attempt(seen, to);
        if self.unfit().is_none() {
            self.handover.damp_flapping(to, &seen.status.membership);
            // If it does not take over, its time begins again.
            self.fitness.restart_settling(to, seen.now);
        }
    }

    /// The target of a handover on request or at shutdown, and what keeps it from taking over.
    pub(super) fn choose_successor(
        &mut self,
        seen: &Observation,
        named: Option<NodeId>,
    ) -> Option<(NodeId, Option<Unfit>)> {
        self.fitness.judge_voters(seen, self.watchdog.apply_goal());
        let voters = self.fitness.voters();
        match named {
            Some(id) => Some((id, voters.get(&id).and_then(Voter::obstacle))),
            None => self.handover.best_successor(&seen.status, voters),
        }
    }

    /// How much the core should want each voter, when it chooses a successor itself.
    pub(super) fn preferences(&self) -> impl Iterator<Item = (NodeId, u16)> {
        let voters = self.fitness.voters();
        let is_any_fit = voters.values().any(|it| it.verdict.is_ok());
        voters.iter().map(move |(&id, voter)| (id, preference_for(voter, is_any_fit)))
    }

    /// Until when a node that does not lead lets the others campaign first. It does so while it is
    /// unfit, after it has stepped down or failed to replicate, and always if its priority is zero.
    pub(super) fn earliest_campaign(
        &self,
        now: Moment,
        led_until: Moment,
        election_timeout: Duration,
    ) -> Option<Moment> {
        let probation_start = self.watchdog.probation_start(now);
        // The others take a leader for alive for one more election timeout.
        let failed_at = self.watchdog.led_in_vain_until().map(|it| it.after(self.election_timeout));
        let timeouts = match self.handover.priority {
            _ if probation_start.is_some() => UNFIT_DELAY << self.delay_doublings,
            _ if failed_at.is_some() || self.fitness.own_obstacle().is_some() => UNFIT_DELAY,
            0 => LOWEST_PRIORITY_DELAY,
            _ => return None,
        };
        let leaderless_from = led_until
            .max(probation_start.max(failed_at).unwrap_or_default())
            .max(self.others_campaign_until);
        let jitter = self.election_timeout / 256 * u32::from(self.jitter);
        Some(leaderless_from.after(election_timeout.saturating_mul(timeouts)).after(jitter))
    }

    /// Takes a new random `jitter`: two nodes with the same one would split the vote at each election.
    pub(crate) fn on_role(&mut self, now: Moment, leader: Option<NodeId>, jitter: u8) {
        self.has_new_role = true;
        self.jitter = jitter;
        self.handover.on_role(now, leader);
        self.fitness.report_verdict();
        self.fitness.forget_voters();
    }

    pub(crate) fn on_transfer_failed(&self) {
        self.fitness.report_verdict();
    }

    /// This node gives up its role on purpose.
    pub(crate) fn on_stopping(&self) {
        self.fitness.report_stopping();
    }

    /// Takes the report that a peer sends beside its messages.
    pub(super) fn on_report(&mut self, peer: NodeId, progress: Progress, is_voter: bool) {
        // A quick learner could not take over.
        if is_voter {
            self.watchdog.on_voter_applied(progress.applied.index);
        }
        if progress.unfit == Some(Unfit::Stopping) {
            self.handover.on_stopping(peer);
        }
    }

    /// Takes the same report once more, if this node leads and the peer is a voter.
    pub(super) fn on_report_to_leader(&mut self, now: Moment, voter: NodeId, progress: Progress) {
        if self.fitness.on_report(voter, progress) {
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
        self.fitness.needs_timer() || self.has_new_role || self.watchdog.needs_timer()
    }

    /// Whether an otherwise idle leader must go on learning about its voters.
    pub(crate) fn needs_heartbeats(&self, is_down: impl Fn(NodeId) -> bool) -> bool {
        let could_relieve = |voter: &Voter| self.unfit().is_some() && voter.obstacle().is_none();
        let mut voters = self.fitness.voters().iter();
        self.handover.is_pending
            || voters.any(|(&id, it)| could_relieve(it) || it.needs_watching(is_down(id)))
    }

    pub(crate) const fn election_timeout(&self) -> Duration {
        self.election_timeout
    }

    pub(super) fn stall(&self) -> Option<Stall> {
        self.watchdog.stall()
    }

    pub(crate) const fn unfit(&self) -> Option<Unfit> {
        self.fitness.own()
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = VoterFitness> + Clone {
        self.fitness.voter_statuses()
    }

    /// The verdict on this node, as the links report it to the peers.
    pub(crate) fn shared_verdict(&self) -> Arc<Mutex<Option<Unfit>>> {
        self.fitness.shared_verdict()
    }
}

#[cfg(test)]
mod tests;
