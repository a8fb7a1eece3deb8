//! Rollback: disks that have returned to an older state. Raft assumes that this never happens, so a
//! majority of old copies can elect a leader that lacks committed entries. Two rules limit the
//! harm.
//!
//! 1. **A node that has heard of a committed entry elects no log that ends before that entry.** A
//!    rightful leader has all committed entries (§5.4.3), so this blocks no safe election.
//! 2. **A node notes when its leader's log differs from its own committed entries.** The caller can
//!    then stop the node, which may have the only copy of those entries.
//!
//! For the first rule, each message comes with a *report*: an entry that its sender knows to be
//! committed. For the second rule, a follower compares the leader's entries with its own. Two logs
//! have *diverged* if one of them contradicts a committed entry of the other.
//!
//! Two entries are *twins* if they differ although they have the same index and term. Plain Raft
//! rules that out. But old copies of disks have forgotten their votes, and so can elect a second
//! leader of a term.
//!
//! On sound disks, the second rule raises no false alarm. A node's committed entries were committed
//! in its current term or an earlier one, so by leader completeness its leader has them all. A
//! restart does not break this: a snapshot or a [`DurableCommit`](crate::DurableCommit) stores a
//! commit index only once the node's term is on disk too.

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

/// The terms of compacted entries, by which the node notices a contradiction of an entry that has
/// left its log. The list has the position of the first compacted entry of each term, oldest first.
/// It is only in memory, and starts empty after a restart or the installation of a snapshot.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct CompactedTerms(VecDeque<LogPosition>);

impl CompactedTerms {
    /// Adds the terms from the log's base on. Call this before the log is compacted up to `to`.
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

    /// The term of the entry at `index`, unless it is forgotten. `index` must lie before the log's
    /// base, which is the last compacted entry.
    fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.0.iter().rfind(|first| first.index <= index).map(|first| first.term)
    }
}

impl Node {
    /// Takes a peer's report, [`Origin::committed`]. A leader checks the report against its own
    /// log. Any other node keeps it for the first rule, unless it has a report of a later entry
    /// already.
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

    /// Forgets the report once `leader`, whom this node follows, has committed an entry of its own
    /// term. If the leader's log has the reported entry, the report is no longer needed. If the log
    /// lacks it, the cluster has moved on without the entry, and the report would only block the
    /// next election. A report that this leader has made itself is kept.
    pub(super) fn forget_overruled_report(&mut self, leader: NodeId) {
        let Some(report) = self.peer_commit else { return };
        let has_commit_in_term = self.log.term_at(self.commit_index) == Some(self.hard_state.term);
        if report.peer != leader && has_commit_in_term {
            self.peer_commit = None;
        }
    }

    /// On a leader: checks the peer's report, the entry at `theirs` with `timestamp`. If the two
    /// logs have diverged, sends the peer a *proof*: an AppendEntries that contradicts the peer's
    /// committed entries, so that the second rule takes effect there. A peer gets at most one proof
    /// for each broadcast of heartbeats, or *round*.
    ///
    /// Ordinary replication may never show the peer a contradiction, in these cases:
    ///
    /// - The leader's log ends before the peer's log begins.
    /// - The logs seem to match, because their entries are twins.
    /// - The peer needs a snapshot, which would erase its entries.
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

    /// The `prev` and the entries of a proof: a part of this log that contradicts the committed
    /// entry `theirs`. Returns `None` if the logs agree, or if this node lacks the entries to show
    /// that they do not.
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

    /// The first leader whose log has contradicted this node's committed entries, if any. Only
    /// disks that lose synced data can cause that.
    ///
    /// The node keeps its entries, but its state is no longer that of the cluster. **Serve no more
    /// reads, and do not restart the node**: it may have the only copy of those entries.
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

    /// Applies the first rule to a candidate whose log ends at `last`. If the election is blocked,
    /// this emits an event and returns the reported entry that the log lacks. Because of the event,
    /// call this only if the candidate could otherwise be elected.
    pub(super) fn block_election_of(&mut self, last: LogPosition) -> Option<LogPosition> {
        let PeerCommit { peer, position } = self.peer_commit?;
        if last >= position {
            return None;
        }
        // An only voter is exempt. No other node could lead, and its operator may have accepted
        // that the entry is lost.
        let is_only_voter = self.membership().is_quorum(|id| id == self.config.id);
        if is_only_voter {
            return None;
        }
        self.events.push(Event::ElectionBlocked { peer, committed: position });
        Some(position)
    }

    /// Whether another log, which has an entry at `position`, must lack an entry that is committed
    /// here. Terms never fall along a log, so this can be decided even for some indexes at which
    /// this node has no entry.
    pub(super) fn contradicts_commit(&self, position: LogPosition) -> bool {
        if position.index > self.commit_index {
            // An entry after the commit index cannot have a lower term than the last committed one.
            return self.can_never_commit(position);
        }
        match self.known_term_at(position.index) {
            Some(term) => term != position.term,
            // This node has compacted its entry and forgotten the term. But the entry came before
            // the log's base, so its term was at most that of the base.
            None => position.term > self.log.base().term,
        }
    }

    /// The term at `index`, from the log or from the remembered terms of compacted entries.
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

    /// Whether this log has a twin of `entry`.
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
