//! Names in `--nodes` that lead to other nodes while connections are open.

use std::collections::BTreeSet;
use std::time::Duration;

use leaderboard_app::balancer::BalancerConfig;
use leaderboard_app::node::NodeSettings;
use service_tests::access::balancer_config;
use service_tests::embedded::EmbeddedCluster;
use tokio::time::sleep;

use super::harness::TestBalancer;

const NAMES: [&str; 3] = ["a.test", "b.test", "c.test"];

fn hide_from_discovery(settings: &mut NodeSettings) {
    settings.advertise_http = Some("nowhere.test:80".to_owned());
}

/// Reads for three seconds, and returns the addresses in use and how many nodes have answered last.
async fn settle(front: &TestBalancer) -> (BTreeSet<String>, usize) {
    let mut readers = Vec::new();
    for _ in 0..30 {
        let reply = front.get("/top_n_scores").await;
        readers.push(reply.headers["raft-node"].as_bytes().to_vec());
        sleep(Duration::from_millis(100)).await;
    }
    let status = front.get("/lb/status").await.json();
    let nodes = status["nodes"].as_array().unwrap();
    let used = nodes.iter().map(|node| node["address"].to_string()).collect();
    (used, BTreeSet::from_iter(&readers[24..]).len())
}

#[test]
#[ignore = "slow: left to the gate"]
fn names_are_all_used_again_after_first_one_moves() {
    assert_all_used_again([1, 0, 2]);
}

#[test]
#[ignore = "slow: left to the gate"]
fn names_are_all_used_again_after_second_one_moves() {
    assert_all_used_again([0, 1, 2]);
}

/// For a while two names lead to one node. The balancer cannot know which of them will stay.
fn assert_all_used_again(at_last: [usize; 3]) {
    EmbeddedCluster::simulate_with(hide_from_discovery, async move |cluster, world, _| {
        let point_names = |nodes: [usize; 3]| {
            for (name, node) in NAMES.into_iter().zip(nodes) {
                world.set_name(name, cluster.machines()[node].ip());
            }
        };
        point_names([0, 0, 2]);
        let nodes = NAMES.map(|name| format!("{name}:80").parse().unwrap());
        let front = TestBalancer::with_config(BalancerConfig {
            probe_interval: Duration::from_millis(100),
            ..balancer_config("127.0.0.1:0".parse().unwrap(), nodes.into())
        })
        .await;
        let (used, readers) = settle(&front).await;
        assert_eq!((used.len(), readers), (2, 2), "{used:?}");

        point_names(at_last);
        let (used, readers) = settle(&front).await;
        assert_eq!((used.len(), readers), (3, 3), "{used:?}");
    });
}
