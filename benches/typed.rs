//! The cost of a typed state machine. Needs Linux.
//!
//!     cargo bench -p raft-grpc --features typed --bench typed [-- writes | state PLAYERS]
//!
//! `writes` compares its rate with that of raw bytes without ids. `state` measures a checked snapshot,
//! and the processor time that comparisons take. Without arguments all run, for about twelve minutes.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Read};
use std::process::Command as Process;
use std::time::{Duration, Instant};
use std::{env, fs};

use bytes::Bytes;
use raft_grpc::typed::{Context, Replicated, Typed, encode_call};
use raft_grpc::{
    AppliedEntry, Capture, CommandId, LocalCluster, LogIndex, LogPosition, RaftHandle,
    RestoreError, StateMachine, Term, Timestamp,
};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const PASSES: usize = 9;
const WARM_UP: Duration = Duration::from_millis(300);
const PASS: Duration = Duration::from_millis(1500);

/// As many as a typed state machine remembers.
const CALLS_REMEMBERED: u64 = 100_000;
const ROUNDS: usize = 2;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Board {
    scores: BTreeMap<String, u64>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Command {
    Add { player: String, points: u64 },
    Fill { players: u64 },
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
            Command::Fill { players } => {
                self.scores.extend((0..players).map(|number| (player(number), number)));
                players
            }
        }
    }
}

/// The same board on raw bytes: a command is the name of a player.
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

fn player(number: u64) -> String {
    format!("player-{number}")
}

fn add(number: u64) -> Command {
    Command::Add { player: player(number), points: 1 }
}

#[tokio::main]
async fn main() -> Outcome {
    let arguments = Vec::from_iter(env::args().skip(1).filter(|it| it != "--bench"));
    match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
        ["writes"] => compare_writes().await,
        ["state", players] => {
            measure_snapshot(players.parse()?)?;
            measure_comparisons(players.parse()?).await
        }
        // Each in a process of its own, because an allocator keeps the memory that it has had.
        [] => [&["writes"][..], &["state", "100000"], &["state", "1000000"]]
            .into_iter()
            .try_for_each(|part| match Process::new(env::current_exe()?).args(part).status()? {
                status if status.success() => Ok(()),
                status => Err(format!("{part:?}: {status}").into()),
            }),
        _ => Err("usage: typed [writes | state PLAYERS]".into()),
    }
}

async fn compare_writes() -> Outcome {
    for callers in [1, 64] {
        let (mut raw, mut typed) = (Vec::new(), Vec::new());
        for _ in 0..PASSES {
            let propose = |node: RaftHandle<Raw>, number| async move {
                Ok(node.propose(player(number).into()).await.map(drop)?)
            };
            let call = |node: RaftHandle<Typed<Board>>, number| async move {
                Ok(node.call(add(number)).await.map(drop)?)
            };
            raw.push(writes_per_second(callers, propose).await?);
            typed.push(writes_per_second(callers, call).await?);
        }
        let share = median(typed.iter().zip(&raw).map(|(typed, raw)| typed / raw).collect());
        let (raw, typed) = (median(raw), median(typed));
        println!("{callers} callers: raw {raw:.0}/s, typed {typed:.0}/s, share {share:.2}");
    }
    Ok(())
}

/// At the leader of three new nodes, on a thousand players.
async fn writes_per_second<S: StateMachine + Default, F>(
    callers: u64,
    write: fn(RaftHandle<S>, u64) -> F,
) -> Outcome<f64>
where
    F: Future<Output = Outcome> + Send + 'static,
{
    let dir = tempfile::tempdir()?;
    let cluster = LocalCluster::start(dir.path(), 3, |_| S::default()).await?;
    let leader = cluster.leader(Duration::from_secs(20)).await.ok_or("no leader")?;
    let (begin, mut tasks) = (Instant::now() + WARM_UP, JoinSet::<Outcome<u64>>::new());
    for caller in 0..callers {
        let node = leader.clone();
        tasks.spawn(async move {
            let mut count = 0;
            while begin.elapsed() < PASS {
                write(node.clone(), (caller * 31 + count) % 1000).await?;
                count += u64::from(Instant::now() > begin);
            }
            Ok(count)
        });
    }
    let count = tasks.join_all().await.into_iter().sum::<Outcome<u64>>()?;
    cluster.shutdown().await?;
    Ok(count as f64 / PASS.as_secs_f64())
}

fn measure_snapshot(players: u64) -> Outcome {
    let (empty, mut machine) = (memory_mib("VmRSS")?, Typed::<Board>::default());
    let commands = (0..CALLS_REMEMBERED).map(add).chain([Command::Fill { players }]);
    for (index, command) in (1..).zip(commands) {
        let call = encode_call::<Board>(CommandId::new(LogIndex(index - 1), 0), &command)?;
        let position = LogPosition::new(Term(1), LogIndex(index));
        machine.apply(&AppliedEntry::new(position, Timestamp(0), call));
    }
    let held = memory_mib("VmRSS")? - empty;
    let (mut waits, mut writes) = (Vec::new(), Vec::new());
    for _ in 0..5 {
        let (capture, wait) = milliseconds(|| machine.snapshot());
        let (written, write) = milliseconds(|| capture.write(&mut io::sink()));
        written?;
        waits.push(wait);
        writes.push(write);
    }
    let peak = memory_mib("VmHWM")? - empty;
    let clone = median((0..5).map(|_| milliseconds(|| Board::clone(&machine)).1).collect());
    let (wait, write) = (median(waits), median(writes));
    println!(
        "{players} players: a clone takes {clone:.0} ms; for a snapshot writes wait {wait:.0} ms, and \
         it is written and checked in {write:.0} ms; {held} MiB before, {peak} MiB at the peak"
    );
    Ok(())
}

/// All processor time of a node that takes one write a second, over whole rounds.
async fn measure_comparisons(players: u64) -> Outcome {
    let dir = tempfile::tempdir()?;
    let cluster = LocalCluster::start(dir.path(), 1, |_| Typed::<Board>::default()).await?;
    let node = cluster.leader(Duration::from_secs(20)).await.ok_or("no leader")?;
    node.call(Command::Fill { players }).await?;
    let mut ends = Vec::new();
    let mut comparison = node.watch_comparison();
    while ends.len() <= ROUNDS {
        node.call(add(0)).await?;
        if tokio::time::timeout(Duration::from_secs(1), comparison.changed()).await.is_ok() {
            let used = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime))?;
            ends.push((Instant::now(), used));
        }
    }
    let (passed, used) = (ends[ROUNDS].0 - ends[0].0, ends[ROUNDS].1 - ends[0].1);
    println!(
        "{players} players: a comparison every {:.0} s; the whole node takes {:.2} % of a processor",
        passed.as_secs_f64() / ROUNDS as f64,
        100.0 * used.as_secs_f64() / passed.as_secs_f64()
    );
    Ok(cluster.shutdown().await?)
}

fn memory_mib(field: &str) -> Outcome<u64> {
    let status = fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find(|line| line.starts_with(field));
    let kib = line.and_then(|line| line.split_whitespace().nth(1)).ok_or("no such field")?;
    Ok(kib.parse::<u64>()? / 1024)
}

fn milliseconds<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let begin = Instant::now();
    (work(), begin.elapsed().as_secs_f64() * 1000.0)
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
