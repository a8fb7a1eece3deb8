//! Counts the writes that are shed within the limit "A node sheds writes after a backlog" of
//! `docs/guarantees.md`. It looks only at what a caller can see.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use node_tests::simulated::{Cluster, Node, world};
use raft_grpc::{LogIndex, NodeId, NodeStatus, NotApplied, ProposeError, Term};
use raft_testkit::Task;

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
    /// The nodes that have met the limit.
    may_shed: BTreeSet<NodeId>,
    excused: usize,
}

impl SheddingLimit {
    pub(super) fn new(cluster: &Cluster, timeout: Duration) -> Self {
        let first_term = cluster.leader_node().status().raft.term;
        Self { timeout, seen: Rc::new(RefCell::new(Seen { first_term, ..Seen::default() })) }
    }

    /// The writes that a node has shed after it had met the limit.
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
            if outcome == Err(NotApplied::Busy.into()) && seen.may_shed.contains(&status.raft.id) {
                seen.excused += 1;
            }
            seen.observe(&status, world().now() - begun, timeout);
            Ok(outcome?.response)
        })
    }
}

impl Seen {
    fn observe(&mut self, status: &NodeStatus, latency: Duration, timeout: Duration) {
        let (status, now) = (&status.raft, world().now());
        // A write that has spent more than a quarter of its time without this leader excuses nothing.
        if status.leader.is_some() {
            let since = *self.led_since.entry((status.id, status.term)).or_insert(now);
            if latency >= timeout / 20 * 19 && now - since >= timeout / 4 * 3 {
                self.may_shed.insert(status.id);
            }
        }
        match self.unapplied.get(&status.id) {
            // A run chooses its state machines so that they keep up with all but an election's backlog.
            Some(&(index, since)) if status.applied < index => {
                if now - since >= timeout / 4 && status.term > self.first_term {
                    self.may_shed.insert(status.id);
                }
            }
            _ => {
                self.unapplied.insert(status.id, (status.commit, now));
            }
        }
    }
}
