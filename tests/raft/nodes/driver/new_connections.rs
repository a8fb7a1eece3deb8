//! New connections to a peer fail, while the open ones work.

use std::time::Duration;

use node_tests::simulated::{Counter, number_command, send_few_heartbeats};
use raft_grpc::NodeConfig;
use raft_testkit::{SimCluster, World};

const SECOND: Duration = Duration::from_secs(1);

#[test]
#[ignore = "slow: left to the gate"]
fn wrong_name_of_leader_shows_and_clears_without_writes() {
    World::run(1, async |world| {
        let configure =
            test_size::quick_or_full::<fn(&mut NodeConfig)>(send_few_heartbeats, |_| {});
        let cluster = SimCluster::start_with(&world, 3, |_| Counter::default(), configure);
        world.sleep(3 * SECOND).await;
        let leader = cluster.leader().await;
        let followers = Vec::from_iter(cluster.members().into_iter().filter(|it| *it != leader));
        let seen = |at: usize| {
            let status = cluster.status(followers[at]).unwrap();
            let link = status.peers.iter().find(|it| it.id == leader).unwrap();
            (link.new_connection_error.is_some(), status.unfit)
        };
        cluster.propose(followers[0], number_command(1)).await.unwrap();
        let machine = cluster.machine(leader);
        world.set_name(machine.name(), world.unused_address());
        world.sleep(30 * SECOND).await;
        assert_eq!(seen(0), (true, None), "its stream for proposals is open");
        assert_eq!(seen(1), (true, None), "it can forward on the connection for entries");
        world.set_name(machine.name(), machine.ip());
        world.sleep(8 * SECOND).await;
        assert_eq!([seen(0), seen(1)], [(false, None); 2]);

        // A leader that is gone is no such trouble, although a write cannot connect.
        machine.power_off();
        let watch = async {
            for _ in 0..100 {
                assert_eq!(seen(1), (false, None));
                world.sleep(SECOND / 10).await;
            }
        };
        let _ = futures_util::future::join(cluster.propose(followers[1], number_command(1)), watch)
            .await;
    });
}
