//! The command as a process: exit codes, signals, and configuration from arguments, environment and
//! files.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod addresses;
mod admin;
mod advice;
mod archive;
mod closed_output;
mod cluster;
mod data_dir;
mod durable_files;
mod embedded;
mod help;
mod import_again;
mod import_export;
mod import_names;
mod import_overwrite;
mod local_key;
mod log;
mod moderation;
mod omissions;
mod restore_erased;
mod rules;
mod scores;
mod secrets;
mod shown_scores;
mod single_node;
mod starting;
mod strangers;
mod terminal;
mod tls;
mod tokens;
mod undo;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use service_tests::access::DATA_HOME;
use service_tests::program::{
    ChildProcess, NodeArguments, leaderboard_command, node_command, request, run, start_node,
    start_single_node, wait_until_ready,
};

#[test]
#[ignore = "slow: left to the gate"]
fn usage_error_exits_2_with_advice() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().to_str().unwrap();
    for (words, told) in [
        (vec![], "Usage: leaderboard"),
        (vec!["fly"], "fly"),
        (vec!["node", "--id", "4"], "--peers"),
        (vec!["node", "--id", "1", "--peers", "1=a:1,2=::1:8081"], "[::1]:8081"),
        (vec!["node", "--id", "4", "--data-dir", data, "--peers", "1=a:1"], "add 4=127.0.0.1:7081"),
        (vec!["node", "--id", "1", "--data-dir", data, "--peers", "1=a:1,1=b:1"], "node 1 twice"),
        (vec!["node", "--config", "/no/such/file"], "/no/such/file"),
        (
            vec![
                "node",
                "--id",
                "4",
                "--join",
                "--data-dir",
                data,
                "--peers",
                "1=a:1",
                "--raft",
                "0.0.0.0:1",
            ],
            "say where with --advertise",
        ),
        (vec!["node", "--leader-priority", "-1"], "0..=255"),
        (vec!["members", "add", "4", "a:1"], "<HTTP_ADDR>"),
        (vec!["certs", "--out", data, "--nodes", "1", "--cluster", "A B"], "lower-case"),
    ] {
        let (code, stderr) = run(leaderboard_command(&words));
        assert_eq!(code, Some(2), "{words:?}: {stderr}");
        assert!(stderr.contains(told), "{words:?}: {stderr}");
    }
    let mut hasty = node_command(directory.path());
    hasty.args(["--election-timeout", "60ms", "--heartbeat-interval", "50ms"]);
    let (code, stderr) = run(hasty);
    assert_eq!(code, Some(2), "{stderr}");
    assert!(stderr.contains("election_timeout"), "{stderr}");

    let help = leaderboard_command(&["--help"]).output().unwrap();
    assert_eq!(help.status.code(), Some(0));
    assert!(String::from_utf8(help.stdout).unwrap().contains("Exit codes: 0 done"));
}

/// A node that is its whole cluster, with the certificate of node `certified`.
fn tls_node_command(directory: &Path, certified: u64) -> Command {
    let mut command = node_command(&directory.join("data"));
    let file = |name: String| directory.join("certs").join(name);
    command.arg("--tls-ca").arg(file("ca.pem".into()));
    command.arg("--tls-cert").arg(file(format!("n{certified}.pem")));
    // Any option can come from the environment.
    command.env("LEADERBOARD_TLS_KEY", file(format!("n{certified}.key")));
    command
}

#[test]
#[ignore = "slow: left to the gate"]
fn certs_are_not_overwritten_and_node_needs_own_cert() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("certs").to_str().unwrap().to_owned();
    let certs = |nodes| leaderboard_command(&["certs", "--out", &out, "--nodes", nodes]);
    let made = certs("1,2").output().unwrap();
    let stdout = String::from_utf8(made.stdout).unwrap();
    assert_eq!(made.status.code(), Some(0));
    assert!(stdout.contains("--tls-key") && stdout.contains("n2.key"), "{stdout}");
    let (code, stderr) = run(certs("2,3"));
    assert_eq!(code, Some(1), "{stderr}");
    assert!(stderr.contains("n2.pem already exists"), "{stderr}");

    let (mut running, address) = start_node(tls_node_command(directory.path(), 1));
    let metrics = request(&address, "GET /metrics").text().to_owned();
    assert!(metrics.contains("\nraft_certificate_expires_timestamp_seconds "), "{metrics}");
    running.signal("TERM");
    assert_eq!(running.exit_code(), Some(0));

    let (code, stderr) = run(tls_node_command(directory.path(), 2));
    assert_eq!(code, Some(1), "{stderr}");
    assert!(stderr.contains("n1.leaderboard.raft.internal"), "{stderr}");
}

#[test]
fn public_raft_port_requires_tls_or_insecure_flag() {
    let directory = tempfile::tempdir().unwrap();
    let open = |more: &[&str]| {
        let node = NodeArguments { raft: "0.0.0.0:0", ..NodeArguments::single(directory.path()) };
        let mut command = node.command();
        command.args(more);
        command
    };
    let (code, stderr) = run(open(&[]));
    assert_eq!(code, Some(2), "{stderr}");
    assert!(stderr.contains("--tls-ca") && stderr.contains("--insecure-peers"), "{stderr}");
    let (code, stderr) = run(open(&["--tls-cert", "n1.pem"]));
    assert_eq!(code, Some(2), "{stderr}");
    assert!(stderr.contains("--tls-ca and --tls-key"), "{stderr}");
    let mut running = ChildProcess::start(open(&["--insecure-peers"]));
    assert!(running.wait_for_log("no TLS between nodes").contains("WARN"));
    running.signal("TERM");
    assert_eq!(running.exit_code(), Some(0));
}

#[test]
#[ignore = "slow: left to the gate"]
fn public_http_port_requires_api_keys_or_opt_out() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("keys");
    let mut keys = Vec::new();
    let mut lines = Vec::new();
    for scope in ["read", "admin"] {
        let made = leaderboard_command(&["key", "new", "--name", scope, "--scope", scope])
            .output()
            .unwrap();
        let shown = String::from_utf8(made.stderr).unwrap();
        keys.push(shown.lines().last().unwrap().to_owned());
        lines.extend(made.stdout);
        assert!(!String::from_utf8_lossy(&lines).contains(keys.last().unwrap()), "only a hash");
    }
    std::fs::write(&file, &lines).unwrap();
    let open = |more: &[&str]| {
        let data = directory.path().join("data");
        let node = NodeArguments { http: "0.0.0.0:0", ..NodeArguments::single(&data) };
        let mut command = node.command();
        command.args(more);
        command
    };
    let file = file.to_str().unwrap();
    for (more, told) in
        [(&[][..], "--api-keys FILE"), (&["--api-keys", file, "--no-api-keys"], "choose one")]
    {
        let (code, stderr) = run(open(more));
        assert_eq!(code, Some(2), "{stderr}");
        assert!(stderr.contains(told) && stderr.contains("--no-api-keys"), "{stderr}");
    }
    let (code, stderr) =
        run(leaderboard_command(&["balancer", "--listen", "0.0.0.0:0", "--nodes", "a:1"]));
    assert_eq!((code, stderr.contains("--no-api-keys")), (Some(2), true), "{stderr}");
    let (code, stderr) = run(open(&["--api-keys", "/no/such/file", "--insecure-clients"]));
    assert_eq!((code, stderr.contains("/no/such/file")), (Some(1), true), "{stderr}");

    let balancer = ["balancer", "--listen", "0.0.0.0:0", "--nodes", "a:1", "--api-keys", file];
    for in_plaintext in [open(&["--api-keys", file]), leaderboard_command(&balancer)] {
        let (code, stderr) = run(in_plaintext);
        assert_eq!(code, Some(2), "{stderr}");
        assert!(
            stderr.contains("--http-tls-cert") && stderr.contains("--insecure-clients"),
            "{stderr}"
        );
    }

    let mut running = ChildProcess::start(open(&["--api-keys", file, "--insecure-clients"]));
    let address = running.http_address().replace("0.0.0.0", "127.0.0.1");
    wait_until_ready(&address);
    let operate = |words: &[&str], key: Option<&str>| {
        let mut command = leaderboard_command(words);
        command.args(["--endpoints", &address]);
        if let Some(key) = key {
            command.env("LEADERBOARD_API_KEY", key);
        }
        run(command)
    };
    let (code, stderr) = operate(&["members", "remove", "9"], None);
    assert_eq!((code, stderr.contains("LEADERBOARD_API_KEY")), (Some(1), true), "{stderr}");
    let (code, stderr) = operate(&["members", "remove", "9"], Some(&keys[0]));
    assert_eq!((code, stderr.contains("--scope admin")), (Some(1), true), "{stderr}");
    assert_eq!(operate(&["status"], Some(&keys[0])).0, Some(0));
    assert_eq!(operate(&["members", "remove", "9", "--api-key", &keys[1]], None).0, Some(0));
    running.signal("TERM");
    assert_eq!(running.exit_code(), Some(0));
}

#[test]
fn port_in_use_exits_1_and_names_address() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let directory = tempfile::tempdir().unwrap();
    let free = NodeArguments::single(directory.path());
    for node in [NodeArguments { http: &address, ..free }, NodeArguments { raft: &address, ..free }]
    {
        let (code, stderr) = run(node.command());
        assert_eq!(code, Some(1), "{stderr}");
        assert!(stderr.contains(&address), "{stderr}");
    }
}

#[test]
fn shutdown_signal_exits_0_and_keeps_scores() {
    let directory = tempfile::tempdir().unwrap();
    for (round, signal) in (1..).zip(["TERM", "INT", "TERM"]) {
        let mut running = ChildProcess::start(node_command(directory.path()));
        let address = running.http_address();
        assert_eq!(request(&address, "GET /livez").status, 200);
        wait_until_ready(&address);
        let answer = request(&address, "POST /add_vote?player=a").text().to_owned();
        assert!(answer.contains(&format!(r#""score":{round},"#)), "{answer}");
        running.signal(signal);
        assert_eq!(running.exit_code(), Some(0));
    }
}

#[test]
fn acknowledged_score_survives_sigkill() {
    let directory = tempfile::tempdir().unwrap();
    for round in 1..=3 {
        let (mut running, address) = start_single_node(directory.path());
        let answer = request(&address, "POST /add_vote?player=a").text().to_owned();
        assert!(answer.contains(&format!(r#""score":{round},"#)), "{answer}");
        running.signal("KILL");
        assert_eq!(running.exit_code(), None);
    }
}

#[test]
fn foreign_or_locked_data_dir_exits_3() {
    let directory = tempfile::tempdir().unwrap();
    let mut running = ChildProcess::start(node_command(directory.path()));
    running.http_address();
    let (code, stderr) = run(node_command(directory.path()));
    assert_eq!(code, Some(3), "in use: {stderr}");
    assert!(stderr.contains("leaderboard: "), "{stderr}");
    running.signal("TERM");
    assert_eq!(running.exit_code(), Some(0));

    let mut other = node_command(directory.path());
    other.args(["--cluster", "other"]);
    let (code, stderr) = run(other);
    assert_eq!(code, Some(3), "another cluster: {stderr}");

    // More configured peers do not change the membership, and the node logs that.
    let peers = "1=127.0.0.1:1,2=127.0.0.1:2";
    let with_peer = NodeArguments { peers, ..NodeArguments::single(directory.path()) };
    let mut running = ChildProcess::start(with_peer.command());
    running.wait_for_log("the members are {n1}, as the log says; the configured peers are n1 n2");
    wait_until_ready(&running.http_address());
    running.signal("TERM");
    assert_eq!(running.exit_code(), Some(0));

    let mut other = NodeArguments { id: 2, ..with_peer }.command();
    other.args(["--log-format", "json"]);
    let (code, stderr) = run(other);
    assert_eq!(code, Some(3), "another node: {stderr}");
    let last: serde_json::Value = serde_json::from_str(stderr.lines().last().unwrap()).unwrap();
    assert_eq!((&last["level"], &last["exit_code"]), (&"ERROR".into(), &3.into()), "{stderr}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn option_precedence_is_flag_then_env_then_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("leaderboard.toml");
    let text = "[node]\nid = 1\nhttp = '127.0.0.1:0'\nraft = '127.0.0.1:0'\n\
                cluster = 'from file'\npeers = { 1 = '127.0.0.1:1' }\n";
    std::fs::write(&file, text).unwrap();
    let ask = |environment: Option<&str>, flag: Option<&str>| {
        let data = tempfile::tempdir().unwrap();
        let mut command = leaderboard_command(&["node", "--data-dir"]);
        command.arg(data.path()).env("LEADERBOARD_CONFIG", &file);
        if let Some(name) = environment {
            command.env("LEADERBOARD_CLUSTER", name);
        }
        if let Some(name) = flag {
            command.args(["--cluster", name]);
        }
        let mut running = ChildProcess::start(command);
        let address = running.http_address();
        request(&address, "GET /v1/cluster").text().to_owned()
    };
    assert!(ask(None, None).contains(r#""cluster":"from file""#));
    assert!(ask(Some("from environment"), None).contains(r#""cluster":"from environment""#));
    let both = ask(Some("from environment"), Some("from flag"));
    assert!(both.contains(r#""cluster":"from flag""#), "{both}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn stdin_eof_stops_node_when_enabled() {
    let directory = tempfile::tempdir().unwrap();
    for yes in ["true", "1", "yes", "on"] {
        let mut command = node_command(directory.path());
        command.env("LEADERBOARD_EXIT_WITH_STDIN", yes).stdin(Stdio::piped());
        let mut running = ChildProcess::start(command);
        running.http_address();
        drop(running.child.stdin.take());
        assert_eq!(running.exit_code(), Some(0));
    }
}

#[test]
fn empty_env_variable_counts_as_unset() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = node_command(directory.path());
    for option in ["LOG", "LOG_FORMAT", "CONFIG", "API_KEYS", "JOIN", "RATE_LIMIT", "HTTP_PEERS"] {
        command.env(format!("LEADERBOARD_{option}"), "");
    }
    let mut running = ChildProcess::start(command);
    wait_until_ready(&running.http_address());
}

#[test]
fn option_error_names_env_variable() {
    let directory = tempfile::tempdir().unwrap();
    for (variable, value, told) in [
        ("LEADERBOARD_JOIN", "maybe", "for '--join'"),
        ("LEADERBOARD_API_KEYS", "/no/such/file", "/no/such/file"),
        ("LEADERBOARD_TLS_CERT", "n1.pem", "needs --tls-ca"),
    ] {
        let mut command = node_command(directory.path());
        command.env(variable, value);
        let (code, stderr) = run(command);
        assert_ne!(code, Some(0), "{variable}");
        assert!(stderr.contains(told) && stderr.contains(variable), "{stderr}");
    }
}

/// The same command with a file size limit of `kib`. A write beyond it returns an error instead of
/// killing the process.
fn with_file_size_limit(command: &Command, kib: Option<u32>) -> Command {
    let mut shell = Command::new("sh");
    let limit = kib.map_or_else(|| "unlimited".to_owned(), |kib| (kib * 2).to_string());
    shell.args(["-c", &format!("trap '' XFSZ; ulimit -f {limit}; exec \"$0\" \"$@\"")]);
    shell.arg(command.get_program()).args(command.get_args()).env("XDG_DATA_HOME", &*DATA_HOME);
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    shell
}

#[test]
#[ignore = "slow: left to the gate"]
fn snapshot_succeeds_with_low_fd_limit_and_many_clients() {
    let directory = tempfile::tempdir().unwrap();
    let (command, mut shell) = (node_command(directory.path()), Command::new("sh"));
    shell.args(["-c", "ulimit -n 128; exec \"$0\" \"$@\""]);
    shell.arg(command.get_program()).args(command.get_args()).env("XDG_DATA_HOME", &*DATA_HOME);
    shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut running = ChildProcess::start(shell);
    running.wait_for_log("lowering --connections-max to 64");
    let address = running.http_address();
    wait_until_ready(&address);
    let _idle: Vec<_> = (0..128).map(|_| std::net::TcpStream::connect(&address).unwrap()).collect();
    for head in ["POST /add_vote?player=a", "POST /v1/snapshots"] {
        let answer = request(&address, head);
        assert_eq!(answer.status, 200, "{answer:?}");
    }
}

#[test]
fn disk_failure_at_startup_exits_4() {
    let directory = tempfile::tempdir().unwrap();
    let (code, stderr) = run(with_file_size_limit(&node_command(directory.path()), Some(64)));
    assert_eq!(code, Some(4), "{stderr}");
}

#[test]
fn disk_failure_at_runtime_exits_4() {
    if Command::new("prlimit").arg("--version").output().is_err() {
        assert!(std::env::var_os("LEADERBOARD_NO_SKIP").is_none(), "there is no `prlimit`");
        println!("skipped: there is no `prlimit` to make the disk fail with");
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let (mut running, address) =
        start_node(with_file_size_limit(&node_command(directory.path()), None));
    assert!(request(&address, "POST /add_vote?player=a").text().contains(r#""score":1,"#));
    let mut stream = TcpStream::connect(&address).unwrap();
    let pid = running.child.id().to_string();
    let limited = Command::new("prlimit").args(["--pid", &pid, "--fsize=1024"]).status().unwrap();
    assert!(limited.success());
    // A write in the background may end the node first, but it must not report success.
    let vote = "POST /add_vote?player=a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 0\r\n\r\n";
    let _ = stream.write_all(vote.as_bytes());
    assert_eq!(running.exit_code(), Some(4));
    let mut answer = String::new();
    let _ = stream.read_to_string(&mut answer);
    assert!(!answer.starts_with("HTTP/1.1 200"), "{answer}");
    running.wait_for_log("leaderboard: ");

    // The acknowledged vote is there again after a restart with a working disk.
    let (_running, address) = start_single_node(directory.path());
    let answer = request(&address, "GET /player_rankings?player=a").text().to_owned();
    assert!(answer.contains(r#""player":"a","score":1,"#), "{answer}");
}
