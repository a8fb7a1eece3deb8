//! What many groups cost: `groups [groups] [seconds]`. Three hosts run as processes of their own,
//! with default settings and logs in the temporary directory. Needs Linux.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use bytes::Bytes;
use raft_grpc::{
    AppliedEntry, Capture, GroupConfig, GroupId, Host, NodeConfig, NodeId, RaftHandle,
    RestoreError, StateMachine,
};
use tokio::task::JoinSet;

type Outcome<T> = Result<T, Box<dyn Error>>;

const WRITERS: usize = 256;
const COMMAND: Bytes = Bytes::from_static(&[7; 64]);

/// A proposal that has left for a leader that hangs waits for its whole timeout.
const TRY_TIME: Duration = Duration::from_millis(500);

/// Longer than idle threads stay.
const SETTLE_TIME: Duration = Duration::from_secs(8);

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, _: &AppliedEntry) -> Bytes {
        self.0 += 1;
        Bytes::new()
    }

    fn is_quick(_: &[u8]) -> bool {
        true
    }

    fn snapshot(&self) -> Capture {
        self.0.to_string().into_bytes().into()
    }

    fn restore(&self, snapshot: &mut dyn io::Read) -> Result<Self, RestoreError> {
        Ok(Self(io::read_to_string(snapshot)?.parse()?))
    }
}

fn main() -> Outcome<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let number = |place: usize, default| arguments.get(place).map_or(Ok(default), |it| it.parse());
    match &arguments[..] {
        [role, id, groups, dir, addresses @ ..] if role == "host" => {
            let peers = (1..).filter_map(NodeId::new).zip(addresses.iter().cloned()).collect();
            serve(id.parse()?, groups.parse()?, dir, peers)
        }
        _ => measure(number(0, 1000)?, number(1, 10)?),
    }
}

fn measure(groups: u64, seconds: u64) -> Outcome<()> {
    let (dir, begin) = (tempfile::tempdir()?, Instant::now());
    let free_address =
        |_| Ok(std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string());
    let addresses = (0..3).map(free_address).collect::<Outcome<Vec<_>>>()?;
    let spawn = |id| Process::spawn(id, groups, dir.path(), &addresses);
    let mut hosts = (1..=3).map(spawn).collect::<Outcome<Vec<_>>>()?;
    ask_all(&mut hosts, "write-to-each")?;
    println!(
        "{groups} groups are bootstrapped, and have taken a write at each host, after {:.1?}",
        begin.elapsed()
    );

    thread::sleep(SETTLE_TIME);
    let before = hosts.iter().map(Process::processor_seconds).collect::<Outcome<Vec<_>>>()?;
    thread::sleep(Duration::from_secs(seconds));
    for (host, before) in hosts.iter().zip(before) {
        let share = (host.processor_seconds()? - before) / seconds as f64;
        println!("idle: {:.1} % of a core, {}", 100.0 * share, host.resources()?);
    }

    let mut in_one_group = None;
    let loads = [("one group", 1, false), ("16 groups", 16, false), ("all groups", groups, false)];
    for (what, groups, is_skewed) in loads.into_iter().chain([("all groups, skewed", groups, true)])
    {
        let processor =
            |hosts: &[Process]| hosts.iter().map(Process::processor_seconds).sum::<Outcome<f64>>();
        let (before, begin) = (processor(&hosts)?, Instant::now());
        let writes = ask_all(&mut hosts, &format!("load {groups} {seconds} {is_skewed}"))? as f64;
        let (rate, micros) =
            (writes / begin.elapsed().as_secs_f64(), (processor(&hosts)? - before) * 1e6 / writes);
        let share = rate / *in_one_group.get_or_insert(rate);
        let resources = hosts[0].resources()?;
        println!(
            "{WRITERS} writers in {what}: {rate:.0}/s, {share:.3} of one group, {micros:.0} µs each; {resources}"
        );
    }

    for (signal, what) in [("-STOP", "hangs"), ("-KILL", "is killed")] {
        thread::sleep(SETTLE_TIME);
        let (led, begin) = (ask_all(&mut hosts, "lead")?, Instant::now());
        let victim =
            hosts.iter_mut().map(|it| ask_all(std::slice::from_mut(it), "lead").ok()).enumerate();
        let (victim, its) = victim.max_by_key(|it| it.1).ok_or("there are hosts")?;
        hosts[victim].signal(signal)?;
        ask_all(std::slice::from_mut(&mut hosts[(victim + 1) % 3]), "write-to-each")?;
        let (its, took) = (its.unwrap_or(0), begin.elapsed());
        println!(
            "the host that leads {its} of {led} idle groups {what}: all take a write after {took:.2?}"
        );
        hosts[victim].signal("-CONT")?;
    }
    Ok(())
}

/// Sends a request to these hosts at once, and returns the sum of their answers.
fn ask_all(hosts: &mut [Process], request: &str) -> Outcome<u64> {
    for host in hosts.iter_mut() {
        writeln!(host.child.stdin.as_mut().ok_or("it has a pipe")?, "{request}")?;
    }
    let answer =
        |host: &mut Process| Ok(host.answers.next().ok_or("a host has ended")??.parse::<u64>()?);
    hosts.iter_mut().map(answer).sum()
}

struct Process {
    child: Child,
    answers: io::Lines<BufReader<ChildStdout>>,
    dir: PathBuf,
}

impl Process {
    fn spawn(id: u64, groups: u64, dir: &Path, addresses: &[String]) -> Outcome<Self> {
        let (mut command, dir) = (Command::new(std::env::current_exe()?), dir.join(id.to_string()));
        command.args(["host", &id.to_string(), &groups.to_string()]).arg(&dir).args(addresses);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let answers = BufReader::new(child.stdout.take().ok_or("it has a pipe")?).lines();
        Ok(Self { child, answers, dir })
    }

    fn signal(&self, signal: &str) -> Outcome<()> {
        Command::new("kill").args([signal, &self.child.id().to_string()]).status()?;
        Ok(())
    }

    fn proc_path(&self, name: &str) -> String {
        format!("/proc/{}/{name}", self.child.id())
    }

    /// Its user and system time, which Linux gives in hundredths.
    fn processor_seconds(&self) -> Outcome<f64> {
        let stat = fs::read_to_string(self.proc_path("stat"))?;
        let times = stat.split(' ').skip(13).take(2).map(str::parse::<f64>);
        Ok(times.sum::<Result<f64, _>>()? / 100.0)
    }

    fn resources(&self) -> Outcome<String> {
        let status = fs::read_to_string(self.proc_path("status"))?;
        let field = |name| -> Outcome<u64> {
            let line = status.lines().find_map(|line| line.strip_prefix(name));
            Ok(line.ok_or("an unknown kernel")?.trim_end_matches("kB").trim().parse()?)
        };
        let (threads, memory) = (field("Threads:")?, field("VmRSS:")? >> 10);
        let descriptors = fs::read_dir(self.proc_path("fd"))?.count();
        let blocks =
            fs::read_dir(&self.dir)?.filter_map(|file| Some(file.ok()?.metadata().ok()?.blocks()));
        let disk = blocks.sum::<u64>() >> 11;
        Ok(format!(
            "{threads} threads, {descriptors} descriptors, {memory} MiB of memory, {disk} MiB of disk"
        ))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill().and_then(|()| self.child.wait()); // It may have ended.
    }
}

/// Runs a host, and answers each line of its input with a number.
#[tokio::main]
async fn serve(id: NodeId, groups: u64, dir: &str, peers: BTreeMap<NodeId, String>) -> Outcome<()> {
    let (listen, config) = (peers[&id].parse()?, GroupConfig::found(peers.keys().copied()));
    let host = Host::start(NodeConfig::new("groups", id, dir, listen, peers)).await?;
    let mut nodes = Vec::new();
    for group in (1..=groups).map(GroupId) {
        nodes.push(host.start_group_with(group, config.clone(), Counter::default()).await?.0);
    }
    let led = |groups| {
        nodes.iter().take(groups).filter(|it| it.leader() == Some(id)).cloned().collect::<Vec<_>>()
    };
    for line in io::stdin().lines() {
        let answer = match line?.split(' ').collect::<Vec<_>>()[..] {
            ["lead"] => led(nodes.len()).len(),
            ["load", groups, seconds, is_skewed] => {
                let (groups, time) = (groups.parse()?, Duration::from_secs(seconds.parse()?));
                let (nodes, end) = (led(groups), Instant::now() + time);
                let writers = (WRITERS * nodes.len() + groups / 2) / groups;
                let nodes = if is_skewed.parse()? { skew(&nodes) } else { nodes };
                write(nodes, writers, move |_| Instant::now() < end).await
            }
            _ => write(nodes.clone(), WRITERS, move |done| (done as u64) < groups).await,
        };
        println!("{answer}");
    }
    Ok(())
}

/// An order in which a tenth of the nodes get nine tenths of the writes.
fn skew<T: Clone>(nodes: &[T]) -> Vec<T> {
    let (hot, cold) = nodes.split_at(nodes.len().div_ceil(10));
    let mut hot = hot.iter().cycle();
    let with_nine_hot = |cold| Vec::from_iter(hot.by_ref().take(9).chain([cold]).cloned());
    if cold.is_empty() { nodes.to_vec() } else { cold.iter().flat_map(with_nine_hot).collect() }
}

/// Writes to one node after the other while `goes_on`, and returns the number of writes.
async fn write(
    nodes: Vec<RaftHandle<Counter>>,
    writers: usize,
    goes_on: impl Fn(usize) -> bool + Copy + Send + 'static,
) -> usize {
    let (nodes, next) = (Arc::new(nodes), Arc::new(AtomicUsize::new(0)));
    let writer = |_| {
        let (nodes, next) = (Arc::clone(&nodes), Arc::clone(&next));
        async move {
            let mut writes = 0;
            while let Some(number) =
                Some(next.fetch_add(1, Ordering::Relaxed)).filter(|&it| goes_on(it))
            {
                let node = &nodes[number % nodes.len()];
                while node.propose_within(COMMAND, TRY_TIME).await.is_err() {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                writes += 1;
            }
            writes
        }
    };
    (0..writers).map(writer).collect::<JoinSet<usize>>().join_all().await.into_iter().sum()
}
