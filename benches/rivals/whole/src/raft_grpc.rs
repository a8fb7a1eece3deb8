//! A typed state machine of `raft-grpc`, with the default settings. Each call has an id, so that a
//! retry counts once.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use raft_grpc::typed::{Context, Replicated, Typed};
use raft_grpc::{Consistency, LocalCluster, RaftHandle};
use serde::{Deserialize, Serialize};

use crate::Outcome;
use crate::load::{self, Counters, Figures};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct State(BTreeMap<String, u64>);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Add { name: String, amount: u64 },
}

impl Replicated for State {
    type Command = Command;
    type Response = u64;

    /// So a `LocalCluster` checks no more than a node in production.
    const READS_BACK_EXACTLY: bool = false;

    fn apply(&mut self, Command::Add { name, amount }: Command, _: Context) -> u64 {
        let counter = self.0.entry(name).or_default();
        *counter += amount;
        *counter
    }
}

impl Counters for RaftHandle<Typed<State>> {
    async fn increment(&self, name: String) -> Outcome {
        self.call(Command::Add { name, amount: 1 }).await?;
        Ok(())
    }

    async fn get(&self, name: String) -> Outcome<u64> {
        Ok(self.read(Consistency::Linearizable).await?.0.get(&name).copied().unwrap_or(0))
    }
}

pub async fn measure(directory: &Path) -> Outcome<Vec<Figures>> {
    let cluster = LocalCluster::start(directory, 3, |_| Typed::<State>::default()).await?;
    load::measure(cluster.leader(Duration::from_secs(20)).await.ok_or("no leader")?).await
}
