//! Tests of how much a leader sends to followers that are slow or have no room.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use raft_core::*;
use raft_tests::builders::Job;

const MILLISECOND: Duration = Duration::from_millis(1);

fn n(id: u64) -> NodeId {
    NodeId::new(id).expect("not zero")
}

/// Nodes with fast disks. Messages arrive at once, except at the nodes named here.
struct Cluster {
    nodes: BTreeMap<NodeId, Node>,
    now: Instant,
    /// The nodes whose disks have no room for commands, so that they drop them.
    full: Vec<NodeId>,
    /// A node with a slow link, and how many bytes of entries that link carries per millisecond, in
    /// order; heartbeats overtake them.
    slow: Option<(NodeId, u64)>,
    wire: VecDeque<(Instant, Envelope)>,
    round: (Term, Round),
    /// How many bytes of commands each node was sent.
    sent: BTreeMap<NodeId, u64>,
}

impl Cluster {
    /// Starts three nodes; returns them, the leader and its followers.
    fn start_with_leader() -> (Self, NodeId, [NodeId; 2]) {
        let members = Membership::new([1, 2, 3].map(n)).expect("voters");
        let now = Instant::default();
        let node = |id: u64| {
            let restored = Restored::empty(members.clone());
            (n(id), Node::new(Config::new(n(id), id), restored, now).expect("sound"))
        };
        let mut cluster = Self {
            nodes: (1..=3).map(node).collect(),
            now,
            full: Vec::new(),
            slow: None,
            wire: VecDeque::new(),
            round: (Term(0), Round(0)),
            sent: BTreeMap::new(),
        };
        cluster.run_for(Duration::from_secs(2));
        let leader = cluster.leader();
        let mut others = cluster.nodes.keys().copied().filter(|&id| id != leader);
        let followers = std::array::from_fn(|_| others.next().expect("two follow"));
        (cluster, leader, followers)
    }

    fn leader(&self) -> NodeId {
        let leads = |(_, node): &(&NodeId, &Node)| node.role().0 == RoleKind::Leader;
        *self.nodes.iter().find(leads).expect("somebody leads").0
    }

    fn last_index(&self, id: NodeId) -> LogIndex {
        self.nodes[&id].status().last.index
    }

    fn propose(&mut self, commands: u64, bytes: usize) {
        let leader = self.leader();
        let commands = (0..commands).map(|_| Bytes::from(vec![0; bytes])).collect();
        let node = self.nodes.get_mut(&leader).expect("it is there");
        node.propose(self.now, Timestamp(0), commands).expect("it leads, and has room");
        self.run_until_idle();
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.now.after(time);
        while self.now < end {
            self.now = self.now.after(MILLISECOND);
            let arrived = self.wire.partition_point(|(at, _)| *at <= self.now);
            for (_, envelope) in self.wire.drain(..arrived).collect::<Vec<_>>() {
                self.deliver(envelope);
            }
            let is_due = |(_, node): &(&NodeId, &Node)| node.deadline() <= self.now;
            let due: Vec<NodeId> = self.nodes.iter().filter(is_due).map(|(id, _)| *id).collect();
            due.into_iter().for_each(|id| self.step_node(id, Input::Timer));
            self.run_until_idle();
        }
    }

    fn step_node(&mut self, id: NodeId, input: Input) {
        self.nodes.get_mut(&id).expect("it is there").step(self.now, input);
    }

    fn deliver(&mut self, envelope: Envelope) {
        let node = self.nodes.get_mut(&envelope.to).expect("it is there");
        node.receive(self.now, Origin::default(), envelope);
    }

    /// Delivers messages until no node has any to send.
    fn run_until_idle(&mut self) {
        for _ in 0..1_000 {
            let mut mail = Vec::new();
            for node in self.nodes.values_mut() {
                let mut output = Output::default();
                node.poll(&mut output);
                while let Some(write) = output.write.take() {
                    node.step(self.now, Input::Written(write.into_receipt()));
                    node.poll(&mut output);
                }
                if let Some(last) = output.committed.last() {
                    node.step(self.now, Input::Applied(last.index));
                }
                mail.append(&mut output.messages);
            }
            if mail.is_empty() {
                return;
            }
            mail.into_iter().for_each(|envelope| self.transmit(envelope));
        }
        panic!("they never come to rest");
    }

    fn transmit(&mut self, envelope: Envelope) {
        let to = envelope.to;
        let Message::AppendEntries { entries, round, .. } = &envelope.message else {
            return self.deliver(envelope);
        };
        let is_command = |entry: &&Entry| matches!(entry.payload, Payload::Command(_));
        let bytes: u64 = entries.iter().filter(is_command).map(Entry::size_bytes).sum();
        *self.sent.entry(to).or_default() += bytes;
        if bytes > 0 && self.full.contains(&to) {
            return;
        }
        let Some((_, pace)) = self.slow.filter(|(slow, _)| *slow == to) else {
            return self.deliver(envelope);
        };
        let round = (envelope.term, *round);
        let begins_round = round > self.round;
        self.round = self.round.max(round);
        if begins_round && entries.is_empty() {
            return self.deliver(envelope);
        }
        let free_at = self.wire.back().map_or(self.now, |(at, _)| self.now.max(*at));
        let takes = MILLISECOND * u32::try_from(bytes / pace).expect("not for ever");
        self.wire.push_back((free_at.after(takes), envelope));
    }
}

#[test]
fn slow_link_carries_each_entry_once() {
    let (mut cluster, leader, [slow, _]) = Cluster::start_with_leader();
    cluster.slow = Some((slow, 125)); // 1 Mbit/s
    for (commands, bytes) in [(20, 50_000), (1, 1_000_000), (5_000, 100)] {
        cluster.sent.clear();
        cluster.propose(commands, bytes);
        cluster.run_for(Duration::from_secs(12));
        assert_eq!(cluster.last_index(slow), cluster.last_index(leader));
        let all = commands * (bytes as u64 + ENTRY_OVERHEAD_BYTES);
        assert_eq!(cluster.sent[&slow], all, "{commands} commands of {bytes} bytes");
    }
    assert_eq!(cluster.leader(), leader);
}

#[test]
fn new_leader_does_not_resend_inflight_probe_entries() {
    let (mut cluster, leader, [next, slow]) = Cluster::start_with_leader();
    cluster.slow = Some((slow, 125));
    cluster.full = vec![slow];
    cluster.propose(20, 50_000);
    cluster.full.clear();
    cluster.sent.clear();
    let node = cluster.nodes.get_mut(&leader).expect("it is there");
    node.transfer_leadership(cluster.now, Some(next)).expect("it has everything");
    cluster.run_until_idle();
    cluster.run_for(Duration::from_secs(12));
    assert_eq!(cluster.leader(), next);
    assert_eq!(cluster.last_index(slow), cluster.last_index(next));
    assert!(
        cluster.sent[&slow] < 1_100_000,
        "{} bytes, in place of a million",
        cluster.sent[&slow]
    );
}

#[test]
fn follower_with_full_disk_backs_off_snapshot_requests() {
    let (leader, follower) = (n(1), n(2));
    let members = Membership::new([leader, follower]).expect("voters");
    let (mut now, restored) = (Instant::default(), Restored::empty(members.clone()));
    let mut node = Node::new(Config::new(follower, 7), restored, now).expect("sound");
    let position = LogPosition::new(Term(1), LogIndex(100));
    let base = LogBase { position, membership_index: LogIndex(1), ..LogBase::initial(members) };
    let snapshot = Snapshot { base, length: 1 << 30, digest: 1 };
    let (id, group, term) = (snapshot.id(), GroupId(0), Term(1));
    let disk_epoch = DiskEpoch(0);
    let say = |message| {
        let envelope = Envelope { group, from: leader, to: follower, term, disk_epoch, message };
        Job::Message(Origin::default(), envelope)
    };
    let mut pieces = 0;
    for _ in 0..60 * 20 {
        now = now.after(MILLISECOND * 50);
        let mut inputs = vec![say(Message::InstallSnapshot { snapshot: snapshot.clone() })];
        while let Some(job) = inputs.pop() {
            job.feed(&mut node, now);
            let mut output = Output::default();
            node.poll(&mut output);
            inputs.extend(
                output.write.take().map(|write| Job::Input(Input::Written(write.into_receipt()))),
            );
            for incoming in output.incoming {
                if !matches!(incoming, Incoming::Abandon(_)) {
                    inputs.push(Job::Input(Input::SnapshotHeld { snapshot: id, bytes: 0 }));
                }
            }
            for envelope in output.messages {
                if let Message::SnapshotRequest { snapshot, offset } = envelope.message {
                    pieces += 1;
                    let bytes = Some(Bytes::from_static(&[0; 1_000]));
                    inputs.push(say(Message::SnapshotChunk { snapshot, offset, bytes }));
                }
            }
        }
    }
    assert!((5..=12).contains(&pieces), "{pieces} pieces in a minute");
}
