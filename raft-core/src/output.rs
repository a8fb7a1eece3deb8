//! The output of a node: work for its caller, and the results of earlier requests.

use alloc::vec::Vec;

use crate::entries::Committed;
use crate::event::Event;
use crate::message::Envelope;
use crate::refusal::ReadRefused;
use crate::snapshot::{ChunkOrder, Incoming, LogBase, Snapshot};
use crate::types::{LogIndex, LogPosition};
use crate::write::Write;

/// Moves items to the end of a buffer of the [`Output`]. Most polls have no items, and the check
/// saves the call of `memcpy` that `append` would make even then.
#[inline]
pub(crate) fn drain_into<T>(items: &mut Vec<T>, to: &mut Vec<T>) {
    if !items.is_empty() {
        to.append(items);
    }
}

/// All work for the caller, filled by [`Node::poll`](crate::Node::poll). Keep one and reuse it: its
/// buffers keep their capacity. Take each field (destructure without `..`, so that you do not miss
/// a new one).
///
/// The fields are independent: the messages may leave before the write is on disk, the entries may
/// be applied before the messages leave.
#[derive(Debug, Default)]
pub struct Output {
    /// The write to make durable; hand back its [`Receipt`](crate::Receipt). A poll adds at most
    /// one; many may be in flight, and they must reach the disk in order.
    pub write: Option<Write>,
    /// Messages to send now. The network may lose, repeat and reorder them, which costs time but
    /// is safe.
    pub messages: Vec<Envelope>,
    /// The snapshot that must replace the state machine's state before `committed` is applied. The
    /// [`Write`](crate::Write::snapshot) with it is durable, so a state machine that keeps its
    /// state on disk is never ahead of an empty log. Report
    /// [`Input::Applied`](crate::Input::Applied) when done.
    pub restore: Option<Snapshot>,
    /// Committed entries to apply, in order, each at most once between two starts of the node. They
    /// have no gap, except where `restore` fills it. Report
    /// [`Input::Applied`](crate::Input::Applied) when done.
    pub committed: Committed,
    /// Reads whose index is known, or that failed.
    pub reads: Vec<ReadOutcome>,
    /// The outcomes of proposals that this node accepted.
    pub proposals: Vec<ProposalOutcome>,
    /// The outcomes of membership changes that this node accepted.
    pub changes: Vec<ChangeOutcome>,
    /// A snapshot is due: the log has grown enough since the last one, as
    /// [`Config::snapshot_after_bytes`](crate::Config) says. A caller that cannot take one may
    /// ignore this; it is set again after as many bytes more.
    pub snapshot_due: bool,
    /// Chunks of stored snapshots to read for peers; answer each with
    /// [`Input::ChunkRead`](crate::Input::ChunkRead). At most one per peer is open.
    pub chunks: Vec<ChunkOrder>,
    /// Storage steps for a snapshot that this node receives, in order.
    pub incoming: Vec<Incoming>,
    /// The new base of the log, the point after which it begins. The storage may drop the entries
    /// up to it at any time, and must keep the base for [`Restored::base`](crate::Restored).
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
    /// The read sees every write that was acknowledged before it began: a majority confirms the
    /// leader first (thesis §6.4).
    #[default]
    Linearizable,
    /// As [`Consistency::Linearizable`], but a leader whose lease holds answers at once. This
    /// relies on clocks that drift apart by no more than
    /// [`Config::lease_clock_drift_ppm`](crate::Config) (thesis §6.4.1). Without a lease, a
    /// majority confirms the leader.
    Lease,
    /// The read sees at least the entries up to this index, such as that of the reader's own last
    /// write, on any node. It waits until this node knows that index to be committed, for at most
    /// an election timeout.
    AtLeast(LogIndex),
}

/// The number of a read that a node accepted, in the order of the calls, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// The result of a read (thesis §6.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReadOutcome {
    /// The read.
    pub id: ReadId,
    /// The index that the state machine must have applied before it is read, or why the read
    /// failed. After an error the read may be retried at once; it has no effects.
    pub index: Result<LogIndex, ReadRefused>,
}

/// The positions of one proposal's commands in the log, which are contiguous.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// The position of the first command.
    pub first: LogPosition,
    /// The position of the last one, of the same term.
    pub last: LogPosition,
}

/// The outcome of a run of proposed entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProposalOutcome {
    /// The first of them.
    pub first: LogPosition,
    /// The last of them.
    pub last: LogPosition,
    /// Their outcome.
    pub fate: Fate,
}

/// Outcome of a proposal or a membership change.
#[doc(alias = "outcome")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fate {
    /// The entries are committed for ever; they come, or came, in [`Output::committed`].
    Committed,
    /// Other entries were committed instead: no node ever applies these.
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
    /// Outcome of the change. Committed: the target is in effect and committed, and any joint phase
    /// is over. Superseded: the change never has an effect. Unknown: this node cannot tell.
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
