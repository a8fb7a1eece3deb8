//! A node that gets arbitrary input, and the checks of everything that it puts out.

use bytes::Bytes;
use raft_core::{
    AppendOutcome, Ballot, BallotKind, ChunkOrder, Config, Consistency, DiskEpoch, Envelope,
    GroupId, HardState, Incoming, Input, Instant, LogIndex, Membership, Message, Node, NodeId,
    Origin, Output, Receipt, RequestId, Restored, Snapshot, SnapshotId, Term, Timestamp, Write,
};
use raft_sim::harness::durable::Durable;

/// The seed of the node's first boot.
pub const SEED: u64 = 1;

pub fn n(id: u64) -> NodeId {
    NodeId::new(id).expect("node numbers in tests start at 1")
}

/// An input to the node, or an event on its disk.
#[derive(Clone, Debug)]
pub enum Step {
    Message(Envelope),
    /// The same, in the current term of the node.
    Timely(Envelope),
    /// A call of the timer, perhaps too early or late: this many nanoseconds after the origin.
    Timer(u64),
    /// Time passes until the node's deadline, and the timer fires.
    Deadline,
    /// The process of this peer has ended.
    PeerGone(NodeId),
    Applied(u64),
    Propose(Vec<u8>),
    Read(Consistency),
    Change(Membership, Option<u64>),
    Transfer(Option<NodeId>),
    /// The storage has a snapshot of the applied state.
    Cut,
    /// The storage reports a snapshot that has nothing to do with this node.
    ForeignCut(Snapshot),
    /// The first open order for a chunk is completed, with this many bytes.
    ChunkRead(Option<u8>),
    ForeignChunkRead(SnapshotId, u64),
    /// The storage has this much, in quarters, of the snapshot that is arriving.
    Held(u64),
    ForeignHeld(SnapshotId, u64),
    Poll,
    /// A poll after which the driver takes nothing.
    Glance,
    /// The write at this place is durable, whatever is before it.
    Written(usize),
    /// A receipt that belongs to no boot of the node.
    ForeignReceipt,
    /// The node crashes after this many more writes are durable, and restarts from its disk.
    Restart(usize),
}

/// A node, its open outputs, and its durable state.
pub struct TestNode {
    pub node: Node,
    config: Config,
    now: Instant,
    /// The writes without a receipt, in order, and whether each is durable.
    writes: Vec<(Write, bool)>,
    disk: Durable,
    /// The last entry that the state machine got.
    handed_out: LogIndex,
    orders: Vec<ChunkOrder>,
    coming: Option<SnapshotId>,
    output: Output,
}

impl TestNode {
    pub fn new(config: Config, restored: &Restored) -> Self {
        Self::start(config, Durable::of(restored), Instant::default())
    }

    fn start(config: Config, disk: Durable, now: Instant) -> Self {
        let node = Node::new(config.clone(), disk.restored(), now);
        let node = node.expect("what is restored fits together");
        assert_eq!(node.status().term, disk.hard_state.term, "it forgot its term");
        Self {
            node,
            config,
            now,
            writes: Vec::new(),
            // The driver restores the newest snapshot at the start.
            handed_out: disk.snapshots.last().map_or(LogIndex(0), Snapshot::index),
            disk,
            orders: Vec::new(),
            coming: None,
            output: Output::default(),
        }
    }

    /// Restarts the node with a new seed. Only what is on disk survives, which must include its
    /// promises.
    fn restart(&mut self, reached: usize) {
        let under_way = self.writes.iter().filter(|(_, there)| !there);
        for (write, _) in under_way.take(reached) {
            self.disk.write(write);
        }
        self.config.seed += 1;
        *self = Self::start(self.config.clone(), self.disk.clone(), self.now);
    }

    /// The peers have the same window for snapshots as this node.
    fn receive(&mut self, envelope: Envelope) {
        let mut origin = Origin::default();
        origin.snapshot_window_bytes = Some(self.config.snapshot_window_bytes);
        self.node.receive(self.now, origin, envelope);
    }

    pub fn step(&mut self, step: Step) {
        let Self { node, now, writes, disk, orders, coming, output, .. } = self;
        match step {
            Step::Message(envelope) => self.receive(envelope),
            Step::Timely(envelope) => {
                let term = node.status().term;
                self.receive(Envelope { term, ..envelope });
            }
            Step::Timer(nanos) => node.step(Instant::from_nanos(nanos), Input::Timer),
            Step::Deadline => {
                *now = node.deadline().max(*now);
                node.step(*now, Input::Timer);
            }
            Step::PeerGone(peer) => node.step(*now, Input::PeerGone(peer)),
            Step::Applied(index) => node.step(*now, Input::Applied(LogIndex(index))),
            Step::Propose(sizes) => {
                let commands =
                    sizes.iter().map(|&size| Bytes::from(vec![0; size.into()])).collect();
                let _refused_or_not = node.propose(*now, Timestamp(0), commands);
            }
            Step::Read(consistency) => drop(node.read(*now, consistency)),
            Step::Change(target, expected) => {
                drop(node.change_membership(*now, Timestamp(0), &target, expected.map(LogIndex)));
            }
            Step::Transfer(to) => drop(node.transfer_leadership(*now, to)),
            Step::Cut => {
                if let Some(base) = node.snapshot_base(node.status().applied) {
                    let snapshot = Snapshot { base, length: 3, digest: 0 };
                    // If a newer snapshot has arrived meanwhile, keep that one.
                    if disk.snapshots.last().is_none_or(|held| held.index() < snapshot.index()) {
                        disk.save_snapshot(snapshot.clone());
                    }
                    node.step(*now, Input::SnapshotCut(snapshot));
                }
            }
            Step::ForeignCut(snapshot) => node.step(*now, Input::SnapshotCut(snapshot)),
            Step::ChunkRead(length) => {
                if let Some(order) = orders.pop() {
                    let bytes = length.map(|length| Bytes::from(vec![0; length.into()]));
                    node.step(*now, Input::ChunkRead { order, bytes });
                }
            }
            Step::ForeignChunkRead(snapshot, offset) => {
                let order = ChunkOrder { to: n(2), snapshot, offset, bytes_max: 1 };
                node.step(*now, Input::ChunkRead { order, bytes: None });
            }
            Step::Held(quarters) => {
                if let Some(snapshot) = *coming {
                    let bytes = snapshot.length / 4 * quarters;
                    node.step(*now, Input::SnapshotHeld { snapshot, bytes });
                }
            }
            Step::ForeignHeld(snapshot, bytes) => {
                node.step(*now, Input::SnapshotHeld { snapshot, bytes });
            }
            Step::Poll => self.poll(),
            Step::Glance => node.poll(output),
            Step::Written(place) if place < writes.len() => {
                // Writes become durable in order, even if their receipts do not come in order.
                for (write, there) in writes[..=place].iter_mut().filter(|(_, there)| !there) {
                    disk.write(write);
                    *there = true;
                }
                let receipt = writes.remove(place).0.into_receipt();
                node.step(*now, Input::Written(receipt));
            }
            Step::Written(_) => {}
            Step::ForeignReceipt => node.step(*now, Input::Written(receipt_for_unknown_write())),
            Step::Restart(reached) => self.restart(reached),
        }
        self.node.check_invariants();
        let _total = self.node.status();
    }

    /// Polls the node, checks its output, and keeps the work that it requests.
    fn poll(&mut self) {
        let Self { node, writes, disk, handed_out, orders, coming, output, .. } = self;
        node.poll(output);
        output.messages.iter().for_each(|envelope| check_durable_before_send(envelope, disk));
        *handed_out = check_apply_order(*handed_out, output);
        writes.extend(output.write.take().map(|write| (write, false)));
        orders.append(&mut output.chunks);
        for incoming in output.incoming.drain(..) {
            if let Incoming::Begin(snapshot) = incoming {
                *coming = Some(snapshot.id());
            }
        }
        *output = Output::default();
    }
}

/// The steps of an election that the node wins.
pub fn election_steps() -> Vec<Step> {
    let granted = |kind, number| {
        let ballot = Ballot { kind, campaign: RequestId { boot_id: SEED, number } };
        Step::Timely(Envelope {
            group: GroupId(0),
            from: n(2),
            to: n(1),
            term: Term(0),
            disk_epoch: DiskEpoch(0),
            message: Message::RequestVoteReply { ballot, granted: true },
        })
    };
    let (pre_vote, vote) = (granted(BallotKind::PreVote, 1), granted(BallotKind::Vote, 2));
    vec![Step::Deadline, pre_vote, Step::Poll, Step::Written(0), vote, Step::Poll]
}

fn receipt_for_unknown_write() -> Receipt {
    Write::detached(Some(HardState { term: Term(1), voted_for: None }), None, Vec::new())
        .into_receipt()
}

/// Checks that the promises in a message would survive a crash now.
fn check_durable_before_send(envelope: &Envelope, disk: &Durable) {
    let HardState { term, voted_for } = disk.hard_state;
    let kept = match &envelope.message {
        Message::RequestVote { ballot, .. } if ballot.kind.binds() => {
            voted_for == Some(envelope.from)
        }
        Message::RequestVoteReply { ballot, granted: true } if ballot.kind.binds() => {
            voted_for == Some(envelope.to)
        }
        Message::AppendEntriesReply {
            outcome: AppendOutcome::Accepted { durable, .. }, ..
        } => *durable <= disk.last().index,
        _ => true,
    };
    assert!(kept && envelope.term == term, "not durable: {envelope}, on a disk of {term}");
}

/// Checks that the state machine gets each entry once and in order, with no gap that a snapshot
/// does not fill.
fn check_apply_order(mut last: LogIndex, output: &Output) -> LogIndex {
    if let Some(snapshot) = &output.restore {
        assert!(snapshot.index() >= last, "{snapshot:?} takes the state back from {last}");
        last = snapshot.index();
    }
    for entry in output.committed.iter() {
        assert_eq!(entry.index, last.next(), "handed out of order");
        last = entry.index;
    }
    last
}
