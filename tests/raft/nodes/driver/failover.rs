//! The loss of a leader, or of the majority.

use std::assert_matches;
use std::time::Duration;

use node_tests::simulated::{
    Cluster, SECOND, advance_time, id, simulate, wait_for, wait_until, world,
};
use raft_grpc::{Consistency, NotApplied, ProposeError, ReadError};
use raft_testkit::Work;

/// With their own election timeouts the other nodes would wait for `LONG_ELECTION_TIMEOUT`.
#[test]
fn leader_process_exit_triggers_election_before_timeout() {
    simulate(|| {
        const LONG_ELECTION_TIMEOUT: Duration = Duration::from_secs(8);
        let mut cluster = Cluster::new(3);
        cluster.configs[0].election_timeout = Duration::from_secs(2);
        for config in &mut cluster.configs[1..] {
            config.election_timeout = LONG_ELECTION_TIMEOUT;
        }
        for number in 1..=3 {
            cluster.start(number);
        }
        assert_eq!((cluster.leader(), cluster.propose(2, 1)), (1, Ok(1)));
        // Either of the other nodes can win an election now.
        assert_eq!(cluster.wait_for_convergence(), (1, 1));
        let killed = world().now();
        cluster.kill(1);
        cluster.leader();
        assert!(world().now() - killed < LONG_ELECTION_TIMEOUT, "they have waited");
        assert_eq!(cluster.propose(3, 2), Ok(3));
    });
}

/// Nodes whose restarts outlast their election timers, so that their first pre-votes find no link.
fn cluster_with_slow_restarts() -> Cluster {
    let cluster = Cluster::new(3).with_config(|it| it.election_timeout = SECOND).start_all();
    assert_eq!(cluster.propose(1, 1), Ok(1));
    cluster.wait_for_convergence();

    for number in 1..=3 {
        let snapshot =
            cluster.node(number).call(async |node, timeout| node.snapshot(timeout).await);
        snapshot.expect("nothing is broken");
        cluster.machine(number).slow_down(Work::Restore, 2 * SECOND..=2 * SECOND);
    }
    cluster
}

#[test]
fn slow_restart_of_majority_elects_leader_when_links_come_up() {
    simulate(|| {
        let mut cluster = cluster_with_slow_restarts();
        (1..=3).for_each(|number| cluster.kill(number));
        cluster.start(1);

        for _ in 0..3 {
            cluster.start(2);
            let started = world().now();
            let leader = cluster.leader();
            let idle = world().now() - started;
            assert!(idle < SECOND / 5, "node {leader} leads only after {idle:?}");
            cluster.kill(2);
            advance_time(2 * SECOND);
        }
    });
}

#[test]
fn slow_restart_of_follower_keeps_leader_and_term() {
    simulate(|| {
        let mut cluster = cluster_with_slow_restarts();
        let (leader, follower) = (cluster.leader(), cluster.follower());
        let term = cluster.node(leader).status().raft.term;

        cluster.kill(follower);
        cluster.start(follower);
        advance_time(SECOND);
        assert_eq!((cluster.leader(), cluster.node(follower).status().raft.term), (leader, term));
    });
}

#[test]
fn node_without_quorum_serves_only_stale_reads() {
    simulate(|| {
        let mut cluster = Cluster::new(3);
        cluster.start(1);
        let handle = cluster.node(1);
        let short = Duration::from_millis(300);
        let write = handle.with_timeout(short).propose(1);
        assert_eq!(write, Err(NotApplied::NoLeader.into()));
        let read = handle.with_timeout(short).read(Consistency::Linearizable);
        assert_eq!(read.err(), Some(ReadError::NoLeader));
        let read = handle.with_timeout(short).read(Consistency::Stale);
        assert_eq!(read.expect("the local state is there"), 0);
        (2..=3).for_each(|number| cluster.start(number));
        assert_eq!(cluster.propose(1, 1), Ok(1), "the write that was not applied never is");
    });
}

#[test]
fn leader_without_quorum_fails_reads_and_writes() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        let leader = cluster.leader();
        cluster.propose(leader, 1).expect("nothing is broken");
        for number in cluster.running_nodes() {
            if number != leader {
                cluster.kill(number);
            }
        }
        let handle = cluster.node(leader);
        let short = Duration::from_millis(1500);
        let read = handle.with_timeout(short).read(Consistency::Linearizable);
        assert_matches!(read.err(), Some(ReadError::NoLeader | ReadError::Timeout));
        let write = handle.with_timeout(short).propose(1);
        assert!(write.is_err(), "{write:?}");
    });
}

#[test]
fn unsent_proposal_at_follower_reaches_new_leader() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        let leader = cluster.leader();
        let follower = cluster.follower();
        cluster.propose(follower, 1).expect("the way to the leader is open");
        cluster.kill(leader);
        let handle = cluster.node(follower);
        // The follower may still forward to the dead leader. Commands that were sent to it have an
        // unknown outcome, and all others go to the next leader.
        let outcomes: Vec<_> = (0..20).map(|_| handle.propose(1)).collect();
        let unknown =
            outcomes.iter().filter(|o| matches!(o, Err(ProposeError::Unknown(_)))).count();
        let applied = outcomes.iter().filter(|outcome| outcome.is_ok()).count();
        assert_eq!(unknown + applied, 20, "{outcomes:?}");
        assert!(applied >= 19, "one request at a time: {outcomes:?}");
        let sum = outcomes.into_iter().rev().find_map(Result::ok).expect("there are some");
        assert_eq!(sum, 1 + applied as u64, "what the dead leader got, nobody else has");
    });
}

#[test]
fn leader_status_shows_peer_connectivity_and_progress() {
    simulate(|| {
        let mut cluster = Cluster::start_new(3);
        let leader = cluster.leader();
        cluster.propose(leader, 1).expect("nothing is broken");
        // A published status is slightly old, so the answer may arrive first.
        let status = wait_for("all links, and everything everywhere", || {
            let status = cluster.node(leader).status();
            let last = status.raft.last.index;
            let connected = status.peers.iter().all(|peer| peer.connected);
            let caught_up = status.raft.peers.iter().all(|peer| peer.match_index == last);
            (connected && caught_up && status.raft.applied == last).then_some(status)
        });
        assert_eq!((status.cluster.as_str(), status.raft.id), ("test", id(leader)));
        assert_eq!(status.peers.len(), 2);

        let lost = cluster.follower();
        cluster.kill(lost);
        wait_until("the loss to show", || {
            let status = cluster.node(leader).status();
            let link = status.peers.iter().find(|peer| peer.id == id(lost));
            let progress = status.raft.peers.iter().find(|peer| peer.id == id(lost));
            !link.is_some_and(|link| link.connected)
                && !progress.is_some_and(|progress| progress.recently_active)
        });
    });
}
