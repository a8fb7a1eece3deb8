//! A node that is still restoring a snapshot has the whole log and could win an election, but could
//! not answer requests: another node must lead until it is ready.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use node_tests::simulated::{Cluster, id, simulate, wait_until, world};
use raft_grpc::{Lag, LogIndex, OrderError};

/// Longer than an election after the loss of a leader, and much shorter than waiting for a node
/// that never gets ready.
const SOON: Duration = Duration::from_secs(5);

/// Runs `during` with the leader, a follower, and a node that cannot restore its snapshot before
/// `during` returns.
fn with_restoring_node(during: impl FnOnce(&mut Cluster, [usize; 3])) -> Cluster {
    let mut cluster = Cluster::with_frequent_snapshots(3).start_all();
    cluster.node(1).increment(100);
    let loading = cluster.follower();
    cluster.kill(loading);
    let leader = cluster.leader();
    cluster.node(leader).increment(1_000);
    wait_until("the leader to let go of what is missed", || {
        cluster.log_base(leader) > LogIndex(600)
    });
    let gate = Arc::clone(&cluster.gate);
    let closed = gate.lock().expect("nobody panicked");
    cluster.start(loading);
    wait_until("the snapshot to be there", || !cluster.node(loading).status().raft.loaded);
    during(&mut cluster, [leader, 6 - leader - loading, loading]);
    drop(closed);
    cluster
}

#[test]
#[ignore = "slow: left to the gate"]
fn transfer_to_restoring_node_is_refused_until_restored() {
    simulate(|| {
        let cluster = with_restoring_node(|cluster, [leader, _, loading]| {
            let soon = Duration::from_millis(300);
            let refused = cluster.node(leader).with_timeout(soon).transfer_leadership(id(loading));
            let is_loading =
                |lag: &Lag| matches!(lag, Lag::Loading { applied, commit } if applied < commit);
            assert_matches!(&refused, Err(OrderError::NotCaughtUp { id: of, lag }) if *of == id(loading) && is_loading(lag));
            // The refused transfer delayed no requests.
            assert_eq!(cluster.propose(leader, 1), Ok(1_101));
        });
        let (at, loaded) = (cluster.leader(), cluster.follower());
        let leads = cluster.node(at).transfer_leadership(id(loaded));
        assert_eq!(leads, Ok(id(loaded)));
        assert_eq!(cluster.wait_for_convergence(), (1_101, 1_101));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn failover_prefers_ready_node_over_restoring_one() {
    for dies in [false, true] {
        simulate(move || {
            let cluster = with_restoring_node(|cluster, [leader, ready, _]| {
                let ended = world().now();
                if !dies {
                    cluster.node(leader).shutdown();
                }
                cluster.kill(leader);
                assert_eq!(cluster.propose(ready, 1), Ok(1_101));
                assert!(world().now() - ended < SOON);
                assert_eq!(cluster.leader(), ready);
            });
            assert_eq!(cluster.wait_for_convergence(), (1_101, 1_101));
        });
    }
}
