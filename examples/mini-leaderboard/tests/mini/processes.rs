//! The README's commands, signals, and `kill -9`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use mini_leaderboard::http;
use raft_grpc::Inspector;
use tokio::sync::watch;

use crate::support::{PORTS, Process, free_balancer_address, kill, program};
use crate::{assert_counted_once, vote_for};

#[tokio::test]
async fn first_start_with_early_vote_logs_no_warning() {
    let _ports = PORTS.lock().await;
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
    let _ports = PORTS.lock().await;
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
        // A leader keeps its role until it dies, so at least one of the three leads when it is killed.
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
    tokio::time::timeout(Duration::from_mins(2), run).await.unwrap();
}

/// Without the snapshots, the next release would apply the votes again, perhaps in another way.
#[tokio::test]
async fn sigterm_to_parent_or_to_all_processes_leaves_three_snapshots() {
    let _ports = PORTS.lock().await;
    for signalled_nodes in [0, 3] {
        let (balancer, data) = (free_balancer_address(), tempfile::tempdir().unwrap());
        let mut cluster =
            Process(program(balancer, data.path()).stderr(Stdio::null()).spawn().unwrap());
        let lines = BufReader::new(cluster.0.stdout.take().unwrap()).lines();
        let lines: Vec<String> = lines.take(4).map(Result::unwrap).collect();
        let run = async {
            while !vote_for(balancer, "alice").await {}
            for node in ["1", "2", "3"] {
                // Until this node has applied the vote.
                let mut ready = program(balancer, data.path());
                ready.args(["--node", node, "ready"]);
                while !ready.output().unwrap().status.success() {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
        };
        tokio::time::timeout(Duration::from_mins(2), run).await.unwrap();

        for line in &lines[..signalled_nodes] {
            assert!(kill("TERM", line.rsplit(' ').next().unwrap()));
        }
        assert!(kill("TERM", &cluster.0.id().to_string()));
        assert!(cluster.0.wait().unwrap().success());
        for node in ["1", "2", "3"] {
            let snapshots = Inspector::open(data.path().join(node)).unwrap().snapshots().unwrap();
            assert_eq!(snapshots.len(), 1, "node {node}");
        }
    }
}
