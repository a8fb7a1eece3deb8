//! Counts the writes that are shed within the limit "A node sheds writes after a backlog" of
//! `docs/guarantees.md`. It looks only at what a caller can see.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use node_tests::simulated::{Cluster, Node, world};
use raft_grpc::{LogIndex, NodeId, NodeStatus, NotApplied, ProposeError, Status, Term};
use raft_testkit::Task;

/// Shedding ends when a node has seen no long queue for this time.
const HYSTERESIS: Duration = Duration::from_secs(10);

pub(super) struct SheddingLimit {
    timeout: Duration,
    seen: Rc<RefCell<Seen>>,
}

#[derive(Default)]
struct Seen {
    first_term: Term,
    /// When each node was first seen with the leader of a term.
    led_since: BTreeMap<(NodeId, Term), Duration>,
    /// A commit index that a node has not applied, and when it was seen.
    unapplied: BTreeMap<NodeId, (LogIndex, Duration)>,
    /// Until when each node may shed.
    may_shed_until: BTreeMap<NodeId, Duration>,
    excused: usize,
}

impl SheddingLimit {
    pub(super) fn new(cluster: &Cluster, timeout: Duration) -> Self {
        let first_term = cluster.leader_node().status().raft.term;
        Self { timeout, seen: Rc::new(RefCell::new(Seen { first_term, ..Seen::default() })) }
    }

    /// The writes that were shed while the limit applied to their node.
    pub(super) fn excused(&self) -> usize {
        self.seen.borrow().excused
    }

    /// Like [`Node::submit`], and observes the node before and after the write.
    pub(super) fn submit(&self, node: &Node, command: Bytes) -> Task<Result<Bytes, ProposeError>> {
        let (timeout, seen, begun) = (self.timeout, Rc::clone(&self.seen), world().now());
        seen.borrow_mut().observe(&node.status(), Duration::ZERO, timeout);
        node.spawn(async move |node| {
            let outcome = node.propose_within(command, timeout).await;
            let (mut seen, status) = (seen.borrow_mut(), node.status());
            if outcome == Err(NotApplied::Busy.into()) && seen.may_shed(status.raft.id) {
                seen.excused += 1;
            }
            // A write that was refused, or found no leader, has measured no queue.
            if !matches!(outcome, Err(ProposeError::NotApplied(_))) {
                seen.observe(&status, world().now() - begun, timeout);
            }
            Ok(outcome?.response)
        })
    }
}

impl Seen {
    fn may_shed(&self, id: NodeId) -> bool {
        self.may_shed_until.get(&id).is_some_and(|&until| world().now() <= until)
    }

    fn observe(&mut self, status: &NodeStatus, latency: Duration, timeout: Duration) {
        let (status, now) = (&status.raft, world().now());
        // A write that has spent more than a quarter of its time without this leader excuses nothing.
        let had_leader = status.leader.is_some() && {
            let since = *self.led_since.entry((status.id, status.term)).or_insert(now);
            now - since >= timeout / 4 * 3
        };
        let is_too_late = had_leader && latency >= timeout / 20 * 19;
        // A run chooses its state machines so that they keep up with all but an election's backlog.
        let lags = self.observe_apply_lag(status) >= timeout / 4 && status.term > self.first_term;
        let is_still_slow = self.may_shed(status.id) && latency >= timeout / 4;
        if is_too_late || lags || is_still_slow {
            self.may_shed_until.insert(status.id, now + HYSTERESIS);
        }
    }

    fn observe_apply_lag(&mut self, status: &Status) -> Duration {
        match self.unapplied.get(&status.id) {
            Some(&(index, since)) if status.applied < index => world().now() - since,
            _ => {
                self.unapplied.insert(status.id, (status.commit, world().now()));
                Duration::ZERO
            }
        }
    }
}
