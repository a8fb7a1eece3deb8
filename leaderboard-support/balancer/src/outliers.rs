//! Outlier detection: finds a node that answers probes, but would keep requests waiting, as one with
//! a hung disk or a lossy link does.
//!
//! All nodes get a read probe at the same moment: `/readyz`, which makes a linearizable read. A node
//! is judged only by comparison, so neither an election nor slowness that most nodes share ejects
//! any.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::StatusCode;
use leaderboard_app_http::headers::{RAFT_LEADER, RAFT_NODE};
use leaderboard_app_http::routes::READYZ;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::client::ProbeClient;
use crate::config::BalancerConfig;
use crate::node::Node;
use crate::nodes::Nodes;

pub(crate) const LATE: &str = "it answers much later than the other nodes";
const REFUSING: &str = "it fails /readyz, which the other nodes pass";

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
    pub(crate) async fn run(&self, nodes: &Nodes, client: &ProbeClient, config: &BalancerConfig) {
        let pause_min = config.probe_interval / 4;
        loop {
            sleep(pause_min).await;
            let _ = timeout(config.probe_interval - pause_min, self.is_urgent.notified()).await;
            compare(&nodes.all(), client, config).await;
        }
    }
}

/// The result of a read probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Passed,
    Refused,
    Late,
    /// Without a connection. The other probe will report that, with its cause.
    Broken,
    /// Other rules deal with this node.
    Exempt,
}

async fn compare(all: &[Arc<Node>], client: &ProbeClient, config: &BalancerConfig) {
    let half = all.len().div_ceil(2);
    let mut verdicts = vec![Verdict::Late; all.len()];
    let probe = |at: usize| async move { (at, send_read_probe(&all[at], client).await) };
    let mut pending: FuturesUnordered<_> = (0..all.len()).map(probe).collect();
    let begun = Instant::now();
    let (mut passed, mut deadline) = (0, begun + config.try_timeout);
    while let Ok(Some((at, verdict))) = timeout_at(deadline, pending.next()).await {
        if verdict == Verdict::Broken && begun.elapsed() >= config.connect_timeout {
            continue; // A connection that has timed out is late.
        }
        verdicts[at] = verdict;
        if verdict == Verdict::Passed {
            passed += 1;
            if passed == half {
                deadline = begun + time_limit(begun.elapsed(), config.probe_timeout);
            }
        }
    }
    for (node, verdict) in all.iter().zip(verdicts) {
        match verdict {
            Verdict::Passed | Verdict::Exempt => node.clear_outlier(),
            // It may be stopping, and then finishes the requests that it has.
            Verdict::Refused if passed >= half => node.mark_outlier(REFUSING),
            Verdict::Late if passed >= half => {
                node.mark_outlier(LATE);
                node.mark_overtaken();
            }
            Verdict::Refused | Verdict::Late | Verdict::Broken => {}
        }
    }
}

/// How long a node may take if half of all have passed within `median`. A follower's read can take
/// twice as long as the leader's.
fn time_limit(median: Duration, probe_timeout: Duration) -> Duration {
    2 * median + probe_timeout
}

async fn send_read_probe(node: &Node, client: &ProbeClient) -> Verdict {
    if node.is_down() || node.has_no_leader() || node.is_balancer() {
        return Verdict::Exempt;
    }
    let Ok(answer) = client.probe(node, READYZ.pattern, true).await else {
        return Verdict::Broken;
    };
    let headers = answer.headers();
    match (headers.get(RAFT_NODE), headers.get(RAFT_LEADER)) {
        (Some(_), _) if answer.status() == StatusCode::OK => Verdict::Passed,
        (Some(node), Some(leader)) if node != leader => Verdict::Refused,
        // A leader may be shedding load, and the others would only pass their writes on to it.
        _ => Verdict::Exempt,
    }
}
