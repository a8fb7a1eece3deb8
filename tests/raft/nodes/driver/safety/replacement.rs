//! Members that return with an empty directory, properly replaced or not, while others are down.

use std::time::Duration;

use node_tests::simulated::{
    Cluster, count_lines_with, id, simulate, unused_address, wait_until, world,
};
use raft_grpc::{Joining, LogIndex, RoleKind};

use super::{add_voter, copy_disk, join_new_voter, make_leader, replace_node, wait_for_catch_up};

/// One of three nodes is down while the others acknowledge writes. Then all nodes fail, one of the
/// two loses its disk, and the other one restarts late. The first node and the one without its disk
/// must not elect each other.
fn assert_wiped_node_is_refused(by_one_that_had_a_snapshot: bool) {
    let mut cluster = Cluster::with_frequent_snapshots(3).start_all();
    cluster.node(1).increment(100);
    cluster.wait_for_cluster_id();
    let behind = cluster.follower();
    cluster.kill(behind);
    let at = cluster.leader();
    cluster.node(at).increment(if by_one_that_had_a_snapshot { 1_000 } else { 10 });
    cluster.start(behind);
    let (before, _) = cluster.wait_for_convergence();
    if by_one_that_had_a_snapshot {
        wait_until("the log of the one that was away to begin behind that", || {
            cluster.log_base(behind) > LogIndex(200)
        });
    }
    cluster.kill(behind);
    let at = cluster.leader();
    cluster.node(at).increment(20);
    let wiped = (1..=3).find(|&number| number != behind && number != at).expect("there are three");
    [wiped, at].into_iter().for_each(|number| cluster.kill(number));
    cluster.machine(wiped).wipe();
    cluster.start(behind);
    cluster.start(wiped);
    cluster.wait_until_joining(wiped, Joining::Replacement);
    cluster.kill(wiped);
    assert_ne!(cluster.node(behind).status().raft.role, RoleKind::Leader);
    cluster.start(at);
    assert_eq!(cluster.wait_for_convergence().0, before + 20, "what was acknowledged");
}

#[test]
fn wiped_node_is_refused_by_member_that_was_down() {
    simulate(|| assert_wiped_node_is_refused(false));
}

#[test]
#[ignore = "slow: left to the gate"]
fn wiped_node_is_refused_by_member_restored_from_snapshot() {
    simulate(|| assert_wiped_node_is_refused(true));
}

/// A cluster of one grows to three, and then its first node is replaced under the same id. The
/// first configuration that the new node receives is the oldest one, in which its id is the only
/// member.
#[test]
fn replaced_bootstrap_node_does_not_elect_itself() {
    simulate(|| {
        let mut cluster = Cluster::start_new(1);
        join_new_voter(&mut cluster, 2);
        join_new_voter(&mut cluster, 3);
        cluster.node(1).increment(300);
        let peers = [2, 3].map(|number| (id(number), cluster.address(number)));
        cluster.configs[0].peers = peers.into();
        replace_node(&mut cluster, 1);
        cluster.node(1).increment(10);
        assert_eq!(cluster.wait_for_convergence().0, 310);
    });
}

/// Node 2 of five is down while node 3 is replaced under the same id.
fn replace_while_member_down() -> Cluster {
    let mut cluster = Cluster::start_new(5);
    cluster.node(1).increment(100);
    cluster.wait_for_convergence();
    cluster.kill(2);
    replace_node(&mut cluster, 3);
    cluster
}

#[test]
#[ignore = "slow: left to the gate"]
fn returning_member_follows_replacement_node_as_leader() {
    simulate(|| {
        let mut cluster = replace_while_member_down();
        make_leader(&cluster, 3);
        cluster.node(1).increment(100);
        cluster.start(2);
        wait_for_catch_up(&cluster, 2);
        assert_eq!(cluster.leader(), 3);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn quorum_with_replacement_node_elects_leader() {
    simulate(|| {
        let mut cluster = replace_while_member_down();
        cluster.kill(1);
        cluster.node(4).increment(10); // Nodes 3, 4 and 5 are the majority.
        cluster.wait_for_convergence();
        cluster.kill(4);
        cluster.kill(5);
        cluster.start(1);
        cluster.start(2);
        cluster.propose(1, 1).expect("three of five run");
    });
}

/// Nodes 2 and 3 of five were down for long. Node 3 lost its disk, and is replaced while node 2 is
/// still catching up and knows it by its former directory.
#[test]
#[ignore = "slow: left to the gate"]
fn replacement_node_joins_despite_lagging_member() {
    simulate(|| {
        // Each snapshot takes two seconds.
        let mut cluster = Cluster::with_frequent_snapshots(5)
            .with_config(|it| it.snapshot_bytes_per_second_max = 1 << 20);
        cluster.padding = 2 << 20;
        let mut cluster = cluster.start_all();
        cluster.node(1).increment(100);
        cluster.wait_for_convergence();
        cluster.kill(2);
        cluster.kill(3);
        let at = cluster.leader();
        cluster.leader_node().remove_member(id(3)).expect("a majority runs");
        cluster.node(at).increment(500);
        wait_until("the leader to let go of what is missed", || {
            cluster.log_base(at) > LogIndex(120)
        });
        cluster.machine(3).wipe();
        cluster.configs[2].join = true;
        cluster.start(2);
        cluster.start(3);
        add_voter(&cluster, 3, 3);
        wait_for_catch_up(&cluster, 2);
        assert_eq!(cluster.wait_for_convergence().0, 600);
    });
}

/// Node 4 leaves, and returns when no directory that its log names is a member any more.
fn assert_kept_directory_rejoins(sees_its_removal: bool) {
    let mut cluster = Cluster::start_new(4);
    cluster.node(1).increment(10);
    cluster.wait_for_cluster_id();
    make_leader(&cluster, 1);
    if !sees_its_removal {
        cluster.kill(4);
    }
    cluster.node(1).remove_member(id(4)).expect("a majority runs");
    if sees_its_removal {
        wait_until("its removal", || !cluster.node(4).status().raft.membership.contains(id(4)));
        cluster.kill(4);
    }
    (1..=3).for_each(|number| replace_node(&mut cluster, number));
    cluster.start(4);
    add_voter(&cluster, 4, 4);
    cluster.node(4).increment(5);
    assert_eq!(cluster.wait_for_convergence().0, 15);
    assert_eq!(count_lines_with(&["stop its process"]), 0);
}

#[test]
#[ignore = "slow: left to the gate"]
fn removed_node_rejoins_after_all_others_were_replaced() {
    simulate(|| assert_kept_directory_rejoins(true));
}

#[test]
#[ignore = "slow: left to the gate"]
fn node_removed_while_down_rejoins_after_all_others_were_replaced() {
    simulate(|| assert_kept_directory_rejoins(false));
}

/// Two processes on copies of a directory would vote twice.
#[test]
fn second_process_on_copied_directory_is_refused() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.node(1).increment(10);
        let follower = cluster.follower();
        cluster.kill(follower);
        let mut config = cluster.configs[follower - 1].clone();
        config.listen = unused_address();
        cluster.add(config);
        copy_disk(cluster.machine(follower), cluster.machine(4));
        cluster.start(follower);
        wait_until("the original to be connected", || {
            let links = cluster.node(follower).status().peers;
            links.iter().filter(|link| link.connected).count() == 2
        });
        cluster.start(4);
        wait_until("the copy to be refused", || {
            let refused = format!("another process is connected as n{follower}");
            count_lines_with(&["refused", &refused]) > 0
        });
        cluster.node(follower).increment(10);
        let status = |number| cluster.node(number).status().raft;
        wait_until("the original to be ahead", || status(4).commit < status(follower).commit);
        assert_eq!(status(4).leader, None);
    });
}

/// The old machine is up again, at the address that all nodes have in their configurations, before
/// the new one starts.
#[test]
#[ignore = "slow: left to the gate"]
fn old_machine_is_refused_during_its_replacement() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.node(1).increment(10);
        cluster.wait_for_cluster_id();
        cluster.wait_for_convergence();
        cluster.kill(3);
        let leader = cluster.leader_node();
        leader.remove_member(id(3)).expect("a majority runs");
        let new = cluster.add_joining(3);
        leader.add_member(id(3), &cluster.address(new)).expect("a majority runs");
        cluster.start(3);
        let later = world().now() + Duration::from_secs(4);
        wait_until("several attempts to connect", || world().now() >= later);
        assert_eq!(leader.status().raft.membership.directory(id(3)), None);
        cluster.start(new);
        leader.promote(id(3)).expect("the new machine catches up");
        wait_until("its vote", || cluster.node(new).status().raft.membership.is_voter(id(3)));
    });
}

/// Only the first leader knows where the operator wants the new node.
#[test]
#[ignore = "slow: left to the gate"]
fn next_leader_does_not_mistake_removed_node_for_replacement() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        make_leader(&cluster, 1);
        cluster.node(1).remove_member(id(3)).expect("a majority runs");
        let new = cluster.add_joining(3);
        cluster.node(1).add_member(id(3), &cluster.address(new)).expect("a majority runs");
        cluster.kill(2);
        cluster.machine(2).disk().delete("ADDRESSES");
        cluster.machine(1).disk().delete("ADDRESSES");
        cluster.kill(1);
        [1, 2].into_iter().for_each(|number| cluster.start(number));
        wait_until("a refusal", || count_lines_with(&["has an older log"]) > 0);
        cluster.node(1).increment(1);
        assert_eq!(cluster.node(1).status().raft.membership.directory(id(3)), None);
    });
}

#[test]
fn address_of_added_node_survives_power_loss() {
    simulate(|| {
        let mut cluster = Cluster::start_new(1);
        join_new_voter(&mut cluster, 2);
        cluster.node(1).increment(10);
        let disk = cluster.machine(1).disk().after_power_cut(1, |_| false);
        let addresses = String::from_utf8(disk.read("ADDRESSES").unwrap_or_default()).unwrap();
        assert!(addresses.contains(&cluster.address(2)), "{addresses:?}");
    });
}
