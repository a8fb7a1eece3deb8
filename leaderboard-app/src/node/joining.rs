//! Logs the commands that add a node which waits to be added.

use leaderboard_app_ops::advice;
use raft_grpc::{Joining, NodeConfig, NodeId, NodeStatus};
use tokio::sync::watch;

/// The addresses of this node, as far as it knows them.
pub(super) struct Addresses {
    raft: Option<String>,
    http: Option<String>,
}

impl Addresses {
    pub(super) fn from_config(config: &NodeConfig, http: Option<String>) -> Self {
        let raft = config.advertise.as_ref().or(config.peers.get(&config.id));
        Self { raft: raft.cloned(), http }
    }
}

/// Logs the commands whenever they change, until the node has a log or stops.
pub(super) async fn log_join_instructions(
    mut status: watch::Receiver<NodeStatus>,
    addresses: Addresses,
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
            tracing::warn!(node = id.get(), "{}", join_instructions(why, id, &addresses));
        }
        told = joining;
        if status.changed().await.is_err() {
            return;
        }
    }
}

fn join_instructions(why: Joining, id: NodeId, Addresses { raft, http }: &Addresses) -> String {
    let id = id.get();
    let add = advice::add_member(id, raft.as_deref(), http.as_deref());
    if why == Joining::Replacement {
        return advice::replace_member(id, &add);
    }
    format!(
        "this node is not a member yet: run `{add}`. If it is an initial member of a cluster that has \
         never run, start it without --join instead, and name it in the --peers of all nodes"
    )
}
