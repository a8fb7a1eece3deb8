//! Several [`TestNode`]s, and the messages between them. All times are in milliseconds.

use std::collections::BTreeMap;

use raft_core::{Config, Envelope, LogIndex, Membership, Restored, Write};

use crate::builders::{n, voters};
use crate::test_node::TestNode;

/// How long links and disks take.
pub trait Delays {
    /// When a message arrives that is sent now. `None` loses it.
    fn arrival(&mut self, now: u64, envelope: &Envelope) -> Option<u64>;

    /// When the [stalled](TestNode::stall_disk) disk of a node finishes a write that it gets now.
    /// `None` leaves the write to the test.
    fn sync_end(&mut self, _now: u64, _id: u64) -> Option<u64> {
        None
    }
}

/// Messages arrive at once, and in order.
pub struct NoDelays;

impl Delays for NoDelays {
    fn arrival(&mut self, now: u64, _: &Envelope) -> Option<u64> {
        Some(now)
    }
}

enum InFlight {
    Message(Envelope),
    Write(Write),
}

pub struct Cluster<D = NoDelays> {
    pub nodes: BTreeMap<u64, TestNode>,
    /// Nodes without a connection to any other.
    pub cut_off: Vec<u64>,
    pub delays: D,
    /// The time since the start. A test may move the clock of one node ahead of it.
    pub now: u64,
    /// The highest index that a node has committed.
    pub committed: LogIndex,
    /// By the time of arrival, each with its receiver.
    in_flight: BTreeMap<u64, Vec<(u64, InFlight)>>,
}

impl Cluster {
    /// Nodes 1 to `count` that have never run.
    pub fn new(count: u64) -> Self {
        Self::with_members(count, &voters(&Vec::from_iter(1..=count)), |_| {})
    }

    /// Nodes 1 to `count` with these members, and with a changed configuration.
    pub fn with_members(count: u64, members: &Membership, change: impl Fn(&mut Config)) -> Self {
        let start = |id| {
            let mut config = Config::new(n(id), id);
            change(&mut config);
            TestNode::start(config, Restored::empty(members.clone()))
        };
        Self::with_nodes((1..=count).map(start))
    }

    pub fn with_nodes(nodes: impl IntoIterator<Item = TestNode>) -> Self {
        let nodes = nodes.into_iter().map(|node| (node.id(), node)).collect();
        let (cut_off, now, committed, in_flight) = Default::default();
        Self { nodes, cut_off, delays: NoDelays, now, committed, in_flight }
    }

    pub fn with_delays<D>(self, delays: D) -> Cluster<D> {
        let Self { nodes, cut_off, delays: NoDelays, now, committed, in_flight } = self;
        Cluster { nodes, cut_off, delays, now, committed, in_flight }
    }
}

impl<D: Delays> Cluster<D> {
    pub fn node(&mut self, id: u64) -> &mut TestNode {
        self.nodes.get_mut(&id).expect("the test names a node of its cluster")
    }

    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// The first node that leads.
    pub fn leader(&self) -> Option<u64> {
        self.nodes.values().find(|node| node.is_leader()).map(TestNode::id)
    }

    /// The terms and ids of all nodes that lead.
    pub fn leaders(&self) -> Vec<(u64, u64)> {
        let leaders = self.nodes.values().filter(|node| node.is_leader());
        leaders.map(|node| (node.term(), node.id())).collect()
    }

    /// Gives node `id` a log of no-ops with these terms, in `term`.
    pub fn set_log(&mut self, id: u64, term: u64, log: &[u64]) {
        let disk = TestNode::with_log(&self.ids(), term, log).disk;
        self.node(id).restart_with(disk);
    }

    /// Lets the timer of node `id` fire before all others, so that it is elected.
    pub fn elect(&mut self, id: u64) {
        // This is long enough for all nodes to give up an earlier leader.
        self.node(id).fire_timer();
        self.deliver_all();
        assert!(self.node(id).is_leader(), "n{id} is elected");
    }

    /// Lets time pass for all nodes, in steps of ten milliseconds.
    pub fn advance(&mut self, millis: u64) {
        self.deliver_all();
        (0..millis / 10).for_each(|_| self.tick(10));
    }

    /// Lets time pass in one step: the timers fire, and then the messages arrive.
    pub fn tick(&mut self, millis: u64) {
        self.now += millis;
        self.nodes.values_mut().for_each(|node| node.advance(millis));
        self.deliver_all();
    }

    /// Lets time pass without any input, not even the timers.
    pub fn pause(&mut self, millis: u64) {
        self.now += millis;
        self.nodes.values_mut().for_each(|node| node.pause(millis));
    }

    /// Lets all nodes send, and delivers what is due, round after round until nothing is.
    pub fn deliver_all(&mut self) {
        for _ in 0..10_000 {
            self.ids().into_iter().for_each(|id| self.dispatch(id));
            let Some(due) = self.take_due() else { return };
            due.into_iter().for_each(|(id, arrived)| self.deliver(id, arrived));
        }
        panic!("the nodes never fall silent");
    }

    /// The same without rounds: only a receiver sends, and at once.
    pub fn deliver_due(&mut self) {
        while let Some(due) = self.take_due() {
            for (id, arrived) in due {
                self.deliver(id, arrived);
                self.dispatch(id);
            }
        }
    }

    /// Hands the writes of a node to its disk, and its messages to their links.
    pub fn dispatch(&mut self, id: u64) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        while !node.writes.is_empty()
            && let Some(end) = self.delays.sync_end(self.now, id)
            && let Some(write) = node.writes.pop_front()
        {
            self.in_flight.entry(end).or_default().push((id, InFlight::Write(write)));
        }
        for envelope in node.messages.drain(..) {
            let to = envelope.to.get();
            let is_cut = self.cut_off.contains(&id) || self.cut_off.contains(&to);
            if !is_cut && let Some(arrival) = self.delays.arrival(self.now, &envelope) {
                self.in_flight.entry(arrival).or_default().push((to, InFlight::Message(envelope)));
            }
        }
        if let Some(last) = node.applied.last() {
            self.committed = self.committed.max(last.index);
        }
    }

    fn take_due(&mut self) -> Option<Vec<(u64, InFlight)>> {
        let first = self.in_flight.first_entry()?;
        (*first.key() <= self.now).then(|| first.remove())
    }

    fn deliver(&mut self, id: u64, arrived: InFlight) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        match arrived {
            InFlight::Message(envelope) => node.deliver(envelope),
            InFlight::Write(write) => node.sync(write),
        }
    }
}
