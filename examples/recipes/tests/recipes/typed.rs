//! The guide's first program, and the move of a cluster to a typed state machine.

use std::net::SocketAddr;
use std::path::PathBuf;

use raft_grpc::typed::{CallError, Typed};
use raft_grpc::{
    CommandId, Consistency, IdRefusal, Inspector, LocalCluster, NodeConfig, restore_from,
};
use recipes::exactly_once::{Add, Counter, add};
use recipes::move_over;
use recipes::scoreboard::{self, Board, Command};

use crate::{ms, n};

#[test]
fn scoreboard_runs() {
    scoreboard::main().unwrap();
}

fn add_to_total(points: u64) -> Command {
    Command::Add { player: "total".into(), points }
}

/// Node 1 lacks the last command, and only node 2 has a snapshot. Returns the id of that command.
async fn run_old_cluster(dir: PathBuf) -> CommandId {
    let mut old = LocalCluster::start(dir, 3, |_| Counter::default()).await.unwrap();
    let node = old.node(n(2));
    let new_id = async || {
        node.read_within(Consistency::Linearizable, ms(60_000)).await.unwrap();
        node.new_command_id().await.unwrap()
    };
    add(&node, Add { id: new_id().await, step: 10 }).await.unwrap().unwrap();
    let id = new_id().await;
    node.snapshot(ms(60_000)).await.unwrap();
    old.stop(n(1)).await.unwrap();
    assert_eq!(add(&node, Add { id, step: 20 }).await.unwrap(), Ok(30));
    old.shutdown().await.unwrap();
    id
}

#[tokio::test]
#[ignore = "slow: left to the gate"]
async fn moved_cluster_has_all_writes_and_doubts_earlier_ids() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (dir.path().join("old"), dir.path().join("new"));
    let earlier = run_old_cluster(old.clone()).await;
    let directories = [1, 2, 3].map(|id| old.join(n(id).to_string()));
    let address = SocketAddr::from(([127, 0, 0, 1], 0));
    let peers = [(n(2), "127.0.0.1:1".to_owned())].into();
    let config = NodeConfig::new("local", n(2), &directories[1], address, peers);
    let refusal = raft_grpc::start(config, Typed::<Board>::default()).await.unwrap_err();
    assert!(refusal.to_string().contains("convert_backup"), "{refusal}");

    let to_board = |old: Counter| Board { scores: [("total".into(), old.count)].into() };
    let inspectors = directories.map(|it| Inspector::open(it).unwrap());
    let converted = move_over::convert(inspectors.into(), to_board).unwrap();
    assert!(converted.position.index > earlier.after());
    converted.save(dir.path().join("state.backup")).unwrap();

    let restore =
        |member: &mut NodeConfig| restore_from(member, dir.path().join("state.backup")).unwrap();
    let cluster = LocalCluster::start_with(new, 3, |_| Typed::<Board>::default(), restore);
    let cluster = cluster.await.unwrap();
    cluster.leader(ms(60_000)).await.unwrap();
    let retry = cluster.node(n(1)).call_with_id(earlier, add_to_total(20)).await;
    assert_eq!(retry, Err(CallError::IdRefused(IdRefusal::TooOld)));
    assert_eq!(cluster.node(n(3)).call(add_to_total(1)).await, Ok(31));
    cluster.shutdown().await.unwrap();
}
