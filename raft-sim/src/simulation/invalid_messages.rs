//! Invalid and outdated messages: from other groups, from unknown and removed nodes, from disks
//! that are gone, with absurd terms and entries; and true messages that are sent again.
//!
//! The simulation never forges a message that a member could have sent: such a forgery breaks any
//! Raft. An unknown sender sends no message that only a leader may send, unless it is nonsense;
//! `connections.rs` keeps such senders out.

use std::time::Duration;

use bytes::Bytes;
use raft_core::{
    AppendOutcome, Ballot, BallotKind, DiskEpoch, Entry, Envelope, Event, GroupId, Input, Instant,
    LogIndex, LogPosition, Message, Node, NodeId, Origin, Output, Payload, RequestId, Round,
    Status, Term, Timestamp,
};

use super::{SimEvent, Simulation};
use crate::cluster::n;
use crate::digest::RunDigest;
use crate::kinds::Kind;
use crate::machine::Workload;
use crate::storage::Storage;

/// How many messages are recorded, to be sent again.
const RECORDED_MAX: usize = 64;
/// The number of requests in a storm.
const STORM: usize = 40;

impl<W: Workload> Simulation<W> {
    /// Records some of the messages.
    pub(super) fn record_for_replay(&mut self, envelope: &Envelope, chance: u64) {
        let matters = matches!(envelope.message, Message::AppendEntries { .. });
        if !chance.is_multiple_of(if matters { 16 } else { 4 }) {
            return;
        }
        let recorded = &mut self.trouble.recorded;
        if recorded.len() >= RECORDED_MAX {
            // The random place lets some messages get very old.
            let place = (chance / 16) as usize % RECORDED_MAX;
            recorded.remove(place);
        }
        recorded.push_back(envelope.clone());
    }

    pub(super) fn inject_invalid_message(&mut self) {
        if !self.chaos {
            return;
        }
        let wait = self.random_delay(self.options.invalid_message_interval * 2);
        self.schedule(wait, SimEvent::Stranger);
        if !self.may_inject_fault() {
            return;
        }
        let Some(id) = self.pick_running_node() else { return };
        match self.random.u8(..10) {
            0 => self.send_wrong_group(id),
            1 | 2 => self.send_as_non_member(id),
            3 => self.send_absurd_term(id),
            4 => self.send_entries_with_gaps(id),
            5 => self.replay_from_removed_node(),
            7 => self.send_as_second_leader(id),
            6 if self.random.bool() => self.flood_snapshot_requests(id),
            _ => {
                let times = self.random.usize(1..=4);
                self.replay_recorded_messages(times, |_| true);
            }
        }
    }

    fn is_destroyed(&self, id: NodeId) -> bool {
        !self.cluster.members.contains_key(&id)
    }

    /// Delivers a message that must have no effect at all.
    fn deliver_expecting_no_effect(&mut self, kind: Kind, envelope: Envelope) {
        self.count_fault(kind);
        self.trace(|| format!("{}: {envelope}", kind.name()));
        let to = envelope.to;
        self.check_no_effect(kind, &envelope);
        self.cluster.receive(to, envelope);
        self.poll_soon(to);
    }

    /// Steps two copies of a node, one with this message and one without. Afterwards they must be
    /// equal, timers included, and have the same output, except for the event that a message was
    /// ignored.
    ///
    /// So the node must not answer either. It owes an answer to a candidate or leader of an old
    /// term, and to the current leader. But these messages are refused before their term matters,
    /// or come in a term whose leader is another node.
    fn check_no_effect(&self, kind: Kind, envelope: &Envelope) {
        let (node, now) = (self.cluster.node(envelope.to), self.cluster.clock(envelope.to));
        let hears =
            StepResult::capture(node, |it| it.receive(now, Origin::default(), envelope.clone()));
        // Only the clock advances, and nothing else happens.
        let does_not =
            StepResult::capture(node, |it| it.step(now, Input::Applied(node.status().applied)));
        assert_eq!(hears, does_not, "{} had an effect: {envelope}", kind.name());
    }

    fn send_wrong_group(&mut self, to: NodeId) {
        let group = GroupId(self.random.u64(1..));
        let recorded = self.pick_recorded_message(|it| it.to == to);
        let (status, from) = (self.cluster.node(to).status(), self.non_member_id());
        let envelope = recorded.unwrap_or_else(|| {
            let entries = [forge_entry(status.term, status.last.index.next())];
            self.forge_append(from, to, status.term, status.last, entries.into())
        });
        self.deliver_expecting_no_effect(Kind::WrongGroup, Envelope { group, ..envelope });
    }

    fn non_member_id(&mut self) -> NodeId {
        n(1_000_000 + self.random.u64(..4))
    }

    fn forge_append(
        &self,
        from: NodeId,
        to: NodeId,
        term: Term,
        prev: LogPosition,
        entries: Vec<Entry>,
    ) -> Envelope {
        let commit = LogIndex(u64::MAX);
        let message =
            Message::AppendEntries { prev, entries: entries.into(), commit, round: Round(1) };
        forge_envelope(from, to, term, message)
    }

    fn send_absurd_term(&mut self, to: NodeId) {
        let status = self.cluster.node(to).status();
        let jump = self.random.u64(..1 << 20);
        let term = Term(match self.random.u8(..4) {
            0 => u64::MAX - jump,
            1 => (1 << 63) + 1 + jump,
            2 => status.term.0 + (1 << 32) + 1 + jump,
            _ => u64::MAX,
        });
        let from = self.non_member_id();
        let ballot = self.random_ballot(BallotKind::Vote);
        let last = LogPosition::new(term, LogIndex(u64::MAX));
        let envelope = match self.random.u8(..4) {
            0 => self.forge_append(from, to, term, status.last, Vec::new()),
            1 => forge_envelope(from, to, term, Message::RequestVote { ballot, last }),
            2 => forge_envelope(from, to, term, Message::TimeoutNow),
            // A true message with a damaged term.
            _ => match self.pick_recorded_message(|it| it.to == to) {
                Some(envelope) => Envelope { term, ..envelope },
                None => forge_envelope(from, to, term, Message::TimeoutNow),
            },
        };
        self.deliver_expecting_no_effect(Kind::AbsurdTerm, envelope);
    }

    /// Sends a leader's message from another node, in a term whose leader the receiver knows.
    fn send_as_second_leader(&mut self, to: NodeId) {
        let Status { term, leader, last, .. } = self.cluster.node(to).status();
        let from = self.non_member_id();
        let snapshot = self.pick_recorded_message(|it| {
            it.term == term && matches!(it.message, Message::InstallSnapshot { .. })
        });
        let choice = self.random.u8(..4);
        let envelope = match (choice, snapshot) {
            _ if leader.is_none() => return,
            (0, _) => self.forge_append(from, to, term, last, Vec::new()),
            (1, _) => {
                self.forge_append(from, to, term, last, vec![forge_entry(term, last.index.next())])
            }
            (2, Some(snapshot)) => forge_envelope(from, to, term, snapshot.message),
            _ => forge_envelope(from, to, term, Message::TimeoutNow),
        };
        self.deliver_expecting_no_effect(Kind::SecondLeader, envelope);
    }

    fn send_entries_with_gaps(&mut self, to: NodeId) {
        let status = self.cluster.node(to).status();
        let (term, last) = (status.term, status.last);
        let (one, two) = (last.index.next(), last.index.next().next());
        let (prev, entries) = match self.random.u8(..5) {
            0 => (last, vec![forge_entry(term, two)]),
            1 => (last, vec![forge_entry(term, one), forge_entry(term, two.next())]),
            2 => (last, vec![forge_entry(Term(term.0 + 1), one)]),
            3 => (LogPosition::new(term, LogIndex(u64::MAX)), vec![forge_entry(term, LogIndex(0))]),
            _ => (LogPosition::new(Term(term.0 + 1), one), vec![forge_entry(term, two)]),
        };
        let from = self.non_member_id();
        let envelope = self.forge_append(from, to, term, prev, entries);
        self.deliver_expecting_no_effect(Kind::EntryGaps, envelope);
    }

    /// Sends a message from an unknown node. The receiver may read it, but must not count it.
    fn send_as_non_member(&mut self, to: NodeId) {
        let status = self.cluster.node(to).status();
        let term = Term(status.term.0 + [0, 0, 0, 1, 1_000][self.random.usize(..5)]);
        let last = LogPosition::new(term, LogIndex(1 << 40));
        let asked = self.pick_recorded_message(|it| {
            it.from == to && it.term == term && matches!(it.message, Message::RequestVote { .. })
        });
        let (round, index) = (Round(1 << 40), status.last.index);
        let message = match (self.random.u8(..7), asked.map(|it| it.message)) {
            (0..=2, Some(Message::RequestVote { ballot, .. })) => {
                Message::RequestVoteReply { ballot, granted: true }
            }
            (0, _) => Message::RequestVote { ballot: self.random_ballot(BallotKind::Vote), last },
            (1, _) => {
                Message::RequestVote { ballot: self.random_ballot(BallotKind::PreVote), last }
            }
            (2, _) => {
                Message::ReadIndexReply { ticket: self.random_request_id(), index: Some(index) }
            }
            (3, _) => {
                Message::ReadIndex { ticket: self.random_request_id(), lease: self.random.bool() }
            }
            _ => Message::AppendEntriesReply {
                round,
                outcome: AppendOutcome::Accepted { durable: index, received: index },
            },
        };
        self.count_fault(Kind::UnknownSender);
        let from = self.non_member_id();
        self.schedule(Duration::ZERO, SimEvent::Deliver(forge_envelope(from, to, term, message)));
    }

    fn random_request_id(&mut self) -> RequestId {
        RequestId { boot_id: self.random.u64(..), number: self.random.u64(1..9) }
    }

    fn random_ballot(&mut self, kind: BallotKind) -> Ballot {
        Ballot { kind, campaign: self.random_request_id() }
    }

    /// Sends acknowledgements from the old disk of a peer, after the receiver has learnt that the
    /// disk was replaced.
    pub(super) fn send_ack_from_old_disk(&mut self, to: NodeId, peer: NodeId, now: DiskEpoch) {
        let seed = self.random.u64(..);
        let Some(before) = now.0.checked_sub(1) else { return };
        if !self.chaos || !self.may_inject_fault_with_seed(seed) {
            return;
        }
        let status = self.cluster.node(to).status();
        let (round, index) = (Round(1 << 40), status.last.index);
        let outcome = AppendOutcome::Accepted { durable: index, received: index };
        let message = Message::AppendEntriesReply { round, outcome };
        let mut envelope = forge_envelope(peer, to, status.term, message);
        envelope.disk_epoch = DiskEpoch(before);
        self.count_fault(Kind::StaleDiskEpoch);
        self.check_no_effect(Kind::StaleDiskEpoch, &envelope);
        self.cluster.receive(to, envelope);
    }

    fn replay_from_removed_node(&mut self) {
        let gone: Vec<NodeId> = self
            .trouble
            .recorded
            .iter()
            .map(|it| it.from)
            .filter(|&id| self.is_destroyed(id))
            .collect();
        if gone.is_empty() {
            return;
        }
        self.replay_recorded_messages(4, |it| gone.contains(&it.from));
    }

    fn pick_recorded_message(&mut self, wanted: impl Fn(&Envelope) -> bool) -> Option<Envelope> {
        let some: Vec<&Envelope> = self.trouble.recorded.iter().filter(|it| wanted(it)).collect();
        let place = self.random.usize(..some.len().max(1));
        some.get(place).map(|&it| it.clone())
    }

    /// Sends recorded messages again.
    pub(super) fn replay_recorded_messages(
        &mut self,
        times: usize,
        wanted: impl Fn(&Envelope) -> bool,
    ) {
        for _ in 0..times {
            let Some(envelope) = self.pick_recorded_message(&wanted) else { return };
            self.count_fault(Kind::Replay);
            let (from, to) = (envelope.from, envelope.to);
            let unknown = self.is_destroyed(from)
                || self.cluster.is_up(to)
                    && !self.cluster.node(to).status().membership.contains(from);
            if unknown && self.cluster.is_up(to) {
                self.count_fault(Kind::RemovedSender);
            }
            let wait = self.random_delay(self.options.delay_max);
            self.schedule(wait, SimEvent::Deliver(envelope));
        }
    }

    /// Sends many requests for a snapshot at once, from its start and from any offset.
    fn flood_snapshot_requests(&mut self, to: NodeId) {
        let status = self.cluster.node(to).status();
        let Some(snapshot) = status.snapshot else { return };
        self.count_fault(Kind::SnapshotStorm);
        self.trace(|| format!("{to} is asked for {snapshot} from all sides"));
        let others: Vec<NodeId> = status.membership.nodes().filter(|&it| it != to).collect();
        for _ in 0..STORM {
            let stranger = self.non_member_id();
            let known = others.get(self.random.usize(..others.len().max(1))).copied();
            let from = known.filter(|_| self.random.bool()).unwrap_or(stranger);
            // These requests are no forgery: any member may send them at any time.
            let offset = self.random.u64(..=snapshot.length);
            let message = Message::SnapshotRequest { snapshot, offset };
            let mut envelope = forge_envelope(from, to, status.term, message);
            if let Some(member) = self.cluster.members.get(&from) {
                envelope.disk_epoch = member.disk.durable().disk_epoch;
                envelope.term = member.disk.durable().hard_state.term;
            }
            let wait = self.random_delay(self.options.delay_max);
            self.schedule(wait, SimEvent::Deliver(envelope));
        }
    }
}

fn forge_envelope(from: NodeId, to: NodeId, term: Term, message: Message) -> Envelope {
    Envelope { group: GroupId(0), from, to, term, disk_epoch: DiskEpoch(0), message }
}

fn forge_entry(term: Term, index: LogIndex) -> Entry {
    let payload = Payload::Command(Bytes::from_static(b"nobody's"));
    Entry { index, term, timestamp: Timestamp(u64::MAX), payload }
}

/// The state and the output of a node after an input.
#[derive(Debug, PartialEq, Eq)]
struct StepResult {
    status: Status,
    deadline: Instant,
    /// The output of the next poll.
    output: String,
    /// A fingerprint of all state that decides the node's future behaviour.
    fingerprint: u128,
}

impl StepResult {
    fn capture(node: &Node, step: impl FnOnce(&mut Node)) -> Self {
        let (mut node, mut output) = (node.clone(), Output::default());
        step(&mut node);
        let (status, deadline) = (node.status(), node.deadline());
        node.poll(&mut output);
        output.events.retain(|event| !matches!(event, Event::Ignored { .. }));
        let mut digest = RunDigest::default();
        node.fingerprint(&mut digest);
        Self { status, deadline, output: format!("{output:?}"), fingerprint: digest.value() }
    }
}
