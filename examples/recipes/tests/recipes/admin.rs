//! An operator's requests, backups in files, and the options of a call.

use std::assert_matches;
use std::fs;
use std::io::{ErrorKind, Read};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::Arc;

use bytes::Bytes;
use raft_grpc::typed::{CallError, CallOptions, Typed};
use raft_grpc::{
    AdminRequest, AppliedEntry, BackupError, Capture, Consistency, GroupId, Host, LocalCluster,
    RaftHandle, RestoreError, StateMachine,
};
use raft_testkit::{SimCluster, SimHosts, World};
use recipes::counter::Counter;
use recipes::scoreboard::{Board, Command};
use serde_json::{Value, json};
use tokio::sync::{Mutex, Notify};

use crate::{ms, n};

type Node = RaftHandle<Typed<Board>>;

/// Sends JSON to node 1, and returns the HTTP status with the JSON of the answer.
async fn ask<S: StateMachine>(cluster: &SimCluster<S>, request: Value) -> (u16, Value) {
    let request = serde_json::from_value(request).unwrap();
    match cluster.call(n(1), async |node| node.admin(request, ms(3000)).await).await.unwrap() {
        Ok(response) => (200, json!(response)),
        Err(why) => (why.http_status(), json!(why)),
    }
}

fn add() -> Command {
    Command::Add { player: "alice".into(), points: 1 }
}

#[test]
fn admin_request_with_unknown_name_is_refused() {
    for request in [json!({"reset": {}}), json!({"transfer_leadership": {"id": 2}})] {
        serde_json::from_value::<AdminRequest>(request).unwrap_err();
    }
}

#[test]
fn admin_requests_add_learner_promote_it_and_set_voters() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Counter::default());
        cluster.leader().await;
        for (request, voters, learners) in [
            (json!({"set_voters": {"voters": [1, 2]}}), json!([1, 2]), json!([])),
            (json!({"add_learner": {"id": 3, "address": "n3:7081"}}), json!([1, 2]), json!([3])),
            (json!({"promote": {"id": 3}}), json!([1, 2, 3]), json!([])),
        ] {
            assert_eq!(ask(&cluster, request).await, (200, json!({"done": {}})));
            world.sleep(ms(1000)).await;
            let status = ask(&cluster, json!({"status": {}})).await.1;
            let members = &status["status"]["raft"]["membership"];
            assert_eq!((&members["voters"], &members["learners"]), (&voters, &learners));
        }
    });
}

#[test]
fn admin_request_with_remove_removes_no_other_voter() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Counter::default());
        cluster.leader().await;
        let keep_1 = |remove: &[u64]| json!({"set_voters": {"voters": [1], "remove": remove}});

        let (status, answer) = ask(&cluster, keep_1(&[2])).await;
        assert_eq!(status, 409);
        assert!(answer["refused"].as_str().unwrap().starts_with("n3 is a voter"), "{answer}");
        assert_eq!(ask(&cluster, keep_1(&[2, 3])).await, (200, json!({"done": {}})));
    });
}

#[test]
fn admin_status_has_comparison_only_if_typed() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Typed::<Board>::default());
        cluster.with_handle(n(1), async |node| node.call(add()).await).await.unwrap().unwrap();
        for name in ["ready", "snapshot", "accept_replay", "forget"] {
            assert_eq!(ask(&cluster, json!({name: {}})).await, (200, json!({"done": {}})));
        }
        let status = &ask(&cluster, json!({"status": {}})).await.1["status"];
        assert_eq!((&status["raft"]["id"], &status["version"]), (&json!(1), &json!(1)));
        assert_eq!(status["comparison"]["different"], json!([]));
        assert_eq!(status["addresses"], json!({"1": "n1:7081"}));
    });
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Counter::default());
        let (code, answer) = ask(&cluster, json!({"status": {}})).await;
        assert_eq!((code, &answer["status"]["comparison"]), (200, &Value::Null));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn admin_failure_tells_whether_members_may_have_changed() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Counter::default());
        let replace =
            |new, address| json!({"replace_member": {"old": 3, "new": new, "address": address}});
        assert_eq!(ask(&cluster, replace(3, "n3:7081")).await.0, 400);
        assert_eq!(ask(&cluster, replace(4, "no port")).await.0, 400);
        assert_eq!(ask(&cluster, json!({"transfer_leadership": {"to": 9}})).await.0, 409);

        // Node 4 does not run.
        let (code, answer) = ask(&cluster, replace(4, "n4:7081")).await;
        assert_eq!(code, 504);
        assert!(answer.to_string().contains("repeat it, or check the members"), "{answer}");
        let members = cluster.status(n(1)).unwrap().raft.membership;
        assert!(members.is_voter(n(3)) && members.learners().contains(&n(4)), "{members}");

        cluster.crash(n(2));
        cluster.crash(n(3));
        assert_eq!(ask(&cluster, json!({"ready": {}})).await.0, 503);
    });
}

#[tokio::test]
async fn saved_backup_is_private_and_replaces_only_a_backup_whole() {
    let (data, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let cluster = LocalCluster::start(data.path(), 1, |_| Counter::default()).await.unwrap();
    let (node, path) = (cluster.node(n(1)), directory.path().join("state.backup"));
    for _ in 0..2 {
        node.backup_to(&path).await.unwrap();
    }
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);

    let (whole, mut failing) = (fs::read(&path).unwrap(), node.backup().await.unwrap());
    failing.state = Capture::new(|_| Err(ErrorKind::StorageFull.into()));
    failing.save(&path).unwrap_err();
    assert_eq!(fs::read(&path).unwrap(), whole);
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);

    // A lock file is empty.
    for content in ["a private key", ""] {
        fs::write(&path, content).unwrap();
        let error = node.backup_to(&path).await.unwrap_err();
        assert!(error.to_string().contains("is no backup"), "{error}");
        assert_eq!(fs::read_to_string(&path).unwrap(), content);
    }
    cluster.shutdown().await.unwrap();
}

#[tokio::test]
async fn backup_of_other_cluster_is_replaced_only_if_a_name_is_unknown() {
    let (data, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let cluster = LocalCluster::start(data.path(), 1, |_| Counter::default()).await.unwrap();
    let (node, path) = (cluster.node(n(1)), directory.path().join("state.backup"));
    let save_as = async |name: &str| {
        let mut backup = node.backup().await.unwrap();
        backup.cluster = name.into();
        backup.save(&path).map_err(|error| error.kind())
    };
    save_as("first").await.unwrap();
    let first = fs::read(&path).unwrap();
    assert_eq!(save_as("second").await, Err(ErrorKind::AlreadyExists));
    assert_eq!(fs::read(&path).unwrap(), first);
    for name in ["", "second"] {
        save_as(name).await.unwrap();
    }
    cluster.shutdown().await.unwrap();
}

/// A state whose captures are written only while `gate` is free.
#[derive(Clone, Default)]
struct Gated {
    gate: Arc<Mutex<()>>,
    writing: Arc<Notify>,
}

impl StateMachine for Gated {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> Capture {
        let Self { gate, writing } = self.clone();
        Capture::new(move |_| {
            writing.notify_one();
            drop(gate.blocking_lock());
            Ok(())
        })
    }

    fn restore(&self, _: &mut dyn Read) -> Result<Self, RestoreError> {
        Ok(self.clone())
    }
}

#[tokio::test]
async fn backup_whose_caller_has_left_keeps_out_the_next_until_it_is_saved() {
    let (data, directory) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let state = Gated::default();
    let cluster = LocalCluster::start(data.path(), 1, |_| state.clone()).await.unwrap();
    let (node, path) = (cluster.node(n(1)), directory.path().join("state.backup"));
    let closed = state.gate.lock().await;
    tokio::select! {
        saved = node.backup_to(&path) => panic!("it has passed the gate: {saved:?}"),
        () = state.writing.notified() => {}
    }
    let second = node.admin(AdminRequest::Backup { path: path.clone() }, ms(3000));
    let second = tokio::time::timeout(ms(10_000), second).await.unwrap();
    assert_eq!(second.unwrap_err().http_status(), 503);

    drop(closed);
    let retry = async {
        loop {
            match node.backup_to(&path).await {
                Err(BackupError::Busy) => tokio::task::yield_now().await,
                other => return other,
            }
        }
    };
    tokio::time::timeout(ms(60_000), retry).await.unwrap().unwrap();
    cluster.shutdown().await.unwrap();
}

#[test]
fn group_restored_from_file_has_its_state() {
    World::run(1, async |world| {
        let hosts = SimHosts::start(&world, 1, |_, _| Counter::default());
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state.backup");
        hosts.found(GroupId(1), &[n(1)]).await;
        hosts.propose(n(1), GroupId(1), 5_u64.to_be_bytes().to_vec()).await.unwrap();
        let copy = path.clone();
        let save = async |node: RaftHandle<Counter>| node.backup_to(copy).await.unwrap();
        hosts.with_handle(n(1), GroupId(1), save).await.unwrap();
        let restore = async |host: &Host| {
            host.restore_group_from(GroupId(7), [n(1)], path).await.unwrap();
            recipes::move_group::on_each_new_host::<Counter>(host).await.unwrap();
            let node = host.group::<Counter>(GroupId(7)).unwrap();
            node.query(Consistency::Linearizable, |it| it.count).await
        };
        assert_eq!(hosts.call(n(1), restore).await, Some(Ok(5)));
    });
}

#[test]
fn call_with_options_tells_position_and_ends_at_timeout() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Typed::<Board>::default());
        let leader = cluster.leader().await;
        let twice = async |node: Node| {
            let options = CallOptions::default().id(node.new_command_id().await.unwrap());
            let first = node.call_with(add(), options).await.unwrap();
            assert_eq!(node.call_with(add(), options).await.unwrap().response, first.response);
            first.position.index
        };
        let fresh = Consistency::AtLeast(cluster.with_handle(leader, twice).await.unwrap());
        for id in cluster.members() {
            assert_eq!(cluster.query(id, fresh, |it| it.scores["alice"]).await, Ok(1));
        }

        cluster.members().into_iter().filter(|&id| id != leader).for_each(|id| cluster.crash(id));
        let (begin, options) = (world.now(), CallOptions::default().timeout(ms(200)));
        let end =
            cluster.with_handle(leader, async move |node| node.call_with(add(), options).await);
        assert_matches!(end.await, Some(Err(CallError::Unknown { .. })));
        assert!(world.now() - begin < ms(250));
    });
}
