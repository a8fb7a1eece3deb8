//! When a leader gives its role away, and to whom.
//!
//! [`eligibility`](super::eligibility) gives each voter a *verdict*: since when it has been
//! eligible to lead, or why it is not. Most such reasons are *obstacles*. A voter whose reason is
//! no obstacle still takes over when no eligible voter can.
//!
//! | a leader hands over | to |
//! |---|---|
//! | while it is ineligible | the best eligible voter |
//! | on request | the voter that was named, or the best one, as soon as that is eligible |
//! | when it stops | the best eligible voter, or else any |
//! | otherwise | the voter with the highest priority above its own that has been eligible for a while |
//!
//! The wait in the last row is the voter's *settling time*. It is counted in stall timeouts. A
//! stall timeout is the time after which a lack of progress counts as a stall.
//!
//! Priority is a reason for a handover, and never for refusing a vote: the only node with the whole
//! log may have the lowest one.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{GroupId, Instant as Moment, Membership, NodeId, Status};

use super::eligibility::{Voter, Voters};
use super::observation::LeadershipObservation;
use super::spread;
use crate::config::{LEADER_PRIORITY_DEFAULT, NodeConfig};
use crate::unfit::Unfit;

/// The shortest settling time, in stall timeouts.
const SETTLING_STALL_TIMEOUTS: u32 = 3;

/// Flap damping: each handover by priority doubles the target's settling time, up to so many times.
const DOUBLINGS_MAX: u32 = 9;

/// A voter that has led for so long begins again with the shortest settling time.
const STABLE_TENURE: Duration = Duration::from_mins(10);

/// If the settling time of a better voter ends this soon, the leader waits for that voter. Handing
/// over to a lesser voter first would cost two handovers.
const LOOKAHEAD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Handover {
    group: GroupId,
    stall_timeout: Duration,
    /// This node's own priority.
    pub(super) priority: u8,
    /// Whether voters of equal priority are ranked too, in an order that differs from group to
    /// group. That spreads the leaders of many groups over the nodes.
    spreads: bool,
    /// Each attempt stops writes for a while, so a failed one is followed by a pause.
    next_attempt: Moment,
    /// The target of the last attempt in this term. If this node still leads, that attempt failed.
    last_target: Option<NodeId>,
    /// The number of handovers by priority to each voter, since that voter has last led for long.
    /// The voter cannot count them itself, because it may crash whenever it leads.
    handovers: BTreeMap<NodeId, u32>,
    /// The leader that this node knows, and since when.
    tenure: Option<(NodeId, Moment)>,
    /// Whether any eligible voter ranks above this node, so that a handover is to come.
    pub(super) is_pending: bool,
}

impl Handover {
    pub(super) fn new(config: &NodeConfig, group: GroupId, stall_timeout: Duration) -> Self {
        Self {
            group,
            stall_timeout,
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

    /// `peer` reports that it stops on purpose. That is to its credit only if it is the leader: a
    /// follower that stops may have just failed as a leader.
    pub(super) fn on_stopping(&mut self, peer: NodeId) {
        if self.tenure.is_some_and(|(leader, _)| leader == peer) {
            self.forgive(peer);
        }
    }

    /// Resets the settling time of a voter that has shown that it does not flap.
    fn forgive(&mut self, voter: NodeId) {
        self.handovers.remove(&voter);
    }

    pub(super) fn record_attempt(&mut self, seen: &LeadershipObservation, to: NodeId) {
        self.last_target = Some(to);
        // The pause follows the attempt, which itself may take a few commit latencies.
        let attempt_time = seen.allow_for_latency(Duration::ZERO);
        self.next_attempt = seen.now.after(attempt_time).after(self.stall_timeout);
    }

    pub(super) fn is_paused(&self, now: Moment) -> bool {
        now < self.next_attempt
    }

    /// Doubles the settling time of a voter that gets the role by its priority.
    pub(super) fn damp_flapping(&mut self, to: NodeId, members: &Membership) {
        self.handovers.retain(|id, _| members.contains(*id));
        let count = self.handovers.entry(to).or_default();
        *count = DOUBLINGS_MAX.min(*count + 1);
    }

    /// The voter that should get the role now by its priority. Also updates `is_pending`.
    pub(super) fn poll_preferred(
        &mut self,
        seen: &LeadershipObservation,
        voters: &Voters,
    ) -> Option<NodeId> {
        let preferred = self.preferred_voters(&seen.status, voters);
        self.is_pending = !preferred.is_empty();
        for (to, due) in preferred {
            if due <= seen.now {
                return Some(to);
            }
            if due <= seen.now.after(LOOKAHEAD) {
                return None; // Wait for this voter, and do not choose a lesser one.
            }
        }
        None
    }

    /// The eligible voters that rank above this leader, the highest first, each with the end of its
    /// settling time.
    fn preferred_voters(&self, status: &Status, voters: &Voters) -> Vec<(NodeId, Moment)> {
        let Self { priority, spreads, handovers, .. } = self;
        let order = if *spreads && !voters.is_empty() {
            spread::order(self.group, status.membership.voters())
        } else {
            Vec::new()
        };
        // The higher priority wins, and then the earlier place in `order`. A voter that has
        // reported no priority has `None`, and so ranks below all others.
        let rank = |id, priority| (priority, Reverse(order.iter().position(|it| *it == id)));
        let mut preferred = Vec::new();
        for (&id, voter) in voters {
            if let Ok(eligible_since) = voter.verdict
                && rank(id, voter.priority()) > rank(status.id, Some(*priority))
            {
                let doublings = handovers.get(&id).copied().unwrap_or(0);
                let timeouts = SETTLING_STALL_TIMEOUTS << doublings;
                let wait = self.stall_timeout.saturating_mul(timeouts);
                preferred.push((id, eligible_since.after(wait)));
            }
        }
        preferred.sort_by_key(|(id, _)| Reverse(rank(*id, voters[id].priority())));
        preferred
    }

    /// The best of the voters that answer, with its obstacle if even that voter has one.
    pub(super) fn best_successor(
        &self,
        status: &Status,
        voters: &Voters,
    ) -> Option<(NodeId, Option<Unfit>)> {
        let match_index = |id| status.peers.iter().find(|it| it.id == id).map(|it| it.match_index);
        let order = spread::order(self.group, status.membership.voters());
        let (id, voter) = order
            .into_iter()
            .filter_map(|id| Some((id, voters.get(&id)?)))
            .filter(|(_, voter)| voter.verdict != Err(Unfit::Unreachable))
            // The tuple has the criteria, the most important first. The minimum of its reverse is
            // the first of the best voters, so `order` breaks ties.
            .min_by_key(|&(id, voter)| {
                let can_take_over = voter.obstacle().is_none();
                let is_eligible = voter.verdict.is_ok();
                let has_failed = self.last_target == Some(id);
                Reverse((
                    can_take_over,
                    is_eligible,
                    !has_failed,
                    priority_of(voter),
                    match_index(id),
                ))
            })?;
        Some((id, voter.obstacle()))
    }
}

fn priority_of(voter: &Voter) -> u8 {
    voter.priority().unwrap_or(LEADER_PRIORITY_DEFAULT)
}

/// How much the Raft node should want this voter, when it chooses a successor without the policy.
/// A higher number is better, and 0 means unwanted.
pub(super) fn preference_for(voter: &Voter, is_any_eligible: bool) -> u16 {
    match voter.verdict {
        Ok(_) => 1 + u16::from(priority_of(voter)),
        // An ineligible voter without an obstacle is wanted only while no voter is eligible. Among
        // wanted voters the longest log wins, so it could otherwise beat an eligible voter.
        Err(_) if !is_any_eligible && voter.obstacle().is_none() => 1,
        Err(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_with_failing_connections_is_wanted_only_if_none_is_eligible() {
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
