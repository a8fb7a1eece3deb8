//! What a command has not been told of stays: metadata, a late score, an erasure.

use service_tests::program::{run_cli, run_cli_ok, start_single_node};

#[track_caller]
fn assert_refused(line: &str, at: &str, why: &str) {
    let (code, _, stderr) = run_cli(line, &[at.to_owned()]);
    assert!(code == Some(1) && stderr.contains(why), "{line}: {stderr}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn correction_keeps_metadata_unless_it_names_other() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(directory.path());
    run_cli_ok("submit default ann 1 --metadata 7", &at);
    for (correction, row) in [("2", "2,7"), ("3 --metadata 8", "3,8"), ("4 --metadata null", "4")] {
        run_cli_ok(&format!("players set default ann {correction}"), &at);
        assert!(run_cli_ok("export default", &at).ends_with(&format!("\nann,{row}\n")), "{row}");
    }
}

#[test]
fn rename_of_board_with_late_score_is_refused_until_copy_has_it() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    let copy = |name: &str| {
        let file = directory.path().join(name).display().to_string();
        run_cli_ok(&format!("backup save {file}"), &at);
        run_cli_ok(&format!("backup restore-board {file} old --as new --replace"), &at);
        format!("boards delete old --unchanged-since {file}")
    };
    run_cli_ok("boards set old --windows week", &at);
    let delete = copy("first.backup");
    run_cli_ok("submit old ann 1", &at);
    assert_refused(&delete, &at, "has changed since that backup");
    let delete = copy("second.backup");
    run_cli_ok("submit default bob 1", &at);
    run_cli_ok("players name bob Bob", &at);
    run_cli_ok(&delete, &at);
    assert_eq!(run_cli_ok("export new", &at), "player,score\nann,1\n");
}

#[test]
fn restore_of_board_from_file_before_erasure_needs_consent() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    let [before, after] =
        ["before", "after"].map(|it| directory.path().join(it).display().to_string());
    run_cli_ok("submit default ann 1", &at);
    run_cli_ok(&format!("backup save {before}"), &at);
    run_cli_ok("players remove ann", &at);
    run_cli_ok(&format!("backup save {after}"), &at);
    let restore =
        |file: &str, name: &str| format!("backup restore-board {file} default --as {name}");
    assert_refused(&restore(&before, "a"), &at, "erased players may come back");
    run_cli_ok(&restore(&after, "a"), &at);
    run_cli_ok(&(restore(&before, "b") + " --with-erased"), &at);
    assert_eq!(run_cli_ok("export b", &at), "player,score\nann,1\n");
}
