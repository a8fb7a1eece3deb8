//! Power cuts and failing disks at every single operation: the log has every acknowledged write,
//! only submitted writes, and keeps them.

use std::sync::Arc;

use raft_core::Write;
use raft_wal::WalConfig;
use raft_wal::internal::{Log, PreallocationJob};
use raft_wal::sim::{Fault, SimDisk};
use test_size::{has_default_seeds, is_full, quick_or_full, run_seeds};
use wal_tests::{LogModel, Random, config, configure, model_from_restored, open};

use crate::tally::Tally;

/// How a log makes its segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Preallocations {
    Zeros,
    Allocated,
    AllocationRefused,
}

const PREALLOCATIONS: [Preallocations; 3] =
    [Preallocations::Zeros, Preallocations::Allocated, Preallocations::AllocationRefused];

/// The writes of a node, and how many were acknowledged.
struct Run {
    config: WalConfig,
    /// The log after each number of writes, from zero.
    twins: Vec<LogModel>,
    /// The number of acknowledged writes, over all boots.
    acknowledged: usize,
}

impl Run {
    fn new(preallocations: Preallocations) -> Self {
        let long_batch_bytes = if preallocations == Preallocations::Zeros { u64::MAX } else { 0 };
        let config = configure(config(), |it| it.long_batch_bytes = long_batch_bytes);
        Self { config, twins: vec![LogModel::default()], acknowledged: 0 }
    }

    /// One boot: opens the log, checks what it remembers, and writes until it is done or fails.
    /// Returns whether it got through.
    fn run_until_failure(
        &mut self,
        disk: &SimDisk,
        random: &mut Random,
        batches: usize,
        context: &str,
    ) -> bool {
        let mut log = match Log::open(Arc::new(disk.for_this_boot()), &self.config) {
            Ok(opened) => {
                self.check_recovered(&model_from_restored(&opened.restored), context);
                opened.log
            }
            Err(error) => {
                assert!(error.is_disk_failure(), "{context}: {error}");
                return false;
            }
        };
        for _ in 0..batches {
            // Usually one batch for each sync, sometimes several.
            for _ in 0..1 + random.below(5) / 4 {
                let writes: Vec<Write> = (0..1 + random.below(3))
                    .map(|_| {
                        let mut twin = self.twins.last().unwrap().clone();
                        let write = twin.random_write(random);
                        twin.apply(&write);
                        self.twins.push(twin);
                        write
                    })
                    .collect();
                if log.append(&writes).is_err() {
                    return false;
                }
            }
            if random.one_in(3) {
                match log.preallocation_wanted().map(PreallocationJob::run) {
                    Some(Ok(preallocated)) => log.offer_preallocated(preallocated),
                    Some(Err(_)) => log.on_preallocation_failure(),
                    None => {}
                }
            }
            if log.sync().is_err() {
                return false;
            }
            self.acknowledged = self.twins.len() - 1;
        }
        log.close().is_ok()
    }

    /// Checks that the recovered log is one that was submitted, with every acknowledged write. From
    /// here on it counts as acknowledged, because the node has told others what it remembers.
    fn check_recovered(&mut self, recovered: &LogModel, context: &str) {
        let known = self.twins[self.acknowledged..].iter().position(|twin| twin == recovered);
        let Some(beyond) = known else {
            panic!(
                "{context}: recovered {} entries, {:?}; acknowledged {} of {} writes",
                recovered.entries.len(),
                recovered.hard_state,
                self.acknowledged,
                self.twins.len() - 1
            );
        };
        self.acknowledged += beyond;
        self.twins.truncate(self.acknowledged + 1);
    }
}

/// Tests `fault` at every operation of a script of two boots, and checks the boots after it each
/// time. Returns the number of operations.
fn inject_at_every_operation(seed: u64, fault: Fault, allocated_files_torn: &Tally) -> u64 {
    let preallocations = PREALLOCATIONS[seed as usize % PREALLOCATIONS.len()];
    for place in (0..).step_by(quick_or_full(7, 1)) {
        let context = format!("seed {seed}, {preallocations:?}, {fault:?} at operation {place}");
        let disk = SimDisk::new(seed ^ place << 32);
        let mut random = Random(seed);
        let mut run = Run::new(preallocations);
        if preallocations == Preallocations::AllocationRefused {
            disk.refuse_allocation();
        }
        disk.inject(fault, place);
        let done = run.run_until_failure(&disk, &mut random, 9, &context) && {
            disk.restart();
            disk.inject(fault, place.saturating_sub(disk.stats().operations));
            run.run_until_failure(&disk, &mut random, 4, &context)
        };
        if done && disk.stats().operations <= place {
            // A script can end before it needs a second segment.
            let is_allocated = disk.stats().allocations > 0;
            assert!(!is_allocated || preallocations == Preallocations::Allocated, "{context}");
            assert!(
                is_allocated || preallocations != Preallocations::Allocated || !has_default_seeds(),
                "{context}"
            );
            return place;
        }
        assert_eq!(disk.stats().syncs_after_failure, 0, "{context}");
        match fault {
            Fault::PowerCut => disk.crash(),
            // The process restarts; a later power cut loses data that only the cache has.
            _ => disk.restart(),
        }
        // The recovering boot is interrupted at a random operation, and the next one is not.
        disk.inject(Fault::PowerCut, random.below(40));
        run.run_until_failure(&disk, &mut random, 2, &context);
        disk.crash();
        assert!(run.run_until_failure(&disk, &mut random, 2, &context), "{context}");
        disk.crash();
        assert!(run.run_until_failure(&disk, &mut random, 0, &context), "{context}");
        allocated_files_torn.add(disk.stats().allocated_files_torn);
    }
    unreachable!("a script ends")
}

fn run_scripts(full_count: u64, fault: Fault) {
    let allocated_files_torn = Tally::default();
    run_seeds(quick_or_full(PREALLOCATIONS.len() as u64, full_count), |seed| {
        let places = inject_at_every_operation(seed, fault, &allocated_files_torn);
        assert!(places > 30, "{places}");
    });
    if is_full() {
        allocated_files_torn.assert_above(full_count);
    }
}

#[test]
fn power_cuts_after_every_operation_lose_nothing_acknowledged() {
    run_scripts(60, Fault::PowerCut);
}

#[test]
fn errors_at_every_operation_lose_nothing_acknowledged() {
    run_scripts(40, Fault::Error);
}

/// After a failed sync the system still shows data that it could not write. If recovery trusts that
/// data without writing it again, the next power cut loses it.
#[test]
fn recovery_rewrites_cached_data_after_failed_sync() {
    run_seeds(quick_or_full(8, 50), |seed| {
        let disk = SimDisk::new(seed);
        let mut random = Random(seed);
        let mut log = open(&disk).unwrap().log;
        let mut twin = LogModel::default();
        let write = twin.random_write(&mut random);
        twin.apply(&write);
        log.append(&[write]).unwrap();
        disk.inject(Fault::Error, 0);
        assert!(log.sync().is_err(), "seed {seed}");
        assert!(log.sync().is_err(), "seed {seed}");
        assert_eq!(disk.stats().syncs_after_failure, 0);
        disk.restart();
        let opened = open(&disk).unwrap();
        assert_eq!(model_from_restored(&opened.restored), twin, "seed {seed}");
        disk.crash();
        assert_eq!(model_from_restored(&open(&disk).unwrap().restored), twin, "seed {seed}");
    });
}

/// If any subset of a write's sectors arrived, recovery drops the whole write, without an error.
#[test]
fn torn_batches_are_dropped_whole() {
    let (cuts, torn) = (quick_or_full(24, 400), Tally::default());
    run_seeds(cuts, |seed| {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk).unwrap().log;
        let first = wal_tests::command_entry(1, 1, 3000);
        log.append(&[Write::detached(None, None, vec![first.clone()])]).unwrap();
        log.sync().unwrap();
        let second = wal_tests::command_entry(2, 1, 5000);
        log.append(&[Write::detached(None, None, vec![second.clone()])]).unwrap();
        disk.crash();
        let opened = open(&disk).unwrap();
        let kept = opened.restored.entries;
        assert!(kept == [first.clone()] || kept == [first, second], "seed {seed}");
        torn.add(opened.report.torn_bytes > 0);
    });
    torn.assert_above(cuts / 4);
}

/// The report has the length of a torn write, in whole sectors.
#[test]
fn torn_bytes_are_reported_in_whole_sectors() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    log.append(&[Write::detached(None, None, vec![wal_tests::command_entry(1, 1, 3000)])]).unwrap();
    log.sync().unwrap();
    log.append(&[Write::detached(None, None, vec![wal_tests::command_entry(2, 1, 1800)])]).unwrap();
    drop(log);
    let sectors = disk.unsynced().len();
    assert!(sectors >= 3, "{sectors}");
    for kept in 0..sectors {
        let cut = disk.after_power_cut(1, |item| item < kept);
        let opened = open(&cut).unwrap();
        assert_eq!(opened.restored.entries.len(), 1);
        assert_eq!(opened.report.torn_bytes, 512 * kept as u64);
    }
}
