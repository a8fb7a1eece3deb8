//! Rollback: disks that have returned to an older state. Raft assumes that this never happens, so a
//! majority of old copies can elect a leader that lacks committed entries. Two rules limit the
//! harm.
//!
//! 1. **A node that has heard of a committed entry elects no log that ends before it.** Every log
//!    that may rightly win has all committed entries (§5.4.3), so this blocks no safe election.
//! 2. **A node notes when its leader's log differs from its own committed entries**, so that its
//!    caller can stop it: it may have the only copy of them.
//!
//! For the first rule, each message comes with a *report*: an entry that its sender knows to be
//! committed. For the second, a follower compares the leader's entries with its own. Two logs have
//! *diverged* if one of them contradicts a committed entry of the other. Entries are *twins* if
//! they differ although they have the same index and term, which plain Raft rules out.
//!
//! The second rule raises no false alarm. This node has learned its commit index from a leader of
//! its own term or an earlier one. That stays true after a restart, because a snapshot or a
//! [`DurableCommit`](crate::DurableCommit) keeps the index only once that term is durable. So by
//! leader completeness, a leader that this node follows has all those entries.

use alloc::collections::VecDeque;

use super::Node;
use super::role::Role;
use crate::entries::Entries;
use crate::entry::{Entry, Payload};
use crate::event::{Event, Ignored};
use crate::log::Log;
use crate::message::Message;
use crate::origin::Origin;
use crate::types::{LogIndex, LogPosition, NodeId, Term, Timestamp};

/// A committed entry, and the peer that has reported it.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct PeerCommit {
    peer: NodeId,
    position: LogPosition,
}

/// How many terms of compacted entries a node remembers.
const COMPACTED_TERMS_MAX: usize = 64;

/// The terms of the entries that this node has compacted since its start, or since it has installed
/// a snapshot. With them, the node notices a contradiction of an entry that has left its log. The
/// list has the first compacted entry of each term, in order.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct CompactedTerms(VecDeque<LogPosition>);

impl CompactedTerms {
    /// Call this before the log is compacted up to `to`.
    pub(super) fn record(&mut self, log: &Log, to: LogIndex) {
        let mut index = log.base().index;
        while index < to
            && let Some(term) = log.term_at(index)
        {
            let last_recorded_term = self.0.back().map(|first| first.term);
            if last_recorded_term != Some(term) {
                self.0.push_back(LogPosition::new(term, index));
            }
            if self.0.len() > COMPACTED_TERMS_MAX {
                self.0.pop_front();
            }
            let last_of_term = log.find_conflict_by_term(to, term);
            index = last_of_term.index.next();
        }
    }

    /// `index` must lie before the log's base.
    fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.0.iter().rfind(|first| first.index <= index).map(|first| first.term)
    }
}

impl Node {
    /// Takes a peer's report, [`Origin::committed`]. A leader checks it against its own log. Any
    /// other node keeps the greatest position for elections, so a late report changes nothing.
    pub(super) fn track_peer_commit(&mut self, peer: NodeId, origin: Origin) {
        let Some((position, timestamp)) = origin.committed else { return };
        if !self.is_in_same_cluster(peer, origin) {
            return;
        }
        if matches!(self.role, Role::Leader(_)) {
            return self.send_proof_if_diverged(peer, position, timestamp);
        }
        if self.peer_commit.is_none_or(|known| position > known.position) {
            self.peer_commit = Some(PeerCommit { peer, position });
        }
    }

    /// Forgets a report once this node's leader has committed an entry of its own term, unless that
    /// leader made the report. If the leader's log has the reported entry, the report is no longer
    /// needed. If it does not, it is too late, and the report would only block the next election.
    pub(super) fn forget_overruled_report(&mut self, leader: NodeId) {
        let Some(report) = self.peer_commit else { return };
        let has_commit_in_term = self.log.term_at(self.commit_index) == Some(self.hard_state.term);
        if report.peer != leader && has_commit_in_term {
            self.peer_commit = None;
        }
    }

    /// On a leader: if the peer's committed entry `theirs` shows that the two logs have diverged,
    /// sends the peer a proof, so that the second rule takes effect there. It sends at most one in
    /// each round of heartbeats.
    ///
    /// Ordinary replication may never send such a proof. The leader's log may end before the peer's
    /// begins, the two may seem to match, or the peer may need a snapshot, which would erase its
    /// entries.
    fn send_proof_if_diverged(&mut self, peer: NodeId, theirs: LogPosition, timestamp: Timestamp) {
        let Some((prev, entries)) = self.proof_of_divergence(theirs, timestamp) else { return };
        let Role::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        let commit = self.commit_index;
        let Some(progress) = leader.peer_mut(peer) else { return };
        let round_of_last_proof = progress.confronted;
        if round_of_last_proof < round {
            progress.confronted = round;
            self.send(peer, Message::AppendEntries { prev, entries, commit, round });
        }
    }

    /// A part of this log that no log with the committed entry `theirs` can have, as the `prev` and
    /// the entries of an AppendEntries. `None` if this node can show no such part.
    fn proof_of_divergence(
        &self,
        theirs: LogPosition,
        timestamp: Timestamp,
    ) -> Option<(LogPosition, Entries)> {
        // If the terms contradict each other, a position without entries is proof enough.
        if self.contradicts_commit(theirs) {
            let disputed = theirs.index.min(self.commit_index);
            let prev = match self.known_term_at(disputed) {
                Some(term) => LogPosition::new(term, disputed),
                // The entry is compacted and its term forgotten. The peer's entry has a higher term
                // than the base, which comes later, so the base is proof too.
                None => self.log.base(),
            };
            return Some((prev, Entries::default()));
        }

        // A twin has the same position, so only the entry itself shows the difference.
        let own = self.log.get(theirs.index)?;
        let is_twin = own.term == theirs.term && own.timestamp != timestamp;
        if !is_twin {
            return None;
        }
        let prev_index = own.index.prev();
        let prev = LogPosition::new(self.known_term_at(prev_index)?, prev_index);
        Some((prev, Entries::from_iter([own.clone()])))
    }

    /// The first leader whose log has contradicted this node's committed entries, which only disks
    /// that lose synced data can cause. The node keeps its entries, but its state is no longer that
    /// of the cluster. **Serve no more reads, and do not restart it**: it may have the only copy.
    #[doc(alias("rollback", "divergence"))]
    #[must_use]
    pub const fn contradicted_by(&self) -> Option<NodeId> {
        self.contradicted_by
    }

    pub(super) fn report_contradiction(&mut self, leader: NodeId) {
        if self.contradicted_by.is_none() {
            self.contradicted_by = Some(leader);
        }
        self.report_ignored_input(Some(leader), Ignored::ContradictsCommit);
    }

    /// Whether the peer's log is of the same cluster as this one. The terms and indexes of one
    /// cluster mean nothing in another.
    fn is_in_same_cluster(&self, peer: NodeId, origin: Origin) -> bool {
        // After a restart, a node may have the cluster's id in its log, and not know yet that the
        // entry is committed. If that is this node, it uses the id in its configuration.
        let members = self.membership();
        let own_cluster = self.cluster.or(members.cluster());
        if origin.cluster == own_cluster {
            return true;
        }

        // A peer in that state tells no cluster id. It is recognized by the random id of its data
        // directory, if the configuration records that id for it.
        let has_recorded_directory =
            origin.directory.is_some() && origin.directory == members.directory(peer);
        origin.cluster.is_none() && has_recorded_directory
    }

    /// Applies the first rule to a log that ends at `last`, and that could otherwise be elected. If
    /// it ends before the reported entry, emits an event and returns that entry.
    pub(super) fn block_election_of(&mut self, last: LogPosition) -> Option<LogPosition> {
        let PeerCommit { peer, position } = self.peer_commit?;
        if last >= position {
            return None;
        }
        // An only voter is exempt. No other node could lead, and its operator may have accepted
        // the loss.
        let is_only_voter = self.membership().is_quorum(|id| id == self.config.id);
        if is_only_voter {
            return None;
        }
        self.events.push(Event::ElectionBlocked { peer, committed: position });
        Some(position)
    }

    /// Whether a log with an entry at this position lacks one that is committed here. Terms never
    /// fall along a log, so this can tell even where this node does not have the entry.
    pub(super) fn contradicts_commit(&self, position: LogPosition) -> bool {
        if position.index > self.commit_index {
            // An entry after the commit index cannot have a lower term than the last committed one.
            return self.can_never_commit(position);
        }
        match self.known_term_at(position.index) {
            Some(term) => term != position.term,
            // The entry is compacted and its term forgotten, but that was at most the base's term.
            None => position.term > self.log.base().term,
        }
    }

    fn known_term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.term_at(index).or_else(|| self.compacted_terms.term_at(index))
    }

    /// Whether a leader's entries, which follow on `prev`, show that its log has diverged from this
    /// one.
    pub(super) fn is_contradicted_by(&self, prev: LogPosition, entries: &[Entry]) -> bool {
        if self.contradicts_commit(prev) {
            return true;
        }
        // Entries after this log's end need no check. They can have no twins here. And terms never
        // fall, so their terms are high enough if that of the position before them is.
        let last = self.log.last().index;
        let mut overlap = entries.iter().take_while(|entry| entry.index <= last);
        overlap.any(|entry| self.contradicts_commit(entry.position()) || self.has_twin_of(entry))
    }

    /// Whether this log has another entry at the same position. Old copies of disks have forgotten
    /// their votes, so they can elect a second leader of a term.
    fn has_twin_of(&self, entry: &Entry) -> bool {
        let Some(own) = self.log.get(entry.index) else { return false };
        if own.term != entry.term {
            return false;
        }
        if own.timestamp != entry.timestamp {
            return true;
        }
        // An earlier release may have stored fewer fields of a configuration, so two copies of the
        // same configuration entry can differ. Contents are compared only if one is a command.
        let has_command = |it: &Entry| matches!(it.payload, Payload::Command(_));
        (has_command(own) || has_command(entry)) && own != entry
    }
}
