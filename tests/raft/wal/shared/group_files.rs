//! The files of one group among many: their growth, their deletion, and a damaged journal.

use std::sync::Arc;

use raft_core::{GroupId, HardState, LogIndex, LogPosition, Restored, Term, Write};
use raft_wal::inspect::Inspector;
use raft_wal::sim::{Fault, FaultRule, Operation, SimDisk};
use raft_wal::{
    GroupFiles, JOURNAL_HALF_BYTES_MIN, Log, OpenedLog, SEGMENT_BYTES_MIN, SharedDisk, WalConfig,
};
use wal_tests::{command_entry, config, configure, node};

const ENTRIES: u64 = 6;

fn open_shared(disk: &SimDisk) -> SharedDisk {
    SharedDisk::on(Arc::new(disk.for_this_life()), JOURNAL_HALF_BYTES_MIN).unwrap()
}

fn open_log(shared: &SharedDisk, group: u64) -> OpenedLog {
    let config = configure(config(), |it| it.group = GroupId(group));
    Log::open(shared.group(GroupId(group)).unwrap(), &config).unwrap()
}

fn vote() -> HardState {
    HardState { term: Term(3), voted_for: Some(node(2)) }
}

/// Writes the vote and the entries, with one sync for each.
fn fill(shared: &SharedDisk, group: u64) {
    let mut log = open_log(shared, group).log;
    for index in 1..=ENTRIES {
        let write = Write::detached(Some(vote()), None, vec![command_entry(index, 3, 100)]);
        log.append(&[write.for_group(GroupId(group))]).unwrap();
        log.sync().unwrap();
    }
    log.close().unwrap();
}

fn is_whole(log: &Restored) -> bool {
    (log.hard_state, log.entries.len() as u64) == (vote(), ENTRIES)
}

#[test]
fn failed_sync_of_idle_file_fails_whole_disk_and_loses_nothing() {
    let disk = SimDisk::new(1);
    let (shared, (tell, told)) = (open_shared(&disk), std::sync::mpsc::channel());
    shared.on_failure(move |why| drop(tell.send(why.to_owned())));
    fill(&shared, 7);
    disk.add_fault(FaultRule::new(Fault::Error).on(&[Operation::Sync]).files("group-7."));
    // Only the journal has the entries for sure, until so many files push theirs out.
    let other = shared.group(GroupId(8)).unwrap();
    let files = Vec::from_iter((0..5000).map_while(|it| other.create(&it.to_string()).ok()));
    disk.forget_cache();
    let config = configure(config(), |it| it.group = GroupId(7));
    assert!(Log::open(shared.group(GroupId(7)).unwrap(), &config).is_err());
    assert!(told.try_recv().is_ok());

    drop((files, other));
    disk.crash();
    assert!(is_whole(&open_log(&open_shared(&disk), 7).restored));
}

#[test]
fn interrupted_deletion_leaves_whole_log_or_tombstone() {
    for (fault, group, other) in
        [(Fault::PowerCut, 0, 5), (Fault::PowerCut, 5, 0), (Fault::Error, 5, 0)]
    {
        for place in 0.. {
            let context = format!("{fault:?} at operation {place} of group {group}");
            let disk = SimDisk::new(place);
            let shared = open_shared(&disk);
            [group, other].into_iter().for_each(|it| fill(&shared, it));
            disk.inject(fault, place);
            let is_through = shared.delete_group(GroupId(group)).is_ok();
            disk.clear_faults();
            disk.crash();

            let shared = open_shared(&disk);
            assert!(is_whole(&open_log(&shared, other).restored), "{context}");
            if shared.files_of(GroupId(group)) == GroupFiles::Log {
                assert!(!is_through && is_whole(&open_log(&shared, group).restored), "{context}");
                continue;
            }
            let tombstone = shared.tombstone(GroupId(group)).unwrap().expect(&context);
            let last = LogPosition::new(Term(3), LogIndex(ENTRIES));
            assert_eq!((tombstone.hard_state, tombstone.last), (vote(), last), "{context}");
            assert_eq!(shared.groups(), [GroupId(other)], "{context}");
            let left = shared.group(GroupId(group)).unwrap().list().unwrap();
            assert!(!left.iter().any(|it| it.starts_with("segment-")), "{context}: {left:?}");
            if is_through {
                break;
            }
        }
    }
}

#[test]
fn second_deletion_keeps_promises_of_first() {
    let disk = SimDisk::new(1);
    let shared = open_shared(&disk);
    fill(&shared, 5);
    assert!(!shared.has_joined());
    shared.delete_group(GroupId(5)).unwrap();
    drop(open_log(&shared, 5));
    shared.delete_group(GroupId(5)).unwrap();
    assert_eq!(shared.tombstone(GroupId(5)).unwrap().unwrap().hard_state, vote());
    assert!(shared.has_joined(), "the deleted log may have");
    disk.put("deleted-5", vec![1; 1024]);
    assert!(shared.tombstone(GroupId(5)).unwrap().unwrap().is_unknown);
}

/// The power fails, so that only the journal has the writes; then a bit of it flips.
#[test]
fn damaged_journal_batch_costs_one_log_and_is_noticed() {
    let written = SimDisk::new(1);
    let shared = open_shared(&written);
    [1, 2].into_iter().for_each(|group| fill(&shared, group));
    let cut = written.after_power_cut(1, |_| false);
    let journal = cut.read("JOURNAL").unwrap();
    let batches: Vec<usize> =
        (0..journal.len()).step_by(512).filter(|&at| journal[at..].starts_with(b"JBAT")).collect();
    let mut degraded = 0;
    let mut refused = 0;
    for &at in &batches[..batches.len() - 1] {
        let (disk, mut damaged) = (cut.fork(1), journal.clone());
        damaged[at + 300] ^= 1;
        disk.put("JOURNAL", damaged);
        let Ok(shared) = SharedDisk::on(Arc::new(disk.for_this_life()), JOURNAL_HALF_BYTES_MIN)
        else {
            refused += 1;
            continue;
        };
        let hurt: Vec<_> = [1, 2]
            .map(|group| open_log(&shared, group).restored)
            .into_iter()
            .filter(|it| !is_whole(it))
            .collect();
        assert!(hurt.len() <= 1, "at {at}");
        assert!(hurt.iter().all(|it| it.lost.index >= LogIndex(ENTRIES)), "at {at}: {hurt:?}");
        degraded += hurt.len();
    }
    assert!(degraded as u64 >= ENTRIES, "{degraded}");
    assert_eq!(refused, 1, "nothing would show the loss of the last write of group 1");
}

#[test]
fn damaged_offset_or_name_in_journal_does_not_hide_loss_of_last_write() {
    let written = SimDisk::new(1);
    let shared = open_shared(&written);
    [1, 3].into_iter().for_each(|group| fill(&shared, group));
    for is_name in [false, true] {
        let disk = written.after_power_cut(1, |_| false);
        let mut journal = disk.read("JOURNAL").unwrap();
        let name = journal.windows(8).rposition(|it| it == b"group-1.").unwrap();
        match is_name {
            true => journal[name + 6] = b'3',
            false => journal[name - 8..name].fill(0), // The file has its header there.
        }
        disk.put("JOURNAL", journal);
        assert!(SharedDisk::on(Arc::new(disk.for_this_life()), JOURNAL_HALF_BYTES_MIN).is_err());
    }
}

/// The process is killed, so the files have all that the journal has.
#[test]
fn damaged_journal_batch_costs_nothing_if_files_have_it() {
    let written = SimDisk::new(1);
    let shared = open_shared(&written);
    [1, 2].into_iter().for_each(|group| fill(&shared, group));
    let journal = written.read("JOURNAL").unwrap();
    for at in (0..journal.len()).step_by(512).filter(|&at| journal[at..].starts_with(b"JBAT")) {
        let (disk, mut damaged) = (written.fork(1), journal.clone());
        damaged[at + 300] ^= 1;
        disk.put("JOURNAL", damaged);
        let shared = open_shared(&disk);
        assert!(
            [1, 2].into_iter().all(|group| is_whole(&open_log(&shared, group).restored)),
            "at {at}"
        );
    }
}

#[test]
fn checkpoint_makes_journal_unnecessary() {
    let written = SimDisk::new(1);
    let shared = open_shared(&written);
    [1, 2].into_iter().for_each(|group| fill(&shared, group));
    shared.checkpoint().unwrap();
    let disk = written.after_power_cut(1, |_| false);
    disk.names()
        .iter()
        .filter(|it| it.starts_with("group-2."))
        .for_each(|it| assert!(disk.take(it)));
    assert!(is_whole(&open_log(&open_shared(&disk), 1).restored));
}

#[test]
fn inspector_reads_group_through_journal_and_changes_nothing() {
    let written = SimDisk::new(1);
    fill(&open_shared(&written), 7);
    let disk = written.after_power_cut(1, |_| false);
    let files = || disk.names().iter().map(|name| disk.read(name)).collect::<Vec<_>>();
    let (before, inspector) = (files(), || Inspector::on(Arc::new(disk.clone()), "data"));
    assert_eq!(inspector().groups().unwrap(), [GroupId(7)]);
    let recover = |group| inspector().group(GroupId(group)).unwrap().recover().unwrap();
    assert!(is_whole(&recover(7).unwrap().restored));
    assert!(recover(8).is_none());
    assert!(files() == before);
}

#[test]
fn segments_grow_from_first_length_to_limit() {
    let disk = SimDisk::new(1);
    let small = |it: &mut WalConfig| {
        (it.first_segment_bytes, it.segment_bytes) = (Some(SEGMENT_BYTES_MIN), 128 << 10);
    };
    let mut log = Log::open(Arc::new(disk.clone()), &configure(config(), small)).unwrap().log;
    for index in 1..=60 {
        log.append(&[Write::detached(Some(vote()), None, vec![command_entry(index, 3, 4000)])])
            .unwrap();
    }
    log.close().unwrap();
    let segments = disk.names().into_iter().filter(|name| name.starts_with("segment-"));
    let lengths: Vec<usize> = segments.map(|name| disk.read(&name).unwrap().len() >> 10).collect();
    assert_eq!(lengths, [16, 64, 128, 128]);
}
