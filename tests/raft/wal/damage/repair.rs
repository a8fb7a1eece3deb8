//! Damage at rest that is found and repaired while the log runs.

use std::assert_matches;
use std::sync::Arc;

use raft_core::{
    ChunkOrder, Entry, HardState, LogIndex, LogPosition, Payload, Snapshot, Term, Write,
};
use raft_wal::inspect::{FileKind, RecoveryAction};
use raft_wal::internal::{Log, OpenedLog, ScrubResult};
use raft_wal::sim::{Corruption, Fault, FaultRule, Operation, SimDisk};
use raft_wal::{Repair, WalError};
use wal_tests::history::{
    HEADERS, append, corrupt_file, entries_after, log_with_entries, newest_snapshot, persist_vote,
    reopen, restore_after_power_cut, scrub_all, scrub_and_rewrite, scrub_until_damage,
    segment_names, take_snapshot, vote,
};
use wal_tests::snapshots::{CLUSTER, log_base, snapshot};
use wal_tests::workload::inspector;
use wal_tests::{command_entry, configure, members, node, open};

#[test]
fn damage_in_any_sealed_segment_is_found_and_rewritten() {
    let (_, log) = log_with_entries(30);
    drop(log);
    let header = [100, 4096 + 100, 7].map(|at| Corruption::FlipBit { at, bit: 1 });
    let data =
        [Corruption::FlipBit { at: HEADERS + 700, bit: 1 }, Corruption::Unreadable { sector: 16 }];
    let whole = [Corruption::Truncate { bytes: 9000 }, Corruption::Extend { bytes: 4096, fill: 0 }];
    let kinds: Vec<Option<Corruption>> =
        header.into_iter().chain(data).chain(whole).map(Some).chain([None]).collect();
    for place in 0..4 {
        for kind in &kinds {
            let (disk, mut log) = log_with_entries(30);
            let name = segment_names(&disk)[place].clone();
            match kind {
                Some(damage) => assert!(disk.corrupt(&name, damage)),
                None => assert!(disk.delete(&name)),
            }
            let context = format!("segment {place}, {kind:?}");
            assert_eq!(scrub_and_rewrite(&mut log, &disk, 30), 1, "{context}");
            assert!(!segment_names(&disk).contains(&name), "{context}");
            assert!(scrub_all(&mut log, &disk).iter().all(|it| it.damage().is_none()), "{context}");
            append(&mut log, 2, 31..=31);
            let OpenedLog { restored, report, .. } = reopen(&disk);
            assert_eq!(restored.entries, entries_after(LogIndex(0), 31), "{context}");
            assert_eq!((report.damage, report.header_copies_damaged), (None, 0), "{context}");
        }
    }
}

/// The sealed part of a segment that lost its end looks intact by itself.
#[test]
fn scrub_finds_lost_segment_tail() {
    let (disk, mut log) = log_with_entries(30);
    let name = segment_names(&disk)[1].clone();
    let content = disk.read(&name).unwrap();
    let used = content.chunks(512).rposition(|sector| sector != [0; 512]).unwrap();
    for sectors in [1, 3] {
        let at = (used as u64 + 1 - sectors) * 512;
        assert!(disk.corrupt(&name, &Corruption::Zeros { at, bytes: sectors * 512 }));
        let found = scrub_all(&mut log, &disk).into_iter().filter(|it| it.damage().is_some());
        let damage = found.map(|it| it.damage().unwrap().to_string()).collect::<Vec<_>>();
        assert_eq!(damage.len(), 1, "{damage:?}");
        assert!(damage[0].contains(&name), "{damage:?}");
    }
}

/// Some segments are needed only by the older snapshot, and one is not needed at all.
#[test]
fn damaged_obsolete_segment_is_removed_not_repaired() {
    let (disk, mut log) = log_with_entries(30);
    for index in [10, 28] {
        log.snapshots().create(log_base(CLUSTER, index)).unwrap().finish().unwrap();
        log.compact(&log_base(CLUSTER, index)).unwrap();
    }
    let needed_by_older = segment_names(&disk);
    assert!(needed_by_older.len() > 2);
    assert!(disk.corrupt(&needed_by_older[0], &Corruption::FlipBit { at: HEADERS + 700, bit: 1 }));
    let found = scrub_all(&mut log, &disk);
    let damaged: Vec<&ScrubResult> = found.iter().filter(|it| it.damage().is_some()).collect();
    assert_eq!(damaged.len(), 1);
    assert_eq!(log.on_scrub_result(damaged[0]).unwrap(), Repair::None);
    assert!(segment_names(&disk).len() < needed_by_older.len());
    assert_eq!(log.on_scrub_result(damaged[0]).unwrap(), Repair::None, "it is gone already");
    let restored = reopen(&disk).restored;
    assert_eq!(restored.entries, entries_after(LogIndex(28), 30));
}

#[test]
fn scrub_takes_damaged_snapshot_out_of_use() {
    let (disk, mut log) = log_with_entries(30);
    for index in [10, 20] {
        log.snapshots().create(log_base(CLUSTER, index)).unwrap().finish().unwrap();
    }
    let newest = "snapshot-00000000000000000002-00000000000000000020";
    assert!(disk.corrupt(newest, &Corruption::FlipBit { at: 600, bit: 1 }));
    let found = scrub_all(&mut log, &disk);
    let damaged: Vec<&ScrubResult> = found.iter().filter(|it| it.damage().is_some()).collect();
    assert_eq!(damaged.len(), 1);
    assert_eq!(log.on_scrub_result(damaged[0]).unwrap(), Repair::Snapshot);
    let held: Vec<LogIndex> = log.snapshots().held().iter().map(Snapshot::index).collect();
    assert_eq!(held, [LogIndex(10)]);
    // Another snapshot replaces it under the same name.
    log.snapshots().create(log_base(CLUSTER, 20)).unwrap().finish().unwrap();
    assert!(scrub_all(&mut log, &disk).iter().all(|it| it.damage().is_none()));
    let OpenedLog { restored, report, .. } = reopen(&disk);
    assert_eq!(restored.snapshot.as_ref().map(Snapshot::index), Some(LogIndex(20)));
    assert_eq!(report.snapshots_damaged, 0);
}

#[test]
fn scrub_detects_swapped_snapshot_file() {
    let (disk, mut log) = log_with_entries(30);
    log.snapshots().create(log_base(CLUSTER, 10)).unwrap().finish().unwrap();
    let name = "snapshot-00000000000000000002-00000000000000000010";
    let empty = disk.read(name).unwrap();
    let mut writer = log.snapshots().create(log_base(CLUSTER, 10)).unwrap();
    writer.write(b"something").unwrap();
    writer.finish().unwrap();
    disk.put(name, empty);
    let found = scrub_all(&mut log, &disk);
    let damage = found.iter().find_map(|it| it.damage()).unwrap().to_string();
    assert!(damage.contains("another snapshot than it was"), "{damage}");
}

/// A snapshot that cannot be sent to a peer must be replaced at once, without waiting for the log
/// to grow.
#[test]
fn snapshot_read_error_is_reported_by_next_scrub() {
    let (disk, mut log) = log_with_entries(2);
    take_snapshot(&log, 2);
    let snapshot = snapshot(2);
    corrupt_file(&disk, &newest_snapshot(&disk));
    let order =
        ChunkOrder { to: node(2), snapshot: snapshot.id(), offset: 0, bytes_max: snapshot.length };
    assert_eq!(log.snapshots().read_chunk(&order).unwrap(), None);
    assert_eq!(scrub_until_damage(&mut log), Repair::Snapshot);
    assert_eq!(scrub_until_damage(&mut log), Repair::None, "once is enough");
    assert_eq!(log.snapshots().held(), []);
}

#[test]
fn scrub_can_be_cancelled() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    assert!(log.next_scrub().is_none());
    let (disk, mut log) = log_with_entries(30);
    for index in [10, 20] {
        let mut writer = log.snapshots().create(log_base(CLUSTER, index)).unwrap();
        writer.write(b"something").unwrap();
        writer.finish().unwrap();
    }
    // An odd number of files, so that each check is once abandoned and once completed.
    let places = segment_names(&disk).len() - 1 + 2;
    assert_eq!(places % 2, 1);
    for _ in 0..places {
        assert!(log.next_scrub().unwrap().run(|_| false).is_none());
        let mut pieces = 0;
        let scrubbed = log.next_scrub().unwrap().run(|bytes| {
            pieces += bytes;
            true
        });
        assert_eq!(scrubbed.unwrap().bytes(), pieces);
    }
}

#[test]
fn full_disk_defers_segment_repair() {
    let (disk, mut log) = log_with_entries(30);
    let second = segment_names(&disk)[1].clone();
    assert!(disk.corrupt(&second, &Corruption::FlipBit { at: HEADERS + 700, bit: 1 }));
    disk.set_capacity(Some(disk.used_bytes() + 1000));
    let found = scrub_all(&mut log, &disk);
    let damaged = found.iter().find(|it| it.damage().is_some()).unwrap();
    let Repair::Entries { after } = log.on_scrub_result(damaged).unwrap() else {
        panic!("not found")
    };
    assert!(log.rewrite(&entries_after(after, 30)).unwrap_err().is_no_space());
    let vote = HardState { term: Term(3), voted_for: None };
    log.append(&[Write::detached(Some(vote), None, Vec::new())]).unwrap();
    disk.set_capacity(None);
    append(&mut log, 2, 31..=31);
    assert_eq!(scrub_and_rewrite(&mut log, &disk, 31), 1);
    let OpenedLog { restored, report, .. } = reopen(&disk);
    assert_eq!((restored.entries.len(), report.damage), (31, None));
}

/// All entries of the damaged segment were replaced or dropped while the entries were fetched.
#[test]
fn segment_repair_rejects_stale_entries() {
    let (disk, mut log) = log_with_entries(30);
    let damaged = segment_names(&disk)[2].clone();
    assert!(disk.corrupt(&damaged, &Corruption::FlipBit { at: HEADERS + 100, bit: 1 }));
    let mut repairs =
        scrub_all(&mut log, &disk).into_iter().map(|it| log.on_scrub_result(&it).unwrap());
    let Some(Repair::Entries { after }) = repairs.find(|it| *it != Repair::None) else {
        panic!("the damage was not found");
    };
    drop(repairs);
    let vote = HardState { term: Term(3), voted_for: None };
    let cut = Write::detached(Some(vote), Some(LogIndex(2)), vec![command_entry(2, 3, 10)]);
    log.append(&[cut]).unwrap();
    log.sync().unwrap();
    for entries in [entries_after(after, 30), Vec::new(), vec![command_entry(1, 2, 900)]] {
        let refusal = log.rewrite(&entries).unwrap_err();
        assert_matches!(refusal, WalError::Refused { .. });
    }
    log.append(&[Write::detached(None, None, vec![command_entry(3, 3, 10)])]).unwrap();
    log.close().unwrap();
    // The damage is still there.
    let OpenedLog { restored, report, .. } = reopen(&disk);
    let damage = report.damage.unwrap().to_string();
    assert!(damage.contains(&damaged), "{damage}");
    assert_eq!(restored.lost, LogPosition::new(Term(3), LogIndex(3)));
}

#[test]
fn segment_repair_rejects_mismatched_entries() {
    let (disk, mut log) = log_with_entries(60);
    let entries = |last| (1..=last).map(|index| command_entry(index, 2, 900)).collect::<Vec<_>>();
    for wrong in [Vec::new(), entries(59), entries(60).split_off(7), {
        let mut entries = entries(60);
        entries[3].payload = Payload::Membership(members(&[1, 2]));
        entries
    }] {
        let outcome = log.rewrite(&wrong);
        assert_matches!(outcome, Err(WalError::Refused { .. }));
    }
    append(&mut log, 2, 61..=62);
    log.rewrite(&entries(62)).unwrap();
    assert_eq!(restore_after_power_cut(&disk).entries, entries(62));
}

/// If a rewriting could not remove old segments, an inspection skips them, and the next start
/// removes them.
#[test]
fn segments_left_over_by_repair_are_removed_at_startup() {
    let (disk, mut log) = log_with_entries(30);
    let before = segment_names(&disk);
    assert_eq!(inspector(&disk).segments().unwrap().superseded(), &[] as &[String]);
    corrupt_file(&disk, &before[1]);
    let Repair::Entries { after } = scrub_until_damage(&mut log) else { panic!("it is needed") };
    disk.add_fault(FaultRule::new(Fault::Error).on(&[Operation::Remove]).always());
    assert!(log.rewrite(&entries_after(after, 30)).is_err());
    drop(log);
    disk.restart();
    let inspector = inspector(&disk);
    let found = inspector.segments().unwrap();
    let mut replaced = found.superseded().to_vec();
    replaced.sort_unstable();
    let kept: Vec<String> = found.map(|content| content.unwrap().summary.name).collect();
    assert_eq!(replaced, before[1..], "{kept:?}");
    assert_eq!((kept.len(), &kept[0]), (2, &before[0]));
    let inspection = inspector.inspect().unwrap();
    assert_eq!(inspection.damages, []);
    for file in &inspection.files {
        let is_replaced = replaced.contains(&file.name);
        assert_eq!(matches!(file.kind, FileKind::Superseded), is_replaced, "{file:?}");
        assert_eq!(file.action == RecoveryAction::Removed, is_replaced, "{file:?}");
    }
    let OpenedLog { restored, .. } = open(&disk).unwrap();
    assert_eq!(restored.entries, entries_after(LogIndex(0), 30));
    assert!(segment_names(&disk).iter().all(|name| !replaced.contains(name)));
}

/// The rewriting begins after a compaction, and has more than one batch.
#[test]
fn segment_repair_skips_compacted_entries() {
    let disk = SimDisk::new(1);
    let config = configure(wal_tests::config(), |it| it.batch_bytes = 3000);
    let open = || Log::open(Arc::new(disk.for_this_boot()), &config).unwrap();
    let mut log = open().log;
    persist_vote(&mut log, 2);
    append(&mut log, 2, 1..=30);
    log.snapshots().create(log_base(CLUSTER, 10)).unwrap().finish().unwrap();
    log.compact(&log_base(CLUSTER, 10)).unwrap();
    persist_vote(&mut log, 3);
    log.rewrite(&entries_after(LogIndex(10), 30)).unwrap();
    assert_eq!(segment_names(&disk).len(), 1);
    // Each entry has more than 900 bytes, so four fill a batch.
    let written = inspector(&disk).segments().unwrap().next().unwrap().unwrap().summary;
    assert_eq!((written.batches, written.damage), (20 / 4, None));
    assert_eq!(written.entries, Some((LogIndex(11), LogIndex(30))));
    // The segment replaces all others, and its header has the last vote.
    assert_eq!((written.first_id, written.previous, written.hard_state), (1, None, vote(3)));
    append(&mut log, 2, 31..=31);
    disk.crash();
    let OpenedLog { restored, report, .. } = open();
    assert_eq!((restored.hard_state, restored.base), (vote(3), log_base(CLUSTER, 10)));
    assert_eq!(restored.entries, entries_after(LogIndex(10), 31));
    assert_eq!(report.damage, None);
}

/// The newest snapshot is damaged, so the node starts from the previous one, with the log since
/// then.
#[test]
fn segment_repair_keeps_entries_after_older_snapshot() {
    let (disk, mut log) = log_with_entries(90);
    take_snapshot(&log, 10);
    take_snapshot(&log, 50);
    log.compact(&log_base(CLUSTER, 50)).unwrap();
    log.close().unwrap();
    disk.restart();
    corrupt_file(&disk, &newest_snapshot(&disk));
    let OpenedLog { mut log, restored, .. } = open(&disk).unwrap();
    assert_eq!(restored.snapshot, Some(snapshot(10)));
    assert!(restored.base.position.index <= LogIndex(10));
    // This segment has some of the entries between the two snapshots.
    let first = segment_names(&disk)[0].clone();
    corrupt_file(&disk, &first);
    let Repair::Entries { after } = scrub_until_damage(&mut log) else {
        panic!("{first} is needed")
    };
    assert!(after <= LogIndex(10), "{after}");
    let wanted: Vec<_> = restored.entries.iter().filter(|it| it.index > after).cloned().collect();
    log.rewrite(&wanted).unwrap();
    let again = restore_after_power_cut(&disk);
    assert_eq!((again.lost, again.snapshot), (LogPosition::ZERO, restored.snapshot));
    assert_eq!(again.entries.last(), restored.entries.last());
    assert!(again.base.position.index <= LogIndex(10));
}

/// No snapshot replaces the compacted entries, because the newest one is damaged.
#[test]
fn corrupt_snapshot_does_not_allow_dropping_entries() {
    let (disk, mut log) = log_with_entries(90);
    take_snapshot(&log, 10);
    take_snapshot(&log, 50);
    log.compact(&log_base(CLUSTER, 50)).unwrap();
    corrupt_file(&disk, &newest_snapshot(&disk));
    while log.snapshots().held().len() == 2 {
        scrub_until_damage(&mut log);
    }
    // Only one copy of a header is damaged, so nothing is lost yet.
    assert!(disk.corrupt(&segment_names(&disk)[0], &Corruption::FlipBit { at: 100, bit: 1 }));
    let found = scrub_until_damage(&mut log);
    assert_eq!(found, Repair::Snapshot, "that is what has to come first");
    let entries: Vec<_> = (51..=90).map(|index| command_entry(index, 2, 900)).collect();
    drop(log.rewrite(&entries));
    let restored = restore_after_power_cut(&disk);
    assert_eq!(restored.lost, LogPosition::ZERO);
    assert_eq!(
        restored.entries.last().map(Entry::position),
        Some(LogPosition::new(Term(2), LogIndex(90)))
    );
}
