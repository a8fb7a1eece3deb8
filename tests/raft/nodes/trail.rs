//! Traces one command through the logs of several nodes. This test has its own process, because a
//! log filter applies to the whole process.

use node_tests::logs::{capture_with_filter, count_lines_with, lines_with};
use node_tests::real::{Cluster, number_command, wait_for};

#[test]
fn trace_follows_command_from_proposal_to_apply() {
    capture_with_filter("info,raft_grpc::trail=trace");
    let cluster = Cluster::start_new(3);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let applied = cluster.block_on(cluster.handle(follower).propose(number_command(7)));
    let position = applied.expect("it is committed").position;

    // At the node that received the command, with its result.
    let door = format!("proposal{{node=n{follower} bytes=8");
    wait_for("the question", || {
        (count_lines_with(&[&door, &format!("asks n{leader}")]) > 0).then_some(())
    });
    let answer = [&*door, &format!("entry={position}}}"), "answered: it is applied"];
    wait_for("the answer", || (count_lines_with(&answer) > 0).then_some(()));
    // At the leader, and then on all nodes.
    let last = format!("last={position}");
    let at = |node: usize| format!("node=n{node}");
    assert!(count_lines_with(&[&at(leader), &last, "proposed"]) > 0);
    assert_eq!(count_lines_with(&[&at(follower), &last, "proposed"]), 0);
    for node in 1..=3 {
        for what in ["writing", "durable here", "committed", "applied here"] {
            let lines = || lines_with(&[&at(node), what]);
            wait_for(what, || lines().into_iter().find(|line| covers(line, position.index.0)));
        }
    }
}

/// Whether a line is about this entry. The leader's own entries may share a batch with it.
fn covers(line: &str, index: u64) -> bool {
    let field = |name: &str| {
        let (_, value) = line.split_once(name)?;
        value.split(|it: char| !it.is_ascii_digit()).next()?.parse::<u64>().ok()
    };
    field("first=").is_none_or(|first| first <= index) && field("last=") >= Some(index)
}
