//! Probes: the one place that sends them, and turns each into an observation.

use std::error::Error;
use std::fmt::Write;
use std::time::Duration;

use http::header::{CONNECTION, VIA};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use http_body_util::Full;
use leaderboard_app_http::body::{Body, Response};
use leaderboard_app_http::greeting::PROBE_TARGET;
use leaderboard_app_http::headers::{RAFT_LEADER, REQUEST_TIMEOUT};
use leaderboard_app_http::node_answer;
use raft_env::resolver::Resolver;
use tokio::time::timeout;

use crate::loops::{OwnVia, has_passed_balancer};
use crate::nodes::health::Observation;
use crate::nodes::node::Node;

/// Sends probes.
#[derive(Clone, Debug)]
pub(crate) struct Prober {
    resolver: Resolver,
    via: OwnVia,
    timeout: Duration,
}

/// The result of a probe.
pub(crate) struct Probed {
    pub(crate) observation: Observation,
    /// Those of the answer, if a node or a balancer has given one.
    pub(crate) headers: Option<HeaderMap>,
}

impl Prober {
    pub(crate) const fn new(resolver: Resolver, via: OwnVia, timeout: Duration) -> Self {
        Self { resolver, via, timeout }
    }

    pub(crate) fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// Sends the plain probe. Its time limit begins when the address is known. Unless it
    /// `keeps_connection`, the next one connects anew.
    pub(crate) async fn probe(&self, node: &Node, keeps_connection: bool) -> Probed {
        let host = node.address().authority().host();
        if let Err(error) = self.resolver.prefetch(host).await {
            return interpret(Err(error.to_string()));
        }
        let limit = self.timeout;
        let answer = timeout(limit, self.send(node, PROBE_TARGET, keeps_connection)).await;
        let answer =
            answer.unwrap_or_else(|_| Err(format!("no answer to a probe within {limit:?}")));
        interpret(answer.map_err(|error| match self.resolver.trouble(host) {
            Some(dns) => format!("{dns}, and at its last known address: {error}"),
            None => error,
        }))
    }

    /// Sends a probe for which the caller has a time limit.
    pub(crate) async fn probe_untimed(&self, node: &Node, target: &'static str) -> Probed {
        interpret(self.send(node, target, true).await)
    }

    async fn send(
        &self,
        node: &Node,
        target: &'static str,
        keeps_connection: bool,
    ) -> Result<Response, String> {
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
        let answer = node.send_probe(request).await;
        let mut answer = answer.map_err(|error| error_chain(&error))?.map(Body::new);
        node_answer::check(&mut answer, &Method::GET).await.map_err(|it| it.to_string())?;
        node.set_balancer(has_passed_balancer(answer.headers()));
        Ok(answer)
    }
}

/// Turns a probe into an observation.
fn interpret(answer: Result<Response, String>) -> Probed {
    let (head, _) = match answer {
        Ok(answer) => answer.into_parts(),
        Err(error) => return Probed { observation: Observation::Silent(error), headers: None },
    };
    let observation = match head.status {
        StatusCode::OK => Observation::Ready { has_leader: head.headers.contains_key(RAFT_LEADER) },
        StatusCode::BAD_REQUEST => Observation::NotReady(
            "it refuses the probe as malformed; if it uses TLS, name it as https://HOST:PORT"
                .to_owned(),
        ),
        _ if has_passed_balancer(&head.headers) => Observation::NotReady(
            "it is this balancer itself, or another one that has no ready node".to_owned(),
        ),
        status => Observation::NotReady(format!("a probe was answered with {status}")),
    };
    Probed { observation, headers: Some(head.headers) }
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
