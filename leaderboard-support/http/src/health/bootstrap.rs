//! Why a new cluster does not begin.

use std::collections::BTreeSet;

use super::view::{ClusterView, name_nodes};

/// A node that waits to be added, while an empty node waits for it as an initial member.
pub(super) fn report_awaited_joiner(
    joiner: &ClusterView,
    views: &[&ClusterView],
) -> Option<String> {
    let node = joiner.node;
    let waiting = views.iter().filter(|it| it.missing_members.contains(&node));
    let waiting = BTreeSet::from_iter(waiting.map(|it| &it.node));
    // A node without `--join` is its own member, and joins because it has met a cluster.
    let was_told = joiner.member(node).is_none();
    (was_told && !waiting.is_empty() && views.iter().all(|it| it.leader.is_none())).then(|| {
        format!(
            "node {node} has --join, but is an initial member in the --peers of {}: if the cluster is \
             new, restart it with the same --peers, and without --join",
            name_nodes(waiting)
        )
    })
}

/// The initial members without which the empty nodes begin no cluster. The `absent` ones run.
pub(super) fn report_missing_members(views: &[&ClusterView], absent: &[u64]) -> Option<String> {
    let waiting = views.iter().filter(|it| !it.missing_members.is_empty());
    let waiting = BTreeSet::from_iter(waiting.map(|it| &it.node));
    if waiting.is_empty() {
        return None;
    }
    let missing = BTreeSet::from_iter(views.iter().flat_map(|it| &it.missing_members));
    let answers = |id: u64| {
        let mut links = views.iter().flat_map(|it| &it.links).filter(|it| it.id == id);
        absent.contains(&id)
            || views.iter().any(|it| it.node == id)
            || links.any(|it| it.connected || it.refusal().is_some())
    };
    let silent = Vec::from_iter(missing.iter().copied().filter(|&&id| !answers(id)));
    let cause = if silent.is_empty() {
        format!(
            "a new cluster waits for {}, until all initial members are connected, are empty, have the \
             same --peers, and no --join",
            name_nodes(missing)
        )
    } else {
        format!("a new cluster needs all initial members, so start {}", name_nodes(silent))
    };
    Some(format!(
        "there is no leader: {cause}. If this cluster has run before, the data is missing at {}: check \
         --data-dir and its mount, delete nothing, and follow docs/recovery.md in the manual. Only if \
         it is new, you may take a node out of --peers",
        name_nodes(waiting)
    ))
}
