//! `leaderboard node` without options is a cluster of one, and can grow.

use service_tests::cluster::free_address_array;
use service_tests::program::{
    ChildProcess, leaderboard_command, request, run, start_single_node, wait_until_ready,
};

#[test]
#[ignore = "slow: left to the gate"]
fn default_single_node_cluster_grows_after_restart_with_printed_options() {
    let home = tempfile::tempdir().unwrap();
    let [http, second_http, raft, second_raft] = free_address_array().map(|free| free.to_string());
    let start = |words: &[&str], http: &str, raft: &str| {
        let mut command = leaderboard_command(words);
        command.env("XDG_DATA_HOME", home.path());
        // The usual ports may be in use.
        command.env("LEADERBOARD_HTTP", http).env("LEADERBOARD_RAFT", raft);
        // A busy machine must cause no election.
        command.env("LEADERBOARD_ELECTION_TIMEOUT", "1s");
        ChildProcess::start(command)
    };
    let mut first = start(&["node"], &http, &raft);
    let data = home.path().join("leaderboard/node-1");
    first.wait_for_log(&format!("the data is in {}", data.display()));
    first.http_address();
    wait_until_ready(&http);
    let answer = request(&http, "POST /add_vote?player=a").text().to_owned();
    assert!(answer.contains(r#""score":1,"#), "{answer}");

    let peers = format!("1={raft}");
    let join = ["node", "--id", "2", "--join", "--peers", &peers];
    let mut second = start(&join, &second_http, &second_raft);
    second.http_address();
    let add = || {
        let mut add = leaderboard_command(&["members", "add", "2", &second_raft, &second_http]);
        add.args(["--endpoints", &http]).env("XDG_DATA_HOME", home.path());
        run(add)
    };
    let options = format!("--id 1 --peers 1={raft},2={second_raft}");
    let (code, stderr) = add();
    assert!(code == Some(1) && stderr.contains(&format!("`{options}`")), "{stderr}");
    assert!(!request(&http, "GET /v1/cluster").text().contains("learner"));

    let with_options = Vec::from_iter(["node"].into_iter().chain(options.split(' ')));
    first.signal("TERM");
    assert_eq!(first.exit_code(), Some(0));
    first = start(&with_options, &http, &raft);
    first.http_address();
    wait_until_ready(&http);
    let (code, stderr) = add();
    assert_eq!(code, Some(0), "{stderr}");
    let both = format!("{http},{second_http}");
    let agree = || {
        let (code, stderr) =
            run(leaderboard_command(&["status", "--wait", "30s", "--endpoints", &both]));
        assert_eq!(code, Some(0), "{stderr}");
        let answer = request(&second_http, "GET /player_rankings?player=a").text().to_owned();
        assert!(answer.contains(r#""player":"a","score":1,"#), "{answer}");
    };
    agree();

    first.signal("TERM");
    assert_eq!(first.exit_code(), Some(0));
    first = start(&["node"], &http, &raft);
    first.wait_for_log(&format!("`{options}`"));
    assert_eq!(first.exit_code(), Some(3));
    first = start(&with_options, &http, &raft);
    first.http_address();
    agree();
}

/// In a process of its own, because the nodes of one process share their counters.
#[test]
fn metrics_of_healthy_node_count_no_failed_proposal() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, at) = start_single_node(directory.path());
    assert_eq!(request(&at, "POST /add_vote?player=a").status, 200);
    let metrics = request(&at, "GET /metrics");
    let line = "\nraft_proposals_failed_total{outcome=\"unknown\"} 0\n";
    assert!(metrics.text().contains(line), "{}", metrics.text());
}
