//! The last words of a node whose committed entries the leader contradicts. Those of the library name
//! its functions, and an operator needs commands.

use leaderboard_app_ops::advice::{self, Argument};
use raft_grpc::NodeId;

use crate::node::NodeOptions;

pub(super) fn explain(leader: NodeId, node: &NodeOptions) -> String {
    let directory = std::path::absolute(&node.data_dir).unwrap_or_else(|_| node.data_dir.clone());
    let save = advice::command(
        "leaderboard backup save FILE",
        &[Argument::Named("--data-dir", &directory.display())],
    );
    let id = node.id.get();
    let (remove, add) = (advice::remove_member(id), advice::add_member(id, None, None));
    format!(
        "the leader {leader} lacks entries that this node has committed: nodes were started from old copies of \
         their disks, or an only voter with --accept-data-loss. This node may have the only copy of acknowledged scores, so it stays stopped. Keep its \
         supervisor from restarting it, and save them with `{save}`. To go on with them, and without the leader's \
         later writes, restore that file into a new cluster. To rejoin without them, run `{remove}`, start this \
         node with --join and an empty data directory, and run `{add}`"
    )
}
