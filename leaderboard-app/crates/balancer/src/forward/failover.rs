//! Failover: finds requests that wait for a leader which the cluster has replaced.
//!
//! A leader that has vanished, is cut off or hangs cannot tell its clients about its successor, and
//! neither can a follower that has forwarded to it. So while any request is slow, the balancer
//! polls all nodes for their leader. A slow request alone causes no retry: only an election does.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leaderboard_app_http::headers::RAFT_LEADER;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::nodes::Nodes;
use crate::nodes::node::{Node, header_u64};
use crate::nodes::probe::Prober;

/// An attempt that takes this long is slow, and starts the polling. That is early enough, because
/// an election after a leader's silence takes longer.
pub(crate) const SLOW: Duration = Duration::from_millis(100);

/// Stands for the id of a leader that is not known.
pub(super) const NO_LEADER: u64 = 0;

/// The pause between two polls of one node.
const POLL_PAUSE: Duration = Duration::from_millis(50);

/// After this time the polling restarts, because the balancer's list of nodes may have changed.
const POLLING_MAX: Duration = Duration::from_secs(10);

/// Which leader each node names, while requests are slow.
#[derive(Debug, Default)]
pub(crate) struct Failover {
    /// One report for each node. Each slow request holds a receiver, so the channel is closed while
    /// no request is slow.
    reports: watch::Sender<Vec<LeaderReport>>,
    /// Wakes the polling when a request becomes slow.
    is_needed: Notify,
}

#[derive(Debug)]
struct LeaderReport {
    node: Arc<Node>,
    /// The id of the leader that the node names, or `NO_LEADER`. It is `None` if the node has not
    /// answered the last poll.
    leader: Option<u64>,
}

/// The new leader, for a request that its node is unlikely to answer.
#[derive(Debug)]
pub(crate) struct Successor {
    pub(crate) leader: Arc<Node>,
    /// The request would leave a node that gives no sign of life, and so may have *stalled*.
    pub(crate) leaves_stalled: bool,
}

impl Failover {
    /// Polls the nodes whenever a request is slow. Runs for ever.
    pub(crate) async fn run_leader_polling(&self, nodes: &Nodes, prober: &Prober) {
        loop {
            if self.reports.is_closed() {
                // No request is slow.
                self.is_needed.notified().await;
                continue;
            }

            let mut all = nodes.all().to_vec();
            all.retain(|node| !nodes.is_in_other_cluster(node));
            let unknown = |node: &Arc<Node>| LeaderReport { node: Arc::clone(node), leader: None };
            self.reports.send_replace(all.iter().map(unknown).collect());
            let polls = all.iter().enumerate().map(|(at, node)| self.poll_node(at, node, prober));
            // The polls never end by themselves. They are dropped when the last slow request has
            // gone, or after `POLLING_MAX`. Without nodes, `join_all` would end at once.
            tokio::select! {
                _ = join_all(polls), if !all.is_empty() => {}
                _ = timeout(POLLING_MAX, self.reports.closed()) => {}
            }
            self.reports.send_replace(Vec::new());
        }
    }

    /// Keeps the report at the position `at` up to date. Runs until it is dropped.
    async fn poll_node(&self, at: usize, node: &Arc<Node>, prober: &Prober) {
        let keeps_connection = true;
        loop {
            let leader = match prober.probe(node, keeps_connection).await.headers {
                Some(headers) => {
                    node.record_node_id(&headers);
                    Some(header_u64(&headers, &RAFT_LEADER).unwrap_or(NO_LEADER))
                }
                None => None,
            };
            self.reports.send_if_modified(|reports| {
                let has_changed = reports[at].leader != leader;
                reports[at].leader = leader;
                has_changed
            });
            sleep(POLL_PAUSE).await;
        }
    }

    /// Waits until a request that is pending at `node` should be sent again, to a new leader. A
    /// majority of the nodes must name that leader, and one of these must hold:
    ///
    /// - The leader differs from `leader_before`, the id of the leader when the request was sent
    ///   (or `NO_LEADER`).
    /// - `node` is not the leader and does not name it, so `node` cannot forward the request.
    ///
    /// A request that may itself stall nodes has `may_leave_stalled` false. Such a request waits
    /// until `node` shows that it is alive, by naming the new leader or no leader.
    pub(crate) async fn wait_for_new_leader(
        &self,
        node: &Arc<Node>,
        mut leader_before: u64,
        may_leave_stalled: bool,
    ) -> Successor {
        let mut reports = self.reports.subscribe();
        self.is_needed.notify_one();
        loop {
            let found = find_new_leader(&reports.borrow_and_update(), node, &mut leader_before);
            if let Some(found) = found
                && (may_leave_stalled || !found.leaves_stalled)
            {
                return found;
            }
            // This cannot fail, because `self` holds the sender.
            let _ = reports.changed().await;
        }
    }
}

/// The leader that a majority names, if it is not `leader_before` or `node` cannot forward to it.
fn find_new_leader(
    reports: &[LeaderReport],
    node: &Arc<Node>,
    leader_before: &mut u64,
) -> Option<Successor> {
    let (leader_id, leader) = leader_of_majority(reports)?;
    // No leader was known when the request was sent. So the first leader that a majority names
    // becomes `leader_before`, for this call and the later ones.
    if *leader_before == NO_LEADER {
        *leader_before = leader_id;
    }

    let report_of_node = reports.iter().find(|report| Arc::ptr_eq(&report.node, node));
    let named_by_node = report_of_node.and_then(|report| report.leader);
    let has_leader_changed = *leader_before != leader_id;
    let cannot_forward =
        node.id() != Some(leader_id) && named_by_node.is_some_and(|id| id != leader_id);
    if !has_leader_changed && !cannot_forward {
        return None;
    }

    // A report that names the former leader is no sign of life: it may be from before a stall.
    let is_alive = named_by_node == Some(leader_id) || named_by_node == Some(NO_LEADER);
    Some(Successor { leader: Arc::clone(leader), leaves_stalled: !is_alive })
}

/// The node that a majority names as the leader, and its id. A deposed leader may still name
/// itself, but no majority does.
fn leader_of_majority(reports: &[LeaderReport]) -> Option<(u64, &Arc<Node>)> {
    for LeaderReport { node, .. } in reports {
        let Some(id) = node.id() else { continue };
        let votes = reports.iter().filter(|report| report.leader == Some(id)).count();
        if 2 * votes > reports.len() {
            return Some((id, node));
        }
    }
    None
}
