//! Commands take scores as the board shows them.

use service_tests::program::{run_cli, run_cli_ok, start_single_node};

#[test]
#[ignore = "slow: left to the gate"]
fn score_with_point_or_colon_is_read_as_shown() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    run_cli_ok("boards create laps --operator latest --format time --decimals 3", &at);
    for (typed, stored) in [
        ("1:12.350", 72_350),
        ("83.456", 83_456),
        ("83.000", 83_000),
        ("83.0", 83_000),
        ("1:02:03", 3_723_000),
        ("83e0", 83),
        ("83456e0", 83_456),
    ] {
        for command in ["submit", "players set"] {
            let receipt = run_cli_ok(&format!("{command} laps ann {typed} -o json"), &at);
            assert!(receipt.contains(&format!(r#""score":{stored},"#)), "{typed}: {receipt}");
        }
    }
    for (typed, stored) in [("-0.5", -500), ("0", 0)] {
        let receipt = run_cli_ok(&format!("submit laps ann {typed} -o json"), &at);
        assert!(receipt.contains(&format!(r#""score":{stored},"#)), "{typed}: {receipt}");
        let (code, _, stderr) =
            run_cli(&format!("players set laps ann {typed}"), std::slice::from_ref(&at));
        assert!(code == Some(1) && stderr.contains("more than zero"), "{typed}: {stderr}");
    }
    assert_eq!(run_cli_ok("submit default ann 12.0", &at), "ann has 12, rank 1 of 1\n");
}

#[test]
#[ignore = "slow: left to the gate"]
fn score_that_does_not_fit_board_is_usage_error() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    run_cli_ok("boards create laps --format time --decimals 3", &at);
    for typed in ["83.4567", "83,456", "1.12.350", "1:60", "1:12:350", "83.", "9007199254741.0"] {
        let (code, _, stderr) =
            run_cli(&format!("submit laps a {typed}"), std::slice::from_ref(&at));
        assert!(code == Some(2) && stderr.contains("1:12.350"), "{typed}: {stderr}");
    }
    assert_eq!(run_cli_ok("top laps", &at), "");
    assert_eq!(run_cli("submit default ann 1:12", &[at]).0, Some(2));
}

#[test]
#[ignore = "slow: left to the gate"]
fn bounds_are_read_by_rules_after_change() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    for (board, options, shown) in [
        ("a", "--decimals 2 --bounds -1.5..83.00", " -150..8300 (-1.50..83.00)\n"),
        ("a", "--bounds 2.0..", " 200.. (2.00..)\n"),
        ("a", "--format time --decimals 3 --bounds ..1:00", " ..60000 (..1:00.000)\n"),
        ("b", "--like a --submission-bounds 0:30..", " 30000.. (0:30.000..)\n"),
        ("b", r#"--rules {"decimals":1} --bounds 2.0.."#, " 20.. (0:02.0..)\n"),
    ] {
        run_cli_ok(&format!("boards set {board} {options}"), &at);
        let rules = run_cli_ok(&format!("boards show {board}"), &at);
        assert!(rules.contains(shown), "{options}: {rules}");
    }
}

#[test]
fn import_with_zero_fractions_is_read_as_shown() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(&data.path().join("node"));
    let file = data.path().join("scores.csv");
    std::fs::write(&file, "player,score\nann,41.00\nbob,40.0\n").unwrap();
    run_cli_ok("boards create b --decimals 2", &at);
    run_cli_ok(&format!("import b {}", file.display()), &at);
    assert_eq!(
        run_cli_ok("top b", &at),
        "RANK  SCORE  PLAYER\n1     41.00  ann\n2     40.00  bob\n"
    );
}

#[test]
#[ignore = "slow: left to the gate"]
fn plain_digits_on_board_with_decimals_are_refused_by_every_command() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    run_cli_ok("boards create laps --format time --decimals 3", &at);
    run_cli_ok("boards create points --decimals 2", &at);
    run_cli_ok("boards set default --decimals 1", &at);
    for words in [
        "submit laps ann 50000#",
        "submit points ann 50000#",
        "submit default ann 50000#",
        "players set points ann 50000#",
        "players set points ann 1.0 --if-score 50000#",
        "boards set laps --bounds 0..50000#",
        "boards set points --submission-bounds 50000#..",
        "boards set a --decimals 2 --bounds 0..50000#",
        "boards set b --like points --bounds 0..50000#",
        "boards create c --decimals 2 --bounds 0..50000#",
    ] {
        let (code, _, stderr) = run_cli(&words.replace('#', ""), std::slice::from_ref(&at));
        let has_both = stderr.contains("50000.0 ") && stderr.contains("50000e0 ");
        assert!(code == Some(2) && has_both, "{words}: {stderr}");
        run_cli_ok(&words.replace('#', ".0"), &at);
    }
}

#[test]
fn export_of_board_with_decimals_is_imported_with_scale_that_it_names() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(&data.path().join("node"));
    run_cli_ok("boards create a --decimals 2", &at);
    run_cli_ok("boards create b --decimals 2", &at);
    run_cli_ok("submit a ann 690.0", &at);
    let file = data.path().join("a.jsonl");
    let file = file.display();
    assert!(run_cli_ok(&format!("export a {file}"), &at).contains("with --scale 1,"));
    let (code, _, stderr) = run_cli(&format!("import b {file}"), std::slice::from_ref(&at));
    assert!(code == Some(1) && stderr.contains("--scale 1 for 690.00"), "{stderr}");
    run_cli_ok(&format!("import b {file} --scale 1"), &at);
    let (_, rows, stderr) = run_cli("export b", std::slice::from_ref(&at));
    assert!(rows == "player,score\nann,69000\n" && stderr.contains("--scale 1"), "{stderr}");
    assert_eq!(run_cli("export default", &[at]).2, "");
}
