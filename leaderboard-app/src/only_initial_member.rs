//! The refusal of the only initial member. The library's words name a setting, and an operator needs
//! options.

use raft_grpc::OnlyInitialMember;

pub(crate) fn explain(refusal: &OnlyInitialMember) -> String {
    let id = refusal.id.get();
    let peers = refusal.peers.iter().map(|(id, address)| format!("{}={address}", id.get()));
    let peers = Vec::from_iter(peers).join(",");
    format!(
        "node {id} has only itself in --peers, so it cannot be in a cluster with other voters: after \
         the loss of its disk it would begin a second one. Restart it on its data directory with \
         `--id {id} --peers {peers}`, and keep these options"
    )
}
