//! Three nodes and a balancer as real processes.

use std::fs::{File, OpenOptions};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::Result;
use super::client::Client;
use super::polling::{Polling, TEST_TIMEOUT};
use super::program::{NodeArguments, command_under};

const NODES: usize = 3;
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);
/// Another program may take a free port before a process uses it. The process then ends with these
/// words, and all processes are started again on other ports.
const STARTS_MAX: usize = 3;
const PORT_TAKEN: &str = "cannot listen on";

/// The network of a node.
pub struct Network {
    pub ip: Ipv4Addr,
    /// The command prefix that runs a program there.
    pub under: Vec<String>,
}

/// Arguments beyond the usual ones.
#[derive(Clone, Copy, Default)]
struct MoreArguments<'a> {
    nodes: &'a [&'a str],
    balancer: &'a [&'a str],
}

/// A running cluster. Its processes end with it: they are killed when this is dropped, and they stop
/// by themselves when this program dies, because their standard input closes.
pub struct Cluster {
    nodes: Vec<Process>,
    raft: Vec<SocketAddr>,
    balancer: Process,
    data: TempDir,
}

impl Cluster {
    /// Starts all processes and waits until they answer, so that each node has opened its log.
    /// Their logs are written to `keep`.
    pub async fn start(keep: &Path) -> Result<Self> {
        Self::start_with_prefix(keep, NODES, |_| Vec::new()).await
    }

    /// Like [`Cluster::start`] with this many nodes. `under` returns a command prefix for a node,
    /// such as `strace` with its options.
    pub async fn start_with_prefix(
        keep: &Path,
        nodes: usize,
        under: impl Fn(usize) -> Vec<String>,
    ) -> Result<Self> {
        Self::start_with(keep, nodes, &under, MoreArguments::default()).await
    }

    /// Like [`Cluster::start`], with more arguments for all processes.
    pub async fn start_with_arguments(keep: &Path, more: &[&str]) -> Result<Self> {
        let more = MoreArguments { nodes: more, balancer: more };
        Self::start_with(keep, NODES, &|_| Vec::new(), more).await
    }

    /// Like [`Cluster::start`], with nodes that do not take a starved peer for a dead one.
    pub async fn start_with_long_timeouts(keep: &Path) -> Result<Self> {
        let nodes = &["--election-timeout=1500ms", "--heartbeat-interval=150ms"];
        Self::start_with(keep, NODES, &|_| Vec::new(), MoreArguments { nodes, balancer: &[] }).await
    }

    async fn start_with(
        keep: &Path,
        nodes: usize,
        under: &impl Fn(usize) -> Vec<String>,
        more: MoreArguments<'_>,
    ) -> Result<Self> {
        for _ in 0..STARTS_MAX {
            let free = free_addresses(2 * nodes + 1)?;
            let (http, raft, listen) = (&free[..nodes], &free[nodes..2 * nodes], free[2 * nodes]);
            if let Some(cluster) =
                Self::spawn_processes(keep, http, raft, listen, under, more).await?
            {
                return Ok(cluster);
            }
        }
        Err(format!("a port was taken {STARTS_MAX} times; see {}", keep.display()).into())
    }

    /// Like [`Cluster::start`], with each node in its network and the balancer at an address of this
    /// process.
    pub async fn start_in_networks(
        keep: &Path,
        networks: &[Network],
        balancer: SocketAddr,
    ) -> Result<Self> {
        let http: Vec<SocketAddr> =
            networks.iter().map(|network| (network.ip, 8081).into()).collect();
        let raft: Vec<SocketAddr> =
            networks.iter().map(|network| (network.ip, 7081).into()).collect();
        let under = |id: usize| networks[id - 1].under.clone();
        let started =
            Self::spawn_processes(keep, &http, &raft, balancer, &under, MoreArguments::default())
                .await?;
        let mut cluster = started.ok_or("a port is taken in a network of our own")?;
        for (node, network) in cluster.nodes.iter_mut().zip(networks) {
            node.restarted_under.clone_from(&network.under);
        }
        Ok(cluster)
    }

    /// Like [`Cluster::start`] at these addresses. `None` if one of them was taken.
    pub async fn try_start_at(
        keep: &Path,
        http: &[SocketAddr],
        raft: &[SocketAddr],
        balancer: SocketAddr,
    ) -> Result<Option<Self>> {
        Self::spawn_processes(keep, http, raft, balancer, &|_| Vec::new(), MoreArguments::default())
            .await
    }

    /// Starts all processes. `None` if a port was taken.
    async fn spawn_processes(
        keep: &Path,
        http: &[SocketAddr],
        raft: &[SocketAddr],
        listen: SocketAddr,
        under: &impl Fn(usize) -> Vec<String>,
        more: MoreArguments<'_>,
    ) -> Result<Option<Self>> {
        let data = tempfile::tempdir()?;
        let nodes = (0..http.len()).map(|at| {
            let directory = node_directory(data.path(), at + 1);
            let mut arguments = node_arguments(at, &directory, http, raft);
            arguments.extend(more.nodes.iter().copied().map(str::to_owned));
            let log = keep.join(format!("node-{}.log", at + 1));
            Process::start(http[at], &under(at + 1), arguments, log)
        });
        let nodes = nodes.collect::<Result<_>>()?;
        let backends = http.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let arguments = ["balancer", "--listen", &listen.to_string(), "--nodes", &backends];
        let mut arguments = arguments.map(str::to_owned).to_vec();
        arguments.extend(more.balancer.iter().copied().map(str::to_owned));
        // The directory is named after the test.
        let test = keep.file_name().unwrap_or_default().as_encoded_bytes();
        arguments.extend(threads_argument(test.iter().copied().map(usize::from).sum()));
        if !listen.ip().is_loopback() {
            arguments.push("--no-api-keys".to_owned());
        }
        let log = keep.join("balancer.log");
        let balancer = Process::start(listen, &[], arguments, log)?;
        let mut cluster = Self { nodes, raft: raft.to_vec(), balancer, data };
        let client = Client::new();
        for node in &mut cluster.nodes {
            if !node.wait_until_serving(&client, "/openapi.json").await? {
                return Ok(None);
            }
        }
        let answers = cluster.balancer.wait_until_serving(&client, "/lb/status").await?;
        Ok(answers.then_some(cluster))
    }

    pub fn ids(&self) -> impl Iterator<Item = usize> {
        1..=self.nodes.len()
    }

    /// The address of the balancer.
    pub fn balancer_address(&self) -> SocketAddr {
        self.balancer.address
    }

    /// The HTTP address of a node.
    pub fn address_of(&self, id: usize) -> SocketAddr {
        self.nodes[id - 1].address
    }

    /// The Raft address of a node.
    pub fn raft_address_of(&self, id: usize) -> SocketAddr {
        self.raft[id - 1]
    }

    /// The data directory of a node.
    pub fn directory_of(&self, id: usize) -> PathBuf {
        node_directory(self.data.path(), id)
    }

    /// The URL of the page through the balancer.
    pub fn url(&self) -> String {
        format!("http://{}/", self.balancer.address)
    }

    /// The URL of the page on one node.
    pub fn url_of(&self, id: usize) -> String {
        format!("http://{}/", self.nodes[id - 1].address)
    }

    /// Kills a node with SIGKILL, so that it cannot flush or close anything. Returns when the
    /// process is gone.
    pub async fn kill(&mut self, id: usize) -> Result<()> {
        Ok(self.nodes[id - 1].child.kill().await?)
    }

    /// Restarts a node that has ended, on its own data. It keeps its network, but has no other
    /// command prefix.
    pub fn restart(&mut self, id: usize) -> Result<()> {
        let node = &mut self.nodes[id - 1];
        node.child = spawn(&node.restarted_under, &node.arguments, &node.log)?;
        Ok(())
    }

    /// Gives a node more arguments, from its next start on.
    pub fn add_arguments(&mut self, id: usize, more: &[&str]) {
        self.nodes[id - 1].arguments.extend(more.iter().map(|&argument| argument.to_owned()));
    }

    /// Pauses a node with SIGSTOP. The node does not notice.
    pub fn pause(&self, id: usize) -> Result<()> {
        self.signal(id, Signal::STOP)
    }

    /// Continues a node with SIGCONT.
    pub fn resume(&self, id: usize) -> Result<()> {
        self.signal(id, Signal::CONT)
    }

    /// The resident memory of a node, in bytes.
    pub fn memory_of(&self, id: usize) -> Result<u64> {
        let pid = self.nodes[id - 1].child.id().ok_or("it has ended")?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")).ok_or("no VmRSS")?;
        Ok(kib.parse::<u64>()? << 10)
    }

    fn signal(&self, id: usize, signal: Signal) -> Result<()> {
        let pid = self.nodes[id - 1].child.id().ok_or("it has ended")?;
        let pid = Pid::from_raw(i32::try_from(pid)?).ok_or("no process")?;
        Ok(kill_process(pid, signal)?)
    }

    /// Waits until a node ends by itself, and returns its exit code.
    pub async fn wait_for_exit(&mut self, id: usize) -> Result<Option<i32>> {
        let Process { child, log, .. } = &mut self.nodes[id - 1];
        // `wait` would close the standard input, which would end the node.
        let open = child.stdin.take();
        let ended = timeout(START_TIMEOUT, child.wait()).await;
        drop(open);
        Ok(ended.map_err(|_| format!("node {id} goes on running; see {}", log.display()))??.code())
    }

    /// Stops a node in order, and returns its exit code.
    pub async fn stop(&mut self, id: usize) -> Result<Option<i32>> {
        drop(self.nodes[id - 1].child.stdin.take());
        self.wait_for_exit(id).await
    }

    /// Starts a node with the next id at these addresses. It waits to be added.
    pub fn start_joining_node(&mut self, http: SocketAddr, raft: SocketAddr) -> Result<()> {
        let id = self.nodes.len() + 1;
        let mut arguments = node_words(id, &self.directory_of(id), http, raft, &self.raft);
        arguments.push("--join".to_owned());
        arguments.extend(threads_argument(id));
        let log = self.balancer.log.with_file_name(format!("node-{id}.log"));
        self.nodes.push(Process::start(http, &[], arguments, log)?);
        self.raft.push(raft);
        Ok(())
    }

    /// Waits until the answer of a node to `GET /v1/cluster` satisfies `holds`, and returns it.
    pub async fn wait_for_view(
        &self,
        id: usize,
        what: &str,
        holds: impl Fn(&Value) -> bool,
    ) -> Result<Value> {
        let (client, polling) = (Client::new(), Polling::start());
        loop {
            match client.get(self.address_of(id), "/v1/cluster").await {
                Ok(view) if holds(&view) => return Ok(view),
                other => polling.sleep_or_fail(format!("node {id}: no {what}: {other:?}")).await?,
            }
        }
    }

    /// Waits until these nodes have applied the same entries, and have the same state.
    pub async fn wait_for_equal_digests(&self, ids: &[usize]) -> Result<()> {
        let polling = Polling::start();
        loop {
            let mut states = Vec::new();
            for &id in ids {
                let view = self.wait_for_view(id, "answer", |_| true).await?;
                states.push([view["applied_index"].clone(), view["digest"].clone()]);
            }
            if states.iter().all(|state| *state == states[0]) {
                return Ok(());
            }
            polling.sleep_or_fail(format!("the nodes differ: {states:?}")).await?;
        }
    }

    /// Runs a command with these nodes as endpoints. It must succeed. Returns its standard output.
    pub async fn run_command(&self, words: &[&str], ids: &[usize]) -> Result<String> {
        let endpoints: Vec<_> = ids.iter().map(|&id| self.address_of(id)).collect();
        let Output { status, stdout, stderr } = command_output(words, &endpoints).await?;
        if !status.success() {
            return Err(format!("{words:?}: {}", String::from_utf8_lossy(&stderr)).into());
        }
        Ok(String::from_utf8(stdout)?)
    }

    /// The log of a node.
    pub fn log_of(&self, id: usize) -> Result<String> {
        Ok(std::fs::read_to_string(&self.nodes[id - 1].log)?)
    }

    /// Runs a node with this id on a directory, with its own ports, until it ends by itself.
    /// Returns its exit code.
    pub async fn run_node(&self, id: usize, directory: PathBuf, log: &Path) -> Result<Option<i32>> {
        let mut child = spawn(&[], &self.twin_arguments(id, &directory)?, log)?;
        // `wait` would close the standard input, which would end the node.
        let _open = child.stdin.take();
        let ended = timeout(START_TIMEOUT, child.wait()).await;
        Ok(ended.map_err(|_| format!("node {id} goes on running; see {}", log.display()))??.code())
    }

    /// Starts a node of another cluster that has these nodes as its peers.
    pub fn start_foreign_node(&self, id: usize, data: &Path, log: &Path) -> Result<Child> {
        let mut arguments = self.twin_arguments(id, data)?;
        arguments.push("--cluster=strangers".to_owned());
        spawn(&[], &arguments, log)
    }

    /// Waits until the log of a node contains these words.
    pub async fn wait_for_log(&self, id: usize, words: &str) -> Result<()> {
        let log = &self.nodes[id - 1].log;
        let polling = Polling::start();
        while !std::fs::read_to_string(log)?.contains(words) {
            polling.sleep_or_fail(format!("{words:?} is not in {}", log.display())).await?;
        }
        Ok(())
    }

    /// The arguments of a second node with this id, on ports of its own.
    fn twin_arguments(&self, id: usize, directory: &Path) -> Result<Vec<String>> {
        let free = free_addresses(2)?;
        let mut http: Vec<_> = self.nodes.iter().map(|node| node.address).collect();
        let mut raft = self.raft.clone();
        (http[id - 1], raft[id - 1]) = (free[0], free[1]);
        Ok(node_arguments(id - 1, directory, &http, &raft))
    }
}

/// Runs a command. Returns whether it has succeeded, and all its output.
pub async fn run_command(words: &[&str], endpoints: &[SocketAddr]) -> Result<(bool, String)> {
    let Output { status, stdout, stderr } = command_output(words, endpoints).await?;
    Ok((status.success(), String::from_utf8([stdout, stderr].concat())?))
}

async fn command_output(words: &[&str], endpoints: &[SocketAddr]) -> Result<Output> {
    let endpoints: Vec<String> = endpoints.iter().map(ToString::to_string).collect();
    let mut command = Command::from(command_under(&[]));
    command.args(words).args(["--endpoints", &endpoints.join(",")]).kill_on_drop(true);
    Ok(timeout(TEST_TIMEOUT, command.output()).await??)
}

fn node_directory(data: &Path, id: usize) -> PathBuf {
    data.join(format!("node-{id}"))
}

/// `1=A,2=B`, as `--peers` takes it.
fn member_list(addresses: &[SocketAddr]) -> String {
    let members = addresses.iter().zip(1..).map(|(address, id)| format!("{id}={address}"));
    members.collect::<Vec<_>>().join(",")
}

fn node_words(
    id: usize,
    data_dir: &Path,
    http: SocketAddr,
    raft: SocketAddr,
    peers: &[SocketAddr],
) -> Vec<String> {
    let (http, raft, peers) = (&http.to_string(), &raft.to_string(), &member_list(peers));
    NodeArguments { id, data_dir, http, raft, peers }.words()
}

fn node_arguments(
    at: usize,
    directory: &Path,
    http: &[SocketAddr],
    raft: &[SocketAddr],
) -> Vec<String> {
    let mut arguments = node_words(at + 1, directory, http[at], raft[at], raft);
    arguments.extend([
        format!("--http-peers={}", member_list(http)),
        // Take a snapshot every few thousand scores, so that a node that was away gets one.
        "--snapshot-after-bytes=64KiB".to_owned(),
        "--trailing-bytes-max=16KiB".to_owned(),
    ]);
    arguments.extend(threads_argument(at));
    if !raft[at].ip().is_loopback() {
        arguments.push("--insecure-peers".to_owned());
    }
    if !http[at].ip().is_loopback() {
        arguments.push("--no-api-keys".to_owned());
    }
    arguments
}

/// Four threads or one, alternately, so that tests use both schedulers on any machine. Benchmarks keep
/// the default.
fn threads_argument(number: usize) -> Option<String> {
    cfg!(debug_assertions).then(|| format!("--threads={}", [4, 1][number % 2]))
}

/// The process of a node or of the balancer.
struct Process {
    /// Its HTTP address.
    address: SocketAddr,
    arguments: Vec<String>,
    log: PathBuf,
    restarted_under: Vec<String>,
    child: Child,
}

impl Process {
    fn start(
        address: SocketAddr,
        under: &[String],
        arguments: Vec<String>,
        log: PathBuf,
    ) -> Result<Self> {
        let child = spawn(under, &arguments, &log)?;
        Ok(Self { address, arguments, log, restarted_under: Vec::new(), child })
    }

    /// Waits until it answers at this path. `false` if it has ended because a port was taken.
    async fn wait_until_serving(&mut self, client: &Client, path: &str) -> Result<bool> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let answer = timeout(START_TIMEOUT, client.get(self.address, path)).await?;
            // Checked after the answer, because the program that took the port may have sent it.
            let ended = self.child.try_wait()?;
            let log = self.log.display();
            match (ended, answer) {
                (Some(_), _) if std::fs::read_to_string(&self.log)?.contains(PORT_TAKEN) => {
                    return Ok(false);
                }
                (Some(status), _) => {
                    let what = &self.arguments[0];
                    return Err(format!("{what} ended with {status}; see {log}").into());
                }
                (None, Ok(_)) => return Ok(true),
                (None, Err(error)) if Instant::now() > deadline => {
                    let address = self.address;
                    return Err(format!("{address} does not answer: {error}; see {log}").into());
                }
                (None, Err(_)) => sleep(POLL).await,
            }
        }
    }
}

fn spawn(under: &[String], arguments: &[String], log: &Path) -> Result<Child> {
    let log: File = OpenOptions::new().create(true).append(true).open(log)?;
    let mut command = Command::from(command_under(under));
    command.args(arguments).arg("--exit-with-stdin");
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).kill_on_drop(true);
    Ok(command.spawn()?)
}

/// Free addresses that differ in their ports.
pub fn free_addresses(count: usize) -> Result<Vec<SocketAddr>> {
    let ip = private_loopback_ip();
    Ok((0..count).map(|_| raft_env::net::reserve_port(ip)).collect::<std::io::Result<_>>()?)
}

/// [`free_addresses`] for a pattern.
pub fn free_address_array<const N: usize>() -> [SocketAddr; N] {
    free_addresses(N).unwrap().try_into().unwrap()
}

/// Any port of an address that no other test uses. Balancers and nodes go on calling a node that
/// has stopped: on a shared address another test may get its port, and take those calls for its own.
pub fn unique_loopback() -> SocketAddr {
    (private_loopback_ip(), 0).into()
}

/// An address on which no other program takes ports, even while a node is down. On Linux all of
/// 127.0.0.0/8 is this machine; on macOS only 127.0.0.1 is, which all tests then share.
fn private_loopback_ip() -> Ipv4Addr {
    crate::raise_open_files_limit();
    // Other programs use 127.0. Test programs that run at once have different process ids, and so
    // begin far from each other.
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let first = std::process::id().wrapping_mul(0x9E37_79B9) >> 8;
    let [_, a, b, c] = (first + COUNT.fetch_add(1, Relaxed)).to_be_bytes();
    let private = Ipv4Addr::new(127, 1 + a % 250, b, c);
    if UdpSocket::bind((private, 0)).is_ok() { private } else { Ipv4Addr::LOCALHOST }
}
