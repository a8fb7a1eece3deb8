//! What an upgrade has left to do: members that hold the version of commands back, and mixed programs.

use super::view::ClusterView;
use crate::escape::sanitize;

/// The members that hold the version of commands back, or that it has left behind.
pub(super) fn report_command_version(views: &[&ClusterView]) -> Option<String> {
    views.iter().find_map(|view| match view.command_version < view.command_version_max {
        true => report_holders(view),
        false => report_left_behind(view),
    })
}

fn report_holders(view: &ClusterView) -> Option<String> {
    view.leader?; // Otherwise these steps would not raise the version.
    let outdated = view.outdated_members.iter().map(|&node| {
        match view.links.iter().any(|link| link.id == node && link.connected) {
            true => format!("upgrade node {node}"),
            false => format!("upgrade or remove node {node}, which is unreachable"),
        }
    });
    let held = (!view.held_members.is_empty()).then(|| {
        let nodes = Vec::from_iter(view.held_members.iter().map(|node| format!("node {node}")));
        format!("restart {} without --version-max", nodes.join(", "))
    });
    let steps = Vec::from_iter(outdated.chain(held));
    (!steps.is_empty()).then(|| {
        format!(
            "the cluster writes commands of version {}, and lacks what later ones can do, until \
             you {}",
            view.command_version,
            steps.join(", and ")
        )
    })
}

fn report_left_behind(view: &ClusterView) -> Option<String> {
    let version = view.command_version;
    if let Some(node) = view.outdated_members.first() {
        return Some(format!(
            "node {node} last ran a program that does not know commands of version {version}: \
             upgrade or remove it"
        ));
    }
    let node = view.held_members.first()?;
    Some(format!(
        "the --version-max of node {node} keeps no way back open: the cluster writes commands of \
         version {version} already"
    ))
}

/// Nodes that run different programs, as during an upgrade.
pub(super) fn report_version_skew(views: &[&ClusterView]) -> Option<String> {
    let first = views.first()?;
    let other = views.iter().find(|view| view.build != first.build)?;
    let [one, other] = [first, other].map(|view| match &view.build {
        Some(build) => sanitize(&format!("node {} runs {build}", view.node)),
        None => format!("node {} runs an older program", view.node),
    });
    Some(format!("the versions are mixed: {one}, and {other}. Finish the upgrade"))
}
