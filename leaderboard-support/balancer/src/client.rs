//! Connections to the nodes: pooled, with limits on connection time and on idle connections.

use std::error::Error;
use std::fmt::Write;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONNECTION};
use http::uri::PathAndQuery;
use http::{HeaderValue, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::client::legacy;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::headers::RAFT_CLUSTER;
use leaderboard_app_http::pool::Pool;
use raft_env::resolver::Resolver;

/// Idle connections kept per node.
const IDLE_CONNECTIONS_MAX: usize = 64;

/// The balancer closes an idle connection before the node does: a request that meets a closing
/// connection looks like one that broke, and costs a retry.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends requests to nodes; a clone shares the connections.
#[derive(Clone, Debug)]
pub(crate) struct NodeClient {
    http: Pool,
    resolver: Resolver,
}

impl NodeClient {
    pub(crate) fn new(connector: Connector) -> Self {
        let resolver = connector.resolver().clone();
        let http = Pool::new(connector, |pool| {
            pool.pool_idle_timeout(IDLE_TIMEOUT)
                .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
                // Repeats only requests of which no byte was sent, on a connection found closed.
                .retry_canceled_requests(true)
        });
        Self { http, resolver }
    }

    pub(crate) fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Sends a request to a node; resolves when the head of the answer is there.
    pub(crate) async fn send(
        &self,
        node: &NodeAddress,
        target: PathAndQuery,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, legacy::Error> {
        *request.uri_mut() = node.uri(target);
        self.http.request(request).await
    }

    /// Sends a probe. Unless it `keeps_connection`, the next one connects anew.
    pub(crate) async fn probe(
        &self,
        node: &NodeAddress,
        target: &'static str,
        keeps_connection: bool,
    ) -> Result<Response<Incoming>, legacy::Error> {
        let mut request = Request::new(Full::default());
        if !keeps_connection {
            request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        self.send(node, PathAndQuery::from_static(target), request).await
    }

    /// Sends a `GET` request of the balancer itself, with the API key of a client, and for the nodes
    /// of one cluster only.
    pub(crate) async fn get(
        &self,
        node: &NodeAddress,
        target: &'static str,
        key: Option<HeaderValue>,
        cluster: Option<HeaderValue>,
    ) -> Result<Response<Incoming>, legacy::Error> {
        let mut request = Request::new(Full::default());
        request.headers_mut().extend(key.map(|key| (AUTHORIZATION, key)));
        request.headers_mut().extend(cluster.map(|id| (RAFT_CLUSTER, id)));
        self.send(node, PathAndQuery::from_static(target), request).await
    }
}

/// The error and its causes on one line, because only a cause says "connection refused".
pub(crate) fn error_chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let _ = write!(text, ": {error}");
        cause = error.source();
    }
    text
}
