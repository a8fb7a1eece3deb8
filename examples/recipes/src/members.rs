use std::time::Duration;

use raft_grpc::{NodeId, OrderError, RaftHandle, StateMachine};

pub async fn replace<S: StateMachine>(
    node: &RaftHandle<S>,
    old: NodeId,
    new: NodeId,
    new_address: &str,
    timeout: Duration,
) -> Result<(), OrderError> {
    if old == new {
        return Err(OrderError::ReplacesItself(old));
    }
    // Adds a learner: it gets the log, but has no vote.
    node.add_member(new, new_address, timeout).await?;
    // Waits until it has caught up.
    node.promote(new, timeout).await?;
    node.remove_member(old, timeout).await
}
