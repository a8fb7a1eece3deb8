//! Members that return with an empty directory, properly replaced or not, while others are down.

use std::sync::Arc;
use std::time::Duration;

use super::{catches_up, count, make_leader, order, replace};
use crate::harness::{Cluster, PATIENCE, id, number_command, wait_for};
use raft_grpc::{Joining, LogIndex, NodeConfig, RoleKind};

/// One of three nodes is down while the others acknowledge writes. Then all nodes fail, one of the
/// two loses its disk, and the other one restarts late. The first node and the one without its disk
/// must not elect each other.
fn a_node_without_its_disk_is_kept_out(by_one_that_had_a_snapshot: bool) {
    let mut cluster = Cluster::new(3);
    for config in &mut cluster.configs {
        config.segment_bytes = 64 << 10;
        config.snapshot_after_bytes = 32 << 10;
        config.trailing_bytes_max = 8 << 10;
    }
    (1..=3).for_each(|number| cluster.start(number));
    count(&cluster, 1, 100);
    cluster.until_named();
    let behind = cluster.follower();
    cluster.kill(behind);
    let at = cluster.leader();
    count(&cluster, at, if by_one_that_had_a_snapshot { 5_000 } else { 10 });
    cluster.start(behind);
    let (before, _) = cluster.agreed_state();
    if by_one_that_had_a_snapshot {
        let base = || cluster.handle(behind).status().raft.base.index;
        let begins_behind = || (base() > LogIndex(1_000)).then_some(());
        wait_for("the log of the one that was away to begin behind that", begins_behind);
    }
    cluster.kill(behind);
    let at = cluster.leader();
    count(&cluster, at, 20);
    let wiped = (1..=3).find(|&number| number != behind && number != at).expect("there are three");
    [wiped, at].into_iter().for_each(|number| cluster.kill(number));
    std::fs::remove_dir_all(&cluster.configs[wiped - 1].data_dir).expect("it is there");
    cluster.start(behind);
    cluster.start(wiped);
    cluster.until_joining(wiped, Joining::Replacement);
    cluster.kill(wiped);
    assert_ne!(cluster.handle(behind).status().raft.role, RoleKind::Leader);
    cluster.start(at);
    assert_eq!(cluster.agreed_state().0, before + 20, "what was acknowledged");
}

#[test]
fn a_node_that_lost_its_disk_is_kept_out_by_one_that_was_away() {
    a_node_without_its_disk_is_kept_out(false);
}

#[test]
fn a_node_that_lost_its_disk_is_kept_out_by_one_that_had_a_snapshot() {
    a_node_without_its_disk_is_kept_out(true);
}

/// A cluster of one grows to three, and then its first node is replaced under the same id. The
/// first configuration that the new node receives is the oldest one, in which its id is the only
/// member.
#[test]
fn a_newcomer_under_an_old_number_does_not_elect_itself() {
    let mut cluster = Cluster::new(1);
    for number in [2, 3] {
        let (listen, peers) = (crate::harness::address(), cluster.configs[0].peers.clone());
        let data_dir = cluster.dir.path().join(format!("n{number}"));
        let mut config = NodeConfig::new("test", id(number), data_dir, listen, peers);
        config.join = true;
        cluster.add(config);
    }
    cluster.start(1);
    for number in [2, 3] {
        cluster.start(number);
        let there = cluster.configs[number - 1].listen.to_string();
        order(&cluster, async |leader| leader.add_member(id(number), &there, PATIENCE).await);
        order(&cluster, async |leader| leader.promote(id(number), PATIENCE).await);
    }
    count(&cluster, 1, 300);
    let peers = [2, 3].map(|number| (id(number), cluster.configs[number - 1].listen.to_string()));
    cluster.configs[0].peers = peers.into();
    replace(&mut cluster, 1);
    count(&cluster, 1, 10);
    assert_eq!(cluster.agreed_state().0, 310);
}

/// Node 2 of five is down while node 3 is replaced under the same id.
fn away_while_another_is_replaced() -> Cluster {
    let mut cluster = Cluster::started(5);
    count(&cluster, 1, 100);
    cluster.agreed_state();
    cluster.kill(2);
    replace(&mut cluster, 3);
    cluster
}

#[test]
fn a_node_that_was_away_follows_a_leader_that_was_replaced() {
    let mut cluster = away_while_another_is_replaced();
    make_leader(&cluster, 3);
    count(&cluster, 1, 100);
    cluster.start(2);
    catches_up(&cluster, 2);
    assert_eq!(cluster.leader(), 3);
}

#[test]
fn a_majority_of_which_one_was_replaced_has_a_leader() {
    let mut cluster = away_while_another_is_replaced();
    cluster.kill(1);
    count(&cluster, 4, 10); // Nodes 3, 4 and 5 are the majority.
    cluster.agreed_state();
    cluster.kill(4);
    cluster.kill(5);
    cluster.start(1);
    cluster.start(2);
    let write = cluster.handle(1);
    cluster.block_on(write.propose_within(number_command(1), PATIENCE)).expect("three of five run");
}

/// Nodes 2 and 3 of five were down for long. Node 3 lost its disk, and is replaced while node 2 is
/// still catching up and knows it by its former directory.
#[test]
fn a_newcomer_outlives_a_member_that_has_not_heard_of_it() {
    let mut cluster = Cluster::new(5);
    cluster.padding = 8 << 20;
    for config in &mut cluster.configs {
        config.segment_bytes = 64 << 10;
        config.snapshot_after_bytes = 256 << 10;
        config.trailing_bytes_max = 8 << 10;
        config.snapshot_bytes_per_second_max = 4 << 20; // Each snapshot takes two seconds.
    }
    (1..=5).for_each(|number| cluster.start(number));
    count(&cluster, 1, 100);
    cluster.agreed_state();
    cluster.kill(2);
    cluster.kill(3);
    let at = cluster.leader();
    order(&cluster, async |leader| leader.remove_member(id(3), PATIENCE).await);
    count(&cluster, at, 10_000);
    wait_for("the leader to let go of what is missed", || {
        (cluster.handle(at).status().raft.base.index > LogIndex(2_000)).then_some(())
    });
    std::fs::remove_dir_all(&cluster.configs[2].data_dir).expect("it is there");
    cluster.configs[2].join = true;
    cluster.start(2);
    cluster.start(3);
    let there = cluster.configs[2].listen.to_string();
    order(&cluster, async |leader| leader.add_member(id(3), &there, PATIENCE).await);
    order(&cluster, async |leader| leader.promote(id(3), PATIENCE).await);
    catches_up(&cluster, 2);
    assert_eq!(cluster.agreed_state().0, 10_100);
}

/// Two processes on copies of a directory would vote twice.
#[test]
fn a_second_process_on_a_copy_of_a_directory_is_kept_out() {
    let mut cluster = Cluster::started(3);
    count(&cluster, 1, 10);
    let follower = cluster.follower();
    cluster.kill(follower);
    let mut config = cluster.configs[follower - 1].clone();
    let copy = cluster.dir.path().join("copy");
    std::fs::create_dir(&copy).expect("it is new");
    for file in std::fs::read_dir(&config.data_dir).expect("it is there") {
        let file = file.expect("a file");
        std::fs::copy(file.path(), copy.join(file.file_name())).expect("it is copied");
    }
    cluster.start(follower);
    wait_for("the original to be connected", || {
        let links = cluster.handle(follower).status().peers;
        (links.iter().filter(|link| link.connected).count() == 2).then_some(())
    });
    (config.data_dir, config.listen) = (copy, crate::harness::address());
    cluster.add(config);
    cluster.start(4);
    wait_for("the copy to be refused", || {
        let refused = format!("another process is connected as n{follower}");
        (crate::harness::logs::lines_with(&["refused", &refused]) > 0).then_some(())
    });
    count(&cluster, follower, 10);
    let status = |number| cluster.handle(number).status().raft;
    wait_for("the original to be ahead", || {
        (status(4).commit < status(follower).commit).then_some(())
    });
    assert_eq!(status(4).leader, None);
}

/// A program uses a follower from a short-lived runtime, such as that of a thread or a command-line
/// tool.
#[test]
fn a_follower_goes_on_forwarding_when_the_first_caller_is_gone() {
    let cluster = Cluster::started(3);
    cluster.leader();
    let handle = Arc::new(cluster.handle(cluster.follower()));
    for _ in 0..3 {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let write = handle.propose_within(number_command(1), Duration::from_secs(20));
        runtime.expect("a runtime").block_on(write).expect("nothing is broken");
    }
}
