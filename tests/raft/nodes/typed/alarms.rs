//! The rounds in which nodes compare their states, and the alarms that they raise.

use std::collections::BTreeSet;

use node_tests::simulated::{SECOND, TypedNode, advance_time, count_lines_with};
use raft_grpc::NodeId;
use raft_grpc::typed::Replicated;

// Parts of the log lines of the two alarms, and of the notice.
pub(super) const DIVERGED: &str = "this node's state differs from that of";
pub(super) const UNENCODABLE: &str = "snapshots and backups will fail";
pub(super) const REORDERED: &str = "has a list in another order";

/// Lets the round pass that the leader begins 10 to 15 s after a change of its state.
pub(super) fn wait_for_round() {
    advance_time(17 * SECOND);
}

/// The same if a follower has to begin it. Even that is well within the promised minute.
pub(super) fn wait_for_round_of_follower() {
    advance_time(29 * SECOND);
}

#[track_caller]
pub(super) fn assert_no_alarm_logged() {
    assert_eq!([DIVERGED, UNENCODABLE].map(|line| count_lines_with(&[line])), [0, 0]);
}

/// Asserts that each of these nodes has found all the others equal, and has no alarm.
#[track_caller]
pub(super) fn assert_all_equal<A: Replicated>(nodes: &[TypedNode<A>]) {
    for node in nodes {
        let others = nodes.iter().map(TypedNode::id).filter(|&id| id != node.id());
        let comparison = node.comparison();
        assert_eq!(comparison.equal, others.collect(), "at {}: {comparison:?}", node.id());
        assert!(comparison.index.is_some() && !comparison.is_alarm(), "{comparison:?}");
    }
}

pub(super) fn numbers(members: &BTreeSet<NodeId>) -> Vec<u64> {
    members.iter().map(|id| id.get()).collect()
}
