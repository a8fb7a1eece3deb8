//! Chooses the nodes that are healed in the second phase, and decides whether they can make
//! progress.

use std::collections::BTreeSet;

use raft_core::{Membership, NodeId, Payload, Promotion, Status};

use super::Simulation;
use crate::machine::Workload;
use crate::storage::Storage;

impl<W: Workload> Simulation<W> {
    /// Chooses nodes that are a majority of every configuration that may be in effect, often a bare
    /// one. Returns `None` if even all remaining nodes are not.
    pub(super) fn choose_majority(&mut self) -> Option<BTreeSet<NodeId>> {
        let mut open = self.possible_configurations();
        if self.options.promotion == Promotion::WhenCaughtUp {
            // A learner may have become a voter at the moment when it broke. Before that it must
            // have caught up, and so it found itself in the log.
            for membership in open.clone() {
                let mut all = membership.target();
                let learners = membership.learners().iter();
                for &learner in learners.filter(|&&id| self.counts_for_quorum(&membership, id)) {
                    all = all.with_voter(learner);
                    open.push(all.clone());
                    open.push(membership.with_voter(learner));
                }
            }
        }
        let enough = |run: &Self, good: &BTreeSet<NodeId>| {
            open.iter().all(|open| {
                open.is_quorum(|id| good.contains(&id) && run.counts_for_quorum(open, id))
            })
        };
        let mut ids = self.cluster.ids();
        let mut good: BTreeSet<NodeId> = ids.iter().copied().collect();
        if !enough(self, &good) || self.data_loss_blocks_quorum(&open) {
            return None;
        }
        // A node that has lost entries votes only for a candidate that may have them. So one of the
        // remaining nodes must have them, and be able to win with the votes of the others.
        let wanting = self.has_unrepaired_data_loss();
        self.random.shuffle(&mut ids);
        for id in ids {
            let mut fewer = good.clone();
            fewer.remove(&id);
            let breaks = self.random.u8(..4) > 0;
            let wins = || open.iter().all(|membership| self.can_elect_leader(&fewer, membership));
            if breaks && enough(self, &fewer) && (!wanting || wins()) {
                good = fewer;
            }
        }
        Some(good)
    }

    /// Whether `members` mean the current node with this number, and this node knows that it may
    /// vote.
    fn counts_for_quorum(&self, members: &Membership, id: NodeId) -> bool {
        self.cluster.disk_of(members, id).is_some() && self.may_vote(id)
    }

    /// Whether one of the nodes `good` could win an election with the votes of `good` alone,
    /// judging by what is on their disks.
    fn can_elect_leader(&self, good: &BTreeSet<NodeId>, membership: &Membership) -> bool {
        let disk = |id: NodeId| self.cluster.members[&id].disk.durable();
        let needs = |id: NodeId| disk(id).last().max(disk(id).lost);
        good.iter().any(|&candidate| {
            let last = disk(candidate).last();
            let counts = |id| good.contains(&id) && self.counts_for_quorum(membership, id);
            let votes = |id| counts(id) && needs(id) <= last;
            membership.is_voter(candidate)
                && needs(candidate) <= last
                && membership.is_quorum(votes)
        })
    }

    /// Whether one of these nodes may campaign and can get the votes of a majority of the members
    /// that it knows. Sometimes none can, though a majority of every configuration is healthy: a
    /// new voter that does not know that it is one may have received more entries, as a learner,
    /// than the voters that need its vote. It votes for none of them and does not campaign itself.
    pub(super) fn has_electable_node(&self, good: &BTreeSet<NodeId>) -> bool {
        let status = |id: NodeId| self.cluster.node(id).status();
        // A node that has lost entries votes only for a candidate that may have them.
        let lost = |id: NodeId| self.cluster.members[&id].disk.durable().lost;
        good.iter().map(|&id| status(id)).any(|candidate| {
            let needs = |id: NodeId| status(id).last.max(lost(id));
            let counts =
                |id| good.contains(&id) && self.counts_for_quorum(&candidate.membership, id);
            let votes = |id| counts(id) && needs(id) <= candidate.last;
            counts(candidate.id)
                && lost(candidate.id) <= candidate.last
                && self.is_possible_voter(&candidate)
                && candidate.membership.is_quorum(votes)
        })
    }

    /// Whether this node is a voter in the newest configuration that it knows to be committed, or
    /// in a later one in its log. If not, it does not campaign.
    fn is_possible_voter(&self, status: &Status) -> bool {
        let disk = self.cluster.members[&status.id].disk.durable();
        let in_log = disk.entries.iter().filter_map(|entry| match &entry.payload {
            Payload::Membership(membership) => Some((entry.index, membership)),
            Payload::Noop | Payload::Command(_) => None,
        });
        let mut all: Vec<_> =
            [(disk.base.position.index, &disk.base.membership)].into_iter().chain(in_log).collect();
        let committed = all.partition_point(|(index, _)| *index <= status.commit).max(1) - 1;
        all.drain(..committed);
        all.iter().any(|(_, membership)| membership.is_voter(status.id))
    }

    /// Whether a disk has lost entries that no other voter has. Its node cannot know that they were
    /// not committed, and votes for no candidate that lacks them. If its vote is needed, no leader
    /// can be elected any more.
    fn data_loss_blocks_quorum(&self, open: &[Membership]) -> bool {
        let voters = |membership: &Membership| {
            [membership.voters(), membership.outgoing()].concat().into_iter()
        };
        open.iter().any(|membership| {
            let disk = |id: NodeId| self.cluster.disk_of(membership, id);
            let has = |id: NodeId, lost| disk(id).is_some_and(|it| it.last() >= lost);
            let votes = |id: NodeId| {
                let lost = disk(id).map(|it| it.lost);
                lost.is_some_and(|lost| has(id, lost) || voters(membership).any(|it| has(it, lost)))
            };
            !membership.is_quorum(votes)
        })
    }
}
