//! Which cluster the balancer serves.
//!
//! Addresses are reused, so a node of another cluster may answer at one, with the same name and
//! number. Every request therefore names the id of the cluster, and a node with another id refuses
//! it.

use http::{HeaderMap, HeaderValue};
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::headers::{RAFT_ADDRESS, RAFT_CLUSTER};

/// Why a node is not used.
pub(crate) const FOREIGN: &str = "it belongs to another cluster";

/// Why writes and linearizable reads are refused while no cluster is confirmed.
pub(crate) const UNCONFIRMED: &str = "too few of the balancer's nodes answer for one cluster; \
    start them, or take outdated addresses out of --nodes";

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
    /// The id of its cluster, and the address that it advertises.
    Id(HeaderValue, Option<NodeAddress>),
}

impl ClusterClaim {
    /// The claim in the answer to a probe, or in a refusal with status 421.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Self {
        // A copy, which does not hold on to the buffer of the connection.
        let id = headers.get(RAFT_CLUSTER).map(|id| HeaderValue::from_bytes(id.as_bytes()));
        let address = headers.get(RAFT_ADDRESS).and_then(|it| it.to_str().ok()?.parse().ok());
        id.and_then(Result::ok).map_or(Self::Nothing, |id| Self::Id(id, address))
    }

    /// Whether the node advertises this address, if it advertises any.
    pub(crate) fn advertises(&self, address: &NodeAddress) -> Option<bool> {
        let Self::Id(_, Some(own)) = self else { return None };
        Some(own == address)
    }

    pub(crate) const fn id(&self) -> Option<&HeaderValue> {
        match self {
            Self::Id(id, _) => Some(id),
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
/// Only a majority of all nodes replaces a confirmed choice: so the balancer follows a cluster that
/// was restored at the same addresses. The first choice needs only more claims than any other id
/// has, once all nodes have been asked: the last node of a cluster still serves stale reads.
pub(crate) fn choose_cluster(claims: &[ClusterClaim], is_first: bool) -> Option<ServedCluster> {
    let ids = || claims.iter().filter_map(ClusterClaim::id);
    let votes = |id: &HeaderValue| ids().filter(|other| *other == id).count();
    let best = ids().max_by_key(|id| votes(id))?;
    let has_majority = 2 * votes(best) > claims.len();
    let is_ahead = ids().all(|other| other == best || votes(other) < votes(best));
    (has_majority || is_first && is_ahead && !claims.contains(&ClusterClaim::Pending))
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
    fn chosen_cluster_id(nodes: &str, is_first: bool) -> String {
        let claim = |node| match node {
            b'?' => ClusterClaim::Pending,
            b'-' => ClusterClaim::Nothing,
            id => ClusterClaim::Id(HeaderValue::from_bytes(&[id]).unwrap(), None),
        };
        let claims: Vec<_> = nodes.bytes().map(claim).collect();
        let shown = |it: ServedCluster| display_id(&it.id) + if it.is_confirmed { "" } else { "?" };
        choose_cluster(&claims, is_first).map(shown).unwrap_or_default()
    }

    #[test]
    fn initial_cluster_id_needs_majority_or_plurality() {
        for (nodes, id) in [("baa", "a"), ("a?a", "a"), ("a-", "a"), ("-a-", "a?"), ("baa--", "a?")]
        {
            assert_eq!(chosen_cluster_id(nodes, true), id, "{nodes}");
        }
        for nodes in ["a??", "ab-", "abc", "---", "aab?-"] {
            assert_eq!(chosen_cluster_id(nodes, true), "", "{nodes}");
        }
    }

    #[test]
    fn switching_cluster_id_needs_majority_of_all_nodes() {
        for (nodes, id) in [("b--", ""), ("b-", ""), ("bb---", ""), ("bb-", "b"), ("b", "b")] {
            assert_eq!(chosen_cluster_id(nodes, false), id, "{nodes}");
        }
    }
}
