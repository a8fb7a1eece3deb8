//! A disk that fails while a directory is read or written causes an error, never another log.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use raft_core::{Restored, Write};
use raft_wal::internal::Log;
use raft_wal::sim::{Corruption, Fault, FaultRule, Operation, SimDisk};
use raft_wal::{OpenErrorKind, WalError};
use test_size::{quick_or_full, run_seeds};
use wal_tests::history::{
    HEADERS, append, log_with_entries, persist_vote, restore_after_power_cut, segment_names,
};
use wal_tests::hooks::{DiskHooks, HookedDisk};
use wal_tests::model::Model;
use wal_tests::snapshots::{CLUSTER, log_base, snapshot_content};
use wal_tests::{Random, command_entry, config, open};

use crate::tally::Tally;

/// A directory with segments and snapshots, and its content.
fn build_directory(seed: u64) -> (SimDisk, Restored) {
    let disk = SimDisk::new(seed);
    let (mut random, mut model) = (Random(seed), Model::new());
    let mut log = open(&disk).unwrap().log;
    while log.snapshots().held().is_empty() || model.current_state().compacted.0 == 0 {
        model.run_random_action(&mut log, &mut random).unwrap();
    }
    (0..10).for_each(|_| model.run_random_action(&mut log, &mut random).unwrap());
    log.close().unwrap();
    disk.restart();
    let restored = open(&disk.fork(seed)).unwrap().restored;
    (disk, restored)
}

fn file_contents(disk: &SimDisk) -> BTreeMap<String, Vec<u8>> {
    disk.names().into_iter().map(|name| (name.clone(), disk.read(&name).unwrap())).collect()
}

/// A file that cannot be read now does not count as empty, missing or damaged.
#[test]
fn read_error_fails_open_and_changes_nothing() {
    run_seeds(quick_or_full(1, 4), |seed| {
        let (disk, restored) = build_directory(seed);
        let before = file_contents(&disk);
        let mut places = 0;
        for place in 0.. {
            let copy = disk.fork(place);
            copy.add_fault(FaultRule::new(Fault::Error).on(Operation::READ_ONLY).after(place));
            match open(&copy) {
                Err(error) => {
                    assert_eq!(error.kind(), OpenErrorKind::DiskFailure, "{place}: {error}");
                    assert!(error.is_disk_failure() && !error.is_safety_refusal());
                    if copy.stats().operations == 0 {
                        assert!(
                            file_contents(&copy) == before,
                            "seed {seed}, look {place}: {error}"
                        );
                    }
                }
                Ok(opened) => {
                    assert_eq!(
                        copy.stats().read_errors,
                        0,
                        "seed {seed}: look {place} passed over"
                    );
                    assert_eq!(opened.restored, restored);
                    break;
                }
            }
            copy.restart();
            assert_eq!(open(&copy).unwrap().restored, restored, "seed {seed}, look {place}");
            places = place;
        }
        assert!(places > 8, "{places}");
    });
}

/// After the first failure the log reports it once, and refuses all further writes.
#[test]
fn failed_log_rejects_further_writes() {
    for operation in [Operation::Write, Operation::Sync] {
        let disk = SimDisk::new(1);
        let mut log = open(&disk).unwrap().log;
        disk.add_fault(FaultRule::new(Fault::Error).on(&[operation]).files("segment-"));
        let append = Write::detached(None, None, vec![command_entry(1, 1, 10)]);
        let error = log.append(&[append]).and_then(|()| log.sync()).unwrap_err();
        assert_matches!(error, WalError::Disk { .. }, "{operation:?}");
        let again = Write::detached(None, None, vec![command_entry(2, 1, 10)]);
        let base = raft_core::LogBase::initial(wal_tests::members(&[1]));
        for outcome in [
            log.append(&[again]),
            log.sync(),
            log.write_sync_marker(),
            log.compact(&base),
            log.rewrite(&[]),
        ] {
            assert_matches!(outcome, Err(WalError::Poisoned), "{operation:?}");
        }
        assert!(log.preallocation_wanted().is_none());
        assert_matches!(log.close(), Err(WalError::Poisoned));
        assert_eq!(disk.stats().syncs_after_failure, 0);
    }
}

/// A failed preallocation matters only when it is needed, and then the log tries once more.
#[test]
fn failed_preallocation_is_retried_at_roll() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    for index in 1..=40 {
        log.append(&[Write::detached(None, None, vec![command_entry(index, 1, 900)])]).unwrap();
        log.sync().unwrap();
        if let Some(job) = log.preallocation_wanted() {
            disk.add_fault(FaultRule::new(Fault::Error).on(&[Operation::Write]).files("spare-"));
            assert!(matches!(job.run(), Err(WalError::Disk { .. })));
            log.on_preallocation_failure();
            disk.clear_faults();
        }
    }
    assert!(disk.stats().write_errors > 2);
    log.close().unwrap();
    disk.crash();
    assert_eq!(open(&disk).unwrap().restored.entries.len(), 40);
}

/// Reads or writes nothing, and reports that.
struct ZeroLengthIo(Operation);

impl DiskHooks for ZeroLengthIo {
    fn read(&self) -> Option<usize> {
        (self.0 == Operation::Read).then_some(0)
    }

    fn write(&self) -> Option<usize> {
        (self.0 == Operation::Write).then_some(0)
    }
}

/// Otherwise the log would retry forever, or treat a file as shorter than it is.
#[test]
fn zero_length_read_or_write_is_disk_failure() {
    let (disk, restored) = build_directory(1);
    for operation in [Operation::Read, Operation::Write] {
        let idle = HookedDisk::wrap(&disk, Arc::new(ZeroLengthIo(operation)));
        let error = Log::open(idle, &config()).map(drop).unwrap_err();
        assert!(error.is_disk_failure(), "{error}");
        disk.restart();
        assert_eq!(open(&disk.fork(1)).unwrap().restored, restored, "{operation:?}");
    }
}

/// An action that runs as soon as a segment has its name.
#[derive(Default)]
struct AfterRenameHook(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl DiskHooks for AfterRenameHook {
    fn renamed(&self, to: &str) {
        let meddle = self.0.lock().unwrap().take_if(|_| to.starts_with("segment-"));
        if let Some(meddle) = meddle {
            meddle();
        }
    }
}

/// The sync of the directory fails for the thread that takes a snapshot, and only that thread gets
/// the error. The next sync, for the log, succeeds and proves nothing.
#[test]
fn directory_sync_failure_on_other_thread_fails_log() {
    run_seeds(quick_or_full(8, 20), |seed| {
        let disk = SimDisk::new(seed);
        let meanwhile = Arc::new(AfterRenameHook::default());
        let between = HookedDisk::wrap(&disk, Arc::clone(&meanwhile));
        let mut log = Log::open(between, &config()).unwrap().log;
        persist_vote(&mut log, 2);
        append(&mut log, 2, 1..=2);
        let mut writer = log.snapshots().create(log_base(CLUSTER, 1)).unwrap();
        writer.write(&snapshot_content(1)).unwrap();
        let failing = disk.clone();
        *meanwhile.0.lock().unwrap() = Some(Box::new(move || {
            failing.add_fault(FaultRule::new(Fault::Error).on(&[Operation::SyncDirectory]));
            assert_matches!(writer.finish(), Err(WalError::Disk { .. }));
        }));
        let mut acknowledged = 2;
        for index in 3..20 {
            let write = Write::detached(None, None, vec![command_entry(index, 2, 900)]);
            if log.append(&[write]).and_then(|()| log.sync()).is_err() {
                break;
            }
            acknowledged = index;
        }
        assert!(acknowledged < 19, "the log has gone on");
        let restored = restore_after_power_cut(&disk);
        assert!(restored.entries.len() as u64 >= acknowledged, "seed {seed}: {acknowledged}");
    });
}

/// If the log cannot remove a file, it has failed, unless the disk is only full.
#[test]
fn disk_error_during_compaction_fails_log() {
    for (fault, goes_on) in [(Fault::Error, false), (Fault::Full, true)] {
        let disk = SimDisk::new(1);
        let mut log = open(&disk).unwrap().log;
        persist_vote(&mut log, 2);
        append(&mut log, 2, 1..=30);
        for index in [15, 25] {
            let mut writer = log.snapshots().create(log_base(CLUSTER, index)).unwrap();
            writer.write(&snapshot_content(index)).unwrap();
            writer.finish().unwrap();
        }
        disk.add_fault(FaultRule::new(fault).on(&[Operation::Remove]));
        let outcome = log.compact(&log_base(CLUSTER, 25));
        assert_eq!(outcome.is_ok(), goes_on, "{fault:?}: {outcome:?}");
        assert_eq!(log.sync().is_ok(), goes_on, "{fault:?}");
    }
}

/// A base with another term is not in the log, even if it has the index of the current base.
#[test]
fn compaction_to_position_not_in_log_is_rejected() {
    for index in [10, 20, 31] {
        let disk = SimDisk::new(1);
        let mut log = open(&disk).unwrap().log;
        persist_vote(&mut log, 2);
        append(&mut log, 2, 1..=30);
        log.compact(&log_base(CLUSTER, 10)).unwrap();
        log.compact(&log_base(CLUSTER, 10)).unwrap();
        log.compact(&log_base(CLUSTER, 9)).unwrap();
        let mut other = log_base(CLUSTER, index);
        other.position.term.0 = 1;
        let outcome = log.compact(&other);
        assert_matches!(outcome, Err(WalError::Refused { .. }), "{index}");
    }
}

/// The sector is unreadable, and the system interrupts each read.
#[test]
fn interrupted_read_of_bad_sector_is_retried() {
    let (disk, log) = log_with_entries(30);
    log.close().unwrap();
    disk.restart();
    let name = &segment_names(&disk)[1];
    assert!(disk.corrupt(name, &Corruption::Unreadable { sector: 17 }));
    let lost = open(&disk.fork(1)).unwrap().restored.lost;
    let (seeds, interrupted) = (quick_or_full(4, 20), Tally::default());
    run_seeds(seeds, |seed| {
        let fork = disk.fork(seed);
        fork.add_fault(
            FaultRule::new(Fault::Interrupted).on(&[Operation::Read]).always().one_in(2),
        );
        let opened = open(&fork).unwrap();
        assert_eq!(opened.restored.lost, lost, "seed {seed}");
        interrupted.add(fork.stats().interruptions);
    });
    interrupted.assert_above(seeds);
}

/// The file itself looks intact: only the next one shows that more was written.
#[test]
fn lost_segment_tail_is_detected_via_next_segment() {
    let (disk, log) = log_with_entries(30);
    log.close().unwrap();
    disk.restart();
    let name = &segment_names(&disk)[1];
    let content = disk.read(name).unwrap();
    // Keep only the first of its batches, without the seal.
    let second = HEADERS as usize + 1536;
    disk.put(name, [&content[..second], &vec![0; content.len() - second]].concat());
    let damage = open(&disk).unwrap().report.damage.unwrap();
    assert_eq!((&damage.file, damage.offset), (name, second as u64), "{damage}");
    assert!(damage.what.contains("do not end as the next segment"), "{damage}");
}
