//! The guard against a poison request: a request that stalls each node which gets it. Retries would
//! carry such a request to all nodes, and stop the whole cluster.
//!
//! A node counts as *stalled* if it fell silent while it had the request. A cluster tolerates the
//! loss of one node of three, or two of five. Once a request has left that many stalled nodes, it
//! is **pinned** to the next node: it stays there even if that node stalls too.
//!
//! But nodes also fail together for other reasons, such as a power cut, so a pin must be able to
//! end. It ends when enough of the request's nodes answer the balancer's health probes. The
//! price is that a poison request can stall another node for each node that recovers.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::nodes::Nodes;
use crate::nodes::node::Node;

/// How often a pinned request checks which of its nodes are down.
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// The nodes that have stalled while they had one request.
#[derive(Default)]
pub(crate) struct StalledNodes(Vec<Arc<Node>>);

impl StalledNodes {
    pub(crate) fn insert(&mut self, node: &Arc<Node>) {
        if !self.contains(node) {
            self.0.push(Arc::clone(node));
        }
    }

    fn contains(&self, node: &Arc<Node>) -> bool {
        self.0.iter().any(|it| Arc::ptr_eq(it, node))
    }

    /// Whether the request is pinned to `node`. It is never pinned to a node that is down already,
    /// because that node is no further loss.
    pub(crate) fn pins_to(&self, node: &Arc<Node>, nodes: &Nodes) -> bool {
        let others = self.0.iter().filter(|it| !Arc::ptr_eq(it, node)).count();
        others >= stalls_max(nodes) && !node.is_down()
    }

    /// Waits until the pin to `node` ends. This counts the nodes that have had the request and are
    /// down. The pin ends once the cluster has been able to tolerate that count for `try_timeout`,
    /// the normal time of one attempt.
    ///
    /// If the request has caused the stalls, `node` is the last to recover. Waiting for
    /// `try_timeout` gives `node` the time to recover too, and to answer.
    pub(crate) async fn wait_unpinned(
        &self,
        node: &Arc<Node>,
        nodes: &Nodes,
        try_timeout: Duration,
    ) {
        let has_had_request = |other: &Arc<Node>| Arc::ptr_eq(other, node) || self.contains(other);
        let mut tolerable_since = Instant::now();
        while tolerable_since.elapsed() < try_timeout {
            sleep(POLL_PAUSE).await;
            // Only the balancer's current nodes count. A node that has returned at another address
            // would stay down at its old address for ever.
            let down = nodes.all().iter().filter(|it| has_had_request(it) && it.is_down()).count();
            if down > stalls_max(nodes) {
                tolerable_since = Instant::now();
            }
        }
    }
}

/// The number of stalled nodes after which a request is pinned. It is at least one: with zero, a
/// request would be pinned to its first node, before anything has stalled.
fn stalls_max(nodes: &Nodes) -> usize {
    nodes.tolerated_failures().max(1)
}

#[cfg(test)]
mod tests {
    use leaderboard_app_http::connector::Connector;
    use tokio::time::timeout;

    use super::*;
    use crate::nodes::health::Observation;

    const TRY_TIMEOUT: Duration = Duration::from_secs(3);

    /// A request that has left the first nodes of a cluster, which are down.
    fn after_stalls(size: usize, stalls: usize) -> (Nodes, StalledNodes) {
        let addresses: Vec<_> = (0..size).map(|at| format!("n{at}:1").parse().unwrap()).collect();
        let nodes = Nodes::new(&addresses, &Connector::new(Duration::ZERO, None), Duration::ZERO);
        let mut stalled = StalledNodes::default();
        for node in &nodes.all()[..stalls] {
            node.observe(Observation::Silent("silent".into()));
            stalled.insert(node);
        }
        (nodes, stalled)
    }

    async fn pin_ends(stalled: &StalledNodes, node: &Arc<Node>, nodes: &Nodes) -> bool {
        timeout(2 * TRY_TIMEOUT, stalled.wait_unpinned(node, nodes, TRY_TIMEOUT)).await.is_ok()
    }

    #[test]
    fn request_after_as_many_stalls_as_tolerated_is_pinned() {
        for (size, pinned_from) in [(2, 1), (3, 1), (4, 1), (5, 2), (7, 3)] {
            for stalls in 0..size {
                let (nodes, stalled) = after_stalls(size, stalls);
                let is_pinned = stalled.pins_to(&nodes.all()[stalls], &nodes);
                assert_eq!(is_pinned, stalls >= pinned_from, "{stalls} of {size}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn pin_among_five_nodes_lasts_while_three_are_down() {
        let (nodes, stalled) = after_stalls(5, 2);
        let all = nodes.all();
        assert!(pin_ends(&stalled, &all[2], &nodes).await);
        all[2].observe(Observation::Silent("silent".into()));
        assert!(!pin_ends(&stalled, &all[2], &nodes).await);
        all[0].observe(Observation::Ready { has_leader: true });
        assert!(pin_ends(&stalled, &all[2], &nodes).await);
    }

    #[tokio::test(start_paused = true)]
    async fn pin_after_return_at_another_address_ends() {
        let (nodes, stalled) = after_stalls(3, 1);
        let mut all = nodes.all().to_vec();
        all[1].observe(Observation::Silent("silent".into()));
        let connector = Connector::new(Duration::ZERO, None);
        all[0] = Arc::new(Node::new("moved:1".parse().unwrap(), &connector, None));
        nodes.replace(all.clone());
        assert!(pin_ends(&stalled, &all[1], &nodes).await);
    }

    #[test]
    fn request_back_at_recovered_node_is_pinned_only_for_the_others() {
        for (stalls, is_pinned) in [(1, false), (2, true)] {
            let (nodes, stalled) = after_stalls(3, stalls);
            let first = &nodes.all()[0];
            assert!(!stalled.pins_to(first, &nodes));
            first.observe(Observation::Ready { has_leader: true });
            assert_eq!(stalled.pins_to(first, &nodes), is_pinned);
        }
    }
}
