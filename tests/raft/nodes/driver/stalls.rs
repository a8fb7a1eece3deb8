//! Leaders that are half alive: their heartbeats arrive, but they make no progress.

use std::time::Duration;

use node_tests::simulated::{
    Cluster, Node, advance_time, block_on, count_lines_with, id, simulate, wait_until, world,
};
use raft_grpc::{NodeConfig, NotApplied, Stall, Term};
use raft_testkit::Link;

fn term(cluster: &Cluster, number: usize) -> Term {
    cluster.node(number).status().raft.term
}

/// The times are those of `docs/guarantees.md`.
fn assert_paused_at_most(seconds: u64, since: Duration) {
    let pause = world().now() - since;
    assert!(pause <= Duration::from_secs(seconds), "writes have paused for {pause:?}");
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_losing_large_packets_steps_down_and_reports_links() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        let old = cluster.leader();
        cluster.set_links(Link::with_mtu(1450), |from, _| from == old);
        let handle = cluster.node(old);
        let since = world().now();
        let outcome = block_on(handle.submit(vec![0; 100_000].into()));
        assert_eq!(outcome.err(), Some(NotApplied::Superseded.into()));
        assert_eq!(cluster.propose(cluster.wait_for_new_leader(old), 1), Ok(2));
        assert_paused_at_most(5, since);
        assert!(handle.status().peers.iter().all(|link| link.connected && link.stalled));
        assert!(count_lines_with(&["makes no progress", "check the MTU"]) > 0);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn leader_that_large_proposals_of_followers_do_not_reach_steps_down() {
    for is_one_way in [false, true] {
        simulate(move || {
            let cluster = Cluster::start_new(3);
            let (old, follower) = (cluster.leader(), cluster.follower());
            assert_eq!(cluster.propose(follower, 1), Ok(1));
            cluster.set_links(Link::with_mtu(1450), |from, to| {
                to == old || from == old && !is_one_way
            });
            let write = || block_on(cluster.node(follower).submit(vec![0; 3000].into()));
            assert!((0..6).any(|_| write().is_ok()));
            assert_ne!(cluster.leader(), old);
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_whose_own_links_lose_large_packets_causes_no_election() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let (leader, follower) = (cluster.leader(), cluster.follower());
        let before = term(&cluster, leader);
        cluster.set_links(Link::with_mtu(1450), |from, to| from == follower || to == follower);
        for _ in 0..4 {
            block_on(cluster.node(follower).submit(vec![0; 3000].into())).unwrap_err();
        }
        assert_eq!((cluster.leader(), term(&cluster, leader)), (leader, before));
    });
}

/// Each link is closed and opened again while it stalls, so they need not stall at the same moment.
#[test]
#[ignore = "slow: left to the gate"]
fn leader_with_alternating_link_stalls_steps_down() {
    for offset in [500, 1500, 2500, 3500] {
        simulate(move || {
            let slow = |it: &mut NodeConfig| {
                it.election_timeout = Duration::from_secs(1);
                it.heartbeat_interval = Duration::from_millis(250);
            };
            let cluster = Cluster::new(3).with_config(slow).start_all();
            assert_eq!(cluster.propose(1, 1), Ok(1));
            let (old, first) = (cluster.leader(), cluster.follower());
            cluster.set_links(Link::with_mtu(1450), |from, to| (from, to) == (old, first));
            block_on(cluster.node(old).submit(vec![0; 3000].into())).expect("one link works");
            advance_time(Duration::from_millis(offset));
            cluster.set_links(Link::with_mtu(1450), |from, _| from == old);
            let (_stuck, since) = (cluster.node(old).submit(vec![0; 3000].into()), world().now());
            cluster.wait_for_new_leader(old);
            assert!(world().now() - since < Duration::from_secs(10), "offset {offset}");
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn stalled_leader_without_successor_stays_and_reports_stall() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        let leader = cluster.leader();
        cluster.kill(cluster.follower());
        cluster.set_links(Link::with_mtu(1450), |_, _| true);
        let (handle, before) = (cluster.node(leader), term(&cluster, leader));
        let large = handle.submit(vec![0; 100_000].into());
        wait_until("the stall", || handle.status().stall == Some(Stall::Replication));
        world().heal();
        block_on(large).expect("it heals");
        wait_until("the end of the stall", || handle.status().stall.is_none());
        assert_eq!(term(&cluster, leader), before);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn slow_entry_on_throttled_links_causes_no_election() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        let leader = cluster.leader();
        let before = term(&cluster, leader);
        // A full window is on its way for 200 ms, and heartbeats queue behind it.
        cluster.set_links(Link::throttled(320_000), |_, _| true);
        block_on(cluster.node(leader).submit(vec![0; 1 << 20].into())).expect("it is slow");
        assert_eq!(term(&cluster, leader), before);
    });
}

#[test]
fn leader_with_hung_state_machine_transfers_leadership() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        let old = cluster.leader();
        let handle = cluster.node(old);
        let blocks_apply = handle.block_apply();
        let since = world().now();
        let soon = Duration::from_millis(200);
        handle.with_timeout(soon).propose(10).expect_err("it hangs");
        let new = cluster.wait_for_new_leader(old);
        assert_eq!(cluster.propose(new, 100), Ok(111));
        assert_paused_at_most(3, since);
        assert_eq!(
            (handle.status().stall, handle.handle.leader()),
            (Some(Stall::Apply), Some(id(new)))
        );
        drop(blocks_apply);
        assert_eq!(cluster.wait_for_convergence(), (111, 3));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn slow_apply_on_all_nodes_is_reported_without_election() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        assert_eq!(cluster.wait_for_convergence(), (1, 1));
        let leader = cluster.leader();
        let before = term(&cluster, leader);
        let handles = [1, 2, 3].map(|number| cluster.node(number));
        let block_apply = handles.each_ref().map(Node::block_apply);
        let soon = Duration::from_millis(200);
        handles[leader - 1].with_timeout(soon).propose(10).expect_err("it hangs");
        for handle in &handles {
            wait_until("the stall", || handle.status().stall == Some(Stall::Apply));
        }
        drop(block_apply);
        assert_eq!(cluster.wait_for_convergence(), (11, 2));
        assert_eq!(term(&cluster, leader), before);
    });
}

/// The follower that it hears refuses pre-votes while it has a leader.
#[test]
#[ignore = "slow: left to the gate"]
fn stalled_leader_reaching_one_follower_steps_down() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        let (old, unheard) = (cluster.leader(), cluster.follower());
        cluster.set_links(Link::with_mtu(1450), |from, _| from == old);
        world().cut(cluster.machine(old), cluster.machine(unheard));
        let since = world().now();
        let _stuck = cluster.node(old).submit(vec![0; 100_000].into());
        assert_eq!(cluster.propose(cluster.wait_for_new_leader(old), 1), Ok(2));
        assert_paused_at_most(8, since);
    });
}

/// A node that may not campaign has no election timer that would wake its driver.
#[test]
#[ignore = "slow: left to the gate"]
fn isolated_follower_with_hung_disk_reports_broken_links() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.machine(follower).set_sync_time(Some(Duration::from_secs(1 << 20)));
        assert_eq!(cluster.propose(leader, 1), Ok(1));
        advance_time(Duration::from_secs(10));
        cluster.isolate(follower);
        advance_time(Duration::from_secs(10));
        assert!(cluster.node(follower).status().peers.iter().all(|link| !link.connected));
    });
}
