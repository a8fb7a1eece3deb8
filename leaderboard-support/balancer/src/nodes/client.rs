//! The HTTP client for probes.

use std::error::Error;
use std::fmt::Write;

use http::header::{CONNECTION, VIA};
use http::uri::PathAndQuery;
use http::{HeaderValue, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::client::legacy;
use leaderboard_app_http::greeting::PROBE_TARGET;
use leaderboard_app_http::headers::REQUEST_TIMEOUT;
use raft_env::resolver::Resolver;

use crate::loops::OwnVia;
use crate::nodes::node::Node;

/// Sends probes.
#[derive(Clone, Debug)]
pub(crate) struct ProbeClient {
    resolver: Resolver,
    via: OwnVia,
}

impl ProbeClient {
    pub(crate) const fn new(resolver: Resolver, via: OwnVia) -> Self {
        Self { resolver, via }
    }

    pub(crate) fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Sends a probe. Unless it `keeps_connection`, the next one connects anew.
    pub(crate) async fn probe(
        &self,
        node: &Node,
        target: &'static str,
        keeps_connection: bool,
    ) -> Result<Response<Incoming>, legacy::Error> {
        let mut request = Request::new(Full::default());
        *request.uri_mut() = node.address().uri(PathAndQuery::from_static(target));
        request.headers_mut().insert(VIA, self.via.value());
        if target != PROBE_TARGET {
            // Longer than the balancer waits: a node that gave up would look worse than a slow one.
            request.headers_mut().insert(REQUEST_TIMEOUT, HeaderValue::from_static("10s"));
        }
        if !keeps_connection {
            request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        node.send_probe(request).await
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
