//! The commit index (§5.3, §5.4.2, Figure 8), and what follows when it rises.
//!
//! The node *hands out* committed entries to its caller, which applies them to the state machine.
//!
//! The node also reports the *fate* of each entry that the caller has proposed: committed,
//! superseded (it can never be committed), or unknown. It does so even after it has stopped
//! leading. Undecided entries wait in the queue `proposals`, oldest first. Each item there is a
//! *run* of consecutive entries of one term, stored as the positions of its first and last entry.
//! A *position* is an index with its term.

use super::Node;
use super::role::{FollowerState, Role};
use crate::entries::Committed;
use crate::entry::Entry;
use crate::event::Event;
use crate::output::{Fate, ProposalOutcome};
use crate::restored::DurableCommit;
use crate::types::{LogIndex, LogPosition};

impl Node {
    /// The last entry that is both committed and on this node's disk. The caller may store it, and
    /// pass it to [`restore_commit`](Self::restore_commit) after a restart.
    ///
    /// Returns `None` while the term, the vote, or a snapshot that replaces the log is not on disk
    /// yet.
    #[must_use]
    pub fn durable_commit(&self) -> Option<DurableCommit> {
        if !self.outbox.is_durable(self.hard_state) {
            return None;
        }
        let index = self.commit_index.min(self.log.durable_index());
        let Some(entry_term) = self.log.term_at(index) else {
            // A snapshot has replaced the log, and is not durable yet.
            return None;
        };
        let position = LogPosition::new(entry_term, index);
        Some(DurableCommit { position, term: self.hard_state.term })
    }

    /// Tells a newly started node what it knew to be committed before its restart. The node then
    /// hands those entries out without waiting for a leader, and lets no leader replace them.
    ///
    /// `position` is the committed entry, and `term` is the term that the node was in at the time.
    /// The call does nothing if the disk has since lost that entry or that term, which can happen
    /// when a damaged log is repaired.
    pub fn restore_commit(&mut self, DurableCommit { position, term }: DurableCommit) {
        let is_in_log = self.log.term_at(position.index) == Some(position.term);
        if is_in_log && term <= self.hard_state.term && position.index > self.commit_index {
            self.set_commit_index(position.index);
        }
        self.debug_check_invariants();
    }

    /// At a leader, commits the entries that a majority has on disk. The last of them must be of
    /// the leader's own term, because a majority alone does not protect an entry of an earlier
    /// term (§5.4.2).
    pub(super) fn advance_commit_index(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let durable_index_of = |id| {
            if id == self.config.id {
                // The leader's own entries count only once they are on disk, like a follower's.
                self.log.durable_index()
            } else {
                leader.peer(id).map_or(LogIndex(0), |peer| peer.match_index)
            }
        };
        let on_majority = self.membership().quorum_value(durable_index_of);
        if on_majority > self.commit_index
            && self.log.term_at(on_majority) == Some(self.hard_state.term)
        {
            self.set_commit_index(on_majority);
        }
    }

    /// At a follower, commits what the leader has committed, as far as this log is known to match
    /// the leader's (§5.3).
    pub(super) fn learn_commit_index(&mut self, leader_commit: LogIndex) {
        let Role::Follower(FollowerState { leader: Some(leader), .. }) = &self.role else {
            return;
        };
        let matches_up_to = leader.verified;
        let commit = leader_commit.min(matches_up_to);
        if commit > self.commit_index {
            self.set_commit_index(commit);
        }
    }

    /// Raises the commit index, and informs every part of the node that waits for a commit.
    pub(super) fn set_commit_index(&mut self, index: LogIndex) {
        debug_assert!(index > self.commit_index && index <= self.log.last().index);
        self.commit_index = index;

        // Update the estimate of how long a commit takes.
        self.measure_commit();
        // A leader steps down if its own disk stays behind the commit index for too long.
        self.compare_disk_with_commit();
        // The log names the cluster, and a commit can make that name certain.
        self.learn_cluster_id();

        self.events.push(Event::Committed { index });
        self.resolve_proposals();
        self.advance_membership_change();
        // Answer the reads that wait for a certain index to be committed.
        self.resolve_min_index_reads();
    }

    /// Tracks the proposed entries from `first` to `last` until their fate is known. If they follow
    /// the newest run directly, they extend that run.
    pub(super) fn track_proposal(&mut self, first: LogPosition, last: LogPosition) {
        if last < first {
            return; // The proposal is empty.
        }
        if let Some((_run_first, run_last)) = self.proposals.back_mut()
            && run_last.term == first.term
            && run_last.index.next() == first.index
        {
            *run_last = last;
        } else {
            self.proposals.push_back((first, last));
        }
    }

    /// Whether the entry at `position`, which must lie after the commit index, is ruled out.
    ///
    /// Every future leader has the last committed entry (§5.4), and terms never fall along a log.
    /// So an entry of an older term can never follow the last committed entry.
    pub(super) fn can_never_commit(&self, position: LogPosition) -> bool {
        self.log.term_at(self.commit_index).is_some_and(|committed| position.term < committed)
    }

    /// Reports the fate of every run that the commit index has reached or has ruled out.
    fn resolve_proposals(&mut self) {
        while let Some((first, last)) = self.proposals.front().copied() {
            let is_reached = first.index <= self.commit_index;
            let is_superseded = if is_reached {
                // If another entry was committed in place of the run's first entry, no log that
                // can still win an election has any entry of the run.
                !self.log.contains(first)
            } else {
                self.can_never_commit(first)
            };
            if !is_reached && !is_superseded {
                return; // The oldest run is still undecided.
            }
            self.proposals.pop_front();
            if is_superseded {
                self.report_proposal_fate(first, last, Fate::Superseded);
                continue;
            }

            // The run's first entry is committed. Find the last one that is.
            let last_reached = LogPosition::new(first.term, last.index.min(self.commit_index));
            let last_committed = if self.log.contains(last_reached) {
                last_reached
            } else {
                // A later leader has replaced the end of the run. This finds the last entry of the
                // run's term that is left in the log.
                self.log.find_conflict_by_term(last_reached.index, first.term)
            };
            self.report_proposal_fate(first, last_committed, Fate::Committed);
            if last_committed < last {
                // The next iteration examines the rest of the run.
                let rest = LogPosition::new(first.term, last_committed.index.next());
                self.proposals.push_front((rest, last));
            }
        }
    }

    /// Reports the fates of runs when a snapshot replaces the log. `snapshot` is the position of
    /// the snapshot's last entry. The node does not know the terms of the entries before that one.
    pub(super) fn resolve_proposals_by_snapshot(&mut self, snapshot: LogPosition) {
        while let Some((first, last)) = self.proposals.front().copied() {
            let begins_after_snapshot = first.index > snapshot.index;
            if begins_after_snapshot && first.term >= snapshot.term {
                return; // The run may still be committed after the snapshot.
            }
            self.proposals.pop_front();
            if begins_after_snapshot {
                // The run would follow a committed entry of a later term, which is impossible. The
                // loop goes on, because a newer run may begin at a lower index.
                self.report_proposal_fate(first, last, Fate::Superseded);
                continue;
            }

            // The run begins at an index that the snapshot covers.
            let fate = if first.term > snapshot.term {
                Fate::Superseded // The snapshot has no entry of so late a term.
            } else {
                Fate::Unknown // The snapshot may have these entries, or others in their place.
            };
            let last_covered = LogPosition::new(last.term, last.index.min(snapshot.index));
            self.report_proposal_fate(first, last_covered, fate);
            if last_covered < last {
                // The next iteration examines the rest of the run.
                let rest = LogPosition::new(first.term, snapshot.index.next());
                self.proposals.push_front((rest, last));
            }
        }
    }

    fn report_proposal_fate(&mut self, first: LogPosition, last: LogPosition, fate: Fate) {
        self.proposal_outcomes.push(ProposalOutcome { first, last, fate });
    }

    /// Hands out the committed entries after `handed_out`, the last index that the caller has got.
    /// As backpressure, at most `unapplied_bytes_max` bytes are handed out and not yet applied.
    pub(super) fn emit_committed(&mut self, out: &mut Committed) {
        if self.handed_out == self.commit_index {
            return;
        }
        let unapplied_bytes = self.log.bytes_between(self.applied, self.handed_out);
        let room = self.config.unapplied_bytes_max.saturating_sub(unapplied_bytes);
        let from = self.handed_out.next();

        // Fast path: the log stores entries in batches, and if the node keeps up, the entries that
        // are due are exactly the newest batch.
        if let Some(batch) = self.log.last_batch_if_exact_range(from, self.commit_index, room) {
            self.handed_out = self.commit_index;
            out.push(batch.clone());
            return;
        }

        // An entry that does not fit waits until the caller has applied more. But if everything is
        // applied, waiting makes no more room. Then `slices_in_range` returns the entry anyway.
        let next_entry_bytes = self.log.get(from).map_or(0, Entry::size_bytes);
        if next_entry_bytes > room && unapplied_bytes > 0 {
            return;
        }
        for batch in self.log.slices_in_range(from, self.commit_index, room) {
            self.handed_out = LogIndex(self.handed_out.0 + batch.len() as u64);
            out.push(batch);
        }
    }
}
