//! When a leader gives its role away, and to whom. Each handover asks
//! [eligibility](super::eligibility).
//!
//! | a leader hands over | to |
//! |---|---|
//! | while it is ineligible | the best eligible voter |
//! | on request | the voter that was named, or the best one, as soon as that is eligible |
//! | when it stops | the best eligible voter, or else any |
//! | otherwise | the voter with the highest priority above its own that has been eligible for a while |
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

/// For how many stall timeouts a voter must have been eligible before its priority counts.
const SETTLING_STALL_TIMEOUTS: u32 = 3;

/// Flap damping: each handover to a voter doubles that time, up to so many times.
const DOUBLINGS_MAX: u32 = 9;

/// A voter that has led for so long begins again with the shortest time.
const STABLE_TENURE: Duration = Duration::from_mins(10);

/// A voter whose time is up this soon is awaited, so that one handover does the work of two.
const LOOKAHEAD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Handover {
    group: GroupId,
    stall_timeout: Duration,
    pub(super) priority: u8,
    spreads: bool,
    /// Each attempt stops writes for a while, so a failed one is followed by a pause.
    next_attempt: Moment,
    /// The target of the last attempt in this term, which has therefore failed.
    last_target: Option<NodeId>,
    /// The handovers by priority to each voter since it has last led for long. They are counted here,
    /// because that voter may crash whenever it leads.
    handovers: BTreeMap<NodeId, u32>,
    /// The leader that this node knows, and since when.
    tenure: Option<(NodeId, Moment)>,
    /// Whether an eligible voter with a higher priority waits for its time.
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

    pub(super) fn record_attempt(&mut self, seen: &LeadershipObservation, to: NodeId) {
        self.last_target = Some(to);
        // With slow disks or links, the attempt itself takes long.
        self.next_attempt =
            seen.now.after(seen.allow_for_latency(Duration::ZERO)).after(self.stall_timeout);
    }

    pub(super) fn is_paused(&self, now: Moment) -> bool {
        now < self.next_attempt
    }

    /// Doubles the wait of a voter that gets the role by its priority.
    pub(super) fn damp_flapping(&mut self, to: NodeId, members: &Membership) {
        self.handovers.retain(|id, _| members.contains(*id));
        let count = self.handovers.entry(to).or_default();
        *count = DOUBLINGS_MAX.min(*count + 1);
    }

    /// The voter that should get the role now by its priority.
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
                return None;
            }
        }
        None
    }

    /// The eligible voters that rank above this leader, the highest first, each with the end of its
    /// wait.
    fn preferred_voters(&self, status: &Status, voters: &Voters) -> Vec<(NodeId, Moment)> {
        let Self { priority, spreads, handovers, .. } = self;
        let order = if *spreads && !voters.is_empty() {
            spread::order(self.group, status.membership.voters())
        } else {
            Vec::new()
        };
        // A voter that has reported no priority ranks below all.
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

    /// The best of the voters that answer, and why even that one is ineligible.
    pub(super) fn best_successor(
        &self,
        status: &Status,
        voters: &Voters,
    ) -> Option<(NodeId, Option<Unfit>)> {
        let stored = |id| status.peers.iter().find(|it| it.id == id).map(|it| it.match_index);
        let order = spread::order(self.group, status.membership.voters());
        let (id, voter) = order
            .into_iter()
            .filter_map(|id| Some((id, voters.get(&id)?)))
            .filter(|(_, voter)| voter.verdict != Err(Unfit::Unreachable))
            // This takes the first of equals.
            .min_by_key(|&(id, voter)| {
                let can_take_over = voter.obstacle().is_none();
                let is_eligible = voter.verdict.is_ok();
                let has_failed = self.last_target == Some(id);
                Reverse((can_take_over, is_eligible, !has_failed, priority_of(voter), stored(id)))
            })?;
        Some((id, voter.obstacle()))
    }
}

fn priority_of(voter: &Voter) -> u8 {
    voter.priority().unwrap_or(LEADER_PRIORITY_DEFAULT)
}

/// How much the core should want this voter as its successor.
pub(super) fn preference_for(voter: &Voter, is_any_eligible: bool) -> u16 {
    match voter.verdict {
        Ok(_) => 1 + u16::from(priority_of(voter)),
        // Not beside an eligible voter, because the core puts a longer log before a higher preference.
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
