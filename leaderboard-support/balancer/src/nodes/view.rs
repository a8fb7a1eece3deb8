//! A node's description of itself and its cluster.

use std::time::Duration;

use http::header::AUTHORIZATION;
use http::uri::PathAndQuery;
use http::{HeaderValue, Method, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use leaderboard_app_http::body::Body;
use leaderboard_app_http::headers::RAFT_CLUSTER;
use leaderboard_app_http::{node_answer, routes};
use raft_env::net::root_cause;
use serde_json::Value;
use tokio::time::Instant;

use crate::nodes::cluster;
use crate::nodes::node::Node;
use crate::nodes::pool_slot::AnswerTimer;

/// Maximum bytes of a node's description of itself.
const DESCRIPTION_BYTES_MAX: usize = 256 << 10;

/// Requests `GET /v1/cluster` from a node, which must belong to `cluster` if that is given.
pub(crate) async fn fetch_cluster_view(
    node: &Node,
    key: Option<HeaderValue>,
    cluster: Option<HeaderValue>,
    limit: Duration,
) -> Result<Value, String> {
    let mut request = Request::new(Full::default());
    request.headers_mut().extend(key.map(|key| (AUTHORIZATION, key)));
    request.headers_mut().extend(cluster.map(|id| (RAFT_CLUSTER, id)));
    let (target, timer) =
        (PathAndQuery::from_static(routes::CLUSTER.pattern), AnswerTimer::default());
    let asking = async {
        let answer = node.send_pooled(target, request, &timer).await;
        let mut answer = answer.map_err(|error| root_cause(&error))?.map(Body::new);
        node_answer::check(&mut answer, &Method::GET).await.map_err(|it| it.to_string())?;
        if answer.status() == StatusCode::MISDIRECTED_REQUEST {
            return Err(cluster::FOREIGN.to_owned());
        }
        if answer.status() != StatusCode::OK {
            return Err(format!("/v1/cluster was answered with {}", answer.status()));
        }
        let body =
            Body::new(Limited::new(answer.into_body(), DESCRIPTION_BYTES_MAX)).collect().await;
        let body = body.map_err(|error| format!("/v1/cluster broke off: {error}"))?.to_bytes();
        serde_json::from_slice(&body).map_err(|error| format!("/v1/cluster is not JSON: {error}"))
    };
    let answered = timer.timeout(limit, (limit, Instant::now() + 2 * limit), asking).await;
    answered.unwrap_or_else(|_| Err(format!("no answer within {limit:?}")))
}
