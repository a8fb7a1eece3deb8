//! Tests the exact report of opening a damaged directory, and what is done about the damage.

use std::sync::Arc;

use raft_core::{DiskEpoch, Entry, LogIndex, LogPosition, Payload, Restored, Term, Write};
use raft_wal::inspect::Inspection;
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Corruption, Fault, SimDisk};
use raft_wal::{Damage as Found, OpenError, RecoveryReport, Repair};
use wal_tests::history::{
    HEADERS, append, corrupt_file, entries_after, log_with_entries, persist_vote, reopen,
    scrub_until_damage, segment_names, take_snapshot, vote,
};
use wal_tests::snapshots::{CLUSTER, log_base};
use wal_tests::workload::inspector;
use wal_tests::{command_entry, config, configure, members, open};

/// A closed log of this many entries, and its segments.
fn closed_log(entries: u64) -> (SimDisk, Vec<String>) {
    let (disk, log) = log_with_entries(entries);
    log.close().unwrap();
    disk.restart();
    let names = segment_names(&disk);
    (disk, names)
}

/// The report for a directory with these segments, all of the usual length.
fn expected_report(segments: &[String], entries: u64) -> RecoveryReport {
    let mut report = RecoveryReport::default();
    report.segments = segments.len() as u64;
    report.bytes = report.segments * config().segment_bytes;
    report.entries = entries;
    report
}

fn log_position(term: u64, index: u64) -> LogPosition {
    LogPosition::new(Term(term), LogIndex(index))
}

fn inspect(disk: &SimDisk) -> Inspection {
    inspector(disk).inspect().unwrap()
}

fn flip_bit(disk: &SimDisk, name: &str, at: u64) {
    assert!(disk.corrupt(name, &Corruption::FlipBit { at, bit: 1 }), "{name} at {at}");
}

#[test]
fn recovery_report_of_intact_log_has_correct_sizes() {
    let (disk, names) = closed_log(30);
    assert_eq!(names.len(), 10);
    let looking = inspector(&disk);
    let summaries = looking.segments().unwrap().map(|it| it.unwrap().summary);
    for (summary, id) in summaries.zip(1..) {
        assert_eq!((summary.id, summary.first_id), (id, id), "it stands for itself only");
    }
    assert_eq!(open(&disk).unwrap().report, expected_report(&names, 30));
    let names = segment_names(&disk);
    let looking = inspector(&disk);
    let copy = looking.segments().unwrap().last().unwrap().unwrap().summary;
    assert_eq!((copy.name.as_str(), copy.id, copy.first_id), (names[9].as_str(), 11, 10));
}

#[test]
fn damaged_header_copy_is_counted_but_harmless() {
    let (disk, names) = closed_log(30);
    flip_bit(&disk, &names[0], 100);
    flip_bit(&disk, &names[3], 4096 + 7);
    assert_eq!(inspect(&disk).damages, []);
    let mut expected = expected_report(&names, 30);
    expected.header_copies_damaged = 2;
    assert_eq!(open(&disk).unwrap().report, expected);
}

/// Each damage is reported once, whether the segment itself or the next one shows it.
#[test]
fn each_corruption_is_reported_once() {
    let (disk, names) = closed_log(30);
    flip_bit(&disk, &names[2], HEADERS + 700);
    assert!(disk.delete(&names[6]));
    let damages = inspect(&disk).damages;
    let places: Vec<(&str, u64)> = damages.iter().map(|it| (it.file.as_str(), it.offset)).collect();
    assert_eq!(places, [(names[2].as_str(), HEADERS), (&names[7], 0)], "{damages:#?}");
    assert_eq!(damages[1].what, "the segment before it is missing");
}

/// A newer snapshot is damaged, and an older one is not of this log: both are renamed.
#[test]
fn unrelated_snapshots_are_counted_and_quarantined() {
    let (disk, log) = log_with_entries(30);
    let mut foreign = log_base(CLUSTER, 10);
    foreign.position.term = Term(1);
    log.snapshots().create(foreign).unwrap().finish().unwrap();
    take_snapshot(&log, 20);
    log.close().unwrap();
    disk.restart();
    let snapshots = |ending: &str| {
        [(1, 10), (2, 20)].map(|(term, index)| format!("snapshot-{term:020}-{index:020}{ending}"))
    };
    corrupt_file(&disk, &snapshots("")[1]);
    let mut expected = expected_report(&segment_names(&disk), 30);
    expected.snapshots_damaged = 2;
    let OpenedLog { log, restored, report, .. } = open(&disk).unwrap();
    assert_eq!(report, expected);
    assert_eq!((restored.snapshot, restored.entries), (None, entries_after(LogIndex(0), 30)));
    assert_eq!(log.snapshots().held(), []);
    let mut names = disk.names();
    names.retain(|name| name.starts_with("snapshot-"));
    assert_eq!(names, snapshots(".broken"));
}

/// A snapshot with another term has the index at which the log begins. Nobody knows whether it
/// replaces the missing part, so the entries of the log are lost, and recorded as lost.
#[test]
fn snapshot_with_wrong_term_cannot_replace_missing_segment() {
    let (disk, mut log) = log_with_entries(3);
    let mut term = 2;
    while segment_names(&disk).len() < 2 {
        term += 1;
        persist_vote(&mut log, term);
    }
    let mut other = log_base(CLUSTER, 3);
    other.position.term = Term(3);
    let snapshot = log.snapshots().create(other.clone()).unwrap().finish().unwrap();
    log.close().unwrap();
    disk.restart();
    let names = segment_names(&disk);
    assert!(disk.delete(&names[0]));
    let OpenedLog { restored, report, .. } = open(&disk).unwrap();
    let expected = Restored {
        hard_state: vote(term),
        disk_epoch: DiskEpoch(1),
        lost: log_position(2, 3),
        base: other,
        entries: Vec::new(),
        snapshot: Some(snapshot),
    };
    assert_eq!(restored, expected);
    let mut told = self::expected_report(&names[1..], 0);
    told.degraded = true;
    told.damage = Some(Found {
        file: names[1].clone(),
        offset: 0,
        what: "the segments before it are missing, and no whole snapshot stands for them"
            .to_owned(),
    });
    assert_eq!(report, told);
}

/// If a node is the only voter, no other node has its entries. The members of the last segment, and
/// a change of members in it, decide that, whether the damage comes before the change or after it.
#[test]
fn sole_voter_check_uses_latest_membership() {
    let cases = [(&[1][..], &[1, 2, 3][..], false), (&[1, 2, 3], &[1], true)];
    // The first batches are the mark of the start, the vote and the change of members.
    let damages = [(1, 0), (3, 1)];
    for ((before, after, alone), (batch, left)) in
        cases.into_iter().flat_map(|case| damages.map(|damage| (case, damage)))
    {
        let disk = SimDisk::new(1);
        let config = configure(config(), |it| it.membership = members(before));
        let open = || Log::open(Arc::new(disk.for_this_boot()), &config);
        let mut log = open().unwrap().log;
        persist_vote(&mut log, 2);
        let change =
            Entry { payload: Payload::Membership(members(after)), ..command_entry(1, 2, 0) };
        log.append(&[Write::detached(None, None, vec![change])]).unwrap();
        append(&mut log, 2, 2..=2);
        log.close().unwrap();
        disk.restart();
        flip_bit(&disk, &segment_names(&disk)[0], HEADERS + batch * 512 + 200);
        match open() {
            Ok(OpenedLog { restored, report, .. }) => {
                assert!(!alone && report.degraded);
                assert_eq!((restored.entries.len(), restored.lost), (left, log_position(2, 2)));
            }
            Err(OpenError::Corrupt { what, advice, .. }) => {
                assert!(alone && advice.contains("--accept-data-loss"), "{what}: {advice}");
            }
            Err(other) => panic!("{other}"),
        }
    }
}

/// A log whose last segment was prepared and named, but the previous one is not sealed yet.
fn log_crashed_during_segment_roll() -> (SimDisk, Vec<String>) {
    for place in 0..20 {
        let (disk, mut log) = log_with_entries(6);
        take_snapshot(&log, 5);
        let before = segment_names(&disk).len();
        disk.inject(Fault::Error, place);
        let outcome = log.append(&[Write::detached(None, None, vec![command_entry(7, 2, 900)])]);
        disk.restart();
        let looking = inspector(&disk);
        let last: Vec<_> = looking.segments().unwrap().map(|it| it.unwrap().summary).collect();
        let [.., previous, last] = last.as_slice() else { continue };
        if outcome.is_err()
            && segment_names(&disk).len() > before
            && previous.successor.is_none()
            && last.untouched
        {
            assert_eq!(last.base, log_position(2, 6));
            let names = segment_names(&disk);
            return (disk, names);
        }
    }
    panic!("it is never so");
}

/// The seal may not be durable, so both segments are written again, as one.
#[test]
fn interrupted_segment_roll_is_merged_on_recovery() {
    let (disk, names) = log_crashed_during_segment_roll();
    let count = names.len();
    let OpenedLog { mut log, restored, report, .. } = open(&disk).unwrap();
    assert_eq!(report, self::expected_report(&names, 6));
    assert_eq!(restored.entries, entries_after(LogIndex(0), 6));
    let after = segment_names(&disk);
    assert_eq!(after[..count - 2], names[..count - 2]);
    assert_eq!(after.len(), count - 1);
    let looking = inspector(&disk);
    let copy = looking.segments().unwrap().last().unwrap().unwrap().summary;
    assert_eq!((copy.first_id, copy.id), (count as u64 - 1, count as u64 + 1));
    append(&mut log, 2, 7..=20);
    log.close().unwrap();
    let OpenedLog { restored, report, .. } = reopen(&disk);
    assert_eq!(report.damage, None);
    assert_eq!(restored.entries, entries_after(LogIndex(0), 20));
}

/// The same without any earlier segment, because a snapshot replaces those.
#[test]
fn log_recovers_from_snapshot_and_empty_segment() {
    let (disk, mut names) = log_crashed_during_segment_roll();
    let (fork, last) = (disk.fork(1), names.pop().unwrap());
    let log = open(&fork).unwrap().log;
    let newest = take_snapshot(&log, 6);
    drop(log);
    let name = format!("snapshot-{:020}-{:020}", 2, 6);
    disk.put(&name, fork.read(&name).unwrap());
    names.iter().for_each(|name| assert!(disk.delete(name)));
    let OpenedLog { mut log, restored, report, .. } = open(&disk).unwrap();
    assert_eq!(report, self::expected_report(&[last], 0));
    assert_eq!((restored.base, restored.snapshot), (log_base(CLUSTER, 6), Some(newest)));
    assert_eq!((restored.lost, restored.hard_state), (LogPosition::ZERO, vote(2)));
    append(&mut log, 2, 7..=20);
    let restored = reopen(&disk).restored;
    assert_eq!(restored.entries, entries_after(LogIndex(6), 20));
}

/// A snapshot replaces the damaged segment. The intact segments after it certainly belong to the
/// log. So each can be removed when it is not needed, and a repair can begin with any of them.
#[test]
fn corruption_below_snapshot_keeps_later_segments() {
    let damaged = || {
        let (disk, log) = log_with_entries(30);
        take_snapshot(&log, 8);
        log.close().unwrap();
        disk.restart();
        let names = segment_names(&disk);
        flip_bit(&disk, &names[1], HEADERS + 700);
        let opened = open(&disk).unwrap();
        assert_eq!(opened.report, expected_report(&names, 24));
        assert_eq!(opened.restored.entries, entries_after(LogIndex(6), 30));
        assert_eq!(segment_names(&disk)[..7], names[2..9]);
        (disk, opened.log)
    };
    // Damage one of the last two.
    for place in [6, 5] {
        let (disk, mut log) = damaged();
        corrupt_file(&disk, &segment_names(&disk)[place]);
        let Repair::Entries { after } = scrub_until_damage(&mut log) else { panic!("{place}") };
        assert_eq!(after, LogIndex(6 + 3 * place as u64));
        log.rewrite(&entries_after(after, 30)).unwrap();
        assert_eq!(reopen(&disk).restored.entries, entries_after(LogIndex(6), 30));
    }
    let (disk, mut log) = damaged();
    // Both snapshots end in the last segment.
    [28, 29].iter().for_each(|&index| drop(take_snapshot(&log, index)));
    log.compact(&log_base(CLUSTER, 29)).unwrap();
    assert_eq!(segment_names(&disk).len(), 1);
}
