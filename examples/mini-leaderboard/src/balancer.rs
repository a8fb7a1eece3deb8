//! A round-robin balancer that skips dead nodes. It can repeat every request: a read changes
//! nothing, and a vote has an id.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use hyper::header::HeaderValue;
use hyper::{Method, StatusCode};
use raft_grpc::net::Listener;
use tokio::time::{Instant, sleep, timeout};

use crate::http::{self, IDEMPOTENCY_KEY, Request, Response};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
const RETRY_FOR: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

struct Balancer {
    nodes: Vec<Arc<Node>>,
    requests: AtomicUsize,
}

struct Node {
    address: SocketAddr,
    is_dead: AtomicBool,
    has_answered: AtomicBool,
}

/// Forwards requests to these nodes for ever.
pub async fn serve(listener: Listener, nodes: Vec<SocketAddr>) {
    let node =
        |address| Arc::new(Node { address, is_dead: false.into(), has_answered: false.into() });
    let balancer = Balancer { nodes: nodes.into_iter().map(node).collect(), requests: 0.into() };
    http::serve(listener, Arc::new(balancer), Balancer::answer).await;
}

impl Balancer {
    async fn answer(self: Arc<Self>, mut request: Request) -> Response {
        let unavailable = |why| http::error(StatusCode::SERVICE_UNAVAILABLE, why);
        if request.method() != Method::POST {
            return self
                .forward(&request)
                .await
                .unwrap_or_else(|| unavailable("no majority of the nodes answers"));
        }
        // Before the first attempt, so that all attempts have the same id.
        let Some(id) = self.id_for(&request).await else {
            return unavailable("no majority of the nodes answers; the vote has not counted");
        };
        request.headers_mut().insert(IDEMPOTENCY_KEY, id.clone());
        let in_doubt = "the vote may have counted; repeat it with this answer's Idempotency-Key";
        let response = self.forward(&request).await;
        let mut response =
            response.unwrap_or_else(|| http::error(StatusCode::GATEWAY_TIMEOUT, in_doubt));
        response.headers_mut().insert(IDEMPOTENCY_KEY, id);
        response
    }

    /// The client's own id, or a new one.
    async fn id_for(&self, vote: &Request) -> Option<HeaderValue> {
        if let Some(id) = vote.headers().get(IDEMPOTENCY_KEY) {
            return Some(id.clone());
        }
        let response = self.forward(&http::get("/vote_id")).await?;
        serde_json::from_slice::<&str>(response.body()).ok()?.parse().ok()
    }

    /// Tries the live nodes in turn, until one answers or the time is up.
    async fn forward(&self, request: &Request) -> Option<Response> {
        let deadline = Instant::now() + RETRY_FOR;
        while Instant::now() < deadline {
            let live = Vec::from_iter(self.nodes.iter().filter(|node| !node.is_dead.load(Relaxed)));
            if live.is_empty() {
                sleep(PAUSE).await;
                continue;
            }
            let node = live[self.requests.fetch_add(1, Relaxed) % live.len()];
            if let Some(response) = node.attempt(request.clone()).await {
                return Some(response);
            }
            if !node.is_dead.swap(true, Relaxed) {
                tokio::spawn(Arc::clone(node).await_recovery());
            }
        }
        None
    }
}

impl Node {
    async fn attempt(&self, request: Request) -> Option<Response> {
        let response = timeout(ATTEMPT_TIMEOUT, http::send(self.address, request)).await;
        let response = response.ok()?.ok().filter(|it| !it.status().is_server_error())?;
        self.has_answered.store(true, Relaxed);
        Some(response)
    }

    /// The health check is a linearizable read, so it fails while the node reaches no leader.
    async fn await_recovery(self: Arc<Self>) {
        // A node that has never answered may be starting.
        let grace = if self.has_answered.load(Relaxed) { Duration::ZERO } else { RETRY_FOR };
        let mut warn_at = Some(Instant::now() + grace);
        loop {
            if warn_at.take_if(|at| *at <= Instant::now()).is_some() {
                tracing::warn!("skips the node at {}", self.address);
            }
            sleep(PAUSE).await;
            if self.attempt(http::get("/vote_id")).await.is_some() {
                break;
            }
        }
        self.is_dead.store(false, Relaxed);
        tracing::info!("uses the node at {}", self.address);
    }
}
