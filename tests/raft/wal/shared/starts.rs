//! A start of a shared log destroys nothing that a later start could have used.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{GroupId, Write};
use raft_wal::inspect::Inspector;
use raft_wal::internal::Log;
use raft_wal::sim::{Corruption, Fault, SimDisk};
use raft_wal::{OpenError, SharedLog, WalConfig};
use wal_tests::{command_entry, config, configure, members};

use super::group_files::{open_log, open_shared, vote};
use super::one_log::{Open, leave_free, open_host};

/// More than the operations of any start here.
const STEPS: u64 = 45;

/// Each fault, and whether the power fails after it.
const INTERRUPTIONS: [(Fault, bool); 3] =
    [(Fault::PowerCut, true), (Fault::Error, false), (Fault::Error, true)];

fn alone() -> WalConfig {
    configure(config(), |it| {
        it.membership = members(&[1]);
        it.sync_marker_after = Duration::from_hours(1);
    })
}

fn segments(disk: &SimDisk) -> Vec<String> {
    disk.names().into_iter().filter(|it| it.starts_with("shared.segment-")).collect()
}

/// The disk of the only voter of group 1, after a power cut. No marker follows the last entry.
fn host_with(entries: u64, bytes: usize) -> SimDisk {
    let disk = SimDisk::new(1);
    let log = SharedLog::open_on(Arc::new(disk.for_this_boot()), &alone(), u64::MAX).unwrap();
    let (open, _) = Open::new(&log, 1, &alone()).unwrap();
    for index in 1..=entries {
        open.append(index, bytes);
        assert!(open.is_acknowledged());
    }
    disk.crash();
    disk
}

fn entry_count(disk: &SimDisk) -> Result<usize, OpenError> {
    let (_, restored) = Open::new(&open_host(disk)?, 1, &alone())?;
    Ok(restored.entries.len())
}

fn interrupt_start(disk: &SimDisk, (fault, loses_power): (Fault, bool), step: u64) {
    disk.inject(fault, step);
    let _log = open_host(disk);
    if loses_power { disk.crash() } else { disk.restart() }
}

fn with_unreadable_sector(disk: &SimDisk, name: &str, sector: u64, act: impl FnOnce()) {
    let content = disk.read(name).unwrap();
    disk.corrupt(name, &Corruption::Unreadable { sector });
    act();
    if disk.read(name).is_some() {
        disk.put(name, content);
    }
}

#[test]
fn transient_read_error_in_any_sector_costs_no_entry() {
    let only_checkpoint = host_with(10, 700);
    interrupt_start(&only_checkpoint, (Fault::PowerCut, true), 1000);
    for (written, entries) in [(host_with(20, 3000), 20), (only_checkpoint, 10)] {
        for name in segments(&written) {
            for sector in test_size::sample(0..128) {
                let disk = written.fork(sector);
                with_unreadable_sector(&disk, &name, sector, || {
                    for _ in 0..2 {
                        assert!(entry_count(&disk).ok().is_none_or(|count| count == entries));
                    }
                });
                assert_eq!(entry_count(&disk).ok(), Some(entries), "sector {sector} of {name}");
            }
        }
    }
}

#[test]
fn transient_read_error_in_interrupted_start_costs_no_entry() {
    let written = host_with(1, 20_000);
    for interruption in INTERRUPTIONS {
        for step in (0..STEPS).step_by(test_size::quick_or_full(4, 1)) {
            let disk = written.fork(step);
            with_unreadable_sector(&disk, &segments(&disk)[0], 20, || {
                interrupt_start(&disk, interruption, step);
            });
            assert_eq!(entry_count(&disk).ok(), Some(1), "{interruption:?} at {step}");
        }
    }
}

#[test]
fn damaged_segment_outlasts_cleaning_and_later_damage() {
    let disk = host_with(1, 20_000);
    let name = segments(&disk).remove(0);
    with_unreadable_sector(&disk, &name, 20, || {
        let (other, _) = Open::new(&open_host(&disk).unwrap(), 2, &alone()).unwrap();
        other.purge(Vec::new()).unwrap();
        drop(other);
        disk.corrupt(&segments(&disk).pop().unwrap(), &Corruption::FlipBit { at: 20, bit: 0 });
        assert!(entry_count(&disk).is_err());
    });
    assert_eq!(entry_count(&disk).unwrap(), 1);
    assert_eq!(segments(&disk).len(), 1);
}

/// The read error may pass, and the segment has the only copy of the other group's entry.
#[test]
fn damaged_segment_given_up_by_one_group_is_kept_for_other() {
    let disk = SimDisk::new(1);
    let log = SharedLog::open_on(Arc::new(disk.for_this_boot()), &alone(), u64::MAX).unwrap();
    for group in [1, 2] {
        let (open, _) = Open::new(&log, group, &alone()).unwrap();
        open.append(1, 15_000);
        assert!(open.is_acknowledged());
    }
    log.close().unwrap();
    disk.restart();
    let name = segments(&disk).remove(0);
    // One sector in the entry of each group.
    with_unreadable_sector(&disk, &name, 20, || {
        disk.corrupt(&name, &Corruption::Unreadable { sector: 55 });
        let log = open_host(&disk).unwrap();
        assert!(Open::new(&log, 1, &alone()).is_err());
        let accepting = configure(alone(), |it| it.accept_data_loss = true);
        let (_, restored) = Open::new(&log, 2, &accepting).unwrap();
        assert!(restored.entries.is_empty());
    });
    assert_eq!(entry_count(&disk).unwrap(), 1);
}

#[test]
fn kept_segment_never_passes_for_missing_last_one() {
    let disk = host_with(1, 20_000);
    with_unreadable_sector(&disk, &segments(&disk)[0], 20, || drop(open_host(&disk).unwrap()));
    disk.delete(&segments(&disk)[1]);
    assert!(open_host(&disk).is_err_and(|it| it.is_safety_refusal()));
}

/// The disk of a host whose group 1 has a gap in its only segment.
fn host_with_gap() -> SimDisk {
    let disk = host_with(1, 20_000);
    disk.corrupt(&segments(&disk)[0], &Corruption::Unreadable { sector: 20 });
    disk
}

fn assert_loss_of_last_segment_is_refused(disk: &SimDisk) {
    disk.set_capacity(None);
    disk.delete(&segments(disk).pop().unwrap());
    assert!(open_host(disk).is_err_and(|it| it.is_safety_refusal()));
}

#[test]
fn host_with_kept_segment_starts_without_any_room() {
    let disk = host_with_gap();
    let kept = segments(&disk).remove(0);
    let (other, _) = Open::new(&open_host(&disk).unwrap(), 2, &alone()).unwrap();
    other.append(1, 100);
    assert!(other.is_acknowledged());
    drop(other);
    for _ in 0..2 {
        leave_free(&disk, 0);
        let (_, restored) = Open::new(&open_host(&disk).unwrap(), 2, &alone()).unwrap();
        assert_eq!(restored.entries.len(), 1);
    }
    assert_eq!(segments(&disk)[0], kept);
    assert_loss_of_last_segment_is_refused(&disk);
}

#[test]
fn start_that_finds_gap_never_fails_with_more_room() {
    let (written, mut has_started) = (host_with(1, 20_000), false);
    for free in (0..100).step_by(4) {
        let disk = written.fork(free);
        disk.corrupt(&segments(&disk)[0], &Corruption::Unreadable { sector: 20 });
        leave_free(&disk, free << 10);
        if let Err(error) = open_host(&disk) {
            assert!(!has_started, "with {free} KiB: {error}");
        } else {
            has_started = true;
            assert_loss_of_last_segment_is_refused(&disk);
        }
    }
    assert!(has_started);
}

/// The batch lacks the copy of its table, so it was never acknowledged.
#[test]
fn torn_batch_that_reads_again_never_replaces_its_damaged_successor() {
    let disk = host_with(1, 20_000);
    let name = segments(&disk).remove(0);
    disk.corrupt(&name, &Corruption::Zeros { at: (64 << 10) - 4 * 512, bytes: 512 });
    let torn = disk.read(&name).unwrap();
    disk.corrupt(&name, &Corruption::Unreadable { sector: 20 });
    let (open, restored) = Open::new(&open_host(&disk).unwrap(), 1, &alone()).unwrap();
    assert!(restored.entries.is_empty());
    open.append(1, 19_000);
    drop(open);
    disk.corrupt(&segments(&disk)[0], &Corruption::Unreadable { sector: 20 });
    disk.put(&name, torn);
    assert!(entry_count(&disk).is_err_and(|it| it.is_safety_refusal()));
}

/// As when a vote or the cleaner has taken the last preallocated segment.
#[test]
fn host_without_any_room_starts_after_interruption_at_any_step_of_roll() {
    let written = host_with(6, 8000);
    for (fault, loses_power) in INTERRUPTIONS {
        for step in test_size::sample(0..STEPS) {
            let (disk, context) = (written.fork(step), format!("{fault:?} at {step}"));
            let (open, _) = Open::new(&open_host(&disk).unwrap(), 1, &alone()).unwrap();
            disk.inject(fault, step);
            let is_written = |index: &u64| {
                open.append(*index, 20_000);
                open.is_acknowledged()
            };
            let acknowledged = 6 + (7..12).take_while(is_written).count();
            disk.restart();
            drop(open);
            leave_free(&disk, 0);
            interrupt_start(&disk, (fault, loses_power), step % 12);
            leave_free(&disk, 0);
            let count = entry_count(&disk).expect(&context);
            assert!(count >= acknowledged, "{context}");
            disk.crash();
            assert_eq!(entry_count(&disk).expect(&context), count, "{context}");
            disk.delete(&segments(&disk).pop().unwrap());
            assert!(open_host(&disk).is_err_and(|it| it.is_safety_refusal()), "{context}");
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn full_host_starts_after_two_interrupted_starts() {
    let written = host_with(12, 8000);
    for interruption in INTERRUPTIONS {
        let pairs = (0..20).flat_map(|first| (0..24).map(move |second| (first, second)));
        // Few pairs notice if a start trusts what a failed sync has left, and the sample has none.
        for (first, second) in test_size::sample(pairs).chain([(12, 6)]) {
            let context = format!("{interruption:?} at {first} and {second}");
            let disk = written.fork(first * STEPS + second);
            leave_free(&disk, [64, 72, 128][(first + second) as usize % 3] << 10);
            interrupt_start(&disk, interruption, first);
            interrupt_start(&disk, interruption, second);
            // After a failed sync, this may bring removed files back, or take a name away.
            let cut = disk.fork(second);
            cut.crash();
            let inspector = Inspector::on(Arc::new(cut), "data").group(GroupId(1));
            let found = inspector.and_then(Inspector::recover).expect(&context).unwrap();
            assert_eq!(found.restored.entries.len(), 12, "{context}");
            assert_eq!(entry_count(&disk).expect(&context), 12, "{context}");
        }
    }
}

fn fill(mut log: Log, group: u64, entries: u64) {
    for index in 1..=entries {
        let write = Write::detached(Some(vote()), None, vec![command_entry(index, 3, 8000)]);
        log.append(&[write.for_group(GroupId(group))]).unwrap();
        log.sync().unwrap();
    }
    log.close().unwrap();
}

/// Separate logs with so many entries, for the groups from 0 on.
fn separate_logs(lengths: &[u64]) -> SimDisk {
    let disk = SimDisk::new(1);
    let shared = open_shared(&disk);
    for (group, &entries) in (0..).zip(lengths) {
        fill(open_log(&shared, group).log, group, entries);
    }
    disk
}

fn import_at_once(log: &SharedLog, lengths: &[u64], context: &str) {
    std::thread::scope(|scope| {
        for (group, &entries) in (0..).zip(lengths) {
            scope.spawn(move || {
                let (_, restored) = Open::new(log, group, &config()).expect(context);
                assert_eq!(restored.entries.len() as u64, entries);
            });
        }
    });
}

/// Leaves the least room with which a shared log starts. `check` gets the disk after each refusal.
fn leave_least_room(old: &SimDisk, check: impl Fn(&SimDisk)) {
    for free in (32..1024).step_by(16) {
        leave_free(old, free << 10);
        let disk = old.fork(free);
        let Err(error) = open_host(&disk) else { return };
        assert!(error.to_string().contains("cannot import"), "{error}");
        assert!(disk.names().iter().all(|name| old.names().contains(name)));
        check(&disk);
    }
    panic!("it asks for too much room");
}

#[test]
fn import_has_room_for_all_groups_or_leaves_separate_logs() {
    let cases = [&[4; 12][..], &[50, 1, 1], &[30, 30, 30, 30], &[3, 20, 3, 7, 3, 20]];
    for lengths in cases.into_iter().take(test_size::quick_or_full(1, cases.len())) {
        let old = separate_logs(lengths);
        leave_least_room(&old, |disk| drop(open_shared(disk)));
        for _ in 0..2 {
            import_at_once(&open_host(&old).unwrap(), lengths, &format!("{lengths:?}"));
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_with_least_room_survives_interruption_at_any_step() {
    let old = SimDisk::new(1);
    fill(wal_tests::open(&old).unwrap().log, 0, 40);
    leave_least_room(&old, |disk| {
        disk.set_capacity(None);
        wal_tests::open(disk).unwrap();
    });
    for (fault, loses_power) in INTERRUPTIONS {
        for step in test_size::quick_or_full(vec![33, 99], Vec::from_iter(0..130)) {
            let (disk, context) = (old.fork(step), format!("{fault:?} at {step}"));
            disk.inject(fault, step);
            drop(open_host(&disk).and_then(|log| Open::new(&log, 0, &config())));
            if loses_power {
                disk.crash();
            } else {
                disk.restart();
            }
            import_at_once(&open_host(&disk).expect(&context), &[40], &context);
        }
    }
}
