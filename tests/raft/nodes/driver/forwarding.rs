//! Writes at a follower while the leader changes.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::{join, join_all};
use node_tests::simulated::{Counter, number_command};
use raft_grpc::{Consistency, NodeId, ProposeError, Unfit, Unknown};
use raft_testkit::{Link, SimCluster, Work, World};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the leader, and then the followers.
async fn start(world: &World) -> (SimCluster<Counter>, [NodeId; 3]) {
    let cluster = SimCluster::start(world, 3, |_| Counter::default());
    let (leader, mut ids) = (cluster.leader().await, cluster.members());
    world.sleep(SECOND).await;
    ids.sort_by_key(|&id| id != leader);
    (cluster, ids.try_into().unwrap())
}

#[test]
fn forwarded_write_at_silent_leader_ends_unknown_soon_and_is_not_resent() {
    World::run(1, async |world| {
        let (cluster, [leader, follower, _]) = start(&world).await;
        cluster.propose(follower, number_command(1)).await.unwrap();
        cluster.crash(leader);
        let election = async {
            cluster.leader().await;
            world.now()
        };
        let (outcome, elected) = join(cluster.propose(follower, number_command(1)), election).await;
        assert!(world.now() < elected + SECOND, "it ends after {:?}", world.now() - elected);
        assert_eq!(outcome, Err(Unknown::LeadershipLost.into()));
        assert_eq!(cluster.query(follower, Consistency::Linearizable, |it| it.sum).await, Ok(1));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_whose_large_writes_are_lost_says_it_cannot_forward() {
    World::run(1, async |world| {
        let (cluster, [leader, follower, _]) = start(&world).await;
        world.set_link(&cluster.machine(follower), &cluster.machine(leader), Link::with_mtu(1200));
        cluster.propose(follower, vec![0; 2000]).await.unwrap_err();
        let says_why = || cluster.status(follower).unwrap().unfit == Some(Unfit::Forwarding);
        assert!(world.timeout(6 * SECOND, world.until(says_why)).await.is_some());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn unsent_write_for_paused_leader_goes_to_successor() {
    World::run(1, async |world| {
        let (cluster, [leader, follower, _]) = start(&world).await;
        cluster.machine(leader).pause();
        let write = world.timeout(SECOND * 3 / 2, cluster.propose(follower, number_command(1)));
        write.await.expect("it does not wait for the handshake").unwrap();
        cluster.heal();
        world.sleep(SECOND).await;
        assert_eq!(cluster.query(follower, Consistency::Linearizable, |it| it.sum).await, Ok(1));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn forwarded_write_at_deposed_leader_with_slow_apply_gets_its_answer() {
    for delay in [Duration::ZERO, SECOND / 20] {
        World::run(1, async |world| {
            let (cluster, [leader, follower, successor]) = start(&world).await;
            world.set_link(
                &cluster.machine(leader),
                &cluster.machine(follower),
                Link::delayed(delay),
            );
            cluster.machine(leader).slow_down(Work::Apply, SECOND..=SECOND);
            let writes = join_all((0..3).map(|_| cluster.propose(follower, number_command(1))));
            let transfer = cluster.call(leader, async move |node| {
                tokio::time::sleep(SECOND / 5).await;
                node.transfer_leadership(Some(successor), SECOND).await
            });
            let (outcomes, transferred) = join(writes, transfer).await;
            assert_eq!(transferred, Some(Ok(successor)));
            assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        });
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn forwarded_write_at_deposed_leader_with_hung_apply_ends_before_its_deadline() {
    World::run(1, async |world| {
        let (cluster, [leader, follower, _]) = start(&world).await;
        cluster.machine(leader).slow_down(Work::Apply, 60 * SECOND..=60 * SECOND);
        let write = async |node: raft_grpc::RaftHandle<_>| {
            node.propose_within(number_command(1), 30 * SECOND).await
        };
        let outcome = world.timeout(12 * SECOND, cluster.call(follower, write)).await.flatten();
        assert_matches!(outcome, Some(Err(ProposeError::Unknown(_))));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn first_write_at_follower_without_new_connections_to_leader_succeeds() {
    World::run(1, async |world| {
        let (cluster, [leader, followers @ ..]) = start(&world).await;
        world.set_name(cluster.machine(leader).name(), world.unused_address());
        // The connection check makes the followers forget the old address.
        world.sleep(22 * SECOND).await;
        for id in followers {
            cluster.propose(id, number_command(1)).await.unwrap();
        }
        assert_eq!(cluster.leader().await, leader);
        let transfer = async |node: raft_grpc::RaftHandle<_>| {
            node.transfer_leadership(None, 10 * SECOND).await
        };
        cluster.call(followers[0], transfer).await.unwrap().unwrap();
    });
}
