//! The README's command, and `kill -9`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use mini_leaderboard::http;
use tokio::sync::{Mutex, watch};

use crate::{assert_counted_once, vote_for};

/// Ends with the test. By SIGTERM, so that the cluster's process also ends its nodes.
pub(crate) struct Process(pub(crate) Child);

impl Drop for Process {
    fn drop(&mut self) {
        kill("TERM", &self.0.id().to_string());
        let _ = self.0.wait();
    }
}

fn kill(signal: &str, process: &str) -> bool {
    let command = format!("kill -s {signal} {process}");
    Command::new("sh").args(["-c", &command]).status().is_ok_and(|it| it.success())
}

/// The tests would choose the same ports, so they take turns.
pub(crate) static PORTS: Mutex<()> = Mutex::const_new(());

/// An address for the balancer at which the ports of all processes are free.
pub(crate) fn free_balancer_address() -> SocketAddr {
    // An address of the loopback network for this process alone. macOS has only 127.0.0.1.
    let [_, a, b, c] = std::process::id().to_be_bytes();
    let private = Ipv4Addr::new(127, 100 + a, b, c);
    let ip = if TcpListener::bind((private, 0)).is_ok() { private } else { Ipv4Addr::LOCALHOST };
    let is_free = |offset: &u16| {
        (8000..=8003).chain(7101..=7103).all(|port| TcpListener::bind((ip, port + offset)).is_ok())
    };
    // Above the ports that people choose, and below those that the system gives to connections.
    let offset = (10_000..20_000).step_by(10).find(is_free).unwrap();
    (ip, 8000 + offset).into()
}

pub(crate) fn program(balancer: SocketAddr, data: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_mini-leaderboard"));
    command.arg(format!("--address={}", balancer.ip()));
    command.arg(format!("--port-offset={}", balancer.port() - 8000));
    command.arg("--data").arg(data).stdout(Stdio::piped());
    command
}

#[tokio::test]
async fn first_start_with_early_vote_logs_no_warning() {
    let _turn = PORTS.lock().await;
    let (balancer, data) = (free_balancer_address(), tempfile::tempdir().unwrap());
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = program(balancer, data.path());
    command.stderr(log.reopen().unwrap());
    let mut cluster = Process(command.spawn().unwrap());
    // The fourth line says that the balancer listens.
    BufReader::new(cluster.0.stdout.take().unwrap()).lines().nth(3).unwrap().unwrap();
    assert!(vote_for(balancer, "alice").await);

    let log = std::fs::read_to_string(log.path()).unwrap();
    // Other tests may keep the disk busy.
    assert!(log.lines().all(|line| !line.contains("WARN") || line.contains("disk")), "{log}");
    // The vote needed only two nodes.
    assert!((2..=3).contains(&log.matches("RecoveryReport").count()), "{log}");
}

#[tokio::test]
async fn votes_while_each_node_is_killed_count_once() {
    let _turn = PORTS.lock().await;
    let balancer = free_balancer_address();
    let data = tempfile::tempdir().unwrap();
    let start = |arguments: &[&str]| {
        let mut command = program(balancer, data.path());
        Process(command.args(arguments).stderr(Stdio::null()).spawn().unwrap())
    };
    let mut cluster = start(&[]);
    let lines = BufReader::new(cluster.0.stdout.take().unwrap()).lines();
    let lines: Vec<String> = lines.take(4).map(Result::unwrap).collect();

    let (record, mut acknowledged) = watch::channel(BTreeSet::new());
    for writer in 0..4 {
        let record = record.clone();
        tokio::spawn(async move {
            for player in (0..).map(|number| format!("{writer}-{number}")) {
                if vote_for(balancer, &player).await {
                    record.send_modify(|all| _ = all.insert(player));
                }
            }
        });
    }
    let mut await_votes = async || {
        let goal = acknowledged.borrow().len() + 30;
        acknowledged.wait_for(|all| all.len() >= goal).await.unwrap().clone()
    };
    let mut restarted = Vec::new();
    let run = async {
        // A leader keeps its role until it dies, so at least one of the three leads at its turn.
        for (number, line) in (1..=3).zip(&lines) {
            let node = SocketAddr::new(balancer.ip(), balancer.port() + number);
            await_votes().await;
            assert!(kill("KILL", line.rsplit(' ').next().unwrap()));
            await_votes().await;
            restarted.push(start(&["--node", &number.to_string()]));
            while !http::send(node, http::get("/vote_id")).await.is_ok_and(|it| it.status() == 200)
            {
                await_votes().await;
            }
        }
        assert_counted_once(balancer, await_votes().await).await;
    };
    tokio::time::timeout(Duration::from_secs(120), run).await.unwrap();
}
