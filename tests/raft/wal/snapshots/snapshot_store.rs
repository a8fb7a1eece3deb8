//! Tests how snapshots arrive, are taken, replace the log, free space, and are abandoned.

use std::assert_matches;
use std::io::{Read as _, Write as _};

use bytes::Bytes;
use raft_core::{
    Entry, HardState, Incoming, LogBase, LogIndex, LogPosition, Snapshot, Term, Write,
};
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Corruption, Fault, FaultRule, Operation, SimDisk};
use raft_wal::{SnapshotStore, WalError, snapshot_digest};
use wal_tests::recording::RecordingDisk;
use wal_tests::snapshots::{CLUSTER, VOTE, log_base, snapshot, snapshot_content};
use wal_tests::{command_entry, config, open};
use xxhash_rust::xxh3::xxh3_128;

fn open_store(disk: &SimDisk) -> (Log, SnapshotStore) {
    let log = open(disk).unwrap().log;
    let store = log.snapshots().clone();
    (log, store)
}

fn incoming_chunk(snapshot: &Snapshot, offset: u64, bytes: Vec<u8>) -> Incoming {
    Incoming::Chunk { snapshot: snapshot.id(), offset, bytes: Bytes::from(bytes) }
}

fn temp_file_count(disk: &SimDisk) -> usize {
    disk.names().iter().filter(|name| name.ends_with(".tmp")).count()
}

fn snapshot_install_write(snapshot: &Snapshot) -> Write {
    Write::detached_snapshot(Some(VOTE), snapshot.clone(), Vec::new())
}

#[test]
fn chunked_snapshot_is_usable_only_when_complete() {
    let disk = SimDisk::new(1);
    let (mut log, store) = open_store(&disk);
    let (snapshot, content) = (snapshot(20), snapshot_content(20));
    let held = |incoming| store.store(incoming).unwrap().map(|(_, held)| held);
    assert_eq!(held(incoming_chunk(&snapshot, 0, vec![1])), Some(0), "of none that was begun");
    assert_eq!(held(Incoming::Begin(snapshot.clone())), Some(0));
    assert_eq!(held(incoming_chunk(&snapshot, 5, vec![1])), Some(0), "it does not follow");
    assert_eq!(held(incoming_chunk(&snapshot, 0, vec![1; 66_001])), Some(0), "more than there is");
    assert_eq!(held(incoming_chunk(&snapshot, 0, content[..40_000].to_vec())), Some(40_000));
    assert_eq!(held(Incoming::Begin(snapshot.clone())), Some(40_000), "it goes on where it was");
    assert!(store.open(snapshot.id()).unwrap().is_none(), "not yet");
    assert_eq!(held(incoming_chunk(&snapshot, 40_000, content[40_000..].to_vec())), Some(66_000));
    assert_eq!(held(incoming_chunk(&snapshot, 66_000, Vec::new())), Some(66_000));
    let mut read = Vec::new();
    store.open(snapshot.id()).unwrap().unwrap().read_to_end(&mut read).unwrap();
    assert!(read == content, "complete, and readable before it is installed");
    log.append(&[snapshot_install_write(&snapshot)]).unwrap();
    log.sync().unwrap();
    assert_eq!(store.held(), std::slice::from_ref(&snapshot));
    assert_eq!(temp_file_count(&disk), 0);
    // A snapshot that is already here is not stored twice.
    log.append(&[Write::detached(None, None, vec![command_entry(21, 2, 10)])]).unwrap();
    log.close().unwrap();
    disk.crash();
    let restored = open(&disk).unwrap().restored;
    assert_eq!((restored.snapshot, restored.entries.len()), (Some(snapshot), 1));
}

#[test]
fn snapshot_received_corrupt_is_discarded() {
    let disk = SimDisk::new(1);
    let (mut log, store) = open_store(&disk);
    let snapshot = snapshot(10);
    store.store(Incoming::Begin(snapshot.clone())).unwrap();
    let mut wrong = snapshot_content(10);
    wrong[7] ^= 1;
    let told = store.store(incoming_chunk(&snapshot, 0, wrong)).unwrap();
    assert_eq!(told, Some((snapshot.id(), 0)));
    assert_eq!(temp_file_count(&disk), 0);
    let refusal = log.append(&[snapshot_install_write(&snapshot)]).unwrap_err();
    assert_matches!(refusal, WalError::Refused { .. });
    assert_eq!(store.held(), []);
}

#[test]
fn empty_snapshot_completes_immediately() {
    let disk = SimDisk::new(1);
    let (mut log, store) = open_store(&disk);
    let empty = Snapshot { length: 0, digest: xxh3_128(&[]), ..snapshot(10) };
    store.store(Incoming::Begin(empty.clone())).unwrap();
    log.append(&[snapshot_install_write(&empty)]).unwrap();
    log.close().unwrap();
    disk.crash();
    assert_eq!(open(&disk).unwrap().restored.snapshot, Some(empty));
}

#[test]
fn abandoned_or_replaced_snapshot_leaves_no_files() {
    let disk = SimDisk::new(1);
    let (_log, store) = open_store(&disk);
    for index in [10, 20] {
        store.store(Incoming::Begin(snapshot(index))).unwrap();
        assert_eq!(temp_file_count(&disk), 1);
    }
    store.store(Incoming::Abandon(snapshot(10).id())).unwrap();
    assert_eq!(temp_file_count(&disk), 1, "that one is not on its way any more");
    store.store(Incoming::Abandon(snapshot(20).id())).unwrap();
    assert_eq!(temp_file_count(&disk), 0);
    // This snapshot is complete, and then abandoned.
    store.store(Incoming::Begin(snapshot(10))).unwrap();
    store.store(incoming_chunk(&snapshot(10), 0, snapshot_content(10))).unwrap();
    store.store(Incoming::Abandon(snapshot(10).id())).unwrap();
    assert_eq!(temp_file_count(&disk), 0);
    let mut writer = store.create(log_base(CLUSTER, 1)).unwrap();
    std::io::Write::write_all(&mut writer, &[1; 100_000]).unwrap();
    writer.flush().unwrap();
    assert_eq!(temp_file_count(&disk), 1);
    drop(writer);
    assert_eq!(temp_file_count(&disk), 0);
}

/// If anything fails while a snapshot is taken or arrives, the log continues, and no file remains.
#[test]
fn full_disk_aborts_snapshot_and_keeps_log() {
    for arriving in [false, true] {
        for room in [0, 1, 512, 1024, 50_000, 66_000, 66_600] {
            let disk = SimDisk::new(1);
            let (mut log, store) = open_store(&disk);
            log.append(&[Write::detached(Some(VOTE), None, vec![command_entry(1, 2, 10)])])
                .unwrap();
            log.sync().unwrap();
            disk.set_capacity(Some(disk.used_bytes() + room));
            let outcome = if arriving {
                let begun = store.store(Incoming::Begin(snapshot(20)));
                let mut pieces = [(0, 40_000), (40_000, 66_000)].into_iter();
                begun.and_then(|_| {
                    pieces.try_for_each(|(from, to)| {
                        let bytes = snapshot_content(20)[from..to].to_vec();
                        store.store(incoming_chunk(&snapshot(20), from as u64, bytes)).map(drop)
                    })
                })
            } else {
                store.create(log_base(CLUSTER, 1)).and_then(|mut writer| {
                    let written = writer.write(&snapshot_content(20));
                    if written.is_err() {
                        assert_matches!(writer.write(&[1]), Err(WalError::Poisoned));
                        assert!(std::io::Write::write(&mut writer, &[1]).is_err());
                        assert_matches!(writer.finish(), Err(WalError::Poisoned));
                        return written;
                    }
                    writer.finish().map(drop)
                })
            };
            let error = outcome.expect_err("there is no room");
            assert!(error.is_no_space(), "{room}: {error}");
            assert_eq!((temp_file_count(&disk), store.held().len()), (0, 0), "{room}");
            log.append(&[Write::detached(None, None, vec![command_entry(2, 2, 10)])]).unwrap();
            log.close().unwrap();
            disk.set_capacity(None);
            disk.crash();
            assert_eq!(open(&disk).unwrap().restored.entries.len(), 2);
        }
    }
}

#[test]
fn disk_failure_aborts_snapshot_with_cause() {
    for operation in [Operation::Create, Operation::Write, Operation::Sync, Operation::Rename] {
        let disk = SimDisk::new(1);
        let (_log, store) = open_store(&disk);
        let fault = FaultRule::new(Fault::Error).on(&[operation]).files("incomplete-");
        disk.add_fault(fault);
        let cut = store.create(log_base(CLUSTER, 1)).and_then(|mut writer| {
            writer.write(&[1; 70_000])?;
            writer.finish()
        });
        let error = cut.unwrap_err();
        assert_matches!(error, WalError::Disk { .. }, "{operation:?}");
        assert_eq!(store.held(), [], "{operation:?}");
    }
    // If the removal fails too, the next start removes the file.
    let left = (0..8).filter(|seed| {
        let disk = SimDisk::new(*seed);
        let (_log, store) = open_store(&disk);
        let twice =
            FaultRule::new(Fault::Error).on(&[Operation::Write, Operation::Remove]).times(2);
        disk.add_fault(twice);
        assert!(store.create(log_base(CLUSTER, 1)).is_err());
        let left = temp_file_count(&disk);
        disk.restart();
        open(&disk).unwrap();
        assert_eq!(temp_file_count(&disk), 0);
        left > 0
    });
    assert!(left.count() > 0, "a removal that fails may have happened");
}

/// A snapshot has only durable entries, so its term is never later than the vote. If it is, an
/// older log with an older vote replaced the right one.
#[test]
fn log_older_than_snapshot_is_rejected() {
    let disk = SimDisk::new(1);
    let (mut log, store) = open_store(&disk);
    log.append(&[Write::detached(Some(VOTE), None, vec![command_entry(1, 2, 10)])]).unwrap();
    log.sync().unwrap();
    let before = disk.fork(1);
    let later = HardState { term: Term(3), voted_for: None };
    log.append(&[Write::detached(Some(later), None, vec![command_entry(2, 3, 10)])]).unwrap();
    log.sync().unwrap();
    let mut base = log_base(CLUSTER, 2);
    base.position.term = Term(3);
    store.create(base).unwrap().finish().unwrap();
    let name = "snapshot-00000000000000000003-00000000000000000002";
    before.put(name, disk.read(name).unwrap());
    let (names, error) = (before.names(), open(&before).err().unwrap());
    assert!(error.is_safety_refusal() && error.to_string().contains("term 3"), "{error}");
    assert_eq!(before.names(), names);
}

#[test]
fn two_snapshots_are_kept() {
    let disk = SimDisk::new(1);
    let (mut log, store) = open_store(&disk);
    log.append(&[Write::detached(Some(VOTE), None, Vec::new())]).unwrap();
    for index in 1..=5 {
        log.append(&[Write::detached(None, None, vec![command_entry(index, 2, 10)])]).unwrap();
        log.sync().unwrap();
        let mut writer = store.create(log_base(CLUSTER, index)).unwrap();
        writer.write(&[index as u8]).unwrap();
        writer.finish().unwrap();
        let held: Vec<u64> = store.held().iter().map(|held| held.index().0).collect();
        assert_eq!(held, [index - 1, index][usize::from(index == 1)..]);
    }
    let snapshots =
        |disk: &SimDisk| disk.names().iter().filter(|name| name.starts_with("snapshot-")).count();
    assert_eq!(snapshots(&disk), 2);
    // The names of older snapshots may return: the next start removes them.
    disk.restart();
    disk.duplicate(
        "snapshot-00000000000000000002-00000000000000000004",
        "snapshot-00000000000000000002-00000000000000000003",
    );
    let opened = open(&disk).unwrap();
    assert_eq!((opened.report.snapshots_damaged, snapshots(&disk)), (1, 3), "a copy is no other");
}

/// An operation that frees space on a full disk needs none itself.
#[test]
fn compaction_frees_space_on_full_disk() {
    let disk = SimDisk::new(1);
    let (mut log, store) = open_store(&disk);
    log.append(&[Write::detached(Some(VOTE), None, Vec::new())]).unwrap();
    let append = |log: &mut Log, index| {
        let write = Write::detached(None, None, vec![command_entry(index, 2, 900)]);
        log.append(&[write]).and_then(|()| log.sync())
    };
    (1..=40).for_each(|index| append(&mut log, index).unwrap());
    for index in [20, 30] {
        store.create(log_base(CLUSTER, index)).unwrap().finish().unwrap();
    }
    disk.set_capacity(Some(disk.used_bytes()));
    let full = (41..).find(|index| append(&mut log, *index).is_err()).unwrap();
    // Fill the disk until not even a vote finds room.
    let mut term = 2;
    let vote = |term| HardState { term: Term(term), voted_for: None };
    while log.append(&[Write::detached(Some(vote(term + 1)), None, Vec::new())]).is_ok() {
        term += 1;
    }
    let names = disk.names().len();
    log.compact(&log_base(CLUSTER, 30)).unwrap();
    assert!(disk.names().len() + 1 < names);
    append(&mut log, full).unwrap();
    log.close().unwrap();
    disk.set_capacity(None);
    disk.crash();
    let restored = open(&disk).unwrap().restored;
    assert_eq!(restored.hard_state, vote(term));
    assert_eq!(restored.base.position.index.0 + restored.entries.len() as u64, full);
}

/// A leader may send a snapshot that this node has taken itself.
#[test]
fn install_of_stored_snapshot_needs_no_transfer() {
    let disk = SimDisk::new(1);
    let (mut log, store) = open_store(&disk);
    log.append(&[Write::detached(Some(VOTE), None, vec![command_entry(1, 2, 10)])]).unwrap();
    log.sync().unwrap();
    let held = store.create(log_base(CLUSTER, 1)).unwrap().finish().unwrap();
    log.append(&[snapshot_install_write(&held)]).unwrap();
    log.close().unwrap();
    disk.crash();
    let restored = open(&disk).unwrap().restored;
    assert_eq!((restored.base, restored.snapshot), (held.base.clone(), Some(held)));
}

/// The log cannot begin with a segment whose base was truncated later. So the segment before it
/// stays as long as the older snapshot may be needed.
#[test]
fn older_snapshot_stays_usable_after_log_truncation() {
    let disk = SimDisk::new(1);
    let (mut log, store) = open_store(&disk);
    let segments = || disk.names().iter().filter(|name| name.starts_with("segment-")).count();
    let append = |log: &mut Log, vote, cut, entry: Entry| {
        log.append(&[Write::detached(vote, cut, vec![entry])]).unwrap();
        log.sync().unwrap();
    };
    append(&mut log, Some(VOTE), None, command_entry(1, 2, 900));
    let mut last = 1;
    while segments() == 1 {
        last += 1;
        append(&mut log, None, None, command_entry(last, 2, 900));
    }
    // The base of the second segment is the entry before the last. From the entry before that on,
    // another leader replaces the log.
    let vote = HardState { term: Term(3), voted_for: None };
    append(&mut log, Some(vote), Some(LogIndex(last - 2)), command_entry(last - 2, 3, 10));
    for index in last - 1..=last {
        append(&mut log, None, None, command_entry(index, 3, 10));
        let position = LogPosition::new(Term(3), LogIndex(index));
        let base = LogBase { position, ..log_base(CLUSTER, index) };
        store.create(base.clone()).unwrap().finish().unwrap();
        log.compact(&base).unwrap();
    }
    let newest = format!("snapshot-{:020}-{last:020}", 3);
    while segments() < 4 {
        last += 1;
        append(&mut log, None, None, command_entry(last, 3, 900));
    }
    log.close().unwrap();
    disk.restart();
    assert!(disk.corrupt(&newest, &Corruption::FlipBit { at: 0, bit: 1 }));
    let OpenedLog { restored, report, .. } = open(&disk).unwrap();
    assert!(!report.degraded && report.snapshots_damaged == 1, "{report:?}");
    assert_eq!(restored.entries.last().map(|entry| entry.index), Some(LogIndex(last)));
}

#[test]
fn incoming_chunks_share_their_syncs() {
    const CHUNK_BYTES: usize = 1 << 20;
    let disk = RecordingDisk::wrap(&SimDisk::new(1));
    let log = Log::open(disk.clone(), &config()).unwrap().log;
    let content = Bytes::from(vec![0; 7 * CHUNK_BYTES]);
    let (length, digest) = (content.len() as u64, snapshot_digest(&content));
    let snapshot = Snapshot { base: log_base(CLUSTER, 5), length, digest };
    log.snapshots().store(Incoming::Begin(snapshot.clone())).unwrap();
    disk.take_operations();
    for at in (0..content.len()).step_by(CHUNK_BYTES) {
        let bytes = content.slice(at..at + CHUNK_BYTES);
        let chunk = Incoming::Chunk { snapshot: snapshot.id(), offset: at as u64, bytes };
        log.snapshots().store(chunk).unwrap();
    }
    let operations = disk.take_operations();
    assert_eq!(operations.iter().filter(|it| it.starts_with("sync")).count(), 2);
    assert!(operations.last().unwrap().starts_with("sync"));
}
