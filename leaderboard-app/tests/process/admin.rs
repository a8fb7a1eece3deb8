//! Operators change a cluster in use: a node joins, one leaves, leadership moves, and no
//! acknowledged write is lost or counted twice.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::cluster::{ClusterLayout, free_addresses};
use crate::running::{
    ChildProcess, TEST_TIMEOUT, leaderboard_command, run_cli, run_cli_ok, start_single_node,
    try_request, wait_until_ready,
};

/// The number of entries in the snapshot that a joining node gets. The log keeps fewer after it.
const COMPACTED: u64 = 100;

/// A client that adds one vote after the other at any node, and repeats each until it is
/// acknowledged.
struct BackgroundVoter {
    stop: Arc<AtomicBool>,
    writes: JoinHandle<u64>,
}

impl BackgroundVoter {
    fn start(addresses: Vec<String>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let is_over = Arc::clone(&stop);
        let writes = std::thread::spawn(move || {
            let mut acknowledged = 0;
            let mut asked = addresses.iter().cycle();
            while !is_over.load(Ordering::Relaxed) {
                let key = format!("idempotency-key: w{acknowledged}\r\nrequest-timeout: 2s\r\n");
                let deadline = Instant::now() + TEST_TIMEOUT;
                loop {
                    let vote = "POST /add_vote?player=trickle";
                    match try_request(asked.next().unwrap(), vote, &key) {
                        Some((200, _)) => break,
                        // No node, or a temporary refusal: repeat the vote at the next node.
                        other => assert!(Instant::now() < deadline, "not acknowledged: {other:?}"),
                    }
                }
                acknowledged += 1;
            }
            acknowledged
        });
        Self { stop, writes }
    }

    /// Stops the client and returns the number of acknowledged votes.
    fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        self.writes.join().unwrap()
    }
}

#[test]
fn membership_and_leader_changes_under_load_lose_no_write() {
    let plan = ClusterLayout::new();
    let advertised = |id: usize| plan.start_node(id, &["--advertise", &plan.raft_address(id)]);
    let mut nodes: Vec<ChildProcess> = (1..=3).map(advertised).collect();
    for id in 1..=3 {
        nodes[id - 1].http_address();
        wait_until_ready(&plan.http_address(id));
    }
    let trickle = BackgroundVoter::start((1..=3).map(|id| plan.http_address(id)).collect());

    nodes.push(add_fourth_node(&plan));
    let gone = remove_leader(&plan, &mut nodes);
    let left: Vec<usize> = (1..=4).filter(|&id| id != gone).collect();
    let is_another = |it: &Value| it["leader"].is_u64() && it["leader"] != gone as u64;
    plan.wait_for(left[0], "another leader", is_another);
    transfer_leadership(&plan, &left);

    let acknowledged = trickle.finish();
    for &id in &left {
        let (status, row) =
            try_request(&plan.http_address(id), "GET /player_rankings?player=trickle", "").unwrap();
        assert_eq!(status, 200, "{row}");
        assert!(row.contains(&format!(r#""score":{acknowledged},"#)), "{acknowledged}: {row}");
    }
    assert_cluster_healthy(&plan, &left);
    assert_invalid_commands_fail(&plan, &left);
}

/// Adds node 4 before it runs, through a follower, and starts it. It needs a snapshot.
fn add_fourth_node(plan: &ClusterLayout) -> ChildProcess {
    let first = plan.wait_for_leader(1);
    let follower = first % 3 + 1;
    plan.wait_for(first, "a snapshot", |it| it["snapshot_index"].as_u64() > Some(COMPACTED));

    let add = format!("members add 4 {} {}", plan.raft_address(4), plan.http_address(4));
    let joins = std::thread::spawn({
        let (add, at) = (add.clone(), plan.http_address(follower));
        move || run_cli_ok(&add, &at)
    });
    plan.wait_for(first, "a learner", |it| it["members"].as_array().unwrap().len() == 4);
    let mut node = plan.start_node(4, &["--join"]);
    node.wait_for_log("restored a snapshot");
    assert_eq!(joins.join().unwrap(), "node 4 is a voter now\n");
    assert_eq!(run_cli_ok(&add, &plan.http_address(follower)), "node 4 is a voter already\n");
    wait_until_ready(&plan.http_address(4));
    // Every node has sent its addresses to the others.
    let complete = |it: &Value| {
        let members = it["members"].as_array().unwrap().iter();
        let told = members.filter(|member| {
            let id = usize::try_from(member["id"].as_u64().unwrap()).unwrap();
            member["http"] == plan.http_address(id) && member["raft"] == plan.raft_address(id)
        });
        told.count() == 4
    };
    plan.wait_for(4, "all addresses", complete);
    node
}

/// Removes the leader through node 4, and stops it. Returns its id.
fn remove_leader(plan: &ClusterLayout, nodes: &mut [ChildProcess]) -> usize {
    let gone = plan.wait_for_leader(4);
    let removed = run_cli_ok(&format!("members remove {gone}"), &plan.http_address(4));
    assert_eq!(removed, format!("node {gone} is no longer a member; stop its process\n"));
    let deadline = Instant::now() + TEST_TIMEOUT;
    while !try_request(&plan.http_address(gone), "GET /readyz?level=stale", "")
        .unwrap()
        .1
        .contains("not_a_member")
    {
        assert!(Instant::now() < deadline, "it does not say that it was removed");
        std::thread::sleep(Duration::from_millis(10));
    }
    nodes[gone - 1].signal("TERM");
    assert_eq!(nodes[gone - 1].exit_code(), Some(0));
    let again = run_cli_ok(&format!("members remove {gone}"), &plan.http_address(4));
    assert_eq!(again, format!("node {gone} is not a member: nothing to do\n"));
    gone
}

/// Transfers leadership, through a node that is neither the old nor the new leader.
fn transfer_leadership(plan: &ClusterLayout, left: &[usize]) {
    let leads = plan.wait_for_leader(left[0]);
    let mut others = left.iter().copied().filter(|&id| id != leads);
    let (to, at) = (others.next().unwrap(), others.next().unwrap());
    let transfer = format!("transfer {to}");
    let deadline = Instant::now() + TEST_TIMEOUT;
    let told = loop {
        match run_cli(&transfer, &[plan.http_address(at)]) {
            (Some(0), told, _) => break told,
            // On a busy machine, the node may take over too late.
            (_, _, why) => assert!(Instant::now() < deadline, "{why}"),
        }
    };
    assert_eq!(told, format!("node {to} leads\n"));
    assert_eq!(
        run_cli_ok(&transfer, &plan.http_address(at)),
        format!("node {to} leads\n"),
        "already"
    );
}

/// `status` and `members list` show three healthy voters with the same state.
fn assert_cluster_healthy(plan: &ClusterLayout, left: &[usize]) {
    let endpoints: Vec<String> = left.iter().map(|&id| plan.http_address(id)).collect();
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let (code, stdout, stderr) = run_cli("status -o json", &endpoints);
        assert_eq!(code, Some(0), "{stdout}{stderr}");
        let status: Value = serde_json::from_str(&stdout).unwrap();
        let state =
            |it: &Value| (it["cluster"]["applied_index"].clone(), it["cluster"]["digest"].clone());
        let states: Vec<_> = status.as_array().unwrap().iter().map(state).collect();
        assert_eq!(states.len(), 3);
        if states.iter().all(|state| *state == states[0]) {
            break;
        }
        assert!(Instant::now() < deadline, "they do not come to the same state: {stdout}");
    }
    let list = run_cli_ok("members list", &endpoints[0]);
    assert_eq!(list.lines().count(), 4, "{list}");
    for (line, id) in list.lines().skip(1).zip(left) {
        assert!(line.starts_with(&format!("{id}   voter")) && line.ends_with("yes"), "{list}");
        assert!(
            line.contains(&plan.raft_address(*id)) && line.contains(&plan.http_address(*id)),
            "{list}"
        );
    }
    let cut = run_cli_ok("snapshot", &endpoints[0]);
    assert!(cut.contains(&format!("node {} has a snapshot at index", left[0])), "{cut}");
}

/// Impossible requests are refused with advice.
fn assert_invalid_commands_fail(plan: &ClusterLayout, left: &[usize]) {
    let nobody = free_addresses::<1>()[0].to_string();
    let somebody = plan.http_address(left[0]);
    for (words, at, told) in [
        ("members promote 9", &somebody, "n9 is not a member"),
        ("transfer 9", &somebody, "node 9 is not a member"),
        ("members list", &nobody, "connection refused"),
        ("status", &nobody, "1 of 1 do not answer"),
        ("transfer", &nobody, "Are the nodes running?"),
    ] {
        let (code, stdout, stderr) = run_cli(words, std::slice::from_ref(at));
        assert_eq!(code, Some(1), "{words}: {stdout}{stderr}");
        assert!(stderr.contains(told), "{words}: {stdout}{stderr}");
    }
    // If an endpoint does not answer, the command tries the next one.
    let (code, stdout, stderr) = run_cli("members list", &[nobody, somebody]);
    assert_eq!(code, Some(0), "{stdout}{stderr}");
}

#[test]
fn commands_fail_over_from_hung_endpoint() {
    let data = tempfile::tempdir().unwrap();
    let (_alone, at) = start_single_node(&data.path().join("node"));
    // The system accepts connections for it.
    let hangs = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let endpoints = &[hangs.local_addr().unwrap().to_string(), at];
    let save = format!("backup save {}", data.path().join("saved").display());
    let commands = ["members list", "members remove 9", "transfer 1", "submit default a 1", &save];
    std::thread::scope(|scope| {
        for words in commands {
            scope.spawn(move || {
                let (code, stdout, stderr) = run_cli(words, endpoints);
                assert_eq!(code, Some(0), "{words}: {stdout}{stderr}");
            });
        }
    });
}

#[test]
fn interrupted_member_add_leaves_learner() {
    let data = tempfile::tempdir().unwrap();
    let alone = start_single_node(data.path());
    let address = alone.1;
    let mut adding = leaderboard_command(&["members", "add", "2", "127.0.0.1:3", "127.0.0.1:2"]);
    adding.args(["--endpoints", &address]);
    let mut adding = ChildProcess::start(adding);
    adding.wait_for_log("waiting: n2 has not caught up yet: it does not answer");
    adding.signal("INT");
    assert_eq!(adding.exit_code(), Some(1));
    adding.wait_for_log("interrupted: node 2 is a learner");
    let again = run_cli_ok("members add 2 127.0.0.1:3 127.0.0.1:2 --learner", &address);
    assert_eq!(again, "node 2 is a learner already\n");
    let (code, _, stderr) = run_cli("members remove 1", &[address]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains("n1 is the only voter") && stderr.contains("Add another"), "{stderr}");
}

#[test]
fn member_add_with_address_of_other_node_is_rejected() {
    let plan = ClusterLayout::new();
    let (_alone, at) = start_single_node(&plan.data.path().join("alone"));
    let add = |id| {
        format!("members add {id} {} {} --learner", plan.raft_address(4), plan.http_address(4))
    };
    let refusal = |id| {
        let (code, stdout, stderr) = run_cli(&add(id), std::slice::from_ref(&at));
        assert_eq!(code, Some(2), "{stdout}{stderr}");
        stderr
    };
    run_cli_ok(&add(5), &at);
    let mut waiting = plan.start_node(4, &["--join"]);
    waiting.http_address();
    let (wrong, leftover) = (refusal(5), refusal(4));
    assert!(wrong.contains("is an address of node 4 of the cluster"), "{wrong}");
    assert!(leftover.contains("`leaderboard members remove 5`"), "{leftover}");
}

#[test]
fn node_replacement_prints_next_command_at_each_step() {
    let plan = ClusterLayout::new();
    let start = |id: usize| {
        let mut node = plan.start_node(id, &["--advertise", &plan.raft_address(id)]);
        node.http_address();
        node
    };
    let mut nodes: Vec<ChildProcess> = (1..=3).map(start).collect();
    (1..=3).for_each(|id| wait_until_ready(&plan.http_address(id)));
    for id in 1..=2 {
        plan.wait_for(id, "the id of the cluster and the address of node 3", |it| {
            it["cluster_id"].is_string() && it["members"][2]["http"] == plan.http_address(3)
        });
    }
    nodes[2].signal("TERM");
    assert_eq!(nodes[2].exit_code(), Some(0));
    std::fs::remove_dir_all(plan.data.path().join("3")).unwrap();
    nodes[2] = start(3);
    plan.wait_for(3, "a node that waits", |it| it["joining"] == "replacement");

    let add = format!("members add 3 {} {}", plan.raft_address(3), plan.http_address(3));
    let (_, _, status) =
        run_cli("status", &[plan.http_address(1), plan.http_address(2), plan.http_address(3)]);
    assert!(status.contains(&add) && !status.contains("majority"), "{status}");
    let removed = run_cli_ok("members remove 3", &plan.http_address(1));
    assert!(removed.contains(&add) && !removed.contains("stop"), "{removed}");
    // The promotion goes through the new node, which the leader is only just admitting.
    let new_first = format!("{},{}", plan.http_address(3), plan.http_address(1));
    assert_eq!(run_cli_ok(&add, &new_first), "node 3 is a voter now\n");
}
