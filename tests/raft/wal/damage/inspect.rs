//! Tests the results of an inspection.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::{
    Entry, HardState, LogIndex, LogPosition, Membership, Payload, Term, Timestamp, Write,
};
use raft_wal::inspect::{FileKind, Inspector, Record, RecoveryAction, RecoveryOutcome};
use raft_wal::sim::{Corruption, SimDisk};
use raft_wal::{FORMAT_VERSION, OpenError};
use test_size::{quick_or_full, run_seeds};
use wal_tests::workload::{Workload, inspector};
use wal_tests::{
    LogModel, Random, command_entry, config, configure, members, model_from_restored, node, open,
};

#[test]
fn inspection_lists_identity_segments_and_snapshots() {
    let boot = Workload { seed: 3, acts: 30, closed: true, alone: false };
    let disk = boot.build_disk();
    let inspection = inspector(&disk).inspect().unwrap();
    assert!(inspection.is_sound() && inspection.damages.is_empty(), "{inspection:#?}");
    let identity = inspection.identity.unwrap();
    assert_eq!(inspector(&disk).identity().unwrap().as_ref(), Some(&identity));
    assert_eq!((identity.identity.cluster.as_str(), identity.identity.node), ("tests", node(1)));
    assert!(identity.is_initialized && identity.intact);
    assert_eq!(identity.format_version, FORMAT_VERSION);
    let segment = |kind: &FileKind| match kind {
        FileKind::Segment(segment) => Some(segment.clone()),
        _ => None,
    };
    let mut segments: Vec<_> =
        inspection.files.iter().filter_map(|file| segment(&file.kind)).collect();
    segments.sort_by_key(|segment| segment.id);
    assert!(segments.len() >= 2, "{segments:#?}");
    for pair in segments.windows(2) {
        assert_eq!(pair[1].previous, Some(pair[0].id));
        assert_eq!(pair[1].base, pair[0].last);
        assert!((pair[1].first_id..=pair[1].id).contains(&pair[0].successor.unwrap()));
    }
    let last = segments.last().unwrap();
    assert_eq!(last.successor, None);
    for file in &inspection.files {
        let fate =
            if file.name == last.name { RecoveryAction::Rewrite } else { RecoveryAction::Keep };
        assert_eq!(file.action, fate, "{}", file.name);
    }
    let snapshot = |kind: &FileKind| match kind {
        FileKind::Snapshot(snapshot) => Some(snapshot.clone().unwrap()),
        _ => None,
    };
    let snapshots: Vec<_> =
        inspection.files.iter().filter_map(|file| snapshot(&file.kind)).collect();
    assert_eq!(snapshots.len(), 2);
    let described = inspector(&disk).snapshots().unwrap();
    let newest = described[0].content.as_ref().unwrap();
    assert!(snapshots.contains(newest));
    let RecoveryOutcome::Open(opening) = inspection.start else { panic!() };
    assert_eq!(opening.snapshot.as_ref(), Some(newest));
    assert!(inspection.members.is_some());
}

#[test]
fn inspection_locates_corruption() {
    let boot = Workload { seed: 5, acts: 12, closed: true, alone: true };
    let disk = boot.build_disk();
    let names = disk.names();
    let first = names.iter().find(|name| name.starts_with("segment-")).unwrap();
    let content = disk.read(first).unwrap();

    let mut changed = content.clone();
    changed[100] ^= 1;
    disk.put(first, changed);
    let segment = inspector(&disk).segments().unwrap().next().unwrap().unwrap().summary;
    assert_eq!((segment.header_copies, &segment.damage), (1, &None));
    assert!(!inspector(&disk).inspect().unwrap().is_sound());

    let mut changed = content.clone();
    changed[2 * 4096 + 512 + 400] ^= 1;
    disk.put(first, changed);
    let inspection = inspector(&disk).inspect().unwrap();
    let damage = &inspection.damages[0];
    assert_eq!((&damage.file, damage.offset), (first, 2 * 4096 + 512), "{damage}");
    let RecoveryOutcome::Refuse(error) = inspection.start else { panic!("it is the only voter") };
    assert!(error.to_string().contains("--accept-data-loss"), "{error}");
    let accepted = inspector(&disk).accepting_data_loss().inspect().unwrap();
    let RecoveryOutcome::Open(opening) = accepted.start else { panic!() };
    assert_eq!(opening.last, LogPosition::ZERO);
    assert_eq!(accepted.members, Some(members(&[1])), "as the segments say");

    disk.put(first, content);
    disk.put("segment-of-\u{1b}[31mnothing", vec![]);
    let inspection = inspector(&disk).inspect().unwrap();
    assert_matches!(inspection.start, RecoveryOutcome::Refuse(OpenError::Corrupt { .. }));
    assert!(inspection.damages.iter().any(|damage| damage.what.contains("no segment has such")));
    // The inspection still reports all other files.
    assert_eq!(inspection.identity.unwrap().identity.node, node(1));
    let whole = inspection.files.iter().filter(|file| matches!(file.kind, FileKind::Segment(_)));
    assert_eq!(whole.count(), names.iter().filter(|it| it.starts_with("segment-")).count());
}

#[test]
fn unreadable_file_does_not_hide_other_files() {
    let disk = Workload { seed: 3, acts: 30, closed: true, alone: false }.build_disk();
    let segments: Vec<_> =
        disk.names().into_iter().filter(|name| name.starts_with("segment-")).collect();
    // These are too many sectors for a single bad place.
    for sector in 0..20 {
        assert!(disk.corrupt(&segments[0], &Corruption::Unreadable { sector }));
    }
    let inspection = inspector(&disk).inspect().unwrap();
    assert_matches!(&inspection.start, RecoveryOutcome::Refuse(error) if error.is_disk_failure());
    for name in &segments {
        let file = inspection.files.iter().find(|file| file.name == *name).unwrap();
        match &file.kind {
            FileKind::Unreadable(what) => assert!(name == &segments[0] && what.contains(name)),
            FileKind::Segment(segment) => assert_eq!(segment.damage, None),
            other => panic!("{other:?}"),
        }
    }
}

/// One copy of the identity is enough. Without both, the owner of the directory is unknown.
#[test]
fn identity_file_survives_one_corrupt_copy() {
    let disk = Workload { seed: 5, acts: 12, closed: true, alone: true }.build_disk();
    for (at, whole) in [(100, true), (4096 + 100, false)] {
        assert!(disk.corrupt("IDENTITY", &Corruption::FlipBit { at, bit: 0 }));
        let inspection = inspector(&disk).inspect().unwrap();
        let file = inspection.files.iter().find(|file| file.name == "IDENTITY").unwrap();
        let FileKind::Identity(Err(what)) = &file.kind else { panic!("{file:?}") };
        let expected = Vec::from_iter((!whole).then_some(("IDENTITY", 0, what.as_str())));
        let damages = inspection.damages.iter();
        let damages: Vec<_> =
            damages.map(|it| (it.file.as_str(), it.offset, it.what.as_str())).collect();
        assert_eq!(damages, expected);
        assert!(!inspection.is_sound());
        assert_eq!(inspection.identity.map(|it| it.intact), whole.then_some(false));
        assert_eq!(inspector(&disk).identity().is_ok(), whole);
    }
    assert!(disk.delete("IDENTITY"));
    assert!(inspector(&disk).identity().is_err(), "there are segments");
    assert_eq!(inspector(&SimDisk::new(1)).identity().unwrap(), None);
}

/// The last change of members counts, even if no segment header has it yet.
#[test]
fn inspection_reports_latest_membership() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    let vote = HardState { term: Term(3), voted_for: Some(node(1)) };
    let change = |index: u64, ids: &[u64]| Entry {
        index: LogIndex(index),
        term: Term(3),
        timestamp: Timestamp(index),
        payload: Payload::Membership(members(ids)),
    };
    let told = || inspector(&disk).inspect().unwrap().members;
    log.append(&[Write::detached(Some(vote), None, vec![change(1, &[1, 2])])]).unwrap();
    log.sync().unwrap();
    assert_eq!(told(), Some(members(&[1, 2])));
    log.append(&[Write::detached(None, None, vec![change(2, &[2, 3, 4])])]).unwrap();
    log.close().unwrap();
    assert_eq!(told(), Some(members(&[2, 3, 4])));
}

/// Damage at the offset of a record is reported for that record.
#[test]
fn reported_record_offsets_match_file() {
    let disk = Workload { seed: 5, acts: 12, closed: true, alone: true }.build_disk();
    let content = inspector(&disk).segments().unwrap().next().unwrap().unwrap();
    let name = content.summary.name.clone();
    let mut offset_before = 0;
    for located in content.into_records() {
        assert!(located.offset > offset_before, "{located:?}");
        offset_before = located.offset;
        let harm = |at: u64, bit: u8| {
            let disk = disk.fork(1);
            assert!(disk.corrupt(&name, &Corruption::FlipBit { at, bit }));
            let summary = inspector(&disk).segments().unwrap().next().unwrap().unwrap().summary;
            summary.damage.unwrap().what
        };
        // The first byte of the record, and the last one of its header, which is part of a
        // checksum.
        for at in [located.offset, located.offset + 47] {
            let what = harm(at, 3);
            assert!(what.contains("a record's header does not match its checksum"), "{what}");
        }
        if let Record::Entry(Entry { index, term, .. }) = located.record {
            let what = harm(located.offset + 48, 3);
            assert!(
                what.contains(&format!("the payload of the record of {index}@{term}")),
                "{what}"
            );
        }
    }
    assert!(offset_before > 0);
}

/// The records lead to the same state that a start restores.
#[test]
fn inspected_records_replay_to_restored_state() {
    run_seeds(quick_or_full(3, 20), |seed| {
        let disk = SimDisk::new(seed);
        let mut random = Random(seed);
        let mut twin = LogModel::default();
        let mut log = open(&disk).unwrap().log;
        for _ in 0..40 {
            let write = twin.random_write(&mut random);
            twin.apply(&write);
            log.append(&[write]).unwrap();
            log.sync().unwrap();
        }
        log.close().unwrap();
        disk.restart();
        let mut told = LogModel::default();
        let mut last_offset = (0, 0);
        for content in inspector(&disk).segments().unwrap() {
            let content = content.unwrap();
            let (id, records) = (content.summary.id, content.summary.records);
            let mut count = 0;
            for located in content.into_records() {
                assert!((id, located.offset) > last_offset, "seed {seed}: {located:?}");
                last_offset = (id, located.offset);
                count += 1;
                match located.record {
                    Record::HardState(state) => told.hard_state = state,
                    Record::Truncate(from) => told.entries.retain(|entry| entry.index < from),
                    Record::Entry(entry) => told.entries.push(entry),
                    other => panic!("seed {seed}: {other:?}"),
                }
            }
            assert_eq!(count, records, "seed {seed}");
        }
        assert_eq!(told, model_from_restored(&open(&disk).unwrap().restored), "seed {seed}");
        assert_eq!(told, twin, "seed {seed}");
    });
}

#[test]
fn records_display_in_compact_notation() {
    let entry = Entry {
        index: LogIndex(5),
        term: Term(3),
        timestamp: Timestamp(0),
        payload: Payload::Command(bytes::Bytes::from_static(b"hi\n")),
    };
    let mut base = raft_core::LogBase::initial(members(&[1, 2]));
    base.position = LogPosition::new(Term(2), LogIndex(8));
    let vote = HardState { term: Term(3), voted_for: Some(node(1)) };
    for (record, told) in [
        (Record::HardState(vote), "term=3 vote=n1"),
        (Record::HardState(HardState { voted_for: None, ..vote }), "term=3 vote=none"),
        (Record::Truncate(LogIndex(5)), "truncate_from=5"),
        (Record::Entry(entry), "5@3=hi\\n"),
        (Record::Reset(base.clone()), "snapshot=8@2 members={n1 n2}"),
        (Record::Compacted(base), "compacted=8@2"),
        (Record::Seal(7), "sealed next=7"),
    ] {
        assert_eq!(record.to_string(), told);
    }
}

#[test]
fn progress_callback_counts_every_byte_read() {
    let disk = Workload { seed: 3, acts: 30, closed: true, alone: false }.build_disk();
    let read = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&read);
    let watched = inspector(&disk).with_progress(move |bytes| {
        counter.fetch_add(bytes, Ordering::Relaxed);
    });
    let announced = watched.bytes().unwrap();
    watched.inspect().unwrap();
    let read = read.load(Ordering::Relaxed);
    assert!(announced > 0 && read >= announced && read < 2 * announced, "{read} of {announced}");
}

#[test]
fn inspection_never_interferes_with_running_node() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("n1");
    let missing = Inspector::open(&dir).err().unwrap();
    assert!(missing.is_disk_failure(), "{missing}");
    assert!(!dir.exists(), "looking creates nothing");
    let config = configure(config(), |it| it.dir = dir.clone());
    let wal = raft_wal::Wal::open(config.clone(), |_| {}).unwrap().wal;
    let in_use = Inspector::open(&dir).err().unwrap();
    assert_matches!(in_use, OpenError::Locked { .. });
    wal.close().unwrap();

    let list = || {
        let files = std::fs::read_dir(&dir).unwrap().map(|file| file.unwrap());
        let mut files: Vec<_> = files
            .map(|file| (file.file_name(), file.metadata().unwrap().modified().unwrap()))
            .collect();
        files.sort();
        files
    };
    let before = list();
    let inspector = Inspector::open(&dir).unwrap();
    let inspection = inspector.inspect().unwrap();
    assert!(inspection.is_sound());
    assert_eq!(inspection.members, Some(Membership::clone(&config.membership)));
    assert_eq!(list(), before, "nothing was created, removed or changed");
    // A start writes the end of the log again, but the inspector continues with the old files.
    let wal = raft_wal::Wal::open(config.clone(), |_| {}).unwrap().wal;
    wal.submit(Write::detached(None, None, vec![command_entry(1, 0, 100)]));
    wal.close().unwrap();
    assert_ne!(list(), before);
    let same = inspector.inspect().unwrap();
    assert!(same.is_sound());
    assert_eq!(format!("{:?}", same.files), format!("{:?}", inspection.files));
    // A copy has no lock, and the inspection creates none.
    std::fs::remove_file(dir.join("LOCK")).unwrap();
    assert!(Inspector::open(&dir).unwrap().inspect().unwrap().is_sound());
    assert!(!dir.join("LOCK").exists());
    // If `LOCK` is not a file, it does not show whether another process is running.
    std::fs::create_dir(dir.join("LOCK")).unwrap();
    let error = Inspector::open(&dir).err().unwrap();
    assert!(error.is_disk_failure(), "{error}");
}

/// Without the identity, either copy of a segment header identifies the directory.
#[test]
fn segments_are_listed_without_identity_file() {
    let disk = Workload { seed: 3, acts: 30, closed: true, alone: false }.build_disk();
    assert!(disk.delete("IDENTITY"));
    for copies in [2, 1] {
        let inspector = inspector(&disk);
        let segments = inspector.segments().unwrap();
        let segments: Vec<_> = segments.map(|content| content.unwrap().summary).collect();
        assert!(segments.len() >= 2, "{segments:#?}");
        for segment in &segments {
            assert_eq!((segment.header_copies, &segment.damage), (copies, &None), "{segment:#?}");
            assert!(disk.corrupt(&segment.name, &Corruption::FlipBit { at: 100, bit: 0 }));
        }
    }
}
