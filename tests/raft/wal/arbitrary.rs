//! Tests recovery of arbitrary directories: files of any name and content, most of them derived
//! from a real log, with valid checksums around invalid fields.
//!
//! The fuzz target `recovery` in `tests/fuzz` reads its input in the same way, and coverage guides
//! it.

use std::assert_matches;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use allocation_counter::measure;
use raft_wal::OpenError;
use raft_wal::sim::{Corruption, SimDisk};
use test_size::{quick_or_full, run_seeds};
use wal_tests::Random;
use wal_tests::arbitrary::forge::{Identity, Segment, Snapshot};
use wal_tests::arbitrary::interpreter::{BASES, build_directory};
use wal_tests::arbitrary::verdict::{Verdict, check_open_result, file_contents, open};

/// The most memory that opening takes for each byte in the files of the directory.
const MEMORY_PER_BYTE: u64 = 8;
/// The most memory besides: for a segment to write, and for buffers.
const MEMORY_BESIDES: u64 = 1 << 20;

fn check_generated_directory(input: &[u8]) -> Verdict {
    let directory = build_directory(input);
    let before = file_contents(&directory.disk);
    let bytes: u64 = before.values().map(|content| content.len() as u64).sum();
    let mut outcome = None;
    // Catch a panic, so that the measuring ends properly.
    let try_open = || catch_unwind(AssertUnwindSafe(|| open(&directory.disk, &directory.config)));
    let memory = measure(|| outcome = Some(try_open()));
    let outcome = outcome.unwrap().unwrap_or_else(|panic| resume_unwind(panic));
    let limit = MEMORY_PER_BYTE * bytes + MEMORY_BESIDES;
    assert!(memory.bytes_max <= limit, "{memory:?} for {bytes} bytes of files");
    let verdict = check_open_result(&directory, outcome);
    if verdict == Verdict::Refused {
        let changed = |(name, content)| before.get(name) != Some(content);
        let after = file_contents(&directory.disk);
        let changed: Vec<_> = after.iter().filter(|file| changed(*file)).map(|it| it.0).collect();
        assert!(after.keys().eq(before.keys()) && changed.is_empty(), "refused, and {changed:?}");
    }
    verdict
}

fn random_input(random: &mut Random, bytes: u64) -> Vec<u8> {
    (0..bytes).map(|_| random.next() as u8).collect()
}

#[test]
fn arbitrary_directory_either_opens_or_stays_untouched() {
    run_seeds(quick_or_full(24, 2_000), |seed| {
        let mut random = Random(seed);
        let bytes = 2 + random.below(88);
        check_generated_directory(&random_input(&mut random, bytes));
    });
}

/// Without this variety the test above would prove little.
#[test]
#[ignore = "slow: left to the gate"]
fn generated_directories_cover_all_recovery_outcomes() {
    let mut random = Random(1);
    let mut verdicts = BTreeMap::new();
    for _ in 0..600 {
        let length = random.below(40);
        let input = random_input(&mut random, length);
        *verdicts.entry(check_generated_directory(&input)).or_insert(0) += 1;
    }
    assert!(verdicts.len() == 3 && verdicts.values().all(|count| *count > 60), "{verdicts:?}");
}

/// Otherwise no forged file would pass the checksums.
#[test]
fn independent_codec_round_trips_wal_files() {
    let (mut segments, mut snapshots) = (0, 0);
    let whole = |name: &String| !name.ends_with(".broken") && !name.ends_with(".tmp");
    for disk in BASES.iter() {
        for name in disk.names().into_iter().filter(whole) {
            let content = disk.read(&name).unwrap();
            let again = if name == "IDENTITY" {
                Identity::parse(&content).unwrap().encode()
            } else if name.starts_with("segment-") {
                segments += 1;
                Segment::parse(&content).unwrap().encode()
            } else {
                snapshots += 1;
                Snapshot::parse(&content).unwrap().encode()
            };
            assert!(again == content, "{name}");
        }
    }
    assert!(segments > 20 && snapshots > 5, "{segments}, {snapshots}");
}

/// Checks that this directory is refused and not changed.
fn assert_rejected(disk: &SimDisk, what: &str) {
    let before = file_contents(disk);
    let error =
        open(disk, &wal_tests::config()).err().unwrap_or_else(|| panic!("{what} was opened"));
    assert!(error.is_safety_refusal(), "{what}: {error}");
    assert!(file_contents(disk) == before, "{what}: it was changed");
}

/// A log whose beginning was replaced by a snapshot.
fn disk_with_snapshots() -> SimDisk {
    let has_snapshot = |disk: &&SimDisk| disk.names().iter().any(|it| it.starts_with("snapshot-"));
    BASES.iter().find(has_snapshot).unwrap().fork(1)
}

/// Marks the directory as one whose log was never opened completely.
fn mark_never_opened(disk: &SimDisk) {
    let mut identity = Identity::parse(&disk.read("IDENTITY").unwrap()).unwrap();
    identity.copies.iter_mut().for_each(|copy| copy.override_at(40, &[1]));
    disk.put("IDENTITY", identity.encode());
}

#[test]
fn failed_open_does_not_repair_identity_file() {
    let disk = SimDisk::new(1);
    wal_tests::open(&disk).unwrap();
    mark_never_opened(&disk);
    disk.corrupt("IDENTITY", &Corruption::FlipBit { at: 5000, bit: 1 });
    disk.put("segment-something", vec![1]);
    assert_rejected(&disk, "a stray segment");
    disk.delete("segment-something");
    let segment = disk.names().into_iter().find(|name| name.starts_with("segment-")).unwrap();
    disk.put(&segment, vec![1; 20_000]);
    assert_rejected(&disk, "nothing but a damaged segment");
}

#[test]
fn directory_with_only_snapshots_is_rejected() {
    let disk = disk_with_snapshots();
    let segments = disk.names().into_iter().filter(|name| name.starts_with("segment-"));
    segments.for_each(|name| assert!(disk.delete(&name)));
    assert_rejected(&disk, "an established directory");
    mark_never_opened(&disk);
    assert_rejected(&disk, "one that is named, but not more");
    disk.delete("IDENTITY");
    assert_rejected(&disk, "one without a name");
}

/// Segments are numbered one by one from 1, so these numbers are impossible; and the next segment
/// needs a number.
#[test]
fn out_of_range_segment_ids_are_rejected() {
    for id in [0, u64::MAX, u64::MAX - 1, 1 << 63] {
        let disk = SimDisk::new(1);
        wal_tests::open(&disk).unwrap();
        let stray = disk.fork(1);
        stray.put(&format!("segment-{:020}-{id:020}", 0), vec![0; 100]);
        assert_rejected(&stray, &format!("a stray segment {id}"));
        let name = disk.names().into_iter().find(|name| name.starts_with("segment-")).unwrap();
        let mut segment = Segment::parse(&disk.read(&name).unwrap()).unwrap();
        segment.header.override_at(48, &id.to_le_bytes());
        disk.delete(&name);
        disk.put(&format!("segment-{:020}-{id:020}", 0), segment.encode());
        assert_rejected(&disk, &format!("segment {id}"));
    }
}

/// An error names another version, whichever copy has it. Two valid copies that differ are refused.
#[test]
fn unknown_version_or_conflicting_copies_are_rejected() {
    let disk = disk_with_snapshots();
    let (first, second) = ([true, false], [false, true]);
    for [one, two] in [first, second, [true, true]] {
        let identity = |at: usize, lie: &[u8]| {
            let disk = disk.fork(1);
            let mut identity = Identity::parse(&disk.read("IDENTITY").unwrap()).unwrap();
            for (copy, _) in identity.copies.iter_mut().zip([one, two]).filter(|(_, lies)| *lies) {
                copy.override_at(at, lie);
            }
            disk.put("IDENTITY", identity.encode());
            disk
        };
        let other = identity(8, &[7]);
        assert_rejected(&other, "another version");
        let error = open(&other, &wal_tests::config()).err().unwrap();
        assert_matches!(error, OpenError::UnsupportedVersion { found: 7, .. });
        if one != two {
            assert_rejected(&identity(16, &[7, 7]), "two directory ids");
        }
        // An unknown stage counts as damage.
        let outcome = open(&identity(40, &[9]), &wal_tests::config());
        assert_eq!(outcome.is_ok(), one != two);
    }
    let mut names = disk.names();
    names.retain(|name| name.starts_with("segment-"));
    for name in names {
        let mut segment = Segment::parse(&disk.read(&name).unwrap()).unwrap();
        segment.header.override_at(8, &[7]);
        let bytes = segment.encode();
        for damaged in [false, true] {
            let copy = disk.fork(1);
            copy.put(&name, bytes.clone());
            // This holds even if only the second copy of the header has the version.
            copy.corrupt(
                &name,
                &Corruption::Garbage { at: 0, bytes: u64::from(damaged) * 64, seed: 1 },
            );
            let error = open(&copy, &wal_tests::config()).err().unwrap();
            assert_matches!(error, OpenError::UnsupportedVersion { found: 7, .. });
        }
    }
    let name = disk.names().into_iter().find(|name| name.starts_with("snapshot-")).unwrap();
    let mut snapshot = Snapshot::parse(&disk.read(&name).unwrap()).unwrap();
    snapshot.header.override_at(8, &[7]);
    disk.put(&name, snapshot.encode());
    let report = open(&disk, &wal_tests::config()).map(|opened| opened.report);
    assert!(report.is_err() || report.unwrap().snapshots_damaged == 1);
}

/// An intact snapshot may be neither in the log nor replace it, because a newer one is damaged. It
/// must not replace the log at the next start either, when the damaged one is gone.
#[test]
fn skipped_snapshot_stays_unused_after_restart() {
    let disk = disk_with_snapshots();
    let name = disk.names().into_iter().find(|name| name.starts_with("snapshot-")).unwrap();
    let mut snapshot = Snapshot::parse(&disk.read(&name).unwrap()).unwrap();
    let (term, _) = snapshot.position();
    snapshot.footer.override_at(16, &5000_u64.to_le_bytes());
    disk.put(&format!("snapshot-{term:020}-{:020}", 5000), snapshot.encode());
    disk.put(&format!("snapshot-{term:020}-{:020}", 6000), vec![0; 100]);
    let opened = open(&disk, &wal_tests::config()).unwrap();
    assert_eq!(opened.report.snapshots_damaged, 2, "one is no snapshot, one is not of this log");
    let first = opened.restored;
    assert!(first.base.position.index.0 < 5000);
    disk.crash();
    assert_eq!(open(&disk, &wal_tests::config()).unwrap().restored, first);
}

/// A batch has its outcome twice, and its records must agree with it.
#[test]
fn batch_header_contradicting_records_is_rejected() {
    let disk = BASES[3].fork(1);
    let name = disk.names().into_iter().rfind(|name| name.starts_with("segment-")).unwrap();
    let mut segment = Segment::parse(&disk.read(&name).unwrap()).unwrap();
    let last = segment.batches.iter_mut().rfind(|batch| !batch.records.is_empty()).unwrap();
    last.header.override_at(56, &77_u64.to_le_bytes());
    disk.put(&name, segment.encode());
    assert_rejected(&disk, "another term than the records say");
}

/// The header of a segment has the vote and the last entry of the log before it.
#[test]
fn header_contradicting_previous_segment_is_corruption() {
    const VOTED_FOR: usize = 88;
    const BASE_TERM: usize = 104;
    const BASE_TIMESTAMP: usize = 112;
    let (disk, log) = wal_tests::history::log_with_entries(30);
    log.close().unwrap();
    disk.restart();
    let names = wal_tests::history::segment_names(&disk);
    let content = |name: &String| Segment::parse(&disk.read(name).unwrap()).unwrap();
    for lie in [None, Some((VOTED_FOR, 3)), Some((BASE_TERM, 1)), Some((BASE_TIMESTAMP, 1_u64))] {
        let mut segments: Vec<Segment> = names.iter().map(content).collect();
        if let Some((at, value)) = lie {
            segments[2].header.override_at(at, &value.to_le_bytes());
        }
        wal_tests::arbitrary::forge::relink_segments(&mut segments);
        let copy = disk.fork(1);
        for (name, segment) in names.iter().zip(&segments) {
            copy.put(name, segment.encode());
        }
        let opened = open(&copy, &wal_tests::config()).unwrap();
        let lost = opened.restored.lost.index.0 > 0;
        assert_eq!(
            (opened.report.damage.is_some(), lost),
            (lie.is_some(), lie.is_some()),
            "{lie:?}"
        );
    }
}

/// Tests impossible segment numbers with valid checksums.
#[test]
fn segment_header_with_impossible_ids_is_corruption() {
    const FIRST_ID: usize = 56;
    const PREVIOUS_ID: usize = 64;
    let (disk, log) = wal_tests::history::log_with_entries(30);
    log.close().unwrap();
    disk.restart();
    let name = &wal_tests::history::segment_names(&disk)[2];
    let id: u64 = name[name.len() - 20..].parse().unwrap();
    // The number 0, a number after its own, and a previous segment that is not before it.
    for (at, value) in [(FIRST_ID, 0), (FIRST_ID, id + 1), (PREVIOUS_ID, id)] {
        let mut segment = Segment::parse(&disk.read(name).unwrap()).unwrap();
        segment.header.override_at(at, &value.to_le_bytes());
        let copy = disk.fork(1);
        copy.put(name, segment.encode());
        let inspector = wal_tests::workload::inspector(&copy);
        let mut found = inspector.segments().unwrap().map(|content| content.unwrap().summary);
        let found = found.find(|summary| summary.name == *name).unwrap();
        assert_eq!((found.header_copies, found.damage.is_some()), (0, true), "{at}: {value}");
    }
}

/// A seal is written when everything before it is durable, so it is alone in its batch.
#[test]
fn end_of_segment_record_in_mixed_batch_is_corruption() {
    let (disk, log) = wal_tests::history::log_with_entries(30);
    log.close().unwrap();
    disk.restart();
    let name = &wal_tests::history::segment_names(&disk)[0];
    let content = disk.read(name).unwrap();
    for alone in [true, false] {
        let mut segment = Segment::parse(&content).unwrap();
        let seal = segment.batches.pop().unwrap();
        assert_eq!(seal.records.len(), 1);
        match segment.batches.last_mut() {
            Some(last) if !alone => last.records.extend(seal.records),
            _ => segment.batches.push(seal),
        }
        disk.put(name, segment.encode());
        let inspector = wal_tests::workload::inspector(&disk);
        let found = inspector.segments().unwrap().next().unwrap().unwrap().summary;
        assert_eq!((&found.name, found.successor.is_some()), (name, alone));
        let damage = found.damage.map(|damage| damage.what);
        let expected = (!alone).then(|| "a seal stands among other records".to_owned());
        assert_eq!(damage, expected);
    }
}

/// A record compacts the log up to its current base, but names other members there.
#[test]
fn repeated_compaction_record_is_noop() {
    check_generated_directory(&[
        248, 0, 50, 2, 44, 80, 0, 172, 2, 77, 184, 29, 0, 10, 90, 0, 0, 140, 50, 92, 0, 204, 0, 44,
        1, 0, 0, 104, 0, 0, 11, 0, 0, 55, 0, 0, 24, 0, 0, 10, 134, 0, 42, 201, 0,
    ]);
}

/// A record compacts the log up to an entry, but names other members there than the log has.
#[test]
fn compaction_record_does_not_change_membership() {
    check_generated_directory(&[
        50, 0, 198, 92, 0, 29, 1, 1, 0, 72, 234, 18, 101, 0, 92, 6, 0, 145, 2, 0, 0, 0, 0, 0, 0,
        93, 49, 30, 0, 0, 0, 0, 0, 0, 198, 106, 0, 185, 0, 0, 0, 0, 8, 0, 0, 92, 219, 0, 0, 133,
        12, 12, 212, 174, 131, 0, 94, 58, 0,
    ]);
}
