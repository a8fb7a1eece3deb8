//! Commands for players and operators of a board: submit scores, follow the board, measure the
//! cluster and back it up.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::sync::mpsc;

use serde_json::Value;
use service_tests::program::{
    ChildProcess, NodeArguments, leaderboard_command, node_command, run_cli, run_cli_ok,
    start_node, start_single_node,
};

#[test]
#[ignore = "slow: left to the gate"]
fn submitted_scores_appear_in_top_and_rank() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    assert_eq!(run_cli_ok("submit default alice 10", &at), "alice has 10, rank 1 of 1\n");
    assert_eq!(run_cli_ok("submit default bob -3", &at), "bob has -3, rank 2 of 2\n");
    assert_eq!(run_cli_ok("submit default alice 5", &at), "alice has 15, rank 1 of 2\n");
    assert_eq!(run_cli_ok("submit default alice -1", &at), "alice has 14, rank 1 of 2\n");
    assert_eq!(run_cli_ok("submit default alice 1", &at), "alice has 15, rank 1 of 2\n");
    assert_eq!(
        run_cli_ok("top default", &at),
        "RANK  SCORE  PLAYER\n1        15  alice\n2        -3  bob\n"
    );
    assert!(run_cli_ok("rank default bob", &at).starts_with("bob has -3, rank 2 of 2, "));
    assert!(run_cli_ok("rank default bob --around 1", &at).contains("bob ◀"));
    let keyed = "submit default bob 1 --idempotency-key once -o json";
    let receipt = run_cli_ok(keyed, &at);
    assert_eq!(run_cli_ok(keyed, &at), receipt, "it counts once");
    let receipt: Value = serde_json::from_str(&receipt).unwrap();
    assert_eq!((&receipt["score"], &receipt["rank"]), (&Value::from(-2), &Value::from(2)));

    assert_eq!(
        run_cli_ok("boards set race --order asc --windows day", &at),
        "race is created as a new board\n"
    );
    assert_eq!(run_cli_ok("boards set race --capacity 9", &at), "race is changed\n");
    run_cli_ok("submit race bob 7", &at);
    assert_eq!(run_cli_ok("submit race bob 8", &at), "bob stays at 7, rank 1 of 1\n");
    let boards = run_cli_ok("boards list", &at);
    assert!(
        boards.contains("race     1        best      asc    ordinal  9         day"),
        "{boards}"
    );
    assert!(run_cli_ok("top race --season day", &at).contains("bob"));
    let seasons = run_cli_ok("boards seasons race", &at);
    assert!(seasons.starts_with("SEASON") && seasons.contains("  1        open   "), "{seasons}");
    assert_eq!(run_cli_ok("boards delete race", &at), "race is deleted\n");

    for (words, code, told) in [
        ("boards set race --order up", 1, "order"),
        ("boards set race --order asc --rules {\"order\":\"asc\"}", 2, "both"),
        ("boards delete default", 1, "votes"),
        ("submit nowhere bob 1", 1, "`boards set` creates one"),
        ("submit default bob 1.5", 2, "whole number"),
        ("submit default bob 1 --metadata {", 2, "JSON"),
        ("top nowhere", 1, "There is no board nowhere"),
        ("top default -n 0", 2, "1..=1000"),
        ("top default --season day", 1, "no such season"),
        ("rank default eve", 1, "eve"),
    ] {
        let (found, stdout, stderr) = run_cli(words, std::slice::from_ref(&at));
        assert_eq!(found, Some(code), "{words}: {stdout}{stderr}");
        assert!(stderr.contains(told), "{words}: {stderr}");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn watch_survives_node_restart_until_sigint() {
    let data = tempfile::tempdir().unwrap();
    let (mut running, at) = start_single_node(data.path());
    run_cli_ok("submit default alice 10", &at);
    let mut watch =
        ChildProcess::start(leaderboard_command(&["watch", "default", "--endpoints", &at]));
    let mut lines = BufReader::new(watch.child.stdout.take().unwrap()).lines();
    let mut next = || lines.next().unwrap().unwrap();
    assert_eq!(next(), "1\t10\talice");
    run_cli_ok("submit default bob 20", &at);
    assert_eq!(next(), "1\t20\tbob");

    running.signal("TERM");
    assert_eq!(running.exit_code(), Some(0));
    let again = NodeArguments { http: &at, ..NodeArguments::single(data.path()) };
    let (_again, address) = start_node(again.command());
    assert_eq!(address, at);
    run_cli_ok("submit default eve 15", &at);
    // The command may show the whole board again after the restart, or only the change.
    assert!(std::iter::repeat_with(next).take(5).any(|line| line == "2\t15\teve"));
    watch.signal("INT");
    assert_eq!(watch.exit_code(), Some(0));
}

#[test]
#[ignore = "slow: left to the gate"]
fn bench_reports_results_and_deletes_its_board() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    let said = run_cli_ok("bench --seconds 1 --connections 4 --reads 20 -o json", &at);
    let said: Value = serde_json::from_str(&said).unwrap();
    assert!(said["acknowledged"].as_u64() > Some(0), "{said}");
    assert_eq!(said["acknowledged"], said["on_the_board"]);
    assert!(said["reads"]["answered"].as_u64() > Some(0), "{said}");
    let slow = run_cli_ok("bench --seconds 1 --rate 20", &at);
    assert!(slow.contains("20 scores acknowledged, 20 on the board"), "{slow}");
    let boards = service_tests::program::request(&at, "GET /v1/boards").text().to_owned();
    assert!(!boards.contains("bench-"), "{boards}");
}

#[test]
fn backup_restores_into_new_cluster() {
    let data = tempfile::tempdir().unwrap();
    let path = |name: &str| data.path().join(name).to_str().unwrap().to_owned();
    let (_node, at) = start_single_node(Path::new(&path("old")));
    run_cli_ok("submit default alice 10 --idempotency-key once", &at);
    let file = path("saved");
    let saved = run_cli_ok(&format!("backup save {file}"), &at);
    assert!(saved.contains("boards: 1, scores: 1,"), "{saved}");
    run_cli_ok("submit default alice 90", &at);

    let restore = |file: &str, cluster: &str, to: &str| {
        let to = path(to);
        let peers = "1=127.0.0.1:1";
        let mut command = leaderboard_command(&["backup", "restore", file, "--cluster", cluster]);
        command.args(["--id", "1", "--peers", peers, "--data-dir", &to]);
        service_tests::program::run(command)
    };
    assert_eq!(restore(&file, "leaderboard", "new").0, Some(2), "the name of the old one");
    assert_eq!(restore(&file, "second", "old").0, Some(3), "a directory in use");
    let (code, stderr) = restore(&file, "second", "new");
    assert_eq!(code, Some(0), "{stderr}");

    let mut new = node_command(Path::new(&path("new")));
    new.args(["--cluster", "second"]);
    let (_new, at) = start_node(new);
    assert!(run_cli_ok("rank default alice", &at).starts_with("alice has 10, "));
    let again = run_cli_ok("submit default alice 10 --idempotency-key once", &at);
    assert_eq!(again, "alice has 10, rank 1 of 1\n", "it was counted in the old one");

    let mut damaged = std::fs::read(&file).unwrap();
    let in_digest = damaged.len() - 20;
    damaged[in_digest] ^= 1;
    std::fs::write(path("damaged"), damaged).unwrap();
    std::fs::write(path("saved.txt"), "a letter").unwrap();
    for (file, told) in [
        (path("damaged"), "hash"),
        (path("missing"), "No such file"),
        (path("saved.txt"), "not a leaderboard backup"),
    ] {
        let (code, stderr) =
            service_tests::program::run(leaderboard_command(&["backup", "verify", &file]));
        assert_eq!(code, Some(1), "{file}: {stderr}");
        assert!(stderr.contains(told), "{file}: {stderr}");
    }
    let (code, _, stderr) = run_cli(&format!("backup save {file}"), &[at]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("already exists"), "{stderr}");
}

/// The output of `leaderboard top` for this body of a 200 response.
fn run_top_with_mock_response(body: &str, output: &str) -> (Option<i32>, String) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let top =
        leaderboard_command(&["top", "b", "-o", output, "--endpoints", &address]).spawn().unwrap();
    let (mut stream, _) = listener.accept().unwrap();
    // The request for the board's rules fails.
    drop(listener);
    BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nraft-node: 1\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    let done = top.wait_with_output().unwrap();
    (done.status.code(), String::from_utf8(done.stdout).unwrap())
}

#[test]
fn top_command_accepts_any_metadata_but_only_json() {
    assert_eq!(run_top_with_mock_response("<html>", "json"), (Some(1), String::new()));
    for metadata in ["1e999", r#""\ud83d""#, &("[".repeat(126) + &"]".repeat(126))] {
        let row = format!(r#"{{"rank":1,"player":"eve","score":9,"metadata":{metadata}}}"#);
        let body = format!(r#"{{"of":1,"rows":[{row}]}}"#);
        assert_eq!(run_top_with_mock_response(&body, "json"), (Some(0), format!("{body}\n")));
        assert!(run_top_with_mock_response(&body, "text").1.contains("eve"));
    }
}

#[test]
fn json_output_escapes_terminal_controls() {
    let body = "{\"metadata\":\"\u{9b}2J\u{202e}é\"}";
    let escaped = "{\"metadata\":\"\\u009b2J\\u202eé\"}\n";
    assert_eq!(run_top_with_mock_response(body, "json"), (Some(0), escaped.to_owned()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn scores_follow_format_and_decimals_except_in_json() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    run_cli_ok("boards create b --operator latest", &at);
    for (format, decimals, score, shown) in [
        ("number", 2, -5_i64, "-0.05"),
        ("number", 9, 9_007_199_254_740_991, "9007199.254740991"),
        ("time", 0, 59, "0:59"),
        ("time", 3, -3_723_004, "-1:02:03.004"),
        ("time", 3, 71_255, "1:11.255"),
    ] {
        run_cli_ok(
            &format!("boards set b --format {format} --decimals {decimals} --reinterpret-scores"),
            &at,
        );
        let receipt = run_cli_ok(&format!("submit b ann {score}e0"), &at);
        assert_eq!(receipt, format!("ann has {shown}, rank 1 of 1\n"));
    }
    assert_eq!(run_cli_ok("top b", &at), "RANK     SCORE  PLAYER\n1     1:11.255  ann\n");
    assert!(run_cli_ok("rank b ann", &at).starts_with("ann has 1:11.255, "));
    assert!(run_cli_ok("top b -o json", &at).contains(r#""score":71255"#));
    let mut watch = ChildProcess::start(leaderboard_command(&["watch", "b", "--endpoints", &at]));
    let line = BufReader::new(watch.child.stdout.take().unwrap()).lines().next();
    assert_eq!(line.unwrap().unwrap(), "1\t1:11.255\tann");
}

#[test]
#[ignore = "slow: left to the gate"]
fn season_and_ban_commands_report_their_effects() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    for (words, told) in [
        ("boards create cup --season a", "cup is created as a new board\n"),
        ("submit cup ann 7", "ann has 7, rank 1 of 1\n"),
        ("boards set cup --season b", "cup is changed\nseason a has ended\n"),
        ("seasons reopen cup a", "season a is open\nseason b has ended\n"),
        ("seasons end cup current", "season a has ended\n"),
        ("seasons end cup a", "season a had ended already\n"),
        ("seasons seal cup a --yes", "season a is sealed\n"),
        ("players ban ann --delete-scores", "ann is banned, and removed from 1 board\n"),
        ("players bans", "ann\n"),
        ("players unban ann", "ann may submit scores again\n"),
        ("players bans -o json", "{\"players\":[]}\n"),
        ("players remove ann", "ann is removed\n"),
        ("top cup --season previous", "RANK  SCORE  PLAYER\n1         7  (erased)\n"),
    ] {
        assert_eq!(run_cli_ok(words, &at), told, "{words}");
    }
    assert!(run_cli_ok("seasons list cup", &at).contains("a       1        sealed  "));
    assert!(run_cli_ok("boards set cup --seasons-kept 0", &at).contains("season a is discarded"));
}

#[test]
#[ignore = "slow: left to the gate"]
fn rule_flags_are_parsed_or_refused_with_example() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    let rules = "--utc-offset -03:30 --week-start sunday --seal-after 2h --submission-bounds -5.. \
                 --season a --season-until 2130-12-31T18:00+09:00";
    run_cli_ok(&format!("boards create b {rules}"), &at);
    let shown = run_cli_ok("boards show b", &at);
    for part in
        [" -210 (-03:30)\n", " sunday\n", " 7200\n", " -5..\n", "(2130-12-31T09:00:00.000Z)"]
    {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    run_cli_ok("boards set b --season-until never --seal-after never", &at);
    assert!(run_cli_ok("boards show b -o json", &at).contains(r#""season_until_ms":null"#));
    for (words, code, told) in [
        ("boards create b", 1, "`leaderboard boards set --endpoints "),
        ("boards set b --utc-offset 9", 2, "+09:00"),
        ("boards set b --season-until 2130-12-31T18:00", 2, "offset"),
        ("boards set b --season-until 2130-02-30T18:00Z", 2, "a date"),
        ("boards set b --seal-after 1x", 2, "7d"),
        ("boards set b --bounds 5", 2, "0..100"),
        ("seasons seal b a --yes", 1, "has ended"),
        ("submit b ann 1 --season week", 1, "own name"),
    ] {
        let (found, _, stderr) = run_cli(words, std::slice::from_ref(&at));
        assert!(found == Some(code) && stderr.contains(told), "{words}: {found:?} {stderr}");
    }
}

#[test]
fn misplaced_config_key_is_refused_with_its_table() {
    let data = tempfile::tempdir().unwrap();
    let file = data.path().join("options.toml");
    for (text, told) in
        [("[node]\nlog-format = 'json'", "above the first table"), ("cluster = 'a'", "[node]")]
    {
        std::fs::write(&file, text).unwrap();
        let command =
            leaderboard_command(&["completions", "bash", "--config", file.to_str().unwrap()]);
        let (code, stderr) = service_tests::program::run(command);
        assert!(code == Some(2) && stderr.contains(told), "{text}: {stderr}");
    }
}

/// Answers every request with 200 and this body, as the service does behind a proxy that
/// normalises paths. Returns its address, and the request lines.
fn start_mock(body: &'static str) -> (String, mpsc::Receiver<String>) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, (seen, lines)) = (listener.local_addr().unwrap().to_string(), mpsc::channel());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = head.take_while(|line| !line.is_empty()).collect();
            let _ = seen.send(head[0].clone());
            let _ = write!(
                stream,
                "HTTP/1.1 200 OK\r\nconnection: close\r\nraft-node: 1\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            // An unread body would reset the connection.
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
    (address, lines)
}

#[test]
#[ignore = "slow: left to the gate"]
fn player_commands_name_player_in_query_and_refuse_answer_about_another() {
    let (at, lines) =
        start_mock(r#"{"player":"bob","rank":1,"score":1,"of":1,"percentile":1,"rows":[]}"#);
    for words in [
        "players set b ../x 1",
        "players rename ../x y",
        "players remove ../x",
        "players remove ../x --board b --season s",
        "players ban ../x",
        "players unban ../x",
        "rank b ../x -o json",
        "rank b ../x --around 1",
    ] {
        let (code, _, stderr) = run_cli(words, std::slice::from_ref(&at));
        assert!(code == Some(1) && stderr.contains("the answer is not about"), "{words}: {stderr}");
        let line = lines.try_iter().last().unwrap();
        let (path, query) = line.split_once('?').unwrap();
        assert!(!path.contains("..") && query.starts_with("player=..%2Fx"), "{line}");
    }
}

#[test]
fn board_name_that_a_proxy_would_normalise_is_not_sent() {
    let (at, lines) = start_mock("{}");
    for words in ["boards delete ../cluster/members/3", "players remove ann --board .."] {
        let (code, _, stderr) = run_cli(words, std::slice::from_ref(&at));
        assert!(code == Some(1) && stderr.contains("a proxy may turn"), "{words}: {stderr}");
        assert!(lines.try_iter().all(|line| line.starts_with("GET ")), "{words}");
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn names_with_url_syntax_reach_their_board_and_player() {
    let data = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(data.path());
    run_cli_ok("boards create a/b", &at);
    for name in ["...", "-", "a//b", "a+b&c=%", "zoe\u{308}"] {
        run_cli_ok(&format!("players set a/b {name} 7"), &at);
        run_cli_ok(&format!("rank a/b {name} --around 1"), &at);
        run_cli_ok(&format!("players ban {name}"), &at);
    }
    assert_eq!(run_cli_ok("players bans", &at), "-\n...\na+b&c=%\na//b\nzoë\n");
}

#[test]
fn watch_leaves_node_without_leader_and_says_so() {
    let (cut_off, _) = start_mock("event: bookmark\ndata: {\"index\":1,\"leader\":null}\n\n");
    let (other, _) = start_mock("event: resync\ndata: {\"why\":\"board_deleted\"}\n\n");
    let (code, _, stderr) = run_cli("watch b", &[cut_off, other]);
    assert!(code == Some(0) && stderr.contains("the list may be old"), "{stderr}");
}

#[test]
fn write_that_fails_in_one_cluster_does_not_go_on_to_another() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, other) = start_single_node(directory.path());
    run_cli_ok("boards set kept", &other);
    // A node of the first cluster, which has lost its majority.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let first = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let refusal = r#"{"code":"no_leader","outcome":"not_applied","retry":"safe"}"#;
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines();
            lines.map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
            let answer = format!(
                "HTTP/1.1 503 -\r\nconnection: close\r\nraft-node: 1\r\nraft-cluster: {:032x}\r\n\r\n{refusal}",
                1
            );
            let _ = stream.write_all(answer.as_bytes());
        }
    });
    let (code, _, said) = run_cli("boards delete kept --yes --timeout 1s", &[first, other.clone()]);
    assert_eq!(code, Some(1), "{said}");
    assert!(run_cli_ok("boards list", &other).contains("kept"));
}
