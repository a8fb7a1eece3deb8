//! Display names from files, and into files with ranks. The default board sums, so a row that counts
//! twice shows.

use std::fs;
use std::time::Instant;

use serde_json::json;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::program::{run, run_cli_ok};
use service_tests::single_node::SingleNode;

const WITH_NAMES: &str = "import default a.csv --name-column nick";

/// Returns standard output, then standard error.
#[track_caller]
fn run_at(node: &SingleNode, line: &str, exit_code: i32) -> String {
    let output = node.command(line).output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(exit_code), "{line}: {said}");
    said
}

fn write_rows(node: &SingleNode, rows: &str) {
    fs::write(node.path("a.csv"), format!("player,nick,score\n{rows}")).unwrap();
}

#[track_caller]
fn assert_board_has(node: &SingleNode, rows: &str) {
    let exported = run_cli_ok("export default --names", &node.at);
    assert_eq!(exported, format!("player,display_name,score\n{rows}"));
}

#[test]
fn import_sets_names_of_counted_rows_and_reports_refused_ones() {
    let node = SingleNode::start();
    run_at(&node, "players name u2 Polite --exact-id", 0);
    run_at(&node, "players name u4 Kept --exact-id --no-lock", 0);
    run_at(&node, "players ban u6 --exact-id --yes", 0);
    write_rows(&node, "u1,Ann,50\nu2,Rude,41\nu3,a\u{200b}b,30\nu4,,22\nu5,Eve,many\nu6,Bot,7\n");

    let said = run_at(&node, &format!("{WITH_NAMES} --strict --dry-run"), 1);
    assert!(said.contains("3 display names to set, 1 refused"), "{said}");
    let said = run_at(&node, WITH_NAMES, 0);
    for part in [
        "4 counted, 2 refused\n1 display name set, 2 refused",
        "line 3: the display name of u2 is refused: A moderator",
        "line 4: the display name of u3 is refused: it has a character",
    ] {
        assert!(said.contains(part), "{said}");
    }
    assert_board_has(&node, "u1,Ann,50\nu2,Polite,41\nu3,,30\nu4,Kept,22\n");
    assert!(!run_at(&node, "players find Bot", 0).contains("u6"));

    // A corrected row brings its name along.
    let list = node.path("a.csv.refused.csv");
    fs::write(&list, fs::read_to_string(&list).unwrap().replace("many", "9")).unwrap();
    let advice = said.split_once("and run `leaderboard ").unwrap().1.split_once('`').unwrap().0;
    run_at(&node, advice, 0);
    assert_board_has(&node, "u1,Ann,50\nu2,Polite,41\nu3,,30\nu4,Kept,22\nu5,Eve,9\n");
}

#[test]
fn file_that_has_counted_brings_only_its_names_and_those_once() {
    let node = SingleNode::start();
    write_rows(&node, "u1,Ann,5\n");
    run_at(&node, "import default a.csv", 0);

    let said = run_at(&node, WITH_NAMES, 0);
    assert!(said.contains("0 counted, 0 refused\n1 display name set"), "{said}");
    assert_board_has(&node, "u1,Ann,5\n");

    run_at(&node, "players name u1 Anna --no-lock", 0);
    run_at(&node, WITH_NAMES, 5);
    assert_board_has(&node, "u1,Anna,5\n");
}

#[test]
fn strict_import_with_invalid_name_counts_nothing() {
    let node = SingleNode::start();
    write_rows(&node, "u1,Ann,5\nu2,#N/A,7\n");

    let said = run_at(&node, &format!("{WITH_NAMES} --strict"), 1);
    assert!(said.contains("line 3: ") && said.contains("nothing has counted"), "{said}");
    assert_board_has(&node, "");
}

#[test]
fn import_that_has_begun_without_names_does_not_continue_with_them() {
    let node = SingleNode::start();
    write_rows(&node, "u1,Ann,5\n");
    let note = json!({
        "target": "", "from_line": 0, "place": { "rows": 1, "line": 2, "hash": "" },
        "counted": 1, "repeated": 0, "refused": 0, "refused_bytes": 0,
    });
    fs::write(node.path("a.csv.import"), note.to_string()).unwrap();

    assert!(run_at(&node, WITH_NAMES, 2).contains("has begun without --name-column"));
}

/// A cluster that holds the version 10 refuses the list, after the scores of its batch have counted.
#[test]
#[ignore = "slow: left to the gate"]
fn import_stopped_between_scores_and_names_continues_with_those_names() {
    let mut node = SingleNode::start();
    node.replace("held", &["--version-max", "10"]);
    let rows: String = (1..=1500).rev().map(|n| format!("u{n},Name {n},{n}\n")).collect();
    write_rows(&node, &rows);
    let said = run_at(&node, WITH_NAMES, 1);
    assert!(said.contains("1000 counted so far"), "{said}");

    node.process.signal("KILL");
    node.process.exit_code();
    node.replace("held", &[]);
    // The version rises a moment after the start.
    let deadline = Instant::now() + TEST_TIMEOUT;
    while let (Some(1), stderr) = run(node.command(WITH_NAMES)) {
        assert!(Instant::now() < deadline, "{stderr}");
    }
    assert_board_has(&node, &rows);
}

#[test]
fn export_has_ranks_by_rule_of_board_and_names_only_on_request() {
    let node = SingleNode::start();
    // The first score is the sum of the others, and yet no total.
    write_rows(&node, "u1,,11\nu2,=Bo,5\nu3,Cy,5\nu4,Di,1\n");
    for (board, [third, fourth]) in
        [("ordinal", [3, 4]), ("competition", [2, 4]), ("dense", [2, 3])]
    {
        run_at(&node, &format!("boards set {board} --ranking {board}"), 0);
        run_at(&node, &format!("import {board} a.csv --name-column nick --totals keep"), 0);
        run_at(&node, &format!("export {board} {board}.csv --ranks --names"), 0);

        let rows = format!("1,u1,,11\n2,u2,'=Bo,5\n{third},u3,Cy,5\n{fourth},u4,Di,1\n");
        let file = fs::read_to_string(node.path(&format!("{board}.csv"))).unwrap();
        assert_eq!(file, format!("rank,player,display_name,score\n{rows}"));
    }

    assert_eq!(run_at(&node, "export dense", 0), "player,score\nu1,11\nu2,5\nu3,5\nu4,1\n");
    let objects = run_at(&node, "export dense --format jsonl --ranks --names", 0);
    let first = r#"{"rank":1,"player":"u1","display_name":null,"score":11}"#;
    let second = r#"{"rank":2,"player":"u2","display_name":"=Bo","score":5}"#;
    assert!(objects.starts_with(&format!("{first}\n{second}\n")), "{objects}");
}
