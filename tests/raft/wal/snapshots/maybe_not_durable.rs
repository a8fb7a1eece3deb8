//! Snapshots whose names exist only in memory: after a failed sync of the directory, the system may
//! keep showing a name that it never wrote. Nothing is removed because of such a snapshot before it
//! is written again.

use std::assert_matches;
use std::io::Write as _;

use raft_wal::WalError;
use raft_wal::internal::OpenedLog;
use raft_wal::sim::{Fault, FaultRule, Operation, SimDisk};
use test_size::{quick_or_full, run_seeds};
use wal_tests::history::{
    append, corrupt_file, entries_after, install_snapshot, newest_snapshot, persist_vote,
    receive_snapshot, segment_names, take_snapshot,
};
use wal_tests::open;
use wal_tests::snapshots::{CLUSTER, log_base, snapshot, snapshot_content};

use crate::tally::Tally;

fn seed_count() -> u64 {
    quick_or_full(16, 40)
}

/// A boot that ends just after it has renamed a snapshot.
fn snapshot_with_failed_dir_sync(disk: &SimDisk, index: u64) {
    let log = open(disk).unwrap().log;
    let mut writer = log.snapshots().create(log_base(CLUSTER, index)).unwrap();
    writer.write_all(&snapshot_content(index)).unwrap();
    disk.add_fault(FaultRule::new(Fault::Error).on(&[Operation::SyncDirectory]));
    assert_matches!(writer.finish(), Err(WalError::Disk { .. }));
    disk.restart();
}

/// Cuts the power several times, and checks that nothing is lost.
fn assert_survives_power_cuts(disk: &SimDisk, entries: u64, context: &str) {
    for start in 0..3 {
        let OpenedLog { restored, report, .. } = open(disk).unwrap();
        assert!(!report.degraded, "{context}, start {start}: {report:?}");
        let held = entries_after(restored.base.position.index, entries);
        assert_eq!(restored.entries, held, "{context}, start {start}");
        disk.crash();
    }
}

/// Whether a power cut loses entries.
fn power_cut_loses_entries(disk: &SimDisk) -> bool {
    open(&disk.after_power_cut(0, |_| true)).unwrap().report.degraded
}

#[test]
fn segment_quarantine_requires_durable_snapshot() {
    let lost = Tally::default();
    run_seeds(seed_count(), |seed| {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk).unwrap().log;
        persist_vote(&mut log, 2);
        append(&mut log, 2, 1..=25);
        drop(log);
        snapshot_with_failed_dir_sync(&disk, 20);
        corrupt_file(&disk, &segment_names(&disk)[0]);
        lost.add(power_cut_loses_entries(&disk));
        assert_survives_power_cuts(&disk, 25, &format!("seed {seed}"));
    });
    lost.assert_above(quick_or_full(0, 1));
}

/// The log begins after the first snapshot, which was installed.
#[test]
fn snapshot_quarantine_requires_durable_replacement() {
    let lost = Tally::default();
    run_seeds(seed_count(), |seed| {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk).unwrap().log;
        receive_snapshot(log.snapshots(), &snapshot(20));
        install_snapshot(&mut log, &snapshot(20));
        append(&mut log, 2, 21..=40);
        drop(log);
        let installed = newest_snapshot(&disk);
        snapshot_with_failed_dir_sync(&disk, 30);
        corrupt_file(&disk, &installed);
        lost.add(power_cut_loses_entries(&disk));
        assert_survives_power_cuts(&disk, 40, &format!("seed {seed}"));
    });
    lost.assert_above(quick_or_full(0, 1));
}

/// The store keeps two snapshots, and each start finds three.
#[test]
fn old_snapshot_removal_requires_durable_successor() {
    run_seeds(seed_count(), |seed| {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk).unwrap().log;
        persist_vote(&mut log, 2);
        append(&mut log, 2, 1..=60);
        for index in [20, 30] {
            let snapshot = take_snapshot(&log, index);
            log.compact(&snapshot.base).unwrap();
        }
        drop(log);
        for index in [40, 50] {
            snapshot_with_failed_dir_sync(&disk, index);
        }
        assert_survives_power_cuts(&disk, 60, &format!("seed {seed}"));
        assert_eq!(disk.names().iter().filter(|name| name.starts_with("snapshot-")).count(), 2);
    });
}

/// Removing files to free space must not fail for lack of space.
#[test]
fn start_on_full_disk_keeps_old_snapshots() {
    let disk = SimDisk::new(4);
    let mut log = open(&disk).unwrap().log;
    persist_vote(&mut log, 2);
    append(&mut log, 2, 1..=60);
    for index in [20, 30] {
        let snapshot = take_snapshot(&log, index);
        log.compact(&snapshot.base).unwrap();
    }
    drop(log);
    // This snapshot has 66,000 bytes.
    let big = log_base(CLUSTER, 40);
    let log = open(&disk).unwrap().log;
    let mut writer = log.snapshots().create(big).unwrap();
    writer.write_all(&snapshot_content(20)).unwrap();
    disk.add_fault(FaultRule::new(Fault::Error).on(&[Operation::SyncDirectory]));
    assert!(writer.finish().is_err());
    drop(log);
    disk.restart();
    let snapshots = || disk.names().iter().filter(|name| name.starts_with("snapshot-")).count();
    assert_eq!(snapshots(), 3);
    // There is room for the tail of the log, but not for the snapshot.
    disk.set_capacity(Some(disk.used_bytes() + 40_000));
    for _ in 0..3 {
        let OpenedLog { log, restored, report, .. } = open(&disk).unwrap();
        let at = restored.base.position.index;
        assert_eq!(restored.entries, entries_after(at, 60), "{report:?}");
        assert_eq!(snapshots(), 3);
        drop(log);
        disk.restart();
    }
    disk.set_capacity(None);
    assert_survives_power_cuts(&disk, 60, "with room");
    assert_eq!(snapshots(), 2);
}

#[test]
fn segment_removal_requires_durable_snapshot() {
    let forgotten = Tally::default();
    run_seeds(seed_count(), |seed| {
        let disk = SimDisk::new(seed);
        for (index, range) in [(10, 1..=15), (20, 16..=25)] {
            let mut log = open(&disk).unwrap().log;
            persist_vote(&mut log, 2);
            append(&mut log, 2, range);
            drop(log);
            snapshot_with_failed_dir_sync(&disk, index);
        }
        let mut log = open(&disk).unwrap().log;
        assert_eq!(log.snapshots().held(), [snapshot(10), snapshot(20)], "seed {seed}");
        let cut = disk.after_power_cut(seed, |_| true);
        let is_snapshot = |name: &&String| name.starts_with("snapshot-");
        forgotten.add(cut.names().iter().filter(is_snapshot).count() == 0);
        log.compact(&log_base(CLUSTER, 20)).unwrap();
        disk.crash();
        assert_survives_power_cuts(&disk, 25, &format!("seed {seed}"));
    });
    forgotten.assert_above(quick_or_full(0, 1));
}
