//! `leaderboard cluster` under the control of a program.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{ChildStdout, Stdio};

use serde_json::Value;
use service_tests::polling::wait_until;
use service_tests::program::{ChildProcess, leaderboard_command, request, run, wait_until_ready};
use service_tests::worlds;

type Answers = Lines<BufReader<ChildStdout>>;

/// Starts a cluster of one node on the first free ports from `port` on. Also returns its first line.
fn launch(data: &Path, port: u32, option: &str) -> (ChildProcess, Answers, Value) {
    let mut command = leaderboard_command(&["cluster", "-o", "json", "--nodes=1", "--no-backup"]);
    command.args(["--no-api-keys", &format!("--base-port={port}"), option, "--data-dir"]);
    command.arg(data).stdin(Stdio::piped());
    let mut launcher = ChildProcess::start(command);
    let mut answers = BufReader::new(launcher.child.stdout.take().unwrap()).lines();
    let Some(line) = answers.next() else {
        launcher.wait_for_log("is in use");
        return launch(data, port + 2, option);
    };
    (launcher, answers, serde_json::from_str(&line.unwrap()).unwrap())
}

/// Below the ports that the system assigns, and apart from those of another run of these tests.
fn first_port() -> u32 {
    12_000 + std::process::id() % 80 * 100
}

fn wait_until_serving(process: &Value) {
    let address = process["http"].as_str().unwrap();
    worlds::run(wait_until("it listens", || TcpStream::connect(address).is_ok()));
    wait_until_ready(address);
}

#[test]
fn json_output_answers_each_command_until_input_ends() {
    let data = tempfile::tempdir().unwrap();
    let (mut launcher, mut answers, started) =
        launch(data.path(), first_port(), "--node-option=--log-format=json");
    wait_until_serving(&started["balancer"]);

    let mut input = launcher.child.stdin.take().unwrap();
    let mut ask = |command: &str| -> Value {
        writeln!(input, "{command}").unwrap();
        serde_json::from_str(&answers.next().unwrap().unwrap()).unwrap()
    };
    let killed = ask("kill 1");
    assert_eq!((&killed["nodes"][0]["pid"], &killed["refused"]), (&Value::Null, &Value::Null));
    assert_eq!(killed["balancer"], started["balancer"]);
    assert_eq!(ask("kill 2")["refused"], "there is no node 2");
    assert!(ask("restart 1")["nodes"][0]["pid"].is_u64());
    wait_until_serving(&started["nodes"][0]);

    // The pause must not keep the node from stopping.
    input.write_all(b"restart 1\npause 1\nkill b\n").unwrap();
    drop(input);
    assert_eq!(launcher.exit_code(), Some(0));
    assert_eq!(answers.count(), 3, "the last commands have their answers");
    let log = std::fs::read_to_string(data.path().join("node-1.log")).unwrap();
    assert!(log.starts_with('{'), "the node has its option: {log}");
}

#[test]
fn further_signals_kill_no_node() {
    let data = tempfile::tempdir().unwrap();
    let (mut launcher, _answers, started) =
        launch(data.path(), first_port() + 20, "--node-option=--drain-timeout=2s");
    wait_until_serving(&started["balancer"]);

    // A request that has begun keeps the node in its stop.
    let mut client = TcpStream::connect(started["nodes"][0]["http"].as_str().unwrap()).unwrap();
    client
        .write_all(b"POST /add_vote HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n")
        .unwrap();
    wait_until_serving(&started["nodes"][0]);
    launcher.signal("TERM");
    launcher.signal("INT");

    assert_eq!(launcher.exit_code(), Some(0));
    let log = std::fs::read_to_string(data.path().join("node-1.log")).unwrap();
    assert!(log.trim_end().ends_with("stopped"), "{log}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn cluster_of_one_node_takes_longer_list_of_peers() {
    let data = tempfile::tempdir().unwrap();
    let peers = "--node-option=--peers=1=127.0.0.1:1,2=127.0.0.1:3";
    for (option, is_alone) in [("--direct", true), (peers, false)] {
        let (mut launcher, _answers, started) = launch(data.path(), first_port() + 30, option);
        wait_until_serving(&started["nodes"][0]);
        let view = request(started["nodes"][0]["http"].as_str().unwrap(), "GET /v1/cluster").json();
        assert_eq!(view["only_initial_member"], is_alone);
        launcher.signal("TERM");
        assert_eq!(launcher.exit_code(), Some(0));
    }
}

#[test]
fn unknown_node_option_ends_cluster_with_error_of_node() {
    let data = tempfile::tempdir().unwrap();
    let (mut launcher, _answers, _) = launch(data.path(), first_port() + 50, "--node-option=--fly");
    launcher.wait_for_log("unexpected argument '--fly'");
    assert_eq!(launcher.exit_code(), Some(1));
}

#[test]
fn reserved_or_malformed_option_exits_2_with_advice() {
    let data = tempfile::tempdir().unwrap();
    for (option, told) in [
        ("--node-option=--id=7", "`leaderboard cluster` decides --id"),
        ("--balancer-option=--no-api-keys", "give --no-api-keys to `leaderboard cluster` itself"),
        ("--node-option=--threads 2", "--NAME=VALUE"),
        ("--node-option=threads=2", "--NAME=VALUE"),
    ] {
        let mut command = leaderboard_command(&["cluster", "-o", "json", option, "--data-dir"]);
        command.arg(data.path());
        let (code, stderr) = run(command);
        assert!(code == Some(2) && stderr.contains(told), "{option}: {code:?} {stderr}");
    }
}
