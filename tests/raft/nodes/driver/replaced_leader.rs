//! Admin calls at a leader that was replaced and does not know it yet. No answer may come from its
//! own view.

use std::time::Duration;

use futures_util::FutureExt as _;
use node_tests::simulated::{Cluster, Counter, Node, TEST_TIMEOUT, block_on, id, simulate, world};
use raft_grpc::{LogIndex, OrderError, RaftHandle, RoleKind};
use raft_testkit::{Link, Task};

const NO_LEADER: OrderError = OrderError::NotLeader { leader: None };

/// Much less than the old leader needs to miss its majority.
const SOON: Duration = Duration::from_millis(300);

#[derive(Clone, Debug)]
enum Call {
    Add(usize, String),
    Promote(usize),
    Remove(usize),
    RemoveAsOf(usize, LogIndex),
    SetVoters(&'static [usize]),
    MoveTo(&'static [usize]),
    Transfer(usize),
}

impl Call {
    fn begin(&self, at: &Node, time: Duration) -> Task<Result<(), OrderError>> {
        let (call, ids) =
            (self.clone(), |all: &[usize]| Vec::from_iter(all.iter().copied().map(id)));
        at.spawn(async move |node: RaftHandle<Counter>| match call {
            Self::Add(it, address) => node.add_member(id(it), &address, time).await,
            Self::Promote(it) => node.promote(id(it), time).await,
            Self::Remove(it) => node.remove_member(id(it), time).await,
            Self::RemoveAsOf(it, index) => node.remove_member_as_of(id(it), index, time).await,
            Self::SetVoters(all) => node.set_voters(&ids(all), time).await,
            Self::MoveTo(all) => node.move_to(&ids(all), time).await,
            Self::Transfer(to) => node.transfer_leadership(Some(id(to)), time).await.map(drop),
        })
    }
}

/// Node 1 leads, and goes on for twenty seconds without a majority. Leases are on, and must not help it.
fn cluster_with_long_leader_timeout(size: usize) -> Cluster {
    let mut cluster = Cluster::new(size).with_config(|it| it.lease_clock_drift_ppm = Some(10_000));
    cluster.configs[0].election_timeout = Duration::from_secs(10);
    let cluster = cluster.start_all();
    cluster.wait_for_cluster_id();
    assert_eq!(cluster.leader_node().transfer_leadership(id(1)), Ok(id(1)));
    cluster.propose(1, 1).expect("nothing is broken");
    cluster
}

/// Node 1 still has the voters 1 to 4. Its successor has removed node 4, and added the learner 5.
fn cluster_with_replaced_leader() -> Cluster {
    let mut cluster = cluster_with_long_leader_timeout(4);
    cluster.add_joining(5);
    cluster.isolate(1);
    let new = cluster.node(cluster.wait_for_new_leader(1));
    new.transfer_leadership(id(2)).expect("three of four run");
    cluster.node(2).remove_member(id(4)).expect("it is removed");
    cluster.node(2).add_member(id(5), &cluster.address(5)).expect("it is added");
    cluster
}

fn assert_unanswered_at_node_1(cluster: &Cluster, calls: &[Call]) {
    let old = cluster.node(1);
    let ends = calls.iter().map(|call| (call, block_on(call.begin(&old, SOON))));
    let answered = Vec::from_iter(ends.filter(|(_, end)| *end != Err(NO_LEADER)));
    assert!(answered.is_empty(), "{answered:?}");
    assert_eq!(old.status().raft.role, RoleKind::Leader, "it must not know of its successor");
}

#[test]
#[ignore = "slow: left to the gate"]
fn needless_call_at_replaced_leader_is_not_confirmed() {
    simulate(|| {
        let cluster = cluster_with_replaced_leader();
        let index = cluster.node(2).status().raft.commit;
        let calls = [
            Call::Add(4, cluster.address(4)),
            Call::Promote(4),
            Call::Remove(5),
            Call::RemoveAsOf(5, index),
            Call::SetVoters(&[1, 2, 3, 4]),
            Call::MoveTo(&[1, 2, 3, 4]),
            Call::Transfer(1),
        ];
        assert_unanswered_at_node_1(&cluster, &calls);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn refusal_by_members_of_replaced_leader_is_not_returned() {
    simulate(|| {
        let cluster = cluster_with_replaced_leader();
        let calls = [
            Call::Promote(5),
            Call::SetVoters(&[1, 2, 5]),
            Call::SetVoters(&[]),
            Call::RemoveAsOf(4, LogIndex(0)),
            Call::Add(4, cluster.address(5)),
            Call::Add(6, cluster.address(4)),
            Call::Transfer(5),
        ];
        assert_unanswered_at_node_1(&cluster, &calls);
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn call_at_replaced_leader_goes_to_successor_after_partition() {
    simulate(|| {
        let cluster = cluster_with_replaced_leader();
        let removal = Call::Remove(5).begin(&cluster.node(1), TEST_TIMEOUT);
        world().heal();
        assert_eq!(block_on(removal), Ok(()));
        assert!(!cluster.leader_node().status().raft.membership.contains(id(5)));
    });
}

/// The first news that the old leader gets is of a successor that has been replaced itself.
#[test]
fn transfer_at_replaced_leader_is_not_completed_by_late_message() {
    simulate(|| {
        let cluster = cluster_with_long_leader_timeout(3);
        cluster.isolate(1);
        cluster.set_links(Link::delayed(Duration::from_millis(1500)), |_, to| to == 1);
        let second = cluster.wait_for_new_leader(1);
        let third = id(5 - second);
        assert_eq!(cluster.node(second).transfer_leadership(third), Ok(third));
        let old = cluster.node(1).with_timeout(Duration::from_secs(2));
        assert_eq!(old.status().raft.role, RoleKind::Leader);
        assert_eq!(old.transfer_leadership(id(second)), Err(NO_LEADER));
    });
}

#[test]
fn needless_call_at_single_node_succeeds() {
    simulate(|| {
        let cluster = Cluster::start_new(1);
        let node = cluster.leader_node();
        for call in [Call::Promote(1), Call::Remove(2), Call::SetVoters(&[1]), Call::Transfer(1)] {
            assert_eq!(block_on(call.begin(&node, SOON)), Ok(()), "{call:?}");
        }
        assert_eq!(node.remove_member(id(1)), Err(OrderError::LastVoter(id(1))));
    });
}

/// Only the majority after the change is needed.
#[test]
#[ignore = "slow: left to the gate"]
fn leader_without_majority_removes_dead_second_voter() {
    simulate(|| {
        let mut cluster = cluster_with_long_leader_timeout(2);
        cluster.kill(2);
        assert_eq!(cluster.node(1).with_timeout(SOON).remove_member(id(9)), Err(NO_LEADER));
        assert_eq!(cluster.node(1).remove_member(id(2)), Ok(()));
        assert_eq!(cluster.propose(1, 1), Ok(2));
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn calls_waiting_for_majority_are_bounded_and_end_at_shutdown() {
    simulate(|| {
        let cluster = cluster_with_long_leader_timeout(3);
        cluster.isolate(1);
        let old = cluster.node(1);
        let begin = |_| Call::Remove(9).begin(&old, TEST_TIMEOUT);
        let mut waiting = Vec::from_iter((0..64).map(begin));
        assert_eq!(old.remove_member(id(9)), Err(OrderError::Busy));
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        old.shutdown();
        for call in waiting {
            assert_eq!(block_on(call), Err(OrderError::ShuttingDown));
        }
    });
}
