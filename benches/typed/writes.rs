//! A typed scoreboard beside the same on raw bytes, on three new nodes.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use raft_grpc::typed::{Context, Replicated, Typed};
use raft_grpc::{AppliedEntry, Capture, LocalCluster, RaftHandle, RestoreError, StateMachine};
use serde::{Deserialize, Serialize};

use crate::Outcome;
use crate::load::{ELECTION_TIMEOUT, Load, Rate, compare_rates};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Board {
    scores: BTreeMap<String, u64>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Add { player: String, points: u64 },
}

impl Replicated for Board {
    type Command = Command;
    type Response = u64;

    /// So a `LocalCluster` checks no more than a node in production.
    const READS_BACK_EXACTLY: bool = false;

    fn apply(&mut self, Command::Add { player, points }: Command, _: Context) -> u64 {
        let score = self.scores.entry(player).or_default();
        *score = score.saturating_add(points);
        *score
    }
}

/// A command is the name of a player.
#[derive(Default)]
struct Raw(BTreeMap<Vec<u8>, u64>);

impl StateMachine for Raw {
    fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
        let score = self.0.entry(entry.command.to_vec()).or_default();
        *score += 1;
        Bytes::copy_from_slice(&score.to_be_bytes())
    }

    fn snapshot(&self) -> Capture {
        let pairs = Vec::from_iter(self.0.clone());
        Capture::new(move |to| Ok(serde_json::to_writer(to, &pairs)?))
    }

    fn restore(&self, snapshot: &mut dyn Read) -> Result<Self, RestoreError> {
        let pairs: Vec<(Vec<u8>, u64)> = serde_json::from_reader(snapshot)?;
        Ok(Self(pairs.into_iter().collect()))
    }
}

const BATCH_CALLERS: u64 = 16;
const BATCH_COMMANDS: u64 = 256;

/// The node that gets the writes.
#[derive(Clone, Copy, Debug)]
enum Place {
    Leader,
    Follower,
}

pub(crate) async fn compare(callers: &[u64]) -> Outcome {
    for &callers in callers {
        let load = Load { callers, batch: 1, offered: None };
        let raw = ("raw", async || pass(load, Place::Leader, propose).await);
        let typed = ("typed", async || pass(load, Place::Leader, call).await);
        println!("{callers} callers: {}", compare_rates(raw, typed).await?);
    }
    Ok(())
}

/// The same number of typed commands at a time, in single calls and in batches.
pub(crate) async fn compare_batches() -> Outcome {
    let singles = Load { callers: BATCH_CALLERS * BATCH_COMMANDS, batch: 1, offered: None };
    let batches = Load { callers: BATCH_CALLERS, batch: BATCH_COMMANDS, offered: None };
    for place in [Place::Leader, Place::Follower] {
        let single = ("single calls", async || pass(singles, place, call).await);
        let batched = ("batches", async || pass(batches, place, call_all).await);
        println!("{place:?}: {}", compare_rates(single, batched).await?);
    }
    Ok(())
}

async fn call_all(node: RaftHandle<Typed<Board>>, first: u64) -> Outcome {
    let add = |number| Command::Add { player: player(number % 1000), points: 1 };
    for result in node.call_all((first..first + BATCH_COMMANDS).map(add)).await {
        result?;
    }
    Ok(())
}

async fn propose(node: RaftHandle<Raw>, number: u64) -> Outcome {
    Ok(node.propose(player(number).into()).await.map(drop)?)
}

async fn call(node: RaftHandle<Typed<Board>>, number: u64) -> Outcome {
    Ok(node.call(Command::Add { player: player(number), points: 1 }).await.map(drop)?)
}

fn player(number: u64) -> String {
    format!("player-{number}")
}

async fn pass<S: StateMachine + Default, F>(
    load: Load,
    place: Place,
    write: fn(RaftHandle<S>, u64) -> F,
) -> Outcome<Rate>
where
    F: Future<Output = Outcome> + Send + 'static,
{
    let dir = tempfile::tempdir()?;
    let cluster = LocalCluster::start(dir.path(), 3, |_| S::default()).await?;
    let leader = cluster.leader(ELECTION_TIMEOUT).await.ok_or("no node leads")?;
    let follows = |node: &RaftHandle<S>| node.status().raft.id != leader.status().raft.id;
    let node = match place {
        Place::Leader => leader,
        Place::Follower => cluster.nodes().into_iter().find(follows).ok_or("no node follows")?,
    };
    let rate = load.run(&node, write).await?;
    cluster.shutdown().await?;
    Ok(rate)
}
