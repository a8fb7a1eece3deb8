//! The record of a loss is permanent, and made only once, however often the repair is interrupted.

use std::sync::Arc;

use raft_core::{DiskEpoch, LogIndex, LogPosition, Term};
use raft_wal::Repair;
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Corruption, Fault, SimDisk};
use wal_tests::history::{
    HEADERS, append, corrupt_file, entries_after, log_with_entries, persist_vote, reopen,
    restore_after_power_cut, scrub_and_rewrite, scrub_until_damage, segment_names, vote,
};
use wal_tests::snapshots::{ALONE, CLUSTER, log_base, snapshot_content};
use wal_tests::{config, configure, members, open};

/// A log that lost everything after its second segment, and has been filled up again since.
fn log_after_data_loss(closed: bool) -> (SimDisk, Log, LogPosition) {
    let (disk, log) = log_with_entries(30);
    if closed {
        log.close().unwrap();
    }
    let damaged = segment_names(&disk)[2].clone();
    assert!(disk.corrupt(&damaged, &Corruption::FlipBit { at: HEADERS + 100, bit: 1 }));
    let OpenedLog { mut log, restored, report, .. } = reopen(&disk);
    let lost = LogPosition::new(Term(2), LogIndex(30));
    assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(1)));
    assert!(report.degraded);
    let last = restored.entries.len() as u64;
    assert!((5..25).contains(&last), "{last}");
    append(&mut log, 2, last + 1..=29);
    (disk, log, lost)
}

#[test]
fn data_loss_record_survives_segment_rewrite() {
    for (closed, damaged) in [(true, 0), (true, 1), (false, 1)] {
        let (disk, mut log, lost) = log_after_data_loss(closed);
        let name = segment_names(&disk)[damaged].clone();
        assert!(disk.corrupt(&name, &Corruption::FlipBit { at: HEADERS + 100, bit: 1 }));
        assert_eq!(scrub_and_rewrite(&mut log, &disk, 29), 1);
        for _ in 0..2 {
            let restored = reopen(&disk).restored;
            assert_eq!(restored.entries, entries_after(LogIndex(0), 29));
            assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(1)), "{damaged}");
        }
    }
}

/// The log keeps the record of its losses when a segment from before the loss is written again.
#[test]
fn segment_rewrite_keeps_voting_restricted_after_data_loss() {
    let (disk, log) = log_with_entries(60);
    log.close().unwrap();
    disk.restart();
    // The last segment but one has entries; the vote is in the last one.
    let names = segment_names(&disk);
    corrupt_file(&disk, &names[names.len() - 2]);
    let OpenedLog { mut log, restored, .. } = open(&disk).unwrap();
    let lost = LogPosition::new(Term(2), LogIndex(60));
    assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(1)));
    let kept = restored.entries;
    assert!(kept.len() > 20 && kept.len() < 59, "{}", kept.len());

    corrupt_file(&disk, &segment_names(&disk)[1]);
    let Repair::Entries { after } = scrub_until_damage(&mut log) else { panic!("it is needed") };
    assert!(after > LogIndex(0));
    let wanted: Vec<_> = kept.iter().filter(|it| it.index > after).cloned().collect();
    log.rewrite(&wanted).unwrap();
    let restored = restore_after_power_cut(&disk);
    assert_eq!(restored.entries, kept);
    assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(1)));
}

/// The disk epoch grows again, and the log keeps the later of the two losses.
#[test]
fn second_data_loss_keeps_highest_lost_position() {
    let (disk, log, lost) = log_after_data_loss(true);
    log.close().unwrap();
    let damaged = segment_names(&disk)[3].clone();
    assert!(disk.corrupt(&damaged, &Corruption::FlipBit { at: HEADERS + 100, bit: 1 }));
    for boots in [2, 2] {
        let OpenedLog { restored, report, .. } = reopen(&disk);
        assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(boots)));
        assert!(restored.entries.len() < 29, "{report:?}");
    }
    let OpenedLog { mut log, restored, .. } = reopen(&disk);
    append(&mut log, 2, restored.entries.len() as u64 + 1..=40);
    log.close().unwrap();
    let last = segment_names(&disk).pop().unwrap();
    assert!(disk.corrupt(&last, &Corruption::FlipBit { at: 8, bit: 1 }), "one copy of two");
    assert!(!reopen(&disk).report.degraded);
    let second = segment_names(&disk)[1].clone();
    assert!(disk.corrupt(&second, &Corruption::Zeros { at: HEADERS, bytes: 2048 }));
    let restored = reopen(&disk).restored;
    let farther = LogPosition::new(Term(2), LogIndex(40));
    assert_eq!((restored.lost, restored.disk_epoch), (farther, DiskEpoch(3)));
}

#[test]
fn data_loss_record_survives_compaction() {
    let (disk, mut log, lost) = log_after_data_loss(true);
    for index in 30..=60 {
        append(&mut log, 2, index..=index);
        if index % 10 == 0 {
            let base = log_base(CLUSTER, index - 3);
            log.snapshots().create(base.clone()).unwrap().finish().unwrap();
            log.compact(&base).unwrap();
        }
    }
    log.close().unwrap();
    for _ in 0..2 {
        let restored = reopen(&disk).restored;
        assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(1)));
        assert_eq!(restored.entries, entries_after(LogIndex(57), 60));
    }
    // The last segment alone, with a snapshot before it, has the record too.
    for name in segment_names(&disk).iter().rev().skip(1) {
        assert!(disk.delete(name));
    }
    let restored = reopen(&disk).restored;
    assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(1)));
}

/// Directories that start degraded: without a segment in the middle, without a part of the last one,
/// without any snapshot.
fn damaged_disks() -> Vec<SimDisk> {
    let spoil = |disk: &SimDisk, name: &str| {
        assert!(disk.corrupt(name, &Corruption::FlipBit { at: HEADERS + 700, bit: 1 }));
    };
    let middle = log_with_entries(30).0;
    spoil(&middle, &segment_names(&middle)[2]);
    let last = log_with_entries(31).0;
    spoil(&last, segment_names(&last).last().unwrap());
    let (snapshots, mut log) = log_with_entries(30);
    for index in [14, 28] {
        log.snapshots().create(log_base(CLUSTER, index)).unwrap().finish().unwrap();
        log.compact(&log_base(CLUSTER, index)).unwrap();
        let name = format!("snapshot-{:020}-{index:020}", 2);
        assert!(snapshots.corrupt(&name, &Corruption::FlipBit { at: 520, bit: 1 }));
    }
    vec![middle, last, snapshots]
}

/// Cuts the power or fails an operation anywhere during the repair of a damaged directory. The next
/// start records the same loss, neither none nor two.
#[test]
fn interrupted_repair_reaches_same_result() {
    for (n, disk) in test_size::sample(damaged_disks()).enumerate() {
        disk.restart();
        let OpenedLog { restored, report, .. } = open(&disk.fork(1)).unwrap();
        assert!(report.degraded && restored.lost.index.0 >= 30, "{n}: {report:?}");
        let check = |disk: &SimDisk, context: &str| {
            for start in 0..2 {
                let opened = open(disk).unwrap_or_else(|error| panic!("{context}: {error}"));
                assert_eq!(opened.restored, restored, "{context}, start {start}");
                disk.crash();
            }
        };
        let mut futures = 0;
        for fault in [Fault::PowerCut, Fault::Error] {
            for place in (0..).step_by(test_size::quick_or_full(3, 1)) {
                let disk = disk.fork(place);
                disk.inject(fault, place);
                let opened = open(&disk);
                let context = format!("case {n}, {fault:?} at operation {place}");
                if disk.stats().operations <= place {
                    assert!(opened.is_ok() && place > 5, "{context}");
                    break;
                }
                assert!(opened.is_err_and(|error| error.is_disk_failure()), "{context}");
                // The first two cuts keep nothing and everything; only later ones tear a write.
                for cut in disk.power_cuts(test_size::share(64).max(4), place) {
                    check(&cut.disk, &format!("{context}, with {:?}", cut.survived));
                    futures += 1;
                }
                disk.restart();
                check(&disk, &context);
            }
        }
        assert!(futures > test_size::share(200), "{n}: {futures}");
    }
}

/// The only voter refuses to start after a loss, but entries in its snapshot are not lost.
#[test]
fn corruption_covered_by_snapshot_is_not_data_loss() {
    let disk = SimDisk::new(9);
    let open = || {
        let config = configure(config(), |it| it.membership = members(ALONE));
        Log::open(Arc::new(disk.for_this_boot()), &config)
    };
    let mut log = open().unwrap().log;
    persist_vote(&mut log, 2);
    append(&mut log, 2, 1..=30);
    let base = log_base(ALONE, 30);
    let mut writer = log.snapshots().create(base.clone()).unwrap();
    writer.write(&snapshot_content(30)).unwrap();
    let snapshot = writer.finish().unwrap();
    log.close().unwrap();
    disk.restart();
    let names = segment_names(&disk);
    corrupt_file(&disk, &names[names.len() - 1]);
    let OpenedLog { restored, report, .. } = open().unwrap();
    assert_eq!((restored.base, restored.snapshot), (base, Some(snapshot)));
    assert_eq!((restored.lost, restored.disk_epoch), (LogPosition::ZERO, DiskEpoch(0)));
    assert_eq!(restored.hard_state, vote(2));
    assert!(!report.degraded && report.damage.is_some(), "{report:?}");
}

/// Other nodes accept a node that returns with a new directory, even if its old one had been
/// repaired.
#[test]
fn initial_disk_epoch_applies_only_to_new_directory() {
    let disk = SimDisk::new(3);
    let open = |first| {
        let config = configure(config(), |it| it.first_disk_epoch = DiskEpoch(first));
        Log::open(Arc::new(disk.for_this_boot()), &config).unwrap()
    };
    let OpenedLog { mut log, restored, .. } = open(1_000);
    assert_eq!(restored.disk_epoch, DiskEpoch(1_000));
    persist_vote(&mut log, 2);
    append(&mut log, 2, 1..=30);
    log.close().unwrap();
    disk.restart();
    let OpenedLog { log, restored, .. } = open(2_000);
    assert_eq!(restored.disk_epoch, DiskEpoch(1_000), "it is not new any more");
    drop(log);
    disk.restart();
    corrupt_file(&disk, &segment_names(&disk)[2]);
    assert_eq!(open(2_000).restored.disk_epoch, DiskEpoch(1_001));
}
