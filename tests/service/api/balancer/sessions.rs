//! Session consistency: the balancer tells each node which index a browser has seen. It leaves
//! other clients alone.

use std::collections::BTreeSet;

use http::Response;
use http_body_util::Full;
use service_tests::polling::Polling;
use service_tests::response::TestResponse;

use super::fake::{Action, Node};
use super::mux::{Transport, both_ways};

both_ways![run:
    browser_session_carries_min_index_via_cookie,
    non_browser_consistency_headers_pass_unchanged,
    leader_consistency_read_is_routed_to_leader,
];

const BROWSER: (&str, &str) = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64; rv:140.0)");

/// A node that answers as of this index, with this consistency.
async fn node_at_index(index: u64, level: &'static str) -> Node {
    Node::start(move |_| reply_at_index(index, level)).await
}

fn reply_at_index(index: u64, level: &str) -> Action {
    let response = Response::builder()
        .header("raft-index", index)
        .header("consistency", level)
        .header("cache-control", "no-cache")
        .body(Full::from("[]"));
    Action::Reply(response.unwrap())
}

/// The cookies that a browser keeps from a reply.
fn cookies(reply: &TestResponse) -> Vec<&str> {
    let cookies = reply.headers.get_all("set-cookie").iter();
    let pair = |cookie: &'_ http::HeaderValue| cookie.to_str().unwrap().find(';');
    cookies.map(|cookie| &cookie.to_str().unwrap()[..pair(cookie).unwrap()]).collect()
}

async fn browser_session_carries_min_index_via_cookie(way: Transport) {
    let node = node_at_index(7, "stale").await;
    let front = way.start_balancer(&[&node]).await;
    let target = "/top_n_scores?consistency=stale";
    let first = front.request("GET", target, &[BROWSER], "").await;
    let [cookie] = cookies(&first)[..] else { panic!("one cookie: {first:?}") };
    let whole = first.header("set-cookie").unwrap();
    assert_eq!(whole, format!("{cookie}; Path=/; HttpOnly; SameSite=Lax"));
    assert!(cookie.ends_with("=7"), "{cookie}");
    let caches: Vec<_> = first.headers.get_all("cache-control").iter().collect();
    assert_eq!(caches, ["no-cache", "private"]);

    let cookie = ("cookie", cookie);
    let again = front.request("GET", target, &[BROWSER, cookie], "").await;
    assert_eq!(again.header("set-cookie"), None, "nothing new");
    node.set_behaviour(|_| reply_at_index(9, "linearizable"));
    let written = front.request("POST", "/add_vote", &[BROWSER, cookie], "{}").await;
    assert!(cookies(&written)[0].ends_with("=9"), "{written:?}");
    let seen = node.requests();
    let told: Vec<_> = seen.iter().map(|seen| seen.header("raft-min-index")).collect();
    assert_eq!(told, [None, Some("7;seen"), None]);

    // The cluster was restored from a backup.
    node.set_behaviour(|_| reply_at_index(3, "linearizable"));
    let anew = front.request("GET", target, &[BROWSER, cookie], "").await;
    assert_eq!(cookies(&anew), [cookie.1.replace("=7", "=3")]);
}

async fn non_browser_consistency_headers_pass_unchanged(way: Transport) {
    let node = node_at_index(7, "session").await;
    let front = way.start_balancer(&[&node]).await;
    for least in [None, Some(("raft-min-index", "5"))] {
        let headers: Vec<_> = least.into_iter().chain([("consistency", "session")]).collect();
        let reply = front.request("GET", "/top_n_scores", &headers, "").await;
        assert_eq!(reply.header("set-cookie"), None);
        assert_eq!(reply.header("cache-control"), Some("no-cache"));
        let seen = node.requests().pop().unwrap();
        assert_eq!(seen.header("raft-min-index"), least.map(|(_, index)| index));
        assert_eq!(seen.header("consistency"), Some("session"));
    }
}

async fn leader_consistency_read_is_routed_to_leader(way: Transport) {
    let node = |id: &'static str| {
        Node::start(move |_| {
            let response = Response::builder().header("raft-node", id).header("raft-leader", "2");
            Action::Reply(response.body(Full::from(id)).unwrap())
        })
    };
    let nodes = [node("1").await, node("2").await, node("3").await];
    let front = way.start_balancer(&nodes.each_ref()).await;
    for _ in 0..3 {
        front.get("/top_n_scores").await;
    }
    for _ in 0..6 {
        assert_eq!(front.get("/top_n_scores?n=1&consistency=leader").await.text(), "2");
        let level = [("consistency", "leader")];
        assert_eq!(front.request("GET", "/top_n_scores", &level, "").await.text(), "2");
    }
    // A node that a busy machine delays may be skipped.
    let (polling, mut readers) = (Polling::start(), BTreeSet::new());
    while readers.len() < nodes.len() {
        readers.insert(front.get("/top_n_scores?consistency=stale").await.text().to_owned());
        polling.sleep_or_fail("other reads go to all nodes").await.unwrap();
    }
}
