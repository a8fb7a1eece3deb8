//! Logs the commands that add a node which waits to be added.

use raft_grpc::{Joining, NodeId, NodeStatus};
use tokio::sync::watch;

/// Logs the commands whenever they change, until the node has a log or stops. `raft` and `http` are
/// the node's addresses, as far as it knows them.
pub(super) async fn run(
    mut status: watch::Receiver<NodeStatus>,
    raft: Option<String>,
    http: Option<String>,
) {
    let (raft, http) = (raft.as_deref().unwrap_or("RAFT"), http.as_deref().unwrap_or("HTTP"));
    let mut told = None;
    loop {
        let (id, joining) = {
            let status = status.borrow_and_update();
            if status.raft.last.index.0 > 0 {
                return;
            }
            (status.raft.id, status.joining)
        };
        if let Some(why) = joining.filter(|_| joining != told) {
            tracing::warn!(node = id.get(), "{}", advice(why, id, raft, http));
        }
        told = joining;
        if status.changed().await.is_err() {
            return;
        }
    }
}

fn advice(why: Joining, id: NodeId, raft: &str, http: &str) -> String {
    let (id, add) = (id.get(), format!("`leaderboard members add {} {raft} {http}`", id.get()));
    if why == Joining::Replacement {
        return format!(
            "member {id} has another data directory than this node. Put that directory back, or replace the \
             member: run `leaderboard members remove {id}`, then {add}"
        );
    }
    format!("this node is not a member yet: run {add}")
}
