//! A program that uses the three items of `leaderboard-app/README.md`. It compiles with the last
//! release, and must go on compiling.

use std::error::Error;
use std::net::SocketAddr;
use std::process::ExitCode;

use leaderboard_app::leaderboard::Leaderboard;
use leaderboard_app::node::{Node, NodeError, NodeSettings};
use raft_grpc::{Consistency, NodeConfig, RaftHandle, StateMachine};

/// Runs a node inside this process, and reads its state.
pub async fn run_node(raft: NodeConfig, http: SocketAddr) -> Result<(), Box<dyn Error>> {
    let node = Node::start(NodeSettings::new(raft, http)).await?;
    let handle: &RaftHandle<Leaderboard> = node.raft();
    let boards = handle.query(Consistency::Linearizable, |state| state.boards().len()).await?;
    println!("{} serves {boards} boards", node.http_address());
    Ok(node.run_until(std::future::pending()).await?)
}

/// Stops a node at once.
pub async fn stop_node(node: Node) -> Result<(), NodeError> {
    node.stop().await
}

/// Runs the whole program.
pub fn run_program() -> ExitCode {
    leaderboard_app::cli::run_from(["leaderboard", "status"])
}

/// Copies the replicated state through a snapshot, without a node.
pub fn copy_state() -> Result<bool, Box<dyn Error + Send + Sync>> {
    let (state, mut snapshot) = (Leaderboard::default(), Vec::new());
    state.snapshot().write(&mut snapshot)?;
    Ok(state.restore(&mut &snapshot[..])?.digest() == state.digest())
}
