//! A state machine around `Typed` keeps its checks.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use node_tests::simulated::{Cluster, TEST_TIMEOUT, block_on, id, simulate};
use raft_grpc::typed::{Replicated, Typed, encode_call};
use raft_grpc::{
    AppliedEntry, Capture, CommandId, Consistency, LogIndex, NotApplied, RaftHandle, RestoreError,
    StateMachine,
};
use raft_testkit::{SimCluster, World};

use super::leases::{New, NewCommand, Old, OldCommand, take_for_long};

/// Passes on only what the trait requires.
#[derive(Default)]
struct Wrapper<A: Replicated>(Typed<A>);

impl<A: Replicated> StateMachine for Wrapper<A> {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        self.0.apply(entry)
    }

    fn snapshot(&self) -> Capture {
        self.0.snapshot()
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        self.0.restore(snapshot).map(Self)
    }
}

#[test]
fn wrapped_state_machine_has_deadlines_and_comparisons() {
    World::run(1, async |world| {
        let cluster = SimCluster::start(&world, 1, |_| Wrapper::<Old>::default());
        let run = cluster.with_handle(cluster.leader().await, async |node| {
            let id = node.new_command_id().await.unwrap();
            let call = encode_call::<Old>(id, &OldCommand::Take { millis: 100 }).unwrap();
            let index = node.propose(call).await.unwrap().position.index;
            tokio::time::sleep(Duration::from_secs(17)).await;
            let later = node.committed_entries(index, 1 << 20).await.unwrap().entries;
            (later.len(), node.query(Consistency::Stale, |it| it.0.ends.len()).await.unwrap())
        });
        assert_eq!(run.await.unwrap(), (3, 0), "a tick, a mark and a report");
    });
}

/// Upgrades one node of an old cluster to a wrapper, which has only loaded its snapshot when `work` runs.
fn run_after_graceful_upgrade(
    work: impl AsyncFnOnce(RaftHandle<Wrapper<New>>, CommandId) + 'static,
) {
    let cluster = Cluster::typed();
    let nodes = cluster.start_all_typed::<Old>();
    let id = nodes[0].new_id();
    nodes[0].call_with_id(id, take_for_long()).unwrap();
    nodes[2].state();
    nodes[2].shutdown();
    cluster.machine(3).kill();
    let config = cluster.configs[2].clone();
    block_on(nodes[2].machine.spawn(async move {
        let (node, _task) = raft_grpc::start(config, Wrapper::default()).await.unwrap();
        work(node, id).await;
    }));
    assert_eq!(nodes[0].state().history.len(), 1);
}

#[test]
#[ignore = "slow: left to the gate"]
fn wrapper_refuses_early_and_unreadable_commands_after_restart() {
    simulate(|| {
        run_after_graceful_upgrade(async |node, _| {
            // An old leader would refuse them itself.
            while node.transfer_leadership(Some(id(3)), TEST_TIMEOUT).await.is_err() {}
            let early = encode_call::<New>(CommandId::new(LogIndex(1), 7), &NewCommand::Shout(0));
            for command in [early.unwrap(), "junk".into()] {
                assert_eq!(node.propose(command).await, Err(NotApplied::UnknownCommand.into()));
            }
        });
    });
}

#[test]
#[ignore = "slow: left to the gate"]
fn forget_in_wrapper_drops_responses_after_restart() {
    simulate(|| {
        run_after_graceful_upgrade(async |node, id| {
            node.forget(TEST_TIMEOUT).await.unwrap();
            let again = node.propose(encode_call::<New>(id, &take_for_long()).unwrap()).await;
            assert_eq!(again.unwrap().response[0], 1, "the first byte of a lost response");
        });
    });
}
