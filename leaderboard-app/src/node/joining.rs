//! Logs the commands that add a node which waits to be added.

use raft_grpc::{Joining, NodeConfig, NodeId, NodeStatus};
use tokio::sync::watch;

/// The addresses of this node, or placeholders for those that it does not know.
pub(super) struct Addresses {
    raft: String,
    http: String,
}

impl Addresses {
    pub(super) fn from_config(config: &NodeConfig, http: Option<String>) -> Self {
        let raft = config.advertise.as_ref().or(config.peers.get(&config.id));
        let raft = raft.map_or("RAFT", String::as_str).to_owned();
        Self { raft, http: http.unwrap_or_else(|| "HTTP".to_owned()) }
    }
}

/// Logs the commands whenever they change, until the node has a log or stops.
pub(super) async fn log_join_instructions(
    mut status: watch::Receiver<NodeStatus>,
    Addresses { raft, http }: Addresses,
) {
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
            tracing::warn!(node = id.get(), "{}", join_instructions(why, id, &raft, &http));
        }
        told = joining;
        if status.changed().await.is_err() {
            return;
        }
    }
}

fn join_instructions(why: Joining, id: NodeId, raft: &str, http: &str) -> String {
    let (id, add) = (id.get(), format!("`leaderboard members add {} {raft} {http}`", id.get()));
    if why == Joining::Replacement {
        return format!(
            "member {id} has another data directory than this node. Put that directory back, or restore \
             this node from the same backup as its peers, or replace the member: run `leaderboard members remove {id}`, then {add}"
        );
    }
    format!("this node is not a member yet: run {add}")
}
