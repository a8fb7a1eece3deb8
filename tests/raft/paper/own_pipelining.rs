//! Not in the texts: the chunks of a snapshot travel within a window, if both ends have chosen one.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::{
    ChunkOrder, Config, DiskEpoch, Envelope, GroupId, HardState, Incoming, Input, Instant, Message,
    Node, Origin, Output, Restored, Snapshot, SnapshotId, Term,
};
use raft_tests::builders::{Job, at, n, snapshot, voters, window_of};
use raft_tests::test_node::TestNode;

const CHUNK: u64 = 64 << 10;
const WINDOW: u64 = 8 * CHUNK;
const LENGTH: u64 = 16 * WINDOW;
const SENDER: usize = 0;
const RECEIVER: usize = 1;

/// Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
struct Setup {
    windows: [u64; 2],
    delay: u64,
    /// The delay once a quarter has arrived.
    later_delay: Option<u64>,
    bytes_per_milli: u64,
    store_time: u64,
    /// The chance of each fault: a lost, doubled or late message, and a short read.
    faults_percent: u8,
    /// The storage loses its bytes once, when it has so many.
    fails_at: Option<u64>,
}

const LONG_LINK: Setup = Setup {
    windows: [WINDOW; 2],
    delay: 50,
    later_delay: None,
    bytes_per_milli: 1 << 20,
    store_time: 1,
    faults_percent: 0,
    fails_at: None,
};

/// Two nodes, their link and the receiver's storage.
struct Transfer {
    setup: Setup,
    random: fastrand::Rng,
    nodes: [Node; 2],
    snapshot: Snapshot,
    content: Bytes,
    now: u64,
    inputs: BTreeMap<u64, Vec<(usize, Job)>>,
    link_free_at: u64,
    storage_free_at: u64,
    stored: Vec<u8>,
    downloads: u32,
    sent: u64,
    acknowledged: u64,
    in_flight_max: u64,
}

impl Transfer {
    fn run(setup: Setup, seed: u64) -> Self {
        let mut this = Self::new(setup, seed);
        while this.nodes[RECEIVER].status().snapshot.is_none() {
            assert!(this.now < 600_000, "seed {seed}: no end with {setup:?}");
            let next = this.inputs.keys().next().copied().unwrap_or(u64::MAX);
            let heartbeat = (this.now + 1).next_multiple_of(50);
            this.now = next.min(heartbeat);
            for (node, job) in this.inputs.remove(&this.now).unwrap_or_default() {
                this.step(node, job);
            }
            if this.now == heartbeat {
                this.offer();
            }
        }
        assert!(this.stored == this.content, "seed {seed}: other bytes with {setup:?}");
        this
    }

    fn new(setup: Setup, seed: u64) -> Self {
        let snapshot = snapshot(at(9, 1), LENGTH, voters(&[1, 2]));
        let hard_state = HardState { term: Term(1), voted_for: None };
        let empty = Restored { hard_state, ..Restored::empty(voters(&[1, 2])) };
        let base = snapshot.base.clone();
        let full = Restored { base, snapshot: Some(snapshot.clone()), ..empty.clone() };
        let nodes = [(SENDER, full), (RECEIVER, empty)].map(|(node, restored)| {
            let mut config = Config::new(n(node as u64 + 1), seed);
            config.snapshot_chunk_bytes_max = CHUNK;
            config.snapshot_window_bytes = setup.windows[node];
            Node::new(config, restored, Instant::default()).expect("a sound start")
        });
        // With a prime period, a chunk in the wrong place shows.
        let content = Bytes::from(Vec::from_iter(0..251).repeat(LENGTH as usize / 250));
        Self {
            setup,
            random: fastrand::Rng::with_seed(seed),
            nodes,
            snapshot,
            content: content.slice(..LENGTH as usize),
            now: 0,
            inputs: BTreeMap::new(),
            link_free_at: 0,
            storage_free_at: 0,
            stored: Vec::new(),
            downloads: 0,
            sent: 0,
            acknowledged: 0,
            in_flight_max: 0,
        }
    }

    fn offer(&mut self) {
        let message = Message::InstallSnapshot { snapshot: self.snapshot.clone() };
        let (group, term, disk_epoch) = (GroupId(0), Term(1), DiskEpoch(0));
        let envelope = Envelope { group, from: n(1), to: n(2), term, disk_epoch, message };
        self.step(RECEIVER, Job::Message(Origin::default(), envelope));
    }

    fn schedule(&mut self, time: u64, node: usize, job: Job) {
        self.inputs.entry(time).or_default().push((node, job));
    }

    fn has_fault(&mut self) -> bool {
        self.random.u8(..100) < self.setup.faults_percent
    }

    fn step(&mut self, node: usize, job: Job) {
        if let Job::Message(_, Envelope { message: Message::SnapshotRequest { offset, .. }, .. }) =
            job
        {
            self.acknowledged = offset;
        }
        let mut output = Output::default();
        job.feed(&mut self.nodes[node], Instant::from_nanos(self.now * 1_000_000));
        self.nodes[node].poll(&mut output);
        for order in output.chunks {
            let length = order.bytes_max.div_ceil(if self.has_fault() { 3 } else { 1 });
            let bytes = self.content.slice(order.offset as usize..(order.offset + length) as usize);
            self.schedule(
                self.now + 1,
                node,
                Job::Input(Input::ChunkRead { order, bytes: Some(bytes) }),
            );
        }
        for incoming in output.incoming {
            self.store(incoming);
        }
        for envelope in output.messages {
            self.send(1 - node, &envelope);
        }
    }

    fn store(&mut self, incoming: Incoming) {
        match incoming {
            Incoming::Begin(_) => self.downloads += 1,
            Incoming::Abandon(_) => return self.stored.clear(),
            Incoming::Chunk { offset, bytes, .. } => {
                if self.setup.fails_at.take_if(|at| offset >= *at).is_some() {
                    self.stored.clear();
                }
                if offset == self.stored.len() as u64 {
                    self.stored.extend_from_slice(&bytes);
                }
            }
        }
        self.storage_free_at = self.storage_free_at.max(self.now) + self.setup.store_time;
        let (snapshot, bytes) = (self.snapshot.id(), self.stored.len() as u64);
        self.schedule(
            self.storage_free_at,
            RECEIVER,
            Job::Input(Input::SnapshotHeld { snapshot, bytes }),
        );
    }

    fn send(&mut self, to: usize, envelope: &Envelope) {
        let later_delay = self.setup.later_delay.filter(|_| self.acknowledged >= LENGTH / 4);
        let delay = later_delay.unwrap_or(self.setup.delay);
        let mut departure = self.now;
        if let Message::SnapshotChunk { offset, bytes: Some(bytes), .. } = &envelope.message {
            let length = bytes.len() as u64;
            self.sent += length;
            let in_flight = (offset + length).saturating_sub(self.acknowledged);
            self.in_flight_max = self.in_flight_max.max(in_flight);
            departure = self.link_free_at.max(self.now) + length / self.setup.bytes_per_milli;
            self.link_free_at = departure;
        }
        for _ in 0..1 + u8::from(self.has_fault()) - u8::from(self.has_fault()) {
            let lateness = if self.has_fault() { self.random.u64(..500) } else { 0 };
            let arrival = departure + delay + lateness;
            let origin = window_of(self.setup.windows[1 - to]);
            self.schedule(arrival, to, Job::Message(origin, envelope.clone()));
        }
    }
}

#[test]
fn long_link_carries_window_in_each_round_trip_and_each_byte_once() {
    for windows in [[WINDOW; 2], [WINDOW, u64::MAX], [u64::MAX, WINDOW]] {
        let done = Transfer::run(Setup { windows, ..LONG_LINK }, 1);
        assert_eq!((done.sent, done.in_flight_max), (LENGTH, WINDOW));
        // Eight round trips open the window.
        assert!(done.now <= (8 + LENGTH / WINDOW) * 2 * LONG_LINK.delay, "{} ms", done.now);
    }
}

#[test]
fn transfer_without_window_at_either_end_has_one_chunk_in_flight() {
    for windows in [[0, WINDOW], [WINDOW, 0], [0, 0]] {
        let done = Transfer::run(Setup { windows, ..LONG_LINK }, 1);
        assert_eq!((done.sent, done.in_flight_max), (LENGTH, CHUNK));
    }
}

#[test]
fn round_trip_above_election_timeout_repeats_only_first_chunks() {
    for delay in [160, 300, 500, 700, 1000] {
        let done = Transfer::run(Setup { delay, ..LONG_LINK }, 1);
        assert!(done.sent <= LENGTH + 2 * CHUNK, "{delay}: {} bytes", done.sent);
        assert!(done.now <= 3 * LENGTH / WINDOW * 2 * delay, "{delay}: {} ms", done.now);
    }
}

#[test]
fn round_trip_that_rises_in_mid_transfer_repeats_at_most_two_windows() {
    for delay in [200, 300, 500, 1000] {
        let done = Transfer::run(Setup { delay: 15, later_delay: Some(delay), ..LONG_LINK }, 1);
        assert!(done.sent <= LENGTH + 2 * WINDOW, "{delay}: {} bytes", done.sent);
    }
}

#[test]
fn narrow_link_stays_busy_with_short_queue() {
    let done = Transfer::run(Setup { bytes_per_milli: 40, ..LONG_LINK }, 1);
    assert!(done.now <= LENGTH / 39, "{} ms", done.now);
    assert!(done.in_flight_max <= 40 * 5000, "{} bytes", done.in_flight_max);
}

#[test]
fn slow_storage_causes_no_retransmission() {
    assert_eq!(Transfer::run(Setup { store_time: 400, ..LONG_LINK }, 1).sent, LENGTH);
}

#[test]
fn storage_failure_with_chunks_queued_costs_one_more_download() {
    let setup = Setup { delay: 1, store_time: 40, fails_at: Some(LENGTH / 2), ..LONG_LINK };
    assert_eq!(Transfer::run(setup, 1).downloads, 2);
}

#[test]
fn lost_doubled_and_reordered_chunks_reach_storage_once_and_in_order() {
    test_size::run_seeds(test_size::share(80), |seed| {
        let setup =
            Setup { faults_percent: [1, 10][seed as usize % 2], store_time: 5, ..LONG_LINK };
        assert_eq!(Transfer::run(setup, seed).downloads, 1);
    });
}

/// Node 2 requests a chunk. Returns the orders for the storage, which the test must answer.
fn request(stand: &mut TestNode, snapshot: SnapshotId, offset: u64) -> Vec<ChunkOrder> {
    let envelope = stand.envelope(2, 1, Message::SnapshotRequest { snapshot, offset });
    stand.node.receive(stand.now, window_of(stand.config.snapshot_window_bytes), envelope);
    let mut output = Output::default();
    stand.node.poll(&mut output);
    output.chunks
}

#[test]
fn request_while_storage_reads_for_peer_is_served_next() {
    for (window, is_replaced) in [(0, false), (WINDOW, false), (WINDOW, true)] {
        let mut config = Config::new(n(1), 1);
        config.snapshot_chunk_bytes_max = CHUNK;
        config.snapshot_window_bytes = window;
        let mut stand = TestNode::leader_with_config(config, voters(&[1, 2]));
        let first = stand.take_snapshot(1, b"0123456789").id();
        let order = request(&mut stand, first, 0)[0];

        let (id, offset) =
            if is_replaced { (stand.take_snapshot(1, b"other bytes").id(), 0) } else { (first, 4) };
        assert!(request(&mut stand, id, offset).is_empty());
        stand.step(Input::ChunkRead { order, bytes: Some(Bytes::from_static(b"0123")) });
        let next = stand.chunks.first().map(|it| (it.snapshot, it.offset));
        assert_eq!(next, Some((id, offset)), "window {window}");
    }
}
