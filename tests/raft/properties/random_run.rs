//! Takes a cluster through everything that the protocol can do, by numbers from a seed. The run polls
//! the nodes itself, because a digest covers each whole output.

use std::fmt::Write as _;

use bytes::Bytes;
use raft_core::*;
use raft_tests::builders::{n, voters};
use raft_tests::cluster::Cluster;
use raft_tests::test_node::TestNode;

/// `splitmix64`.
pub(crate) struct Rng(u64);

impl Rng {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }
}

/// An FNV-1a digest of the text of all outputs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Digest(pub(crate) u64);

impl std::fmt::Write for Digest {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        for byte in text.bytes() {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
        Ok(())
    }
}

pub(crate) struct RandomRun {
    pub(crate) cluster: Cluster,
    numbers: Rng,
    start: Instant,
    pub(crate) now: Instant,
    mail: Vec<Envelope>,
    writes: Vec<(NodeId, Receipt)>,
    chunks: Vec<(NodeId, ChunkOrder)>,
    held: Vec<(NodeId, SnapshotId, u64)>,
    applied: Vec<(NodeId, LogIndex)>,
    pub(crate) digest: Digest,
    pub(crate) installs: u64,
    pub(crate) committed: u64,
    pub(crate) changes: u64,
}

impl RandomRun {
    /// A run that begins at `start`; leases are on if `lease_clock_drift_ppm` is given.
    pub(crate) fn new(seed: u64, start: Instant, lease_clock_drift_ppm: Option<u32>) -> Self {
        let node = |id: u64| {
            let mut config = Config::new(n(id), seed * 100 + id);
            config.snapshot_after_bytes = 2_000;
            config.trailing_bytes_max = 300;
            config.append_bytes_max = 400;
            config.snapshot_chunk_bytes_max = 10;
            config.promotion = Promotion::WhenCaughtUp;
            config.lease_clock_drift_ppm = lease_clock_drift_ppm;
            TestNode::start_at(config, Restored::empty(voters(&[1, 2, 3])), start)
        };
        Self {
            cluster: Cluster::with_nodes((1..=5).map(node)),
            numbers: Rng(seed),
            start,
            now: start,
            mail: Vec::new(),
            writes: Vec::new(),
            chunks: Vec::new(),
            held: Vec::new(),
            applied: Vec::new(),
            digest: Digest(seed),
            installs: 0,
            committed: 0,
            changes: 0,
        }
    }

    /// Takes an item from a list, sometimes out of order.
    fn pop_random<T>(numbers: &mut Rng, list: &mut Vec<T>) -> Option<T> {
        if list.is_empty() {
            return None;
        }
        let window = (list.len() as u64).min(if numbers.below(4) == 0 { 8 } else { 1 });
        Some(list.remove(numbers.below(window) as usize))
    }

    pub(crate) fn step(&mut self) {
        let numbers = &mut self.numbers;
        let id = n(1 + numbers.below(5));
        match numbers.below(24) {
            0..=8 => {
                if let Some(envelope) = Self::pop_random(numbers, &mut self.mail)
                    && numbers.below(50) > 0
                {
                    self.feed_and_poll(envelope.to, |node, now| {
                        node.receive(now, Origin::default(), envelope);
                    });
                }
            }
            9..=13 => {
                if let Some((id, receipt)) = Self::pop_random(numbers, &mut self.writes) {
                    self.step_and_poll(id, Input::Written(receipt));
                }
            }
            14 | 15 => {
                if let Some((id, index)) = Self::pop_random(numbers, &mut self.applied) {
                    self.step_and_poll(id, Input::Applied(index));
                }
            }
            16 => {
                if let Some((id, order)) = Self::pop_random(numbers, &mut self.chunks) {
                    let bytes = Bytes::from(vec![7; order.bytes_max as usize]);
                    self.step_and_poll(id, Input::ChunkRead { order, bytes: Some(bytes) });
                }
            }
            17 => {
                if let Some((id, snapshot, bytes)) = Self::pop_random(numbers, &mut self.held) {
                    self.step_and_poll(id, Input::SnapshotHeld { snapshot, bytes });
                }
            }
            18 | 19 => {
                let deadline =
                    self.cluster.nodes.iter().map(|(id, it)| (it.node.deadline(), n(*id))).min();
                let (at, id) = deadline.expect("five nodes");
                // No timer runs while all voters wait for their disks.
                if at == Instant::FAR_FUTURE {
                    assert!(!self.writes.is_empty(), "no node will ever campaign");
                    return;
                }
                self.now = self.now.max(at);
                self.step_and_poll(id, Input::Timer);
            }
            20 | 21 => {
                self.propose();
            }
            22 => self.random_read(id),
            _ => self.random_admin_request(id),
        }
    }

    fn propose(&mut self) {
        let Some(id) = self.cluster.leader().map(n) else { return };
        let length = self.numbers.below(80) as usize;
        let commands = vec![Bytes::from(vec![b'a'; length]); self.numbers.below(4) as usize];
        let timestamp = Timestamp(self.now.since(self.start).as_nanos() as u64);
        let node = &mut self.cluster.node(id.get()).node;
        let taken = node.propose(self.now, timestamp, commands);
        self.add_to_digest(format_args!("{taken:?}"));
        self.poll(id);
    }

    fn random_read(&mut self, id: NodeId) {
        let how = match self.numbers.below(3) {
            0 => Consistency::Linearizable,
            1 => Consistency::Lease,
            _ => Consistency::AtLeast(LogIndex(self.numbers.below(200))),
        };
        let taken = self.cluster.node(id.get()).node.read(self.now, how);
        self.add_to_digest(format_args!("{taken:?}"));
        self.poll(id);
    }

    fn random_admin_request(&mut self, other: NodeId) {
        let Some(id) = self.cluster.leader().map(n) else { return };
        let (kind, now) = (self.numbers.below(16), self.now);
        let node = &mut self.cluster.node(id.get()).node;
        let current = node.status().membership;
        let target = match kind {
            0 => current.with_learner(other),
            1 => current.without(other),
            2 => Membership::new([n(1), n(4), n(5)]),
            3 => Membership::new([n(1), n(2), n(3)]),
            4 => Membership::new((1..=5).map(n)),
            5 => {
                let taken = node.transfer_leadership(now, None);
                return self.add_to_digest(format_args!("{taken:?}"));
            }
            _ => return,
        };
        if let Ok(target) = target {
            let taken = node.change_membership(now, Timestamp(0), &target, None);
            self.changes += u64::from(taken.is_ok());
            self.add_to_digest(format_args!("{taken:?}"));
        }
        self.poll(id);
    }

    fn add_to_digest(&mut self, what: std::fmt::Arguments<'_>) {
        self.digest.write_fmt(what).expect("a digest takes all");
    }

    fn step_and_poll(&mut self, id: NodeId, input: Input) {
        self.feed_and_poll(id, |node, now| node.step(now, input));
    }

    fn feed_and_poll(&mut self, id: NodeId, feed: impl FnOnce(&mut Node, Instant)) {
        self.now = self.now.after(std::time::Duration::from_micros(self.numbers.below(1_000)));
        feed(&mut self.cluster.node(id.get()).node, self.now);
        self.poll(id);
    }

    fn poll(&mut self, id: NodeId) {
        let mut output = Output::default();
        self.cluster.node(id.get()).node.poll(&mut output);
        self.add_to_digest(format_args!("{id} {output:?}"));
        self.installs += u64::from(output.restore.is_some());
        self.committed += output.committed.iter().count() as u64;
        let last = output.committed.last().map(|entry| entry.index);
        let last = last.or(output.restore.map(|snapshot| snapshot.index()));
        self.applied.extend(last.map(|index| (id, index)));
        self.mail.extend(output.messages);
        self.writes.extend(output.write.map(|write| (id, write.into_receipt())));
        self.chunks.extend(output.chunks.into_iter().map(|order| (id, order)));
        for incoming in output.incoming {
            match incoming {
                Incoming::Begin(snapshot) => self.held.push((id, snapshot.id(), 0)),
                Incoming::Chunk { snapshot, offset, bytes } => {
                    self.held.push((id, snapshot, offset + bytes.len() as u64));
                }
                Incoming::Abandon(_) => {}
            }
        }
        if output.snapshot_due {
            let node = &mut self.cluster.node(id.get()).node;
            if let Some(base) = node.snapshot_base(node.status().applied) {
                let digest = u128::from(base.position.index.0);
                node.step(self.now, Input::SnapshotCut(Snapshot { base, length: 25, digest }));
            }
        }
    }
}
