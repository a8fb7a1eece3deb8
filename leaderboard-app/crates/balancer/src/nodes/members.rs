//! The members of the cluster, which may change: nodes that join are used, and nodes that leave are
//! not, without a restart. `--nodes` names those to begin with.
//!
//! *What is trusted:* a new address is used if more than half of the nodes that answer name it, it
//! is on the machine to which they are connected for Raft, and the node there has the right number.
//! Only then does it get requests, and with them API keys.

mod next_start;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;

use http::{HeaderValue, StatusCode};
use leaderboard_app_http::address::NodeAddress;
use leaderboard_app_http::connector::Connector;
use leaderboard_app_ops::health::view::{ClusterView, MemberView};
use raft_env::resolver::Resolver;
use serde_json::Value;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};

use self::next_start::NextStart;
use crate::config::BalancerConfig;
use crate::nodes::Nodes;
use crate::nodes::cluster::{ServedCluster, UNCONFIRMED};
use crate::nodes::monitor;
use crate::nodes::node::Node;
use crate::nodes::probe::Prober;
use crate::nodes::view::{ViewError, fetch_cluster_view};

/// Maximum number of nodes in use. No cluster has that many members.
const NODES_MAX: usize = 64;

/// Follows the members, and probes all nodes in use.
pub(crate) struct MemberDiscovery {
    pub(crate) nodes: Arc<Nodes>,
    pub(crate) prober: Prober,
    pub(crate) connector: Connector,
    pub(crate) config: BalancerConfig,
    /// The balancer's own address, which is never one of a node.
    pub(crate) own: SocketAddr,
}

impl MemberDiscovery {
    /// Runs for ever; dropping it stops the probes.
    pub(crate) async fn run(self) {
        let mut probes = JoinSet::new();
        for node in self.nodes.all().iter() {
            probes.spawn(self.probe_task(node));
        }
        // Nodes of the configuration that have left, with their numbers.
        let mut past = Vec::new();
        // Those of them that have left as the second address of a node.
        let mut twins = Vec::new();
        let (mut refused, mut next_start) = (BTreeMap::new(), NextStart::new(&self.config.nodes));
        // The advice to set a key is only for a balancer without one.
        let (mut is_told, mut is_warned) = (self.config.nodes_key.is_some(), false);
        loop {
            sleep(5 * self.config.probe_interval).await;
            while probes.try_join_next().is_some() {}
            let all = self.nodes.all();
            let (mut used, mut left): (Vec<_>, Vec<_>) = (all.to_vec(), Vec::new());
            past.retain(|(address, _)| !all.iter().any(|node| node.address() == address));
            let choice = self.nodes.served_cluster();
            let told = self.fetch_member_lists(&all, choice.as_ref()).await;
            // The members of a stranger would outvote the balancer's own nodes for good.
            let Some(told) = told.filter(|told| self.confirm_cluster(choice.as_ref(), told)) else {
                let has_id = all.iter().any(|node| node.cluster_id().is_some());
                if has_id && !std::mem::replace(&mut is_warned, true) {
                    warn!("refusing writes and linearizable reads: {UNCONFIRMED}");
                }
                continue;
            };
            if told.asked > 0 && told.descriptions.is_empty() && !is_told {
                is_told = true;
                info!(
                    "the nodes do not name the members: if they need an API key, set --nodes-key"
                );
            }
            // A node that was replaced is a member again; and if nothing answers any more, the beginning
            // is as good as anything.
            let is_back = |id: &Option<u64>| {
                let is_used = used.iter().any(|node| node.id() == *id);
                told.asked == 0 || !is_used && id.is_some_and(|id| told.is_member(id))
            };
            let back: Vec<_> = past.extract_if(.., |(_, id)| is_back(id)).collect();
            for (address, id) in back {
                used.push(Arc::new(Node::new(address, &self.connector, id)));
            }
            self.add_new_members(&told, &all, &mut used, &mut left, &mut refused).await;
            self.readmit_twins(&told, &mut twins, &mut used).await;
            for twin in told.extract_twins(&mut used) {
                if self.config.nodes.contains(twin.address()) && !twin.is_balancer() {
                    twins.push(twin.address().clone());
                }
                next_start.record_twin(&twin);
                left.push(twin);
            }
            let is_gone = |node: &Arc<Node>| node.id().is_some_and(|id| told.has_left(id));
            if !used.iter().all(is_gone) {
                left.extend(used.extract_if(.., |node| is_gone(node)));
            }
            self.retire(&left, &mut past);
            for node in used.iter().filter(|node| !all.iter().any(|old| Arc::ptr_eq(old, node))) {
                probes.spawn(self.probe_task(node));
            }
            if !left.is_empty() || used.len() > all.len() {
                self.nodes.replace(used);
            }
            next_start.predict(&self.nodes, &told);
        }
    }

    /// Ends the use of these nodes. `past` gets those of the configuration.
    fn retire(&self, left: &[Arc<Node>], past: &mut Vec<(NodeAddress, Option<u64>)>) {
        for node in left {
            info!(node = %node.address(), "not using a node that is no longer a member, or has another address");
            node.mark_removed();
            if self.config.nodes.contains(node.address()) {
                past.push((node.address().clone(), node.id()));
            }
        }
    }

    /// Whether the cluster that has named these members is confirmed, or no node has an id.
    fn confirm_cluster(&self, asked: Option<&ServedCluster>, told: &MemberReports) -> bool {
        let Some(ServedCluster { id, is_confirmed }) = asked.cloned() else {
            return self.nodes.all().iter().all(|node| node.cluster_id().is_none());
        };
        if !is_confirmed {
            self.nodes.choose_cluster_from_members(&id, |address| told.has_member_at(address));
        }
        self.nodes.served_cluster() == Some(ServedCluster { id, is_confirmed: true })
    }

    /// Adds members that are not in use yet. `left` gets the nodes that they replace, and `refused`
    /// why others cannot be used.
    async fn add_new_members(
        &self,
        told: &MemberReports,
        all: &[Arc<Node>],
        used: &mut Vec<Arc<Node>>,
        left: &mut Vec<Arc<Node>>,
        refused: &mut BTreeMap<u64, String>,
    ) {
        let advertised = told.agreed_addresses();
        refused.retain(|id, _| advertised.iter().any(|member| member.id == *id));
        for member in advertised {
            let is_it = |node: &Arc<Node>| node.id() == Some(member.id);
            let is_used = |node: &Arc<Node>| {
                told.verified_id(node) == Some(member.id)
                    || node.address().authority().as_str() == url_authority(&member.http)
            };
            if used.iter().any(is_used) || used.len() >= NODES_MAX {
                continue;
            }
            match self.validate_member(&member, all).await {
                Ok(node) => {
                    refused.remove(&member.id);
                    left.extend(used.extract_if(.., |node| is_it(node)));
                    info!(node = %node.address(), id = member.id, "using a member of the cluster");
                    used.push(Arc::new(node));
                }
                Err(why) => {
                    if refused.get(&member.id) != Some(&why) {
                        let MemberAddresses { id, http, .. } = member;
                        warn!(node = http, id, why, "not using a member of the cluster");
                        refused.insert(id, why);
                    }
                }
            }
        }
    }

    /// Uses a second address again if it leads to a node of its own by now. The name of a stopped
    /// container still leads to its last IP address, which another node may get.
    async fn readmit_twins(
        &self,
        told: &MemberReports,
        twins: &mut Vec<NodeAddress>,
        used: &mut Vec<Arc<Node>>,
    ) {
        for address in std::mem::take(twins) {
            if used.iter().any(|node| *node.address() == address) {
                continue;
            }
            let node = Node::new(address.clone(), &self.connector, None);
            let probed = monitor::check_ready(&node, &self.nodes, &self.prober).await;
            let is_missing = |id| used.iter().all(|other| told.verified_id(other) != Some(id));
            if probed.is_ok() && told.verified_id(&node).is_some_and(is_missing) {
                info!(node = %address, id = node.id(), "using a member of the cluster");
                used.push(Arc::new(node));
            } else {
                twins.push(address);
            }
        }
    }

    fn probe_task(&self, node: &Arc<Node>) -> impl Future<Output = ()> + Send + use<> {
        monitor::run_probe_loop(
            Arc::clone(node),
            Arc::clone(&self.nodes),
            self.prober.clone(),
            self.config.clone(),
        )
    }

    /// Asks all nodes that answer who the members are.
    /// `None` if the nodes will have an id, and none is known yet: a stranger that changed the list
    /// now could be half of it later.
    async fn fetch_member_lists(
        &self,
        all: &[Arc<Node>],
        choice: Option<&ServedCluster>,
    ) -> Option<MemberReports> {
        let (mut answers, mut asked) = (JoinSet::new(), 0);
        for node in all.iter().filter(|node| node.is_healthy()) {
            asked += 1;
            if node.id().is_none() {
                continue; // It has not answered yet.
            }
            let node = Arc::clone(node);
            let (key, limit) = (self.config.nodes_key.clone(), self.config.probe_timeout);
            let cluster = choice.map(|choice| choice.id.clone());
            answers.spawn(async move {
                let has_key = key.is_some();
                let view = fetch_cluster_view(&node, key, cluster, limit).await;
                match view {
                    Ok(_) => node.set_refuses_key(false),
                    Err(ViewError::Refused(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)) => {
                        node.set_refuses_key(has_key);
                    }
                    Err(_) => {}
                }
                view.ok()
            });
        }
        let answers = answers.join_all().await;
        if choice.is_none() && answers.iter().flatten().any(|it| it.get("cluster_id").is_some()) {
            return None;
        }
        // A node that does not know its cluster yet may be describing another one.
        let is_unsure = |it: &Value| it.get("cluster_id") == Some(&Value::Null);
        let sure = answers.into_iter().flatten().filter(|it| !is_unsure(it));
        let descriptions = sure.filter_map(|it| serde_json::from_value(it).ok()).collect();
        Some(MemberReports { cluster: choice.map(|it| it.id.clone()), asked, descriptions })
    }

    /// Whether this is the address of the balancer itself, which would forward requests to itself.
    fn is_own_address(&self, address: &NodeAddress, ip: IpAddr) -> bool {
        let is_here = || UdpSocket::bind((ip, 0)).is_ok();
        address.authority().port_u16() == Some(self.own.port())
            && (ip == self.own.ip() || self.own.ip().is_unspecified() && is_here())
    }

    /// The node at these addresses, if it may be used.
    async fn validate_member(
        &self,
        member: &MemberAddresses,
        all: &[Arc<Node>],
    ) -> Result<Node, String> {
        let all_speak_tls = self.config.nodes.iter().all(NodeAddress::uses_tls);
        let with_scheme = match all_speak_tls && !member.http.contains("://") {
            true => format!("https://{}", member.http),
            false => member.http.clone(),
        };
        let address: NodeAddress =
            with_scheme.parse().map_err(|_| "its HTTP address is malformed".to_owned())?;
        if all_speak_tls && !address.uses_tls() {
            return Err("it does not use TLS, and the nodes in --nodes do".to_owned());
        }
        let resolver = self.connector.resolver();
        let (http, raft) = tokio::join!(
            resolve(resolver, address.authority().as_str()),
            resolve(resolver, &member.raft)
        );
        let (http, raft) = (http?, raft?);
        if !http.iter().any(|ip| raft.contains(ip)) {
            return Err(format!(
                "its HTTP address is not on the machine of its Raft address {}: correct its \
                 --advertise-http, or add the address to --nodes",
                member.raft
            ));
        }
        let is_here = all.iter().any(|node| is_loopback(node.address()));
        if http.iter().any(|ip| self.is_own_address(&address, *ip))
            || !http.iter().all(|ip| is_valid_node_ip(*ip, is_here))
        {
            return Err("no node can have this HTTP address: set its --advertise-http".to_owned());
        }
        let node = Node::new(address, &self.connector, None);
        monitor::check_ready(&node, &self.nodes, &self.prober).await?;
        match node.id() {
            Some(id) if id == member.id => Ok(node),
            _ => Err("another server answers at its HTTP address".to_owned()),
        }
    }
}

/// The addresses of a member: for HTTP, and the one at which other members are connected to it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MemberAddresses {
    id: u64,
    http: String,
    raft: String,
}

fn url_authority(http: &str) -> &str {
    http.split_once("://").map_or(http, |(_, authority)| authority)
}

/// The descriptions of the members by the nodes that answer.
#[derive(Debug)]
struct MemberReports {
    /// The id of the cluster that they describe, once it has one.
    cluster: Option<HeaderValue>,
    /// The number of nodes that answer probes. Some may not have described the cluster.
    asked: usize,
    descriptions: Vec<ClusterView>,
}

impl MemberReports {
    /// The number of a node that is up and known to be of this cluster. Any other may be a stranger
    /// that has no cluster id yet, and must not take the place of the member with its number.
    fn verified_id(&self, node: &Node) -> Option<u64> {
        let is_known = self.cluster.is_some() || !self.descriptions.is_empty();
        node.id().filter(|_| {
            is_known
                && !node.is_down()
                && node.lock_reported_cluster().id() == self.cluster.as_ref()
        })
    }

    /// Removes all but one address of each node: one in --nodes may turn out to be a node that was
    /// found under another name. A balancer answers with the number of any node, and must not take
    /// that node's place.
    fn extract_twins(&self, used: &mut Vec<Arc<Node>>) -> Vec<Arc<Node>> {
        let mut by_merit = used.clone();
        by_merit.sort_by_cached_key(|node| node.is_balancer());
        let mut ids = BTreeSet::new();
        by_merit.retain(|node| self.verified_id(node).is_some_and(|id| !ids.insert(id)));
        used.extract_if(.., |node| by_merit.iter().any(|twin| Arc::ptr_eq(twin, node))).collect()
    }

    fn is_majority(&self, count: usize) -> bool {
        2 * count > self.asked
    }

    /// The addresses on which more than half of the nodes agree.
    fn agreed_addresses(&self) -> Vec<MemberAddresses> {
        let mut votes = BTreeMap::<MemberAddresses, usize>::new();
        for ClusterView { members, links, .. } in &self.descriptions {
            let advertised = members.iter().filter_map(|MemberView { id, http, .. }| {
                let link = links.iter().find(|link| link.id == *id && link.connected)?;
                Some(MemberAddresses { id: *id, http: http.clone()?, raft: link.address.clone() })
            });
            // A node has one vote, even if it repeats itself.
            let mut advertised: Vec<_> = advertised.collect();
            advertised.sort_unstable();
            advertised.dedup();
            advertised.into_iter().for_each(|member| *votes.entry(member).or_default() += 1);
        }
        let agreed = votes.into_iter().filter(|(_, votes)| self.is_majority(*votes));
        agreed.map(|(member, _)| member).take(NODES_MAX).collect()
    }

    /// Whether more than half of the nodes say that this one is a member.
    fn is_member(&self, id: u64) -> bool {
        let has = |it: &&ClusterView| it.members.iter().any(|member| member.id == id);
        self.is_majority(self.descriptions.iter().filter(has).count())
    }

    /// Whether more than half of the nodes say that a member has this HTTP address.
    fn has_member_at(&self, address: &NodeAddress) -> bool {
        let is_it = |member: &MemberView| {
            member.http.as_deref().map(url_authority) == Some(address.authority().as_str())
        };
        let has = |it: &&ClusterView| it.members.iter().any(is_it);
        self.is_majority(self.descriptions.iter().filter(has).count())
    }

    /// Whether more than half of the nodes say that this one is not a member.
    fn has_left(&self, id: u64) -> bool {
        let lacks = |it: &&ClusterView| it.members.iter().all(|member| member.id != id);
        self.is_majority(self.descriptions.iter().filter(lacks).count())
    }
}

async fn resolve(resolver: &Resolver, address: &str) -> Result<Vec<IpAddr>, String> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let found = resolver.resolve(host).await.map_err(|error| error.to_string())?;
    Ok(found.iter().map(|address| address.ip().to_canonical()).collect())
}

fn is_loopback(address: &NodeAddress) -> bool {
    let host = address.authority().host().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Whether a node can be at this address. Machines in a cloud answer their own questions at a
/// link-local address.
fn is_valid_node_ip(ip: IpAddr, is_here: bool) -> bool {
    let is_special = match ip {
        IpAddr::V4(ip) => ip.is_link_local() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    !is_special && !ip.is_unspecified() && !ip.is_multicast() && (is_here || !ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn member_reports(asked: usize, descriptions: Vec<Value>) -> MemberReports {
        let read = |it| serde_json::from_value(it).unwrap();
        let descriptions = descriptions.into_iter().map(read).collect();
        MemberReports { cluster: None, asked, descriptions }
    }

    fn description_json(id: u64, http: &str, connected: bool) -> Value {
        let link = json!({ "id": id, "address": "a:7", "connected": connected });
        let mut view = json!(ClusterView::default());
        (view["members"], view["links"]) =
            (json!([{ "id": id, "http": http }]), json!([link, link]));
        view
    }

    #[test]
    fn member_address_needs_majority_agreement() {
        let found = |asked, descriptions| {
            let advertised = member_reports(asked, descriptions).agreed_addresses();
            advertised.into_iter().map(|member| member.http).collect::<Vec<_>>()
        };
        let (right, wrong) = (description_json(4, "a:8", true), description_json(4, "b:80", true));
        assert_eq!(found(3, vec![right.clone(), wrong.clone(), right.clone()]), ["a:8"]);
        assert_eq!(found(1, vec![right.clone()]), ["a:8"]);
        let nothing: [&str; 0] = [];
        assert_eq!(found(2, vec![right.clone(), wrong.clone()]), nothing);
        assert_eq!(found(3, vec![right]), nothing, "the others have not said anything");
        assert_eq!(
            found(1, vec![description_json(4, "a:8", false)]),
            nothing,
            "nobody has reached it"
        );
        let mut twice = wrong;
        twice["members"] = json!([{ "id": 4, "http": "b:80" }, { "id": 4, "http": "b:80" }]);
        assert_eq!(found(2, vec![twice]), nothing);
    }

    #[test]
    fn member_removal_needs_majority_agreement() {
        let (with, without) = (description_json(1, "a:8", true), description_json(2, "a:9", true));
        assert!(
            member_reports(3, vec![without.clone(), with.clone(), without.clone()]).has_left(1)
        );
        assert!(!member_reports(3, vec![without.clone(), with.clone(), with]).has_left(1));
        assert!(!member_reports(2, vec![without]).has_left(1));
        assert!(!member_reports(0, vec![]).has_left(1));
        assert!(
            member_reports(1, vec![description_json(1, "a:8", true)]).is_member(1)
                && !member_reports(0, vec![]).is_member(1)
        );
    }

    #[test]
    fn special_purpose_ips_are_rejected_as_node_addresses() {
        let may_be = |ip: &str, is_here| is_valid_node_ip(ip.parse().unwrap(), is_here);
        for ip in ["0.0.0.0", "224.0.0.1", "255.255.255.255", "169.254.1.1", "fe80::1", "::"] {
            assert!(!may_be(ip, true), "{ip}");
        }
        for ip in ["10.0.0.4", "203.0.113.9", "fd00::4"] {
            assert!(may_be(ip, false), "{ip}");
        }
        assert!(may_be("127.0.0.1", true) && !may_be("127.0.0.1", false));
        assert!(may_be("::1", true) && !may_be("::1", false));
    }
}
