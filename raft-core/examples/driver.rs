//! A complete driver around `raft-core`, to copy: writes, linearizable reads, snapshots and
//! restarts, for a fixed set of members. The replicated state is a text to which commands append.
//!
//! Keep `Driver`, and give it your own state machine, `Disk` and `Host`. In the demonstration
//! at the end, nodes are threads and the network is channels. `cargo run -p raft-core --example
//! driver` cuts off one leader and kills another. The project's tests run this file under random faults.

#![allow(clippy::disallowed_types, reason = "the protocol has no clock, its driver has")]

use std::collections::BTreeMap;
use std::error::Error;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use raft_core::{
    ChunkOrder, Config, Consistency, DirectoryId, Entry, Envelope, Fate, Incoming, Input, Instant,
    LogBase, LogIndex, LogPosition, Membership, Node, NodeId, Origin, Output, Payload,
    ProposalOutcome, ReadId, ReadOutcome, Restored, RoleKind, Snapshot, SnapshotId, Timestamp,
    Write,
};

/// The most jobs between two looks at the timer.
const BATCH_MAX: usize = 256;

/// The most reads that wait at a node.
const READS_MAX: usize = 1024;

/// Every error ends the driver.
pub(crate) type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The machine on which a driver runs.
pub(crate) trait Host {
    /// The monotonic clock.
    fn now(&self) -> Instant;
    fn wall_clock(&self) -> Timestamp;
    /// A number that no earlier start has drawn.
    fn random(&mut self) -> u64;
    /// May lose the message, but must not block. The feature `serde` encodes both values.
    fn send(&mut self, origin: Origin, envelope: Envelope);
    /// Makes the changes to the disk durable. A crash keeps all of them or none.
    fn sync(&mut self, disk: &Disk) -> Result;
}

/// The work of peers and clients. A node that is cut off may never answer, so clients need a deadline.
pub(crate) enum Job {
    Message(Origin, Envelope),
    Propose(Bytes, Sender<Answer>),
    /// A linearizable read of the text. After the answer `None`, try again.
    Read(Sender<Option<Vec<u8>>>),
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The state machine's response: the new length of the text.
    Applied(usize),
    /// No node ever applies the command, so the client may propose it again.
    Refused,
    /// The command may be applied, so a retry may count twice. No answer means the same.
    Unknown,
}

/// Feeds a node its inputs, and carries out its outputs.
pub(crate) struct Driver<H> {
    pub(crate) node: Node,
    pub(crate) host: H,
    disk: Disk,
    /// The state machine, and the last entry that it reflects.
    text: Vec<u8>,
    applied: LogIndex,
    /// By position: another leader may put another entry at the same index.
    proposals: BTreeMap<LogPosition, Sender<Answer>>,
    reads: BTreeMap<ReadId, Read>,
    /// The first directory that this node has seen of each member.
    directories: BTreeMap<NodeId, DirectoryId>,
    is_snapshot_due: bool,
}

struct Read {
    /// The entry that the answer must reflect, once the node has named it.
    index: Option<LogIndex>,
    client: Sender<Option<Vec<u8>>>,
}

impl<H: Host> Driver<H> {
    /// Starts a node from its disk. `tune` sets its timeouts and limits.
    pub(crate) fn start(
        id: NodeId,
        disk: Disk,
        mut host: H,
        tune: fn(&mut Config),
    ) -> Result<Self> {
        disk.check_uncontradicted()?;
        // With the seed of an earlier start, a late answer to that start could serve a stale read.
        let mut config = Config::new(id, host.random());
        config.directory = Some(disk.directory);
        tune(&mut config);
        let mut driver = Self {
            node: Node::new(config, disk.log.clone(), host.now())?,
            host,
            text: Vec::new(),
            applied: LogIndex(0),
            proposals: BTreeMap::new(),
            reads: BTreeMap::new(),
            directories: BTreeMap::from([(id, disk.directory)]),
            is_snapshot_due: false,
            disk,
        };
        if let Some(snapshot) = driver.disk.log.snapshot.clone() {
            driver.restore(&snapshot)?;
        }
        Ok(driver)
    }

    /// Runs until the queue is closed.
    fn run(mut self, queue: &Receiver<Job>) -> Result {
        loop {
            match queue.recv_timeout(self.node.deadline().since(self.host.now())) {
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
                first => self.turn(first.into_iter().chain(queue.try_iter()))?,
            }
        }
    }

    /// Feeds in a batch of jobs, which then share one write and one message to each peer.
    pub(crate) fn turn(&mut self, jobs: impl Iterator<Item = Job>) -> Result {
        for job in jobs.take(BATCH_MAX) {
            match job {
                Job::Message(origin, envelope) => self.receive(origin, envelope),
                Job::Propose(command, client) => self.propose(command, client),
                Job::Read(client) => self.read(client),
            }
        }
        // In every turn: under load, the wait for a job never times out.
        if self.host.now() >= self.node.deadline() {
            self.step(Input::Timer);
        }
        if let Some(leader) = self.node.contradicted_by() {
            self.disk.contradicted_by = Some(leader);
            self.host.sync(&self.disk)?;
        }
        self.disk.check_uncontradicted()?;
        self.record_directories();
        loop {
            let mut output = Output::default();
            self.node.poll(&mut output);
            if output.is_empty() {
                return Ok(());
            }
            self.carry_out(output)?;
        }
    }

    fn step(&mut self, input: Input) {
        self.node.step(self.host.now(), input);
    }

    fn receive(&mut self, origin: Origin, envelope: Envelope) {
        // A leftover of another cluster must not take the place of a member that has not started yet.
        if let Some(directory) = origin.directory
            && (origin.cluster.is_none() || origin.cluster == self.node.cluster_id())
            && self.node.membership().contains(envelope.from)
        {
            self.directories.entry(envelope.from).or_insert(directory);
        }
        self.node.receive(self.host.now(), origin, envelope);
    }

    fn propose(&mut self, command: Bytes, client: Sender<Answer>) {
        match self.node.propose(self.host.now(), self.host.wall_clock(), vec![command]) {
            Ok(proposed) => _ = self.proposals.insert(proposed.first, client),
            Err(_) => _ = client.send(Answer::Refused),
        }
    }

    fn read(&mut self, client: Sender<Option<Vec<u8>>>) {
        if self.reads.len() < READS_MAX
            && let Ok(id) = self.node.read(self.host.now(), Consistency::Linearizable)
        {
            self.reads.insert(id, Read { index: None, client });
        } else {
            _ = client.send(None);
        }
    }

    /// Until the log names a member's directory, a node that has lost its disk passes for that member.
    fn record_directories(&mut self) {
        if self.node.role().0 != RoleKind::Leader {
            return;
        }
        let members = self.node.membership();
        // The first leader's directory becomes the id of the cluster.
        let named = members.named(Some(self.disk.directory), self.directories.clone());
        if named != *members {
            // After a refusal, the next turn tries again.
            _ = self.node.change_membership(self.host.now(), self.host.wall_clock(), &named, None);
        }
    }

    fn carry_out(&mut self, output: Output) -> Result {
        let Output {
            messages,
            write,
            compacted,
            incoming,
            chunks,
            proposals,
            restore,
            committed,
            reads,
            snapshot_due,
            changes: _, // No client waits for `record_directories`.
            events: _,  // For your logs and metrics.
        } = output;
        // Messages need not wait for the disk: the node holds back those that must.
        for envelope in messages {
            self.host.send(self.node.origin(), envelope);
        }
        if let Some(write) = write {
            self.disk.write(&write)?;
            self.host.sync(&self.disk)?;
            self.step(Input::Written(write.into_receipt()));
        }
        if let Some(base) = compacted {
            self.disk.compact(base);
        }
        for request in incoming {
            if let Some((snapshot, bytes)) = self.disk.download(request) {
                self.host.sync(&self.disk)?;
                self.step(Input::SnapshotHeld { snapshot, bytes });
            }
        }
        for order in chunks {
            self.step(Input::ChunkRead { order, bytes: self.disk.chunk(&order) });
        }
        proposals.into_iter().for_each(|outcome| self.answer_unless_committed(outcome));
        if let Some(snapshot) = restore {
            self.restore(&snapshot)?;
        }
        committed.iter().for_each(|entry| self.apply(entry));
        self.serve_reads(reads);
        self.is_snapshot_due |= snapshot_due;
        self.take_snapshot_if_due()
    }

    fn answer_unless_committed(&mut self, ProposalOutcome { first, last, fate }: ProposalOutcome) {
        let answer = match fate {
            Fate::Committed => return, // `apply` has the response.
            Fate::Superseded => Answer::Refused,
            Fate::Unknown => Answer::Unknown,
        };
        // One outcome can cover many proposals.
        for index in first.index.0..=last.index.0 {
            self.answer(LogPosition::new(first.term, LogIndex(index)), answer);
        }
    }

    fn answer(&mut self, position: LogPosition, answer: Answer) {
        if let Some(client) = self.proposals.remove(&position) {
            _ = client.send(answer);
        }
    }

    fn apply(&mut self, entry: &Entry) {
        if let Payload::Command(command) = &entry.payload {
            self.text.extend_from_slice(command);
            self.answer(entry.position(), Answer::Applied(self.text.len()));
        }
        self.applied = entry.index;
        self.step(Input::Applied(self.applied));
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result {
        self.text = self.disk.snapshot(snapshot.id()).ok_or("the snapshot is missing")?.to_vec();
        self.applied = snapshot.index();
        self.step(Input::Applied(self.applied));
        // The snapshot may have overtaken committed entries, whose responses it does not contain.
        let overtaken = self.proposals.keys().filter(|it| it.index <= self.applied);
        for position in overtaken.copied().collect::<Vec<_>>() {
            self.answer(position, Answer::Unknown);
        }
        Ok(())
    }

    fn serve_reads(&mut self, outcomes: Vec<ReadOutcome>) {
        for ReadOutcome { id, index } in outcomes {
            let Some(Read { client, .. }) = self.reads.remove(&id) else { continue };
            match index {
                Ok(index) => _ = self.reads.insert(id, Read { index: Some(index), client }),
                Err(_) => _ = client.send(None),
            }
        }
        self.reads.retain(|_, read| {
            let is_ready = read.index.is_some_and(|index| index <= self.applied);
            if is_ready {
                _ = read.client.send(Some(self.text.clone()));
            }
            !is_ready
        });
    }

    fn take_snapshot_if_due(&mut self) -> Result {
        // There is no base until the entry and the vote are durable. The snapshot then stays due.
        if self.is_snapshot_due
            && let Some(base) = self.node.snapshot_base(self.applied)
        {
            self.is_snapshot_due = false;
            let bytes = Bytes::copy_from_slice(&self.text);
            let snapshot = Snapshot { base, length: bytes.len() as u64, digest: digest(&bytes) };
            self.disk.keep_snapshot(snapshot.clone(), bytes);
            self.host.sync(&self.disk)?;
            self.step(Input::SnapshotCut(snapshot));
        }
        Ok(())
    }
}

/// All that a node stores. A real storage appends to a log, and has a file for each snapshot.
#[derive(Clone)]
pub(crate) struct Disk {
    directory: DirectoryId,
    pub(crate) log: Restored,
    /// The newest snapshot, and the one before it, which a peer may still be fetching.
    snapshots: Vec<(SnapshotId, Bytes)>,
    /// What has arrived of a peer's snapshot.
    download: Option<(SnapshotId, Vec<u8>)>,
    contradicted_by: Option<NodeId>,
}

impl Disk {
    /// The disk of an initial member of the cluster. Draw `directory` at random, and store it
    /// before the first start. A node that has lost its disk is no initial member: see
    /// `Config::joined`.
    pub(crate) fn new(initial_members: Membership, directory: DirectoryId) -> Self {
        let log = Restored::empty(initial_members);
        Self { directory, log, snapshots: Vec::new(), download: None, contradicted_by: None }
    }

    fn check_uncontradicted(&self) -> Result {
        let Some(leader) = self.contradicted_by else { return Ok(()) };
        Err(format!("{leader} lacks committed entries: this disk may have the only copy").into())
    }

    fn write(&mut self, write: &Write) -> Result {
        self.log.hard_state = write.hard_state().unwrap_or(self.log.hard_state);
        if let Some(snapshot) = write.snapshot() {
            let download = self.download.take_if(|(id, _)| *id == snapshot.id());
            let (_, bytes) = download.ok_or("the received snapshot is missing")?;
            self.keep_snapshot(snapshot.clone(), bytes.into());
            self.log.base = snapshot.base.clone();
            self.log.entries.clear();
        }
        if let Some(from) = write.truncate_from() {
            self.log.entries.retain(|entry| entry.index < from);
        }
        self.log.entries.extend_from_slice(write.entries());
        Ok(())
    }

    fn compact(&mut self, base: LogBase) {
        self.log.entries.retain(|entry| entry.index > base.position.index);
        self.log.base = base;
    }

    fn keep_snapshot(&mut self, snapshot: Snapshot, bytes: Bytes) {
        self.snapshots.insert(0, (snapshot.id(), bytes));
        self.snapshots.truncate(2);
        self.log.snapshot = Some(snapshot);
    }

    fn snapshot(&self, id: SnapshotId) -> Option<&Bytes> {
        self.snapshots.iter().find(|(kept, _)| *kept == id).map(|(_, bytes)| bytes)
    }

    fn chunk(&self, order: &ChunkOrder) -> Option<Bytes> {
        let range = order.offset as usize..(order.offset + order.bytes_max) as usize;
        self.snapshot(order.snapshot)?.get(range).map(Bytes::copy_from_slice)
    }

    /// Returns how many bytes of the snapshot are there now, unless it is abandoned.
    pub(crate) fn download(&mut self, request: Incoming) -> Option<(SnapshotId, u64)> {
        let (id, chunk) = match request {
            Incoming::Begin(snapshot) => (snapshot.id(), Bytes::new()),
            Incoming::Chunk { snapshot, bytes, .. } => (snapshot, bytes),
            Incoming::Abandon(_) => {
                self.download = None;
                return None;
            }
        };
        // After a restart, only the same snapshot continues.
        self.download.take_if(|(earlier, _)| *earlier != id);
        let (_, held) = self.download.get_or_insert((id, Vec::new()));
        held.extend_from_slice(&chunk);
        if held.len() as u64 == id.length && digest(held) != id.digest {
            held.clear();
        }
        Some((id, held.len() as u64))
    }
}

/// FNV-1a, which needs no dependency. XXH3 is faster.
fn digest(bytes: &[u8]) -> u128 {
    bytes.iter().fold(0x6c62_272e_07bb_0142_62b8_2175_6295_c58d, |digest, &byte| {
        (digest ^ u128::from(byte)).wrapping_mul((1 << 88) + 0x13b)
    })
}

// The demonstration.

/// The network and the disks, which outlive the threads of the nodes.
#[derive(Clone, Default)]
struct Cluster(Arc<Mutex<Hardware>>);

#[derive(Default)]
struct Hardware {
    queues: BTreeMap<NodeId, Sender<Job>>,
    disks: BTreeMap<NodeId, Disk>,
    cut_off: Option<NodeId>,
}

struct ThreadHost {
    id: NodeId,
    cluster: Cluster,
    boot: std::time::Instant,
}

impl Host for ThreadHost {
    fn now(&self) -> Instant {
        Instant::default().after(self.boot.elapsed())
    }

    fn wall_clock(&self) -> Timestamp {
        Timestamp(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64)
    }

    fn random(&mut self) -> u64 {
        random()
    }

    fn send(&mut self, origin: Origin, envelope: Envelope) {
        let cut_off = self.cluster.lock().cut_off;
        if cut_off != Some(envelope.from) && cut_off != Some(envelope.to) {
            self.cluster.submit(envelope.to, Job::Message(origin, envelope));
        }
    }

    fn sync(&mut self, disk: &Disk) -> Result {
        self.cluster.lock().disks.insert(self.id, disk.clone());
        Ok(())
    }
}

fn random() -> u64 {
    RandomState::new().hash_one(0)
}

impl Cluster {
    fn lock(&self) -> MutexGuard<'_, Hardware> {
        self.0.lock().expect("no thread panics with the lock")
    }

    fn spawn(&self, id: NodeId) -> Result<JoinHandle<Result>> {
        let host = ThreadHost { id, cluster: self.clone(), boot: std::time::Instant::now() };
        let disk = self.lock().disks[&id].clone();
        let driver = Driver::start(id, disk, host, |config| {
            // Far below the defaults, so that this short run has snapshots.
            (config.snapshot_after_bytes, config.trailing_bytes_max) = (200, 100);
        })?;
        let (sender, queue) = channel();
        self.lock().queues.insert(id, sender);
        Ok(std::thread::spawn(move || driver.run(&queue)))
    }

    fn submit(&self, to: NodeId, job: Job) {
        if let Some(queue) = self.lock().queues.get(&to) {
            _ = queue.send(job);
        }
    }

    fn request<T>(&self, to: NodeId, job: impl FnOnce(Sender<T>) -> Job) -> Receiver<T> {
        let (client, answer) = channel();
        self.submit(to, job(client));
        answer
    }

    /// Proposes a word at these nodes in turn, for as long as they refuse it. Returns the last one.
    fn write(&self, mut nodes: Vec<NodeId>, word: &'static str) -> NodeId {
        loop {
            let answer = self.request(nodes[0], |client| Job::Propose(word.into(), client));
            let answer = answer.recv_timeout(Duration::from_secs(10)).unwrap_or(Answer::Unknown);
            if answer != Answer::Refused {
                println!("{word:?} at {}: {answer:?}", nodes[0]);
                return nodes[0];
            }
            nodes.rotate_left(1);
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn read(&self, id: NodeId) -> Result<String> {
        loop {
            if let Some(text) = self.request(id, Job::Read).recv()? {
                return Ok(String::from_utf8(text)?);
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

fn main() -> Result {
    let members = Membership::new((1..=3).filter_map(NodeId::new))?;
    let others = |id| members.nodes().filter(|other| *other != id).collect();
    let (cluster, mut threads) = (Cluster::default(), BTreeMap::new());
    for id in members.nodes() {
        let directory = DirectoryId::new((u128::from(random()) << 64) | 1).expect("not zero");
        cluster.lock().disks.insert(id, Disk::new(members.clone(), directory));
        threads.insert(id, cluster.spawn(id)?);
    }
    let first = cluster.write(members.nodes().collect(), "one ");

    println!("{first} is cut off, and cannot commit what it accepts");
    cluster.lock().cut_off = Some(first);
    let lost = cluster.request(first, |client| Job::Propose("lost ".into(), client));
    let second = cluster.write(others(first), "two ");
    cluster.lock().cut_off = None;
    println!("\"lost \" at {first}: {:?}", lost.recv()?);

    println!("{second} is killed, and restarts after the next write");
    cluster.lock().queues.remove(&second);
    threads.remove(&second).expect("it was started").join().expect("no driver panics")?;
    cluster.write(others(second), "three ");
    cluster.spawn(second)?;
    for id in members.nodes() {
        println!("{id} has {:?}", cluster.read(id)?);
    }
    Ok(())
}
