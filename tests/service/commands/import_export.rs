//! Boards from files and into files.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Stdio;
use std::time::{Duration, Instant};

use serde_json::Value;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::program::{
    ChildProcess, NodeArguments, leaderboard_command, run, run_cli, run_cli_ok, start_node,
    start_single_node,
};
use service_tests::single_node::SingleNode;
use xxhash_rust::xxh3::xxh3_128;

#[test]
#[ignore = "slow: left to the gate"]
fn board_export_and_import_round_trip() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    run_cli_ok("boards set race --order asc", &at);
    let rows = "player,score,metadata\n\"Smith, J\",-5,\n'=1+1,7,\"{\"\"car\"\":\"\"red\"\"}\"\n\
                second,8,\nfirst,8,\n\"zoë \"\"z\"\"\",12500000,\n";
    fs::write(path("race.csv"), rows).unwrap();
    let said = run_cli_ok(&format!("import race {}", path("race.csv")), &at);
    assert!(said.ends_with("race.csv: 5 counted, 0 refused\n"), "{said}");
    assert!(
        run_cli_ok("rank race second", &at).contains("rank 3 of 5"),
        "before `first`, as in the file"
    );
    assert_eq!(run_cli_ok("export race", &at), rows);
    for name in ["a.csv", "a.tsv", "a.json", "a.jsonl"] {
        let said = run_cli_ok(&format!("export race {}", path(name)), &at);
        assert!(said.ends_with(&format!("{name}: 5 players\n")), "{said}");
        run_cli_ok("boards set copy --order asc", &at);
        run_cli_ok(&format!("import copy {}", path(name)), &at);
        assert_eq!(run_cli_ok("export copy", &at), rows, "{name}");
        run_cli_ok("boards delete copy", &at);
    }
    let (code, _, stderr) =
        run_cli(&format!("export race {}", path("a.csv")), std::slice::from_ref(&at));
    assert!(code == Some(1) && stderr.contains("already exists"), "{stderr}");
}

#[test]
fn import_lists_bad_rows_for_correction() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    run_cli_ok("boards set b --rules {\"bounds\":{\"min\":0,\"max\":99}}", &at);
    fs::write(path("a.csv"), "Name;Points\nann;5\nbob;many\n=eve;100\ncat;1x5\n").unwrap();
    let (code, stdout, stderr) =
        run_cli(&format!("import b {}", path("a.csv")), std::slice::from_ref(&at));
    assert_eq!(code, Some(0), "{stderr}");
    assert!(stdout.ends_with("1 counted, 3 refused\n") && stderr.contains("a.csv.refused.csv"));
    let refused = fs::read_to_string(path("a.csv.refused.csv")).unwrap();
    let lines: Vec<&str> = refused.lines().map(|line| line.split(',').next().unwrap()).collect();
    assert_eq!(lines, ["\u{feff}line", "3", "5", "4"], "{refused}");
    assert!(refused.contains(",'=eve,100,"), "{refused}");
    let corrected = refused.replace("many", "3").replace("100", "10").replace("1x5", "2");
    fs::write(path("b.csv"), corrected).unwrap();
    run_cli_ok(&format!("import b {}", path("b.csv")), &at);
    assert_eq!(run_cli_ok("export b", &at), "player,score\n'=eve,10\nann,5\nbob,3\ncat,2\n");

    // The same rows again count once; what is ambiguous is asked for.
    let (code, _, stderr) =
        run_cli(&format!("import b {}", path("b.csv")), std::slice::from_ref(&at));
    assert!(code == Some(5) && stderr.contains("every row had counted"), "{stderr}");
    fs::write(path("c.csv"), "Name;Points\nann;5.000\n").unwrap();
    let (code, _, stderr) =
        run_cli(&format!("import b {}", path("c.csv")), std::slice::from_ref(&at));
    assert!(
        code == Some(1) && stderr.contains("line 2: ") && stderr.contains("--decimal-mark"),
        "{stderr}"
    );
}

#[test]
fn import_with_only_refused_rows_exits_6_each_time() {
    let node = SingleNode::start();
    run_cli_ok("boards set laps --bounds 10..99", &node.at);
    for (rows, options, exit_code) in [
        ("ann,5\n", "", 6),
        ("ann,5\n", "", 6),
        ("ann,5\n", " --dry-run", 6),
        ("ann,5\nbob,slow\n", "", 6),
        ("ann,5\nbob,50\n", " --strict", 1),
    ] {
        fs::write(node.path("a.csv"), format!("player,score\n{rows}")).unwrap();
        let (code, stderr) = run(node.command(&format!("import laps a.csv{options}")));
        assert_eq!(code, Some(exit_code), "{rows}{options}: {stderr}");
    }
}

/// On this board scores add up, so a row that counts twice shows.
#[test]
#[ignore = "slow: left to the gate"]
fn reimport_of_corrected_file_applies_no_row_twice() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    run_cli_ok("boards set sums --operator sum", &at);
    fs::write(path("a.csv"), "Name;Points\na;1.500\nb;10\n").unwrap();
    let with_mark =
        |mark: &str| format!("import sums {} --add --scale 1 --decimal-mark {mark}", path("a.csv"));
    assert!(run_cli_ok(&with_mark("."), &at).ends_with("1 counted, 1 refused\n"));
    let (code, _, stderr) = run_cli(&with_mark(","), std::slice::from_ref(&at));
    assert!(code == Some(1) && stderr.contains("with other options"), "{stderr}");
    assert!(stderr.contains("undo that import") && stderr.contains("delete the board"), "{stderr}");
    let list = fs::read_to_string(path("a.csv.refused.csv")).unwrap();
    assert!(list.contains("a,1.500"), "the refused attempt leaves it: {list}");
    let (code, stdout, _) = run_cli(&with_mark("."), std::slice::from_ref(&at));
    assert!(code == Some(5) && stdout.ends_with("0 counted, 1 refused\n"), "{stdout}");
    assert_eq!(run_cli_ok("export sums", &at), "player,score\nb,10\n");

    // The first batch reads the same in both ways.
    let ones: String = (0..1000).map(|n| format!("p{n};1\n")).collect();
    fs::write(path("a.csv"), format!("Name;Points\n{ones}x;1.500\ny;10\n")).unwrap();
    assert!(run_cli_ok(&with_mark("."), &at).ends_with("1001 counted, 1 refused\n"));
    let (code, _, stderr) = run_cli(&with_mark(","), std::slice::from_ref(&at));
    assert!(code == Some(1) && stderr.contains("with other options"), "{stderr}");
    assert!(run_cli_ok("rank sums y", &at).contains("y has 10,"));
    run_cli_ok("boards delete sums", &at);
    run_cli_ok("boards set sums --operator sum", &at);

    // The list of refused rows is corrected in two steps.
    fs::write(path("c.csv"), "Name;Points\nc;one\nd;two\n").unwrap();
    let (code, stdout, _) =
        run_cli(&format!("import sums {}", path("c.csv")), std::slice::from_ref(&at));
    assert!(code == Some(6) && stdout.ends_with("0 counted, 2 refused\n"), "{stdout}");
    let list = path("c.csv.refused.csv");
    for (word, number) in [("one", "1"), ("two", "2")] {
        let corrected = fs::read_to_string(&list)
            .unwrap()
            .replace(&format!(",{word},"), &format!(",{number},"));
        fs::write(&list, corrected).unwrap();
        assert!(run_cli_ok(&format!("import sums {list} --add"), &at).contains("1 counted"));
    }
    assert_eq!(run_cli_ok("export sums", &at), "player,score\nd,2\nc,1\n");
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_with_question_in_last_row_counts_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.csv").to_str().unwrap().to_owned();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    run_cli_ok("boards set b --rules {\"bounds\":{\"min\":0,\"max\":9999}}", &at);
    let batch = |score: u32| (0..1000).map(|n| format!("p{n};{score}\n")).collect::<String>();
    fs::write(&file, format!("Name;Points\n{}{}x;\nlast;5,5\n", batch(1), batch(1000))).unwrap();
    let import = |options| run_cli(&format!("import b {file}{options}"), std::slice::from_ref(&at));
    for (options, exit_code, said) in [
        ("", 1, "--decimals 1 b`"),
        (" --scale 10 --strict", 1, "line 2002: the score is missing"),
        (" --scale 10 --dry-run", 0, "1001 to submit, 1001 refused"),
    ] {
        let (code, stdout, stderr) = import(options);
        assert!(
            code == Some(exit_code) && (stdout + &stderr).contains(said),
            "{options}: {stderr}"
        );
        assert_eq!(run_cli_ok("export b", &at), "player,score\n");
    }
    let (_, stdout, stderr) = import(" --scale 10");
    assert!(stdout.ends_with("a.csv: 1001 counted, 1001 refused\n"), "{stdout}");
    assert!(stderr.contains(r#"player in column "Name", score in column "Points""#), "{stderr}");
    // The list has the unit of the file, also for the rows that the board has refused.
    run_cli_ok("boards set wide --like b --rules {\"bounds\":null}", &at);
    run_cli_ok(&format!("import wide {file}.refused.csv"), &at);
    assert!(run_cli_ok("export wide", &at).starts_with("player,score\np0,10000\n"));
}

#[test]
fn command_for_refused_rows_counts_them_as_the_file_was_counted() {
    let node = SingleNode::start();
    let run_ok = |line: &str| {
        let (code, told) = run(node.command(line));
        assert_eq!(code, Some(0), "{line}: {told}");
        told
    };
    run_ok("boards set arcade --windows week");
    fs::write(node.path("old.csv"), "Name;Points\nann;900\nbob;94,6O\n").unwrap();

    let told = run_ok("import arcade old.csv --all-time-only --round");
    let advised = told.split('`').nth(1).unwrap().strip_prefix("leaderboard ").unwrap();
    let list = node.path("old.csv.refused.csv");
    fs::write(&list, fs::read_to_string(&list).unwrap().replace("6O", "60")).unwrap();
    run_ok(advised);

    assert_eq!(run_cli_ok("export arcade", &node.at), "player,score\nann,900\nbob,95\n");
    assert_eq!(run_cli_ok("export arcade --season week", &node.at), "player,score\n");
}

/// Runs an import that refuses a row. Returns the arguments of the command that it advises.
#[track_caller]
fn advice_after_import(node: &SingleNode, arguments: &str) -> String {
    let (code, told) = run(node.command(&format!("import {arguments}")));
    assert_eq!(code, Some(0), "{arguments}: {told}");

    let (_, rest) = told.split_once("and run `leaderboard ").unwrap();
    rest.split_once('`').unwrap().0.to_owned()
}

#[test]
fn command_for_refused_rows_counts_them_in_the_chosen_cluster() {
    let [local, chosen] = [SingleNode::start(), SingleNode::start()];
    fs::write(local.path("old.csv"), "Name,Points\nann,900\nbob,slow\n").unwrap();

    let advised =
        advice_after_import(&local, &format!("default old.csv --endpoints {}", chosen.at));
    let list = local.path("old.csv.refused.csv");
    fs::write(&list, fs::read_to_string(&list).unwrap().replace(",slow", ",800")).unwrap();
    let (code, told) = run(local.command(&advised));
    assert_eq!(code, Some(0), "{advised}: {told}");

    assert_eq!(run_cli_ok("export default", &chosen.at), "player,score\nann,900\nbob,800\n");
    assert_eq!(run_cli_ok("export default", &local.at), "player,score\n");
}

#[test]
fn command_for_refused_rows_of_json_takes_no_point_for_thousands() {
    let node = SingleNode::start();
    run_cli_ok("boards set laps --decimals 3", &node.at);
    let json = r#"[{"player":"ann","score":"1,5"},{"player":null,"score":1.234}]"#;
    fs::write(node.path("laps.json"), json).unwrap();
    fs::write(node.path("laps.csv"), "Name;Points\ncy;2,5\ndee;slow\n").unwrap();

    let for_json = advice_after_import(&node, "laps laps.json --decimal-mark ,");
    assert!(!for_json.contains("--decimal-mark"), "{for_json}");

    // All scores of a CSV file have the given mark.
    let for_csv = advice_after_import(&node, "laps laps.csv --decimal-mark ,");
    assert!(for_csv.contains("--decimal-mark ','"), "{for_csv}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn copy_by_spreadsheet_export_keeps_names_and_rules() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    let rows = "player,score\nZoë,4\n007,3\n76500000000000001,2\n76500000000000002,1\n";
    fs::write(path("a.csv"), rows).unwrap();
    run_cli_ok("boards set a --rules {\"bounds\":{\"max\":4},\"decimals\":1}", &at);
    run_cli_ok(&format!("import a {} --scale 1", path("a.csv")), &at);
    run_cli_ok(&format!("export a {} --spreadsheet", path("b.csv")), &at);
    let file = fs::read_to_string(path("b.csv")).unwrap();
    assert!(file.starts_with("\u{feff}player,score\nZoë,4\n=\"007\",3\n"), "{file}");
    run_cli_ok("boards set b --like a", &at);
    run_cli_ok(&format!("import b {} --strict --scale 1", path("b.csv")), &at);
    assert_eq!(run_cli_ok("export b", &at), rows);
    fs::write(path("c.csv"), "player,score\nada,0.1\nbo,0.5\n").unwrap();
    let import =
        || run_cli(&format!("import b {} --strict", path("c.csv")), std::slice::from_ref(&at));
    let (code, stdout, _) = import();
    assert!(code == Some(1) && stdout.ends_with("1 counted, 1 refused\n"), "{stdout}");
    fs::write(path("c.csv"), "cy,1\n").unwrap();
    assert!(import().2.contains("--scale 10 "));
    fs::write(path("c.csv"), "cy,0.2\ndan,0.5\n").unwrap();
    assert!(import().1.ends_with("1 counted, 1 refused\n"));
    assert!(fs::read_to_string(path("c.csv.refused.csv")).unwrap().contains("scale by 10,"));
}

/// A proxy that speaks HTTP/1.0 ends a body by closing the connection, also if the node has died.
#[test]
fn export_cut_off_behind_proxy_fails() {
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let at = [proxy.local_addr().unwrap().to_string()];
    std::thread::spawn(move || {
        for mut client in proxy.incoming().flatten() {
            BufReader::new(&client).lines().map_while(Result::ok).find(String::is_empty);
            let _ = client
                .write_all(b"HTTP/1.0 200 OK\r\nraft-node: 1\r\nExport-Rows: 2\r\n\r\nplayer,score\nada,41\nbo,3");
        }
    });
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.csv");
    for to in ["-", file.to_str().unwrap()] {
        let (code, _, stderr) = run_cli(&format!("export b {to} --timeout 1s"), &at);
        assert!(code != Some(0) && stderr.contains("cut off") && !file.exists(), "{stderr}");
        assert!(!stderr.contains("no node answers"), "{stderr}");
    }
}

/// The importer and the node are killed, each in the middle. On this board scores add up, so a row
/// that counts twice shows.
#[test]
#[ignore = "slow: left to the gate"]
fn import_resumes_after_client_and_node_crash() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let data = directory.path().join("data");
    let (mut running, at) = start_single_node(&data);
    let rows: Vec<String> = (0..10_000).rev().map(|n| format!("player-{n},{n}\n")).collect();
    let rows = format!("player,score\n{}", rows.concat());
    fs::write(path("a.csv"), &rows).unwrap();
    let import = || leaderboard_command(&["import", "default", &path("a.csv"), "--endpoints", &at]);
    let wait_for_note = |before: Option<Vec<u8>>| {
        let deadline = Instant::now() + TEST_TIMEOUT;
        while fs::read(path("a.csv.import")).ok() == before {
            assert!(Instant::now() < deadline, "nothing is imported");
            std::thread::sleep(Duration::from_millis(1));
        }
    };
    let mut first = ChildProcess::start(import());
    wait_for_note(None);
    first.signal("KILL");
    first.exit_code();
    let before = fs::read(path("a.csv.import")).ok();

    let mut second = ChildProcess::start(import());
    wait_for_note(before);
    running.signal("KILL");
    running.exit_code();
    let again = NodeArguments { http: &at, ..NodeArguments::single(&data) };
    let (_again, address) = start_node(again.command());
    assert_eq!(address, at);
    let (code, said) = (second.exit_code(), second.rest_of_log());
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("best rows: player-9999 (9999), "), "{said}");
    assert_eq!(run_cli_ok("export default", &at), rows);
    assert!(!directory.path().join("a.csv.import").exists());
    let (code, stderr) = run(import());
    assert_eq!(code, Some(5), "{stderr}");
    assert_eq!(run_cli_ok("export default", &at), rows, "a repetition counts nothing");
}

/// Imports standard input into the board `sums`. Returns the exit code, and all that is printed.
fn import_piped(input: &str, options: &[&str], at: &str) -> (Option<i32>, String) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = leaderboard_command(&["import", "sums", "-", "--endpoints", at]);
    command.args(options).current_dir(directory.path()).stdin(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // A refused command may not read it.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.wait_with_output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
#[ignore = "slow: left to the gate"]
fn piped_input_counts_once_if_repeated_and_in_full_if_grown_and_added() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(directory.path());
    run_cli_ok("boards set sums --operator sum", &at);
    let ones = |rows: u32| (0..rows).map(|n| format!("p{n};1\n")).collect::<String>();
    for (rows, options, exit_code, told) in [
        (1500, &[][..], 0, "1500 counted"),
        (1500, &[], 5, ": 0 counted"),
        (1600, &[], 1, "needs --add"),
        (1600, &["--add"], 0, "1600 counted"),
    ] {
        let (code, said) = import_piped(&format!("player;score\n{}", ones(rows)), options, &at);
        assert!(code == Some(exit_code) && said.contains(told), "{said}");
    }
    for player in ["p0", "p1200"] {
        assert!(run_cli_ok(&format!("rank sums {player}"), &at).contains(" has 2,"), "{player}");
    }
    let ambiguous = format!("Name;Points\n{}x;1.500\ny;10\n", ones(1000).replace('p', "q"));
    let with_mark =
        |mark| import_piped(&ambiguous, &["--add", "--scale=1", "--decimal-mark", mark], &at);
    assert_eq!(with_mark(".").0, Some(0));
    assert!(with_mark(",").1.contains("with other options"));
    assert!(run_cli_ok("rank sums y", &at).contains("y has 10,"));
}

#[test]
fn piped_input_that_an_older_release_has_imported_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(directory.path());
    run_cli_ok("boards set sums --operator sum", &at);
    let board: Value = serde_json::from_str(&run_cli_ok("boards show sums -o json", &at)).unwrap();
    // The request and the key of release 0.1.1.
    let target = xxh3_128(format!(r#"["sums",{},null]"#, board["created_index"]).as_bytes());
    let batch = "{\"scores\":[\n{\"player\":\"ann\",\"score\":1}\n]\n}";
    let key = xxh3_128(format!("{target:032x}{batch}").as_bytes());
    run_cli_ok(&format!("submit sums ann 1 --idempotency-key import-{key:032x}"), &at);
    // That release refuses the row with `E`, so its batch is the same.
    for input in ["player,score\nann,1\n", "player,score\nann,+1\nbo,E\n"] {
        let (code, said) = import_piped(input, &["--add"], &at);
        assert!(code == Some(1) && said.contains("an older program has imported"), "{said}");
    }
    assert!(run_cli_ok("rank sums ann", &at).contains("ann has 1,"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_refused_before_its_season_counts_once_after_it_has_begun() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(directory.path());
    run_cli_ok("boards set sums --operator sum --season winter", &at);
    let import = || import_piped("player,score\nann,1\n", &["--season=spring"], &at);
    let (code, said) = import();
    assert!(code == Some(1) && said.contains("has no season spring"), "{said}");
    run_cli_ok("boards set sums --season spring", &at);
    assert_eq!((import().0, import().0), (Some(0), Some(5)));
    run_cli_ok("boards set sums --season summer", &at);
    assert_eq!(import().0, Some(5), "it is recognised after the season too");
    assert!(run_cli_ok("rank sums ann", &at).contains("ann has 1,"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_whose_season_ends_meanwhile_names_line_to_continue_from() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    run_cli_ok("boards set sums --operator sum --season spring", &at);
    let rows = format!("player,score\n{}", format!("ann,1{:50}\n", "").repeat(3_000));
    let mut command = leaderboard_command(&["import", "sums", "-", "--season=spring"]);
    command.args(["--endpoints", &at]).stdin(Stdio::piped());
    let mut import = ChildProcess::start(command);
    // The rows overflow the pipe, so the command has checked the season when they are written.
    let mut input = import.child.stdin.take().unwrap();
    input.write_all(rows.as_bytes()).unwrap();
    run_cli_ok("seasons end sums spring", &at);
    drop(input);
    import.wait_for_log("--from-line 2,");
    run_cli_ok("seasons reopen sums spring", &at);
    assert!(import_piped(&rows, &["--season=spring"], &at).1.contains("--from-line 2,"));
    assert_eq!(import_piped(&rows, &["--season=spring", "--from-line=2"], &at).0, Some(0));
    assert!(run_cli_ok("rank sums ann", &at).contains("ann has 3000,"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_whose_board_is_deleted_meanwhile_names_line_to_continue_from() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(&directory.path().join("data"));
    let backup = directory.path().join("backup").display().to_string();
    run_cli_ok("boards set sums --operator sum", &at);
    run_cli_ok(&format!("backup save {backup}"), &at);
    let rows = format!("player,score\n{}", format!("ann,1{:50}\n", "").repeat(3_000));
    let mut command = leaderboard_command(&["import", "sums", "-", "--add", "--endpoints", &at]);
    command.stdin(Stdio::piped());
    let mut import = ChildProcess::start(command);
    let mut input = import.child.stdin.take().unwrap();
    input.write_all(rows.as_bytes()).unwrap();
    run_cli_ok("boards delete sums", &at);
    drop(input);
    import.wait_for_log("--from-line 2,");
    run_cli_ok(&format!("backup restore-board {backup} sums"), &at);
    assert!(import_piped(&rows, &[], &at).1.contains("--from-line 2,"));
    assert_eq!(import_piped(&rows, &["--from-line=2"], &at).0, Some(0));
    assert!(run_cli_ok("rank sums ann", &at).contains("ann has 3000,"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn dry_run_foresees_refused_names_and_both_tell_players_beside_rows() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(directory.path());
    run_cli_ok("boards set sums", &at);
    for mode in ["--dry-run", "--again"] {
        let (_, said) =
            import_piped("Name,Points\nada,3\nzoe\u{308},2\nb\u{200b}o,1\nada,4\n", &[mode], &at);
        assert!(said.contains(", 1 refused") && said.contains("3 players in 4 rows;"), "{said}");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn import_and_dry_run_show_best_and_worst_rows_by_rules_of_board() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(directory.path());
    run_cli_ok(r#"boards set sums --order asc --rules {"format":"time","decimals":1}"#, &at);
    for mode in ["--dry-run", "--strict"] {
        let (_, said) = import_piped(
            "Name,Time\nada,1:02.34\nbo,+4.0\n",
            &["--gaps=add", "--round", mode],
            &at,
        );
        assert!(said.contains("best rows: ada (1:02.3)\nworst rows: bo (1:06.3)\n"), "{said}");
    }
}
