//! The checks that every message passes first: the node drops nonsense and late messages, and
//! adopts a newer term (Figure 2, rules for all servers).
//!
//! A message comes in an `Envelope`, which has its addresses and its term. The `Origin` beside it
//! is what the sender tells about itself: who it is, and how far it has come.

use super::Node;
use crate::entry::Entry;
use crate::event::Ignored;
use crate::message::{AppendOutcome, BallotKind, Envelope, Message, Round};
use crate::origin::Origin;
use crate::types::{INDEX_MAX, LogIndex, LogPosition, NodeId, TERM_MAX, Term, Timestamp};

/// A term this far above this node's must come from a corrupt message, because each election raises
/// the term by only one.
const TERM_JUMP_MAX: u64 = 1 << 32;

impl Node {
    /// Checks a message, adopts a newer term (Figure 2, rules for all servers), and dispatches the
    /// message to its handler.
    pub(super) fn on_message(&mut self, origin: Origin, envelope: Envelope) {
        let objection = self.precheck_message(origin, &envelope);
        // `origin` reports an entry that the sender knows to be committed, and this node then
        // elects no log without that entry. The entry is committed even if the message itself is
        // dropped. So the report counts, unless the message is not for this node or is corrupt.
        if !matches!(objection, Some(Ignored::Misdirected | Ignored::AbsurdTerm)) {
            self.track_peer_commit(envelope.from, origin);
        }
        if let Some(why) = objection {
            return self.report_ignored_input(Some(envelope.from), why);
        }

        let Envelope { group: _, from, to: _, term, disk_epoch, message } = envelope;
        self.track_peer_disk_epoch(from, origin, disk_epoch);
        if let Some(index) = origin.applied {
            self.track_peer_applied(from, index);
        }
        // The window is how many bytes of a snapshot the sender accepts ahead of its requests.
        if let Some(bytes) = origin.snapshot_window_bytes {
            self.track_peer_window(from, bytes);
        }

        if term < self.hard_state.term {
            return self.on_stale_term(from, message);
        }
        if term > self.hard_state.term {
            self.become_follower(term);
        }
        let is_from_leader =
            matches!(message, Message::AppendEntries { .. } | Message::InstallSnapshot { .. });
        if is_from_leader && self.cluster.is_none() {
            // A node that takes entries from a leader belongs to that leader's cluster, even before
            // its log has the entry that records the cluster's id.
            self.cluster = origin.cluster;
        }

        match message {
            Message::RequestVote { ballot, last } => {
                self.on_request_vote(from, origin, ballot, last);
            }
            Message::RequestVoteReply { ballot, granted } => {
                self.on_request_vote_reply(from, ballot, granted);
            }
            Message::AppendEntries { prev, entries, commit, round } => {
                self.on_append_entries(from, prev, entries, commit, round);
            }
            Message::AppendEntriesReply { round, outcome } => {
                self.on_append_entries_reply(from, round, outcome);
            }
            Message::ReadIndex { ticket, lease } => self.on_read_index(from, ticket, lease),
            Message::ReadIndexReply { ticket, index } => {
                self.on_read_index_reply(from, ticket, index);
            }
            Message::InstallSnapshot { snapshot } => self.on_install_snapshot(from, snapshot),
            Message::SnapshotRequest { snapshot, offset } => {
                self.on_snapshot_request(from, snapshot, offset);
            }
            Message::SnapshotChunk { snapshot, offset, bytes } => {
                self.on_snapshot_chunk(from, snapshot, offset, bytes);
            }
            Message::TimeoutNow => self.on_timeout_now(from),
        }
    }

    /// Returns why a message must be dropped, without even its term taking effect.
    fn precheck_message(&self, origin: Origin, envelope: &Envelope) -> Option<Ignored> {
        let Envelope { group, from, to, term, disk_epoch, message } = envelope;
        if *group != self.config.group || *to != self.config.id || *from == self.config.id {
            return Some(Ignored::Misdirected);
        }
        if *term > TERM_MAX || term.0 > self.hard_state.term.0.saturating_add(TERM_JUMP_MAX) {
            return Some(Ignored::AbsurdTerm);
        }
        if let Some(why) = self.check_sender_identity(origin, envelope) {
            return Some(why);
        }
        // The disk epoch is a counter that a peer raises when its disk has lost entries. A message
        // of an earlier epoch may acknowledge entries that are gone.
        if *disk_epoch < self.disk_epoch_of(*from, origin) {
            return Some(Ignored::StaleDiskEpoch);
        }
        match message {
            // A node that hears from a leader does not help to depose it (thesis §4.2.3, §9.6),
            // unless that leader has agreed, as in a leadership transfer.
            Message::RequestVote { ballot, .. }
                if *term >= self.hard_state.term
                    && ballot.kind != BallotKind::Transfer
                    && self.leader_is_alive() =>
            {
                Some(Ignored::LeaderIsAlive)
            }
            // Another node may have had this node's id before. So this node votes only once its log
            // shows that it is the member with that id.
            Message::RequestVote { .. } if !self.may_vote(origin) => Some(Ignored::NotAdmitted),
            Message::AppendEntries { prev, entries, .. }
                if !is_well_formed(*prev, entries, *term) =>
            {
                Some(Ignored::Malformed)
            }
            Message::InstallSnapshot { snapshot } if !snapshot.base.is_valid_in_term(*term) => {
                Some(Ignored::Malformed)
            }
            _ => None,
        }
    }

    /// Handles a message of an earlier term. A request is answered with the current term, so that
    /// its sender stops asking (§5.1); an answer is dropped.
    fn on_stale_term(&mut self, from: NodeId, message: Message) {
        match message {
            Message::RequestVote { ballot, .. } => {
                self.send(from, Message::RequestVoteReply { ballot, granted: false });
            }
            Message::ReadIndex { ticket, .. } => {
                self.send(from, Message::ReadIndexReply { ticket, index: None });
            }
            // The refusal carries the current term, and the sender may have become the leader of
            // that term by now. A leader numbers its rounds of heartbeats from 1 in each term, and
            // takes an echoed round as a sign of support. The request's round is of the old term,
            // so the refusal names round 0 instead, which confirms nothing.
            Message::AppendEntries { .. } | Message::InstallSnapshot { .. } => {
                let round = Round(0);
                // Only the term of this refusal matters, so it names no entry.
                let outcome = AppendOutcome::Refused { prev: LogIndex(0), hint: LogPosition::ZERO };
                self.send(from, Message::AppendEntriesReply { round, outcome });
            }
            // The content of a snapshot does not depend on the term, so these two are handled as
            // usual, and not reported as ignored.
            Message::SnapshotRequest { snapshot, offset } => {
                return self.on_snapshot_request(from, snapshot, offset);
            }
            Message::SnapshotChunk { snapshot, offset, bytes } => {
                return self.on_snapshot_chunk(from, snapshot, offset, bytes);
            }
            // The vote no longer counts, but its delay shows how long an election needs.
            Message::RequestVoteReply { ballot, .. } => self.measure_vote_reply(from, ballot),
            Message::AppendEntriesReply { .. }
            | Message::ReadIndexReply { .. }
            | Message::TimeoutNow => {}
        }
        self.report_ignored_input(Some(from), Ignored::StaleTerm);
    }
}

/// Whether a leader of `term` could send these entries after `prev`.
fn is_well_formed(prev: LogPosition, entries: &[Entry], term: Term) -> bool {
    let end = prev.index.0.saturating_add(entries.len() as u64);
    if prev.term > term || end > INDEX_MAX.0 {
        return false;
    }

    let mut last = prev;
    let mut last_timestamp = Timestamp::default();
    for entry in entries {
        let follows = entry.index == last.index.next()
            && entry.term >= last.term
            && entry.term <= term
            && entry.timestamp >= last_timestamp;
        if !follows {
            return false;
        }
        last = entry.position();
        last_timestamp = entry.timestamp;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Payload;

    #[test]
    fn entries_beyond_max_index_are_malformed() {
        let entry = |index| Entry {
            index: LogIndex(index),
            term: Term(1),
            timestamp: Timestamp(0),
            payload: Payload::Noop,
        };
        let last = INDEX_MAX.0;
        let behind = |index| LogPosition::new(Term(1), LogIndex(index));
        assert!(is_well_formed(behind(last - 1), &[entry(last)], Term(1)));
        assert!(!is_well_formed(behind(last), &[entry(last + 1)], Term(1)));
    }
}
