use raft_core::{LogIndex, LogPosition, Term};

use super::*;
use crate::sim::{Fault, SimDisk};

const LOG: u128 = 77;
const GROUPS: [GroupId; 2] = [GroupId(0), GroupId(7)];

fn open(disk: &SimDisk) -> CommitFile {
    let disk = Arc::new(disk.for_this_boot());
    CommitFile::new(disk.clone(), disk)
}

fn commit(index: u64) -> DurableCommit {
    DurableCommit { position: LogPosition::new(Term(2), LogIndex(index)), term: Term(3) }
}

fn store(disk: &SimDisk, group: GroupId, index: u64) {
    let file = open(disk);
    file.slot(group, LOG).unwrap().store(commit(index));
    file.close();
}

fn stored(disk: &SimDisk, log: u128) -> [Option<DurableCommit>; 2] {
    let file = open(disk);
    let stored = GROUPS.map(|group| file.slot(group, log).unwrap().stored());
    file.close();
    stored
}

#[test]
fn record_outlives_runs_of_other_groups_and_binds_only_its_log() {
    let disk = SimDisk::new(1);
    store(&disk, GROUPS[0], 5);
    store(&disk, GROUPS[1], 6);
    disk.crash();
    assert_eq!(stored(&disk, LOG), [Some(commit(5)), Some(commit(6))]);
    assert_eq!(stored(&disk, LOG + 1), [None; 2]);
}

#[test]
fn file_without_new_commit_is_not_written() {
    let disk = SimDisk::new(1);
    assert_eq!(stored(&disk, LOG), [None; 2]);
    assert_eq!(disk.names(), [""; 0]);
}

#[test]
fn damaged_record_costs_only_its_group() {
    let disk = SimDisk::new(1);
    GROUPS.into_iter().for_each(|group| store(&disk, group, 5));
    let mut bytes = disk.read(COMMIT_FILE).unwrap();
    bytes[33] ^= 1;
    bytes.extend([1; RECORD_BYTES / 2]);
    disk.put(COMMIT_FILE, bytes);
    assert_eq!(stored(&disk, LOG), [None, Some(commit(5))]);
}

/// A fault at each operation of a run, and then a power cut.
#[test]
fn any_fault_leaves_old_or_new_record_and_next_run_stores_again() {
    for fault in [Fault::PowerCut, Fault::Error, Fault::Interrupted, Fault::Full] {
        for (after, seed) in (0..16).flat_map(|after| (0..4).map(move |seed| (after, seed))) {
            let disk = SimDisk::new(seed);
            store(&disk, GROUPS[0], 1);
            let file = open(&disk);
            let slot = file.slot(GROUPS[0], LOG).unwrap();
            disk.inject(fault, after);
            slot.store(commit(2));
            file.close();
            disk.crash();
            disk.clear_faults();
            let [found, _] = stored(&disk, LOG);
            let allowed = [Some(commit(1)), Some(commit(2))];
            assert!(allowed.contains(&found), "{fault:?} after {after}: {found:?}");
            store(&disk, GROUPS[0], 3);
            assert_eq!(stored(&disk, LOG)[0], Some(commit(3)));
        }
    }
}
