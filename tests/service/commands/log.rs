//! `leaderboard log`: the real program on directories that the real log wrote, intact and damaged.

mod dump;
mod fixtures;
mod verify;

use std::fs;

use fixtures::{
    add_vote, append, dir_contents, dump, entry, file_name, files_with_prefix, open_log, run,
    temp_log_dir, verify, verify_json, write_long_log, write_sample_log,
};

#[test]
fn non_log_path_exits_1_and_is_unchanged() {
    let (parent, dir) = temp_log_dir();
    let missing = parent.path().join("missing");
    let file = parent.path().join("file");
    fs::write(&file, "hello").unwrap();
    let foreign = parent.path().join("foreign");
    fs::create_dir(&foreign).unwrap();
    fs::write(foreign.join("notes.txt"), "hello").unwrap();
    for (path, reason) in [
        (&missing, "there is no such directory"),
        (&file, "it is a file"),
        (&dir, "there is neither an identity nor a segment in it"),
        (&foreign, "there is neither an identity nor a segment in it"),
    ] {
        for told in [dump(path), verify(path)] {
            assert_eq!((told.code, told.out.as_str()), (Some(1), ""), "{}", told.err);
            assert!(told.err.contains(reason), "{}", told.err);
            assert!(told.err.contains(path.to_str().unwrap()), "{}", told.err);
        }
        assert_eq!(verify_json(path)["verdict"], "no_log");
    }
    assert!(!missing.exists() && files_with_prefix(&dir, "").is_empty());
    assert_eq!(files_with_prefix(&foreign, "").len(), 1);
}

/// Even if it was never committed, and without the other nodes.
#[test]
fn backup_from_data_dir_includes_uncommitted_entries() {
    let (parent, dir) = temp_log_dir();
    let mut log = open_log(&dir, &[1, 2, 3]);
    let entries = (1..=3).map(|index| entry(index, 1, add_vote("alice", 10, None)));
    append(&mut log, Some(1), None, entries.collect());
    let file = parent.path().join("rescue.backup");
    let words = ["backup", "save", file.to_str().unwrap(), "--data-dir"];
    let told = run(&words, &dir);
    assert_eq!(told.code, Some(3), "a node runs on it: {}", told.err);
    log.close().unwrap();
    let before = dir_contents(&dir);
    let told = run(&words, &dir);
    assert_eq!(told.code, Some(0), "{}", told.err);
    told.assert_contains("whole; cluster \"test board\" as of entry 3, boards: 1, scores: 1");
    assert_eq!(dir_contents(&dir), before);
    let again = run(&words, &dir);
    assert!(again.code == Some(1) && again.err.contains("already exists"), "{}", again.err);
    let told = run(&["backup", "save", "other.backup", "--data-dir"], parent.path());
    assert!(told.err.contains("there is no log"), "{}", told.err);
}

#[test]
fn directory_in_use_is_rejected_until_closed() {
    let (_parent, dir) = temp_log_dir();
    let log = open_log(&dir, &[1, 2, 3]);
    for told in [dump(&dir), verify(&dir)] {
        assert_eq!((told.code, told.out.as_str()), (Some(3), ""), "{}", told.err);
        assert!(told.err.contains("is in use: a node runs on it"), "{}", told.err);
    }
    assert_eq!(verify_json(&dir)["verdict"], "in_use");
    log.close().unwrap();
    assert_eq!(verify(&dir).code, Some(0));
}

#[test]
fn unreadable_segment_exits_4() {
    let (_parent, dir) = temp_log_dir();
    write_long_log(&dir);
    let segment = &files_with_prefix(&dir, "segment-")[0];
    fs::remove_file(segment).unwrap();
    // A directory in place of the file cannot be read, not even by root.
    fs::create_dir(segment).unwrap();
    let told = verify(&dir);
    assert_eq!(told.code, Some(4), "{}{}", told.out, told.err);
    told.assert_contains(&format!("{}  unreadable", file_name(segment)));
    told.assert_contains("verdict not all of it can be read");
    told.assert_contains("sealed");
    assert_eq!(verify_json(&dir)["verdict"], "unreadable");
    assert_eq!(dump(&dir).code, Some(4));
}

#[test]
#[ignore = "slow: left to the gate"]
fn bad_usage_exits_2_and_help_has_examples() {
    let (_parent, dir) = temp_log_dir();
    write_sample_log(&dir, &[1, 2, 3]);
    for words in [
        &["log", "dump", "--from", "3", "--to", "2"][..],
        &["log", "dump", "--from", "x"],
        &["log", "verify", "-o", "xml"],
        &["log", "fly"],
        &["log"],
    ] {
        assert_eq!(run(words, &dir).code, Some(2), "{words:?}");
    }
    for words in [["log", "dump", "--help"], ["log", "verify", "--help"]] {
        let told = run(&words, &dir);
        assert_eq!(told.code, Some(0));
        told.assert_contains("Examples:");
        told.assert_contains("Exit codes: 0");
        told.assert_contains("Stop the node first");
    }
}
