//! Interrupts every operation of a log and its snapshots: votes, entries, truncations, rolls,
//! snapshots taken and installed, compaction, rewriting.

use std::collections::BTreeMap;
use std::sync::Mutex;

use raft_wal::sim::{Fault, SimDisk};
use test_size::{has_default_seeds, quick_or_full, run_seeds, share};
use wal_tests::model::Model;
use wal_tests::{Random, open};

/// Runs one boot: opens the log, checks its state, and runs this many actions until it is done or
/// fails. Returns whether it succeeded.
fn run_until_failure(
    model: &mut Model,
    disk: &SimDisk,
    random: &mut Random,
    acts: usize,
    context: &str,
) -> bool {
    let mut log = match open(disk) {
        Ok(opened) => {
            assert_eq!(opened.report.damage, None, "{context}");
            model.check_recovered(&opened.restored, opened.log.snapshots(), context);
            opened.log
        }
        Err(error) => {
            assert!(error.is_disk_failure(), "{context}: {error}");
            return false;
        }
    };
    let segments = || disk.names().iter().filter(|name| name.starts_with("segment-")).count();
    (0..acts).all(|_| match (segments(), model.run_random_action(&mut log, random)) {
        (before, Ok(())) => {
            if segments() > before {
                model.count_action("roll");
            }
            if segments() < before {
                model.count_action("drop");
            }
            true
        }
        (_, Err(error)) => {
            assert!(!matches!(error, raft_wal::WalError::Refused { .. }), "{context}: {error}");
            false
        }
    }) && log.close().is_ok()
}

/// How often each action happened.
type ActionCounts = BTreeMap<&'static str, u64>;

/// Runs a script for each seed, and checks that the gate's scripts have every kind of action.
fn run_scripts(full_count: u64, run: impl Fn(u64) -> ActionCounts + Sync) {
    let done = Mutex::new(ActionCounts::new());
    run_seeds(quick_or_full(1, full_count), |seed| {
        for (what, count) in run(seed) {
            *done.lock().unwrap().entry(what).or_default() += count;
        }
    });
    if !test_size::is_full() || !has_default_seeds() {
        return;
    }
    let done = done.into_inner().unwrap();
    for what in [
        "vote", "append", "truncate", "roll", "cut", "install", "compact", "drop", "rewrite",
        "mark", "spare", "scrub",
    ] {
        assert!(done.get(what).is_some_and(|count| *count > 0), "{what} is not in {done:?}");
    }
}

/// Tests `fault` at every operation of a script of two boots, and checks the boots after it each
/// time. Returns the number of operations, and the actions of the script.
fn inject_at_every_operation(seed: u64, fault: Fault) -> (u64, ActionCounts) {
    for place in places() {
        let context = format!("seed {seed}, {fault:?} at operation {place}");
        let disk = SimDisk::new(seed ^ place << 32);
        let mut random = Random(seed);
        let mut model = Model::new();
        disk.inject(fault, place);
        let done = run_until_failure(&mut model, &disk, &mut random, 25, &context) && {
            disk.restart();
            disk.inject(fault, place.saturating_sub(disk.stats().operations));
            run_until_failure(&mut model, &disk, &mut random, 8, &context)
        };
        if done && disk.stats().operations <= place {
            return (place, model.done);
        }
        assert_eq!(disk.stats().syncs_after_failure, 0, "{context}");
        match fault {
            Fault::PowerCut => disk.crash(),
            // The process restarts; a later power cut loses data that only the cache has.
            _ => disk.restart(),
        }
        // The recovering boot is interrupted at a random operation, and the next one is not.
        disk.inject(Fault::PowerCut, random.below(60));
        run_until_failure(&mut model, &disk, &mut random, 5, &context);
        disk.crash();
        assert!(run_until_failure(&mut model, &disk, &mut random, 5, &context), "{context}");
        disk.crash();
        assert!(run_until_failure(&mut model, &disk, &mut random, 0, &context), "{context}");
    }
    unreachable!("a script ends")
}

/// Cuts the power at every operation of a script, with every subset of the unsynced changes, or
/// very many subsets if there are more. Returns the number of futures, the number of operations
/// with all subsets, and the actions of the script.
fn crash_with_every_unsynced_subset(seed: u64, subsets_max: usize) -> (usize, usize, ActionCounts) {
    let (mut futures, mut exhausted) = (0, 0);
    for place in places() {
        let disk = SimDisk::new(seed ^ place << 32);
        let mut random = Random(seed);
        let mut model = Model::new();
        disk.inject(Fault::PowerCut, place);
        let context = format!("seed {seed}, power cut at operation {place}");
        if run_until_failure(&mut model, &disk, &mut random, 14, &context) {
            return (futures, exhausted, model.done);
        }
        let cuts = disk.power_cuts(subsets_max, seed);
        exhausted += usize::from(cuts.is_exhaustive());
        for cut in cuts {
            let mut model = model.clone();
            let context = format!("{context}, with {:?} of {:?}", cut.survived, disk.unsynced());
            // Every start restores the same state.
            for _ in 0..2 {
                assert!(
                    run_until_failure(&mut model, &cut.disk, &mut random, 0, &context),
                    "{context}"
                );
                cut.disk.crash();
            }
            futures += 1;
        }
    }
    unreachable!("a script ends")
}

#[test]
fn acked_writes_survive_any_subset_of_unsynced_sectors() {
    run_scripts(4, |seed| {
        let (futures, exhausted, done) = crash_with_every_unsynced_subset(seed, share(128));
        let has_reached = futures > quick_or_full(10, 1000) && exhausted > share(30);
        assert!(has_reached || !has_default_seeds(), "{futures}, {exhausted}");
        done
    });
}

/// The operations to interrupt.
fn places() -> impl Iterator<Item = u64> {
    (0..).step_by(quick_or_full(11, 1))
}

#[test]
fn power_cuts_after_every_operation_lose_nothing_acknowledged() {
    run_scripts(12, |seed| {
        let (places, done) = inject_at_every_operation(seed, Fault::PowerCut);
        assert!(places > 30, "{places}");
        done
    });
}

#[test]
fn errors_at_every_operation_lose_nothing_acknowledged() {
    run_scripts(8, |seed| inject_at_every_operation(seed, Fault::Error).1);
}
