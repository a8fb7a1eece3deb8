//! The commit index (§5.3, §5.4.2, Figure 8), and the proposals and reads that wait for it.

use super::Node;
use super::role::{FollowerState, Role};
use crate::entries::Committed;
use crate::entry::Entry;
use crate::event::Event;
use crate::output::{Fate, ProposalOutcome};
use crate::restored::DurableCommit;
use crate::types::{LogIndex, LogPosition};

impl Node {
    /// The commit index, as far as it is not ahead of the durable log. `None` while the term, or a
    /// snapshot that replaces the log, is on its way to the disk.
    #[must_use]
    pub fn durable_commit(&self) -> Option<DurableCommit> {
        let index = self.commit_index.min(self.log.durable_index());
        let position = LogPosition::new(self.log.term_at(index)?, index);
        let term = self.hard_state.term;
        self.outbox.is_durable(self.hard_state).then_some(DurableCommit { position, term })
    }

    /// Tells a new node what an earlier run on the same log knew to be committed. It then hands those
    /// entries out without a leader, and lets no leader replace them. Does nothing if the log lacks
    /// that entry or that term, as after a repair.
    pub fn restore_commit(&mut self, DurableCommit { position, term }: DurableCommit) {
        let is_in_log = self.log.term_at(position.index) == Some(position.term);
        if is_in_log && term <= self.hard_state.term && position.index > self.commit_index {
            self.set_commit_index(position.index);
        }
        self.debug_check_invariants();
    }

    /// Commits the entries that a majority has on disk, if the last one is of the leader's own
    /// term: an entry of an earlier term is committed only along with it (§5.4.2).
    pub(super) fn advance_commit_index(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let holds = |id| {
            if id == self.config.id {
                self.log.durable_index() // This disk counts like that of any voter.
            } else {
                leader.peer(id).map_or(LogIndex(0), |peer| peer.match_index)
            }
        };
        let held = self.membership().quorum_value(holds);
        if held > self.commit_index && self.log.term_at(held) == Some(self.hard_state.term) {
            self.set_commit_index(held);
        }
    }

    /// Commits what the leader has committed, as far as this log is known to match the leader's
    /// (§5.3).
    pub(super) fn learn_commit_index(&mut self, leader_commit: LogIndex) {
        let Role::Follower(FollowerState { leader: Some(leader), .. }) = &self.role else {
            return;
        };
        let commit = leader_commit.min(leader.verified);
        if commit > self.commit_index {
            self.set_commit_index(commit);
        }
    }

    pub(super) fn set_commit_index(&mut self, index: LogIndex) {
        debug_assert!(index > self.commit_index && index <= self.log.last().index);
        self.commit_index = index;
        self.measure_commit();
        self.compare_disk_with_commit();
        self.learn_cluster_id();
        self.events.push(Event::Committed { index });
        self.resolve_proposals();
        self.advance_membership_change();
        self.resolve_min_index_reads();
    }

    /// Watches the fate of these entries.
    pub(super) fn track_proposal(&mut self, first: LogPosition, last: LogPosition) {
        if last < first {
            return;
        }
        match self.proposals.back_mut() {
            Some((_, end)) if end.term == first.term && end.index.next() == first.index => {
                *end = last;
            }
            _ => self.proposals.push_back((first, last)),
        }
    }

    /// Whether an entry at this position, after the commit index, can never be committed. Every log
    /// that can still win has the committed entries, and terms do not fall along a log (§5.4).
    pub(super) fn can_never_commit(&self, position: LogPosition) -> bool {
        self.log.term_at(self.commit_index).is_some_and(|committed| position.term < committed)
    }

    /// Reports the fate of every proposal that the commit index has reached or that can no longer
    /// be committed. If another entry was committed at a proposal's index, that proposal and all
    /// after it are superseded: no log can hold them any more.
    fn resolve_proposals(&mut self) {
        while let Some((first, last)) = self.proposals.front().copied() {
            let reached = first.index <= self.commit_index;
            if !reached && !self.can_never_commit(first) {
                return;
            }
            self.proposals.pop_front();
            if !reached || !self.log.contains(first) {
                let fate = Fate::Superseded;
                self.proposal_outcomes.push(ProposalOutcome { first, last, fate });
                continue;
            }
            // The log may have only the first part of the run; the rest was superseded.
            let end = LogPosition::new(first.term, last.index.min(self.commit_index));
            let committed = if self.log.contains(end) {
                end
            } else {
                self.log.find_conflict_by_term(end.index, first.term)
            };
            let fate = Fate::Committed;
            self.proposal_outcomes.push(ProposalOutcome { first, last: committed, fate });
            if committed < last {
                let rest = LogPosition::new(first.term, committed.index.next());
                self.proposals.push_front((rest, last));
            }
        }
    }

    /// Reports the fates of proposals whose part of the log a snapshot replaces, as far as the
    /// snapshot's position shows them.
    pub(super) fn resolve_proposals_by_snapshot(&mut self, snapshot: LogPosition) {
        while let Some((first, last)) = self.proposals.front().copied() {
            let is_after = first.index > snapshot.index;
            if is_after && first.term >= snapshot.term {
                return;
            }
            self.proposals.pop_front();
            if is_after {
                // It can never commit. The next run, of a later term, may lie within the snapshot.
                let fate = Fate::Superseded;
                self.proposal_outcomes.push(ProposalOutcome { first, last, fate });
                continue;
            }
            // Terms never fall along a log, so an entry of a later term cannot be before the
            // snapshot's last one.
            let fate = if first.term > snapshot.term { Fate::Superseded } else { Fate::Unknown };
            let end = last.min(LogPosition::new(last.term, snapshot.index));
            self.proposal_outcomes.push(ProposalOutcome { first, last: end, fate });
            if end < last {
                let rest = LogPosition::new(first.term, snapshot.index.next());
                self.proposals.push_front((rest, last));
            }
        }
    }

    /// Hands out committed entries, each once, while the state machine keeps up (backpressure).
    pub(super) fn emit_committed(&mut self, out: &mut Committed) {
        if self.handed_out == self.commit_index {
            return;
        }
        let unapplied = self.log.bytes_between(self.applied, self.handed_out);
        let room = self.config.unapplied_bytes_max.saturating_sub(unapplied);
        let from = self.handed_out.next();
        if let Some(batch) = self.log.last_batch_if_exact_range(from, self.commit_index, room) {
            self.handed_out = self.commit_index;
            return out.push(batch.clone());
        }
        let next_bytes = self.log.get(from).map_or(0, Entry::size_bytes);
        // If nothing waits, one entry always goes out, however large.
        if next_bytes > room && unapplied > 0 {
            return;
        }
        for batch in self.log.slices_in_range(from, self.commit_index, room) {
            self.handed_out = LogIndex(self.handed_out.0 + batch.len() as u64);
            out.push(batch);
        }
    }
}
