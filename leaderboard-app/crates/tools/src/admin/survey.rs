//! The views of all members, also if the user has named only some nodes, or a balancer.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
pub(crate) use leaderboard_app_ops::health::view::most_authoritative_view;
use leaderboard_app_ops::health::{
    CredentialTrouble, Finding, report_outdated_nodes, report_replaced_cluster,
    report_unconfirmed_balancer,
};
use serde_json::Value;

use crate::client::Client;
use crate::client::view::{ClusterView, MemberView};
use crate::output::escape::sanitize;

/// The time limit for a member that the user has not named: a firewall may be in the way.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(1);

/// The members that have no view among these.
pub(crate) fn members_without_view(views: &[ClusterView]) -> Vec<&MemberView> {
    let members = most_authoritative_view(views).into_iter().flat_map(|view| &view.members);
    members.filter(|member| views.iter().all(|view| view.node != member.id)).collect()
}

/// These views, one for each node, and those of the other members that can be had: from a balancer
/// among the endpoints that `answered`, or else from the member, unless its address is `silent`.
/// Also returns the error at each address of a member that was asked in vain.
pub(crate) async fn collect_views(
    client: &Client,
    given: impl IntoIterator<Item = ClusterView>,
    answered: &[&str],
    silent: &[&str],
) -> (Vec<ClusterView>, BTreeMap<String, String>) {
    let mut views: Vec<ClusterView> = Vec::new();
    for view in given {
        if views.iter().all(|it| (it.node, &it.directory_id) != (view.node, &view.directory_id)) {
            views.push(view);
        }
    }
    if !members_without_view(&views).is_empty() {
        let overviews = join_all(answered.iter().map(|at| fetch_balancer_views(client, at))).await;
        add_member_views(&mut views, overviews.into_iter().flatten());
    }
    let addresses =
        members_without_view(&views).into_iter().filter_map(|member| member.http.as_deref());
    let addresses = addresses
        .filter(|address| !silent.contains(address))
        .filter(|address| may_get_key(address, answered));
    let limit = client.timeout.min(MEMBER_TIMEOUT);
    let ask = async |address: String| {
        client.fetch_view(&address, limit).await.map_err(|why| (address, why))
    };
    let answers = join_all(addresses.map(|address| ask(address.to_owned()))).await;
    let errors = answers.iter().filter_map(|answer| answer.as_ref().err().cloned()).collect();
    add_member_views(&mut views, answers.into_iter().flatten().map(|(view, _)| view));
    (views, errors)
}

/// A user who has `chosen` only addresses with TLS must not have the API key sent in plaintext.
pub(super) fn may_get_key(address: &str, chosen: &[&str]) -> bool {
    let is_tls = |address: &&str| address.starts_with("https://");
    is_tls(&address) || chosen.is_empty() || !chosen.iter().all(is_tls)
}

/// The views that a balancer has of its nodes; none if a node answers at this address.
async fn fetch_balancer_views(client: &Client, at: &str) -> Vec<ClusterView> {
    let said =
        client.request_json(at, &Method::GET, "/lb/cluster", None, None, client.timeout).await;
    let said = said.unwrap_or_default();
    let nodes = said["nodes"].as_array().into_iter().flatten();
    nodes.filter_map(|node| serde_json::from_value(node["cluster"].clone()).ok()).collect()
}

/// The findings about the balancer at this address itself; none if a node answers there. That it
/// refuses writes counts only if it is the only endpoint.
pub(crate) async fn check_balancer(
    client: &Client,
    at: &str,
    is_only: bool,
    views: &[ClusterView],
) -> Vec<Finding> {
    let said =
        client.request_json(at, &Method::GET, "/lb/cluster", None, None, client.timeout).await;
    let said = said.unwrap_or_default();
    let balancer = &said["balancer"];
    let is_unconfirmed =
        balancer["cluster_id"].is_string() && balancer["cluster_confirmed"] == false;
    let mut found = Vec::from_iter((is_only && is_unconfirmed).then(report_unconfirmed_balancer));
    let troubles: Vec<CredentialTrouble> =
        serde_json::from_value(balancer["credential_troubles"].clone()).unwrap_or_default();
    let name = format!("the balancer at {at}");
    found.extend((balancer["cluster_replaced"] == true).then(|| report_replaced_cluster(&name)));
    found.extend(troubles.iter().map(|it| it.to_finding(&name)));
    let outdated = balancer["outdated_nodes"].as_array().into_iter().flatten();
    let outdated = Vec::from_iter(outdated.filter_map(Value::as_str).map(sanitize));
    found.extend(report_outdated_nodes(&name, &outdated));
    let nodes = said["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    found.extend(nodes.iter().filter_map(|node| report_missed_node(at, node, views)));
    found.extend(report_refused_key(at, nodes));
    found
}

/// A node that the balancer does not use. A member that is down for all has a finding of its own.
fn report_missed_node(balancer: &str, node: &Value, views: &[ClusterView]) -> Option<Finding> {
    let address = node["address"].as_str()?;
    let members = &most_authoritative_view(views)?.members;
    let member = members.iter().find(|it| it.http.as_deref() == Some(address));
    let is_down = |it: &MemberView| !it.healthy && views.iter().all(|view| view.node != it.id);
    if node["healthy"] != false || member.is_some_and(is_down) {
        return None;
    }
    let name = member.map_or_else(|| "a node".to_owned(), |it| format!("node {}", it.id));
    let text = match node["error"].as_str() {
        Some(error) => format!(
            "the balancer at {balancer} cannot reach {name} at {address} ({error}): check that \
             node, the network between them, and the balancer's --nodes"
        ),
        None => format!(
            "the balancer at {balancer} does not use {name} at {address}, although it answers: \
             if that lasts, read the reason in the balancer's log"
        ),
    };
    Some(Finding::note(sanitize(&text)))
}

fn report_refused_key(balancer: &str, nodes: &[Value]) -> Option<Finding> {
    let refusing = nodes.iter().filter(|node| node["key_refused"] == true);
    let addresses = Vec::from_iter(refusing.filter_map(|node| node["address"].as_str())).join(", ");
    (!addresses.is_empty()).then(|| {
        Finding::note(sanitize(&format!(
            "the --nodes-key of the balancer at {balancer} is refused at {addresses}: give it a \
             key with the scope `read` from the nodes' --api-keys"
        )))
    })
}

/// Adds the views of unseen members. Seen from here, an address may belong to another cluster.
fn add_member_views(views: &mut Vec<ClusterView>, found: impl Iterator<Item = ClusterView>) {
    for view in found {
        let is_ours = most_authoritative_view(&*views)
            .is_some_and(|it| it.cluster == view.cluster && !it.cluster_id_differs(&view));
        if is_ours && members_without_view(views).iter().any(|member| member.id == view.node) {
            views.push(view);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn refused_key_has_one_note_with_refusing_nodes() {
        let refusing = |address| json!({ "address": address, "key_refused": true });
        let nodes = [json!({ "address": "a:1" }), refusing("a:2"), refusing("a:3")];
        assert!(report_refused_key("b:1", &nodes[..1]).is_none());
        assert!(report_refused_key("b:1", &nodes).unwrap().text.contains("refused at a:2, a:3:"));
    }

    #[test]
    fn node_is_missed_only_if_it_runs_and_balancer_does_not_use_it() {
        for (runs, is_used, error, is_missed) in [
            (true, false, Some("timeout"), true),
            (true, false, None, true),
            (true, true, Some("timeout"), false),
            (false, false, Some("timeout"), false),
        ] {
            let http = Some("a:1".to_owned());
            let members = vec![MemberView { id: 2, http, healthy: runs, ..MemberView::default() }];
            let node = json!({ "address": "a:1", "healthy": is_used, "error": error });
            let view = ClusterView { members, ..ClusterView::default() };
            assert_eq!(report_missed_node("b:1", &node, &[view]).is_some(), is_missed, "{node}");
        }
    }
}
