//! Tests of how much a leader sends to followers that are slow or have no room.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raft_core::*;
use raft_tests::builders::{Job, n};
use raft_tests::cluster::{Cluster, Delays};

/// Messages arrive at once, except at the nodes named here.
#[derive(Default)]
struct Links {
    /// A node whose disk has no room for commands, so that it drops them.
    full: Option<u64>,
    /// A node with a slow link, and how many bytes of entries that link carries per millisecond, in
    /// order; heartbeats overtake them.
    slow: Option<(u64, u64)>,
    free_at: u64,
    round: Option<(Term, Round)>,
    /// How many bytes of commands each node was sent.
    sent: BTreeMap<u64, u64>,
}

impl Delays for Links {
    fn arrival(&mut self, now: u64, envelope: &Envelope) -> Option<u64> {
        let to = envelope.to.get();
        let Message::AppendEntries { entries, round, .. } = &envelope.message else {
            return Some(now);
        };
        let is_command = |entry: &&Entry| matches!(entry.payload, Payload::Command(_));
        let bytes: u64 = entries.iter().filter(is_command).map(Entry::size_bytes).sum();
        *self.sent.entry(to).or_default() += bytes;
        if bytes > 0 && self.full == Some(to) {
            return None;
        }
        let Some((_, pace)) = self.slow.filter(|(slow, _)| *slow == to) else { return Some(now) };
        let round = Some((envelope.term, *round));
        let begins_round = round > self.round;
        self.round = self.round.max(round);
        if begins_round && entries.is_empty() {
            return Some(now);
        }
        self.free_at = self.free_at.max(now) + bytes / pace;
        Some(self.free_at)
    }
}

/// Starts three nodes; returns them, the leader and its followers.
fn start_with_leader() -> (Cluster<Links>, u64, [u64; 2]) {
    let mut cluster = Cluster::new(3).with_delays(Links::default());
    run_for(&mut cluster, 2_000);
    let leader = cluster.leader().expect("a node leads");
    let mut others = (1..=3).filter(|&id| id != leader);
    (cluster, leader, std::array::from_fn(|_| others.next().expect("two follow")))
}

fn run_for(cluster: &mut Cluster<Links>, millis: u64) {
    (0..millis).for_each(|_| cluster.tick(1));
}

fn propose(cluster: &mut Cluster<Links>, leader: u64, commands: u64, bytes: usize) {
    let commands = (0..commands).map(|_| Bytes::from(vec![0; bytes])).collect();
    let leader = cluster.node(leader);
    leader.node.propose(leader.now, Timestamp(0), commands).expect("it leads, and has room");
    leader.poll_until_idle();
    cluster.deliver_all();
}

#[test]
fn slow_link_carries_each_entry_once() {
    let (mut cluster, leader, [slow, _]) = start_with_leader();
    cluster.delays.slow = Some((slow, 125)); // 1 Mbit/s
    for (commands, bytes) in [(20, 50_000), (1, 1_000_000), (5_000, 100)] {
        cluster.delays.sent.clear();
        propose(&mut cluster, leader, commands, bytes);
        run_for(&mut cluster, 12_000);
        assert_eq!(cluster.node(slow).node.last(), cluster.node(leader).node.last());
        let all = commands * (bytes as u64 + ENTRY_OVERHEAD_BYTES);
        assert_eq!(cluster.delays.sent[&slow], all, "{commands} commands of {bytes} bytes");
    }
    assert_eq!(cluster.leader(), Some(leader));
}

#[test]
fn new_leader_does_not_resend_inflight_probe_entries() {
    let (mut cluster, leader, [next, slow]) = start_with_leader();
    (cluster.delays.slow, cluster.delays.full) = (Some((slow, 125)), Some(slow));
    propose(&mut cluster, leader, 20, 50_000);
    cluster.delays.full = None;
    cluster.delays.sent.clear();
    cluster.node(leader).transfer(Some(next)).expect("it has everything");
    cluster.deliver_all();
    run_for(&mut cluster, 12_000);
    assert_eq!(cluster.leader(), Some(next));
    assert_eq!(cluster.node(slow).node.last(), cluster.node(next).node.last());
    let sent = cluster.delays.sent[&slow];
    assert!(sent < 1_100_000, "{sent} bytes, in place of a million");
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
        now = now.after(Duration::from_millis(50));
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
