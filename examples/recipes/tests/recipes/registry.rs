//! A lease that is counted in ticks outlasts an outage, and ends under frequent elections.

use std::cell::RefCell;
use std::rc::Rc;

use raft_grpc::typed::Typed;
use raft_grpc::{Consistency, NodeId};
use raft_testkit::{SimCluster, World};
use recipes::registry::{Command, Registry};

use crate::{for_each_seed, ms, n};

type Cluster = SimCluster<Typed<Registry>>;

fn renewal(holder: &str) -> Command {
    Command::Renew { holder: holder.into(), seconds: 5 }
}

async fn register(cluster: &Cluster, holder: &'static str) {
    let call = cluster.with_handle(n(1), async move |node| node.call(renewal(holder)).await);
    assert_eq!(call.await, Some(Ok(false)));
}

async fn holders(cluster: &Cluster, at: NodeId) -> Vec<String> {
    let view = |it: &Typed<Registry>| it.leases.keys().cloned().collect();
    cluster.query(at, Consistency::Stale, view).await.unwrap()
}

#[test]
fn lease_across_outages_lasts_only_if_it_is_renewed() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 3, |_| Typed::default());
        register(&cluster, "alive").await;
        register(&cluster, "gone").await;
        let answers = Rc::new(RefCell::new(Vec::new()));
        let noted = Rc::clone(&answers);
        let renew = cluster.with_handle(n(1), async move |node| {
            while noted.borrow().len() < 8 {
                tokio::time::sleep(ms(1000)).await;
                let answer = node.call(renewal("alive")).await;
                noted.borrow_mut().extend(answer);
            }
        });
        // The second begins as soon as there is a leader, when the holder may not have renewed yet.
        let outages = async {
            for _ in 0..2 {
                cluster.crash(n(2));
                cluster.crash(n(3));
                world.sleep(ms(7000)).await;
                cluster.heal();
                cluster.leader().await;
            }
        };
        tokio::join!(renew, outages);
        assert_eq!(answers.take(), [true; 8]);
        assert_eq!(holders(&cluster, n(1)).await, ["alive"]);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn lease_of_gone_holder_ends_under_frequent_elections() {
    for_each_seed(async |world| {
        let cluster = SimCluster::start(world, 3, |_| Typed::default());
        cluster.leader().await;
        let begin = world.now();
        register(&cluster, "gone").await;
        loop {
            let leader = cluster.leader().await;
            world.sleep(ms(300)).await;
            if holders(&cluster, leader).await.is_empty() {
                break;
            }
            assert!(world.now() - begin < ms(20_000), "the lease has not ended");
            cluster.restart(leader);
        }
        assert!(world.now() - begin >= ms(5000), "the lease has ended early");
    });
}
