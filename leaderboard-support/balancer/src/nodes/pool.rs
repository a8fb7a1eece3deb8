//! The separate connections to a node, each of which carries one request at a time.

use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::capture_connection;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::pool::Pool;
use raft_env::sync::lock;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};

/// Idle connections kept per node.
const IDLE_CONNECTIONS_MAX: usize = 64;

/// The balancer closes an idle connection before the node does: a request that meets a closing
/// connection looks like one that broke, and costs a retry.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Holds the pool of connections to one node.
#[derive(Debug)]
pub(crate) struct PoolSlot {
    connector: Connector,
    pool: Mutex<Option<Pool>>,
}

impl PoolSlot {
    pub(crate) const fn new(connector: Connector) -> Self {
        Self { connector, pool: Mutex::new(None) }
    }

    /// Sends a request; resolves when the head of the answer is there.
    pub(crate) async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
        timer: &AnswerTimer,
    ) -> Result<Response<Incoming>, legacy::Error> {
        let mut connection = capture_connection(&mut request);
        let mut answer = lock(&self.pool)
            .get_or_insert_with(|| new_pool(self.connector.clone()))
            .request(request);
        tokio::select! {
            biased;
            answer = &mut answer => return answer,
            () = async { drop(connection.wait_for_connection_metadata().await) } => {}
        }
        timer.sent_at.get_or_init(Instant::now);
        answer.await
    }

    /// Gives later requests new connections. Requests in progress keep theirs.
    pub(crate) fn invalidate(&self) {
        lock(&self.pool).take();
    }
}

fn new_pool(connector: Connector) -> Pool {
    Pool::new(connector, |pool| {
        pool.pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            // Repeats only requests of which no byte was sent, on a connection found closed.
            .retry_canceled_requests(true)
    })
}

/// A time limit that begins anew when the request has its connection. Otherwise the greeting on a
/// new connection would leave a slow node only half of its time.
#[derive(Debug, Default)]
pub(crate) struct AnswerTimer {
    sent_at: OnceLock<Instant>,
}

impl AnswerTimer {
    /// Waits for `first`, and then on until `limit` after the request was sent, but not beyond `end`.
    pub(crate) async fn timeout<F: Future>(
        &self,
        first: Duration,
        (limit, end): (Duration, Instant),
        future: F,
    ) -> Result<F::Output, Elapsed> {
        let mut future = std::pin::pin!(future);
        match (timeout(first, &mut future).await, self.sent_at.get()) {
            (Err(_), Some(&sent_at)) => timeout_at(end.min(sent_at + limit), future).await,
            (ended, _) => ended,
        }
    }
}
