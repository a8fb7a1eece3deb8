//! Several nodes whose messages arrive in order, except on links that are cut.

use std::collections::BTreeMap;

use raft_core::{Config, Envelope, Membership, Restored, RoleKind};

use crate::builders::{n, voters};
use crate::test_node::TestNode;

pub struct Cluster {
    pub stands: BTreeMap<u64, TestNode>,
    /// Nodes without a connection to any other.
    pub cut_off: Vec<u64>,
}

impl Cluster {
    /// Nodes 1 to `count` that have never run.
    pub fn new(count: u64) -> Self {
        let ids: Vec<u64> = (1..=count).collect();
        Self::with_members(count, &voters(&ids), |_| {})
    }

    /// Nodes 1 to `count` with these members, and with a changed configuration.
    pub fn with_members(count: u64, members: &Membership, change: impl Fn(&mut Config)) -> Self {
        let stand = |id| {
            let mut config = Config::new(n(id), id);
            change(&mut config);
            (id, TestNode::start(config, Restored::empty(members.clone())))
        };
        Self { stands: (1..=count).map(stand).collect(), cut_off: Vec::new() }
    }

    /// Gives node `id` a log of no-ops with these terms, in `term`.
    pub fn set_log(&mut self, id: u64, term: u64, log: &[u64]) {
        let ids: Vec<u64> = self.stands.keys().copied().collect();
        let disk = TestNode::with_log(&ids, term, log).disk;
        self.node(id).restart_with(disk);
    }

    pub fn node(&mut self, id: u64) -> &mut TestNode {
        self.stands.get_mut(&id).expect("in the room")
    }

    /// Delivers all messages, and those that they cause, until none are left.
    pub fn deliver_all(&mut self) {
        for _ in 0..10_000 {
            let said: Vec<Envelope> =
                self.stands.values_mut().flat_map(|stand| stand.messages.drain(..)).collect();
            if said.is_empty() {
                return;
            }
            for envelope in said {
                let (from, to) = (envelope.from.get(), envelope.to.get());
                if self.cut_off.contains(&from) || self.cut_off.contains(&to) {
                    continue;
                }
                if let Some(stand) = self.stands.get_mut(&to) {
                    stand.deliver(envelope);
                }
            }
        }
        panic!("the nodes never fall silent");
    }

    /// Lets time pass for all nodes, in steps of ten milliseconds.
    pub fn advance(&mut self, millis: u64) {
        self.deliver_all();
        for _ in 0..millis / 10 {
            self.stands.values_mut().for_each(|stand| stand.advance(10));
            self.deliver_all();
        }
    }

    /// Lets the timer of node `id` fire before all others, so that it is elected.
    pub fn elect(&mut self, id: u64) {
        // This is long enough for all nodes to give up an earlier leader.
        self.node(id).fire_timer();
        self.deliver_all();
        assert!(self.node(id).is_leader(), "n{id} is elected");
    }

    /// The terms and ids of all nodes that lead.
    pub fn leaders(&self) -> Vec<(u64, u64)> {
        let leads = |(&id, stand): (&u64, &TestNode)| {
            let (role, term) = stand.role_and_term();
            (role == RoleKind::Leader).then_some((term, id))
        };
        self.stands.iter().filter_map(leads).collect()
    }
}
