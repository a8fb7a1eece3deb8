//! Commands of operators at one node. `processes::members` has those that need a cluster.

use std::net::{Ipv4Addr, TcpListener};

use service_tests::cluster::free_address_array;
use service_tests::program::{
    ChildProcess, NodeArguments, add_api_key, leaderboard_command, node_command, run_cli,
    run_cli_ok, start_node, start_single_node, wait_until_ready,
};

#[test]
#[ignore = "slow: left to the gate"]
fn impossible_commands_fail_with_advice() {
    let data = tempfile::tempdir().unwrap();
    let (_alone, somebody) = start_single_node(data.path());
    let [nobody] = free_address_array().map(|free| free.to_string());
    for (words, at, advice) in [
        ("members promote 9", &somebody, "n9 is not a member"),
        ("transfer 9", &somebody, "node 9 is not a member"),
        ("members list", &nobody, "connection refused"),
        ("status", &nobody, "1 of 1 do not answer"),
        ("transfer", &nobody, "Are the nodes running?"),
    ] {
        let (code, stdout, stderr) = run_cli(words, std::slice::from_ref(at));
        assert_eq!(code, Some(1), "{words}: {stdout}{stderr}");
        assert!(stderr.contains(advice), "{words}: {stdout}{stderr}");
    }
    // If an endpoint does not answer, the command tries the next one.
    let (code, stdout, stderr) = run_cli("members list", &[nobody, somebody]);
    assert_eq!(code, Some(0), "{stdout}{stderr}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_that_refuses_is_not_said_to_be_silent() {
    let data = tempfile::tempdir().unwrap();
    add_api_key(&data.path().join("keys"), "a", "admin");
    let [nobody] = free_address_array().map(|free| free.to_string());
    for (option, summary, reason) in [
        (["--api-keys", "keys"], "1 of 2 refuse the key", "API key"),
        (["--rate-limit", "1/m"], "rate limit", "too many requests"),
    ] {
        let mut node = node_command(&data.path().join(option[0]));
        node.args(option).current_dir(data.path());
        let mut node = ChildProcess::start(node);
        let both = [node.http_address(), nobody.clone()];
        wait_until_ready(&both[0]);
        run_cli("status", &both); // Uses up the rate.
        let (code, _, said) = run_cli("status", &both);
        assert_eq!(code, Some(1));
        assert!(said.contains(summary) && said.contains("1 of 2 do not answer"), "{said}");
        for words in ["members list", "transfer", "top a/b --timeout 1s"] {
            let (code, _, said) = run_cli(words, &both);
            assert_eq!(code, Some(1));
            assert!(said.contains(reason) && !said.contains("no node answers"), "{words}: {said}");
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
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
#[ignore = "slow: left to the gate"]
fn interrupted_member_add_leaves_learner() {
    let data = tempfile::tempdir().unwrap();
    drop(start_single_node(data.path()));
    let peers = "1=127.0.0.1:1,2=127.0.0.1:3";
    let restart = NodeArguments { peers, ..NodeArguments::single(data.path()) };
    let (_node, address) = start_node(restart.command());
    let mut adding = leaderboard_command(&["members", "add", "2", "127.0.0.1:3", "127.0.0.1:2"]);
    adding.args(["--endpoints", &address]);
    let mut adding = ChildProcess::start(adding);
    adding.wait_for_log("waiting: Node 2 does not answer");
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
    let (data, [raft, http]) = (tempfile::tempdir().unwrap(), free_address_array());
    let (_alone, at) = start_single_node(&data.path().join("alone"));
    let add = |id| format!("members add {id} {raft} {http} --learner");
    let refusal = |id| {
        let (code, stdout, stderr) = run_cli(&add(id), std::slice::from_ref(&at));
        assert_eq!(code, Some(2), "{stdout}{stderr}");
        stderr
    };
    run_cli_ok(&add(5), &at);
    let (data_dir, http, raft) =
        (&data.path().join("waiting"), &http.to_string(), &raft.to_string());
    let mut waiting =
        NodeArguments { id: 4, http, raft, ..NodeArguments::single(data_dir) }.command();
    waiting.arg("--join");
    let mut waiting = ChildProcess::start(waiting);
    waiting.http_address();
    let (wrong, leftover) = (refusal(5), refusal(4));
    assert!(wrong.contains("is an address of node 4 of the cluster"), "{wrong}");
    let remove = format!("`leaderboard members remove --endpoints {at} 5`");
    assert!(leftover.contains(&remove), "{leftover}");
}
