//! An upgrade does not rewrite history. `Counting` gives an old command a new effect.

use std::assert_matches;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, SECOND, TEST_TIMEOUT, TypedNode, advance_time, block_on, count_lines_with, simulate,
    wait_until,
};
use raft_grpc::typed::{Context, Replicated};
use raft_grpc::{AdminRequest, Consistency, LogIndex, OrderError, Timestamp};
use serde::{Deserialize, Serialize, Serializer};

use super::alarms::{wait_for_round, wait_for_round_of_follower};
use super::board::{Add as _, Board, Command, Counting, Receipt};
use super::leases::{Old, OldCommand};

fn assert_planned_upgrade_replays_nothing(cluster: &Cluster) {
    let nodes = cluster.start_all_typed::<Board>();
    (0..3).for_each(|_| _ = nodes[0].add(1));
    nodes.iter().rev().for_each(TypedNode::shutdown);
    let nodes = cluster.start_all_typed::<Counting>();
    for node in &nodes {
        let Counting { board, votes } = node.state();
        assert_eq!((board.total, votes), (3, 0));
        assert_eq!(node.calls_after(LogIndex(0)).len(), 3, "the log is kept");
    }
    // The new release has changed nothing, so it leaves no snapshot in its new form.
    nodes.iter().for_each(TypedNode::shutdown);
    assert_eq!(cluster.start_all_typed::<Board>()[2].state().total, 3);
}

#[test]
fn upgrade_after_graceful_stop_replays_nothing() {
    simulate(|| assert_planned_upgrade_replays_nothing(&Cluster::typed()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn upgrade_after_graceful_stop_of_groups_replays_nothing() {
    simulate(|| assert_planned_upgrade_replays_nothing(&Cluster::typed().on_hosts()));
}

/// Once it has a total, cloning it and writing it each outlast `shutdown_grace`.
#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(transparent)]
struct Large(Board);

impl Large {
    fn work(&self) {
        if self.0.total > 0 {
            raft_env::thread::sleep(3 * SECOND);
        }
    }
}

impl Clone for Large {
    fn clone(&self) -> Self {
        self.work();
        Self(self.0.clone())
    }
}

impl Serialize for Large {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.work();
        self.0.serialize(to)
    }
}

impl Replicated for Large {
    type Command = Command;
    type Response = Receipt;

    fn apply(&mut self, command: Command, context: Context) -> Receipt {
        self.0.apply(command, context)
    }
}

fn assert_upgrade_of_large_state_replays_nothing(cluster: &Cluster) {
    let nodes = cluster.start_all_typed::<Large>();
    nodes[0].add(100);
    let term = nodes[0].status().raft.term;
    let stops = nodes.each_ref().map(|node| node.spawn(async |node| node.shutdown().await));
    stops.into_iter().for_each(block_on);
    assert!(nodes[0].status().raft.term.0 <= term.0 + 3, "they do not pass the role around");
    assert_eq!(count_lines_with(&["taking a snapshot before the stop"]), 3);
    for node in &cluster.start_all_typed::<Counting>() {
        let Counting { board, votes } = node.state();
        assert_eq!((board.total, votes), (100, 0));
    }
}

#[test]
fn upgrade_after_graceful_stop_of_large_state_replays_nothing() {
    simulate(|| assert_upgrade_of_large_state_replays_nothing(&Cluster::typed()));
}

#[test]
#[ignore = "slow: left to the gate"]
fn upgrade_after_graceful_stop_of_large_groups_replays_nothing() {
    simulate(|| assert_upgrade_of_large_state_replays_nothing(&Cluster::typed().on_hosts()));
}

#[test]
fn leader_without_time_to_drain_hands_over_during_its_last_snapshot() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(|it| it.shutdown_grace = Duration::ZERO);
        let [leader, second, _third] = &cluster.start_all_typed::<Large>();
        leader.add(1);
        let stop = leader.spawn(async |node| node.shutdown().await);
        advance_time(SECOND);
        assert_eq!((second.add(1), leader.exit_result().is_some()), (2, false));
        block_on(stop);
    });
}

#[test]
fn stop_gives_up_snapshot_whose_entries_are_not_applied() {
    simulate(|| {
        let cluster = Cluster::typed();
        let [leader, follower, _third] = &cluster.start_all_typed::<Board>();
        leader.add(1);
        follower.state();
        follower.spawn(async |node| {
            let _blocks_apply = node.read(Consistency::Stale).await.unwrap();
            tokio::time::sleep(8 * SECOND).await;
        });
        advance_time(SECOND / 10);
        leader.add(1);
        follower.shutdown();
        assert_eq!(count_lines_with(&["no snapshot at this stop", "shutdown_grace"]), 1);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn log_stays_bounded_if_only_graceful_stops_take_snapshots() {
    simulate(|| {
        let cluster = Cluster::typed().with_config(|it| it.snapshot_after_bytes = 32 << 10);
        let [leader, _second, mut third] = cluster.start_all_typed::<Board>();
        let is_compacted = [(); 5].map(|()| {
            leader.call(Command::SetTree("x".repeat(10 << 10).into())).unwrap();
            third.state();
            third.shutdown();
            third = cluster.start_typed(3);
            advance_time(SECOND / 5); // The status is a little late.
            third.status().raft.base.index > LogIndex(0)
        });
        assert_eq!(is_compacted, [false, false, false, true, true]);
    });
}

fn upgrade_after_crash(cluster: &Cluster) -> [TypedNode<Counting>; 3] {
    let nodes = cluster.start_all_typed::<Board>();
    nodes[0].add(1);
    wait_for_round();
    cluster.start_all_typed()
}

#[track_caller]
fn assert_alarm(node: &TypedNode<Counting>) {
    assert_matches!(node.snapshot(), Err(OrderError::NoSnapshot(_)));
    let comparison = node.comparison();
    assert!(comparison.replay_differs.is_some() && comparison.is_alarm(), "{comparison:?}");
    assert_eq!(node.metric("raft_state_replay_differs"), 1);
    let backup = node.run(async |node| node.backup().await.unwrap());
    assert_eq!(backup.replay_differs, comparison.replay_differs);
}

#[test]
#[ignore = "slow: left to the gate"]
fn replay_that_differs_keeps_alarm_and_log_until_old_release_returns() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = upgrade_after_crash(&cluster);
        assert_eq!(nodes[1].add(1), 2, "no node stops");
        wait_for_round();
        nodes.iter().for_each(assert_alarm);
        nodes.iter().for_each(TypedNode::shutdown);
        cluster.start_all_typed::<Counting>().iter().for_each(assert_alarm);
        for node in &cluster.start_all_typed::<Board>() {
            node.snapshot().unwrap();
            assert_eq!((node.state().total, node.comparison().is_alarm()), (2, false));
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn backup_to_while_replay_differs_keeps_good_backup() {
    simulate(|| {
        let (cluster, directory) = (Cluster::typed(), tempfile::tempdir().unwrap());
        let path = directory.path().join("state.backup");
        let request = AdminRequest::Backup { path: path.clone() };
        let [node, ..] = &cluster.start_all_typed::<Board>();
        let first = request.clone();
        node.run(async |node| node.admin(first, TEST_TIMEOUT).await).unwrap();
        let good = std::fs::read(&path).unwrap();

        let [node, ..] = &upgrade_after_crash(&cluster);
        assert_alarm(node);
        let back_up = || {
            let request = request.clone();
            node.run(async |node| node.admin(request, TEST_TIMEOUT).await)
        };
        assert_eq!(back_up().unwrap_err().http_status(), 409);
        assert_eq!(std::fs::read(&path).unwrap(), good);
        node.run(async |node| node.accept_replay(TEST_TIMEOUT).await).unwrap();
        back_up().unwrap();
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn accepted_replay_has_no_alarm_after_restart() {
    simulate(|| {
        let cluster = Cluster::typed().on_hosts();
        for node in &upgrade_after_crash(&cluster) {
            assert_alarm(node);
            node.run(async |node| node.accept_replay(TEST_TIMEOUT).await).unwrap();
            assert!(!node.comparison().is_alarm());
        }
        for node in &cluster.start_all_typed::<Counting>() {
            node.snapshot().unwrap();
            assert_eq!((node.state().votes, node.comparison().is_alarm()), (1, false));
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn accept_replay_that_times_out_ends_alarm_with_its_snapshot() {
    simulate(|| {
        let [node, ..] = &upgrade_after_crash(&Cluster::typed());
        assert_alarm(node);
        node.machine.set_sync_time(Some(SECOND / 2));
        let accepted = node.run(async |node| node.accept_replay(Duration::from_millis(20)).await);
        assert_eq!(accepted, Err(OrderError::Timeout));
        advance_time(5 * SECOND);
        assert!(node.status().raft.snapshot.is_some());
        assert_eq!(node.comparison().replay_differs, None);
    });
}

/// A second version of [`Old`] with a mistake: the leases of the first last an hour longer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
struct Lenient(Old);

impl Replicated for Lenient {
    type Command = OldCommand;
    type Response = LogIndex;
    const VERSION: u32 = 2;

    fn apply(&mut self, command: OldCommand, context: Context) -> LogIndex {
        self.0.apply(command, context)
    }

    fn next_deadline(&self) -> Option<Timestamp> {
        self.0.next_deadline().map(|end| Timestamp(end.0 + 3_600_000))
    }

    fn on_deadline(&mut self, context: Context) {
        self.0.on_deadline(context);
    }
}

/// Lets a lease expire, and upgrades after a crash.
fn upgrade_after_expiry(cluster: &Cluster, has_snapshot: bool) -> [TypedNode<Lenient>; 3] {
    let nodes = cluster.start_all_typed::<Old>();
    nodes[0].call(OldCommand::Take { millis: 3000 }).unwrap();
    if has_snapshot {
        nodes.iter().for_each(|node| node.snapshot().unwrap());
    }
    wait_for_round();
    let nodes = cluster.start_all_typed();
    advance_time(3 * SECOND);
    nodes
}

#[test]
fn replay_of_only_tick_with_later_deadline_differs() {
    simulate(|| {
        let nodes = upgrade_after_expiry(&Cluster::typed(), true);
        assert!(nodes.iter().all(|node| node.comparison().replay_differs.is_some()));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn version_rises_only_when_all_have_accepted_their_replay() {
    simulate(|| {
        let nodes = upgrade_after_expiry(&Cluster::typed(), false);
        for node in &nodes {
            assert_eq!((node.version(), node.comparison().replay_differs.is_some()), (1, true));
            let accept = AdminRequest::AcceptReplay {};
            node.run(async |node| node.admin(accept, TEST_TIMEOUT).await).unwrap();
            assert_eq!(node.comparison().replay_differs, None);
            advance_time(2 * SECOND);
        }
        wait_until("the version rises", || nodes[0].version() == 2);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn new_form_without_replayed_command_raises_no_alarm() {
    simulate(|| {
        let cluster = Cluster::typed();
        let nodes = cluster.start_all_typed::<Board>();
        nodes[0].add(1);
        nodes.iter().for_each(|node| node.snapshot().unwrap());
        wait_for_round_of_follower();
        let nodes = cluster.start_all_typed::<Counting>();
        advance_time(SECOND);
        assert!(nodes.iter().all(|node| node.snapshot().is_ok() && !node.comparison().is_alarm()));
    });
}
