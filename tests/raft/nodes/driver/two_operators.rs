//! A change of the members waits for a learner, and another operator changes them meanwhile.

use node_tests::simulated::{
    Cluster, Node, SECOND, TEST_TIMEOUT, advance_time, block_on, id, simulate, wait_until,
};
use raft_grpc::{NodeId, OrderError};
use raft_testkit::Task;

/// The voters 1 to 3, of which 1 leads, and the learners 4 and 5. Node 4 does not run yet.
fn cluster_with_silent_learner() -> Cluster {
    let mut cluster = Cluster::start_new(3);
    cluster.wait_for_cluster_id();
    cluster.node(1).lead();
    for number in [4, 5] {
        cluster.add_joining(number);
        cluster.node(1).add_member(id(number), &cluster.address(number)).expect("it is added");
    }
    cluster.start(5);
    cluster
}

/// Returns when the request waits at the leader.
fn waiting<T>(request: Task<T>) -> Task<T> {
    advance_time(SECOND);
    request
}

fn begin_replacement_of_3(cluster: &Cluster, at: &Node) -> Task<Result<(), OrderError>> {
    let address = cluster.address(4);
    waiting(
        at.spawn(async move |node| node.replace_member(id(3), id(4), &address, TEST_TIMEOUT).await),
    )
}

#[track_caller]
fn assert_voters(cluster: &Cluster, expected: &[usize]) {
    let expected: Vec<NodeId> = expected.iter().copied().map(id).collect();
    assert_eq!(cluster.node(1).status().raft.membership.voters(), expected);
}

#[test]
fn set_voters_and_move_keep_voter_that_was_promoted_meanwhile() {
    for (at, is_move) in [(1, false), (2, false), (2, true)] {
        simulate(move || {
            let mut cluster = cluster_with_silent_learner();
            wait_until("the address", || cluster.node(at).handle.addresses().contains_key(&id(4)));
            let change = waiting(cluster.node(at).spawn(async move |node| {
                let voters = [1, 2, 4].map(id);
                match is_move {
                    true => node.move_to(&voters, TEST_TIMEOUT).await,
                    false => node.set_voters(&voters, TEST_TIMEOUT).await,
                }
            }));
            cluster.node(3).promote(id(5)).expect("it has caught up");
            cluster.start(4);
            assert_eq!(block_on(change), Err(OrderError::PromotedMeanwhile(id(5))));
            assert_voters(&cluster, &[1, 2, 3, 5]);
        });
    }
}

#[test]
fn retry_with_named_removals_keeps_voter_that_was_promoted_since_first_call() {
    for is_move in [false, true] {
        simulate(move || {
            let mut cluster = cluster_with_silent_learner();
            let replace_3 = |at: Node, voters: &[usize], timeout| {
                let voters = Vec::from_iter(voters.iter().copied().map(id));
                block_on(at.spawn(async move |node| match is_move {
                    true => node.move_to_removing(&voters, &[id(3)], timeout).await,
                    false => node.set_voters_removing(&voters, &[id(3)], timeout).await,
                }))
            };
            replace_3(cluster.node(1), &[1, 2, 4], SECOND).expect_err("node 4 does not run");
            cluster.node(3).promote(id(5)).expect("it has caught up");
            cluster.start(4);

            let retry = replace_3(cluster.node(1), &[1, 2, 4], TEST_TIMEOUT);
            assert_eq!(retry, Err(OrderError::UnnamedRemoval(id(5))));
            assert_voters(&cluster, &[1, 2, 3, 5]);

            for _ in 0..2 {
                assert_eq!(replace_3(cluster.node(1), &[1, 2, 4, 5], TEST_TIMEOUT), Ok(()));
            }
            assert_voters(&cluster, &[1, 2, 4, 5]);
        });
    }
}

#[test]
fn set_voters_succeeds_after_change_that_adds_no_voter() {
    simulate(|| {
        let mut cluster = cluster_with_silent_learner();
        let change = waiting(
            cluster
                .node(2)
                .spawn(async |node| node.set_voters(&[1, 2, 4].map(id), TEST_TIMEOUT).await),
        );
        cluster.node(3).remove_member(id(5)).expect("it is removed");
        cluster.start(4);
        assert_eq!(block_on(change), Ok(()));
        assert_voters(&cluster, &[1, 2, 4]);
    });
}

#[test]
fn replacement_keeps_node_that_has_taken_old_id_meanwhile() {
    simulate(|| {
        let mut cluster = cluster_with_silent_learner();
        let replacement = begin_replacement_of_3(&cluster, &cluster.node(2));
        cluster.kill(3);
        let colleague = cluster.node(1);
        colleague.remove_member(id(3)).expect("it is removed");
        let successor = cluster.add_joining(3);
        cluster.start(successor);
        colleague.add_member(id(3), &cluster.address(successor)).expect("it is added");
        colleague.promote(id(3)).expect("it catches up");

        cluster.start(4);
        assert_eq!(block_on(replacement), Err(OrderError::AddedMeanwhile(id(3))));
        assert_voters(&cluster, &[1, 2, 3, 4]);
    });
}

#[test]
fn replacement_whose_learner_is_removed_meanwhile_says_so() {
    simulate(|| {
        let cluster = cluster_with_silent_learner();
        let replacement = begin_replacement_of_3(&cluster, &cluster.node(2));
        cluster.node(1).remove_member(id(4)).expect("it is removed");
        assert_eq!(block_on(replacement), Err(OrderError::RemovedMeanwhile(id(4))));
        assert_voters(&cluster, &[1, 2, 3]);
    });
}
