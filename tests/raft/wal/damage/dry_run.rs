//! An inspection changes nothing, and predicts what a start does.

use std::assert_matches;
use std::sync::Arc;

use proptest::prelude::*;
use raft_core::Entry;
use raft_wal::WalConfig;
use raft_wal::inspect::{FileKind, Inspection, RecoveryAction, RecoveryForecast, RecoveryOutcome};
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Corruption, Fault, SimDisk};
use test_size::{quick_or_full, run_seeds};
use wal_tests::history::{install_snapshot, log_with_entries, newest_snapshot, receive_snapshot};
use wal_tests::snapshots::snapshot;
use wal_tests::workload::{Workload, inspector};
use wal_tests::{Random, config, configure, open};

use crate::tally::Tally;

fn file_contents(disk: &SimDisk) -> Vec<(String, Option<Vec<u8>>)> {
    disk.names().into_iter().map(|name| (name.clone(), disk.read(&name))).collect()
}

/// The prediction, in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Prediction {
    Begin,
    Clean,
    Torn,
    Repaired,
    BehindSnapshot,
    Degraded,
    Refused,
    Unreadable,
}

impl Prediction {
    const ALL: usize = Self::Unreadable as usize + 1;

    fn from_recovery_outcome(start: &RecoveryOutcome) -> Self {
        match start {
            RecoveryOutcome::Create => Self::Begin,
            RecoveryOutcome::Refuse(error) if error.is_disk_failure() => Self::Unreadable,
            RecoveryOutcome::Refuse(_) => Self::Refused,
            RecoveryOutcome::Open(opening) if opening.report.degraded => Self::Degraded,
            RecoveryOutcome::Open(opening) if opening.begins_behind_snapshot => {
                Self::BehindSnapshot
            }
            RecoveryOutcome::Open(opening) if opening.report.damage.is_some() => Self::Repaired,
            RecoveryOutcome::Open(opening) if opening.report.torn_bytes > 0 => Self::Torn,
            RecoveryOutcome::Open(_) => Self::Clean,
            other => panic!("{other:?}"),
        }
    }
}

/// Inspects a directory, opens a copy of it, and compares the results.
fn check_dry_run_matches_recovery(disk: &SimDisk, config: &WalConfig, context: &str) -> Prediction {
    let before = file_contents(disk);
    let mut inspector = inspector(disk);
    if config.accept_data_loss {
        inspector = inspector.accepting_data_loss();
    }
    let inspection = inspector.inspect().unwrap();
    let fork = disk.fork(7);
    let opened = Log::open(Arc::new(fork.for_this_boot()), config);
    assert_eq!(file_contents(disk), before, "{context}: looking changed something");
    match (&inspection.start, opened) {
        (RecoveryOutcome::Refuse(foretold), Err(error)) => {
            assert_eq!(foretold.to_string(), error.to_string(), "{context}");
            assert!(!inspection.is_sound(), "{context}");
            for file in &inspection.files {
                let stays = fork.names().contains(&file.name);
                let foretold = if stays { RecoveryAction::Keep } else { RecoveryAction::Removed };
                assert_eq!(file.action, foretold, "{context}: {}", file.name);
            }
        }
        (RecoveryOutcome::Create, Ok(opened)) => assert!(opened.report.created, "{context}"),
        (RecoveryOutcome::Open(opening), Ok(opened)) => {
            assert_predicted_state(opening, &opened, context);
            let identity = inspection.identity.as_ref().unwrap();
            assert_eq!(identity.identity, opened.identity, "{context}");
            assert_predicted_files(&inspection, &fork.names(), context);
            if inspection.is_sound() {
                assert_eq!(opening.report.damage, None, "{context}");
                assert_eq!(opening.report.header_copies_damaged, 0, "{context}");
                assert_eq!(opening.report.snapshots_damaged, 0, "{context}");
                assert!(!opening.report.identity_repaired, "{context}");
            }
            if let Some(damage) = &opening.report.damage {
                assert!(inspection.damages.contains(damage), "{context}: {inspection:#?}");
            }
        }
        (foretold, opened) => {
            let opened = opened.map(|opened| opened.report);
            panic!("{context}: foretold {foretold:?}, but {opened:?}");
        }
    }
    Prediction::from_recovery_outcome(&inspection.start)
}

fn assert_predicted_state(opening: &RecoveryForecast, opened: &OpenedLog, context: &str) {
    let restored = &opened.restored;
    assert_eq!(opening.report, opened.report, "{context}");
    assert_eq!(opening.hard_state, restored.hard_state, "{context}");
    assert_eq!(opening.disk_epoch, restored.disk_epoch, "{context}");
    assert_eq!(opening.lost, restored.lost, "{context}");
    assert_eq!(opening.base, restored.base.position, "{context}");
    let last = restored.entries.last().map_or(restored.base.position, Entry::position);
    assert_eq!(opening.last, last, "{context}");
    assert_eq!(opening.snapshot, restored.snapshot, "{context}");
}

fn assert_predicted_files(inspection: &Inspection, after: &[String], context: &str) {
    let is_there = |name: &String| after.contains(name);
    let aside = |name: &str| format!("{name}.broken");
    for file in &inspection.files {
        let name = &file.name;
        let fine = match file.action {
            RecoveryAction::Keep => is_there(name),
            RecoveryAction::Rewrite => !is_there(name),
            RecoveryAction::Quarantined => !is_there(name) && is_there(&aside(name)),
            // Another file may get its name.
            RecoveryAction::Removed => {
                !is_there(name) || inspection.files.iter().any(|other| aside(&other.name) == *name)
            }
            other => panic!("{other:?}"),
        };
        assert!(fine, "{context}: {file:?} was not to be expected: {after:?}");
    }
    // The log continues in one segment, with the valid part of one old segment.
    let again =
        inspection.files.iter().filter(|file| file.action == RecoveryAction::Rewrite).count();
    let RecoveryOutcome::Open(opening) = &inspection.start else { panic!("{context}: opened") };
    let report = &opening.report;
    let anew = report.created || opening.begins_behind_snapshot;
    let goes_on = again == 1 || again == 0 && report.damage.is_some();
    assert!(if anew { again == 0 } else { goes_on }, "{context}: {again}");
    let news = |name: &&String| !inspection.files.iter().any(|file| file.name == **name);
    let news: Vec<_> = after.iter().filter(news).filter(|it| !it.ends_with(".broken")).collect();
    assert!(news.len() == 1 && news[0].starts_with("segment-"), "{context}: {news:?}");
}

/// Damages a directory, or adds a snapshot from its future, as if its log had not got that far yet.
fn damage_randomly(disk: &SimDisk, future: &SimDisk, random: &mut Random) -> String {
    let names = disk.names();
    if names.is_empty() {
        return "nothing".to_owned();
    }
    let name = &names[random.below(names.len() as u64) as usize];
    let other = &names[random.below(names.len() as u64) as usize];
    match random.below(12) {
        0 => {
            disk.delete(name);
            format!("without {name}")
        }
        1 => {
            disk.rename_at_rest(name, other);
            format!("{name} renamed to {other}")
        }
        2 => {
            disk.duplicate(name, other);
            format!("{name} copied to {other}")
        }
        3 => {
            let free = format!("segment-{:020}-{:020}", 3, random.below(30));
            disk.duplicate(name, &free);
            format!("{name} copied to {free}")
        }
        4 => {
            disk.duplicate(name, &format!("{name}.broken"));
            disk.put("spare-3.tmp", vec![1; 100]);
            format!("an older {name}.broken")
        }
        5 => {
            let snapshots = future.names().into_iter().filter(|it| it.starts_with("snapshot-"));
            let Some(newest) = snapshots.max_by_key(|name| name[name.len() - 20..].to_owned())
            else {
                return "nothing".to_owned();
            };
            disk.put(&newest, future.read(&newest).unwrap());
            format!("{newest} of the future")
        }
        6 if name.starts_with("segment-") => {
            // If there is a mark, this loses nothing.
            let mut content = disk.read(name).unwrap();
            let Some(last) = content.iter_mut().rfind(|byte| **byte != 0) else {
                return "nothing".to_owned();
            };
            *last ^= 1;
            disk.put(name, content);
            format!("{name}: the last byte that is used")
        }
        7 if random.one_in(3) => {
            // Single unreadable sectors are normal damage; so many mean that the disk fails.
            let sectors = disk.read(name).map_or(0, |content| content.len().div_ceil(512) as u64);
            for sector in 0..sectors {
                disk.corrupt(name, &Corruption::Unreadable { sector });
            }
            format!("nothing of {name} can be read")
        }
        _ => {
            let bytes = disk.read(name).map_or(0, |content| content.len() as u64);
            let damage = Corruption::random(bytes, random.next());
            disk.corrupt(name, &damage);
            format!("{name}: {damage:?}")
        }
    }
}

#[test]
fn inspection_predicts_recovery() {
    let foretold: [Tally; Prediction::ALL] = Default::default();
    run_seeds(quick_or_full(2, 80), |seed| {
        let (closed, alone) = (seed % 3 != 0, seed % 5 == 0);
        let boot = Workload { seed, acts: 5 + seed as usize % 11, closed, alone };
        let (disk, future) = boot.build_disk_and_later_state();
        foretold[check_dry_run_matches_recovery(&disk, &boot.config(), &format!("seed {seed}"))
            as usize]
            .add(true);
        let mut random = Random(seed);
        for case in 0..40 {
            let harmed = disk.fork(case);
            let harm: Vec<_> = (0..=random.below(3))
                .map(|_| damage_randomly(&harmed, &future, &mut random))
                .collect();
            let accept_data_loss = random.one_in(4);
            let config = configure(boot.config(), |it| it.accept_data_loss = accept_data_loss);
            let context = format!("seed {seed}, case {case}: {harm:?}");
            foretold[check_dry_run_matches_recovery(&harmed, &config, &context) as usize].add(true);
        }
    });
    // Only the loss of everything makes a directory new; the next test covers that.
    if test_size::is_full() {
        foretold[1..].iter().for_each(|count| count.assert_above(9));
    }
}

#[test]
fn inspection_predicts_empty_and_new_directories() {
    let disk = SimDisk::new(1);
    let inspection = inspector(&disk).inspect().unwrap();
    assert_matches!(inspection.start, RecoveryOutcome::Create);
    assert!(inspection.identity.is_none() && inspection.files.is_empty());
    assert!(disk.names().is_empty(), "nothing was created");
    disk.put("notes", b"hello".to_vec());
    disk.put("spare-1.tmp", vec![0; 9]);
    assert_eq!(
        check_dry_run_matches_recovery(&disk, &config(), "files of others"),
        Prediction::Begin
    );
    let inspection = inspector(&disk).inspect().unwrap();
    let [notes, preallocated] = &inspection.files[..] else { panic!("{inspection:?}") };
    assert_matches!((&notes.kind, notes.action), (FileKind::Foreign, RecoveryAction::Keep));
    assert_matches!(
        (&preallocated.kind, preallocated.action),
        (FileKind::Temporary, RecoveryAction::Removed)
    );

    // The very first start was interrupted.
    let disk = SimDisk::new(1);
    disk.inject(Fault::PowerCut, 4);
    assert!(open(&disk).is_err());
    disk.restart();
    assert!(disk.names().contains(&"IDENTITY".to_owned()));
    assert_eq!(
        check_dry_run_matches_recovery(&disk, &config(), "a first start cut short"),
        Prediction::Clean
    );
    let RecoveryOutcome::Open(opening) = inspector(&disk).inspect().unwrap().start else {
        panic!()
    };
    assert!(opening.report.created);
}

/// After the first start the log continues in its new segment, although that has no data yet.
#[test]
fn recovery_from_newer_snapshot_happens_only_once() {
    let (disk, log) = log_with_entries(9);
    log.close().unwrap();
    let future = disk.fork(1);
    let mut log = open(&future).unwrap().log;
    receive_snapshot(log.snapshots(), &snapshot(50));
    install_snapshot(&mut log, &snapshot(50));
    let newest = newest_snapshot(&future);
    disk.put(&newest, future.read(&newest).unwrap());
    disk.restart();
    for expected in [Prediction::BehindSnapshot, Prediction::Clean, Prediction::Clean] {
        assert_eq!(check_dry_run_matches_recovery(&disk, &config(), "behind a snapshot"), expected);
        let RecoveryOutcome::Open(opening) = inspector(&disk).inspect().unwrap().start else {
            panic!()
        };
        let at = snapshot(50).base.position;
        assert_eq!((opening.base, opening.last), (at, at));
        open(&disk).unwrap().log.close().unwrap();
        disk.restart();
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(300)))]

    #[test]
    fn inspection_predicts_recovery_of_arbitrary_files(
        files in prop::collection::vec(
            ((0..3_u64, 0..4_u64), prop::collection::vec(any::<u8>(), 0..9000)), 0..4),
        snapshot in prop::option::of(prop::collection::vec(any::<u8>(), 0..2000)),
        identity in any::<bool>(),
    ) {
        let disk = SimDisk::new(0);
        if identity {
            open(&disk).unwrap().log.close().unwrap();
            disk.restart();
        }
        for ((base, id), bytes) in files {
            disk.put(&format!("segment-{base:020}-{id:020}"), bytes);
        }
        if let Some(bytes) = snapshot {
            disk.put(&format!("snapshot-{:020}-{:020}", 1, 2), bytes);
        }
        check_dry_run_matches_recovery(&disk, &config(), "arbitrary files");
        for content in inspector(&disk).segments().unwrap() {
            content.unwrap().into_records().for_each(drop);
        }
        inspector(&disk).snapshots().unwrap();
    }
}
