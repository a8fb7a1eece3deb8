//! Tests of what a simulated disk shares and drops. It is not visible from outside, but campaigns
//! rely on it.

use std::sync::Arc;

use super::{Disk, SimDisk};
use crate::format::SECTOR_BYTES;

/// Whether two disks share the memory of this file.
fn shares_memory(disk: &SimDisk, other: &SimDisk, name: &str) -> bool {
    let (state, others) = (disk.lock_state(), other.lock_state());
    let file = state.names[name];
    Arc::ptr_eq(&state.files[&file], &others.files[&file])
}

/// Forks and power cuts take no memory for files without unsynced changes.
#[test]
fn forked_disks_share_memory_of_unchanged_files() {
    let disk = SimDisk::new(1);
    for name in ["settled", "synced", "written"] {
        disk.put(name, vec![1; 2 * SECTOR_BYTES]);
    }
    for (name, synced) in [("synced", true), ("written", false)] {
        let file = disk.open(name).unwrap();
        file.write_at(&[2; SECTOR_BYTES], 0).unwrap();
        if synced {
            file.sync().unwrap();
        }
    }
    let fork = disk.fork(1);
    assert!(["settled", "synced", "written"].iter().all(|name| shares_memory(&disk, &fork, name)));
    fork.drop_caches();
    fork.crash();
    let cut = disk.after_power_cut(1, |_| true);
    for other in [fork, cut] {
        assert!(shares_memory(&disk, &other, "settled") && shares_memory(&disk, &other, "synced"));
        assert!(!shares_memory(&disk, &other, "written"));
    }
}

/// A file exists as long as it is open, or a power cut could restore its name.
#[test]
fn unreachable_files_are_garbage_collected() {
    let disk = SimDisk::new(1);
    let held = || disk.lock_state().files.len();
    let file = disk.create("file").unwrap();
    disk.sync_directory().unwrap();
    disk.remove("file").unwrap();
    disk.restart();
    assert_eq!(held(), 1, "the name is durable");
    drop(file);
    let other = disk.create("other").unwrap();
    disk.sync_directory().unwrap();
    assert_eq!(held(), 1, "the removal is durable, and nobody has it open");
    disk.remove("other").unwrap();
    disk.sync_directory().unwrap();
    assert_eq!(held(), 1, "it is open");
    drop(other);
    disk.sync_directory().unwrap();
    assert_eq!(held(), 0);
    for _ in 0..10 {
        drop(disk.create("another").unwrap());
        disk.crash();
        disk.remove("another").ok();
    }
    disk.sync_directory().unwrap();
    disk.crash();
    assert_eq!(held(), disk.names().len());
}
