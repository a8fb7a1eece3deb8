//! Snapshots from another node that replace the log.

use raft_core::{Incoming, LogIndex, LogPosition, Snapshot, Term, Write};
use raft_wal::Repair;
use raft_wal::internal::Log;
use raft_wal::sim::{Corruption, Fault, SimDisk};
use wal_tests::history::{
    append, corrupt_file, entries_after, install_snapshot, log_with_entries, persist_vote,
    receive_snapshot, reopen, restore_after_power_cut, scrub_until_damage, segment_names, vote,
};
use wal_tests::snapshots::{ALONE, CLUSTER, log_base, snapshot};
use wal_tests::{command_entry, open};

/// A log of this many entries of term 1, none of them committed.
fn uncommitted_log(entries: u64) -> (SimDisk, Log) {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    persist_vote(&mut log, 1);
    append(&mut log, 1, 1..=entries);
    (disk, log)
}

/// The entries of a deposed leader may go further than the snapshot of the next one.
#[test]
fn installed_snapshot_replaces_longer_log() {
    for more in [0, 1, 30] {
        let (disk, mut log) = uncommitted_log(60);
        receive_snapshot(log.snapshots(), &snapshot(50));
        install_snapshot(&mut log, &snapshot(50));
        append(&mut log, 2, 51..=50 + more);
        let restored = restore_after_power_cut(&disk);
        assert_eq!(restored.base, log_base(CLUSTER, 50));
        assert_eq!(restored.snapshot, Some(snapshot(50)));
        assert_eq!(restored.entries, entries_after(LogIndex(50), 50 + more));
        assert_eq!(restored.hard_state, vote(2));
    }
}

#[test]
fn segment_repair_starts_at_installed_snapshot() {
    // With these numbers of entries, the old log is shorter or longer than a segment.
    for (before, index, restart) in [(9, 5, true), (60, 50, false), (60, 50, true)] {
        let (disk, mut log) = uncommitted_log(before);
        receive_snapshot(log.snapshots(), &snapshot(index));
        install_snapshot(&mut log, &snapshot(index));
        append(&mut log, 2, index + 1..=index + 40);
        let entries = entries_after(LogIndex(index), index + 40);
        if restart {
            drop(log);
            let opened = reopen(&disk);
            assert_eq!(opened.report.damage, None);
            assert_eq!(opened.restored.base, log_base(CLUSTER, index));
            assert_eq!(opened.restored.entries, entries);
            log = opened.log;
        }
        corrupt_file(&disk, &segment_names(&disk)[0]);
        assert_eq!(scrub_until_damage(&mut log), Repair::Entries { after: LogIndex(index) });
        log.rewrite(&entries).unwrap();
        let restored = restore_after_power_cut(&disk);
        assert_eq!((restored.base, restored.lost), (log_base(CLUSTER, index), LogPosition::ZERO));
        assert_eq!(restored.entries, entries);
    }
}

/// A leader that has taken another snapshot offers it at once, while the write of the first may
/// still be in the log's queue.
#[test]
fn received_snapshot_is_installable_while_next_arrives() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    let store = log.snapshots().clone();
    let [first, second, third] = [5, 9, 12].map(snapshot);
    receive_snapshot(&store, &first);
    store.store(Incoming::Begin(second.clone())).unwrap();
    assert!(store.open(first.id()).unwrap().is_some());
    install_snapshot(&mut log, &first);
    receive_snapshot(&store, &second);
    // Two snapshots wait for their writes, and the node abandons one of them.
    receive_snapshot(&store, &third);
    store.store(Incoming::Abandon(third.id())).unwrap();
    assert!(store.open(third.id()).unwrap().is_none());
    install_snapshot(&mut log, &second);
    assert_eq!(store.held(), [first, second.clone()]);
    drop(log);
    assert_eq!(restore_after_power_cut(&disk).snapshot, Some(second));
    assert!(disk.names().iter().all(|name| !name.starts_with("incomplete-")), "all is tidy");
}

/// The node heard that nothing is here, asks for the first piece, and waits for an answer.
#[test]
fn snapshot_chunk_gets_reply_after_disk_full_error() {
    let disk = SimDisk::new(1);
    let log = open(&disk).unwrap().log;
    let store = log.snapshots().clone();
    let snapshot = snapshot(5);
    disk.set_capacity(Some(disk.used_bytes()));
    let full = store.store(Incoming::Begin(snapshot.clone()));
    assert!(full.is_err_and(|error| error.is_no_space()));
    disk.set_capacity(None);
    let piece = Incoming::Chunk { snapshot: snapshot.id(), offset: 0, bytes: "piece".into() };
    assert_eq!(store.store(piece).unwrap(), Some((snapshot.id(), 0)));
    // The node abandons the snapshot, and begins again when it is offered again.
    store.store(Incoming::Abandon(snapshot.id())).unwrap();
    receive_snapshot(&store, &snapshot);
}

/// A snapshot that the node has accepted waits for its write, while the next one begins to arrive.
#[test]
fn new_transfer_keeps_snapshots_awaiting_install() {
    let (disk, mut log) = log_with_entries(10);
    let (first, second) = (snapshot(50), snapshot(70));
    let store = log.snapshots().clone();
    receive_snapshot(&store, &first);
    receive_snapshot(&store, &second);
    store.store(Incoming::Begin(snapshot(90))).unwrap();
    for snapshot in [&first, &second] {
        assert!(store.open(snapshot.id()).unwrap().is_some());
        install_snapshot(&mut log, snapshot);
    }
    assert_eq!(store.held(), [first, second.clone()]);
    drop(log);
    assert_eq!(restore_after_power_cut(&disk).snapshot, Some(second));
}

#[test]
fn snapshot_in_middle_of_batch_is_rejected() {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    receive_snapshot(log.snapshots(), &snapshot(10));
    let before = Write::detached(Some(vote(2)), None, vec![command_entry(1, 2, 10)]);
    let install = Write::detached_snapshot(None, snapshot(10), Vec::new());
    let refusal = log.append(&[before, install]).unwrap_err();
    assert!(refusal.to_string().contains("in the middle of a batch"), "{refusal}");
}

/// The members come from the snapshot that replaced the log, even if the data after it is damaged.
#[test]
fn sole_voter_check_uses_installed_snapshot_membership() {
    for (members_then, is_alone) in [(ALONE, true), (CLUSTER, false)] {
        let disk = SimDisk::new(1);
        let mut log = open(&disk).unwrap().log;
        let snapshot = Snapshot { base: log_base(members_then, 20), ..snapshot(20) };
        receive_snapshot(log.snapshots(), &snapshot);
        install_snapshot(&mut log, &snapshot);
        append(&mut log, 2, 21..=23);
        log.close().unwrap();
        disk.restart();
        let last = disk.names().into_iter().rfind(|name| name.starts_with("segment-"));
        // Damage the first entry, after the record of the snapshot.
        assert!(
            disk.corrupt(&last.unwrap(), &Corruption::FlipBit { at: 2 * 4096 + 512 + 200, bit: 1 })
        );
        match open(&disk) {
            Ok(opened) => {
                assert!(opened.report.degraded && !is_alone);
                assert_eq!(opened.restored.lost, LogPosition::new(Term(2), LogIndex(23)));
            }
            Err(error) => assert!(error.is_safety_refusal() && is_alone),
        }
    }
}

/// Cuts the power at every operation of an installation, with the log synced before or after. The
/// result is the old log, the snapshot alone, or the whole write.
#[test]
fn snapshot_install_is_atomic_under_power_cuts() {
    let mut seen = [0; 3];
    for place in 0.. {
        let disk = SimDisk::new(1);
        let mut log = open(&disk).unwrap().log;
        persist_vote(&mut log, 2);
        append(&mut log, 2, 1..=1);
        receive_snapshot(log.snapshots(), &snapshot(20));
        let write = Write::detached_snapshot(None, snapshot(20), vec![command_entry(21, 2, 10)]);
        disk.inject(Fault::PowerCut, place);
        if log.append(&[write]).and_then(|()| log.sync()).is_ok() {
            break;
        }
        for cut in disk.power_cuts(test_size::quick_or_full(8, 64), place) {
            let restored = open(&cut.disk).unwrap().restored;
            let context = format!("operation {place}, with {:?}", cut.survived);
            let base = restored.base.position.index.0;
            let last = base + restored.entries.len() as u64;
            let which = [(0, 1), (20, 20), (20, 21)].iter().position(|it| *it == (base, last));
            seen[which.unwrap_or_else(|| panic!("{context}: {base}, {last}"))] += 1;
            assert_eq!(restored.snapshot, (base == 20).then(|| snapshot(20)), "{context}");
            cut.disk.crash();
            let again = open(&cut.disk).unwrap().restored;
            assert_eq!(again, restored, "{context}");
        }
    }
    assert!(seen.iter().all(|count| *count > 1), "{seen:?}");
}
