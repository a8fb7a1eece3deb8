//! A balancer with default settings and a light load, while a node or a link stays sick.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use raft_testkit::{Link, Work};
use service_tests::access::balancer_config;
use service_tests::embedded::EmbeddedCluster;
use service_tests::response::TestResponse;
use service_tests::worlds;
use tokio::time::{Instant, sleep};

use super::fake::{Node, ProbeReply};
use super::harness::TestBalancer;

const SECOND: Duration = Duration::from_secs(1);

async fn start_balancer(cluster: &EmbeddedCluster) -> TestBalancer {
    let config = balancer_config("127.0.0.1:0".parse().unwrap(), cluster.backends());
    let front = TestBalancer::with_config(config).await;
    send_load(&front, 2).await;
    front
}

/// The results of a load.
struct Seen {
    /// The requests that took a second or more.
    slow: usize,
    /// How many nodes have answered reads.
    readers: usize,
}

/// Sends three reads and three writes a second, however long the answers take.
async fn send_load(front: &TestBalancer, seconds: u32) -> Seen {
    let send = async |number: u32, method, target| -> (TestResponse, Duration) {
        sleep(number * SECOND / 3).await;
        let begun = Instant::now();
        let reply = front.request(method, target, &[], "").await;
        assert_eq!(reply.status, 200, "{reply:?}");
        (reply, begun.elapsed())
    };
    let (reads, writes) = tokio::join!(
        join_all((0..3 * seconds).map(|number| send(number, "GET", "/top_n_scores"))),
        join_all((0..3 * seconds).map(|number| send(number, "POST", "/add_vote?player=a")))
    );
    let readers: BTreeSet<_> =
        reads.iter().map(|(reply, _)| reply.headers["raft-node"].as_bytes()).collect();
    let slow = reads.iter().chain(&writes).filter(|(_, time)| *time >= SECOND).count();
    Seen { slow, readers: readers.len() }
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_with_hung_disk_delays_no_request_for_a_second() {
    EmbeddedCluster::simulate(async |cluster, _, _| {
        let [_, follower, _] = cluster.leader_and_followers();
        let front = start_balancer(cluster).await;
        cluster.machine(follower).slow_down(Work::Sync, 600 * SECOND..=600 * SECOND);
        // It serves reads until the leader's window of unacknowledged messages is full.
        for _ in 0..60 {
            assert_eq!(front.post("/add_vote?player=a", "").await.status, 200);
        }
        assert_eq!(send_load(&front, 8).await.slow, 0);
        let status = front.get("/lb/status").await.json();
        assert_eq!(status["nodes"][follower - 1]["place"], "resting", "{status}");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn follower_with_hung_state_machine_is_left_out_until_it_recovers() {
    EmbeddedCluster::simulate(async |cluster, _, _| {
        let [_, follower, _] = cluster.leader_and_followers();
        let front = start_balancer(cluster).await;
        cluster.machine(follower).slow_down(Work::Apply, 4 * SECOND..=4 * SECOND);
        assert_eq!(send_load(&front, 3).await.slow, 0);
        cluster.machine(follower).end_slowness();
        assert_eq!(send_load(&front, 12).await.readers, 3);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn flapping_link_to_leader_is_left_out() {
    EmbeddedCluster::simulate(async |cluster, world, front_machine| {
        let [leader, _, _] = cluster.leader_and_followers();
        let front = start_balancer(cluster).await;
        let flap = async || {
            for _ in 0..3 {
                world.cut(&front_machine, cluster.machine(leader));
                sleep(2 * SECOND).await;
                world.heal();
                sleep(2 * SECOND).await;
            }
        };
        let (first, ()) = tokio::join!(send_load(&front, 12), flap());
        let (later, ()) = tokio::join!(send_load(&front, 12), flap());
        assert_eq!((first.slow, later.slow, later.readers), (0, 0, 2));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn stuck_mux_is_left_although_probes_pass() {
    EmbeddedCluster::simulate(async |cluster, world, front_machine| {
        let [leader, _, _] = cluster.leader_and_followers();
        let front = start_balancer(cluster).await;
        world.set_link(&front_machine, cluster.machine(leader), Link::with_mtu(1000));
        let (large, begun) = ("x".repeat(2000), Instant::now());
        let reply = front.request("POST", "/add_vote?player=a", &[("x-large", &large)], "").await;
        assert_eq!(reply.status, 200, "{reply:?}");
        assert!((SECOND / 2..SECOND).contains(&begun.elapsed()), "{:?}", begun.elapsed());
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn slowness_of_all_nodes_ejects_none() {
    EmbeddedCluster::simulate(async |cluster, world, _| {
        let front = start_balancer(cluster).await;
        for from in cluster.machines() {
            from.slow_down(Work::Sync, SECOND / 4..=SECOND / 2);
            for to in cluster.machines() {
                world.set_link(from, to, Link::delayed(SECOND / 8));
            }
        }
        assert_eq!(send_load(&front, 8).await.readers, 3);
        let status = front.get("/lb/status").await.json();
        for node in status["nodes"].as_array().unwrap() {
            assert_eq!(node["ejections"], 0, "{status}");
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn outlier_returns_when_the_others_become_as_slow() {
    EmbeddedCluster::simulate(async |cluster, world, _| {
        let [leader, follower, _] = cluster.leader_and_followers();
        let front = start_balancer(cluster).await;
        let (from, to) = (cluster.machine(follower), cluster.machine(leader));
        world.set_link(from, to, Link::delayed(3 * SECOND / 2));
        front.wait_for_health(&[1, 2, 3].map(|id| id != follower)).await;
        for from in cluster.machines() {
            for to in cluster.machines() {
                world.set_link(from, to, Link::delayed(SECOND / 2));
            }
        }
        front.wait_for_health(&[true; 3]).await;
    });
}

/// A refusal by most nodes is the cluster's trouble, and ejecting them would only overload the rest.
#[test]
fn node_refusing_reads_is_left_out_only_while_most_others_pass() {
    worlds::simulate(async {
        let nodes = [
            Node::replying_with_name("a").await,
            Node::replying_with_name("b").await,
            Node::replying_with_name("c").await,
        ];
        let front = TestBalancer::start(&nodes.each_ref()).await;
        front.wait_for_health(&[true; 3]).await;
        nodes[0].set_probe_reply(ProbeReply::RefusingReads);
        front.wait_for_health(&[false, true, true]).await;
        nodes[1].set_probe_reply(ProbeReply::RefusingReads);
        front.wait_for_health(&[true; 3]).await;
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn relapses_that_all_nodes_share_cause_no_rest() {
    EmbeddedCluster::simulate(async |cluster, world, front_machine| {
        let front = start_balancer(cluster).await;
        for _ in 0..4 {
            for node in cluster.machines() {
                world.cut(&front_machine, node);
            }
            front.wait_for_health(&[false; 3]).await;
            world.heal();
            let healed = Instant::now();
            front.wait_for_health(&[true; 3]).await;
            assert!(healed.elapsed() < 2 * SECOND);
        }
    });
}
