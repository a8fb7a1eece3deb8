//! Members that are gone, and links between members that do not work.

use std::collections::BTreeMap;

use super::disk;
use super::finding::{Cause, Finding};
use super::view::{ClusterView, LinkView, MemberView};
use crate::advice;
use crate::escape::sanitize;

/// The reports of the other nodes on their links to this member, and of its leader on its answers.
pub(super) fn link_faults(
    member: &MemberView,
    views: &[&ClusterView],
    reference: &ClusterView,
) -> Vec<Finding> {
    let id = member.id;
    let (refused, links): (Vec<_>, Vec<(u64, &LinkView)>) = (views.iter())
        .filter(|view| reference.member(view.node).is_some())
        .filter_map(|view| Some((view.node, view.links.iter().find(|link| link.id == id)?)))
        .partition(|(_, link)| link.refusal().is_some());
    let (up, down): (Vec<_>, Vec<_>) = links.into_iter().partition(|(_, link)| link.connected);
    let stalled: Vec<_> = up.iter().copied().filter(|(_, link)| link.stalled).collect();
    let own = views.iter().find(|view| view.node == id);
    let mut found = Vec::new();
    if let Some((_, link)) = down.iter().max_by_key(|(_, link)| link.error.is_some()) {
        let why = link.error.as_ref().map_or_default(|error| format!(" ({error})"));
        let (from, at) = (format_node_list(&down), sanitize(&format!("{}{why}", link.address)));
        found.push(if own.is_none() && up.is_empty() {
            let report = format!(
                "node {id} is down or cut off: {from} cannot reach it at {at}. Start or resume it, \
                 or check the network"
            );
            with_advice_to_remove(report, id, views)
        } else {
            format!(
                "the network fails: {from} cannot reach node {id} at {at}, although it runs. Check \
                 firewalls, routes, DNS and certificates, and whether the address has changed"
            )
        });
    }
    for report in report_refusals(id, &refused) {
        found.push(if own.is_none() { with_advice_to_remove(report, id, views) } else { report });
    }
    let blocked: Vec<_> =
        up.iter().copied().filter(|(_, link)| link.new_connection_error.is_some()).collect();
    if let Some((_, LinkView { address, new_connection_error: Some(why), .. })) = blocked.first() {
        let leads = reference.leader == Some(id);
        let transfer =
            if leads { ". Meanwhile, `leaderboard transfer` lets another node lead" } else { "" };
        found.push(format!(
            "new connections fail: {} can reach node {id} at {} only over old ones. Restart no \
             node, and check firewalls, DNS, certificates and its limit of open files{transfer}",
            format_node_list(&blocked),
            sanitize(&format!("{address} ({why})"))
        ));
    }
    if !stalled.is_empty() {
        found.push(format!(
            "entries of {} do not reach node {id} in time, although small messages do: the link is \
             lossy or slow, a node lacks processor time, or the network loses large packets. Check \
             packet loss, delay, the machines' load, and the MTU",
            format_node_list(&stalled)
        ));
    }
    let is_refused_by_leader = |it: &LinkView| it.id == reference.node && it.refusal().is_some();
    let has_told_why =
        own.is_some_and(|view| view.stall.is_some() || view.links.iter().any(is_refused_by_leader));
    if found.is_empty() && !has_told_why && reference.is_leader() && !member.healthy {
        let why = match own.is_some_and(|view| disk::is_stuck(view)) {
            true => "because it waits for its disk: check that disk",
            false => "or still loads its state: see its log, and check its processor and links",
        };
        let text = format!("node {id} does not answer its leader, {why}");
        return vec![Cause::FollowerSilent.to_finding(text)];
    }
    found.into_iter().map(|text| Cause::LinkFails.to_finding(text)).collect()
}

/// Adds the way out for a member that does not come back. Only a leader can change the members.
fn with_advice_to_remove(report: String, id: u64, views: &[&ClusterView]) -> String {
    if views.iter().all(|view| view.leader.is_none()) {
        return report;
    }
    format!("{report}; if node {id} is gone for good, run `{}`", advice::remove_member(id))
}

/// The member at whose address the leader finds this other node, and which does not answer elsewhere.
pub(super) fn member_displaced_by<'a>(
    node: u64,
    views: &[&'a ClusterView],
) -> Option<&'a MemberView> {
    let leader = views.iter().find(|view| view.is_leader())?;
    let words = format!("the address is that of n{node},");
    let link = leader
        .links
        .iter()
        .find(|link| link.refusal().is_some_and(|why| why.starts_with(&words)))?;
    leader.member(link.id).filter(|member| views.iter().all(|view| view.node != member.id))
}

/// The handshakes with this member that fail, once for each address and reason. The network works there.
fn report_refusals(id: u64, links: &[(u64, &LinkView)]) -> Vec<String> {
    let mut by_reason = BTreeMap::<_, Vec<_>>::new();
    for &(node, link) in links {
        let why = link.refusal().unwrap_or_default();
        by_reason.entry(format!("{}: {why}", link.address)).or_default().push((node, link));
    }
    let report = |(at, links): (&String, &Vec<_>)| {
        let (from, at) = (format_node_list(links), sanitize(at));
        format!("a handshake is refused, from {from} to node {id} at {at}")
    };
    by_reason.iter().map(report).collect()
}

/// The nodes that have these links, as in "nodes 1, 2".
fn format_node_list(links: &[(u64, &LinkView)]) -> String {
    let mut ids: Vec<u64> = links.iter().map(|(node, _)| *node).collect();
    ids.sort_unstable();
    let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
    format!("node{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}
