//! A comparison and a snapshot of a large state, at one node that takes a write every 10 ms.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::Ipv4Addr;
use std::process::{self, Command as Process, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

use bytes::Bytes;
use raft_grpc::net::reserve_port;
use raft_grpc::typed::{Context, Replicated, Typed};
use raft_grpc::{NodeConfig, NodeId, RaftHandle, RoleKind};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::load::processor_time;
use crate::{Outcome, USAGE, median};

/// The argument of the process that makes one run.
pub(crate) const RUN: &str = "one-run";

const RUNS: usize = 3;

/// As many as a typed state machine remembers. A snapshot clones their ids and responses too.
const CALLS_REMEMBERED: u64 = 100_000;
const CALLERS: u64 = 500;

const WRITE_PAUSE: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(600);

/// Begins a comparison, as the leader does 10 to 15 s after a write.
const MARK: Bytes = Bytes::from_static(&[0xf1, 1]);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    value: String,
    created: u64,
    changed: u64,
    version: u64,
}

trait Items:
    Extend<(String, Item)>
    + Clone
    + Debug
    + Default
    + PartialEq
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl Items for BTreeMap<String, Item> {}
impl Items for imbl::OrdMap<String, Item> {}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Store<M> {
    items: M,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Fill { keys: u64 },
    Put(u64),
}

impl<M: Items> Replicated for Store<M> {
    type Command = Command;
    type Response = ();

    fn apply(&mut self, command: Command, _: Context) {
        match command {
            Command::Fill { keys } => self.items.extend((0..keys).map(pair)),
            Command::Put(number) => self.items.extend([pair(number)]),
        }
    }
}

/// The keys come in no order, as those of clients do.
fn pair(number: u64) -> (String, Item) {
    let hash = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let value = format!("{hash:016x} ").repeat(9)[..150].to_owned();
    (format!("key/{hash:016x}"), Item { value, created: number, changed: number + 7, version: 1 })
}

#[derive(Serialize, Deserialize)]
struct Run {
    resting_mib: f64,
    snapshot_mib: f64,
    comparison: Cost,
    snapshot: Cost,
}

#[derive(Serialize, Deserialize)]
struct Cost {
    seconds: f64,
    processor_seconds: f64,
    longest_write_ms: f64,
    /// Of the process so far.
    peak_mib: f64,
}

/// Prints medians. Each run has a process of its own, because an allocator keeps the memory that
/// it has had, and a node pauses after a costly comparison.
pub(crate) fn measure(keys: u64, collections: &[&str]) -> Outcome {
    for collection in collections {
        let mut runs = Vec::<Run>::new();
        for _ in 0..RUNS {
            let mut process = Process::new(env::current_exe()?);
            process.args([RUN, &keys.to_string(), collection]).stderr(Stdio::inherit());
            let output = process.output()?;
            output.status.success().then_some(()).ok_or("a run has failed")?;
            runs.push(serde_json::from_slice(&output.stdout)?);
        }
        println!(
            "{keys} keys in {collection}: {:.0} MiB at rest, {:.0} MiB as a snapshot",
            median(runs.iter().map(|it| it.resting_mib)),
            median(runs.iter().map(|it| it.snapshot_mib)),
        );
        print_costs("comparison", &Vec::from_iter(runs.iter().map(|it| &it.comparison)));
        print_costs("snapshot", &Vec::from_iter(runs.iter().map(|it| &it.snapshot)));
    }
    Ok(())
}

fn print_costs(name: &str, costs: &[&Cost]) {
    let of = |part: fn(&Cost) -> f64| median(costs.iter().map(|it| part(it)));
    println!(
        "  {name}: longest write {:.0} ms; {:.2} s of CPU in {:.2} s; {:.0} MiB at the peak",
        of(|it| it.longest_write_ms),
        of(|it| it.processor_seconds),
        of(|it| it.seconds),
        of(|it| it.peak_mib),
    );
}

pub(crate) async fn run(keys: u64, collection: &str) -> Outcome {
    match collection {
        "btree" => run_with::<BTreeMap<String, Item>>(keys).await,
        "imbl" => run_with::<imbl::OrdMap<String, Item>>(keys).await,
        _ => Err(USAGE.into()),
    }
}

/// Uses no `LocalCluster`, whose comparisons and snapshots check more than those of production.
async fn run_with<M: Items>(keys: u64) -> Outcome {
    let (dir, address) = (tempfile::tempdir()?, reserve_port(Ipv4Addr::LOCALHOST)?);
    let id = NodeId::new(1).expect("not zero");
    let peers = BTreeMap::from([(id, address.to_string())]);
    let config = NodeConfig::new("bench", id, dir.path().join("node"), address, peers);
    let (node, _task) = &raft_grpc::start(config, Typed::<Store<M>>::default()).await?;
    node.watch_status().wait_for(|it| it.raft.role == RoleKind::Leader).await?;
    remember_calls(node).await?;
    node.call(Command::Fill { keys }).await?;
    let resting_mib = memory_mib("VmRSS")?;
    let comparison = cost_of(node, keys, async {
        let mark = node.propose(MARK).await?.position.index;
        let is_alarm =
            node.watch_comparison().wait_for(|it| it.index >= Some(mark)).await?.is_alarm();
        if is_alarm { Err("the comparison has raised an alarm".into()) } else { Ok(()) }
    });
    let comparison = comparison.await?;
    let snapshot = cost_of(node, keys, async { Ok(node.snapshot(TIMEOUT).await.map(drop)?) });
    let snapshot = snapshot.await?;
    let mut status = node.watch_status();
    let taken = status.wait_for(|it| it.raft.snapshot.is_some()).await?.raft.snapshot;
    let snapshot_mib = taken.map_or(0.0, |it| it.length as f64 / f64::from(1 << 20));
    let run = Run { resting_mib, snapshot_mib, comparison, snapshot };
    println!("{}", serde_json::to_string(&run)?);
    drop(dir);
    process::exit(0) // A shutdown would take another snapshot.
}

async fn remember_calls<M: Items>(node: &RaftHandle<Typed<Store<M>>>) -> Outcome {
    let mut callers = JoinSet::<Outcome>::new();
    for _ in 0..CALLERS {
        let node = node.clone();
        callers.spawn(async move {
            for _ in 0..CALLS_REMEMBERED / CALLERS {
                node.call(Command::Put(0)).await?;
            }
            Ok(())
        });
    }
    callers.join_all().await.into_iter().collect()
}

async fn cost_of<M: Items>(
    node: &RaftHandle<Typed<Store<M>>>,
    keys: u64,
    work: impl Future<Output = Outcome>,
) -> Outcome<Cost> {
    let (begin, used) = (Instant::now(), processor_time());
    let (mut work, mut longest) = (std::pin::pin!(work), Duration::ZERO);
    for number in 0.. {
        if let Ok(outcome) = timeout(WRITE_PAUSE, &mut work).await {
            outcome?;
            break;
        }
        let sent = Instant::now();
        node.call(Command::Put(number % keys.max(1))).await?;
        longest = longest.max(sent.elapsed());
    }
    Ok(Cost {
        seconds: begin.elapsed().as_secs_f64(),
        processor_seconds: (processor_time() - used).as_secs_f64(),
        longest_write_ms: longest.as_secs_f64() * 1000.0,
        peak_mib: memory_mib("VmHWM")?,
    })
}

fn memory_mib(field: &str) -> Outcome<f64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find(|line| line.starts_with(field));
    let kib = line.and_then(|line| line.split_whitespace().nth(1)).ok_or("no such field")?;
    Ok(kib.parse::<f64>()? / 1024.0)
}
