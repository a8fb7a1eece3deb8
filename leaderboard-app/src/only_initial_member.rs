//! The refusal of the only initial member. The library's words name a setting, and an operator needs
//! options.

use std::net::SocketAddr;

use raft_grpc::OnlyInitialMember;

/// Stands for an address that the node does not know, as in the library's list.
const UNKNOWN_ADDRESS: &str = "HOST:PORT";

pub(crate) fn explain(refusal: &OnlyInitialMember) -> String {
    let id = refusal.id.get();
    let mut peers = Vec::new();
    for (peer, address) in &refusal.peers {
        // A node can listen at a wildcard address, but no peer can reach it there.
        let is_wildcard =
            address.parse().is_ok_and(|socket: SocketAddr| socket.ip().is_unspecified());
        let address = if is_wildcard { UNKNOWN_ADDRESS } else { address };
        peers.push(format!("{}={address}", peer.get()));
    }
    let peers = peers.join(",");
    let to_fill_in = if peers.contains(UNKNOWN_ADDRESS) {
        ". Each HOST:PORT is that node's Raft address"
    } else {
        ""
    };
    format!(
        "node {id} has only itself in --peers, so it cannot be in a cluster with other voters: after \
         the loss of its disk it would begin a second one. Restart it on its data directory with \
         `--id {id} --peers {peers}` in place of any --id and --peers that it has, and keep these \
         options. `leaderboard cluster` takes the list as --node-option=--peers=…{to_fill_in}"
    )
}
