use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};

use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use leaderboard_app_http::headers::{RAFT_CLUSTER, RAFT_NODE};
use leaderboard_app_ops::duration::parse_duration;
use tokio::net::TcpListener;

use super::*;

/// A node that knows no other.
#[derive(Clone, Copy, Default)]
struct MockNode {
    cluster_id: &'static str,
    /// It grows with each change that the node refuses.
    commit_index: u64,
    /// The status and the code with which it refuses changes.
    refusal: Option<(StatusCode, &'static str)>,
    /// It answers through a balancer that is not sure of its cluster.
    is_unconfirmed: bool,
    leads: bool,
    hangs: bool,
    /// A change with a shorter `Request-Timeout` times out.
    commit_time: Duration,
}

fn follower(cluster_id: &'static str, commit_index: u64) -> MockNode {
    MockNode { cluster_id, commit_index, ..MockNode::default() }
}

fn leader(cluster_id: &'static str) -> MockNode {
    MockNode { leads: true, ..follower(cluster_id, 5) }
}

/// A change that a node has not refused as meant for another cluster.
#[derive(Debug)]
struct Change {
    at: &'static str,
    named_cluster: Option<String>,
    body: Bytes,
}

fn refuse(status: StatusCode, code: &str) -> Response<String> {
    let problem = json!({ "code": code, "outcome": "not_applied", "retry": "safe" });
    Response::builder().status(status).header(RAFT_NODE, 2).body(problem.to_string()).unwrap()
}

impl MockNode {
    async fn answer(
        self,
        request: Request<Incoming>,
        refused: Arc<AtomicU64>,
        changes: mpsc::Sender<Change>,
    ) -> Result<Response<String>, hyper::Error> {
        if self.hangs {
            return std::future::pending().await;
        }
        let is_probe = request.uri().path() == "/readyz";
        let named_cluster = request.headers().get(RAFT_CLUSTER);
        let named_cluster = named_cluster.map(|id| id.to_str().unwrap().to_owned());
        if named_cluster.as_ref().is_some_and(|id| id != self.cluster_id) {
            return Ok(refuse(StatusCode::MISDIRECTED_REQUEST, "wrong_cluster"));
        }
        if request.method() != Method::GET {
            let limit = parse_duration(request.headers()["request-timeout"].to_str().unwrap());
            if limit.unwrap() < self.commit_time {
                return Ok(refuse(StatusCode::GATEWAY_TIMEOUT, "deadline_passed"));
            }
            let body = request.collect().await?.to_bytes();
            changes.send(Change { at: self.cluster_id, named_cluster, body }).unwrap();
            if let Some((status, code)) = self.refusal {
                refused.fetch_add(1, Ordering::Relaxed);
                return Ok(refuse(status, code));
            }
        }
        let view = json!({
            "cluster": "game", "node": 2, "term": 1, "members": [], "digest": "",
            "role": if self.leads { "leader" } else { "follower" }, "leader": self.leads.then_some(2),
            "last_index": 9, "applied_index": 0, "snapshot_index": 0, "cluster_id": self.cluster_id,
            "commit_index": self.commit_index + refused.load(Ordering::Relaxed),
        });
        let mut response = Response::new(view.to_string());
        response.headers_mut().insert(RAFT_NODE, 2.into());
        if self.is_unconfirmed {
            response.headers_mut().insert(RAFT_CLUSTER, "unconfirmed".parse().unwrap());
        } else if is_probe && self.commit_index > 0 {
            response.headers_mut().insert(RAFT_CLUSTER, self.cluster_id.parse().unwrap());
        }
        Ok(response)
    }
}

/// Starts the nodes. Returns a client for them, and the changes that they get.
async fn start(nodes: &[MockNode]) -> (Client, mpsc::Receiver<Change>) {
    let (changes, received) = mpsc::channel();
    let mut endpoints = Vec::new();
    for &node in nodes {
        let (refused, changes) = (Arc::new(AtomicU64::new(0)), changes.clone());
        let service =
            service_fn(move |request| node.answer(request, refused.clone(), changes.clone()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        endpoints.push(listener.local_addr().unwrap().into());
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let server = http1::Builder::new();
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service.clone()));
            }
        });
    }
    (Client::new(endpoints, Duration::from_secs(20), false, None, None), received)
}

/// Removes a member. Returns the result and the bodies of the requests.
async fn remove_at(nodes: &[MockNode]) -> (Result<(), Failure>, Vec<Bytes>) {
    let (client, changes) = start(nodes).await;
    (remove(&client, 1).await, changes.try_iter().map(|change| change.body).collect())
}

#[tokio::test]
async fn removal_without_leader_view_is_guarded_by_highest_commit_index() {
    let (removed, sent) =
        remove_at(&[follower("empty", 0), follower("own", 5), follower("own", 7)]).await;
    removed.unwrap();
    assert_eq!(sent, [r#"{"as_of":7}"#]);
}

#[tokio::test]
async fn removal_at_endpoints_of_several_clusters_is_refused() {
    for (first, second) in [(900, 7), (7, 900)] {
        let (removed, sent) =
            remove_at(&[follower("empty", 0), follower("a", first), follower("b", second)]).await;
        assert!(removed.unwrap_err().message.contains("different clusters"));
        assert!(sent.is_empty());
    }
}

#[tokio::test]
async fn removal_retried_after_other_changes_keeps_its_first_guard() {
    let refusal = Some((StatusCode::CONFLICT, "change_in_progress"));
    let (removed, sent) = remove_at(&[MockNode { refusal, ..follower("own", 5) }]).await;
    assert!(removed.unwrap_err().message.contains("still the one that you mean"));
    assert_eq!(sent, [r#"{"as_of":5}"#; 3]);
}

#[tokio::test]
async fn change_refused_by_first_node_skips_other_clusters() {
    let refusal = Some((StatusCode::SERVICE_UNAVAILABLE, "no_leader"));
    let nodes =
        [MockNode { refusal, ..follower("own", 5) }, follower("other", 9), follower("own", 5)];
    for begins_with_view in [true, false] {
        let (client, changes) = start(&nodes).await;
        if begins_with_view {
            promote(&client, 4).await.unwrap();
        } else {
            client.admin_request(&Method::POST, MEMBERS, None, client.timeout).await.unwrap();
        }
        // From the first address again, so that the write meets the other cluster too.
        let client = client.with_endpoints(client.endpoints.clone());
        client.request(&Method::POST, "/add_vote", None, Some("key")).await.unwrap();
        let changes: Vec<_> = changes.try_iter().collect();
        let is_own = |it: &Change| it.at == "own" && it.named_cluster.as_deref() == Some("own");
        assert!(changes.len() == 4 && changes.iter().all(is_own), "{changes:?}");
    }
}

/// Makes each kind of change with a new client. Returns its result, and the clusters that it reached.
async fn change_at(nodes: &[MockNode]) -> Vec<(Result<(), Failure>, Vec<&'static str>)> {
    let mut outcomes = Vec::new();
    for kind in ["removal", "promotion", "write"] {
        let (client, changes) = start(nodes).await;
        let result = match kind {
            "removal" => remove(&client, 1).await,
            "promotion" => promote(&client, 4).await,
            _ => client.request(&Method::DELETE, "/v1/boards/b", None, Some("key")).await.map(drop),
        };
        outcomes.push((result, changes.try_iter().map(|change| change.at).collect()));
    }
    outcomes
}

#[tokio::test]
async fn change_at_outnumbered_or_tied_cluster_is_refused() {
    let hung = MockNode { hangs: true, ..MockNode::default() };
    let unconfirmed = MockNode { is_unconfirmed: true, ..leader("own") };
    for rest in [
        &[follower("empty", 0), follower("own", 5), leader("own")][..],
        &[leader("own")],
        &[leader("own"), hung],
        &[leader("own"), unconfirmed],
        &[leader("own"), leader("third")],
        &[follower("other", 5), follower("own", 5), leader("own")],
    ] {
        for (result, reached) in change_at(&[&[leader("other")], rest].concat()).await {
            assert!(reached.is_empty(), "{reached:?}");
            assert!(result.unwrap_err().message.contains("different clusters"));
        }
    }
}

#[tokio::test]
async fn look_at_outnumbered_cluster_fails_only_before_a_change() {
    let (client, _) = start(&[leader("other"), follower("own", 5), leader("own")]).await;
    client.fetch_any_view().await.unwrap();
    let looked = client.with_purpose(&routes::IMPORT).fetch_any_view().await;
    assert!(looked.is_err_and(|failure| failure.message.contains("different clusters")));
}

/// `members reconcile` asks each endpoint by itself.
#[tokio::test]
async fn change_at_narrowed_endpoints_is_checked_against_all() {
    let (mut client, _changes) = start(&[leader("other"), follower("own", 5), leader("own")]).await;
    client.endpoints.truncate(1);
    assert!(promote(&client, 4).await.unwrap_err().message.contains("different clusters"));
}

#[tokio::test]
async fn change_at_first_cluster_that_outnumbers_others_is_sent() {
    let hung = MockNode { hangs: true, ..MockNode::default() };
    let unconfirmed = MockNode { is_unconfirmed: true, ..leader("other") };
    for [second, third] in [
        [leader("other"), follower("own", 5)],
        [unconfirmed; 2],
        [follower("empty", 0); 2],
        [hung, follower("own", 5)],
        [hung; 2],
    ] {
        for (result, reached) in change_at(&[leader("own"), second, third]).await {
            result.unwrap();
            assert_eq!(reached, ["own"]);
        }
    }
}

#[tokio::test]
async fn change_at_default_endpoints_of_two_clusters_is_refused() {
    let (mut client, changes) = start(&[leader("own"), leader("other")]).await;
    client.guessing = true;
    assert!(promote(&client, 4).await.unwrap_err().message.contains("--endpoints"));
    assert!(changes.try_recv().is_err());
}

/// A named cluster would override the balancer's own refusal.
#[tokio::test]
async fn cluster_that_a_balancer_has_not_confirmed_is_not_named() {
    let (client, changes) =
        start(&[MockNode { is_unconfirmed: true, ..follower("stranger", 5) }]).await;
    promote(&client, 4).await.unwrap();
    assert_eq!(changes.try_recv().unwrap().named_cluster, None);
}

#[tokio::test]
async fn write_that_has_timed_out_gets_remaining_time_at_ready_node() {
    let slow = MockNode { commit_time: Duration::from_secs(5), ..follower("own", 5) };
    let hung = MockNode { hangs: true, ..MockNode::default() };
    // Several, because a busy machine can fail a probe. The last address has more time anyway.
    let (client, _changes) = start(&[slow, slow, slow, slow, slow, hung]).await;
    client.request(&Method::DELETE, "/v1/boards/b", None, Some("key")).await.unwrap();
}
