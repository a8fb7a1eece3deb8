//! Tests of a log that waits for room: what wakes it, and how often it asks.

use std::assert_matches;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Instant;

use raft_core::{HardState, LogIndex, Membership, NodeId, Payload, Term, Timestamp};

use super::*;
use crate::sim::{Fault, FaultRule, Operation, SimDisk};

const TIMEOUT: Duration = Duration::from_secs(30);

fn config() -> WalConfig {
    let node = NodeId::new(1).unwrap();
    WalConfig {
        segment_bytes: crate::SEGMENT_BYTES_MIN,
        sync_marker_after: 100 * TIMEOUT,
        scrub_interval: Duration::ZERO,
        ..WalConfig::new("simulated", "tests", node, Membership::new([node]).unwrap())
    }
}

fn entry_write(index: u64) -> Write {
    let entry = Entry {
        index: LogIndex(index),
        term: Term(0),
        timestamp: Timestamp(0),
        payload: Payload::Command(vec![7; 900].into()),
    };
    Write::detached(None, None, vec![entry])
}

fn vote_write(term: u64) -> Write {
    Write::detached(Some(HardState { term: Term(term), voted_for: None }), None, Vec::new())
}

/// A log on a full disk, which does not check by itself whether there is room again.
fn open_on_full_disk(disk: &SimDisk) -> (Wal, Receiver<Completion>) {
    open_on_full_disk_with_hook(disk, || {})
}

/// The same, but after each completion the writer first calls `behind`.
fn open_on_full_disk_with_hook(
    disk: &SimDisk,
    behind: impl Fn() + Send + 'static,
) -> (Wal, Receiver<Completion>) {
    let (tell, completions) = channel();
    let OpenedLog { log, .. } = Log::open(Arc::new(disk.for_this_boot()), &config()).unwrap();
    let mut timers = Timers::new(&config(), false, Instant::now());
    timers.space_retry = 100 * TIMEOUT;
    disk.set_capacity(Some(disk.used_bytes()));
    let tell = move |completion| {
        drop(tell.send(completion));
        behind();
    };
    let threads = WalThreads::for_one_log(config().node).unwrap();
    (Wal::start(&threads, log, timers, &config(), 0, Box::new(tell)), completions)
}

fn wait_until(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_so() {
        assert!(Instant::now() < deadline, "waited for ever: {what}");
        thread::yield_now();
    }
}

/// Submits entries until one waits, and returns the number of the last.
fn submit_until_blocked(wal: &Wal, completions: &Receiver<Completion>) -> u64 {
    for index in 1.. {
        let before = wal.stats().waits_for_space;
        wal.submit(entry_write(index));
        let is_written = || wal.stats().writes == index;
        // It may also find room after a wait.
        let waits = || wal.stats().waits_for_space > before && wal.space() == Space::Low;
        wait_until("written or not", || is_written() || waits());
        if !is_written() {
            return index;
        }
        let completion = completions.recv_timeout(TIMEOUT).unwrap();
        assert_matches!(completion, Completion::Durable(_));
    }
    unreachable!("the disk is full")
}

/// Closing a log that waits for room ends it at once, because the waiting writes were never
/// acknowledged. Until then it asks for room only when there is a reason to.
#[test]
fn close_wakes_writer_waiting_for_space() {
    let disk = SimDisk::new(1);
    let (wal, completions) = open_on_full_disk(&disk);
    // A request for room creates a file, or tries to. The slow operations count these requests.
    let slow = Fault::Slow(Duration::from_nanos(1));
    disk.add_fault(FaultRule::new(slow).on(&[Operation::Create]).always());
    submit_until_blocked(&wal, &completions);
    assert_eq!(wal.space(), Space::Low);
    let quiet = completions.recv_timeout(Duration::from_millis(20));
    assert!(quiet.is_err(), "{quiet:?}");
    let (done, closed) = channel();
    thread::spawn(move || done.send(wal.close()));
    let outcome = closed.recv_timeout(TIMEOUT).expect("it is woken up");
    assert_matches!(outcome, Err(WalError::Poisoned));
    let told = completions.recv_timeout(TIMEOUT).unwrap();
    assert_matches!(told, Completion::Failed(WalError::NoSpace { .. }));
    // One request for the next segment, one for the write, and possibly one more after the first
    // has failed.
    let attempts = disk.stats().slow_operations;
    assert!((2..=3).contains(&attempts), "{attempts}");
}

/// A vote that fits into the segment does not prove that there is room for another segment.
#[test]
fn disk_full_status_persists_until_new_segment_fits() {
    let disk = SimDisk::new(1);
    let gate = Arc::new(Mutex::new(()));
    let pass = Arc::clone(&gate);
    let (wal, completions) = open_on_full_disk_with_hook(&disk, move || drop(lock(&pass)));
    let hear = || {
        let completion = completions.recv_timeout(TIMEOUT).unwrap();
        assert_matches!(completion, Completion::Durable(_));
    };
    // Write until the next segment should be prepared, and cannot be.
    let mut index = 0;
    while wal.room_bytes() > 2 * Wal::encoded_len(entry_write(1).entries()) {
        index += 1;
        wal.submit(entry_write(index));
        hear();
    }
    wait_until("the shortage", || wal.space() == Space::Low);
    let standstill = lock(&gate);
    wal.submit(vote_write(1));
    hear();
    assert_eq!(wal.space(), Space::Low);
    drop(standstill);
    disk.set_capacity(None);
    assert_eq!(wal.stats().waits_for_space, 0);
    for _ in 0..4 {
        index += 1;
        wal.submit(entry_write(index));
        hear();
    }
    assert_eq!(wal.space(), Space::Ample);
    wal.close().unwrap();
}

/// A caller that submits only as much as there is room for would wait for a segment that never
/// comes.
#[test]
fn preallocation_io_error_fails_wal() {
    let disk = SimDisk::new(1);
    let (wal, completions) = open_on_full_disk(&disk);
    disk.set_capacity(None);
    disk.add_fault(FaultRule::new(Fault::Error).on(&[Operation::Create]).files("spare-"));
    wal.submit(entry_write(1));
    wal.submit(entry_write(2));
    let mut told = completions.iter().filter(|it| !matches!(it, Completion::Durable(_)));
    let failure = told.next().unwrap();
    assert_matches!(failure, Completion::Failed(WalError::Disk { .. }));
    assert!(wal.close().is_err());
}

/// Otherwise a caller would take names as erased that are still on the disk.
#[test]
fn rewrite_callback_reports_no_space_and_rejection() {
    let disk = SimDisk::new(1);
    let (wal, completions) = open_on_full_disk(&disk);
    wal.submit(entry_write(1));
    let completion = completions.recv_timeout(TIMEOUT).unwrap();
    assert_matches!(completion, Completion::Durable(_));
    let rewrite = |index| {
        let (tell, told) = channel();
        wal.rewrite_then(entry_write(index).entries().to_vec(), move |done| drop(tell.send(done)));
        told.recv_timeout(TIMEOUT).unwrap()
    };
    let done = rewrite(1);
    assert_matches!(done, Err(WalError::NoSpace { .. }));
    disk.set_capacity(None);
    let done = rewrite(2);
    assert_matches!(done, Err(WalError::Refused { .. }));
    rewrite(1).unwrap();
    wal.close().unwrap();
}

#[test]
fn compactions_between_queued_writes_cost_no_sync() {
    let disk = SimDisk::new(1);
    let gate = Arc::new(Mutex::new(()));
    let (pass, (tell, completions)) = (Arc::clone(&gate), channel());
    let config = WalConfig { segment_bytes: 1 << 20, ..config() };
    let membership = Membership::new([config.node]).unwrap();
    let on_completion = move |completion| {
        drop(tell.send(completion));
        drop(lock(&pass));
    };
    let wal = Wal::open_on(Arc::new(disk.for_this_boot()), config, on_completion).unwrap().wal;
    let hear = || assert_matches!(completions.recv_timeout(TIMEOUT), Ok(Completion::Durable(_)));
    let standstill = lock(&gate);
    wal.submit(entry_write(1));
    hear();
    // The slow operations count the syncs.
    disk.add_fault(
        FaultRule::new(Fault::Slow(Duration::from_nanos(1))).on(&[Operation::Sync]).always(),
    );
    let position = LogPosition::new(Term(0), LogIndex(1));
    let base =
        LogBase { position, timestamp: Timestamp(0), membership, membership_index: LogIndex(0) };
    for index in 2..=4 {
        wal.compact(base.clone());
        wal.submit(entry_write(index));
    }
    drop(standstill);
    for _ in 2..=4 {
        hear();
    }
    assert_eq!(disk.stats().slow_operations, 1);
}
