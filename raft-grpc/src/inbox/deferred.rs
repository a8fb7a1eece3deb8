//! Entries that arrive while the log prepares its next segment wait here. If they were dropped, the
//! leader would see a loss, send its whole window again, and slow down.

use std::collections::VecDeque;
use std::sync::Arc;

use raft_core::{Envelope, LogIndex, Message, Origin};
use raft_env::sim;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::common::queue::ByteSize as _;

/// Four of a leader's windows. The groups of a host share it, as they share the segment.
const BYTES_MAX: usize = 32 << 20;

/// A message counts as at least so many bytes, which limits their number.
const MESSAGE_BYTES_MIN: u64 = 1024;

/// Creates the room for the deferred messages of all groups of a node.
pub(crate) fn shared_room() -> Arc<Semaphore> {
    Arc::new(Semaphore::new(sim::knob("bytes that wait for a segment", BYTES_MAX, 4096)))
}

/// The deferred messages of one group, in the order of their arrival.
#[derive(Debug)]
pub(crate) struct Deferred {
    queue: VecDeque<(Origin, Envelope, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
}

impl Deferred {
    pub(crate) const fn new(room: Arc<Semaphore>) -> Self {
        Self { queue: VecDeque::new(), room }
    }

    /// Whether this message builds on deferred entries, so that a log up to `last` would refuse it.
    /// A heartbeat never does.
    pub(crate) fn precedes(&self, envelope: &Envelope, last: LogIndex) -> bool {
        self.queue.back().is_some_and(|(_, deferred, _)| deferred.term == envelope.term)
            && matches!(envelope.message, Message::AppendEntries { prev, .. } if prev.index > last)
    }

    /// Drops a message that does not fit: the leader sends it again.
    pub(crate) fn push(&mut self, origin: Origin, envelope: Envelope) {
        let bytes = u32::try_from(envelope.size_bytes().max(MESSAGE_BYTES_MIN)).unwrap_or(u32::MAX);
        if let Ok(permit) = Arc::clone(&self.room).try_acquire_many_owned(bytes) {
            self.queue.push_back((origin, envelope, permit));
        }
    }

    pub(crate) fn front(&self) -> Option<&Envelope> {
        self.queue.front().map(|(_, envelope, _)| envelope)
    }

    pub(crate) fn pop(&mut self) -> Option<(Origin, Envelope)> {
        let (origin, envelope, _) = self.queue.pop_front()?;
        if self.queue.is_empty() {
            self.queue.shrink_to_fit();
        }
        Some((origin, envelope))
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{DiskEpoch, Entries, GroupId, LogPosition, NodeId, Round, Term};

    use super::*;

    fn append_after(index: u64, term: u64) -> Envelope {
        let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let (term, entries) = (Term(term), Entries::default());
        let prev = LogPosition::new(term, LogIndex(index));
        let message =
            Message::AppendEntries { prev, entries, commit: LogIndex(0), round: Round(0) };
        Envelope { group: GroupId(0), from, to, term, disk_epoch: DiskEpoch(0), message }
    }

    #[test]
    fn groups_at_shared_limit_defer_nothing_until_one_has_drained() {
        let room = Arc::new(Semaphore::new(2 * MESSAGE_BYTES_MIN as usize));
        let (mut one, mut other) = (Deferred::new(Arc::clone(&room)), Deferred::new(room));
        for index in 1..=3 {
            one.push(Origin::default(), append_after(index, 1));
        }
        other.push(Origin::default(), append_after(1, 1));
        assert_eq!(other.front(), None);
        let drained: Vec<_> = std::iter::from_fn(|| one.pop()).map(|it| it.1).collect();
        assert_eq!(drained, [append_after(1, 1), append_after(2, 1)]);
        other.push(Origin::default(), append_after(1, 1));
        assert!(other.front().is_some());
    }

    #[test]
    fn heartbeats_and_new_leaders_pass_deferred_entries() {
        let mut deferred = Deferred::new(shared_room());
        assert!(!deferred.precedes(&append_after(9, 1), LogIndex(5)));
        deferred.push(Origin::default(), append_after(5, 1));
        assert!(deferred.precedes(&append_after(9, 1), LogIndex(5)));
        assert!(!deferred.precedes(&append_after(5, 1), LogIndex(5)));
        assert!(!deferred.precedes(&append_after(9, 2), LogIndex(5)));
    }
}
