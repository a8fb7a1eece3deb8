//! The HTTP client for probes, and the limits of all pools of connections to the nodes.

use std::error::Error;
use std::fmt::Write;
use std::time::Duration;

use http::header::{CONNECTION, VIA};
use http::uri::PathAndQuery;
use http::{HeaderValue, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::client::legacy;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_http::greeting::PROBE_TARGET;
use leaderboard_app_http::pool::Pool;
use raft_env::resolver::Resolver;

use crate::loops::OwnVia;

/// Idle connections kept per node.
const IDLE_CONNECTIONS_MAX: usize = 64;

/// The balancer closes an idle connection before the node does: a request that meets a closing
/// connection looks like one that broke, and costs a retry.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// Sends probes; a clone shares the connections. These may lead to any server, so they carry nothing
/// else.
#[derive(Clone, Debug)]
pub(crate) struct ProbeClient {
    http: Pool,
    resolver: Resolver,
    via: OwnVia,
}

impl ProbeClient {
    pub(crate) fn new(connector: Connector, via: OwnVia) -> Self {
        Self { resolver: connector.resolver().clone(), http: new_pool(connector), via }
    }

    pub(crate) fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Sends a probe. Unless it `keeps_connection`, the next one connects anew.
    pub(crate) async fn probe(
        &self,
        node: &NodeAddress,
        keeps_connection: bool,
    ) -> Result<Response<Incoming>, legacy::Error> {
        let mut request = Request::new(Full::default());
        *request.uri_mut() = node.uri(PathAndQuery::from_static(PROBE_TARGET));
        request.headers_mut().insert(VIA, self.via.value());
        if !keeps_connection {
            request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        self.http.request(request).await
    }
}

pub(crate) fn new_pool(connector: Connector) -> Pool {
    Pool::new(connector, |pool| {
        pool.pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            // Repeats only requests of which no byte was sent, on a connection found closed.
            .retry_canceled_requests(true)
    })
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
