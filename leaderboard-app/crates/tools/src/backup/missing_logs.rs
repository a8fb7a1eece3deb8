//! The source of a backup when so many nodes have lost their log files that none can lead.
//!
//! A node whose files were deleted while it ran has a *missing log*. It acknowledges nothing more,
//! but its memory still has the state. This module finds the node with the best such state.
//!
//! A node's *view* is its status report. Its *directory id* identifies its data directory, and so
//! tells it from a replacement with the same node id.
//!
//! **The backup has every acknowledged write, or the command says why it may not.** A doubt is no
//! reason to refuse, because the memory of these nodes may be the last copy.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use leaderboard_app_http::address::NodeAddress;
use tokio::time::timeout;

use crate::client::Client;
use crate::client::view::ClusterView;
use crate::output::print_progress as tell;

/// The time limit of each node, which answers from its memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct BackupSource {
    pub(super) node: u64,
    pub(super) address: NodeAddress,
    /// Why its memory may lack acknowledged writes.
    pub(super) doubt: Option<&'static str>,
}

/// Warns of each endpoint that has a missing log. That matters after a successful backup too: the
/// backup may come from a new, empty cluster, which other nodes have formed after a restart.
pub(super) async fn warn_of_missing_logs(client: &Client) {
    let probe = async |address: &NodeAddress| match timeout(
        STATUS_TIMEOUT,
        client.probe_refusal(address.as_str()),
    )
    .await
    {
        Ok(Some(refusal)) if refusal.code == "log_missing" => Some(address.clone()),
        _ => None,
    };
    for address in join_all(client.endpoints.iter().map(probe)).await.into_iter().flatten() {
        tell(&format!(
            "warning: the node at {address} has lost its log files. Before you stop it, save its \
            memory too: give --stale, and only this node in --endpoints"
        ));
    }
}

/// Asks the endpoints, and the members that they name, for their views, and chooses the source.
/// Returns `None` unless enough nodes with missing logs answer.
pub(super) async fn find_backup_source(client: &Client) -> Option<BackupSource> {
    let view_at = async |address: &NodeAddress| {
        client.fetch_view(address.as_str(), STATUS_TIMEOUT).await.ok().map(|(view, _)| view)
    };
    // The key has the directory id too, because an outdated address may lead to a replaced node
    // with the same node id.
    let mut nodes = BTreeMap::new();
    let identity = |view: &ClusterView| (view.node, view.directory_id.clone());
    let mut members = Vec::new();
    for address in &client.endpoints {
        let Some(view) = view_at(address).await else { continue };
        members.extend(view.members.iter().filter_map(|it| it.http.as_ref()?.parse().ok()));
        nodes.insert(identity(&view), (address.clone(), view));
    }
    members.sort_by_key(NodeAddress::to_string);
    members.dedup_by_key(|address| address.to_string());
    // The members are asked last, so that a node's own address replaces that of a balancer. A
    // balancer may send the request for the backup to any node.
    for address in &members {
        let Some(view) = view_at(address).await else { continue };
        nodes.insert(identity(&view), (address.clone(), view));
    }

    let views = Vec::from_iter(nodes.values().map(|(_, view)| view));
    let source = choose_source(&views)?;
    let (address, _) = nodes.get(&identity(source))?;
    let may_be_balancer = members.iter().all(|member| member.as_str() != address.as_str());
    let doubt = if may_be_balancer {
        Some("that node does not answer at its own address, and a balancer may ask another")
    } else {
        find_doubt(source, &views)
    };
    Some(BackupSource { node: source.node, address: address.clone(), doubt })
}

/// Chooses the node with the most up-to-date missing log, if at least half of that node's voters
/// have missing logs. If that holds in several clusters, it chooses none: either may be meant.
fn choose_source<'a>(views: &[&'a ClusterView]) -> Option<&'a ClusterView> {
    let mut clusters: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for &view in views.iter().filter(|view| last_log_position(view).is_some()) {
        clusters.entry((&view.cluster, &view.cluster_id)).or_default().push(view);
    }
    let mut chosen = clusters.values().filter_map(|nodes| choose_in_cluster(nodes));
    let first = chosen.next()?;
    let is_ambiguous = chosen.next().is_some();
    if is_ambiguous { None } else { Some(first) }
}

/// `nodes` are the nodes of one cluster that have missing logs. Returns the most up-to-date one, if
/// at least half of its voters are among them.
fn choose_in_cluster<'a>(nodes: &[&'a ClusterView]) -> Option<&'a ClusterView> {
    let best = nodes.iter().max_by_key(|view| last_log_position(view))?;
    let voters = voter_ids(best);
    let without_log = voters.iter().filter(|&&id| nodes.iter().any(|it| it.node == id)).count();
    if without_log > 0 && 2 * without_log >= voters.len() { Some(*best) } else { None }
}

/// Why the memory of `source` may lack acknowledged writes, or `None` if it has them all.
///
/// A log that would win an election has every acknowledged write (§5.4.1), and nodes with missing
/// logs acknowledge no more. So a majority of the voters must *confirm* the source, with missing
/// logs that end no later than the source's log.
///
/// Exactly half of the voters are too few. The other half may have gone on committing, in a
/// configuration with one voter more or less that `source` does not know.
fn find_doubt(source: &ClusterView, views: &[&ClusterView]) -> Option<&'static str> {
    let missing = source.missing_log().expect("a source has lost its log");
    if missing.joint {
        return Some("the members were being changed");
    }
    if views.iter().any(|view| view.commit_index > missing.last_index) {
        return Some("another node has committed more");
    }
    let end = (missing.last_term, missing.last_index);
    let confirms = |view: &ClusterView| {
        // Compare directory ids: a replacement has the node id of a voter that may have
        // acknowledged more.
        missing.voter_directories.contains(&view.directory_id)
            // A damaged log has lost entries that it had acknowledged.
            && !view.log.degraded
            && last_log_position(view).is_some_and(|own| own <= end)
    };
    let confirmations = views.iter().filter(|view| confirms(view)).count();
    let has_majority = 2 * confirmations > voter_ids(source).len();
    if has_majority { None } else { Some("no majority of the voters confirms it") }
}

fn voter_ids(view: &ClusterView) -> Vec<u64> {
    view.members.iter().filter(|member| member.is_voter()).map(|member| member.id).collect()
}

/// The term and index at which a missing log ends, if the node's memory has all of it. A node that
/// was still restoring a snapshot has acknowledged more than it can save.
fn last_log_position(view: &ClusterView) -> Option<(u64, u64)> {
    let missing = view.missing_log()?;
    if missing.last_index < view.last_index {
        return None;
    }
    Some((missing.last_term, missing.last_index))
}

#[cfg(test)]
mod tests {
    use leaderboard_app_ops::health::view::MissingView;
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

    /// Whether the backup is in doubt after this change. Nodes 1 and 3 have lost their logs, and that of
    /// node 3 is the longer.
    fn has_doubt(change: impl FnOnce(&mut [ClusterView])) -> bool {
        let mut views = voter_views(&[Some((1, 5)), None, Some((1, 9))]);
        for (at, directory) in ["a", "b", "c"].into_iter().enumerate() {
            views[at].directory_id = directory.to_owned();
            log_of_source(&mut views).voter_directories.push(directory.to_owned());
        }
        change(&mut views);
        let views = Vec::from_iter(&views);
        find_doubt(choose_source(&views).unwrap(), &views).is_some()
    }

    fn log_of_source(views: &mut [ClusterView]) -> &mut MissingView {
        views[2].log.missing.as_mut().unwrap()
    }

    #[test]
    fn backup_source_without_majority_of_intact_named_voters_is_in_doubt() {
        assert!(!has_doubt(|_| {}));
        assert!(has_doubt(|views| views[0].directory_id = "replaced".to_owned()));
        assert!(has_doubt(|views| views[0].log.degraded = true));
        assert!(has_doubt(|views| log_of_source(views).voter_directories.clear()));
        assert!(has_doubt(|views| log_of_source(views).joint = true));
        let fourth = serde_json::from_value(json!({ "id": 4, "kind": "voter" })).unwrap();
        assert!(has_doubt(|views| views[2].members.push(fourth)));
    }

    #[test]
    fn backup_source_behind_commit_index_of_other_node_is_in_doubt() {
        assert!(!has_doubt(|views| views[1].commit_index = 9));
        assert!(has_doubt(|views| views[1].commit_index = 10));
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
