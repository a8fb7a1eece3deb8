//! The state machine alone, where it depends on how `redb` behaves.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

use std::io;
use std::path::Path;
use std::process::Command;

use raft_grpc::{AppliedEntry, LogIndex, LogPosition, StateMachine as _, Term, Timestamp};
use store::Store;

/// Names the small disk to the process that has mounted it.
const SMALL_DISK: &str = "KV_TEST_SMALL_DISK";

/// Puts the value under its index, in a batch of its own.
fn put(store: &mut Store, index: u64, value: &[u8]) -> io::Result<()> {
    let position = LogPosition::new(Term(1), LogIndex(index));
    let command = store::put(&index.to_string(), value).into();
    store.apply(&AppliedEntry::new(position, Timestamp::default(), command));
    store.end_batch(position)
}

#[test]
fn capture_after_stop_is_whole() {
    let data = tempfile::tempdir().unwrap();
    let mut store = Store::open(&data.path().join("first")).unwrap();
    put(&mut store, 1, b"blue").unwrap();
    let capture = store.snapshot();
    drop(store);

    let mut snapshot = Vec::new();
    capture.write(&mut snapshot).unwrap();
    let restored = Store::open(&data.path().join("second")).unwrap();
    let restored = restored.restore(&mut &snapshot[..]).unwrap();
    assert_eq!(restored.get("1").unwrap().unwrap(), b"blue");
}

#[test]
#[ignore = "slow: left to the gate"]
fn nearly_full_disk_refuses_batch_and_still_syncs_earlier_ones() {
    let Some(disk) = std::env::var_os(SMALL_DISK) else {
        return run_on_small_disk("nearly_full_disk_refuses_batch_and_still_syncs_earlier_ones");
    };
    let mut store = Store::open(&Path::new(&disk).join("state")).unwrap();
    let value = vec![7; 200 << 10];
    let mut last = 0;
    let refusal = loop {
        match put(&mut store, last + 1, &value) {
            Ok(()) => last += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(refusal.kind(), io::ErrorKind::StorageFull, "{refusal}");
    assert_eq!(store.sync().unwrap()().unwrap().index, LogIndex(last));
    assert_eq!(store.get(&last.to_string()).unwrap(), Some(value));
}

/// Runs this test again, in a mount namespace with a disk of 32 MiB.
fn run_on_small_disk(test: &str) {
    let disk = tempfile::tempdir().unwrap();
    let in_namespace = |script: &str| {
        let mount = format!("mount -t tmpfs -o size=32m tmpfs \"${SMALL_DISK}\"");
        Command::new("unshare")
            .args(["--map-root-user", "--mount", "sh", "-ec", &format!("{mount}; {script}")])
            .arg(std::env::current_exe().unwrap())
            .env(SMALL_DISK, disk.path())
            .status()
            .is_ok_and(|status| status.success())
    };
    if in_namespace("true") {
        assert!(in_namespace(&format!("exec \"$0\" --ignored --exact {test}")));
    } else {
        eprintln!("skipped: no file system can be mounted here");
    }
}
