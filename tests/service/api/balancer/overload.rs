//! More requests than permits and connections, and the way back.

use std::time::Duration;

use futures_util::future::join_all;
use http::StatusCode;
use service_tests::response::TestResponse;
use service_tests::worlds::simulate;
use tokio::time::{Instant, sleep, timeout};

use super::fake::{Action, Node, WRONG_KEY};
use super::harness::TestBalancer;
use super::mux::{Transport, both_ways};

both_ways!(simulate: blocked_lane_is_bounded_blocks_no_other_and_drains);

const MOMENT: Duration = Duration::from_millis(200);

/// More than the 24 permits of the lane `health`.
const BURST: usize = 32;

async fn send_burst(front: &TestBalancer, target: &str) -> Vec<TestResponse> {
    join_all((0..BURST).map(|_| front.request("GET", target, &[("request-timeout", "1s")], "")))
        .await
}

async fn blocked_lane_is_bounded_blocks_no_other_and_drains(way: Transport) {
    const BLOCKED: &str = "/v1/cluster";
    let node =
        Node::start(|seen| if seen.target == BLOCKED { Action::Hang } else { Action::ok("a") })
            .await;
    let front = way.start_balancer(&[&node]).await;
    let lane = async || front.get("/lb/status").await.json()["lanes"]["health"].take();
    let bound = if way == Transport::Mux { "places" } else { "connections_per_node" };
    let bound = lane().await[bound].as_u64().unwrap() as usize;
    let others = async {
        sleep(MOMENT).await;
        assert_eq!(lane().await["waiting"], BURST - 24);
        let begun = Instant::now();
        for target in ["/add_vote", "/v1/snapshots", "/v1/boards/b/players:batchGet"] {
            assert_eq!(front.post(target, "{}").await.text(), "a");
        }
        assert!(begun.elapsed() < MOMENT);
    };
    let (replies, ()) = tokio::join!(send_burst(&front, BLOCKED), others);

    assert_eq!(node.requests().iter().filter(|seen| seen.target == BLOCKED).count(), bound);
    let dropped: Vec<_> = replies.iter().filter(|reply| reply.status == 503).collect();
    assert_eq!(dropped.len(), BURST - bound);
    for reply in dropped {
        reply.assert_problem(503, "overloaded", "not_applied", "safe");
    }
    assert_eq!(front.ejections().await, 0);

    node.set_behaviour(|_| Action::ok("a"));
    assert!(send_burst(&front, BLOCKED).await.iter().all(|reply| reply.status == 200));
    let lane = lane().await;
    assert_eq!([&lane["in_progress"], &lane["waiting"], &lane["dropped"]], [0, 0, BURST - bound]);
}

#[test]
fn burst_waits_for_the_mux_and_opens_no_other_connection() {
    simulate(async {
        let node = Node::replying_with_name("a").await;
        node.set_mux_support(true);
        let front = TestBalancer::with_flags(&[&node], "").await;
        node.set_delay(MOMENT / 2);
        let before = node.connection_count();
        assert!(send_burst(&front, "/v1/boards").await.iter().all(|it| it.status == 200));
        assert!(node.requests().iter().all(|seen| seen.mux == Some(1)));
        assert!(node.connection_count() <= before + 3, "the multiplexed connection, and probes");
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn burst_during_or_after_upgrade_with_wrong_key_waits_for_the_mux() {
    for pause in [MOMENT / 20, 2 * MOMENT, 5 * MOMENT] {
        simulate(async move {
            let node = Node::replying_with_name("a").await;
            node.set_mux_support(true);
            let front = TestBalancer::with_flags(&[&node], "").await;
            node.set_delay(MOMENT / 2);
            let get = async |key| {
                front.request("GET", "/v1/boards", &[("authorization", key)], "").await;
            };
            let burst = async {
                sleep(pause).await;
                join_all((0..BURST).map(|_| get("Bearer right"))).await
            };
            tokio::join!(get(WRONG_KEY), burst);
            let mut right = node.requests();
            right.retain(|seen| seen.header("authorization") != Some(WRONG_KEY));
            assert_eq!(right.len(), BURST);
            assert!(right.iter().all(|seen| seen.mux == Some(1)), "after {pause:?}");
        });
    }
}

#[test]
fn wrong_keys_in_turn_cost_two_upgrades_per_pause() {
    simulate(async {
        let node = Node::replying_with_name("a").await;
        node.set_mux_support(true);
        let front = TestBalancer::with_flags(&[&node], "").await;
        let (begun, before) = (Instant::now(), node.connection_count());
        for number in 0..BURST {
            let key = format!("{WRONG_KEY}{}", number % 2);
            front.request("GET", "/v1/boards", &[("authorization", &key)], "").await;
        }
        let pauses = begun.elapsed().as_millis() as u64 / 250 + 1;
        let opened = node.connection_count() - before;
        assert!(opened <= 2 * pauses + 3, "{opened} for upgrades, requests and probes");
    });
}

#[test]
fn node_whose_upgrade_hangs_is_used_after_two_probes() {
    simulate(async {
        let node = Node::replying_with_name("a").await;
        node.ignore_upgrades();
        let front = TestBalancer::with_flags(&[&node], "--try-timeout 200ms").await;
        let begun = Instant::now();
        for _ in 0..3 {
            assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
        }
        assert!(begun.elapsed() < Duration::from_secs(3));
        assert_eq!(front.ejections().await, 0);
    });
}

/// A node sends this 421 also after it has run the request.
#[test]
fn write_diverted_from_the_mux_is_never_denied() {
    simulate(async {
        let node = Node::start(|seen| match (seen.transport(), seen.target.as_str()) {
            (Transport::Mux, _) => Action::Foreign(StatusCode::MISDIRECTED_REQUEST),
            (_, "/add_vote") => Action::ok("counted"),
            _ => Action::problem_with_code("overloaded", 503, "not_applied", "safe"),
        })
        .await;
        let front = Transport::Mux.start_balancer(&[&node]).await;
        assert_eq!(front.post("/add_vote", "{}").await.text(), "counted");
        let reply = front.post("/v1/boards/b/scores", "{}").await;
        reply.assert_problem(503, "no_node_reachable", "unknown", "same_key_only");
        assert_eq!(front.ejections().await, 0);
    });
}

/// The requests for `target` that a node has got.
fn count_seen(node: &Node, target: &str) -> usize {
    node.requests().iter().filter(|seen| seen.target == target).count()
}

#[test]
#[ignore = "slow: left to the gate"]
fn long_lists_weigh_by_size_and_leave_permits_to_single_scores() {
    const LISTS: &str = "/v1/boards/b/scores";
    simulate(async {
        let node =
            Node::start(|seen| if seen.target == LISTS { Action::Hang } else { Action::ok("a") })
                .await;
        let front = Transport::Mux.start_balancer(&[&node]).await;
        let list = " ".repeat(127 << 10);
        let lists = (0..16).map(|_| front.request("POST", LISTS, &[], &list));
        let single = async {
            sleep(5 * MOMENT).await;
            assert_eq!(count_seen(&node, LISTS), 12, "three quarters of the lane, at 128 each");
            let begun = Instant::now();
            assert_eq!(front.post("/add_vote", "{}").await.text(), "a");
            assert!(begun.elapsed() < MOMENT);
        };
        tokio::select! {
            _ = join_all(lists) => panic!("the lists hang"),
            () = single => {}
        }
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn probes_before_scores_pass_a_full_lane_of_monitors_and_share_answers() {
    const PROBE: &str = "/readyz?level=stale";
    simulate(async {
        let node =
            Node::start(|seen| if seen.target == PROBE { Action::ok("a") } else { Action::Hang })
                .await;
        let front = Transport::Mux.start_balancer(&[&node]).await;
        let probes = async {
            sleep(MOMENT).await;
            let probe = async |number| {
                let token = format!("Bearer eyJh.eyJp.c2ln{number}");
                front.request("GET", PROBE, &[("authorization", &token)], "").await.status
            };
            let begun = Instant::now();
            assert!(join_all((0..BURST).map(probe)).await.iter().all(|status| *status == 200));
            assert!(begun.elapsed() < MOMENT && count_seen(&node, PROBE) < BURST / 2);
        };
        tokio::join!(send_burst(&front, "/v1/cluster"), probes);
    });
}

#[test]
fn callers_who_leave_give_up_their_wait_and_cause_no_work() {
    const BLOCKED: &str = "/v1/cluster";
    simulate(async {
        let node =
            Node::start(|seen| if seen.target == BLOCKED { Action::Hang } else { Action::ok("a") })
                .await;
        let front = Transport::Mux.start_balancer(&[&node]).await;
        let burst = join_all((0..BURST).map(|_| front.get(BLOCKED)));
        assert!(timeout(5 * MOMENT, burst).await.is_err());
        sleep(MOMENT).await;
        let lane = front.get("/lb/status").await.json()["lanes"]["health"].take();
        assert_eq!([&lane["waiting"], &lane["dropped"]], [0, BURST - 24]);
        assert_eq!(count_seen(&node, BLOCKED), 24);
    });
}
