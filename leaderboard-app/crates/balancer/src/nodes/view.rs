//! A node's description of itself and its cluster.

use std::time::Duration;

use http::header::{AUTHORIZATION, VIA};
use http::uri::PathAndQuery;
use http::{HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use leaderboard_app_http::body::Body;
use leaderboard_app_http::headers::RAFT_CLUSTER;
use leaderboard_app_http::queue::Priority;
use leaderboard_app_http::routes;
use serde_json::Value;
use tokio::time::timeout;

use crate::lane::Lane;
use crate::loops::BALANCER_VIA;
use crate::nodes::cluster;
use crate::nodes::node::Node;

/// Maximum bytes of a node's description of itself.
const DESCRIPTION_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ViewError {
    #[error("/v1/cluster was answered with {0}")]
    Refused(StatusCode),
    #[error("{0}")]
    Failed(String),
}

/// Requests `GET /v1/cluster` from a node, which must belong to `cluster` if that is given.
pub(crate) async fn fetch_cluster_view(
    node: &Node,
    key: Option<HeaderValue>,
    cluster: Option<HeaderValue>,
    limit: Duration,
) -> Result<Value, ViewError> {
    let mut request = Request::new(Full::default());
    // A node without API keys lets only a balancer call it by a host name.
    request.headers_mut().insert(VIA, BALANCER_VIA);
    request.headers_mut().extend(key.map(|key| (AUTHORIZATION, key)));
    request.headers_mut().extend(cluster.map(|id| (RAFT_CLUSTER, id)));
    *request.uri_mut() = PathAndQuery::from_static(routes::CLUSTER.pattern).into();
    // A far node needs up to three round trips for a new connection.
    let limit = limit + 3 * node.lock_round_trips().latest();
    let late = |_| ViewError::Failed(format!("no answer within {limit:.0?}"));
    let connecting = async {
        node.pool().checkout(node.connections(Lane::Health).join(1, Priority::Begun).await).await
    };
    let connection = timeout(limit, connecting).await.map_err(late)?;
    let connection = connection.map_err(|error| ViewError::Failed(error.root_cause))?;
    let asking = async {
        let answer = connection.send(request).await;
        let answer = answer.map_err(|error| ViewError::Failed(error.to_string()))?;
        match answer.status() {
            StatusCode::OK => parse(answer.into_body()).await.map_err(ViewError::Failed),
            StatusCode::MISDIRECTED_REQUEST => Err(ViewError::Failed(cluster::FOREIGN.to_owned())),
            status => Err(ViewError::Refused(status)),
        }
    };
    timeout(limit, asking).await.map_err(late)?
}

async fn parse(body: Body) -> Result<Value, String> {
    let body = Body::new(Limited::new(body, DESCRIPTION_BYTES_MAX)).collect().await;
    let body = body.map_err(|error| format!("/v1/cluster broke off: {error}"))?.to_bytes();
    serde_json::from_slice(&body).map_err(|error| format!("/v1/cluster is not JSON: {error}"))
}
