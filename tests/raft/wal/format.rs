//! Pins the bytes of a directory for each readable format version: a program must read what the
//! last release wrote. Files such as `format/v2.txt` never change. A change of the disk format
//! needs a new version with its own file, and the old file must stay readable.
//!
//! `PRINT_FORMAT=1 cargo test --test wal format:: -- --nocapture` prints the bytes that this
//! program writes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Read as _;

use raft_core::{
    DirectoryId, DiskEpoch, Entry, LogBase, LogIndex, LogPosition, Membership, Payload, Restored,
    Snapshot, Term, Timestamp, Write,
};
use raft_wal::FORMAT_VERSION;
use raft_wal::sim::SimDisk;
use wal_tests::history::{install_snapshot, receive_snapshot, vote};
use wal_tests::snapshots::{log_base, snapshot, snapshot_content};
use wal_tests::{command_entry, node, open};
use xxhash_rust::xxh3::xxh3_128;

const VERSION_2: &str = include_str!("format/v2.txt");
const VERSION_3: &str = include_str!("format/v3.txt");

const ROW: usize = 32;

fn entry(index: u64, payload: Payload) -> Entry {
    Entry { index: LogIndex(index), term: Term(1), timestamp: Timestamp(1000 + index), payload }
}

fn membership_with_learner() -> Membership {
    Membership::from_parts(vec![node(1), node(2), node(3)], Vec::new(), vec![node(4)]).unwrap()
}

/// The same membership with the additions of version 3: two directories, and the name of the
/// cluster.
fn membership_with_directory_ids() -> Membership {
    let [one, four] =
        [1, 4].map(|number| (node(number), DirectoryId::new(u128::from(number) << 90)));
    let known = [one, four].map(|(id, directory)| (id, directory.unwrap()));
    membership_with_learner().named(one.1, known)
}

/// A log with votes, entries of each kind, a truncation, a seal, a snapshot, a compaction and a
/// mark.
fn disk_with_all_record_kinds() -> SimDisk {
    let disk = SimDisk::new(2);
    let mut log = open(&disk).unwrap().log;
    let first = vec![
        entry(1, Payload::Noop),
        entry(2, Payload::Command("ten to alice".into())),
        entry(3, Payload::Membership(membership_with_directory_ids())),
        entry(4, Payload::Command("lost".into())),
    ];
    let cut = Some(LogIndex(4));
    let mut write = |write: Write| {
        log.append(&[write]).unwrap();
        log.sync().unwrap();
    };
    write(Write::detached(Some(vote(1)), None, first));
    write(Write::detached(
        Some(vote(2)),
        cut,
        vec![command_entry(4, 2, 5), command_entry(5, 2, 0)],
    ));
    // These two do not fit into one segment.
    write(Write::detached(None, None, vec![command_entry(6, 2, 1_500)]));
    write(Write::detached(None, None, vec![command_entry(7, 2, 3_000)]));
    let base = log_base(&[1, 2, 3], 5);
    let base = LogBase {
        membership: membership_with_directory_ids(),
        membership_index: LogIndex(3),
        ..base
    };
    let mut writer = log.snapshots().create(base.clone()).unwrap();
    writer.write(&snapshot_content(5)).unwrap();
    writer.finish().unwrap();
    log.compact(&base).unwrap();
    log.close().unwrap();
    disk.restart();
    disk
}

/// A log that begins with a snapshot from another node, without a mark.
fn disk_with_installed_snapshot() -> SimDisk {
    let disk = SimDisk::new(3);
    let mut log = open(&disk).unwrap().log;
    log.append(&[Write::detached(Some(vote(1)), None, vec![entry(1, Payload::Noop)])]).unwrap();
    receive_snapshot(log.snapshots(), &snapshot(7));
    install_snapshot(&mut log, &snapshot(7));
    log.append(&[Write::detached(None, None, vec![command_entry(8, 2, 5)])]).unwrap();
    log.sync().unwrap();
    disk.restart();
    disk
}

/// Prints the names and lengths of all files, and their nonzero rows.
fn hex_dump(disk: &SimDisk) -> String {
    let mut text = String::new();
    for name in disk.names() {
        let bytes = disk.read(&name).unwrap();
        writeln!(text, "{name} {}", bytes.len()).unwrap();
        for (n, row) in bytes.chunks(ROW).enumerate().filter(|(_, row)| row.iter().any(|b| *b > 0))
        {
            let hex: String = row.iter().map(|byte| format!("{byte:02x}")).collect();
            writeln!(text, "{:6} {hex}", n * ROW).unwrap();
        }
    }
    text
}

fn parse_hex_dump(text: &str) -> SimDisk {
    let mut files: BTreeMap<&str, Vec<u8>> = BTreeMap::new();
    let mut name = "";
    for line in text.lines() {
        let (left, right) = line.trim().split_once(' ').unwrap();
        if let Ok(offset) = left.parse::<usize>() {
            let byte = |at: usize| u8::from_str_radix(&right[at..at + 2], 16).unwrap();
            let row: Vec<u8> = (0..right.len()).step_by(2).map(byte).collect();
            files.get_mut(name).unwrap()[offset..offset + row.len()].copy_from_slice(&row);
        } else {
            name = left;
            files.insert(name, vec![0; right.parse().unwrap()]);
        }
    }
    let disk = SimDisk::new(1);
    files.into_iter().for_each(|(name, bytes)| disk.put(name, bytes));
    disk
}

fn hex_dump_all() -> String {
    format!(
        "grown\n{}installed\n{}",
        hex_dump(&disk_with_all_record_kinds()),
        hex_dump(&disk_with_installed_snapshot())
    )
}

/// The directory with this name in the pinned file.
fn golden_disk(version: &str, name: &str) -> SimDisk {
    let (grown, installed) = version.split_once("installed\n").unwrap();
    parse_hex_dump(if name == "installed" {
        installed
    } else {
        grown.strip_prefix("grown\n").unwrap()
    })
}

#[test]
fn written_bytes_match_version_3_golden_file() {
    assert_eq!(FORMAT_VERSION, 3, "a new version needs a file of its own");
    let told = hex_dump_all();
    if std::env::var_os("PRINT_FORMAT").is_some() {
        println!("{told}");
    }
    let first = told.lines().zip(VERSION_3.lines()).find(|(now, pinned)| now != pinned);
    assert!(told == VERSION_3, "not as in format/v3.txt; the first line that differs: {first:?}");
}

#[test]
fn directories_of_versions_2_and_3_are_read() {
    assert_version_readable(VERSION_2, membership_with_learner());
    assert_version_readable(VERSION_3, membership_with_directory_ids());
}

fn assert_version_readable(version: &str, membership: Membership) {
    let base_of_7 = log_base(&[1, 2, 3], 7);
    let base = LogBase { membership, membership_index: LogIndex(3), ..log_base(&[1, 2, 3], 5) };
    let digest = xxh3_128(&snapshot_content(5));
    let cut = Snapshot { base: base.clone(), length: 300, digest };
    let restored = |base, entries, snapshot| Restored {
        hard_state: vote(2),
        disk_epoch: DiskEpoch(0),
        lost: LogPosition::ZERO,
        base,
        entries,
        snapshot: Some(snapshot),
    };
    let entries = vec![command_entry(6, 2, 1_500), command_entry(7, 2, 3_000)];
    let grown = (restored(base, entries, cut), snapshot_content(5), 2);
    let installed =
        (restored(base_of_7, vec![command_entry(8, 2, 5)], snapshot(7)), snapshot_content(7), 1);
    for (name, (restored, content, segments)) in [("grown", grown), ("installed", installed)] {
        let disk = golden_disk(version, name);
        let opened = open(&disk).unwrap();
        assert_eq!(opened.restored, restored, "{name}");
        assert_eq!((opened.report.damage, opened.report.degraded), (None, false));
        assert_eq!(opened.report.segments, segments, "{name}");
        let snapshot = restored.snapshot.unwrap();
        let mut reader = opened.log.snapshots().open(snapshot.id()).unwrap().unwrap();
        let mut read = Vec::new();
        reader.read_to_end(&mut read).unwrap();
        assert_eq!(read, content, "{name}");
    }
}
