//! The controls for slowness by degree.

use std::time::Duration;

use node_tests::simulated::{Counter, number_command};
use raft_grpc::Consistency;
use raft_testkit::{SimCluster, Work, World};

#[test]
fn slow_work_of_each_kind_takes_its_time() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Counter::default());
        let id = cluster.leader().await;
        world.sleep(Duration::from_millis(500)).await;
        for work in [Work::Sync, Work::Apply, Work::Snapshot, Work::Restore] {
            let time = Duration::from_millis(980)..=Duration::from_millis(1020);
            cluster.machine(id).slow_down(work, time);
            let begin = world.now();
            match work {
                Work::Snapshot => {
                    let timeout = Duration::from_secs(5);
                    let snapshot = cluster.call(id, async move |node| node.snapshot(timeout).await);
                    snapshot.await.unwrap().unwrap();
                }
                Work::Restore => {
                    cluster.restart(id);
                    cluster.query(id, Consistency::Stale, |_| ()).await.unwrap();
                }
                // The counter calls this command quick.
                _ => drop(cluster.propose(id, number_command(1)).await.unwrap()),
            }
            let took = world.now() - begin;
            assert!((980..1200).contains(&took.as_millis()), "{work:?} takes {took:?}");
            cluster.heal();
        }
    });
}
