//! Tests of segments that are long enough for reading on two threads. The result must not depend on
//! it.

use std::sync::{Arc, LazyLock};

use raft_core::Write;
use raft_wal::OpenError;
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Fault, FaultRule, Operation, SimDisk};
use test_size::quick_or_full;
use wal_tests::{LogModel, Random, config, configure, model_from_restored};

const SEGMENTS: usize = 7;

fn open(disk: &SimDisk) -> Result<OpenedLog, OpenError> {
    let config = configure(config(), |it| it.segment_bytes = 1 << 20);
    Log::open(Arc::new(disk.for_this_boot()), &config)
}

fn segment_names(disk: &SimDisk) -> Vec<String> {
    disk.names().into_iter().filter(|name| name.starts_with("segment-")).collect()
}

/// A closed log of several long segments, and its content.
static WRITTEN: LazyLock<(SimDisk, LogModel)> = LazyLock::new(|| {
    let disk = &SimDisk::new(1);
    let mut random = Random(5);
    let mut twin = LogModel::default();
    let mut log = open(disk).unwrap().log;
    while segment_names(disk).len() < SEGMENTS {
        let mut batch = Vec::new();
        for _ in 0..50 {
            let write: Write = twin.random_write(&mut random);
            twin.apply(&write);
            batch.push(write);
        }
        log.append(&batch).unwrap();
        log.sync().unwrap();
    }
    log.close().unwrap();
    disk.restart();
    (disk.clone(), twin)
});

#[test]
fn parallel_scan_restores_entries_in_order() {
    let (disk, twin) = &*WRITTEN;
    let opened = open(&disk.fork(1)).unwrap();
    assert!(model_from_restored(&opened.restored) == *twin);
    assert_eq!(opened.report.segments, SEGMENTS as u64);
    assert!(opened.report.bytes >= (SEGMENTS as u64) << 20);
}

#[test]
#[ignore = "slow: left to the gate"]
fn parallel_scan_reports_first_unreadable_segment() {
    let (disk, _) = &*WRITTEN;
    let names = segment_names(disk);
    // Each file is opened once to see which segments it replaces, from the last to the first, and
    // once to be read.
    for first in (0..SEGMENTS).step_by(quick_or_full(3, 1)) {
        let disk = disk.fork(first as u64);
        for name in &names[first..] {
            let rule = FaultRule::new(Fault::Error).on(&[Operation::Open]).files(name);
            disk.add_fault(rule.after(1));
        }
        let Err(error) = open(&disk) else { panic!("segment {first} was read") };
        assert!(error.to_string().contains(&names[first]), "{error}, not of {}", names[first]);
        let stats = disk.stats();
        assert_eq!(stats.read_errors, 1, "nothing is read behind an error: {stats:?}");
    }
}

#[test]
fn parallel_scan_ends_log_at_corruption() {
    let (disk, twin) = &*WRITTEN;
    // The last segment is not full.
    let names = &segment_names(disk)[..SEGMENTS - 1];
    for (number, name) in names.iter().enumerate().step_by(quick_or_full(3, 1)) {
        let disk = disk.fork(number as u64);
        let mut content = disk.read(name).unwrap();
        content[300_000] ^= 1;
        disk.put(name, content);
        let opened = open(&disk).unwrap();
        assert_eq!(opened.report.damage.map(|damage| damage.file).as_ref(), Some(name));
        let entries = opened.restored.entries;
        assert!(entries.len() < twin.entries.len());
        // The dropped part may include a truncation, so only entries with equal terms must be
        // equal.
        let same =
            entries.iter().zip(&twin.entries).filter(|(here, there)| here.term == there.term);
        assert!(same.clone().count() > 0 || number == 0);
        for (here, there) in same {
            assert_eq!(here, there);
        }
    }
}

/// If a single write needs more than a segment has, its segment is as long as needed, with room for
/// the seal.
#[test]
fn oversized_write_gets_large_enough_segment() {
    for bytes in (20_000..30_000).step_by(quick_or_full(700, 100)) {
        let disk = SimDisk::new(1);
        let mut log = wal_tests::open(&disk).unwrap().log;
        let entries =
            [wal_tests::command_entry(1, 1, bytes), wal_tests::command_entry(2, 1, 12_000)];
        for entry in &entries {
            log.append(&[Write::detached(None, None, vec![entry.clone()])]).unwrap();
            log.sync().unwrap();
        }
        log.close().unwrap();
        disk.restart();
        let OpenedLog { restored, report, .. } = wal_tests::open(&disk).unwrap();
        assert_eq!((restored.entries.as_slice(), report.damage), (&entries[..], None), "{bytes}");
    }
}
