//! The source of a backup when so many nodes have lost their log files that none can lead.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::commands::client::Client;
use crate::commands::view::ClusterView;
use crate::edge::address::NodeAddress;

/// The time limit of each node, which answers from its memory.
const PATIENCE: Duration = Duration::from_secs(2);

/// A node whose memory has every acknowledged write, and its address. `None` unless enough nodes
/// without their logs answer.
pub(super) async fn last_copy(client: &Client) -> Option<(u64, NodeAddress)> {
    let view_at = async |address: &NodeAddress| {
        client.describe(address.as_str(), PATIENCE).await.ok().map(|(view, _)| view)
    };
    let mut nodes = BTreeMap::new();
    let mut members = Vec::new();
    for address in &client.endpoints {
        let Some(view) = view_at(address).await else { continue };
        members.extend(view.members.iter().filter_map(|it| it.http.as_ref()?.parse().ok()));
        nodes.insert(view.node, (address.clone(), view));
    }
    members.sort_by_key(NodeAddress::to_string);
    members.dedup_by_key(|address| address.to_string());
    // Last, so that a node's own address replaces that of a balancer, which may ask any node.
    for address in members {
        let Some(view) = view_at(&address).await else { continue };
        nodes.insert(view.node, (address, view));
    }
    let node = choose(&nodes.values().map(|(_, view)| view).collect::<Vec<_>>())?;
    nodes.remove(&node).map(|(address, _)| (node, address))
}

/// Every acknowledged write is in the logs of a majority. If half of the voters have lost their
/// files, one of them is in each majority, and so the most up-to-date of their logs has all those
/// writes (§5.4.1).
fn choose(views: &[&ClusterView]) -> Option<u64> {
    let end = |view: &ClusterView| view.missing_log().map(|it| (it.last_term, it.last_index));
    let best = views.iter().max_by_key(|view| end(view))?;
    let voters = best.members.iter().filter(|member| member.votes());
    let has_lost = |id| {
        views.iter().any(|it| it.node == id && it.cluster == best.cluster && end(it).is_some())
    };
    let lost = voters.clone().filter(|voter| has_lost(voter.id)).count();
    (lost > 0 && 2 * lost >= voters.count()).then_some(best.node)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The choice among three voters, whose missing logs end at these terms and indexes.
    fn chosen(ends: &[Option<(u64, u64)>]) -> Option<u64> {
        let view = |(node, end): (u64, &Option<(u64, u64)>)| {
            let members = [1, 2, 3].map(|id| json!({ "id": id, "kind": "voter", "healthy": true }));
            let missing = end
                .map(|(term, index)| json!({ "file": "", "last_term": term, "last_index": index }));
            let view = json!({
                "cluster": "c", "node": node, "role": "follower", "term": 3, "members": members,
                "last_index": 0, "commit_index": 0, "applied_index": 0, "snapshot_index": 0,
                "digest": "", "log": { "space": "ample", "missing": missing },
            });
            serde_json::from_value(view).unwrap()
        };
        let views: Vec<ClusterView> = (1..).zip(ends).map(view).collect();
        choose(&views.iter().collect::<Vec<_>>())
    }

    #[test]
    fn choice_among_half_of_the_voters_is_the_most_up_to_date_log() {
        assert_eq!(chosen(&[Some((1, 9)), Some((2, 7)), Some((2, 6))]), Some(2));
        assert_eq!(chosen(&[Some((1, 9)), None, Some((1, 10))]), Some(3));
    }

    #[test]
    fn choice_among_fewer_is_refused() {
        assert_eq!(chosen(&[Some((1, 9))]), None);
        assert_eq!(chosen(&[Some((1, 9)), None, None]), None);
        assert_eq!(chosen(&[None, None, None]), None);
    }
}
