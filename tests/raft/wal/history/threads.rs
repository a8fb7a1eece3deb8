//! Tests of the log on its thread and on real files.

use std::assert_matches;
use std::io::{BufRead, BufReader, Write as _};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use raft_core::{HardState, LogBase, LogIndex, LogPosition, Term, Timestamp, Write};
use raft_wal::sim::{Corruption, Fault, FaultRule, SimDisk};
use raft_wal::{Completion, OpenError, OpenErrorKind, Opened, Repair, Wal, WalError};
use wal_tests::hooks::{DiskHooks, HookedDisk};
use wal_tests::{LogModel, Random, TIMEOUT, command_entry, config, configure, model_from_restored};

fn open_in_directory(dir: &std::path::Path) -> Result<(Opened, Receiver<Completion>), OpenError> {
    let (done, completions) = channel();
    let config = configure(config(), |it| it.dir = dir.to_owned());
    let opened = Wal::open(config, move |completion| drop(done.send(completion)))?;
    Ok((opened, completions))
}

fn open_on_sim_disk(disk: &SimDisk) -> (Opened, Receiver<Completion>) {
    let (done, completions) = channel();
    let tell = move |completion| drop(done.send(completion));
    let opened = Wal::open_on(Arc::new(disk.for_this_boot()), config(), tell).unwrap();
    (opened, completions)
}

fn entry_write(index: u64) -> Write {
    Write::detached(None, None, vec![command_entry(index, 1, 300)])
}

#[test]
fn queued_writes_share_sync_and_are_acked_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let (done, completions) = channel();
    let (open_gate, gate) = channel::<()>();
    let config = configure(config(), |it| {
        it.dir = dir.path().to_owned();
        it.segment_bytes = 1 << 20;
    });
    // The first acknowledgement blocks the writer until the rest is submitted, or the gate is
    // dropped.
    let mut held_up = false;
    let on_completion = move |completion| {
        if !std::mem::replace(&mut held_up, true) {
            gate.recv_timeout(TIMEOUT).ok();
        }
        drop(done.send(completion));
    };
    let Opened { wal, .. } = Wal::open(config.clone(), on_completion).unwrap();
    let mut random = Random(1);
    let mut twin = LogModel::default();
    let mut expected = Vec::new();
    for _ in 0..1000 {
        let write = twin.random_write(&mut random);
        twin.apply(&write);
        let (state, from) = (write.hard_state(), write.truncate_from());
        expected.push(Write::detached(state, from, write.entries().to_vec()).into_receipt());
        wal.submit(write);
    }
    open_gate.send(()).unwrap();
    for receipt in expected {
        match completions.recv_timeout(TIMEOUT).unwrap() {
            Completion::Durable(acknowledged) => assert_eq!(acknowledged, receipt),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(wal.backlog_bytes(), 0);
    let stats = wal.stats();
    assert_eq!(stats.writes, 1000);
    // A few batches before the gate, then as few as the limits of a batch allow.
    assert!(stats.batches < 20, "{stats:?}");
    assert!(stats.longest_sync >= stats.last_sync && stats.total_sync >= stats.longest_sync);
    wal.close().unwrap();
    assert!(completions.recv().is_err(), "the callback is gone, nothing comes any more");
    let Opened { restored, .. } = Wal::open(config, |_| {}).unwrap();
    assert!(model_from_restored(&restored) == twin);
}

#[test]
fn close_and_drop_flush_submitted_writes() {
    for close in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (opened, completions) = open_in_directory(dir.path()).unwrap();
        (1..=500).for_each(|index| opened.wal.submit(entry_write(index)));
        if close {
            opened.wal.close().unwrap();
        } else {
            drop(opened);
        }
        assert_eq!(completions.iter().count(), 500);
        let (opened, _) = open_in_directory(dir.path()).unwrap();
        assert_eq!(opened.restored.entries.len(), 500);
        assert_eq!(opened.report.torn_bytes, 0);
    }
}

#[test]
fn failure_is_reported_once_as_last_completion() {
    test_size::run_seeds(40, |seed| {
        let disk = SimDisk::new(seed);
        let (opened, completions) = open_on_sim_disk(&disk);
        disk.inject(Fault::Error, seed % 40);
        let mut index = 0;
        let error = loop {
            index += 1;
            if index % 100 == 0 {
                // The fault may have hit the preparation of a preallocated segment, which the log does not need.
                disk.inject(Fault::Error, 0);
            }
            assert!(index < 10_000, "seed {seed}: no fault ever reached the log");
            opened.wal.submit(entry_write(index));
            match completions.recv_timeout(TIMEOUT).unwrap() {
                Completion::Durable(_) => {}
                Completion::Failed(error) => break error,
                other @ Completion::Damaged(_) => panic!("{other:?}"),
            }
        };
        assert_matches!(error, WalError::Disk { .. }, "seed {seed}");
        opened.wal.submit(entry_write(index + 1));
        assert_matches!(opened.wal.close(), Err(WalError::Poisoned), "seed {seed}");
        assert!(completions.recv().is_err(), "seed {seed}");
        assert_eq!(disk.stats().syncs_after_failure, 0, "seed {seed}");
        disk.crash();
        let (opened, _) = open_on_sim_disk(&disk);
        let entries = opened.restored.entries.len() as u64;
        assert!(entries == index - 1 || entries == index, "seed {seed}: {entries} of {index}");
    });
}

#[test]
fn segment_is_preallocated_in_background_and_used() {
    let dir = tempfile::tempdir().unwrap();
    let (opened, completions) = open_in_directory(dir.path()).unwrap();
    for index in 1..=400 {
        opened.wal.submit(entry_write(index));
        let completion = completions.recv_timeout(TIMEOUT).unwrap();
        assert_matches!(completion, Completion::Durable(_));
    }
    opened.wal.close().unwrap();
    let (opened, _) = open_in_directory(dir.path()).unwrap();
    assert!(opened.report.segments > 5, "{:?}", opened.report);
    assert_eq!(opened.report.entries, 400);
}

#[test]
fn callback_panic_does_not_hang_owner() {
    let disk = SimDisk::new(1);
    let panics = |_| panic!("this panic is part of the test");
    let opened = Wal::open_on(Arc::new(disk), config(), panics).unwrap();
    opened.wal.submit(entry_write(1));
    assert_matches!(opened.wal.close(), Err(WalError::WriterPanicked));
}

#[test]
fn invalid_config_leaves_disk_untouched() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("never");
    let config = configure(config(), |it| {
        it.dir = dir.clone();
        it.cluster = String::new();
    });
    let error = Wal::open(config, |_| {}).err().unwrap();
    assert_eq!(error.kind(), OpenErrorKind::Misconfigured);
    assert!(!dir.exists());
}

#[test]
fn file_in_place_of_directory_is_disk_failure() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("file");
    std::fs::write(&dir, "not a directory").unwrap();
    let error = open_in_directory(&dir).err().unwrap();
    assert_eq!(error.kind(), OpenErrorKind::DiskFailure, "{error}");
}

/// A scrub reads the file with the entries again, finds the damage, and the log writes it again
/// from memory.
#[test]
fn background_scrub_finds_corruption_for_repair() {
    let disk = SimDisk::new(1);
    let (done, completions) = channel();
    let tell = move |completion| drop(done.send(completion));
    let often = configure(config(), |it| it.scrub_interval = Duration::from_millis(1));
    let handle = Arc::new(disk.for_this_boot());
    let Opened { wal, .. } = Wal::open_on(handle, often, tell).unwrap();
    for index in 1..=100 {
        // Submit one at a time, so that the entries do not share one long segment.
        wal.submit(entry_write(index));
        let completion = completions.recv_timeout(TIMEOUT).unwrap();
        assert_matches!(completion, Completion::Durable(_));
    }
    // These entries belong to another log or come too late, so this changes nothing.
    wal.rewrite(vec![command_entry(7, 9, 1)]);
    let mut names = disk.names();
    names.sort_by_key(|name| name[name.len().saturating_sub(20)..].to_owned());
    let second = names.iter().filter(|name| name.starts_with("segment-")).nth(1).unwrap();
    assert!(disk.corrupt(second, &Corruption::FlipBit { at: 9000, bit: 3 }));
    let Completion::Damaged(Repair::Entries { after }) = completions.recv_timeout(TIMEOUT).unwrap()
    else {
        panic!("something else came first");
    };
    wal.rewrite((after.0 + 1..=100).map(|index| command_entry(index, 1, 300)).collect());
    // This write comes after it in the queue.
    wal.submit(entry_write(101));
    while !matches!(completions.recv_timeout(TIMEOUT).unwrap(), Completion::Durable(_)) {}
    let stats = wal.stats();
    assert!(stats.damages >= 1 && stats.scrubbed_bytes >= 16 << 10, "{stats:?}");
    wal.close().unwrap();
    disk.crash();
    let (opened, _) = open_on_sim_disk(&disk);
    assert_eq!(opened.restored.entries.len(), 101);
    assert_eq!(opened.report.damage, None);
}

/// Snapshots are taken beside the log, which then drops the entries that it does not need. A log
/// without any timer waits for the next job.
#[test]
fn queued_compaction_drops_snapshotted_entries() {
    let disk = SimDisk::new(1);
    let (done, completions) = channel();
    let tell = move |completion| drop(done.send(completion));
    let idle = configure(config(), |it| it.scrub_interval = Duration::ZERO);
    let Opened { wal, .. } = Wal::open_on(Arc::new(disk.for_this_boot()), idle, tell).unwrap();
    let base = |index| LogBase {
        position: LogPosition::new(Term(1), LogIndex(index)),
        timestamp: Timestamp(1000 + index),
        membership: wal_tests::members(&[1, 2, 3]),
        membership_index: LogIndex(0),
    };
    let vote = HardState { term: Term(1), voted_for: None };
    wal.submit(Write::detached(Some(vote), None, Vec::new()));
    completions.recv_timeout(TIMEOUT).unwrap();
    for index in 1..=200 {
        wal.submit(entry_write(index));
        completions.recv_timeout(TIMEOUT).unwrap();
        if index % 50 == 0 {
            wal.snapshots().create(base(index)).unwrap().finish().unwrap();
            wal.compact(base(index));
        }
    }
    wal.close().unwrap();
    disk.crash();
    let (opened, _) = open_on_sim_disk(&disk);
    assert_eq!((opened.restored.base, opened.restored.entries.len()), (base(200), 0));
    assert!(opened.report.segments < 12, "{:?}", opened.report);
}

/// The log failed, and nobody asks for the result.
#[test]
fn dropping_failed_wal_does_not_panic() {
    let disk = SimDisk::new(1);
    let (opened, completions) = open_on_sim_disk(&disk);
    disk.add_fault(FaultRule::new(Fault::Error).files("segment-"));
    opened.wal.submit(entry_write(1));
    assert_matches!(completions.recv_timeout(TIMEOUT).unwrap(), Completion::Failed(_));
    drop(opened);
}

const CHILD_DIRECTORY: &str = "RAFT_WAL_TEST_CHILD_DIRECTORY";

/// The process that [`killed_process_keeps_acked_writes_and_releases_lock`] starts: it writes, reports
/// acknowledged writes on its standard error, and continues until it is killed.
#[test]
#[ignore = "no test of its own: another one runs it as a process"]
fn child_process() {
    let Some(dir) = std::env::var_os(CHILD_DIRECTORY) else {
        return;
    };
    let (opened, completions) = open_in_directory(dir.as_ref()).unwrap();
    for index in 1.. {
        opened.wal.submit(entry_write(index));
        let completion = completions.recv_timeout(TIMEOUT).unwrap();
        assert_matches!(completion, Completion::Durable(_));
        // Write the line at once, so that the reader never gets a part of a number.
        std::io::stderr().write_all(format!("acknowledged {index}\n").as_bytes()).unwrap();
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn killed_process_keeps_acked_writes_and_releases_lock() {
    let dir = tempfile::tempdir().unwrap();
    let mut child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "history::threads::child_process", "--ignored", "--nocapture"])
        .env(CHILD_DIRECTORY, dir.path())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines().map_while(Result::ok);
    let mut acknowledged: u64 = 0;
    let mut note = |line: String| {
        if let Some(index) = line.strip_prefix("acknowledged ") {
            acknowledged = index.parse().unwrap();
        }
        acknowledged
    };
    while note(lines.next().expect("the child writes until it is killed")) < 100 {}
    let error = open_in_directory(dir.path()).err().unwrap();
    assert_matches!(error, OpenError::Locked { .. });
    assert!(error.is_safety_refusal());
    child.kill().unwrap();
    child.wait().unwrap();
    lines.for_each(|line| {
        note(line);
    });
    let (opened, _) = open_in_directory(dir.path()).unwrap();
    let entries = opened.restored.entries.len() as u64;
    assert!(entries >= acknowledged, "{entries} of {acknowledged} acknowledged");
    assert!(entries <= acknowledged + 1);
}

/// Makes writes panic once it is set.
#[derive(Default)]
struct PanicOnWrite(AtomicBool);

impl DiskHooks for PanicOnWrite {
    fn write(&self) -> Option<usize> {
        assert!(!self.0.load(Ordering::Relaxed), "a bug, for the test");
        None
    }
}

#[test]
fn writer_panic_is_reported_and_stops_queueing() {
    let bug = Arc::new(PanicOnWrite::default());
    let disk = HookedDisk::wrap(&SimDisk::new(1), Arc::clone(&bug));
    let (done, completions) = channel();
    let tell = move |completion| drop(done.send(completion));
    let Opened { wal, .. } = Wal::open_on(disk, config(), tell).unwrap();
    let next = || completions.recv_timeout(TIMEOUT).unwrap();
    wal.submit(entry_write(1));
    assert_matches!(next(), Completion::Durable(_));
    bug.0.store(true, Ordering::Relaxed);
    wal.submit(entry_write(2));
    assert_matches!(next(), Completion::Failed(WalError::WriterPanicked));
    let backlog = wal.backlog_bytes();
    wal.submit(entry_write(3));
    assert_eq!(wal.backlog_bytes(), backlog);
    assert_matches!(wal.close(), Err(WalError::Poisoned));
}
