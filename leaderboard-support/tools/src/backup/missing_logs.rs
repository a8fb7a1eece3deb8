//! The source of a backup when so many nodes have lost their log files that none can lead.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::headers::RAFT_DIRECTORIES;

use crate::client::Client;
use crate::client::view::ClusterView;
use crate::output::print_progress;

/// The time limit of each node, which answers from its memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// A node whose memory has every acknowledged write, and its address. `None` unless enough nodes
/// without their logs answer.
pub(super) async fn find_backup_source(client: &Client) -> Option<(u64, NodeAddress)> {
    let view_at = async |address: &NodeAddress| {
        client.fetch_view(address.as_str(), STATUS_TIMEOUT).await.ok().map(|(view, _)| view)
    };
    // By directory too, because an outdated address may lead to a replaced node with the same id.
    let mut nodes = BTreeMap::new();
    let identity = |view: &ClusterView| (view.node, view.incarnation.clone());
    let mut members = Vec::new();
    for address in &client.endpoints {
        let Some(view) = view_at(address).await else { continue };
        members.extend(view.members.iter().filter_map(|it| it.http.as_ref()?.parse().ok()));
        nodes.insert(identity(&view), (address.clone(), view));
    }
    members.sort_by_key(NodeAddress::to_string);
    members.dedup_by_key(|address| address.to_string());
    // Last, so that a node's own address replaces that of a balancer, which may ask any node.
    for address in members {
        let Some(view) = view_at(&address).await else { continue };
        nodes.insert(identity(&view), (address, view));
    }
    let views = Vec::from_iter(nodes.values().map(|(_, view)| view));
    let source = choose_source(&views)?;
    let (address, _) = nodes.get(&identity(source))?;
    if source.bootstrapping {
        return Some((source.node, address.clone())); // Its log does not name all voters' directories yet.
    }
    let Some(directories) = fetch_directories(client, address).await else {
        print_progress(&format!(
            "node {} has lost its log files, and sends no backup now: keep it running, and try again",
            source.node
        ));
        return None;
    };
    let confirmed = choose_source(&without_replaced(views, &directories))?;
    (identity(confirmed) == identity(source)).then(|| (source.node, address.clone()))
}

/// The ids of the members' directories, which only the head of this node's backup has.
async fn fetch_directories(client: &Client, address: &NodeAddress) -> Option<String> {
    let path = "/v1/backup?consistency=stale";
    let head = client.send(address.as_str(), path, Request::builder(), Bytes::new());
    let head = tokio::time::timeout(client.timeout, head).await.ok()?.ok()?;
    let ids = head.headers().get(RAFT_DIRECTORIES).and_then(|it| it.to_str().ok());
    head.status().is_success().then(|| ids.unwrap_or_default().to_owned())
}

/// A replaced node must not count as the voter with its id: that one may have acknowledged more.
fn without_replaced<'a>(
    mut views: Vec<&'a ClusterView>,
    directories: &str,
) -> Vec<&'a ClusterView> {
    // A log of an early release names no directories, and its node tells at most its own.
    if directories.contains(',') {
        views.retain(|view| directories.split(',').any(|id| id == view.incarnation));
    }
    views
}

/// Every acknowledged write is in the logs of a majority. If half of the voters have lost their
/// files, one of them is in each majority, and so the most up-to-date of their logs has all those
/// writes (§5.4.1). `None` also if that holds for several clusters, because either may be meant.
fn choose_source<'a>(views: &[&'a ClusterView]) -> Option<&'a ClusterView> {
    let mut clusters: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for &view in views.iter().filter(|view| last_log_position(view).is_some()) {
        clusters.entry((&view.cluster, &view.cluster_id)).or_default().push(view);
    }
    let mut chosen = clusters.values().filter_map(|lost| {
        let best = lost.iter().max_by_key(|view| last_log_position(view))?;
        let voters = best.members.iter().filter(|member| member.is_voter());
        let count =
            voters.clone().filter(|voter| lost.iter().any(|it| it.node == voter.id)).count();
        (count > 0 && 2 * count >= voters.count()).then_some(*best)
    });
    chosen.next().filter(|_| chosen.next().is_none())
}

/// The term and index at which a missing log ends, if the node's memory has all of it. A node that
/// was still restoring a snapshot has acknowledged more than it can save.
fn last_log_position(view: &ClusterView) -> Option<(u64, u64)> {
    let missing = view.missing_log().filter(|it| it.last_index >= view.last_index)?;
    Some((missing.last_term, missing.last_index))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Three voters, whose missing logs end at these terms and indexes.
    fn voter_views(ends: &[Option<(u64, u64)>]) -> Vec<ClusterView> {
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
        (1..).zip(ends).map(view).collect()
    }

    fn chosen_backup_source(views: &[ClusterView]) -> Option<u64> {
        choose_source(&views.iter().collect::<Vec<_>>()).map(|view| view.node)
    }

    fn backup_source_for_log_ends(ends: &[Option<(u64, u64)>]) -> Option<u64> {
        chosen_backup_source(&voter_views(ends))
    }

    #[test]
    fn backup_source_ignores_node_of_other_cluster() {
        let mut views = voter_views(&[Some((1, 9)), Some((5, 50)), Some((1, 8))]);
        for (view, id) in views.iter_mut().zip(["a", "b", "a"]) {
            view.cluster_id = Some(id.to_owned());
        }
        assert_eq!(chosen_backup_source(&views[..2]), None);
        assert_eq!(chosen_backup_source(&views), Some(1));
        views[1].members.retain(|member| member.id == 2);
        assert_eq!(chosen_backup_source(&views), None, "either cluster may be meant");
    }

    #[test]
    fn backup_source_does_not_count_replaced_node_as_voter() {
        let mut views = voter_views(&[Some((1, 5)), None, Some((1, 9))]);
        for (view, directory) in views.iter_mut().zip(["a", "b", "c"]) {
            view.incarnation = directory.to_owned();
        }
        for (directories, source) in
            [("a,b,c", Some(3)), ("b,c,d", None), ("c", Some(3)), ("", Some(3))]
        {
            let members = without_replaced(views.iter().collect(), directories);
            assert_eq!(choose_source(&members).map(|view| view.node), source, "{directories}");
        }
    }

    #[test]
    fn backup_source_ignores_node_with_aborted_restore() {
        let mut views = voter_views(&[Some((1, 9)), Some((1, 3)), Some((1, 20))]);
        views[1].last_index = 20;
        assert_eq!(chosen_backup_source(&views[..2]), None);
        assert_eq!(chosen_backup_source(&views), Some(3));
    }

    #[test]
    fn backup_source_is_most_up_to_date_log() {
        assert_eq!(
            backup_source_for_log_ends(&[Some((1, 9)), Some((2, 7)), Some((2, 6))]),
            Some(2)
        );
        assert_eq!(backup_source_for_log_ends(&[Some((1, 9)), None, Some((1, 10))]), Some(3));
    }

    #[test]
    fn backup_source_needs_half_of_voters() {
        assert_eq!(backup_source_for_log_ends(&[Some((1, 9))]), None);
        assert_eq!(backup_source_for_log_ends(&[Some((1, 9)), None, None]), None);
        assert_eq!(backup_source_for_log_ends(&[None, None, None]), None);
    }
}
