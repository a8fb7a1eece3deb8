//! A log of single entries of term 2, in segments of about seven, and its damage at rest.

use std::ops::RangeInclusive;

use bytes::Bytes;
use raft_core::{Entry, HardState, Incoming, LogIndex, Restored, Snapshot, Term, Write};
use raft_wal::internal::{Log, OpenedLog, ScrubResult};
use raft_wal::sim::{Corruption, SimDisk};
use raft_wal::{Repair, SnapshotStore};

use super::snapshots::{CLUSTER, log_base, snapshot_content};
use super::{command_entry, node, open};

/// The length of both copies of a segment header.
pub const HEADERS: u64 = 2 * 4096;

pub fn vote(term: u64) -> HardState {
    HardState { term: Term(term), voted_for: Some(node(2)) }
}

pub fn persist_vote(log: &mut Log, term: u64) {
    log.append(&[Write::detached(Some(vote(term)), None, Vec::new())]).unwrap();
    log.sync().unwrap();
}

/// Appends these entries, with one sync each.
pub fn append(log: &mut Log, term: u64, indexes: RangeInclusive<u64>) {
    for index in indexes {
        log.append(&[Write::detached(None, None, vec![command_entry(index, term, 900)])]).unwrap();
        log.sync().unwrap();
    }
}

/// A log of this many entries.
pub fn log_with_entries(entries: u64) -> (SimDisk, Log) {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    persist_vote(&mut log, 2);
    append(&mut log, 2, 1..=entries);
    (disk, log)
}

pub fn entries_after(after: LogIndex, last: u64) -> Vec<Entry> {
    (after.0 + 1..=last).map(|index| command_entry(index, 2, 900)).collect()
}

/// The segments, in the order of their numbers.
pub fn segment_names(disk: &SimDisk) -> Vec<String> {
    let mut names = disk.names();
    names.retain(|name| name.starts_with("segment-") && !name.ends_with(".broken"));
    names.sort_by_key(|name| name[name.len() - 20..].to_owned());
    names
}

pub fn newest_snapshot(disk: &SimDisk) -> String {
    disk.names().into_iter().rfind(|name| name.starts_with("snapshot-")).unwrap()
}

/// Flips a bit in the middle of the used part of the file.
pub fn corrupt_file(disk: &SimDisk, name: &str) {
    let bytes = disk.read(name).unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    assert!(disk.corrupt(name, &Corruption::FlipBit { at: used as u64 * 3 / 4, bit: 3 }));
}

/// Checks every file once.
pub fn scrub_all(log: &mut Log, disk: &SimDisk) -> Vec<ScrubResult> {
    let places = segment_names(disk).len() - 1 + log.snapshots().held().len();
    (0..places).map(|_| log.next_scrub().unwrap().run(|_| true).unwrap()).collect()
}

/// Checks files until one is damaged.
pub fn scrub_until_damage(log: &mut Log) -> Repair {
    for _ in 0..100 {
        let Some(job) = log.next_scrub() else { continue };
        let found = log.on_scrub_result(&job.run(|_| true).unwrap()).unwrap();
        if found != Repair::None {
            return found;
        }
    }
    Repair::None
}

/// Checks every file, and repairs damaged segments; returns their number.
pub fn scrub_and_rewrite(log: &mut Log, disk: &SimDisk, last: u64) -> usize {
    let damaged = scrub_all(log, disk).into_iter().filter(|it| it.damage().is_some());
    let damaged: Vec<ScrubResult> = damaged.collect();
    for scrubbed in &damaged {
        if let Repair::Entries { after } = log.on_scrub_result(scrubbed).unwrap() {
            log.rewrite(&entries_after(after, last)).unwrap();
        }
    }
    damaged.len()
}

pub fn reopen(disk: &SimDisk) -> OpenedLog {
    disk.crash();
    open(disk).unwrap()
}

/// The state after a power cut, which must be undamaged.
pub fn restore_after_power_cut(disk: &SimDisk) -> Restored {
    let OpenedLog { restored, report, .. } = reopen(disk);
    assert_eq!(report.damage, None);
    restored
}

/// Takes a snapshot of the node's own state machine.
pub fn take_snapshot(log: &Log, index: u64) -> Snapshot {
    let mut writer = log.snapshots().create(log_base(CLUSTER, index)).unwrap();
    writer.write(&snapshot_content(index)).unwrap();
    writer.finish().unwrap()
}

/// Receives a whole snapshot from another node.
pub fn receive_snapshot(store: &SnapshotStore, snapshot: &Snapshot) {
    store.store(Incoming::Begin(snapshot.clone())).unwrap();
    let bytes = Bytes::from(snapshot_content(snapshot.index().0));
    let chunk = Incoming::Chunk { snapshot: snapshot.id(), offset: 0, bytes };
    assert_eq!(store.store(chunk).unwrap(), Some((snapshot.id(), snapshot.length)));
}

/// Replaces the log with a snapshot.
pub fn install_snapshot(log: &mut Log, snapshot: &Snapshot) {
    log.append(&[Write::detached_snapshot(Some(vote(2)), snapshot.clone(), Vec::new())]).unwrap();
    log.sync().unwrap();
}
