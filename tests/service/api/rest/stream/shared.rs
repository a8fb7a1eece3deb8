//! Streams that the balancer shares among their viewers.

use std::net::SocketAddr;

use service_tests::client::{Client, request};

use super::*;
use crate::balancer::harness::TestBalancer;

async fn start_balancer(nodes: &[SocketAddr], connections_max: u32) -> (Endpoint, TestBalancer) {
    let balancer =
        TestBalancer::in_front_of(nodes, |it| it.connections_max = connections_max).await;
    balancer.wait_until_serving().await;
    (Endpoint(balancer.address), balancer)
}

async fn vote(at: Endpoint, player: &str, score: i64) -> u64 {
    at.vote(player, score).await.json()["index"].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn viewers_beyond_room_of_node_share_stream_and_leave_room_for_writes() {
    let node = Server::start_in(tempfile::tempdir().unwrap(), |it| it.connections_max = 12).await;
    let (front, _balancer) = start_balancer(&[node.client.0], 40).await;
    let mut viewers = Vec::new();
    for score in 1..=30 {
        vote(front, "a", 1).await;
        let mut viewer = subscribe(front, DEFAULT).await;
        assert_eq!(viewer.next_event().await.unwrap().name, "snapshot");
        assert_eq!(viewer.list, [("a".to_owned(), score)], "it has all acknowledged scores");
        viewers.push(viewer);
    }
    let refusal = front.get(DEFAULT).await;
    assert!(refusal.status == 503 && refusal.text().contains("--connections-max"));
    let index = vote(front, "b", 99).await;
    for viewer in &mut viewers {
        viewer.read_until_index(index).await;
        assert_eq!(viewer.list, [("b".to_owned(), 99), ("a".to_owned(), 30)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn viewers_stay_connected_when_node_of_stream_stops() {
    let mut cluster = EmbeddedCluster::start(3).await;
    let (front, _balancer) = start_balancer(&[1, 2, 3].map(|id| cluster.address_of(id)), 100).await;
    vote(front, "a", 1).await;
    let mut viewers = [subscribe(front, DEFAULT).await, subscribe(front, DEFAULT).await];
    let node: usize = viewers[0].headers["raft-node"].to_str().unwrap().parse().unwrap();
    cluster.stop(node).await;
    vote(front, "b", 2).await;
    for viewer in &mut viewers {
        expect_event(viewer, "snapshot").await;
        expect_event(viewer, "delta").await;
        assert_eq!(viewer.list, [("b".to_owned(), 2), ("a".to_owned(), 1)]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn viewer_resuming_under_load_has_list_of_each_index() {
    let cluster = EmbeddedCluster::start(3).await;
    let (front, _balancer) = start_balancer(&[1, 2, 3].map(|id| cluster.address_of(id)), 100).await;
    let (end, ended) = oneshot::channel();
    let changing = tokio::spawn(write_until_stopped(vec![cluster.node(1).raft().clone()], ended));
    let (mut had, target) = (BTreeMap::new(), format!("{DEFAULT}?n=10"));
    let _idle = subscribe(front, &target).await;
    let mut last = subscribe(front, &target).await;
    last.next_event().await.unwrap();
    for _ in 0..10 {
        let resumed =
            subscribe(front, &format!("{target}&last_event_id={}", last.seen.unwrap())).await;
        let before = std::mem::replace(&mut last, resumed);
        (last.list, last.seen) = (before.list, before.seen);
        for _ in 0..3 {
            let event = last.next_event().await.unwrap();
            assert!(["delta", "bookmark"].contains(&&*event.name), "{event:?}");
            had.insert(event.id.unwrap(), last.list.clone());
        }
    }
    end.send(()).unwrap();
    assert_lists_match_log(&changing.await.unwrap(), &had);
}

#[tokio::test(flavor = "multi_thread")]
async fn viewers_get_end_of_season_and_deletion_of_board() {
    let node = Server::start().await;
    let (front, _balancer) = start_balancer(&[node.client.0], 100).await;
    front.put("/v1/boards/b", &json!({ "season": "one" })).await;
    let target = "/v1/boards/b/stream?season=current";
    let mut viewers = [subscribe(front, target).await, subscribe(front, target).await];
    front.put("/v1/boards/b", &json!({ "season": "two" })).await;
    for viewer in &mut viewers {
        assert_eq!(expect_event(viewer, "snapshot").await["season"], "one");
        assert_eq!(expect_event(viewer, "resync").await["why"], "season_over");
        assert_eq!(expect_event(viewer, "snapshot").await["season"], "two");
    }
    front.delete("/v1/boards/b").await;
    for viewer in &mut viewers {
        assert_eq!(expect_event(viewer, "resync").await["why"], "board_deleted");
        assert!(viewer.next_event().await.is_none());
    }
    assert_eq!(front.get(target).await.status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn viewer_that_names_cluster_ends_no_stream_of_others() {
    let node = Server::start().await;
    let (front, _balancer) = start_balancer(&[node.client.0], 100).await;
    let mut viewer = subscribe(front, DEFAULT).await;
    let cluster =
        format!("{};unconfirmed", node.client.get("/readyz").await.header("raft-cluster").unwrap());
    let request =
        request("GET", DEFAULT, &[("raft-cluster", &cluster), ("consistency", "stale")], "");
    assert_eq!(Client::new().open(front.0, request).await.unwrap().status(), 200);
    viewer.read_until_index(vote(front, "a", 1).await).await;
}
