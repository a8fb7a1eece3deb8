//! A full disk on a copy-on-write file system, where the space that the log has reserved is
//! useless.

use raft_wal::sim::SimDisk;
use raft_wal::{Space, WalError};
use test_size::{quick_or_full, run_seeds};
use wal_tests::{LogModel, Random, model_from_restored, open, wait_until};

use crate::history::space::{FullDiskWal, entry_write};
use crate::tally::Tally;

/// Whether the operation succeeded. The only possible error is lack of space.
fn succeeded_unless_disk_full(outcome: &Result<(), WalError>) -> bool {
    assert!(outcome.as_ref().err().is_none_or(WalError::is_no_space), "{outcome:?}");
    outcome.is_ok()
}

/// The state that a start finds on this disk, which must not report damage.
fn recover_model(disk: &SimDisk) -> LogModel {
    disk.set_capacity(None);
    let opened = open(disk).unwrap();
    assert_eq!((opened.report.damage, opened.report.degraded), (None, false));
    model_from_restored(&opened.restored)
}

#[test]
fn write_on_full_disk_is_atomic() {
    let (seeds, kept, rolled) = (quick_or_full(2, 200), Tally::default(), Tally::default());
    run_seeds(seeds, |seed| {
        let mut random = Random(seed);
        let disk = SimDisk::new(seed);
        disk.copy_on_write();
        let mut log = open(&disk).unwrap().log;
        // All possible states: the last synced one, and those after each write since.
        let mut states = vec![LogModel::default()];
        for step in 0..80 {
            if random.one_in(4) {
                disk.set_capacity(random.one_in(2).then_some(0));
            }
            let last = states.last().unwrap();
            let write = last.random_write(&mut random);
            if succeeded_unless_disk_full(&log.append(std::slice::from_ref(&write))) {
                let mut next = last.clone();
                next.apply(&write);
                states.push(next);
            }
            let synced = match random.below(4) {
                0 => continue,
                1 => succeeded_unless_disk_full(&log.write_sync_marker()),
                _ => succeeded_unless_disk_full(&log.sync()),
            };
            if synced {
                states.drain(..states.len() - 1);
            }
            kept.add(!synced);
            if random.one_in(4) {
                let (cut, killed) = (disk.fork(step), disk.fork(step));
                cut.crash();
                killed.restart();
                for disk in [cut, killed] {
                    let found = recover_model(&disk);
                    assert!(states.contains(&found), "seed {seed}, step {step}");
                }
            }
        }
        disk.set_capacity(None);
        log.close().unwrap();
        rolled.add(disk.names().iter().filter(|name| name.starts_with("segment-")).count() as u64);
        assert!(recover_model(&disk) == *states.last().unwrap(), "seed {seed}");
    });
    kept.assert_above(5 * seeds);
    rolled.assert_above(2 * seeds);
}

#[test]
fn write_blocks_on_full_disk_until_space_is_freed() {
    let disk = SimDisk::new(1);
    disk.copy_on_write();
    let mut full = FullDiskWal::new(disk, 1);
    full.disk.set_capacity(Some(0));
    full.last += 1;
    full.wal.submit(entry_write(full.last));
    assert!(full.is_waiting_for_space());
    assert_eq!(full.wal.space(), Space::Low);
    full.disk.set_capacity(None);
    full.expect_durable();
    wait_until("there is room", || full.wal.space() != Space::Low);
    full.append();
    full.wal.close().unwrap();
}
