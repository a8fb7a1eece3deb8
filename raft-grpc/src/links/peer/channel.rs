//! The choice of a connection for each message, so that small messages never wait for large ones,
//! however slow the network is.
//!
//! A leader numbers its broadcasts of heartbeats. Such a number is a *round*, and every
//! AppendEntries carries the leader's latest round.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use raft_core::{Envelope, GroupId, Message, Round, Term};

/// A queue with its own connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerChannel {
    /// Heartbeats, votes, requests and replies: without them in time, a node starts an election.
    Urgent,
    /// Log entries, in order. Sending them may take seconds.
    Entries,
    /// Chunks of snapshots.
    Chunks,
}

/// Chooses the channels for the messages to one peer. An AppendEntries without entries is a
/// heartbeat only if it is the first message of its round.
#[derive(Debug, Default)]
pub(super) struct ChannelSelector {
    /// The term and the round of each group's last AppendEntries to this peer.
    rounds: Mutex<BTreeMap<GroupId, (Term, Round)>>,
}

impl ChannelSelector {
    /// Forgets a group that no longer runs here.
    pub(super) fn leave_group(&self, group: GroupId) {
        self.rounds.lock().unwrap_or_else(PoisonError::into_inner).remove(&group);
    }

    /// Chooses the channel of a message. Call this for every message, in order.
    pub(super) fn channel_of(&self, envelope: &Envelope) -> PeerChannel {
        match &envelope.message {
            Message::SnapshotChunk { .. } => PeerChannel::Chunks,
            Message::AppendEntries { entries, round, .. } => {
                let latest = (envelope.term, *round);
                let mut rounds = self.rounds.lock().unwrap_or_else(PoisonError::into_inner);
                let previous = rounds.insert(envelope.group, latest);
                let begins_round = previous != Some(latest);
                // A heartbeat begins a round. It may overtake entries, because it does not refer to
                // those that are still on their way. A later message of the same round must not: it
                // may ask whether earlier entries have arrived.
                if begins_round && entries.is_empty() {
                    PeerChannel::Urgent
                } else {
                    PeerChannel::Entries
                }
            }
            _ => PeerChannel::Urgent,
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use raft_core::{DiskEpoch, Entries, Entry, LogIndex, LogPosition, NodeId, Payload, Timestamp};

    use super::*;

    pub(crate) fn append_entries(group: u64, round: u64, entries: u64) -> Envelope {
        let entry = |index| Entry {
            index: LogIndex(index),
            term: Term(1),
            timestamp: Timestamp(0),
            payload: Payload::Noop,
        };
        let entries: Entries = (1..=entries).map(entry).collect::<Vec<_>>().into();
        let (prev, commit, round) = (LogPosition::ZERO, LogIndex(0), Round(round));
        let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let (group, term, disk_epoch) = (GroupId(group), Term(1), DiskEpoch(0));
        let message = Message::AppendEntries { prev, entries, commit, round };
        Envelope { group, from, to, term, disk_epoch, message }
    }

    #[test]
    fn only_heartbeats_bypass_queued_entries() {
        let heartbeats = ChannelSelector::default();
        let channel_of =
            |group, round, entries| heartbeats.channel_of(&append_entries(group, round, entries));
        assert_eq!(channel_of(0, 1, 3), PeerChannel::Entries);
        assert_eq!(channel_of(0, 1, 0), PeerChannel::Entries, "it tells what is committed");
        assert_eq!(channel_of(0, 2, 0), PeerChannel::Urgent);
        assert_eq!(
            channel_of(0, 2, 0),
            PeerChannel::Entries,
            "it asks whether the entries have arrived"
        );
        assert_eq!(channel_of(7, 2, 0), PeerChannel::Urgent, "another group has rounds of its own");
        assert_eq!(channel_of(0, 3, 0), PeerChannel::Urgent);
    }
}
