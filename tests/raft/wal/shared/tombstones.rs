//! What deleted groups cost a shared log.

use raft_core::{DirectoryId, GroupId};
use raft_wal::SharedLog;
use raft_wal::sim::SimDisk;
use wal_tests::{config, configure};

use super::one_log::{Open, open_host};

/// The bounds in the guide, for each deleted group.
const HEAP_BYTES_MAX: u64 = 1 << 10;
const DISK_BYTES_MAX: u64 = 5 << 10;

fn assert_cost_of_deleting(groups: u64) {
    let (disk, dir) = (SimDisk::new(1), tempfile::tempdir().unwrap());
    let named = configure(config(), |it| {
        it.membership = it.membership.named(DirectoryId::new(u128::MAX), []);
        it.dir = dir.path().to_owned();
    });
    let log = open_host(&disk).unwrap();
    let mut disk_peak_bytes = 0;
    for group in 1..=groups {
        let (open, _) = Open::new(&log, group, &named).unwrap();
        open.append(1, 10);
        open.wal.close().unwrap();
        // The writer may look at the closed group for another moment.
        wal_tests::wait_until("the group is free", || log.claim(GroupId(group)).is_ok());
        log.claim(GroupId(group)).unwrap().delete().unwrap();
        disk_peak_bytes = disk_peak_bytes.max(disk.used_bytes() / groups);
    }
    // Another thread writes each longer preallocated segment before the shorter one is removed.
    wal_tests::wait_until("replaced files are gone", || {
        disk.used_bytes() / groups <= DISK_BYTES_MAX
    });
    drop(log);
    disk_peak_bytes = disk_peak_bytes.max(disk.used_bytes() / groups);
    // Real files, because a simulated disk is on the heap.
    for name in disk.names() {
        std::fs::write(dir.path().join(&name), disk.read(&name).unwrap()).unwrap();
    }
    let mut log = None;
    let heap =
        allocation_counter::measure(|| log = Some(SharedLog::open(&named, u64::MAX).unwrap()));
    let (open, _) = Open::new(&log.unwrap(), 0, &named).unwrap();
    // The segment and both preallocated segments reach that length.
    let disk_bytes = 3 * open.wal.segment_bytes() / groups;
    let heap_bytes = heap.bytes_current.unsigned_abs() / groups;
    let heap_peak_bytes = heap.bytes_max / groups;
    println!("each of {groups}: disk {disk_bytes}, at its peak {disk_peak_bytes}");
    println!("each of {groups}: heap {heap_bytes}, in a start {heap_peak_bytes}");
    assert!(disk_bytes <= DISK_BYTES_MAX && heap_bytes <= HEAP_BYTES_MAX);
    assert!(disk_peak_bytes <= 2 * DISK_BYTES_MAX && heap_peak_bytes <= 2 * HEAP_BYTES_MAX);
}

/// The worst case: the length of segments has just grown by a quarter.
#[test]
#[ignore = "slow: left to the gate"]
fn deleted_group_costs_at_most_what_guide_states() {
    assert_cost_of_deleting(910);
}

#[test]
#[ignore = "slow: left to the gate"]
fn hundred_thousand_deleted_groups_cost_at_most_what_guide_states() {
    assert_cost_of_deleting(100_000);
}
