//! Members that return with an empty directory, properly replaced or not, while others are down.

use std::time::Duration;

use raft_grpc::{Joining, LogIndex, RoleKind};

use super::{add, catches_up, copy, join, make_leader, replace};
use crate::harness::{Cluster, address, id, lines_with, simulate, until, world};

/// One of three nodes is down while the others acknowledge writes. Then all nodes fail, one of the
/// two loses its disk, and the other one restarts late. The first node and the one without its disk
/// must not elect each other.
fn a_node_without_its_disk_is_kept_out(by_one_that_had_a_snapshot: bool) {
    let mut cluster = Cluster::forgetful(3).start_all();
    cluster.node(1).count(100);
    cluster.until_named();
    let behind = cluster.follower();
    cluster.kill(behind);
    let at = cluster.leader();
    cluster.node(at).count(if by_one_that_had_a_snapshot { 1_000 } else { 10 });
    cluster.start(behind);
    let (before, _) = cluster.agreed_state();
    if by_one_that_had_a_snapshot {
        until("the log of the one that was away to begin behind that", || {
            cluster.base(behind) > LogIndex(200)
        });
    }
    cluster.kill(behind);
    let at = cluster.leader();
    cluster.node(at).count(20);
    let wiped = (1..=3).find(|&number| number != behind && number != at).expect("there are three");
    [wiped, at].into_iter().for_each(|number| cluster.kill(number));
    cluster.machine(wiped).wipe();
    cluster.start(behind);
    cluster.start(wiped);
    cluster.until_joining(wiped, Joining::Replacement);
    cluster.kill(wiped);
    assert_ne!(cluster.node(behind).status().raft.role, RoleKind::Leader);
    cluster.start(at);
    assert_eq!(cluster.agreed_state().0, before + 20, "what was acknowledged");
}

#[test]
fn a_node_that_lost_its_disk_is_kept_out_by_one_that_was_away() {
    simulate(|| a_node_without_its_disk_is_kept_out(false));
}

#[test]
fn a_node_that_lost_its_disk_is_kept_out_by_one_that_had_a_snapshot() {
    simulate(|| a_node_without_its_disk_is_kept_out(true));
}

/// A cluster of one grows to three, and then its first node is replaced under the same id. The
/// first configuration that the new node receives is the oldest one, in which its id is the only
/// member.
#[test]
fn a_newcomer_under_an_old_number_does_not_elect_itself() {
    simulate(|| {
        let mut cluster = Cluster::started(1);
        join(&mut cluster, 2);
        join(&mut cluster, 3);
        cluster.node(1).count(300);
        let peers = [2, 3].map(|number| (id(number), cluster.address(number)));
        cluster.configs[0].peers = peers.into();
        replace(&mut cluster, 1);
        cluster.node(1).count(10);
        assert_eq!(cluster.agreed_state().0, 310);
    });
}

/// Node 2 of five is down while node 3 is replaced under the same id.
fn away_while_another_is_replaced() -> Cluster {
    let mut cluster = Cluster::started(5);
    cluster.node(1).count(100);
    cluster.agreed_state();
    cluster.kill(2);
    replace(&mut cluster, 3);
    cluster
}

#[test]
fn a_node_that_was_away_follows_a_leader_that_was_replaced() {
    simulate(|| {
        let mut cluster = away_while_another_is_replaced();
        make_leader(&cluster, 3);
        cluster.node(1).count(100);
        cluster.start(2);
        catches_up(&cluster, 2);
        assert_eq!(cluster.leader(), 3);
    });
}

#[test]
fn a_majority_of_which_one_was_replaced_has_a_leader() {
    simulate(|| {
        let mut cluster = away_while_another_is_replaced();
        cluster.kill(1);
        cluster.node(4).count(10); // Nodes 3, 4 and 5 are the majority.
        cluster.agreed_state();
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
fn a_newcomer_outlives_a_member_that_has_not_heard_of_it() {
    simulate(|| {
        // Each snapshot takes two seconds.
        let mut cluster =
            Cluster::forgetful(5).with(|it| it.snapshot_bytes_per_second_max = 1 << 20);
        cluster.padding = 2 << 20;
        let mut cluster = cluster.start_all();
        cluster.node(1).count(100);
        cluster.agreed_state();
        cluster.kill(2);
        cluster.kill(3);
        let at = cluster.leader();
        cluster.leading().remove_member(id(3)).expect("a majority runs");
        cluster.node(at).count(500);
        until("the leader to let go of what is missed", || cluster.base(at) > LogIndex(120));
        cluster.machine(3).wipe();
        cluster.configs[2].join = true;
        cluster.start(2);
        cluster.start(3);
        add(&cluster, 3, 3);
        catches_up(&cluster, 2);
        assert_eq!(cluster.agreed_state().0, 600);
    });
}

/// Two processes on copies of a directory would vote twice.
#[test]
fn a_second_process_on_a_copy_of_a_directory_is_kept_out() {
    simulate(|| {
        let mut cluster = Cluster::started(3);
        cluster.node(1).count(10);
        let follower = cluster.follower();
        cluster.kill(follower);
        let mut config = cluster.configs[follower - 1].clone();
        config.listen = address();
        cluster.add(config);
        copy(cluster.machine(follower), cluster.machine(4));
        cluster.start(follower);
        until("the original to be connected", || {
            let links = cluster.node(follower).status().peers;
            links.iter().filter(|link| link.connected).count() == 2
        });
        cluster.start(4);
        until("the copy to be refused", || {
            let refused = format!("another process is connected as n{follower}");
            lines_with(&["refused", &refused]) > 0
        });
        cluster.node(follower).count(10);
        let status = |number| cluster.node(number).status().raft;
        until("the original to be ahead", || status(4).commit < status(follower).commit);
        assert_eq!(status(4).leader, None);
    });
}

/// The old machine is up again, at the address that all nodes have in their configurations, before
/// the new one starts.
#[test]
fn old_machine_that_boots_during_its_replacement_does_not_become_the_member() {
    simulate(|| {
        let mut cluster = Cluster::started(3);
        cluster.node(1).count(10);
        cluster.until_named();
        cluster.agreed_state();
        cluster.kill(3);
        let leader = cluster.leading();
        leader.remove_member(id(3)).expect("a majority runs");
        let new = cluster.add_joining(3);
        leader.add_member(id(3), &cluster.address(new)).expect("a majority runs");
        cluster.start(3);
        let later = world().now() + Duration::from_secs(4);
        until("several attempts to connect", || world().now() >= later);
        assert_eq!(leader.status().raft.membership.directory(id(3)), None);
        cluster.start(new);
        leader.promote(id(3)).expect("the new machine catches up");
        until("its vote", || cluster.node(new).status().raft.membership.is_voter(id(3)));
    });
}

/// Only the first leader knows where the operator wants the new node.
#[test]
fn removed_node_that_still_runs_is_not_taken_for_its_successor_by_the_next_leader() {
    simulate(|| {
        let mut cluster = Cluster::started(3);
        cluster.until_named();
        make_leader(&cluster, 1);
        cluster.node(1).remove_member(id(3)).expect("a majority runs");
        let new = cluster.add_joining(3);
        cluster.node(1).add_member(id(3), &cluster.address(new)).expect("a majority runs");
        cluster.kill(2);
        cluster.machine(2).disk().take("ADDRESSES");
        cluster.machine(1).disk().take("ADDRESSES");
        cluster.kill(1);
        [1, 2].into_iter().for_each(|number| cluster.start(number));
        until("a refusal", || lines_with(&["has an older log"]) > 0);
        cluster.node(1).count(1);
        assert_eq!(cluster.node(1).status().raft.membership.directory(id(3)), None);
    });
}

#[test]
fn address_of_an_added_node_survives_a_power_cut_of_all() {
    simulate(|| {
        let mut cluster = Cluster::started(1);
        join(&mut cluster, 2);
        cluster.node(1).count(10);
        let disk = cluster.machine(1).disk().after_power_cut(1, |_| false);
        let addresses = String::from_utf8(disk.read("ADDRESSES").unwrap_or_default()).unwrap();
        assert!(addresses.contains(&cluster.address(2)), "{addresses:?}");
    });
}
