//! A full disk: votes find room, waiting writes continue, and operations that free space do not
//! wait.

use std::assert_matches;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::{
    HardState, Incoming, LogBase, LogIndex, LogPosition, Snapshot, Term, Timestamp, Write,
};
use raft_wal::sim::{Fault, FaultRule, Operation, SimDisk};
use raft_wal::{Completion, Opened, Space, Wal};
use test_size::{run_seeds, share};
use wal_tests::{
    Random, TIMEOUT, command_entry, config, configure, members, node, open, wait_until,
};
use xxhash_rust::xxh3::xxh3_128;

fn log_base(index: u64) -> LogBase {
    LogBase {
        position: LogPosition::new(Term(1), LogIndex(index)),
        timestamp: Timestamp(1000 + index),
        membership: members(&[1, 2, 3]),
        membership_index: LogIndex(0),
    }
}

pub(crate) fn entry_write(index: u64) -> Write {
    Write::detached(None, None, vec![command_entry(index, 1, 900)])
}

fn vote_write(term: u64) -> Write {
    let state = HardState { term: Term(term), voted_for: Some(node(2)) };
    Write::detached(Some(state), None, Vec::new())
}

/// A log on its thread, on a disk that is full or becomes full.
pub(crate) struct FullDiskWal {
    pub(crate) disk: SimDisk,
    pub(crate) wal: Wal,
    completions: Receiver<Completion>,
    /// While this is locked, the log acknowledges at most one more write, and then writes nothing.
    gate: Arc<Mutex<()>>,
    pub(crate) last: u64,
}

impl FullDiskWal {
    /// A log with this many entries. It writes no marks, so that it writes only what is submitted.
    pub(crate) fn new(disk: SimDisk, entries: u64) -> Self {
        let mut full = Self::with_sync_markers(disk, 100 * TIMEOUT);
        (0..entries).for_each(|_| full.append());
        full
    }

    fn with_sync_markers(disk: SimDisk, sync_marker_after: Duration) -> Self {
        let (tell, completions) = channel();
        let gate = Arc::new(Mutex::new(()));
        let pass = Arc::clone(&gate);
        let tell = move |completion| {
            drop(pass.lock());
            drop(tell.send(completion));
        };
        let config = configure(config(), |it| it.sync_marker_after = sync_marker_after);
        let opened = Wal::open_on(Arc::new(disk.for_this_boot()), config, tell).unwrap();
        let Opened { wal, .. } = opened;
        let full = Self { disk, wal, completions, gate, last: 0 };
        full.submit_and_wait(vote_write(1));
        full
    }

    pub(crate) fn append(&mut self) {
        self.last += 1;
        self.submit_and_wait(entry_write(self.last));
    }

    fn submit_and_wait(&self, write: Write) {
        self.wal.submit(write);
        self.expect_durable();
    }

    pub(crate) fn expect_durable(&self) {
        let completion = self.completions.recv_timeout(TIMEOUT).unwrap();
        assert_matches!(completion, Completion::Durable(_));
    }

    /// Takes all free space, and writes until an entry waits.
    fn fill_until_blocked(&mut self) {
        self.disk.set_capacity(Some(0));
        loop {
            self.last += 1;
            self.wal.submit(entry_write(self.last));
            if self.is_waiting_for_space() {
                return;
            }
        }
    }

    /// Whether the last submitted write waits for room.
    pub(crate) fn is_waiting_for_space(&self) -> bool {
        let (waits, deadline) = (self.wal.stats().waits_for_space, Instant::now() + TIMEOUT);
        loop {
            match self.completions.recv_timeout(Duration::from_millis(2)) {
                Ok(Completion::Durable(_)) => return false,
                Ok(other) => panic!("{other:?}"),
                Err(_) if waits > 0 || self.wal.stats().waits_for_space > 0 => return true,
                Err(_) => assert!(Instant::now() < deadline, "neither written nor waiting"),
            }
        }
    }

    /// Whether this many votes are on disk, not counting the first of the log. If not, the last one
    /// waits.
    fn has_written_votes(&self, votes: u64) -> bool {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let stats = self.wal.stats();
            if stats.writes > votes || stats.waits_for_space > 0 {
                return stats.writes > votes;
            }
            assert!(Instant::now() < deadline, "neither written nor waiting");
            std::thread::yield_now();
        }
    }

    fn take_snapshot(&self, index: u64) {
        let mut writer = self.wal.snapshots().create(log_base(index)).unwrap();
        writer.write(&[7; 100]).unwrap();
        writer.finish().unwrap();
    }
}

/// A compaction frees space, so it must not wait for the write that needs the space.
#[test]
fn compaction_overtakes_write_waiting_for_space() {
    let mut full = FullDiskWal::new(SimDisk::new(1), 30);
    full.take_snapshot(20);
    full.take_snapshot(25);
    full.fill_until_blocked();
    // The capacity is the used space: only removing files frees some.
    full.disk.set_capacity(Some(full.disk.used_bytes()));
    full.wal.compact(log_base(25));
    full.expect_durable();
    let last = full.last;
    full.wal.close().unwrap();
    full.disk.crash();
    let restored = open(&full.disk).unwrap().restored;
    assert_eq!(restored.entries.last().unwrap().index.0, last);
}

/// Votes that find no room wait like other writes, and do not fail the log.
#[test]
fn vote_waits_when_reserved_space_is_exhausted() {
    let mut waited = 0;
    for votes in 1.. {
        let disk = SimDisk::new(2);
        // The disk becomes full when the log prepares its next segment.
        let full = FaultRule::new(Fault::Full).on(&[Operation::Create]).files("spare-").after(1);
        disk.add_fault(full);
        let full = FullDiskWal::new(disk, 0);
        (1..votes).for_each(|term| full.submit_and_wait(vote_write(1 + term)));
        // The other two writes wait for the first, and so share a batch.
        let gate = full.gate.lock().unwrap();
        full.wal.submit(vote_write(1 + votes));
        if !full.has_written_votes(votes) {
            break; // The votes have used up the reserve.
        }
        full.wal.submit(vote_write(2 + votes));
        full.wal.submit(entry_write(1));
        drop(gate);
        full.expect_durable();
        let waits = full.is_waiting_for_space();
        waited += u64::from(waits);
        full.disk.free_space();
        let left = if waits { 2 } else { 1 };
        (0..left).for_each(|_| full.expect_durable());
        full.wal.close().unwrap();
    }
    assert_eq!(waited, 1);
}

/// A snapshot that replaces the log waits for room, and its vote is written only once.
#[test]
fn snapshot_install_on_full_disk_leaves_space_for_votes() {
    let disk = SimDisk::new(3);
    let mut log = open(&disk).unwrap().log;
    let content = vec![5; 10];
    let snapshot =
        Snapshot { base: log_base(50), length: content.len() as u64, digest: xxh3_128(&content) };
    let store = log.snapshots().clone();
    store.store(Incoming::Begin(snapshot.clone())).unwrap();
    let bytes = Bytes::from(content);
    store.store(Incoming::Chunk { snapshot: snapshot.id(), offset: 0, bytes }).unwrap();
    disk.set_capacity(Some(0));
    let state = HardState { term: Term(7), voted_for: None };
    let writes = [Write::detached_snapshot(Some(state), snapshot, Vec::new())];
    for _ in 0..100 {
        assert!(log.append(&writes).unwrap_err().is_no_space());
    }
    for term in 8..12 {
        log.append(&[vote_write(term)]).and_then(|()| log.sync()).unwrap();
    }
}

/// If the caller submits only as much as there is room for, votes never wait, however the disk
/// fills up; and the log notices by itself when there is room again.
#[test]
fn votes_never_block_if_caller_applies_backpressure() {
    run_seeds(share(6), |seed| {
        let mut random = Random(seed);
        let mut full = FullDiskWal::with_sync_markers(SimDisk::new(seed), Duration::from_millis(1));
        let full_at = 20 + random.below(30);
        let (mut term, mut refused, mut pending) = (1, 0, 0);
        for step in 0.. {
            if step == full_at {
                let room = random.below(3) * config().segment_bytes;
                full.disk.set_capacity(Some(full.disk.used_bytes() + room));
            }
            let command = command_entry(full.last + 1, 1, random.below(1500) as usize);
            if full.wal.room_bytes() >= Wal::encoded_len(std::slice::from_ref(&command)) {
                full.wal.submit(Write::detached(None, None, vec![command]));
                (full.last, pending, refused) = (full.last + 1, pending + 1, 0);
            } else {
                refused += 1;
                std::thread::yield_now();
            }
            if random.one_in(4) {
                (0..pending).for_each(|_| full.expect_durable());
                pending = 0;
            }
            if full.wal.space() == Space::Low && refused > 100 {
                break;
            }
        }
        (0..pending).for_each(|_| full.expect_durable());
        for _ in 0..4 {
            term += 1;
            full.submit_and_wait(vote_write(term));
        }
        assert_eq!(full.wal.stats().waits_for_space, 0, "seed {seed}");
        full.disk.set_capacity(None);
        wait_until("there is room", || full.wal.room_bytes() >= 2000);
        full.append();
        full.wal.close().unwrap();
    });
}
