//! Tests of the room of a log: how much a batch takes, and how much certainly remains.

use raft_core::{HardState, LogIndex, Membership, NodeId, Payload, Term, Timestamp};

use super::*;
use crate::sim::SimDisk;

fn entry(index: u64, term: u64, bytes: usize) -> Entry {
    Entry {
        index: LogIndex(index),
        term: Term(term),
        timestamp: Timestamp(0),
        payload: Payload::Command(vec![7; bytes].into()),
    }
}

fn open(disk: &SimDisk) -> Log {
    let node = NodeId::new(1).unwrap();
    let config = WalConfig {
        segment_bytes: crate::SEGMENT_BYTES_MIN,
        ..WalConfig::new("simulated", "tests", node, Membership::new([node]).unwrap())
    };
    Log::open(Arc::new(disk.for_this_boot()), &config).unwrap().log
}

fn vote(term: u64) -> HardState {
    HardState { term: Term(term), voted_for: None }
}

#[test]
fn predicted_batch_size_matches_bytes_written() {
    let mut log = open(&SimDisk::new(1));
    log.append(&[Write::detached(Some(vote(1)), None, vec![entry(1, 1, 1)])]).unwrap();
    let mut rolls = 0;
    for (term, size) in (2..).zip((0..512).step_by(8)) {
        let (segment, begin) = (log.segment_id(), log.segment.end);
        let entries = vec![entry(1, term, size), entry(2, term, 33)];
        let said = Log::batch_encoded_len(&entries);
        log.append(&[Write::detached(Some(vote(term)), Some(LogIndex(1)), entries)]).unwrap();
        if log.segment_id() == segment {
            assert_eq!(log.segment.end - begin, said, "with {size} bytes");
        } else {
            assert_eq!(log.segment_id(), segment + 1);
            rolls += 1;
        }
    }
    assert!((1..32).contains(&rolls), "{rolls} of 64 went into another segment");
}

/// This holds whether or not the log first writes a mark, and even if the disk is full by then.
#[test]
fn reported_free_space_is_writable_on_full_disk() {
    for has_sync_marker in [true, false] {
        let disk = SimDisk::new(2);
        let mut log = open(&disk);
        log.append(&[Write::detached(Some(vote(1)), None, vec![entry(1, 1, 1)])]).unwrap();
        assert!(!log.has_sync_marker());
        if has_sync_marker {
            log.write_sync_marker().unwrap();
        }
        assert_eq!(log.has_sync_marker(), has_sync_marker);
        disk.set_capacity(Some(disk.used_bytes()));
        let mut left = log.writable_bytes_on_full_disk();
        assert!(left > 1000, "{left} bytes are left of {}", log.segment.bytes);
        for index in 2.. {
            let entries = vec![entry(index, 1, 200)];
            let bytes = Log::batch_encoded_len(&entries);
            if bytes > left {
                break;
            }
            left -= bytes;
            log.append(&[Write::detached(None, None, entries)]).unwrap();
        }
        log.write_sync_marker().unwrap();
        log.append(&[Write::detached(Some(vote(2)), None, Vec::new())]).unwrap();
        assert_eq!(log.segment_id(), 1, "there was no room for another segment");
    }
}

fn open_with(disk: &SimDisk, change: impl FnOnce(&mut WalConfig)) -> Log {
    let node = NodeId::new(1).unwrap();
    let mut config = WalConfig::new("simulated", "tests", node, Membership::new([node]).unwrap());
    change(&mut config);
    Log::open(Arc::new(disk.for_this_boot()), &config).unwrap().log
}

fn entry_write(index: u64, bytes: usize) -> Write {
    Write::detached(None, None, vec![entry(index, 1, bytes)])
}

#[test]
fn sync_marker_is_not_written_twice() {
    let mut log = open(&SimDisk::new(1));
    log.append(&[entry_write(1, 10)]).unwrap();
    log.write_sync_marker().unwrap();
    let end = log.segment.end;
    log.write_sync_marker().unwrap();
    assert!(log.has_sync_marker());
    assert_eq!(log.segment.end, end);
}

#[test]
fn write_size_limit_is_exact() {
    let write = entry_write(1, 3000);
    let bytes = Log::write_encoded_len(&write);
    for (write_bytes_max, fits) in [(bytes, true), (bytes - 1, false)] {
        let disk = SimDisk::new(1);
        let mut log = open_with(&disk, |config| {
            (config.batch_bytes, config.write_bytes_max) = (1, write_bytes_max);
        });
        let outcome = log.append(std::slice::from_ref(&write));
        assert_eq!(outcome.is_ok(), fits, "{write_bytes_max}: {outcome:?}");
    }
}

#[test]
fn vote_reserve_grows_with_segment_size() {
    let votes = |segment_bytes| segment::vote_reserve_bytes(segment_bytes) / SMALL_BATCH_BYTES;
    let sizes = [crate::SEGMENT_BYTES_MIN, 256 << 10, 1 << 20, 2 << 20, 16 << 20];
    assert_eq!(sizes.map(votes), [4, 8, 32, 64, 64]);
}

/// The log requests the segment again although the current one is nearly empty, because a write is
/// waiting.
#[test]
fn preallocation_is_requested_after_failed_roll() {
    let disk = SimDisk::new(1);
    let mut log = open_with(&disk, |config| config.segment_bytes = 64 << 10);
    log.append(&[entry_write(1, 100)]).unwrap();
    assert!(log.preallocation_wanted().is_none(), "it is not half full");
    disk.set_capacity(Some(0));
    let error = log.append(&[entry_write(2, 55_000)]).unwrap_err();
    assert!(error.is_no_space(), "{error}");
    assert!(log.preallocation_wanted().is_some());
}

/// One more byte takes one more block.
#[test]
fn segment_file_size_includes_end_of_segment_record() {
    const BLOCK: u64 = 4096;
    let bytes = |needed| segment_file_bytes(4 * BLOCK, needed);
    assert_eq!(bytes(0), 4 * BLOCK);
    assert_eq!(bytes(4 * BLOCK - SMALL_BATCH_BYTES), 4 * BLOCK);
    assert_eq!(bytes(4 * BLOCK - SMALL_BATCH_BYTES + 1), 5 * BLOCK);
}

/// This holds for any length of the tail that every start writes again.
#[test]
fn rewritten_segment_keeps_reserve_for_votes() {
    for size in (15_000..20_000).step_by(256) {
        let disk = SimDisk::new(1);
        let log = open(&disk);
        let mut log = log;
        log.append(&[Write::detached(Some(vote(1)), None, vec![entry(1, 1, size)])]).unwrap();
        log.close().unwrap();
        disk.restart();
        let mut log = open(&disk);
        disk.set_capacity(Some(disk.used_bytes()));
        for term in 2..6 {
            let write = Write::detached(Some(vote(term)), None, Vec::new());
            log.append(&[write]).unwrap_or_else(|error| panic!("{size}, vote of {term}: {error}"));
        }
        let (end, bytes) = (log.segment.end, log.segment.bytes);
        assert!(end + SMALL_BATCH_BYTES <= bytes, "{size}: no room for a seal behind {end}");
    }
}

/// Four such entries fill a segment exactly, and the batches around them need more.
#[test]
fn rewrite_above_max_segment_size_is_rejected() {
    let mut log = open(&SimDisk::new(1));
    let payload = bytes::Bytes::from(vec![0; 256 << 20]);
    let entry = |index| Entry { payload: Payload::Command(payload.clone()), ..entry(index, 1, 0) };
    let entries: Vec<Entry> = (1..=4).map(entry).collect();
    let reason = |outcome| match outcome {
        Err(WalError::Refused { reason }) => reason,
        other => panic!("{other:?}"),
    };
    assert_eq!(reason(log.rewrite(&entries)), "more than a segment can be made to hold");
    let less = reason(log.rewrite(&entries[..3]));
    assert_eq!(less, "entries that are not those of this log");
}

#[test]
fn power_cut_after_lazy_compaction_keeps_synced_entries() {
    test_size::run_seeds(100, |seed| {
        let disk = SimDisk::new(seed);
        let mut log = open(&disk);
        log.append(&[Write::detached(Some(vote(1)), None, vec![entry(1, 1, 9)])]).unwrap();
        let base = log.state.next_segment_base();
        log.append(&[Write::detached(None, None, vec![entry(2, 1, 9)])]).unwrap();
        log.sync().unwrap();
        log.snapshots().create(base.clone()).unwrap().finish().unwrap();
        log.compact_lazily(&base).unwrap();
        log.append(&[Write::detached(None, None, vec![entry(3, 1, 9)])]).unwrap();
        drop(log);
        disk.crash();
        let config = WalConfig {
            segment_bytes: crate::SEGMENT_BYTES_MIN,
            ..WalConfig::new("simulated", "tests", NodeId::new(1).unwrap(), base.membership)
        };
        let opened = Log::open(Arc::new(disk.for_this_boot()), &config).unwrap();
        assert!(opened.restored.entries.contains(&entry(2, 1, 9)), "seed {seed}");
        assert_eq!(opened.report.damage_count(), 0, "seed {seed}");
    });
}
