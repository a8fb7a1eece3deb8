//! Slow, silent and unreachable peers whose connections stay open.

use std::time::Duration;

use futures_util::future::join_all;
use node_tests::simulated::{Cluster, block_on, id, number_command, simulate, wait_until, world};
use raft_grpc::{Consistency, NotApplied, Unknown};
use raft_testkit::Link;

#[test]
#[ignore = "slow: left to the gate"]
fn black_hole_peer_does_not_delay_cluster() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        cluster.wait_for_cluster_id();
        (1..=3).for_each(|number| cluster.kill(number));
        // The system completes the connections, but no process reads from them.
        let port = raft_env::net::Listener::bind(cluster.configs[2].listen);
        let black_hole = async {
            (port.await.expect("the address is free"), std::future::pending::<()>().await)
        };
        cluster.machine(3).spawn(black_hole);
        cluster.start(1);
        cluster.start(2);
        cluster.node(1).increment(200);
        let leader = cluster.leader_node();
        let links = leader.status().peers;
        let link = links.iter().find(|link| link.id == id(3)).expect("it is a member");
        assert!(!link.connected && link.dropped > 0, "{link:?}");
        cluster.machine(3).kill();
        cluster.start(3);
        assert_eq!(cluster.wait_for_convergence(), (200, 200));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn half_open_connection_is_detected_and_replaced() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        cluster.propose(1, 1).expect("nothing is broken");
        let is_connected = |cluster: &Cluster, number: usize| {
            let links = cluster.node(number).status().peers;
            links.iter().any(|link| link.id == id(3) && link.connected)
        };
        wait_until("the links", || is_connected(&cluster, 1) && is_connected(&cluster, 2));
        cluster.isolate(3);
        wait_until("the loss to be noticed", || {
            assert!(!cluster.node(1).status().peers.iter().any(|link| link.stalled), "it is gone");
            !is_connected(&cluster, 1) && !is_connected(&cluster, 2)
        });
        assert_eq!(cluster.propose(1, 1), Ok(2), "two are a majority");
        world().heal();
        wait_until("new links", || is_connected(&cluster, 1) && is_connected(&cluster, 2));
        assert_eq!(cluster.wait_for_convergence(), (2, 2));
    });
}

/// If a leader cannot reach its followers, the next leader overwrites the commands that it
/// accepted. Their callers must get an error as soon as the old leader knows, and not the result of
/// the entry that replaced theirs.
#[test]
fn overwritten_proposal_is_answered_as_not_applied() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        assert_eq!(cluster.propose(1, 1), Ok(1));
        let old = cluster.leader();
        cluster.isolate(old);
        let waiting = cluster.node(old).submit(number_command(10));
        let new = cluster.wait_for_new_leader(old);
        for sum in [101, 201, 301] {
            assert_eq!(cluster.propose(new, 100), Ok(sum));
        }
        world().heal();
        assert_eq!(block_on(waiting).err(), Some(NotApplied::Superseded.into()));
        assert_eq!(cluster.wait_for_convergence(), (301, 4));
    });
}

/// A command that was sent to the leader may be applied even if the connection breaks before the
/// answer arrives: the caller must not get "not applied", and the command must not be resent.
#[test]
#[ignore = "slow: left to the gate"]
fn forwarded_proposal_on_broken_link_has_unknown_outcome() {
    simulate(|| {
        let cluster = Cluster::start_new(3);
        let leader = cluster.leader();
        let follower = cluster.follower();
        assert_eq!(cluster.propose(follower, 1), Ok(1), "the way to the leader is open");
        cluster.set_links(Link::CUT, |from, to| (from, to) == (leader, follower));
        let outcome = cluster.propose(follower, 10);
        assert_eq!(outcome, Err(Unknown::ConnectionLost.into()));
        world().heal();
        assert_eq!(cluster.wait_for_convergence(), (11, 2), "it was applied, once");
    });
}

/// A cluster whose leader has a lease, if there are leases.
fn cluster_with_leases(clock_drift_ppm: Option<u32>) -> Cluster {
    let cluster =
        Cluster::new(3).with_config(|it| it.lease_clock_drift_ppm = clock_drift_ppm).start_all();
    cluster.leader_node().propose(1).expect("nothing is broken");
    cluster
}

#[test]
fn lease_read_needs_no_quorum_round_while_lease_holds() {
    for drift in [Some(10_000), None] {
        simulate(move || {
            let cluster = cluster_with_leases(drift);
            let leader = cluster.leader_node().with_timeout(Duration::from_millis(50));
            cluster.isolate(cluster.leader());
            assert_eq!(leader.read(Consistency::Lease).is_ok(), drift.is_some());
            assert!(leader.read(Consistency::Linearizable).is_err());
        });
    }
}

#[test]
fn linearizable_read_beside_lease_reads_does_not_use_lease() {
    simulate(|| {
        let cluster = cluster_with_leases(Some(10_000));
        let leader = cluster.leader_node().with_timeout(Duration::from_millis(50));
        cluster.isolate(cluster.leader());
        let are_served = leader.call(async |node, timeout| {
            let node = &node;
            let is_served = |how| async move { node.read_within(how, timeout).await.is_ok() };
            let reads = [Consistency::Lease, Consistency::Linearizable, Consistency::Lease];
            join_all(reads.map(is_served)).await
        });
        assert_eq!(are_served, [true, false, true]);
    });
}

#[test]
fn lease_read_at_follower_needs_only_leader() {
    simulate(|| {
        let cluster = cluster_with_leases(Some(10_000));
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.isolate(6 - leader - follower);
        assert_eq!(cluster.node(follower).read(Consistency::Lease), Ok(1));
    });
}

#[test]
fn lease_read_fails_after_lease_expires() {
    simulate(|| {
        let cluster = cluster_with_leases(Some(10_000));
        let old = cluster.leader();
        cluster.isolate(old);
        let new = (1..=3).find(|&number| number != old).expect("another one");
        // The client reaches both nodes, and the old leader does not know that it no longer leads.
        assert_eq!(cluster.propose(new, 10), Ok(11));
        let served =
            cluster.node(old).with_timeout(Duration::from_millis(300)).read(Consistency::Lease);
        assert!(served.is_err(), "stale: {served:?}");
    });
}
