//! The smallest replicated state machine: a counter on three nodes, all in this process, each with
//! its own log. One of them is stopped and restarted. `cargo run --example counter`
//!
//! In production each node is a separate process: see `docs/library.md`.

use std::error::Error;
use std::time::Duration;

use raft_grpc::typed::{Context, Replicated, Typed};
use raft_grpc::{Consistency, LocalCluster};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Counter {
    count: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Add(u64),
}

impl Replicated for Counter {
    type Command = Command;
    type Response = u64;

    /// Every node calls this with the same commands in the same order, so it must be deterministic.
    fn apply(&mut self, Command::Add(step): Command, _: Context) -> u64 {
        // An overflow must not cause a panic: the command is in every node's log.
        self.count = self.count.saturating_add(step);
        self.count
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let mut cluster = LocalCluster::start(dir.path(), 3, |_| Typed::<Counter>::default()).await?;
    let leader = cluster.leader(Duration::from_secs(10)).await.ok_or("no leader in ten seconds")?;
    let leader = leader.status().raft.id;
    println!("{leader} leads");

    // Any node takes commands: followers forward them.
    for node in cluster.nodes() {
        let count = node.call(Command::Add(10)).await?;
        println!("{} added 10, which makes {count}", node.status().raft.id);
    }

    cluster.stop(leader).await?;
    let [other, ..] = &cluster.nodes()[..] else { return Err("two are left".into()) };
    let count = other.call(Command::Add(12)).await?;
    println!("{leader} is stopped; 12 more make {count}");

    // The restarted node has caught up, and its linearizable reads are as fresh as those of the
    // others.
    cluster.restart(leader, Typed::default()).await?;
    for node in cluster.nodes() {
        let count = node.read(Consistency::Linearizable).await?.count;
        println!("{} says {count}", node.status().raft.id);
        assert_eq!(count, 42);
    }
    Ok(cluster.shutdown().await?)
}
