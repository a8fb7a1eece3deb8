use std::{error::Error, time::Duration};

use raft_grpc::{Consistency, NodeStatus, RaftHandle, RoleKind, StateMachine, Term};
use tokio::time::sleep;

use crate::lock::{Command, Lock};
use crate::versions::encode;

const INTERVAL: Duration = Duration::from_millis(100);

/// Spawn this on every node. `is_dead` stands for what only this process knows about a holder.
pub async fn run_duties(node: RaftHandle<Lock>, is_dead: impl Fn(u64) -> bool) {
    while_leading(&node, |term| watch_lease(&node, term, &is_dead)).await;
}

async fn watch_lease(node: &RaftHandle<Lock>, term: Term, is_dead: &impl Fn(u64) -> bool) {
    loop {
        if let Ok(Some(lease)) = node.query(Consistency::Stale, |lock| lock.lease).await {
            // After an error, the next round finds the same work.
            if node.time() >= lease.until {
                let _ = propose(node, Command::Tick).await;
            } else if is_dead(lease.holder) {
                let revoke = Command::Revoke { token: lease.token, decided_in: term };
                let _ = propose(node, revoke).await;
            }
        }
        sleep(INTERVAL).await;
    }
}

async fn propose(node: &RaftHandle<Lock>, command: Command) -> Result<(), Box<dyn Error>> {
    node.propose(encode(&command)?).await?;
    Ok(())
}

/// Starts `duty` once in each term in which this node leads, and drops it when the node learns that
/// it leads no more. Returns when the node has stopped.
pub async fn while_leading<S: StateMachine, F: Future<Output = ()>>(
    node: &RaftHandle<S>,
    mut duty: impl FnMut(Term) -> F,
) {
    let leads = |status: &NodeStatus| status.raft.role == RoleKind::Leader;
    let mut status = node.watch_status();
    loop {
        let Ok(term) = status.wait_for(leads).await.map(|it| it.raft.term) else { return };
        let work = async {
            // A new leader may not have applied all that its predecessors have committed.
            while node.query(Consistency::Linearizable, |_| ()).await.is_err() {
                sleep(INTERVAL).await;
            }
            duty(term).await;
            std::future::pending().await
        };
        let has_stopped = tokio::select! {
            biased;
            end = status.wait_for(|it| !leads(it) || it.raft.term != term) => end.is_err(),
            never = work => never,
        };
        if has_stopped {
            return;
        }
    }
}
