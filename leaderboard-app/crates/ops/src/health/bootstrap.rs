//! Why a new cluster does not begin.

use std::collections::BTreeSet;

use super::view::{ClusterView, name_nodes};

/// A node that waits to be added, while no cluster has begun that could add it.
pub(super) fn report_early_joiner(joiner: &ClusterView, views: &[&ClusterView]) -> Option<String> {
    if views.iter().any(|it| it.leader.is_some()) {
        return None;
    }
    let node = joiner.node;
    let waiting = views.iter().filter(|it| !it.missing_members.is_empty());
    let (with, without): (Vec<&ClusterView>, Vec<&ClusterView>) =
        waiting.copied().partition(|it| it.member(node).is_some());
    let names = |views: &[&ClusterView]| name_nodes(views.iter().map(|it| &it.node));
    // `--join` takes a node off its own list.
    match joiner.member(node) {
        None if !with.is_empty() => Some(format!(
            "node {node} has --join, but is an initial member in the --peers of {}: if the cluster is \
             new, restart it with the same --peers, and without --join",
            names(&with)
        )),
        Some(_) if !without.is_empty() => Some(format!(
            "the lists of peers differ: node {node} is not in the --peers of {}. If the cluster is new, \
             give all initial members the same list",
            names(&without)
        )),
        // The peer that refuses it is not among the views.
        Some(_) if !with.is_empty() && joiner.joining.as_deref() != Some("replacement") => {
            Some(format!(
                "node {node} is an initial member in the --peers of {}, but another peer refuses it. If the \
                 cluster is new, give all initial members the same list",
                names(&with)
            ))
        }
        _ => None,
    }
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
