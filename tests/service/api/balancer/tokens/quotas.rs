//! The quotas of a token, and tokens on a shared stream.

use service_tests::access::open_protection;
use service_tests::raw::RawClient;

use super::*;

async fn start_with_quota(connections: u32) -> Service {
    Service::start_with(|node, balancer| {
        node.token_connections_max = Some(connections);
        balancer.token_connections_max = Some(connections);
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn player_with_all_streams_is_refused_more_and_hinders_nobody() {
    let service = start_with_quota(6).await;
    for (at, player) in service.endpoints().into_iter().zip(["ann", "bea"]) {
        let mut streams = Vec::new();
        for _ in 0..3 {
            streams.push(at.follow(&token(player)).await);
        }
        let refusal = at.send(&format!("GET {STREAM}"), &token(player), &[], "").await;
        assert_eq!((refusal.status.as_u16(), refusal.header("retry-after")), (429, Some("1")));
        assert!(refusal.text().contains("may have 3 streams"), "{}", refusal.text());
        drop(at.follow(&token("cat")).await);
        assert_eq!(at.submit(&token(player), player).await.status, 200);
        streams.pop();
        at.wait_for_status(&format!("GET {STREAM}"), &token(player), 200).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn unfinished_upload_counts_for_its_player_only() {
    let service = start_with_quota(4).await;
    for at in service.endpoints() {
        let (mut upload, bearer) = (RawClient::connect(at.0).await, token("ann"));
        let head = format!(
            "POST {SCORES} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {bearer}\r\nrequest-timeout: 60s\r\n\
             content-type: application/json\r\ncontent-length: 250000\r\nexpect: 100-continue\r\n\r\n"
        );
        upload.send(head).await;
        upload.read_until("100 Continue").await;
        assert_eq!(at.submit(&bearer, "ann").await.status, 429);
        assert_eq!(at.submit(&token("bea"), "bea").await.status, 200);
        drop(upload);
        at.wait_for_status(&format!("GET {TOP}"), &bearer, 200).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_beyond_quota_of_player_is_closed_after_answer() {
    let service = start_with_quota(2).await;
    for (at, player) in service.endpoints().into_iter().zip(["ann", "bea"]) {
        let mut connections = Vec::new();
        for is_closed in [false, false, true] {
            let mut client = RawClient::connect(at.0).await;
            client
                .send(format!(
                    "GET {TOP} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}\r\n\r\n",
                    token(player)
                ))
                .await;
            assert_eq!(client.read_until("}").await.contains("connection: close"), is_closed);
            connections.push(client);
        }
    }
}

#[test]
#[ignore = "slow: left to the gate"]
fn shared_stream_outlives_token_that_opened_it() {
    simulate(async {
        let service = Service::start().await;
        let [_, at] = service.endpoints();
        std::fs::write(&service.token_keys, format!("old HS256 {OLD}\nnew HS256 {NEW}")).unwrap();
        let lasting = sign(HMAC_SHA256, NEW, &claims("bea"));
        at.wait_for_status(&format!("GET {TOP}"), &lasting, 200).await;
        let (first, mut second) = (at.follow(&token("ann")).await, at.follow(&lasting).await);
        std::fs::write(&service.token_keys, format!("new HS256 {NEW}")).unwrap();
        with_timeout("the end of the first", first.collect()).await.unwrap();
        service.endpoints()[0].wait_for_status(&format!("GET {TOP}"), &token("ann"), 401).await;
        assert_eq!(at.submit(&lasting, "bea").await.status, 200);
        let mut text = String::new();
        while !text.contains("bea") {
            let frame = with_timeout("the score", second.frame()).await.unwrap().unwrap();
            text += str::from_utf8(frame.data_ref().unwrap()).unwrap();
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: left to the gate"]
async fn shared_stream_at_balancer_without_keys_needs_key_of_nodes() {
    let service = Service::start_with(|_, balancer| *balancer = open_protection()).await;
    let [_, at] = service.endpoints();
    let _viewers = [at.follow(ADMIN).await, at.follow(&token("ann")).await];
    for bearer in ["", "wrong"] {
        assert_eq!(at.status(&format!("GET {STREAM}"), bearer, "").await, 401);
    }
}
