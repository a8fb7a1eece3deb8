//! A single node under test. The test gives it messages and time, and collects its output. Its disk
//! and state machine work at once, or when the test says so.

use std::collections::VecDeque;
use std::time::Duration;

use raft_core::{
    Ballot, BallotKind, ChangeOutcome, ChangeRefusal, ChunkOrder, Config, DiskEpoch, Entry,
    Envelope, Event, GroupId, HardState, Ignored, Incoming, Input, Instant, LogBase, LogIndex,
    LogPosition, Membership, Message, Node, NodeId, Origin, Output, ProposalOutcome,
    ProposeRefusal, Proposed, ReadOutcome, Restored, RoleKind, Round, Snapshot, SnapshotId,
    Timestamp, Write,
};

use crate::builders::{append_accepted, n, voters};

/// The timeouts of every node in these tests, in milliseconds.
pub const ELECTION_TIMEOUT: u64 = 300;
pub const HEARTBEAT: u64 = 50;

pub struct TestNode {
    pub node: Node,
    pub config: Config,
    pub now: Instant,
    output: Output,
    /// The state that a crash would leave now.
    pub disk: Restored,
    /// The writes that a stalled disk has not finished.
    pub writes: VecDeque<Write>,
    stalled: bool,
    /// The state machine does not report what it applies.
    pub lazy: bool,
    /// The storage leaves it to the test to answer about incoming snapshots.
    pub slow_storage: bool,
    /// The snapshots in the storage, complete or not.
    pub stored: Vec<(SnapshotId, Vec<u8>)>,
    /// The last campaign of this node, and its last round as a leader.
    ballot: Option<Ballot>,
    pub round: Round,
    /// The collected output, which tests take.
    pub messages: Vec<Envelope>,
    pub applied: Vec<Entry>,
    pub reads: Vec<ReadOutcome>,
    pub proposals: Vec<ProposalOutcome>,
    pub changes: Vec<ChangeOutcome>,
    pub events: Vec<Event>,
    pub incoming: Vec<Incoming>,
    pub chunks: Vec<ChunkOrder>,
    pub restored: Vec<Snapshot>,
    pub snapshot_due: bool,
}

impl TestNode {
    /// Node 1 in a cluster of these voters, before its first start.
    pub fn new(ids: &[u64]) -> Self {
        Self::start(Config::new(n(1), 1), Restored::empty(voters(ids)))
    }

    /// Node 1 of these voters in `term`, with a log of no-ops on its disk.
    pub fn with_log(ids: &[u64], term: u64, log: &[u64]) -> Self {
        let hard_state = HardState { term: raft_core::Term(term), voted_for: None };
        let entries = crate::builders::entries(1, log);
        let disk = Restored { hard_state, entries, ..Restored::empty(voters(ids)) };
        Self::start(Config::new(n(1), 1), disk)
    }

    /// Node 1, just elected in term 1. Its first entry is only on its own disk.
    pub fn newly_elected(ids: &[u64]) -> Self {
        let mut stand = Self::new(ids);
        stand.win_election();
        stand
    }

    /// Node 1, the leader of term 1. All members have its first entry, which is committed.
    pub fn leader(ids: &[u64]) -> Self {
        Self::leader_with_config(Config::new(n(1), 1), voters(ids))
    }

    /// The same with this configuration and these members.
    pub fn leader_with_config(config: Config, members: Membership) -> Self {
        let mut stand = Self::start(config, Restored::empty(members));
        stand.win_election();
        stand.receive_all_acks();
        stand.clear_output();
        stand
    }

    pub fn start(config: Config, disk: Restored) -> Self {
        let mut node = Self::start_at(config, disk, Instant::from_nanos(1_000_000_000));
        node.poll_until_idle();
        node
    }

    /// Starts a node at this time. Does not poll.
    pub fn start_at(config: Config, disk: Restored, now: Instant) -> Self {
        let node = Node::new(config.clone(), disk.clone(), now).expect("a sound start");
        Self {
            node,
            config,
            now,
            output: Output::default(),
            disk,
            writes: VecDeque::new(),
            stalled: false,
            lazy: false,
            slow_storage: false,
            stored: Vec::new(),
            ballot: None,
            round: Round(0),
            messages: Vec::new(),
            applied: Vec::new(),
            reads: Vec::new(),
            proposals: Vec::new(),
            changes: Vec::new(),
            events: Vec::new(),
            incoming: Vec::new(),
            chunks: Vec::new(),
            restored: Vec::new(),
            snapshot_due: false,
        }
    }

    /// The process crashes and restarts from its disk a moment later.
    pub fn restart(&mut self) {
        self.restart_with(self.disk.clone());
    }

    pub fn restart_with(&mut self, disk: Restored) {
        let mut config = self.config.clone();
        config.seed += 100;
        let stored = std::mem::take(&mut self.stored);
        let now = self.now;
        *self = Self::start(config.clone(), disk.clone());
        self.node = Node::new(config, disk, now).expect("what its disk has is sound");
        (self.now, self.stored) = (now, stored);
    }

    // Inputs.

    pub fn step(&mut self, input: Input) {
        self.node.step(self.now, input);
        self.poll_until_idle();
    }

    /// Delivers a message from node `from` with this term.
    pub fn receive(&mut self, from: u64, term: u64, message: Message) {
        self.deliver(self.envelope(from, term, message));
    }

    /// The same for a driver that has more inputs queued.
    pub fn receive_without_poll(&mut self, from: u64, term: u64, message: Message) {
        self.node.receive(self.now, Origin::default(), self.envelope(from, term, message));
    }

    /// Delivers an origin, beside a message that is too old to have any effect. Does not poll.
    pub fn receive_origin(&mut self, from: u64, origin: Origin) {
        self.node.receive(self.now, origin, self.envelope(from, 0, Message::TimeoutNow));
    }

    pub fn envelope(&self, from: u64, term: u64, message: Message) -> Envelope {
        Envelope {
            group: GroupId(0),
            from: n(from),
            to: self.config.id,
            term: raft_core::Term(term),
            disk_epoch: DiskEpoch(0),
            message,
        }
    }

    pub fn deliver(&mut self, envelope: Envelope) {
        self.node.receive(self.now, Origin::default(), envelope);
        self.poll_until_idle();
    }

    /// Lets time pass, and fires the timer whenever it is due.
    pub fn advance(&mut self, millis: u64) {
        let end = self.now.after(Duration::from_millis(millis));
        for times in 0.. {
            if self.node.deadline() > end {
                break;
            }
            assert!(times < 10_000, "the timer runs out and nothing happens");
            self.now = self.now.max(self.node.deadline());
            self.step(Input::Timer);
        }
        self.now = end;
    }

    /// Lets time pass without any input, not even the timer.
    pub fn pause(&mut self, millis: u64) {
        self.now = self.now.after(Duration::from_millis(millis));
    }

    /// Lets time pass while these followers answer each heartbeat, and have the whole log.
    pub fn lead_for(&mut self, millis: u64, followers: &[u64]) {
        for _ in 0..millis / HEARTBEAT {
            self.advance(HEARTBEAT);
            for &id in followers {
                self.receive_ack(id, self.node.last().index.0);
            }
        }
    }

    /// Lets time pass until the timer has fired once.
    pub fn fire_timer(&mut self) {
        self.now = self.now.max(self.node.deadline());
        assert_ne!(self.now, Instant::FAR_FUTURE, "no timer runs");
        self.step(Input::Timer);
    }

    /// The milliseconds until the timer fires.
    pub fn millis_until_timer(&self) -> u64 {
        u64::try_from(self.node.deadline().since(self.now).as_millis()).expect("not for ever")
    }

    /// Answers this node's campaign as node `from`.
    pub fn receive_vote(&mut self, from: u64, granted: bool) {
        let ballot = self.ballot.expect("a campaign");
        let term = self.term();
        self.receive(from, term, Message::RequestVoteReply { ballot, granted });
    }

    /// The current campaign of this node, for pre-votes or votes.
    pub fn ballot(&self) -> Ballot {
        self.ballot.expect("a campaign")
    }

    /// Fires the timer, and grants as many pre-votes as an election needs, from the lowest numbers
    /// up.
    pub fn become_candidate(&mut self) {
        self.fire_timer();
        for id in self.other_voters() {
            if self.role_and_term().0 == RoleKind::PreCandidate {
                self.receive_vote(id, true);
            }
        }
    }

    /// Lets the node win an election.
    pub fn win_election(&mut self) {
        self.become_candidate();
        for id in self.other_voters() {
            if self.role_and_term().0 == RoleKind::Candidate {
                self.receive_vote(id, true);
            }
        }
        assert_eq!(self.role_and_term().0, RoleKind::Leader, "elected");
    }

    /// Reports as follower `from` that it has this leader's log on disk up to `durable`, and has
    /// seen the last round.
    pub fn receive_ack(&mut self, from: u64, durable: u64) {
        let (term, round) = (self.term(), self.round);
        self.receive(from, term, append_accepted(durable, durable, round));
    }

    /// Reports as every other member that it has the whole log.
    pub fn receive_all_acks(&mut self) {
        let (members, own) = (self.node.status().membership, self.id());
        for id in members.nodes().map(NodeId::get).filter(|&id| id != own) {
            if self.role_and_term().0 == RoleKind::Leader {
                self.receive_ack(id, self.node.status().last.index.0);
            }
        }
    }

    pub fn propose(&mut self, commands: &[&'static str]) -> Result<Proposed, ProposeRefusal> {
        let commands = commands.iter().map(|&command| command.into()).collect();
        let result = self.node.propose(self.now, Timestamp(0), commands);
        self.poll_until_idle();
        result.map_err(|refused| refused.reason)
    }

    pub fn read(&mut self, how: raft_core::Consistency) -> Result<u64, raft_core::ReadRefused> {
        let id = self.node.read(self.now, how);
        self.poll_until_idle();
        id.map(|id| id.0)
    }

    pub fn change_members(&mut self, target: &Membership) -> Result<LogPosition, ChangeRefusal> {
        let result = self.node.change_membership(self.now, Timestamp(0), target, None);
        self.poll_until_idle();
        result
    }

    pub fn transfer(&mut self, to: Option<u64>) -> Result<u64, raft_core::TransferRefusal> {
        let result = self.node.transfer_leadership(self.now, to.map(n));
        self.poll_until_idle();
        result.map(NodeId::get)
    }

    /// Stores a snapshot of the state machine as of `index`, with these bytes.
    pub fn take_snapshot(&mut self, index: u64, bytes: &[u8]) -> Snapshot {
        let base = self.node.snapshot_base(LogIndex(index)).expect("applied");
        let snapshot = Snapshot { base, length: bytes.len() as u64, digest: 1 };
        self.stored.push((snapshot.id(), bytes.to_vec()));
        self.disk.snapshot = Some(snapshot.clone());
        self.step(Input::SnapshotCut(snapshot.clone()));
        snapshot
    }

    /// Makes the disk accept writes and finish none.
    pub fn stall_disk(&mut self) {
        self.stalled = true;
    }

    /// Finishes the oldest write.
    pub fn sync_oldest_write(&mut self) {
        let write = self.writes.pop_front().expect("a write is under way");
        self.sync(write);
    }

    pub(crate) fn sync(&mut self, write: Write) {
        self.complete_write(write);
        self.poll_until_idle();
    }

    // Outputs.

    pub fn poll_until_idle(&mut self) {
        for _ in 0..10_000 {
            self.node.poll(&mut self.output);
            let again = self.process_output();
            if !again {
                return;
            }
        }
        panic!("there is always something to do");
    }

    /// Does what the node requests. Returns true if there may be more.
    fn process_output(&mut self) -> bool {
        let Output {
            write,
            messages,
            restore,
            mut committed,
            reads,
            proposals,
            changes,
            snapshot_due,
            chunks,
            incoming,
            compacted,
            events,
        } = std::mem::take(&mut self.output);
        for Envelope { message, .. } in &messages {
            match message {
                Message::RequestVote { ballot, .. } => self.ballot = Some(*ballot),
                Message::AppendEntries { round, .. } => self.round = *round,
                _ => {}
            }
        }
        self.messages.extend(messages);
        self.reads.extend(reads);
        self.proposals.extend(proposals);
        self.changes.extend(changes);
        self.events.extend(events);
        self.snapshot_due |= snapshot_due;
        if let Some(base) = compacted {
            self.compact(base);
        }
        let mut again = self.apply(restore, committed.drain_entries().collect());
        again |= !chunks.is_empty() || !incoming.is_empty();
        chunks.into_iter().for_each(|order| self.read_chunk(order));
        incoming.into_iter().for_each(|order| self.store_incoming_snapshot(order));
        if let Some(write) = write {
            again |= !self.stalled;
            self.writes.push_back(write);
        }
        while !self.stalled {
            let Some(write) = self.writes.pop_front() else { break };
            self.complete_write(write);
        }
        again
    }

    fn apply(&mut self, restore: Option<Snapshot>, committed: Vec<Entry>) -> bool {
        let restored = restore.as_ref().map(Snapshot::index);
        let reached = committed.last().map(|entry| entry.index).or(restored);
        self.restored.extend(restore);
        self.applied.extend(committed);
        if let Some(index) = reached.filter(|_| !self.lazy) {
            self.node.step(self.now, Input::Applied(index));
        }
        reached.is_some()
    }

    fn complete_write(&mut self, write: Write) {
        if let Some(hard_state) = write.hard_state() {
            self.disk.hard_state = hard_state;
        }
        if let Some(snapshot) = write.snapshot() {
            self.disk.base = snapshot.base.clone();
            self.disk.entries.clear();
            self.disk.snapshot = Some(snapshot.clone());
        }
        if let Some(from) = write.truncate_from() {
            self.disk.entries.retain(|entry| entry.index < from);
        }
        self.disk.entries.extend(write.entries().iter().cloned());
        self.node.step(self.now, Input::Written(write.into_receipt()));
    }

    fn compact(&mut self, base: LogBase) {
        self.disk.entries.retain(|entry| entry.index > base.position.index);
        self.disk.base = base;
    }

    fn read_chunk(&mut self, order: ChunkOrder) {
        self.chunks.push(order);
        let stored = self.stored.iter().find(|(id, _)| *id == order.snapshot);
        let bytes = stored.map(|(_, bytes)| {
            let rest = bytes.iter().copied().skip(order.offset as usize);
            rest.take(order.bytes_max as usize).collect::<Vec<u8>>().into()
        });
        self.node.step(self.now, Input::ChunkRead { order, bytes });
    }

    fn store_incoming_snapshot(&mut self, order: Incoming) {
        self.incoming.push(order.clone());
        if self.slow_storage {
            return;
        }
        let (id, more) = match order {
            Incoming::Begin(snapshot) => (snapshot.id(), Vec::new()),
            Incoming::Chunk { snapshot, offset: _, bytes } => (snapshot, bytes.to_vec()),
            Incoming::Abandon(id) => return self.stored.retain(|(stored, _)| *stored != id),
        };
        if !self.stored.iter().any(|(stored, _)| *stored == id) {
            self.stored.push((id, Vec::new()));
        }
        let known = self.stored.iter_mut().find(|(stored, _)| *stored == id);
        let (_, bytes) = known.expect("just put there");
        bytes.extend(more);
        let bytes = bytes.len() as u64;
        self.node.step(self.now, Input::SnapshotHeld { snapshot: id, bytes });
    }

    // Observations.

    pub fn id(&self) -> u64 {
        self.config.id.get()
    }

    pub fn other_voters(&self) -> Vec<u64> {
        let membership = self.node.status().membership;
        let others = membership.nodes().map(NodeId::get).filter(|&id| id != self.id());
        others.filter(|&id| membership.is_voter(n(id))).collect()
    }

    pub fn role_and_term(&self) -> (RoleKind, u64) {
        let (role, term) = self.node.role();
        (role, term.0)
    }

    pub fn term(&self) -> u64 {
        self.role_and_term().1
    }

    pub fn is_leader(&self) -> bool {
        self.role_and_term().0 == RoleKind::Leader
    }

    pub fn voted_for(&self) -> Option<u64> {
        self.node.status().voted_for.map(NodeId::get)
    }

    pub fn leader_id(&self) -> Option<u64> {
        self.node.status().leader.map(NodeId::get)
    }

    pub fn commit_index(&self) -> u64 {
        self.node.status().commit.0
    }

    pub fn members(&self) -> String {
        self.node.status().membership.to_string()
    }

    /// The log, in the notation of the types: `1@1 2@1=a`.
    pub fn log(&self) -> String {
        let status = self.node.status();
        let indexes = status.base.index.0 + 1..=status.last.index.0;
        format_entries(indexes.filter_map(|index| self.node.entry(LogIndex(index))))
    }

    /// The messages since the last call, in the notation of the types.
    pub fn take_sent(&mut self) -> Vec<String> {
        self.messages.drain(..).map(|envelope| envelope.to_string()).collect()
    }

    /// The last of these messages.
    pub fn last_sent(&mut self) -> String {
        self.take_sent().pop().unwrap_or_default()
    }

    /// The messages to node `to` since the last call, without addresses. Messages to other nodes
    /// are discarded.
    pub fn take_sent_to(&mut self, to: u64) -> Vec<String> {
        let to = n(to);
        let to_it = self.messages.drain(..).filter(|envelope| envelope.to == to);
        to_it.map(|envelope| envelope.message.to_string()).collect()
    }

    /// The requests for votes: their kinds and receivers.
    pub fn take_vote_requests(&mut self) -> Vec<(BallotKind, u64)> {
        let asked = self.messages.drain(..).filter_map(|envelope| match envelope.message {
            Message::RequestVote { ballot, .. } => Some((ballot.kind, envelope.to.get())),
            _ => None,
        });
        asked.collect()
    }

    /// The entries that the state machine got since the last call.
    pub fn take_applied(&mut self) -> String {
        format_entries(std::mem::take(&mut self.applied).iter())
    }

    /// Whether the node has ignored an input for this reason since the last call.
    pub fn has_ignored_input(&mut self, expected: Ignored) -> bool {
        let events = std::mem::take(&mut self.events);
        events.iter().any(|event| matches!(event, Event::Ignored { why, .. } if *why == expected))
    }

    /// Discards the collected output.
    pub fn clear_output(&mut self) {
        self.messages.clear();
        self.applied.clear();
        self.reads.clear();
        self.proposals.clear();
        self.changes.clear();
        self.events.clear();
        self.incoming.clear();
        self.chunks.clear();
        self.restored.clear();
        self.snapshot_due = false;
    }
}

fn format_entries<'a>(entries: impl Iterator<Item = &'a Entry>) -> String {
    entries.map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
