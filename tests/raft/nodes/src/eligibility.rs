//! One group, alone or on hosts: the troubles that make its nodes ineligible, and who must lead
//! without any.

use std::time::Duration;

use raft_grpc::{GroupId, NodeId, NodeStatus, ProposeError, StateMachine};
use raft_testkit::{Link, Machine, SimCluster, SimHosts, World};

/// Longer than the MTU of [`Trouble::LargePackets`], and not quick.
pub const COMMAND: &[u8] = &[0; 2000];

/// The first wait of a preferred node, the probation after a step-down, and a margin.
const PREFERENCE_DELAY_MAX: Duration = Duration::from_secs(6 + 30 + 4);

/// A fault under which a node still answers heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    FullDisk,
    HungStateMachine,
    LargePackets,
    SlowDisk,
    /// With a log budget, this holds the group back.
    HungSnapshots,
}

impl Trouble {
    pub const ALL: [Self; 5] = [
        Self::FullDisk,
        Self::HungStateMachine,
        Self::LargePackets,
        Self::SlowDisk,
        Self::HungSnapshots,
    ];
}

/// The voters of one group.
pub enum Group<'a, S: StateMachine> {
    Alone(&'a SimCluster<S>),
    OnHosts(&'a SimHosts<S>, GroupId),
}

impl<S: StateMachine> Group<'_, S> {
    pub fn voters(&self) -> Vec<NodeId> {
        match *self {
            Self::Alone(cluster) => cluster.members(),
            Self::OnHosts(hosts, group) => hosts.voters(group),
        }
    }

    pub fn machine(&self, id: NodeId) -> Machine {
        match *self {
            Self::Alone(cluster) => cluster.machine(id),
            Self::OnHosts(hosts, _) => hosts.machine(id),
        }
    }

    pub fn status(&self, id: NodeId) -> Option<NodeStatus> {
        match *self {
            Self::Alone(cluster) => cluster.status(id),
            Self::OnHosts(hosts, group) => hosts.status(id, group),
        }
    }

    pub fn restart(&self, id: NodeId) {
        match *self {
            Self::Alone(cluster) => cluster.restart(id),
            Self::OnHosts(hosts, _) => hosts.restart(id),
        }
    }

    pub async fn propose(&self, id: NodeId) -> Result<(), ProposeError> {
        match *self {
            Self::Alone(cluster) => cluster.propose(id, COMMAND).await.map(drop),
            Self::OnHosts(hosts, group) => hosts.propose(id, group, COMMAND).await.map(drop),
        }
    }

    pub async fn propose_within(&self, id: NodeId, timeout: Duration) -> Result<(), ProposeError> {
        let outcome = match *self {
            Self::Alone(cluster) => cluster.propose_within(id, COMMAND, timeout).await,
            Self::OnHosts(hosts, group) => hosts.propose_within(id, group, COMMAND, timeout).await,
        };
        outcome.map(drop)
    }

    pub async fn write(&self, id: NodeId) -> bool {
        self.propose(id).await.is_ok()
    }

    pub fn inject(&self, world: &World, victim: NodeId, trouble: Trouble) {
        let machine = self.machine(victim);
        match trouble {
            Trouble::FullDisk => machine.disk().set_capacity(Some(machine.disk().used_bytes())),
            Trouble::HungStateMachine => machine.stall_threads(Some("apply")),
            Trouble::HungSnapshots => machine.stall_threads(Some("snapshots")),
            Trouble::SlowDisk => machine.set_sync_time(Some(Duration::from_secs(3))),
            Trouble::LargePackets => {
                for other in self.voters().into_iter().filter(|&id| id != victim) {
                    world.set_link(&machine, &self.machine(other), Link::with_mtu(1200));
                    world.set_link(&self.machine(other), &machine, Link::with_mtu(1200));
                }
            }
        }
    }

    pub fn heal(&self) {
        for id in self.voters() {
            self.machine(id).disk().set_capacity(None);
        }
        match *self {
            Self::Alone(cluster) => cluster.heal(),
            Self::OnHosts(hosts, _) => hosts.heal(),
        }
    }

    /// The leader that all voters know, if none of them has a higher priority.
    fn highest_leader(&self) -> Option<NodeStatus> {
        let all: Vec<_> =
            self.voters().into_iter().map(|id| self.status(id)).collect::<Option<_>>()?;
        let leader = self.status(all[0].raft.leader?)?;
        let agrees = |it: &NodeStatus| {
            it.raft.leader == Some(leader.raft.id) && it.leader_priority <= leader.leader_priority
        };
        let is_settled =
            leader.unfit.is_none() && leader.voters.iter().all(|it| it.unfit.is_none());
        (is_settled && all.iter().all(agrees)).then_some(leader)
    }
}

/// Asserts that, without faults, a voter with the highest priority comes to lead each group, and stays.
pub async fn assert_highest_leads<S: StateMachine>(world: &World, groups: &[Group<'_, S>]) {
    let terms =
        || groups.iter().map(|it| Some(it.highest_leader()?.raft.term)).collect::<Option<Vec<_>>>();
    // Each handover by priority doubles the wait, so the next wait is the first plus all that have passed.
    let deadline = 2 * world.now() + PREFERENCE_DELAY_MAX;
    // What the faults have begun, such as a step-down, may still end.
    world.sleep(Duration::from_secs(3)).await;
    while terms().is_none() {
        assert!(world.now() < deadline, "the highest priority does not lead");
        world.sleep(Duration::from_millis(500)).await;
    }
    let before = terms();
    world.sleep(Duration::from_secs(7)).await;
    assert_eq!(terms(), before, "the term does not stay");
}
