//! Which cluster the balancer serves.
//!
//! Addresses are reused, so a node of another cluster may answer at one, with the same name and
//! number. Every request therefore names the id of the cluster, and a node with another id refuses
//! it. The balancer never leaves a cluster that it has confirmed: one that has taken its place may be
//! empty, and the scores that it acknowledged would be lost when the right one returns.
//!
//! A silent address counts towards the confirmation if the cluster lists it as a member's HTTP
//! address, in the same spelling.

use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::headers::RAFT_CLUSTER;

/// Why a node is not used.
pub(crate) const FOREIGN: &str = "it belongs to another cluster";

/// Why writes and linearizable reads are refused while no cluster is confirmed.
pub(crate) const UNCONFIRMED: &str = "too few of the balancer's nodes answer for one cluster; \
    start them, or take outdated addresses out of --nodes";

/// Why no request is served while other clusters have taken the place of the confirmed one.
pub(crate) const REPLACED: &str = "the balancer's nodes belong to another cluster now. If you have \
    restored the cluster, restart the balancer; otherwise give the nodes their data directories back";

/// The cluster id that such writes name. No node has it.
pub(crate) const NO_CLUSTER: HeaderValue = HeaderValue::from_static("unconfirmed");

/// The cluster id that a node has last reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum ClusterClaim {
    /// It has not been asked yet.
    #[default]
    Pending,
    /// It does not answer, or has no id.
    Nothing,
    /// The id of its cluster.
    Id(HeaderValue),
}

impl ClusterClaim {
    /// The claim in the answer to a probe, or in a refusal with status 421.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Self {
        // A copy, which does not hold on to the buffer of the connection.
        let id = headers.get(RAFT_CLUSTER).map(|id| HeaderValue::from_bytes(id.as_bytes()));
        id.and_then(Result::ok).map_or(Self::Nothing, Self::Id)
    }

    pub(crate) const fn id(&self) -> Option<&HeaderValue> {
        match self {
            Self::Id(id) => Some(id),
            Self::Pending | Self::Nothing => None,
        }
    }
}

/// The cluster that the balancer serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServedCluster {
    pub(crate) id: HeaderValue,
    /// Whether at least half of the nodes have belonged to it. Until then it gets no writes and no
    /// linearizable reads: it may be a stranger that answers while the balancer's own nodes are down.
    pub(crate) is_confirmed: bool,
}

/// The cluster that the claims of all nodes elect, if any.
///
/// It needs only more claims than any other id has, once all nodes have been asked: the last node of
/// a cluster still serves stale reads.
pub(crate) fn choose_cluster(claims: &[ClusterClaim]) -> Option<ServedCluster> {
    let ids = || claims.iter().filter_map(ClusterClaim::id);
    let votes = |id: &HeaderValue| ids().filter(|other| *other == id).count();
    let best = ids().max_by_key(|id| votes(id))?;
    let has_majority = 2 * votes(best) > claims.len();
    let is_ahead = ids().all(|other| other == best || votes(other) < votes(best));
    (has_majority || is_ahead && !claims.contains(&ClusterClaim::Pending))
        .then(|| ServedCluster { id: best.clone(), is_confirmed: 2 * votes(best) >= claims.len() })
}

/// An id for logs and status.
pub(crate) fn display_id(id: &HeaderValue) -> String {
    String::from_utf8_lossy(id.as_bytes()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for each node with an id, `-` for one without, `?` for one that was not asked. The
    /// result ends with `?` if it is not confirmed.
    fn chosen_cluster_id(nodes: &str) -> String {
        let claim = |node| match node {
            b'?' => ClusterClaim::Pending,
            b'-' => ClusterClaim::Nothing,
            id => ClusterClaim::Id(HeaderValue::from_bytes(&[id]).unwrap()),
        };
        let claims: Vec<_> = nodes.bytes().map(claim).collect();
        let shown = |it: ServedCluster| display_id(&it.id) + if it.is_confirmed { "" } else { "?" };
        choose_cluster(&claims).map_or_default(shown)
    }

    #[test]
    fn cluster_id_needs_majority_or_plurality() {
        for (nodes, id) in [("baa", "a"), ("a?a", "a"), ("a-", "a"), ("-a-", "a?"), ("baa--", "a?")]
        {
            assert_eq!(chosen_cluster_id(nodes), id, "{nodes}");
        }
        for nodes in ["a??", "ab-", "abc", "---", "aab?-"] {
            assert_eq!(chosen_cluster_id(nodes), "", "{nodes}");
        }
    }
}
