//! Shutdown: a stopping node answers all requests, releases its resources, and can start again.

use std::assert_matches;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use node_tests::real::{Cluster, Counter, RunningNode, TEST_TIMEOUT, number_command};
use raft_grpc::{
    AppliedEntry, Capture, Consistency, Fatal, NotApplied, ProposeError, ReadError, RestoreError,
    StateMachine, Unknown,
};

#[test]
#[ignore = "slow: left to the gate"]
fn shutdown_answers_all_waiters_and_releases_resources() {
    let mut cluster = Cluster::start_new(3);
    let leader = cluster.leader();
    cluster.propose(cluster.follower(), 0).expect("nothing is broken");
    let node = cluster.take_node(leader);
    let outcomes = cluster.block_on(async {
        let mut tasks = tokio::task::JoinSet::new();
        for client in 0..64 {
            // A third of the clients use the stopping node, the others reach it by forwarding.
            let number = 1 + client % 3;
            let is_stopping = number == leader;
            let handle = if is_stopping { node.handle.clone() } else { cluster.handle(number) };
            tasks.spawn(async move {
                let mut outcomes = Vec::new();
                for _ in 0..200 {
                    let timeout = Duration::from_secs(10);
                    let outcome = handle.propose_within(number_command(1), timeout).await;
                    outcomes.push((is_stopping, outcome));
                }
                outcomes
            });
        }
        let mut commits = node.handle.watch_status();
        let busy = commits.wait_for(|status| status.raft.commit.0 > 200);
        busy.await.expect("the node runs");
        let stopping = Instant::now();
        node.handle.shutdown().await;
        node.handle.shutdown().await;
        println!("the shutdown took {:?}", stopping.elapsed());
        tasks.join_all().await.concat()
    });
    // The stopping node refuses later requests, and the other nodes find its successor. Requests
    // that it could not finish have an unknown outcome; all others have a known one.
    let expected = |(is_stopping, outcome): &(bool, Result<_, ProposeError>)| match outcome {
        Ok(_) | Err(ProposeError::Unknown(_)) => true,
        Err(error) => *is_stopping && *error == NotApplied::ShuttingDown.into(),
    };
    let unexpected = outcomes.iter().find(|&outcome| !expected(outcome));
    assert_eq!(unexpected, None);
    let outcomes: Vec<_> = outcomes.into_iter().map(|(_, outcome)| outcome).collect();
    let applied = outcomes.iter().filter(|outcome| outcome.is_ok()).count() as u64;
    let unknown = outcomes.iter().filter(|o| matches!(o, Err(ProposeError::Unknown(_)))).count();
    assert!(cluster.block_on(node.wait_for_exit()).is_ok());

    let read = cluster.block_on(async {
        let handle = node.handle.clone();
        handle.read(Consistency::Linearizable).await.err()
    });
    assert_eq!(read, Some(ReadError::ShuttingDown));
    let config = &cluster.configs[leader - 1];
    drop(TcpListener::bind(config.listen).expect("the port is free"));
    node.kill();
    cluster.start(leader);
    let (sum, _) = cluster.wait_for_convergence();
    assert!((applied..=applied + unknown as u64).contains(&sum), "{applied} + {unknown}? {sum}");
}

/// A state machine that blocks until the gate is opened, or panics.
struct GatedMachine {
    gate: Arc<Mutex<()>>,
    applied: u64,
}

impl StateMachine for GatedMachine {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        assert_ne!(entry.command, "panic", "as asked");
        drop(self.gate.lock());
        self.applied += 1;
        Bytes::new()
    }

    /// An overloaded node may accept enough commands for a snapshot.
    fn snapshot(&self) -> Capture {
        number_command(self.applied).into()
    }

    fn restore(&self, _: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        unreachable!("no node here restarts or lags")
    }
}

fn start_node_with_pausable_apply(
    cluster: &Cluster,
) -> (RunningNode<GatedMachine>, Arc<Mutex<()>>) {
    let gate = Arc::new(Mutex::new(()));
    let machine = GatedMachine { gate: Arc::clone(&gate), applied: 0 };
    let node = RunningNode::start(cluster.configs[0].clone(), machine).expect("the node starts");
    (node, gate)
}

#[test]
#[ignore = "slow: left to the gate"]
fn overload_returns_busy_and_loses_no_accepted_command() {
    let cluster = Cluster::new(1);
    let (node, gate) = start_node_with_pausable_apply(&cluster);
    cluster.block_on(node.handle.propose(Bytes::new())).expect("nothing is broken");
    let closed = gate.lock().expect("nobody panicked");
    let command = Bytes::from(vec![0; 64 << 10]);
    cluster.block_on(async {
        let mut tasks = tokio::task::JoinSet::new();
        let mut busy = 0;
        // More than all queues hold together: 16 MiB handed out, 64 MiB pending, and 32 MiB in the
        // inbox.
        for _ in 0..4096 {
            let (handle, command) = (node.handle.clone(), command.clone());
            tasks.spawn(async move { handle.propose_within(command, TEST_TIMEOUT).await });
        }
        while busy < 1024 {
            let outcome = tasks.join_next().await.expect("there are more").expect("no panic");
            assert_eq!(outcome, Err(NotApplied::Busy.into()));
            busy += 1;
        }
        drop(closed);
        let outcomes = tasks.join_all().await;
        let applied = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
        let refused = outcomes.iter().filter(|o| **o == Err(NotApplied::Busy.into())).count();
        assert_eq!(applied + refused, outcomes.len());
        assert!(applied > 100, "{applied}");
        let read = node.handle.read(Consistency::Linearizable).await.expect("it serves reads");
        assert_eq!(read.applied, 1 + applied as u64);
    });
}

#[test]
fn state_machine_panic_stops_node_and_answers_callers() {
    let cluster = Cluster::new(1);
    let (node, _gate) = start_node_with_pausable_apply(&cluster);
    cluster.block_on(async {
        let outcome = node.handle.propose(Bytes::from_static(b"panic")).await;
        assert_eq!(outcome, Err(Unknown::ShuttingDown.into()));
        let end = node.wait_for_exit().await;
        assert_matches!(*end, Err(Fatal::StateMachinePanicked { .. }));
        let outcome = node.handle.propose(Bytes::new()).await;
        assert_eq!(outcome, Err(NotApplied::ShuttingDown.into()));
    });
}

/// A state machine whose commands begin with the version of the program that knows them.
#[derive(Default)]
struct VersionedMachine<const VERSION: u8>(Vec<Bytes>);

impl<const VERSION: u8> StateMachine for VersionedMachine<VERSION> {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.0.push(entry.command.clone());
        Bytes::new()
    }

    fn knows(command: &[u8]) -> bool {
        command.first().is_none_or(|version| *version <= VERSION)
    }

    fn why_unknown(command: &[u8]) -> Option<String> {
        assert!(!Self::knows(command));
        (VERSION == 0).then(|| format!("version {} {}", command[0], "€".repeat(1000)))
    }

    fn snapshot(&self) -> Capture {
        unreachable!("nothing here is that long")
    }

    fn restore(&self, _: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
        unreachable!("nothing here has a snapshot")
    }
}

#[test]
fn unknown_command_stops_old_node_until_upgrade() {
    let cluster = Cluster::new(1);
    let commands: [&'static [u8]; 3] = [b"\x01a", b"\x02b", b"\x01c"];
    let config = || cluster.configs[0].clone();
    let new =
        RunningNode::start(config(), VersionedMachine::<2>::default()).expect("nothing is broken");
    cluster.block_on(async {
        for command in commands {
            new.handle.propose(Bytes::from_static(command)).await.expect("it is known");
        }
        let refused = new.handle.propose(Bytes::from_static(b"\x03")).await;
        assert_eq!(refused, Err(NotApplied::UnknownCommand.into()));
        new.handle.shutdown().await;
    });
    drop(new);
    let old =
        RunningNode::start(config(), VersionedMachine::<1>::default()).expect("the log is sound");
    let end = cluster.block_on(old.wait_for_exit());
    assert_matches!(*end, Err(Fatal::UnknownCommand { .. }));
    assert_eq!(
        old.handle.read_stale().0,
        commands[..1],
        "what came before is there, and nothing behind"
    );
    drop((end, old));
    let new =
        RunningNode::start(config(), VersionedMachine::<2>::default()).expect("the log is sound");
    let read = cluster.block_on(new.handle.read(Consistency::Linearizable)).expect("it leads");
    assert_eq!(read.0, commands);
}

#[test]
fn unknown_command_with_reason_stops_node_with_that_reason() {
    let cluster = Cluster::new(1);
    let config = || cluster.configs[0].clone();
    let new = RunningNode::start(config(), VersionedMachine::<1>::default()).unwrap();
    let written = cluster.block_on(new.handle.propose(Bytes::from_static(b"\x01"))).unwrap();
    cluster.block_on(new.handle.shutdown());
    drop(new);
    let old = RunningNode::start(config(), VersionedMachine::<0>::default()).unwrap();
    let end = cluster.block_on(old.wait_for_exit());
    let Err(fatal @ Fatal::UnreadableCommand { position, reason, .. }) = &*end else {
        panic!("{end:?}")
    };
    assert_eq!(*position, written.position);
    assert!(reason.starts_with("version 1 €") && reason.len() <= 1024, "{reason}");
    assert!(fatal.to_string().contains(&format!("{reason}. Nothing is lost")), "{fatal}");
}

#[test]
fn start_fails_if_directory_or_port_is_in_use() {
    let cluster = Cluster::start_new(1);
    let refused = |change: fn(&mut raft_grpc::NodeConfig)| {
        let mut config = cluster.configs[0].clone();
        change(&mut config);
        let refused = RunningNode::start(config, Counter::default());
        refused.err().expect("it is refused")
    };
    let error = refused(|_| {});
    assert!(error.is_safety_refusal() && !error.is_disk_failure(), "{error}");
    let error = refused(|config| config.data_dir.set_file_name("elsewhere"));
    assert_matches!(error, raft_grpc::StartError::Listen { .. });
    let error = refused(|config| config.heartbeat_interval = config.election_timeout);
    assert_matches!(error, raft_grpc::StartError::Config(_));
}
