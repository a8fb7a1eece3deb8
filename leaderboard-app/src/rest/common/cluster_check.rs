//! The check of `Raft-Cluster`, by which a balancer keeps requests from nodes of other clusters.
//!
//! A write or a linearizable read is served only for a caller that is sure of this node's cluster.

use http::Method;
use leaderboard_app_http::body::Request;
use leaderboard_app_http::headers::{
    CONSISTENCY, RAFT_CLUSTER, UNCONFIRMED_SUFFIX, UNKNOWN_CLUSTER,
};
use leaderboard_app_http::routes;

use super::api::Api;
use super::problem::{Code, Problem};

/// Refuses a request that names a cluster, unless it is this node's.
pub(crate) fn check_cluster_header(
    api: &Api,
    request: &Request,
    path: &routes::Path,
) -> Result<(), Problem> {
    let Some(meant) = request.headers().get(RAFT_CLUSTER) else { return Ok(()) };
    // Operators need these most while there is no leader.
    let is_about_node = || {
        let about = [&routes::CLUSTER, &routes::CLUSTER_EVENTS, &routes::METRICS];
        path.scopes(request.method()).is_none()
            || about.iter().any(|route| route.pattern == path.pattern)
    };
    let presumed = meant.as_bytes().strip_suffix(UNCONFIRMED_SUFFIX);
    match api.cluster_id() {
        Some(own) if own == meant => Ok(()),
        Some(own)
            if presumed == Some(own.as_bytes())
                && (is_about_node() || is_stale_or_session_read(request)) =>
        {
            Ok(())
        }
        Some(_) => {
            let detail = "This node belongs to another cluster than the one in Raft-Cluster.";
            Err(Problem::retryable(Code::WrongCluster, detail))
        }
        None if is_about_node() => Ok(()),
        None if meant == UNKNOWN_CLUSTER && is_stale_or_session_read(request) => Ok(()),
        None => {
            let detail = "This node needs a leader to learn which cluster it belongs to; \
                check that a majority of the nodes is running, or all of them if the cluster is new.";
            Err(Problem::retryable(Code::NoLeader, detail))
        }
    }
}

/// Whether the request is a read that needs no leader.
fn is_stale_or_session_read(request: &Request) -> bool {
    let parameters = request.uri().query().into_iter().flat_map(|query| query.split('&'));
    let in_query = parameters.filter_map(|parameter| parameter.strip_prefix("consistency="));
    let in_header = request.headers().get(CONSISTENCY).and_then(|level| level.to_str().ok());
    let mut levels = in_query.chain(in_header).peekable();
    [Method::GET, Method::HEAD].contains(request.method())
        && levels.peek().is_some()
        && levels.all(|level| matches!(level, "stale" | "session"))
}
