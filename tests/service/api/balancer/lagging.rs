//! A browser and a cluster of real nodes, of which one is cut off from the others.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use leaderboard_app::balancer::BalancerConfig;
use raft_testkit::World;
use serde_json::json;
use service_tests::access::balancer_config;
use service_tests::client::{Client, request};
use service_tests::embedded::EmbeddedCluster;
use service_tests::polling::with_timeout;
use service_tests::response::TestResponse;

use super::harness::TestBalancer;

/// Cuts a node off from the other nodes, but not from the balancer.
fn isolate(cluster: &EmbeddedCluster, world: &World, id: usize) {
    cluster.machines().iter().for_each(|other| world.cut(cluster.machine(id), other));
}

/// Keeps cookies as a browser does.
#[derive(Default)]
struct Browser(BTreeMap<String, String>);

impl Browser {
    async fn request(&mut self, front: &TestBalancer, method: &str, target: &str) -> TestResponse {
        let jar: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let jar = jar.join("; ");
        let headers = [("sec-fetch-site", "same-origin"), ("cookie", jar.as_str())];
        let reply = front.request(method, target, &headers, "").await;
        for cookie in reply.headers.get_all("set-cookie") {
            let pair = cookie.to_str().unwrap().split(';').next().unwrap();
            let (name, value) = pair.split_once('=').unwrap();
            self.0.insert(name.to_owned(), value.to_owned());
        }
        reply
    }
}

const VOTE: &str = "/add_vote?player=a";

/// The score in a reply, or 0 if the node does not know the player yet.
fn score(reply: &TestResponse) -> i64 {
    assert_matches!(reply.status.as_u16(), 200 | 404, "{reply:?}");
    reply.json()["score"].as_i64().unwrap_or(0)
}

/// The number of requests that the balancer has sent to a node.
async fn attempt_count(front: &TestBalancer, node: usize) -> u64 {
    front.get("/lb/status").await.json()["nodes"][node]["tries"].as_u64().unwrap()
}

#[test]
#[ignore = "slow: left to the gate"]
fn readyz_of_follower_with_full_disk_names_the_disk() {
    EmbeddedCluster::simulate(async |cluster, _, _| {
        let [_, follower, _] = cluster.leader_and_followers();
        cluster.machine(follower).disk().set_capacity(Some(0));
        let other = cluster.address_of(3);
        let scores =
            (0..1000).map(|number| json!({ "player": format!("{number:050}"), "score": 1 }));
        let batch = json!({ "scores": Vec::from_iter(scores) });
        let client = Client::new();
        // Enough to fill the segments that the follower has.
        for round in 0..20 {
            let key = format!("fill-{round}");
            client.write(other, "POST", "/v1/boards/default/scores", &key, &batch).await.unwrap();
            let probe = request("GET", "/readyz", &[], String::new());
            let answer = client.send(cluster.address_of(follower), probe).await.unwrap();
            if !answer.status.is_success() {
                assert!(answer.text().contains("its disk is full"), "{answer:?}");
                return;
            }
        }
        panic!("the follower stays ready");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn transfer_to_silent_node_names_that_node() {
    EmbeddedCluster::simulate(async |cluster, world, _| {
        let [_, follower, _] = cluster.leader_and_followers();
        isolate(cluster, &world, follower);
        // In simulated time: until the leader counts the node as silent.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let headers = [("content-type", "application/json")];
        let body = json!({ "to": follower }).to_string();
        let transfer = request("POST", "/v1/cluster/leader:transfer", &headers, body);
        let other = cluster.address_of(3);
        let answer = Client::new().send(other, transfer).await.unwrap();
        assert!(answer.text().contains(&format!("Node {follower} does not answer")), "{answer:?}");
    });
}

/// Otherwise every third read would wait at that node for a leader that it cannot reach.
#[test]
#[ignore = "slow: left to the gate"]
fn leaderless_node_is_tried_last() {
    EmbeddedCluster::simulate(async |cluster, world, _| {
        let [_, follower, _] = cluster.leader_and_followers();
        let nodes = cluster.backends();
        let front = TestBalancer::with_config(BalancerConfig {
            probe_interval: Duration::from_millis(50),
            try_timeout: Some(Duration::from_millis(400)),
            ..balancer_config("127.0.0.1:0".parse().unwrap(), nodes)
        })
        .await;
        let lagging = follower - 1;
        let reads_reach_it = async |wanted: bool| {
            loop {
                let before = attempt_count(&front, lagging).await;
                for _ in 0..6 {
                    assert_eq!(front.get("/top_n_scores").await.status, 200);
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
                if (attempt_count(&front, lagging).await > before) == wanted {
                    return;
                }
            }
        };
        for is_open in [true, false, true] {
            if is_open {
                world.heal();
            } else {
                isolate(cluster, &world, follower);
            }
            with_timeout("the balancer to notice", reads_reach_it(is_open)).await;
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn browser_reads_stay_monotonic_while_node_lags() {
    EmbeddedCluster::simulate(async |cluster, world, _| {
        let [_, follower, _] = cluster.leader_and_followers();
        let nodes = cluster.backends();
        let front = TestBalancer::with_config(BalancerConfig {
            // Without probes the balancer does not notice which node lags.
            probe_interval: Duration::from_hours(1),
            try_timeout: Some(Duration::from_millis(400)),
            ..balancer_config("127.0.0.1:0".parse().unwrap(), nodes)
        })
        .await;
        let mut browser = Browser::default();
        let mut voted = score(&browser.request(&front, "POST", VOTE).await);
        isolate(cluster, &world, follower);

        let (mut last, mut falls, mut last_without) = (0, 0, 0);
        for round in 0..9 {
            // The browser votes in every third round, another client in the others.
            let reply = match round % 3 {
                0 => browser.request(&front, "POST", VOTE).await,
                _ => front.post(VOTE, "").await,
            };
            assert_eq!(score(&reply), voted + 1);
            voted += 1;
            last = if round % 3 == 0 { voted } else { last };
            for level in ["stale", "session"] {
                let target = format!("/player_rankings?player=a&consistency={level}");
                let seen = score(&browser.request(&front, "GET", &target).await);
                assert!(seen >= last, "round {round}: {seen} after {last}");
                last = seen;
                let without = score(&front.get(&target).await);
                falls += usize::from(without < last_without);
                last_without = without;
            }
        }
        assert!(falls > 0, "no node lagged, so this has shown nothing");
    });
}
