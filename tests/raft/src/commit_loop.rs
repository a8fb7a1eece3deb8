//! The leanest driver of raft-core, whose cost the test of allocations and `benches/rivals` measure.
//! Three nodes run in one thread: messages are values in queues, the disk of each node is a `Vec`,
//! and every committed command is applied.

use bytes::Bytes;
use raft_core::{
    Config, Entry, Envelope, Input, Instant, LogIndex, Membership, Node, NodeId, Origin, Output,
    Payload, Restored, RoleKind, Timestamp, Write,
};

use crate::applied::Applied;

/// Three nodes that have elected the first.
pub struct CommitLoop {
    members: Vec<Member>,
    now: Instant,
}

struct Member {
    node: Node,
    inbox: Vec<Envelope>,
    /// There was an input other than a message.
    roused: bool,
    output: Output,
    disk: Vec<Entry>,
    applied: Applied,
}

impl CommitLoop {
    /// Three nodes and an election.
    ///
    /// # Panics
    /// If the first node does not win the election that only it calls.
    #[expect(clippy::new_without_default, reason = "it runs an election")]
    pub fn new() -> Self {
        let ids = [1, 2, 3].map(|id| NodeId::new(id).expect("not zero"));
        let membership = Membership::new(ids).expect("three voters");
        let now = Instant::default();
        let members = ids.map(|id| Member::new(id, &membership, now)).into();
        let mut cluster = Self { members, now };
        cluster.now = cluster.members[0].node.deadline();
        cluster.members[0].node.step(cluster.now, Input::Timer);
        cluster.members[0].roused = true;
        cluster.run_until_idle();
        assert_eq!(cluster.members[0].node.role().0, RoleKind::Leader);
        cluster
    }

    /// Proposes `commands` together, and runs the nodes until all three have stored, committed and
    /// applied them.
    pub fn commit(&mut self, commands: Vec<Bytes>) {
        let leader = &mut self.members[0];
        leader.roused = true;
        let proposed = leader.node.propose(self.now, Timestamp(0), commands);
        proposed.expect("the leader takes proposals");
        self.run_until_idle();
    }

    /// The state of the state machines.
    ///
    /// # Panics
    /// If the nodes have applied different commands, or have not stored the same as they applied.
    pub fn applied(&self) -> Applied {
        let leader = self.members[0].applied;
        for member in &self.members {
            assert_eq!(member.applied, leader, "all apply the same");
            let mut stored = Applied::default();
            member.disk.iter().for_each(|entry| apply(&mut stored, entry));
            assert_eq!(stored, leader, "the disk holds what was applied");
        }
        leader
    }

    fn run_until_idle(&mut self) {
        let mut busy = true;
        while busy {
            busy = false;
            for place in 0..self.members.len() {
                busy |= self.members[place].poll_until_idle(self.now);
                // Taken out to move the messages into the inboxes of other nodes, then put back.
                let mut messages = std::mem::take(&mut self.members[place].output.messages);
                for envelope in messages.drain(..) {
                    let to = usize::try_from(envelope.to.get() - 1).expect("one of three");
                    self.members[to].inbox.push(envelope);
                }
                self.members[place].output.messages = messages;
            }
        }
    }
}

impl Member {
    fn new(id: NodeId, membership: &Membership, now: Instant) -> Self {
        let config = Config::new(id, id.get());
        let restored = Restored::empty(membership.clone());
        Self {
            node: Node::new(config, restored, now).expect("a sound start"),
            inbox: Vec::new(),
            roused: false,
            output: Output::default(),
            disk: Vec::new(),
            applied: Applied::default(),
        }
    }

    /// Processes all messages and outputs until the node has nothing more to do. Returns true if
    /// there was anything to do. The messages to send stay in the output.
    fn poll_until_idle(&mut self, now: Instant) -> bool {
        if self.inbox.is_empty() && !self.roused {
            return false;
        }
        self.roused = false;
        for envelope in self.inbox.drain(..) {
            self.node.receive(now, Origin::default(), envelope);
        }
        loop {
            self.node.poll(&mut self.output);
            self.apply_committed(now);
            self.output.reads.clear();
            self.output.proposals.clear();
            self.output.events.clear();
            let Some(write) = self.output.write.take() else {
                return true;
            };
            persist_write(&mut self.disk, &write);
            self.node.step(now, Input::Written(write.into_receipt()));
        }
    }

    /// Applies the committed entries. This makes the node hand out more only if they exceeded
    /// `unapplied_bytes_max`, so there is no need to poll before the next message.
    fn apply_committed(&mut self, now: Instant) {
        let Some(last) = self.output.committed.last() else {
            return;
        };
        let last = last.index;
        for entry in self.output.committed.iter() {
            apply(&mut self.applied, entry);
        }
        self.output.committed.clear();
        self.node.step(now, Input::Applied(last));
    }
}

fn persist_write(disk: &mut Vec<Entry>, write: &Write) {
    if let Some(LogIndex(from)) = write.truncate_from() {
        disk.truncate(usize::try_from(from - 1).expect("in memory"));
    }
    disk.extend_from_slice(write.entries());
}

fn apply(applied: &mut Applied, entry: &Entry) {
    if let Payload::Command(command) = &entry.payload {
        applied.apply(command);
    }
}
