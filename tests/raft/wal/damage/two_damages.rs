//! Two damages at once, where the log could repair or detect each of them alone.

use std::assert_matches;

use raft_core::{DiskEpoch, HardState, LogIndex, LogPosition, Term, Write};
use raft_wal::OpenError;
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::sim::{Corruption, SimDisk};
use wal_tests::history::{HEADERS, segment_names};
use wal_tests::{command_entry, node, open};

const SECTOR: u64 = 512;

fn append(log: &mut Log, write: Write) {
    log.append(&[write]).unwrap();
    log.sync().unwrap();
}

fn vote_write(term: u64) -> Write {
    let state = HardState { term: Term(term), voted_for: Some(node(2)) };
    Write::detached(Some(state), None, Vec::new())
}

/// A log of three segments, and its number of entries. The last vote is in the header of the third.
fn three_segment_log() -> (SimDisk, Log, u64) {
    let disk = SimDisk::new(1);
    let mut log = open(&disk).unwrap().log;
    append(&mut log, vote_write(2));
    let mut last = 0;
    while segment_names(&disk).len() < 2 {
        last += 1;
        append(&mut log, Write::detached(None, None, vec![command_entry(last, 2, 900)]));
    }
    append(&mut log, vote_write(3));
    // The entry that does not fit causes the roll, and goes into the new segment.
    while segment_names(&disk).len() < 3 {
        last += 1;
        append(&mut log, Write::detached(None, None, vec![command_entry(last, 3, 900)]));
    }
    (disk, log, last)
}

/// The seal after the damage still shows that there was a later segment, which had the last vote.
#[test]
fn missing_last_segment_is_detected_despite_corruption() {
    let (disk, mut log, _) = three_segment_log();
    append(&mut log, vote_write(4));
    log.close().unwrap();
    disk.restart();
    let names = segment_names(&disk);
    assert!(disk.delete(&names[2]));
    for damaged in [false, true] {
        if damaged {
            let flip = Corruption::FlipBit { at: HEADERS + SECTOR + 200, bit: 1 };
            assert!(disk.corrupt(&names[1], &flip));
        }
        let outcome = open(&disk.fork(1)).map(|opened| opened.restored.hard_state);
        assert_matches!(outcome, Err(OpenError::Corrupt { .. }), "{damaged}");
    }
}

/// The record of a repair is in the headers of all later segments. If the first of them has only
/// its mark, and that is lost, the segment looks unused.
#[test]
fn data_loss_record_survives_second_corruption() {
    let (disk, mut log, last) = three_segment_log();
    append(&mut log, Write::detached(None, None, vec![command_entry(last + 1, 3, 10)]));
    log.close().unwrap();
    disk.restart();
    let damaged = segment_names(&disk)[2].clone();
    assert!(disk.corrupt(&damaged, &Corruption::FlipBit { at: HEADERS + 200, bit: 1 }));
    let lost = LogPosition::new(Term(3), LogIndex(last + 1));
    for mark_is_gone in [false, true] {
        if mark_is_gone {
            let repaired = segment_names(&disk).pop().unwrap();
            assert!(disk.corrupt(&repaired, &Corruption::Zeros { at: HEADERS, bytes: SECTOR }));
        }
        let OpenedLog { log, restored, .. } = open(&disk).unwrap();
        assert_eq!((restored.lost, restored.disk_epoch), (lost, DiskEpoch(1)), "{mark_is_gone}");
        assert_eq!(restored.hard_state.term, Term(3));
        drop(log);
        disk.restart();
    }
}
