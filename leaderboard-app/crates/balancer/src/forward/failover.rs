//! Failover: finds requests that wait for a leader which the cluster has replaced.
//!
//! A leader that has vanished, is cut off or hangs cannot tell its clients about its successor, and
//! neither can a follower that has forwarded to it. So while any request is slow, the balancer polls
//! all nodes for their leader. A slow request alone causes no retry: only an election does.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leaderboard_app_http::headers::RAFT_LEADER;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::nodes::Nodes;
use crate::nodes::node::{Node, header_u64};
use crate::nodes::probe::Prober;

/// An attempt that takes this long is slow. An election after a leader's silence takes longer.
pub(crate) const SLOW: Duration = Duration::from_millis(100);

/// The pause between two polls of one node.
const POLL_PAUSE: Duration = Duration::from_millis(50);

/// After this time polling begins again, with the nodes that are in use then.
const POLLING_MAX: Duration = Duration::from_secs(10);

/// Which leader each node names, while requests are slow.
#[derive(Debug, Default)]
pub(crate) struct Failover {
    /// Each slow request holds a receiver.
    views: watch::Sender<Vec<LeaderReport>>,
    is_needed: Notify,
}

#[derive(Debug)]
struct LeaderReport {
    node: Arc<Node>,
    /// 0 if the node knows no leader; `None` if it has not answered.
    leader: Option<u64>,
}

/// The new leader, for a request that its node is unlikely to answer.
#[derive(Debug)]
pub(crate) struct Successor {
    pub(crate) leader: Arc<Node>,
    /// The node that has the request gives no sign of life.
    pub(crate) leaves_stalled: bool,
}

impl Failover {
    /// Polls the nodes whenever a request is slow. Runs for ever.
    pub(crate) async fn run_leader_polling(&self, nodes: &Nodes, prober: &Prober) {
        loop {
            if self.views.is_closed() {
                self.is_needed.notified().await;
                continue;
            }
            let mut all = nodes.all().to_vec();
            all.retain(|node| !nodes.is_in_other_cluster(node));
            let unknown = |node: &Arc<Node>| LeaderReport { node: Arc::clone(node), leader: None };
            self.views.send_replace(all.iter().map(unknown).collect());
            let polls = all.iter().enumerate().map(|it| self.poll_node(it, prober));
            tokio::select! {
                _ = join_all(polls), if !all.is_empty() => {}
                _ = timeout(POLLING_MAX, self.views.closed()) => {}
            }
            self.views.send_replace(Vec::new());
        }
    }

    async fn poll_node(&self, (at, node): (usize, &Arc<Node>), prober: &Prober) {
        loop {
            let leader = prober.probe(node, true).await.headers.map(|headers| {
                node.record_node_id(&headers);
                header_u64(&headers, &RAFT_LEADER).unwrap_or(0)
            });
            self.views.send_if_modified(|views| {
                std::mem::replace(&mut views[at].leader, leader) != leader
            });
            sleep(POLL_PAUSE).await;
        }
    }

    /// Waits until a request that is pending at `node` should be sent again, to a new leader. A majority
    /// of the nodes must name that leader, and one of these must hold:
    ///
    /// - It is not `led_by`, the leader when the request was sent (0 if unknown).
    /// - It is not `node`, and `node` names another leader or none, so it cannot forward the request.
    ///
    /// Unless `may_leave_stalled`, this also waits until `node` names the new leader or none, which
    /// shows that it is not stalled.
    pub(crate) async fn wait_for_new_leader(
        &self,
        node: &Arc<Node>,
        mut led_by: u64,
        may_leave_stalled: bool,
    ) -> Successor {
        let mut views = self.views.subscribe();
        self.is_needed.notify_one();
        loop {
            let found = find_new_leader(&views.borrow_and_update(), node, &mut led_by);
            if let Some(found) = found.filter(|it| may_leave_stalled || !it.leaves_stalled) {
                return found;
            }
            // This cannot fail, because `self` holds the sender.
            let _ = views.changed().await;
        }
    }
}

fn find_new_leader(
    views: &[LeaderReport],
    node: &Arc<Node>,
    led_by: &mut u64,
) -> Option<Successor> {
    // A deposed leader may still name itself, but no majority does.
    let (id, leader) = views.iter().find_map(|view| {
        let id = view.node.id()?;
        let votes = views.iter().filter(|view| view.leader == Some(id)).count();
        (2 * votes > views.len()).then_some((id, &view.node))
    })?;
    if *led_by == 0 {
        *led_by = id;
    }
    let named = views.iter().find(|view| Arc::ptr_eq(&view.node, node)).and_then(|it| it.leader);
    let is_in_vain =
        *led_by != id || node.id() != Some(id) && named.is_some_and(|named| named != id);
    // An answer that names the former leader may be from before the stall.
    let leaves_stalled = named.is_none_or(|named| named != id && named != 0);
    is_in_vain.then(|| Successor { leader: Arc::clone(leader), leaves_stalled })
}
