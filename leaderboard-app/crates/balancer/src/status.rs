//! Status of the balancer and the nodes, below `/lb/`.

pub(crate) mod launcher;
mod prometheus;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response};
use leaderboard_app_http::protection::{Authorities, Guard};
use leaderboard_app_http::routes::BalancerPath;
use leaderboard_app_ops::health::view::{ClusterView, most_authoritative_view};
use leaderboard_app_ops::health::{
    CredentialTrouble, Finding, HealthCheck, report_outdated_nodes, report_replaced_cluster,
    report_silent_nodes, report_unconfirmed_balancer,
};
use leaderboard_app_ops::recorder;
use serde::{Deserialize as _, Serialize};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::config::BalancerConfig;
use crate::counters::Counters;
use crate::forward::Forwarder;
use crate::forward::budget::{BudgetSnapshot, WINDOW};
use crate::forward::lane_limits::LaneSnapshot;
use crate::nodes::cluster;
use crate::nodes::health::circuit_breaker::Availability;
use crate::nodes::view::fetch_cluster_view;
use crate::problem::{Code, Problem};

/// How long an overview is reused, so that more open pages do not mean more load for the nodes.
const OVERVIEW_AGE_MAX: Duration = Duration::from_millis(200);

/// Answers requests below `/lb/`.
#[derive(Debug)]
pub(crate) struct StatusHandler {
    counters: Counters,
    probe_timeout: Duration,
    has_launcher: bool,
    guard: Arc<Guard>,
    authorities: Option<Authorities>,
    slow_start: Duration,
    overview: Mutex<(Option<CachedOverview>, HealthCheck)>,
}

/// An overview, and the API key that fetched it: nodes might refuse the request with another key.
#[derive(Debug)]
struct CachedOverview {
    at: Instant,
    with: Option<HeaderValue>,
    overview: Bytes,
}

/// `GET /lb/status`.
#[derive(Serialize)]
struct StatusDocument {
    nodes: Vec<BackendStatus>,
    #[serde(flatten)]
    balancer: BalancerStatus,
}

/// `GET /lb/cluster`.
#[derive(Serialize)]
struct Overview {
    nodes: Vec<NodeOverview>,
    /// What `leaderboard status` says.
    findings: Vec<Finding>,
    balancer: BalancerStatus,
}

#[derive(Serialize)]
struct BalancerStatus {
    /// The cluster that the balancer serves.
    cluster_id: Option<String>,
    /// Whether enough nodes belong to it, so that it gets writes.
    cluster_confirmed: bool,
    /// Whether more nodes answer for other clusters, which the balancer serves only after a restart.
    #[serde(skip_serializing_if = "is_false")]
    cluster_replaced: bool,
    /// The outdated addresses in `--nodes`, if they would keep the next start from confirming it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outdated_nodes: Vec<String>,
    uptime_ms: u64,
    connections: usize,
    in_flight: usize,
    requests: u64,
    requests_max: usize,
    lanes: BTreeMap<&'static str, LaneSnapshot>,
    retries: RetryCounts,
    /// Whether a launcher accepts commands below `/lb/launcher`.
    #[serde(skip_serializing_if = "is_false")]
    launcher: bool,
    retry_budget: RetryBudgetStatus,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    credential_troubles: Vec<CredentialTrouble>,
}

impl BalancerStatus {
    fn findings(&self) -> Vec<Finding> {
        let is_unconfirmed = self.cluster_id.is_some() && !self.cluster_confirmed;
        let mut found = Vec::from_iter(is_unconfirmed.then(report_unconfirmed_balancer));
        found.extend(self.cluster_replaced.then(|| report_replaced_cluster("the balancer")));
        found.extend(self.credential_troubles.iter().map(|it| it.to_finding("the balancer")));
        found.extend(report_outdated_nodes("the balancer", &self.outdated_nodes));
        found
    }
}

#[derive(Serialize)]
struct RetryCounts {
    unreachable: u64,
    broken: u64,
    refused: u64,
}

/// Counts of the last `window_ms`, except for `denied`, which counts from the start.
#[derive(Serialize)]
struct RetryBudgetStatus {
    window_ms: u64,
    reads: BudgetSnapshot,
    writes: BudgetSnapshot,
}

#[derive(Serialize)]
struct BackendStatus {
    address: String,
    /// Whether requests are sent to it first.
    healthy: bool,
    place: Availability,
    /// Relative to the share of the other nodes.
    share: f64,
    /// How long it has been healthy or not.
    since_ms: u64,
    /// How often it was taken out.
    ejections: u64,
    in_flight: usize,
    tries: u64,
    failures: u64,
    last_error: Option<String>,
    cluster_id: Option<String>,
    /// Whether it belongs to another cluster.
    foreign: bool,
    /// Whether it refuses `--nodes-key`.
    #[serde(skip_serializing_if = "is_false")]
    key_refused: bool,
}

#[derive(Serialize)]
struct NodeOverview {
    address: String,
    /// Whether it described itself just now.
    reachable: bool,
    /// Whether requests are sent to it first.
    healthy: bool,
    /// How long it has been healthy or not.
    since_ms: u64,
    /// Whether it belongs to another cluster.
    foreign: bool,
    /// Whether it refuses `--nodes-key`.
    #[serde(skip_serializing_if = "is_false")]
    key_refused: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl StatusHandler {
    pub(crate) fn new(
        config: &BalancerConfig,
        guard: Arc<Guard>,
        authorities: Option<Authorities>,
    ) -> Self {
        Self {
            counters: Counters::new(),
            probe_timeout: config.probe_timeout,
            slow_start: config.slow_start,
            has_launcher: config.launcher.is_some(),
            guard,
            authorities,
            overview: Mutex::default(),
        }
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The answer to a request below `/lb/`.
    pub(crate) async fn handle<B>(
        &self,
        own: BalancerPath<'_>,
        request: &Request<B>,
        forwarder: &Forwarder,
    ) -> Response<Bytes> {
        let (method, path) = (request.method(), request.uri().path());
        match own {
            BalancerPath::Launcher(_) | BalancerPath::Unknown => {
                let detail = "below /lb/ there are /lb/status, /lb/cluster and /lb/metrics";
                Problem::new(Code::UnknownPath, detail).response()
            }
            _ if method != Method::GET && method != Method::HEAD => {
                Problem::method_not_allowed("GET, HEAD", format!("{path} can only be read"))
                    .response()
            }
            BalancerPath::Status => json_response(self.render_status(forwarder)),
            BalancerPath::Cluster => {
                let key = request.headers().get(AUTHORIZATION);
                let key = key.filter(|it| forwarder.nodes().may_receive(it));
                json_response(self.cached_cluster_overview(forwarder, key).await)
            }
            BalancerPath::Metrics => {
                let found = self.balancer_status(forwarder).findings();
                let text = prometheus::render(&self.counters, forwarder, self.slow_start, &found);
                uncached_response(recorder::MEDIA_TYPE, text)
            }
        }
    }

    fn render_status(&self, forwarder: &Forwarder) -> Bytes {
        let all = forwarder.nodes().all();
        let nodes = all.iter().map(|node| {
            let now = node.status_report(self.slow_start);
            BackendStatus {
                address: node.address().to_string(),
                healthy: now.is_healthy(),
                place: now.ejection.availability,
                share: now.share,
                since_ms: saturating_millis(now.since),
                ejections: now.ejection.ejections,
                in_flight: now.in_flight,
                tries: now.attempts,
                failures: now.failures,
                last_error: now.ejection.last_error,
                cluster_id: node.cluster_id(),
                foreign: forwarder.nodes().is_in_other_cluster(node),
                key_refused: node.refuses_key(),
            }
        });
        let document =
            StatusDocument { nodes: nodes.collect(), balancer: self.balancer_status(forwarder) };
        encode(&document)
    }

    /// Asks all nodes to describe themselves. Requests with the same key that arrive in the
    /// meantime wait for this overview and share it.
    async fn cached_cluster_overview(
        &self,
        forwarder: &Forwarder,
        key: Option<&HeaderValue>,
    ) -> Bytes {
        let (last, health) = &mut *self.overview.lock().await;
        if let Some(made) = &*last
            && made.at.elapsed() < OVERVIEW_AGE_MAX
            && made.with.as_ref() == key
        {
            return made.overview.clone();
        }
        let (all, mut asked) = (forwarder.nodes().all(), JoinSet::new());
        for (index, node) in all.iter().enumerate() {
            let (node, limit, key) = (Arc::clone(node), self.probe_timeout, key.cloned());
            let cluster = forwarder.nodes().cluster_id();
            asked.spawn(
                async move { (index, fetch_cluster_view(&node, key, cluster, limit).await) },
            );
        }
        let mut said: Vec<_> = asked.join_all().await;
        said.sort_by_key(|(index, _)| *index);
        let mut balancer = self.balancer_status(forwarder);
        let is_silent = said.iter().all(|(_, said)| said.is_err())
            && !all.iter().any(|it| it.refuses_key() || forwarder.nodes().is_in_other_cluster(it));
        if is_silent {
            balancer.outdated_nodes.clear(); // An outage is far more likely.
        }
        let mut own = balancer.findings();
        own.extend((is_silent && all.iter().all(|it| it.is_down())).then(report_silent_nodes));
        let findings = health.next_round(member_views(said.iter().flat_map(|(_, said)| said)), own);
        let nodes = all.iter().zip(said).map(|(node, (_, said))| {
            let now = node.status_report(self.slow_start);
            NodeOverview {
                address: node.address().to_string(),
                reachable: said.is_ok(),
                healthy: now.is_healthy(),
                since_ms: saturating_millis(now.since),
                foreign: forwarder.nodes().is_in_other_cluster(node),
                key_refused: node.refuses_key(),
                error: said.as_ref().err().map(ToString::to_string),
                cluster: said.ok(),
            }
        });
        let overview = encode(&Overview { nodes: nodes.collect(), findings, balancer });
        let (at, with) = (Instant::now(), key.cloned());
        *last = Some(CachedOverview { at, with, overview: overview.clone() });
        overview
    }

    fn balancer_status(&self, forwarder: &Forwarder) -> BalancerStatus {
        let retries = forwarder.retry_counters();
        let (budgets, now) = (forwarder.budgets(), Instant::now());
        let mut credential_troubles = self.guard.credential_troubles();
        credential_troubles.extend(self.authorities.as_ref().and_then(Authorities::trouble));
        BalancerStatus {
            credential_troubles,
            cluster_id: forwarder.nodes().cluster_id().as_ref().map(cluster::display_id),
            cluster_confirmed: forwarder.nodes().served_cluster().is_some_and(|it| it.is_confirmed),
            cluster_replaced: forwarder.nodes().is_cluster_replaced(),
            outdated_nodes: forwarder.nodes().outdated_addresses(),
            uptime_ms: saturating_millis(self.counters.started.elapsed()),
            connections: self.counters.connections.load(Ordering::Relaxed),
            in_flight: self.counters.in_flight.load(Ordering::Relaxed),
            requests: self.counters.requests.load(Ordering::Relaxed),
            requests_max: forwarder.lane_limits().requests_max,
            lanes: forwarder.lane_limits().status_report(),
            retries: RetryCounts {
                unreachable: retries.unreachable.load(Ordering::Relaxed),
                broken: retries.broken.load(Ordering::Relaxed),
                refused: retries.refused.load(Ordering::Relaxed),
            },
            launcher: self.has_launcher,
            retry_budget: RetryBudgetStatus {
                window_ms: saturating_millis(WINDOW),
                reads: budgets.reads.status_report(now),
                writes: budgets.writes.status_report(now),
            },
        }
    }
}

/// One view of each member: the balancer may know a node by two addresses, or one that was removed.
fn member_views<'a>(said: impl Iterator<Item = &'a Value>) -> Vec<ClusterView> {
    let views: Vec<_> = said.filter_map(|it| ClusterView::deserialize(it).ok()).collect();
    let members = most_authoritative_view(&views).into_iter().flat_map(|it| &it.members);
    let view_of = |id| most_authoritative_view(views.iter().filter(|it| it.node == id));
    members.filter_map(|member| view_of(member.id)).cloned().collect()
}

fn is_false(value: &bool) -> bool {
    !value
}

pub(crate) fn json_response(body: Bytes) -> Response<Bytes> {
    uncached_response("application/json", body)
}

fn uncached_response(media_type: &'static str, body: Bytes) -> Response<Bytes> {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn encode(document: &impl Serialize) -> Bytes {
    serde_json::to_vec(document).expect("only plain fields and string keys").into()
}

fn saturating_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
