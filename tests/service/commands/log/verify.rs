//! The output of `leaderboard log verify`: what is damaged, and what a start would do.

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use raft_core::Payload;
use serde_json::Value;

use super::fixtures::{
    HEADERS, SECTOR, add_vote, append, collapse_whitespace, dir_contents, dump, entry, file_name,
    files_with_prefix, modify_file, open_log, run, temp_log_dir, verify, verify_json,
    write_long_log, write_sample_log,
};

#[test]
fn intact_log_verifies_and_is_unchanged() {
    for make in [write_long_log, |dir: &Path| write_sample_log(dir, &[1])] {
        let (_parent, dir) = temp_log_dir();
        make(&dir);
        let before = dir_contents(&dir);
        let told = verify(&dir);
        assert_eq!((told.code, told.err.as_str()), (Some(0), ""), "{}", told.out);
        told.assert_contains("verdict sound start opens the log with term=");
        told.assert_contains("to do nothing");
        assert!(!told.out.contains("damage"), "{}", told.out);
        let widest = told.out.lines().map(|line| line.chars().count()).max();
        assert!(widest <= Some(80), "{widest:?}: {}", told.out);
        for file in files_with_prefix(&dir, "s") {
            assert!(told.out.contains(file_name(&file)), "{}", told.out);
        }
        let report = verify_json(&dir);
        assert_eq!((&report["verdict"], &report["exit_code"]), (&"sound".into(), &0.into()));
        assert_eq!(report["start"]["does"], "opens");
        assert_eq!(dir_contents(&dir), before);
    }
}

#[test]
fn torn_tail_write_passes_verification() {
    let (_parent, dir) = temp_log_dir();
    let mut log = open_log(&dir, &[1, 2, 3]);
    append(&mut log, Some(1), None, vec![entry(1, 1, add_vote("alice", 1, None))]);
    let long = Payload::Command(vec![b'x'; 2000].into());
    append(&mut log, None, None, vec![entry(2, 1, long)]);
    drop(log);
    modify_file(&files_with_prefix(&dir, "segment-")[0], |content| {
        let last = content.iter().rposition(|&byte| byte != 0).unwrap() / SECTOR * SECTOR;
        content[last..last + SECTOR].fill(0);
    });
    let told = verify(&dir);
    assert_eq!(told.code, Some(0), "{}", told.out);
    told.assert_contains("verdict sound, with a torn write at its end");
    told.assert_contains("drops a torn write of 2048 bytes, which was never acknowledged");
    told.assert_contains("1 entry after index 0 up to 1@1");
    assert_eq!(verify_json(&dir)["verdict"], "torn");
    let told = dump(&dir);
    assert_eq!(told.code, Some(0));
    told.assert_contains("torn: 2048 bytes of a write that was never acknowledged");
    assert_eq!(open_log(&dir, &[1, 2, 3]).snapshots().held(), []);
    assert_eq!(verify(&dir).code, Some(0), "repaired");
}

/// Damages the third batch of the first segment.
fn corrupt_third_batch(dir: &Path) -> String {
    let first = &files_with_prefix(dir, "segment-")[0];
    modify_file(first, |content| content[HEADERS + 2 * SECTOR + 200] ^= 1);
    file_name(first).to_owned()
}

#[test]
fn mid_log_corruption_reports_offset_and_recovery() {
    let (_parent, dir) = temp_log_dir();
    write_sample_log(&dir, &[1, 2, 3]);
    let segment = corrupt_third_batch(&dir);
    let before = dir_contents(&dir);
    let told = verify(&dir);
    assert_eq!(told.code, Some(3), "{}", told.out);
    told.assert_contains(&format!(
        "damage {segment} at offset 9216: a batch is damaged: the payload of the \
        record of 2@1 does not match its checksum; the batch at offset 9728 shows"
    ));
    told.assert_contains("verdict damaged, and entries are lost here");
    told.assert_contains(
        "comes back limping with term=2 vote=n1 and 1 entry after index 0 up to 1@1; what it had \
        up to 4@2 may be lost",
    );
    told.assert_contains(&format!("sets aside, as .broken: {segment}"));
    told.assert_contains("to do keep a copy");
    let report = verify_json(&dir);
    assert_eq!(report["verdict"], "limping");
    assert_eq!(report["start"]["lost_index"], 4);
    assert_eq!(report["damages"][0]["offset"], 9216);
    let told = dump(&dir);
    assert_eq!(told.code, Some(3));
    told.assert_contains("1@1 2024");
    told.assert_contains(&format!("! {segment} at offset 9216: a batch is damaged"));
    assert!(!told.out.contains("alice"), "{}", told.out);
    assert_eq!(dir_contents(&dir), before);
}

#[test]
fn corrupt_sole_voter_requires_data_loss_flag() {
    let (_parent, dir) = temp_log_dir();
    let mut log = open_log(&dir, &[1]);
    for index in 1..=4 {
        let vote = (index == 1).then_some(1);
        append(&mut log, vote, None, vec![entry(index, 1, add_vote("alice", 1, None))]);
    }
    log.close().unwrap();
    corrupt_third_batch(&dir);
    let told = verify(&dir);
    assert_eq!(told.code, Some(3));
    told.assert_contains(
        "verdict a node cannot start on this start is refused: the log is corrupt",
    );
    told.assert_contains("this node is the only voter");
    assert_eq!(
        collapse_whitespace(&told.out).matches("a batch is damaged").count(),
        1,
        "once is enough: {}",
        told.out
    );
    told.assert_contains(
        "with --accept-data-loss it keeps term=1 vote=n1 and 1 entry after index 0 up to 1@1, and \
         drops what followed",
    );
    let report = verify_json(&dir);
    assert_eq!(
        (&report["verdict"], &report["start"]["does"]),
        (&"refused".into(), &"refused".into())
    );
    assert_eq!(report["with_accept_data_loss"]["last_index"], 1);
}

#[test]
#[ignore = "slow: left to the gate"]
fn corrupt_redundant_header_is_reported_as_repairable() {
    for file in ["IDENTITY", "segment-"] {
        let (_parent, dir) = temp_log_dir();
        write_sample_log(&dir, &[1, 2, 3]);
        modify_file(&files_with_prefix(&dir, file)[0], |content| content[50] ^= 1);
        let told = verify(&dir);
        assert_eq!(told.code, Some(3), "{}", told.out);
        told.assert_contains("verdict damaged, but nothing is lost that is still needed");
        assert_eq!(verify_json(&dir)["verdict"], "damaged");
        assert_eq!(dump(&dir).code, Some(3));
        open_log(&dir, &[1, 2, 3]).close().unwrap();
        assert_eq!(verify(&dir).code, Some(0), "repaired");
    }
}

#[test]
fn corrupt_snapshot_is_reported() {
    let (_parent, dir) = temp_log_dir();
    write_long_log(&dir);
    let snapshot = &files_with_prefix(&dir, "snapshot-")[0];
    modify_file(snapshot, |content| content[70_000] ^= 1);
    let told = verify(&dir);
    assert_eq!(told.code, Some(3), "{}", told.out);
    told.assert_contains(&format!(
        "damage {} at offset 0: its content at 65536",
        file_name(snapshot)
    ));
    told.assert_contains(&format!("{}  damaged", file_name(snapshot)));
    modify_file(snapshot, |content| content.truncate(600));
    let told = dump(&dir);
    assert_eq!(told.code, Some(3));
    told.assert_contains(&format!("! {} at offset 0: it", file_name(snapshot)));
}

#[test]
fn dump_works_with_corrupt_identity_file() {
    let (_parent, dir) = temp_log_dir();
    write_sample_log(&dir, &[1, 2, 3]);
    fs::write(dir.join("IDENTITY"), [0xEE; 8192]).unwrap();
    let told = verify(&dir);
    assert_eq!(told.code, Some(3), "{}", told.out);
    told.assert_contains("start is refused: the log is corrupt: IDENTITY at offset 0: both of its copies are damaged");
    told.assert_contains("removed from the cluster and added again");
    let told = dump(&dir);
    assert_eq!(told.code, Some(3));
    told.assert_contains("add_vote default alice +10");
    fs::remove_file(dir.join("IDENTITY")).unwrap();
    assert_eq!(verify(&dir).code, Some(3), "it is missing");
    dump(&dir).assert_contains("add_vote default alice +10");
}

#[test]
fn segment_from_another_directory_is_reported() {
    let (_parent, dir) = temp_log_dir();
    let (_other, other) = temp_log_dir();
    write_sample_log(&dir, &[1, 2, 3]);
    write_sample_log(&other, &[1, 2, 3]);
    let segment = &files_with_prefix(&dir, "segment-")[0];
    fs::copy(other.join(file_name(segment)), segment).unwrap();
    let told = verify(&dir);
    assert_eq!(told.code, Some(3));
    told.assert_contains("it belongs to another directory");
}

/// The command reports any damage, with a documented exit code.
#[test]
#[ignore = "slow: left to the gate"]
fn random_corruption_is_reported_without_panic() {
    let (_parent, original) = temp_log_dir();
    write_long_log(&original);
    let intact = dir_contents(&original);
    let damaged = AtomicU64::new(0);
    test_size::run_seeds(60, |seed| {
        let (mut random, mut files) = (fastrand::Rng::with_seed(seed), intact.clone());
        for _ in 0..random.usize(1..=3) {
            let (_, content) = &mut files[random.usize(..intact.len())];
            if content.is_empty() {
                continue;
            }
            let start = random.usize(..content.len());
            let end = content.len().min(start + random.usize(1..=600));
            match random.u8(..3) {
                0 => content.truncate(start),
                _ => random.fill(&mut content[start..end]),
            }
        }
        let (_parent, dir) = temp_log_dir();
        for (path, content) in files {
            fs::write(dir.join(path.file_name().unwrap()), content).unwrap();
        }
        let (verified, dumped) = (verify(&dir), dump(&dir));
        assert_matches!(verified.code, Some(0 | 3), "{:?}: {}", verified.code, verified.err);
        assert_matches!(dumped.code, Some(0 | 3), "{:?}: {}", dumped.code, dumped.err);
        serde_json::from_str::<Value>(&run(&["log", "verify", "-ojson"], &dir).out).unwrap();
        damaged.fetch_add(u64::from(verified.code == Some(3)), Relaxed);
    });
    assert!(
        !test_size::has_default_seeds() || damaged.load(Relaxed) > 20,
        "only {damaged:?} are damaged"
    );
}
