//! Outlier detection: finds a node that answers probes, but would keep requests waiting, as one with
//! a hung disk or a lossy link does.
//!
//! All followers get a read probe at the same moment: `/readyz`, which makes a linearizable read.
//! A node is judged only by comparison, so neither an election nor slowness that most nodes share
//! ejects any.
//!
//! Once most nodes have passed, another is an outlier if it fails, or if it needs twice their time
//! plus two round trips and the probe timeout. Requests that wait there go on to the next node,
//! within the retry budget.
//!
//! The leader gets the plain probe, which tests only the way to it. If it is slow itself, the others
//! would only pass their writes on to it, and the cluster decides whether it stays.
//!
//! The requests of clients would be worse evidence than probes: they differ in cost, are too few
//! under a light load, and each failed one has kept a client waiting. Hedged requests would need no
//! evidence, but would double the load when all nodes are slow.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use leaderboard_app_http::first_probe::PROBE_TARGET;
use leaderboard_app_http::headers::RAFT_LEADER;
use leaderboard_app_http::routes::READYZ;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::config::BalancerConfig;
use crate::nodes::Nodes;
use crate::nodes::health::Observation;
use crate::nodes::node::Node;
use crate::nodes::probe::{Probed, Prober};

/// If most nodes need longer than this, none is an outlier.
const MEDIAN_MAX: Duration = Duration::from_secs(3);

/// Behind more requests than this, a late ping may only show the node's backpressure.
const PING_QUEUE_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct OutlierDetection {
    is_urgent: Notify,
}

impl OutlierDetection {
    /// Brings the next comparison forward, because a request is slow.
    pub(crate) fn hurry(&self) {
        self.is_urgent.notify_one();
    }

    /// Runs for ever.
    pub(crate) async fn run(&self, nodes: &Nodes, prober: &Prober, config: &BalancerConfig) {
        let pause_min = config.probe_interval / 4;
        loop {
            sleep(pause_min).await;
            let _ = timeout(config.probe_interval - pause_min, self.is_urgent.notified()).await;
            compare(nodes, prober, config).await;
        }
    }
}

/// The result of one node's probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Grade {
    Passed,
    Refused,
    Late,
    Exempt,
}

async fn compare(nodes: &Nodes, prober: &Prober, config: &BalancerConfig) {
    let (all, leader) = (&nodes.all(), nodes.last_leader());
    // At least two, because the leader's probe alone shows nothing about reads.
    let majority = (all.iter().filter(|node| !node.is_down()).count() / 2 + 1).max(2);
    let mut grades = vec![Grade::Late; all.len()];
    let probe = |at: usize| async move {
        let node = &all[at];
        // Other rules deal with these.
        if node.is_down() || node.has_no_leader() || node.is_balancer() {
            return (at, Grade::Exempt);
        }
        let (grade, ()) = tokio::join!(probe(node, leader, prober, config), ping_mux(node));
        (at, grade)
    };
    let mut pending: FuturesUnordered<_> = (0..all.len()).map(probe).collect();
    let begun = Instant::now();
    let (mut passed, mut quickest, mut deadline) = (0, MEDIAN_MAX, begun + MEDIAN_MAX);
    while let Ok(Some((at, grade))) = timeout_at(deadline, pending.next()).await {
        grades[at] = grade;
        if grade == Grade::Passed {
            passed += 1;
            quickest = quickest.min(begun.elapsed());
            if passed == majority {
                // A read that just misses a round of the leader's takes two. A probe that has
                // to connect with TLS, or a ping on a new multiplexed connection, takes further
                // round trips.
                deadline = begun + 2 * begun.elapsed() + 2 * quickest + config.probe_timeout;
            }
        }
    }
    for (node, grade) in all.iter().zip(grades) {
        node.observe(match grade {
            Grade::Refused if passed >= majority => Observation::RefusedRead,
            Grade::Late if passed >= majority => Observation::Late,
            _ => Observation::KeptUp,
        });
    }
}

async fn probe(node: &Node, leader: u64, prober: &Prober, config: &BalancerConfig) -> Grade {
    let target = if node.id() == Some(leader) { PROBE_TARGET } else { READYZ.pattern };
    let begun = Instant::now();
    let Probed { observation, headers } = prober.probe_untimed(node, target).await;
    let has_leader = headers.is_some_and(|it| it.contains_key(RAFT_LEADER));
    match observation {
        Observation::Ready { .. } if has_leader => Grade::Passed,
        Observation::NotReady(_) if has_leader => Grade::Refused,
        Observation::Silent(_) if begun.elapsed() >= config.connect_timeout => Grade::Late,
        _ => Grade::Exempt,
    }
}

/// Waits for any answer over the multiplexed connection, if requests may be waiting on it. After
/// lost packets, TCP can hold up that one connection for seconds, while the probes pass on theirs.
async fn ping_mux(node: &Node) {
    if let Some(mux) = node.mux().get()
        && (1..=PING_QUEUE_MAX).contains(&node.pending_count())
    {
        mux.ping().await;
    }
}
