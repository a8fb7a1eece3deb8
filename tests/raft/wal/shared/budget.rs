//! The budget of a shared log leaves a group within its share alone.

use std::sync::Arc;

use raft_wal::SharedLog;
use raft_wal::sim::SimDisk;
use wal_tests::{config, wait_until};

use super::one_log::{Open, open_host};

const BUDGET: usize = 32 << 10;

/// The modest group has several times an equal part of the budget, which the idle ones leave to it.
#[test]
fn modest_group_beside_oversized_log_and_idle_groups_is_left_alone() {
    let disk = SimDisk::new(1);
    let (before, _) = Open::new(&open_host(&disk).unwrap(), 1, &config()).unwrap();
    for index in 1..=10 {
        before.append(index, BUDGET / 2);
        assert!(before.is_acknowledged());
    }
    drop(before);
    let log = SharedLog::open_on(Arc::new(disk.for_this_boot()), &config(), BUDGET as u64).unwrap();
    let open = |group| Open::new(&log, group, &config()).unwrap().0;
    let (modest, _idle) = (open(2), Vec::from_iter((3..16).map(open)));
    modest.append(1, BUDGET / 3);
    assert!(modest.is_acknowledged());
    let oversized = open(1);
    wait_until("the oversized log is held back", || oversized.wal.is_throttled());
    // The writer answers only after that check of the budget has ended.
    modest.append(2, 10);
    assert!(modest.is_acknowledged());
    assert_eq!((modest.wal.is_throttled(), modest.wal.trim_request()), (false, None));
}
