//! Tests the exact disk operations of a log: its safety depends on their order, and its speed on
//! doing no others.

use std::assert_matches;
use std::sync::Arc;

use raft_core::{ChunkOrder, Incoming};
use raft_wal::internal::Log;
use raft_wal::sim::{Corruption, Fault, FaultRule, Operation, SimDisk};
use raft_wal::{Repair, WalError};
use wal_tests::history::{
    append, corrupt_file, log_with_entries, persist_vote, scrub_all, scrub_until_damage,
    segment_names, take_snapshot,
};
use wal_tests::recording::RecordingDisk;
use wal_tests::snapshots::{CLUSTER, log_base, snapshot, snapshot_content};
use wal_tests::{config, node, open};

fn open_on_recording_disk(disk: &SimDisk) -> (Arc<RecordingDisk>, Log) {
    let watched = RecordingDisk::wrap(disk);
    let log = Log::open(watched.clone(), &config()).unwrap().log;
    (watched, log)
}

/// Everything is durable before the name, the name before the seal, and the seal before new data.
#[test]
fn disk_operations_happen_in_crash_safe_order() {
    let (disk, mut log) = open_on_recording_disk(&SimDisk::new(1));
    assert_eq!(
        disk.take_operations(),
        [
            "create IDENTITY.tmp",
            "write 8192 at 0 of IDENTITY.tmp",
            "sync IDENTITY.tmp",
            "rename IDENTITY.tmp to IDENTITY",
            "sync the directory",
            "create spare-0.tmp",
            "write 16384 at 0 of spare-0.tmp",
            "sync spare-0.tmp",
            "write 8192 at 0 of spare-0.tmp",
            "write 512 at 8192 of spare-0.tmp",
            "sync spare-0.tmp",
            "rename spare-0.tmp to segment 1",
            "sync the directory",
            "create IDENTITY.tmp",
            "write 8192 at 0 of IDENTITY.tmp",
            "sync IDENTITY.tmp",
            "rename IDENTITY.tmp to IDENTITY",
            "sync the directory",
        ]
    );
    append(&mut log, 2, 1..=1);
    assert_eq!(disk.take_operations(), ["write 1536 at 8704 of segment 1", "sync segment 1"]);
    log.sync().unwrap();
    log.append(&[]).unwrap();
    assert_eq!(disk.take_operations(), [""; 0]);
    append(&mut log, 2, 2..=3);
    disk.take_operations();
    // This entry does not fit into the segment.
    append(&mut log, 2, 4..=4);
    assert_eq!(
        disk.take_operations(),
        [
            "create spare-1.tmp",
            "write 16384 at 0 of spare-1.tmp",
            "sync spare-1.tmp",
            "write 8192 at 0 of spare-1.tmp",
            "sync spare-1.tmp",
            "rename spare-1.tmp to segment 2",
            "sync the directory",
            "write 512 at 13312 of segment 1",
            "sync segment 1",
            "write 1536 at 8192 of segment 2",
            "sync segment 2",
        ]
    );
    log.close().unwrap();
    assert_eq!(disk.take_operations(), ["write 512 at 9728 of segment 2", "sync segment 2"]);
}

/// A closed log of 30 entries, with these snapshots.
fn closed_log_with_snapshots(snapshots: &[u64]) -> SimDisk {
    let (disk, log) = log_with_entries(30);
    for &index in snapshots {
        take_snapshot(&log, index);
    }
    log.close().unwrap();
    disk.restart();
    disk
}

/// The operations that write a snapshot of two chunks again.
const SNAPSHOT_WRITTEN_AGAIN: [&str; 8] = [
    "create incomplete-snapshot-1.tmp",
    "write 512 at 0 of incomplete-snapshot-1.tmp",
    "write 65540 at 512 of incomplete-snapshot-1.tmp",
    "write 468 at 66052 of incomplete-snapshot-1.tmp",
    "write 116 at 66520 of incomplete-snapshot-1.tmp",
    "sync incomplete-snapshot-1.tmp",
    "rename incomplete-snapshot-1.tmp to snapshot 20",
    "sync the directory",
];

/// After a restart, the names of these snapshots may exist only in memory. So the log writes one of
/// them again before it removes segments because of it, but not if it removes nothing.
#[test]
fn compaction_rewrites_snapshot_only_to_delete_segments() {
    let (twin, log) = log_with_entries(2);
    (1..=2).for_each(|index| drop(take_snapshot(&log, index)));
    drop(log);
    twin.restart();
    let (disk, mut log) = open_on_recording_disk(&twin);
    disk.take_operations();
    log.compact(&log_base(CLUSTER, 2)).unwrap();
    assert_eq!(disk.take_operations(), ["write 512 at 12288 of segment 2", "sync segment 2"]);

    let (disk, mut log) = open_on_recording_disk(&closed_log_with_snapshots(&[10, 20]));
    disk.take_operations();
    log.compact(&log_base(CLUSTER, 20)).unwrap();
    let record = ["write 512 at 13312 of segment 11", "sync segment 11"];
    let removed =
        ["remove segment 1", "remove segment 2", "remove segment 3", "sync the directory"];
    assert_eq!(disk.take_operations(), [&record[..], &SNAPSHOT_WRITTEN_AGAIN, &removed].concat());
}

/// Snapshots that this boot has taken are certainly on disk.
#[test]
fn compaction_does_not_rewrite_fresh_snapshot() {
    let sim = closed_log_with_snapshots(&[]);
    let (disk, mut log) = open_on_recording_disk(&sim);
    for index in [8, 16, 24] {
        take_snapshot(&log, index);
    }
    disk.take_operations();
    log.compact(&log_base(CLUSTER, 24)).unwrap();
    assert_eq!(
        disk.take_operations(),
        [
            "write 512 at 13312 of segment 11",
            "sync segment 11",
            "remove segment 1",
            "remove segment 2",
            "remove segment 3",
            "remove segment 4",
            "remove segment 5",
            "sync the directory",
        ]
    );
}

/// A snapshot that must be written again may be damaged, unreadable, or find no room. Then no
/// segment is removed because of it, and only the read error ends the log.
#[test]
fn failed_snapshot_rewrite_keeps_segments() {
    let kept = segment_names(&closed_log_with_snapshots(&[10, 20])).len();
    let compact = |meddle: &dyn Fn(&SimDisk)| {
        let disk = closed_log_with_snapshots(&[10, 20]);
        let mut log = open(&disk).unwrap().log;
        meddle(&disk);
        let outcome = log.compact(&log_base(CLUSTER, 20));
        assert_eq!(segment_names(&disk).len(), kept);
        (disk, log, outcome)
    };
    let newest = "snapshot-00000000000000000002-00000000000000000020";
    // Damage the first chunk, the last one, and the header.
    for at in [600, 66_100, 20] {
        let rot = Corruption::FlipBit { at, bit: 1 };
        let (_, mut log, outcome) = compact(&|disk| assert!(disk.corrupt(newest, &rot)));
        outcome.unwrap();
        assert_eq!(log.snapshots().held(), [snapshot(10)], "{at}");
        assert_eq!(scrub_until_damage(&mut log), Repair::Snapshot, "{at}");
        assert_eq!(scrub_until_damage(&mut log), Repair::None, "{at}");
        append(&mut log, 2, 31..=31);
    }
    let failing = FaultRule::new(Fault::Error).on(&[Operation::Read]).files("snapshot-").after(1);
    let (_, mut log, outcome) = compact(&|disk| disk.add_fault(failing.clone()));
    assert_matches!(outcome, Err(WalError::Disk { .. }));
    assert_matches!(log.sync(), Err(WalError::Poisoned));
    let (disk, mut log, outcome) = compact(&|disk| disk.set_capacity(Some(disk.used_bytes())));
    outcome.unwrap();
    assert_eq!(log.snapshots().held(), [snapshot(10), snapshot(20)]);
    disk.set_capacity(None);
    append(&mut log, 2, 31..=31);
}

/// If a segment that only the older snapshot needs is damaged, it is removed with those before it,
/// or stays as long as there is no room for that.
#[test]
fn damaged_obsolete_segment_is_removed_when_possible() {
    let compacted = || {
        let sim = closed_log_with_snapshots(&[10, 20]);
        let mut log = open(&sim).unwrap().log;
        log.compact(&log_base(CLUSTER, 20)).unwrap();
        log.close().unwrap();
        sim.restart();
        let (disk, mut log) = open_on_recording_disk(&sim);
        corrupt_file(&sim, &segment_names(&sim)[0]);
        let found = scrub_all(&mut log, &sim).into_iter().find(|it| it.damage().is_some()).unwrap();
        disk.take_operations();
        (sim, disk, log, found)
    };
    let (sim, disk, mut log, found) = compacted();
    let before = segment_names(&sim).len();
    assert_eq!(log.on_scrub_result(&found).unwrap(), Repair::None);
    let removed =
        ["remove segment 4", "remove segment 5", "remove segment 6", "sync the directory"];
    assert_eq!(disk.take_operations(), [&SNAPSHOT_WRITTEN_AGAIN[..], &removed].concat());
    assert!(segment_names(&sim).len() < before);

    let (sim, _, mut log, found) = compacted();
    sim.set_capacity(Some(sim.used_bytes()));
    assert_eq!(log.on_scrub_result(&found).unwrap(), Repair::None);
    assert_eq!(segment_names(&sim).len(), before);
    persist_vote(&mut log, 3);

    let (sim, _, mut log, found) = compacted();
    sim.add_fault(FaultRule::new(Fault::Error).on(&[Operation::Remove]));
    let outcome = log.on_scrub_result(&found);
    assert_matches!(outcome, Err(WalError::Disk { .. }));
    assert_matches!(log.sync(), Err(WalError::Poisoned));
}

/// It is reported even if another snapshot is taken meanwhile, but not if the same one is taken
/// again.
#[test]
fn corrupt_snapshot_is_reported_until_replaced() {
    for again in [10, 20] {
        let (disk, mut log) = log_with_entries(30);
        let damaged = take_snapshot(&log, 10);
        corrupt_file(&disk, "snapshot-00000000000000000002-00000000000000000010");
        let order = ChunkOrder { to: node(2), snapshot: damaged.id(), offset: 0, bytes_max: 300 };
        assert_eq!(log.snapshots().read_chunk(&order).unwrap(), None);
        take_snapshot(&log, again);
        let expected = if again == 10 { Repair::None } else { Repair::Snapshot };
        assert_eq!(scrub_until_damage(&mut log), expected, "{again}");
    }
}

/// A piece that is too long or has the wrong offset is dropped, and requested again.
#[test]
fn oversized_or_misplaced_snapshot_chunk_is_dropped() {
    let (_, log) = log_with_entries(2);
    let (store, snapshot) = (log.snapshots(), snapshot(10));
    let id = snapshot.id();
    store.store(Incoming::Begin(snapshot)).unwrap();
    let bytes = snapshot_content(10);
    for (offset, piece, held) in [
        (0, &bytes[..100], 100),
        (0, &bytes[..100], 100),
        (101, &bytes[101..], 100),
        (100, &[&bytes[100..], &[7]].concat()[..], 100),
        (100, &bytes[100..200], 200),
        (200, &bytes[..101], 200),
        (200, &bytes[200..], 300),
    ] {
        let chunk = Incoming::Chunk { snapshot: id, offset, bytes: piece.to_vec().into() };
        let told = store.store(chunk).unwrap();
        assert_eq!(told, Some((id, held)), "{} bytes at {offset}", piece.len());
    }
}
