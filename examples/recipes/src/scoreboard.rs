use std::collections::BTreeMap;

use raft_grpc::typed::{Context, Replicated, Typed};
use raft_grpc::{Consistency, LocalCluster};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Board {
    pub scores: BTreeMap<String, u64>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    Add { player: String, points: u64 },
    Remove { player: String },
}

impl Replicated for Board {
    type Command = Command;
    type Response = u64;

    fn apply(&mut self, command: Command, _: Context) -> u64 {
        match command {
            Command::Add { player, points } => {
                let score = self.scores.entry(player).or_default();
                *score = score.saturating_add(points);
                *score
            }
            Command::Remove { player } => self.scores.remove(&player).unwrap_or(0),
        }
    }
}

#[tokio::main]
pub async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = tempfile::tempdir()?;
    let cluster = LocalCluster::start(dir.path(), 3, |_| Typed::<Board>::default()).await?;
    let node = &cluster.nodes()[0];
    let score = node.call(Command::Add { player: "alice".into(), points: 10 }).await?;
    println!("{score} {:?}", node.read(Consistency::Linearizable).await?.scores);
    Ok(cluster.shutdown().await?)
}
