//! The output of a node: work for its caller, and the results of earlier requests.

use alloc::vec::Vec;

use crate::entries::Committed;
use crate::event::Event;
use crate::message::Envelope;
use crate::refusal::ReadRefused;
use crate::snapshot::{ChunkOrder, Incoming, LogBase, Snapshot};
use crate::types::{LogIndex, LogPosition};
use crate::write::Write;

/// Moves `items` to the end of `to`, a buffer of the [`Output`]. Usually `items` is empty, and
/// `append` would call `memcpy` even then. The check saves that call.
#[inline]
pub(crate) fn drain_into<T>(items: &mut Vec<T>, to: &mut Vec<T>) {
    if !items.is_empty() {
        to.append(items);
    }
}

/// All work that a node has for its caller. [`Node::poll`](crate::Node::poll) fills it.
///
/// Reuse one `Output` for all polls, so that its buffers keep their capacity. After each poll, take
/// the work out of every field. Destructure the struct without `..`, so that the compiler reports a
/// field that a later release adds.
///
/// Unless a field says otherwise, the caller may handle the fields in any order. For example, it
/// may send the messages before the write is on disk.
#[derive(Debug, Default)]
pub struct Output {
    /// The write to make durable. Pass its [`Receipt`](crate::Receipt) to the node afterwards. The
    /// caller may poll again before that, so many writes may be in flight. They must reach the disk
    /// in the order of the polls.
    pub write: Option<Write>,
    /// Messages to send now. The network may lose, repeat and reorder them, which costs time but
    /// is safe.
    pub messages: Vec<Envelope>,
    /// A snapshot from a peer. Replace the state machine's state with it before applying
    /// `committed`, and then report [`Input::Applied`](crate::Input::Applied).
    ///
    /// The snapshot appears here only after the [`Write`](crate::Write::snapshot) that stores it is
    /// durable. So a crash cannot leave a state machine that has the snapshot on its own disk
    /// beside a log that lacks it.
    pub restore: Option<Snapshot>,
    /// Committed entries to apply, in order. Report [`Input::Applied`](crate::Input::Applied) when
    /// done. They continue the entries of the previous poll, or the snapshot in `restore`. An entry
    /// is repeated only after a restart of the node.
    pub committed: Committed,
    /// The outcomes of reads that this node accepted.
    pub reads: Vec<ReadOutcome>,
    /// The outcomes of proposals that this node accepted.
    pub proposals: Vec<ProposalOutcome>,
    /// The outcomes of membership changes that this node accepted.
    pub changes: Vec<ChangeOutcome>,
    /// Asks the caller to take a snapshot of the state machine, because the log has grown by
    /// [`Config::snapshot_after_bytes`](crate::Config) or more. The caller may ignore this. The
    /// node asks again when the log has grown by the same amount again.
    pub snapshot_due: bool,
    /// Chunks of stored snapshots that peers need. Read each chunk from the storage, and pass it to
    /// the node as [`Input::ChunkRead`](crate::Input::ChunkRead). The node waits for at most one
    /// chunk per peer at a time.
    pub chunks: Vec<ChunkOrder>,
    /// What the storage must do, in this order, for a snapshot that this node is downloading from a
    /// peer.
    pub incoming: Vec<Incoming>,
    /// Set when the node has compacted its log. The value is the new *base*: the last entry that is
    /// no longer in the log. The storage may drop the entries up to the base at any time. It must
    /// keep the base itself, because the next start needs it as
    /// [`Restored::base`](crate::Restored).
    pub compacted: Option<LogBase>,
    /// Events for logs, metrics and checkers.
    pub events: Vec<Event>,
}

impl Output {
    /// Whether there is nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let Self {
            write,
            messages,
            restore,
            committed,
            reads,
            proposals,
            changes,
            snapshot_due,
            chunks,
            incoming,
            compacted,
            events,
        } = self;
        write.is_none()
            && messages.is_empty()
            && restore.is_none()
            && committed.is_empty()
            && reads.is_empty()
            && proposals.is_empty()
            && changes.is_empty()
            && !snapshot_due
            && chunks.is_empty()
            && incoming.is_empty()
            && compacted.is_none()
            && events.is_empty()
    }
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before the read began. For that, a majority
    /// first confirms that the leader still leads (thesis §6.4).
    #[default]
    Linearizable,
    /// As [`Consistency::Linearizable`], but a leader that holds a lease answers without asking a
    /// majority (thesis §6.4.1). This is safe only if the clocks drift apart by no more than
    /// [`Config::lease_clock_drift_ppm`](crate::Config).
    Lease,
    /// The read sees at least the entries up to this index, for example the index of the reader's
    /// own last write. Any node can serve it. The read waits until the node knows that the index is
    /// committed, and fails if that takes more than an election timeout.
    AtLeast(LogIndex),
}

/// Identifies a read. A node numbers the reads that it accepts, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// The result of a read (thesis §6.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadOutcome {
    /// The read.
    pub id: ReadId,
    /// The read index: the caller serves the read once the state machine has applied this index. A
    /// read that has failed may be retried at once.
    pub index: Result<LogIndex, ReadRefused>,
}

/// Where the leader has appended the commands of one proposal. They follow each other in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The position of the first command.
    pub first: LogPosition,
    /// The position of the last command, in the same term.
    pub last: LogPosition,
}

/// The outcome of the proposed entries from `first` to `last`, which all have the same term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProposalOutcome {
    /// The position of the first entry.
    pub first: LogPosition,
    /// The position of the last entry.
    pub last: LogPosition,
    /// What has become of these entries.
    pub fate: Fate,
}

/// Outcome of a proposal or a membership change.
#[doc(alias = "outcome")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fate {
    /// The entries are committed. They are in [`Output::committed`] of this poll or of another one.
    Committed,
    /// Other entries were committed in their place, so no node ever applies the proposed entries.
    Superseded,
    /// This node cannot tell, for example because a snapshot replaced that part of its log. The
    /// entries may be committed, so a retry may apply a command twice.
    Unknown,
}

/// The result of a membership change that this node accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ChangeOutcome {
    /// The position that [`Node::change_membership`](crate::Node::change_membership) returned.
    pub change: LogPosition,
    /// What has become of the change:
    ///
    /// - [`Fate::Committed`]: the requested members are in effect and committed. If the change
    ///   needed joint consensus, the joint phase is over.
    /// - [`Fate::Superseded`]: the change was lost, and will never be committed.
    /// - [`Fate::Unknown`]: this node cannot tell.
    pub fate: Fate,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Entry, Payload};
    use crate::membership::Membership;
    use crate::message::Message;
    use crate::types::{DiskEpoch, GroupId, NodeId, Term, Timestamp};
    use alloc::vec;

    fn snapshot(node: NodeId) -> Snapshot {
        let base = LogBase::initial(Membership::new([node]).unwrap());
        Snapshot { base, length: 1, digest: 2 }
    }

    fn entry() -> Entry {
        let (index, term, timestamp) = (LogIndex(1), Term(1), Timestamp(0));
        Entry { index, term, timestamp, payload: Payload::Noop }
    }

    fn message(node: NodeId) -> Envelope {
        Envelope {
            group: GroupId(0),
            from: node,
            to: node,
            term: Term(1),
            disk_epoch: DiskEpoch(0),
            message: Message::TimeoutNow,
        }
    }

    #[test]
    fn output_with_any_field_set_is_not_empty() {
        let node = NodeId::new(1).unwrap();
        let (snapshot, at) = (snapshot(node), LogPosition::new(Term(1), LogIndex(1)));
        let (base, id) = (snapshot.base.clone(), snapshot.id());
        let order = ChunkOrder { to: node, snapshot: id, offset: 0, bytes_max: 1 };
        let read = ReadOutcome { id: ReadId(1), index: Ok(LogIndex(1)) };
        let (change, fate) = (at, Fate::Committed);
        let mut committed = Committed::default();
        committed.push(vec![entry()].into());
        let with = |set: &dyn Fn(&mut Output)| {
            let mut output = Output::default();
            set(&mut output);
            output
        };
        assert!(with(&|_| {}).is_empty());
        let outputs = [
            with(&|o| o.write = Some(Write::detached(None, None, vec![]))),
            with(&|o| o.messages.push(message(node))),
            with(&|o| o.restore = Some(snapshot.clone())),
            with(&|o| o.committed = committed.clone()),
            with(&|o| o.reads.push(read)),
            with(&|o| o.proposals.push(ProposalOutcome { first: at, last: at, fate })),
            with(&|o| o.changes.push(ChangeOutcome { change, fate })),
            with(&|o| o.snapshot_due = true),
            with(&|o| o.chunks.push(order)),
            with(&|o| o.incoming.push(Incoming::Abandon(id))),
            with(&|o| o.compacted = Some(base.clone())),
            with(&|o| o.events.push(Event::QuorumLost { term: Term(1) })),
        ];
        for output in outputs {
            assert!(!output.is_empty(), "{output:?}");
        }
    }
}
