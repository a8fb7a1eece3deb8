//! The service continues when its log or terminal is closed, and commands end when their output is.

use std::io::{Write as _, pipe};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::time::Instant;

use service_tests::cluster::free_address_array;
use service_tests::polling::TEST_TIMEOUT;
use service_tests::program::{
    ChildProcess, NodeArguments, leaderboard_command, request, start_single_node, wait_until_ready,
};

fn balancer_command(listen: SocketAddr, node: &str) -> Command {
    leaderboard_command(&["balancer", "--listen", &listen.to_string(), "--nodes", node])
}

/// Starts a node or balancer with this log, and waits until it listens.
fn start(mut command: Command, address: SocketAddr, log: Stdio) -> ChildProcess {
    command.args(["--log", "trace"]).stderr(log); // The log must get many lines.
    let mut running = ChildProcess::start_without_log(command);
    let deadline = Instant::now() + TEST_TIMEOUT;
    while TcpStream::connect(address).is_err() {
        assert_eq!(running.child.try_wait().unwrap(), None, "it has ended");
        assert!(Instant::now() < deadline, "it does not listen");
        std::thread::yield_now();
    }
    running
}

/// Checks that a node and a balancer with such logs serve requests and shut down in order.
fn assert_serves_with_log(log: impl Fn() -> Stdio) {
    let [http, front] = free_address_array();
    let address = http.to_string();
    let directory = tempfile::tempdir().unwrap();
    let command =
        NodeArguments { http: &address, ..NodeArguments::single(directory.path()) }.command();
    let mut node = start(command, http, log());
    wait_until_ready(&address);
    let mut balancer = start(balancer_command(front, &address), front, log());
    for score in 1..=20 {
        let answer = request(&front.to_string(), "POST /add_vote?player=a").text().to_owned();
        assert!(answer.contains(&format!(r#""score":{score},"#)), "{answer}");
    }
    for process in [&mut balancer, &mut node] {
        process.signal("TERM");
        assert_eq!(process.exit_code(), Some(0));
    }
}

#[test]
fn closed_log_pipe_does_not_stop_service() {
    assert_serves_with_log(|| pipe().unwrap().1.into());
}

#[test]
#[ignore = "slow: left to the gate"]
fn full_log_pipe_does_not_block_service() {
    let (_reader, writer) = pipe().unwrap();
    let mut filler = writer.try_clone().unwrap();
    // The pipe stays full until the reader is dropped.
    std::thread::spawn(move || while filler.write_all(&[b'\n'; 4096]).is_ok() {});
    assert_serves_with_log(|| writer.try_clone().unwrap().into());
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow: left to the gate"]
fn logging_to_full_disk_does_not_stop_service() {
    assert_serves_with_log(|| {
        std::fs::File::options().write(true).open("/dev/full").unwrap().into()
    });
}

#[test]
fn node_and_balancer_ignore_sighup() {
    let directory = tempfile::tempdir().unwrap();
    let (mut node, address) = start_single_node(directory.path());
    let [front] = free_address_array();
    let mut balancer = ChildProcess::start(balancer_command(front, &address));
    balancer.wait_for_log("balancer listens");
    for process in [&mut node, &mut balancer] {
        process.signal("HUP");
        process.wait_for_log("SIGHUP is ignored");
    }
    let answer = request(&front.to_string(), "POST /add_vote?player=a").text().to_owned();
    assert!(answer.contains(r#""score":1,"#), "{answer}");
}

/// The same happens in `leaderboard watch default | head -1`.
#[test]
fn command_with_closed_stdout_exits_quietly() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, address) = start_single_node(directory.path());
    request(&address, "POST /add_vote?player=a");
    for words in [&["top", "default"][..], &["watch", "default"], &["status"], &["members", "list"]]
    {
        let mut command = leaderboard_command(words);
        command.args(["--endpoints", &address]).stdout(pipe().unwrap().1);
        let mut running = ChildProcess::start(command);
        assert_eq!(running.exit_code(), Some(0), "{words:?}");
        assert_eq!(running.rest_of_log(), "", "{words:?}");
    }
}
