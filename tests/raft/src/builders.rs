//! Short constructors for entries, members and messages. `at(4, 2)` is `4@2`: index 4, term 2.

use raft_core::{
    AppendOutcome, Ballot, BallotKind, Entry, Envelope, Input, Instant, LogBase, LogIndex,
    LogPosition, Membership, Message, Node, NodeId, Origin, Payload, RequestId, Round, Snapshot,
    Term, Timestamp,
};

pub fn n(id: u64) -> NodeId {
    NodeId::new(id).expect("nodes are numbered from 1")
}

pub fn at(index: u64, term: u64) -> LogPosition {
    LogPosition::new(Term(term), LogIndex(index))
}

/// An entry with this command, or a no-op if the command is empty.
pub fn entry(index: u64, term: u64, command: &'static str) -> Entry {
    let payload = match command {
        "" => Payload::Noop,
        text => Payload::Command(text.into()),
    };
    Entry { index: LogIndex(index), term: Term(term), timestamp: Timestamp(0), payload }
}

/// An entry with a configuration.
pub fn config_entry(index: u64, term: u64, members: Membership) -> Entry {
    Entry { payload: Payload::Membership(members), ..entry(index, term, "") }
}

/// No-ops with these terms, from index `first` on.
pub fn entries(first: u64, terms: &[u64]) -> Vec<Entry> {
    (first..).zip(terms).map(|(index, &term)| entry(index, term, "")).collect()
}

fn nodes(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().map(|&id| n(id)).collect()
}

pub fn voters(ids: &[u64]) -> Membership {
    Membership::new(nodes(ids)).expect("there are voters")
}

/// The joint configuration between `old` and `new`.
pub fn joint_membership(new: &[u64], old: &[u64]) -> Membership {
    Membership::from_parts(nodes(new), nodes(old), []).expect("there are voters")
}

pub fn with_learners(ids: &[u64], learners: &[u64]) -> Membership {
    Membership::from_parts(nodes(ids), [], nodes(learners)).expect("nobody is both")
}

/// The ballot of a candidate that is not under test.
fn ballot(kind: BallotKind) -> Ballot {
    Ballot { kind, campaign: RequestId { boot_id: 77, number: 1 } }
}

pub fn vote_request(last: LogPosition) -> Message {
    Message::RequestVote { ballot: ballot(BallotKind::Vote), last }
}

pub fn pre_vote_request(last: LogPosition) -> Message {
    Message::RequestVote { ballot: ballot(BallotKind::PreVote), last }
}

pub fn transfer_vote_request(last: LogPosition) -> Message {
    Message::RequestVote { ballot: ballot(BallotKind::Transfer), last }
}

pub fn append(prev: LogPosition, entries: Vec<Entry>, commit: u64) -> Message {
    let entries = entries.into();
    Message::AppendEntries { prev, entries, commit: LogIndex(commit), round: Round(1) }
}

pub fn heartbeat(prev: LogPosition, commit: u64) -> Message {
    append(prev, Vec::new(), commit)
}

pub fn append_accepted(durable: u64, received: u64, round: Round) -> Message {
    let outcome =
        AppendOutcome::Accepted { durable: LogIndex(durable), received: LogIndex(received) };
    Message::AppendEntriesReply { round, outcome }
}

pub fn append_rejected(prev: u64, hint: LogPosition, round: Round) -> Message {
    let outcome = AppendOutcome::Refused { prev: LogIndex(prev), hint };
    Message::AppendEntriesReply { round, outcome }
}

/// The id of a node's request with this number, if its seed is 1.
pub fn ticket(number: u64) -> RequestId {
    RequestId { boot_id: 1, number }
}

/// A snapshot of another node, with `length` bytes, that ends at `position`.
pub fn snapshot(position: LogPosition, length: u64, members: Membership) -> Snapshot {
    let base = LogBase { position, ..LogBase::initial(members) };
    Snapshot { base, length, digest: 1 }
}

/// The origin of a sender that has applied the log up to this index.
pub fn applied_up_to(index: u64) -> Origin {
    let mut origin = Origin::default();
    origin.applied = Some(LogIndex(index));
    origin
}

/// The origin of a sender that knows this entry to be committed.
pub fn committed(position: LogPosition, timestamp: u64) -> Origin {
    let mut origin = Origin::default();
    origin.committed = Some((position, Timestamp(timestamp)));
    origin
}

/// The origin of a sender with this window for snapshots.
pub fn window_of(bytes: u64) -> Origin {
    let mut origin = Origin::default();
    origin.snapshot_window_bytes = Some(bytes);
    origin
}

/// What a driver has queued for its node.
pub enum Job {
    Message(Origin, Envelope),
    Input(Input),
}

impl Job {
    pub fn feed(self, node: &mut Node, now: Instant) {
        match self {
            Self::Message(origin, envelope) => node.receive(now, origin, envelope),
            Self::Input(input) => node.step(now, input),
        }
    }
}
