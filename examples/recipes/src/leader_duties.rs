use std::time::Duration;

use raft_grpc::typed::Typed;
use raft_grpc::{Consistency, RaftHandle, Term};

use crate::lock::{Command, Lock};

type Node = RaftHandle<Typed<Lock>>;

/// Spawn this on every node. `is_dead` stands for what only this process knows about a holder.
pub async fn run_duties(node: Node, is_dead: impl Fn(u64) -> bool) {
    node.while_leading(|term| revoke_from_dead(&node, term, &is_dead)).await;
}

async fn revoke_from_dead(node: &Node, term: Term, is_dead: &impl Fn(u64) -> bool) {
    loop {
        if let Ok(Some(lease)) = node.query(Consistency::Stale, |lock| lock.lease).await
            && is_dead(lease.holder)
        {
            // After an error, the next round finds the same work.
            let _ = node.call(Command::Revoke { token: lease.token, decided_in: term }).await;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
