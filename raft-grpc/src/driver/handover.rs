//! When a leader gives its role away, and to whom. Each handover asks [fitness](super::fitness).
//!
//! | a leader hands over | to |
//! |---|---|
//! | while it is unfit | the best fit voter |
//! | on request | the voter that was named, or the best one, as soon as that is fit |
//! | when it stops | the best fit voter, or else any |
//! | otherwise | the voter with the highest priority above its own that has been fit for a while |
//!
//! Priority is a reason for a handover, and never for refusing a vote: the only node with the whole
//! log may have the lowest one.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Instant as Moment, NodeId, RoleKind, Status};

use super::fitness::Voter;
use super::{Driver, spread};
use crate::config::{LEADER_PRIORITY_DEFAULT, NodeConfig};
use crate::inbox::admin::{Lag, OrderError};
use crate::status::Stall;
use crate::unfit::Unfit;

const TARGET: &str = "raft_grpc::driver";

/// For how many stall timeouts a voter must have been fit before its priority counts.
const SETTLING_STALL_TIMEOUTS: u32 = 3;

/// Flap damping: each handover to a voter doubles that time, up to so many times.
const DOUBLINGS_MAX: u32 = 9;

/// A voter that has led for so long begins again with the shortest time.
const STABLE_TENURE: Duration = Duration::from_secs(600);

/// A voter whose time is up this soon is awaited, so that one handover does the work of two.
const LOOKAHEAD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Handover {
    pub(super) priority: u8,
    spreads: bool,
    /// Each attempt stops writes for up to an election timeout, so a failed one is followed by a pause.
    next_attempt: Moment,
    /// The target of the last attempt in this term, which has therefore failed.
    last_target: Option<NodeId>,
    /// The handovers by priority to each voter since it has last led for long. They are counted here,
    /// because that voter may crash whenever it leads.
    handovers: BTreeMap<NodeId, u32>,
    /// The leader that this node knows, and since when.
    tenure: Option<(NodeId, Moment)>,
    /// Whether a fit voter with a higher priority waits for its time.
    is_pending: bool,
}

impl Handover {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        Self {
            priority: config.leader_priority,
            spreads: config.spread_leaders,
            next_attempt: Moment::default(),
            last_target: None,
            handovers: BTreeMap::new(),
            tenure: None,
            is_pending: false,
        }
    }

    pub(super) fn on_role(&mut self, now: Moment, leader: Option<NodeId>) {
        if let Some((former, since)) = self.tenure
            && now.since(since) >= STABLE_TENURE
        {
            self.forgive(former);
        }
        self.tenure = leader.map(|leader| (leader, now));
        self.next_attempt = now;
        self.last_target = None;
    }

    /// Only a leader can give up its role on purpose. A follower that stops may have just failed as one.
    pub(super) fn on_stopping(&mut self, peer: NodeId) {
        if self.tenure.is_some_and(|(leader, _)| leader == peer) {
            self.forgive(peer);
        }
    }

    /// The voter has led for long, or gives up its role on purpose: it does not flap.
    fn forgive(&mut self, voter: NodeId) {
        self.handovers.remove(&voter);
    }
}

fn priority_of(voter: &Voter) -> u8 {
    voter.priority().unwrap_or(LEADER_PRIORITY_DEFAULT)
}

/// How much the core should want this voter as its successor.
fn preference_for(voter: &Voter, is_any_fit: bool) -> u16 {
    match voter.verdict {
        Ok(_) => 1 + u16::from(priority_of(voter)),
        // Not beside a fit voter, because the core puts a longer log before a higher preference.
        Err(_) if !is_any_fit && voter.obstacle().is_none() => 1,
        Err(_) => 0,
    }
}

impl Driver {
    /// The handovers that nobody has asked for. Call this with new verdicts.
    pub(super) fn consider_handover(&mut self, now: Moment, status: &Status) {
        // The core chooses a successor itself when this leader is removed, is still loading, or its disk hangs.
        let voters = self.state.fitness.voters();
        let is_any_fit = voters.values().any(|it| it.verdict.is_ok());
        for (&id, voter) in voters {
            self.node.note_preference(id, preference_for(voter, is_any_fit));
        }
        let preferred = self.preferred_voters(status);
        self.handover.is_pending = !preferred.is_empty();
        if status.role != RoleKind::Leader || now < self.handover.next_attempt {
            return;
        }
        match self.state.fitness.own() {
            // The entry may be slow everywhere.
            Some(Unfit::StateMachine) if !self.watchdog.is_overtaken => {}
            // It steps down instead, because the voters that it reaches may share its trouble.
            Some(Unfit::LargePackets) => {}
            Some(reason) => self.hand_over_as_unfit(now, status, reason),
            // A change of members would lose its answer.
            None if status.commit < status.membership_index || status.membership.is_joint() => {}
            None => self.hand_over_by_priority(now, &preferred),
        }
    }

    /// Whether an otherwise idle leader must go on learning about its voters.
    pub(super) fn watches_voters(&self, is_down: impl Fn(NodeId) -> bool) -> bool {
        let fitness = &self.state.fitness;
        let could_relieve = |voter: &Voter| fitness.own().is_some() && voter.obstacle().is_none();
        let mut voters = fitness.voters().iter();
        self.handover.is_pending
            || voters.any(|(&id, it)| could_relieve(it) || it.needs_watching(is_down(id)))
    }

    fn hand_over_as_unfit(&mut self, now: Moment, status: &Status, reason: Unfit) {
        if let Some((to, None)) = self.best_successor(status)
            && self.attempt_handover(now, to)
        {
            let node = status.id;
            if reason == Unfit::StateMachine {
                tracing::warn!(target: "raft_grpc::driver::watchdog", %node, "{reason}: {to} is to lead");
                self.publisher.count_step_down(Stall::Apply);
            } else {
                tracing::warn!(target: TARGET, %node, "{reason}: {to} is to lead");
            }
        }
    }

    fn hand_over_by_priority(&mut self, now: Moment, preferred: &[(NodeId, Moment)]) {
        if let Some(&(to, due)) = preferred.iter().find(|(_, due)| *due <= now.after(LOOKAHEAD))
            && due <= now
            && self.attempt_handover(now, to)
        {
            tracing::info!(target: TARGET, node = %self.publisher.id(), "{to} is preferred and fit, so it is to lead");
            let handovers = &mut self.handover.handovers;
            handovers.retain(|id, _| self.node.membership().contains(*id));
            let count = handovers.entry(to).or_default();
            *count = DOUBLINGS_MAX.min(*count + 1);
            // If it does not take over, its time begins again.
            self.state.fitness.restart_settling(to, now);
        }
    }

    fn attempt_handover(&mut self, now: Moment, to: NodeId) -> bool {
        let has_begun = self.node.transfer_leadership(now, Some(to)).is_ok();
        if has_begun {
            self.handover.last_target = Some(to);
            self.handover.next_attempt = now.after(self.watchdog.stall_timeout());
        }
        has_begun
    }

    /// The fit voters that rank above this leader, the highest first, each with the end of its wait.
    fn preferred_voters(&self, status: &Status) -> Vec<(NodeId, Moment)> {
        let Handover { priority, spreads, handovers, .. } = &self.handover;
        let voters = self.state.fitness.voters();
        let order = match *spreads && !voters.is_empty() {
            true => spread::order(self.group, status.membership.voters()),
            false => Vec::new(),
        };
        // An earlier release reports no priority, and so ranks below all.
        let rank = |id, priority| (priority, Reverse(order.iter().position(|it| *it == id)));
        let mut preferred = Vec::new();
        for (&id, voter) in voters {
            if let Ok(fit_since) = voter.verdict
                && rank(id, voter.priority()) > rank(status.id, Some(*priority))
            {
                let timeouts = SETTLING_STALL_TIMEOUTS << handovers.get(&id).unwrap_or(&0);
                let wait = self.watchdog.stall_timeout().saturating_mul(timeouts);
                preferred.push((id, fit_since.after(wait)));
            }
        }
        preferred.sort_by_key(|(id, _)| Reverse(rank(*id, voters[id].priority())));
        preferred
    }

    /// The best of the voters that answer, and why even that one is unfit.
    fn best_successor(&self, status: &Status) -> Option<(NodeId, Option<Unfit>)> {
        let stored = |id| status.peers.iter().find(|it| it.id == id).map(|it| it.match_index);
        let order = spread::order(self.group, status.membership.voters());
        let (id, voter) = order
            .into_iter()
            .filter_map(|id| Some((id, self.state.fitness.voters().get(&id)?)))
            .filter(|(_, voter)| voter.verdict != Err(Unfit::Unreachable))
            // This takes the first of equals.
            .min_by_key(|&(id, it)| {
                let has_failed = self.handover.last_target == Some(id);
                let fitness = (it.obstacle().is_none(), it.verdict.is_ok());
                Reverse((fitness, !has_failed, priority_of(it), stored(id)))
            })?;
        Some((id, voter.obstacle()))
    }

    /// Begins the transfer that a caller wants. The caller repeats it while the target is unfit.
    pub(super) fn hand_over_on_request(
        &mut self,
        now: Moment,
        to: Option<NodeId>,
    ) -> Result<NodeId, OrderError> {
        let status = self.node.status();
        self.judge_voters(now, &status);
        let to = to.or_else(|| Some(self.best_successor(&status)?.0));
        // The core has more exact refusals for the other cases.
        if let Some(peer) = status.peers.iter().find(|peer| Some(peer.id) == to)
            && peer.recently_active
            && peer.loading.is_none()
            && status.transferring_to.is_none()
            && let Some(reason) =
                self.state.fitness.voters().get(&peer.id).and_then(Voter::obstacle)
        {
            return Err(OrderError::NotCaughtUp { id: peer.id, lag: Lag::Unfit(reason) });
        }
        let to = self.node.transfer_leadership(now, to)?;
        self.state.fitness.report_stopping();
        Ok(to)
    }

    /// Returns whether a transfer is under way. An unfit successor is better than none.
    pub(super) fn hand_over_at_shutdown(&mut self, now: Moment) -> bool {
        let status = self.node.status();
        self.judge_voters(now, &status);
        let fit = self.best_successor(&status).filter(|(_, unfit)| unfit.is_none());
        status.transferring_to.is_some()
            || self.node.transfer_leadership(now, fit.map(|(id, _)| id)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_with_failing_connections_is_wanted_only_if_none_is_fit() {
        let mut voter = Voter::new();
        for (reason, as_last_resort) in
            [(Unfit::Forwarding, 1), (Unfit::NewConnections, 1), (Unfit::StateMachine, 0)]
        {
            voter.verdict = Err(reason);
            assert_eq!(preference_for(&voter, true), 0, "{reason}");
            assert_eq!(preference_for(&voter, false), as_last_resort, "{reason}");
        }
    }
}
