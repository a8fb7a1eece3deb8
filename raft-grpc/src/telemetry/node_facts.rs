//! What a node shows to the invariants of a simulation. Outside one, nothing here does any work.

use bytes::Bytes;
use raft_core::{
    AppendOutcome, DirectoryId, DurableCommit, Entry, Envelope, GroupId, HardState, LogIndex,
    LogPosition, Message, Node, NodeId, Status, Term, Timestamp,
};
use raft_env::sim::observe;

/// A step of a node, for `raft-testkit`.
#[derive(Debug)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Fact {
    /// The node starts. It must remember that its disk may have `lost` the entries up to here.
    Started { lost: LogPosition },
    /// The next fact of this process concerns this group of a host.
    InGroup(GroupId),
    /// The node has read the log with the id `log`, in the `directory` by which the others know it. It
    /// must have kept its promises: the `last` entry may be one that it knows to be lost. A new log that
    /// has `joined` its group must keep those of its predecessors in the directory.
    #[non_exhaustive]
    Recovered { directory: u128, log: u128, joined: bool, hard_state: HardState, last: LogIndex },
    /// A message leaves. Its `term` must be durable, and so must the `vote` that it casts, and the
    /// entries up to the one that it `acknowledges`, whose term is given unless it is compacted.
    Sent {
        from: NodeId,
        to: NodeId,
        term: Term,
        vote: Option<NodeId>,
        acknowledges: Option<(LogIndex, Option<Term>)>,
    },
    /// A turn of the driver ends. `commit_term` is that of the entry at the commit index.
    Polled { status: Status, commit_term: Option<Term>, cluster: Option<DirectoryId> },
    /// The node has its commit index stored. The entry and the term must be durable.
    StoresCommit(DurableCommit),
    /// The node gives up its own proposals from this one on, because of what the last turn has committed.
    Superseded(LogPosition),
    /// A caller proposes this command.
    Proposed(Bytes),
    /// A caller learns that its proposal of this command is never applied.
    NotApplied(Bytes),
    /// The state machine has applied an entry. It is observed next.
    Applied { entry: Entry, response: Bytes },
    /// The state machine was restored from a snapshot that ends at this entry. It is observed next.
    Restored { position: LogPosition, timestamp: Timestamp },
}

/// Shows the fact to the simulation, if there is one.
#[inline]
pub(crate) fn report(fact: impl FnOnce() -> Fact) {
    if raft_env::is_simulated() {
        observe(&fact());
    }
}

/// The same for a group of a host, if there is one.
#[inline]
pub(crate) fn report_in(group: Option<GroupId>, fact: impl FnOnce() -> Fact) {
    if raft_env::is_simulated() {
        group.iter().for_each(|it| observe(&Fact::InGroup(*it)));
        observe(&fact());
    }
}

pub(crate) fn sent(node: &Node, envelope: &Envelope) -> Fact {
    let &Envelope { from, to, term, .. } = envelope;
    let (mut vote, mut acknowledges) = (None, None);
    match envelope.message {
        Message::RequestVote { ballot, .. } if ballot.kind.binds() => vote = Some(from),
        Message::RequestVoteReply { ballot, granted: true } if ballot.kind.binds() => {
            vote = Some(to);
        }
        Message::AppendEntriesReply {
            outcome: AppendOutcome::Accepted { durable, .. }, ..
        } => {
            // In a later term, the node may have another entry there.
            let entry = node.entry(durable).filter(|_| node.role().1 == term);
            acknowledges = Some((durable, entry.map(|entry| entry.term)));
        }
        _ => {}
    }
    Fact::Sent { from, to, term, vote, acknowledges }
}

pub(crate) fn polled(node: &Node) -> Fact {
    node.check_invariants();
    let status = node.status();
    let at_base = (status.commit == status.base.index).then_some(status.base.term);
    let commit_term = node.entry(status.commit).map(|entry| entry.term).or(at_base);
    Fact::Polled { status, commit_term, cluster: node.cluster_id() }
}
