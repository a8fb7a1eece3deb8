//! Three nodes and a balancer as real processes, each running this program.

use std::fs::{File, OpenOptions};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use super::Result;
use super::client::Client;

/// The first argument that makes this program a node or a balancer.
pub(crate) const RUN_LEADERBOARD: &str = "run-leaderboard";

const NODES: usize = 3;
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);
/// Another program may take a free port before a process uses it. The process then ends with these
/// words, and all processes are started again on other ports.
const STARTS_MAX: usize = 3;
const PORT_TAKEN: &str = "cannot listen on";

/// The network of a node.
#[allow(dead_code, reason = "not every test has networks")]
pub(crate) struct Network {
    pub(crate) ip: Ipv4Addr,
    /// The command prefix that runs a program there.
    pub(crate) under: Vec<String>,
}

/// The variable with the election timeout of the nodes, for a test in a process of its own.
pub(crate) const ELECTION_TIMEOUT_VARIABLE: &str = "TEST_ELECTION_TIMEOUT";

/// A running cluster. Its processes end with it: they are killed when this is dropped, and they stop
/// by themselves when this program dies, because their standard input closes.
pub(crate) struct Cluster {
    nodes: Vec<Process>,
    raft: Vec<SocketAddr>,
    balancer: Process,
    data: TempDir,
}

impl Cluster {
    /// Starts all processes and waits until they answer, so that each node has opened its log.
    /// Their logs are written to `keep`.
    pub(crate) async fn start(keep: &Path) -> Result<Self> {
        Self::start_with_prefix(keep, NODES, |_| Vec::new()).await
    }

    /// Like [`Cluster::start`] with this many nodes. `under` returns a command prefix for a node,
    /// such as `strace` with its options.
    pub(crate) async fn start_with_prefix(
        keep: &Path,
        nodes: usize,
        under: impl Fn(usize) -> Vec<String>,
    ) -> Result<Self> {
        for _ in 0..STARTS_MAX {
            if let Some(cluster) = Self::try_start(keep, nodes, &under).await? {
                return Ok(cluster);
            }
        }
        Err(format!("a port was taken {STARTS_MAX} times; see {}", keep.display()).into())
    }

    /// Like [`Cluster::start`], with each node in its network and the balancer at an address of this
    /// process.
    #[allow(dead_code, reason = "not every test has networks")]
    pub(crate) async fn start_in_networks(
        keep: &Path,
        networks: &[Network],
        balancer: SocketAddr,
    ) -> Result<Self> {
        let http: Vec<SocketAddr> =
            networks.iter().map(|network| (network.ip, 8081).into()).collect();
        let raft: Vec<SocketAddr> =
            networks.iter().map(|network| (network.ip, 7081).into()).collect();
        let under = |id: usize| networks[id - 1].under.clone();
        let started = Self::spawn_processes(keep, &http, &raft, balancer, &under).await?;
        let mut cluster = started.ok_or("a port is taken in a network of our own")?;
        for (node, network) in cluster.nodes.iter_mut().zip(networks) {
            node.restarted_under.clone_from(&network.under);
        }
        Ok(cluster)
    }

    /// Like [`Cluster::start`] at these addresses. `None` if one of them was taken.
    pub(crate) async fn try_start_at(
        keep: &Path,
        http: &[SocketAddr],
        raft: &[SocketAddr],
        balancer: SocketAddr,
    ) -> Result<Option<Self>> {
        Self::spawn_processes(keep, http, raft, balancer, &|_| Vec::new()).await
    }

    /// Starts all processes. `None` if a port was taken.
    async fn try_start(
        keep: &Path,
        nodes: usize,
        under: &impl Fn(usize) -> Vec<String>,
    ) -> Result<Option<Self>> {
        let free = free_addresses(2 * nodes + 1)?;
        let (http, raft, listen) = (&free[..nodes], &free[nodes..2 * nodes], free[2 * nodes]);
        Self::spawn_processes(keep, http, raft, listen, under).await
    }

    async fn spawn_processes(
        keep: &Path,
        http: &[SocketAddr],
        raft: &[SocketAddr],
        listen: SocketAddr,
        under: &impl Fn(usize) -> Vec<String>,
    ) -> Result<Option<Self>> {
        let data = tempfile::tempdir()?;
        let nodes = (0..http.len()).map(|at| {
            let directory = node_directory(data.path(), at + 1);
            let arguments = node_arguments(at, &directory, http, raft);
            let log = keep.join(format!("node-{}.log", at + 1));
            Process::start(http[at], &under(at + 1), arguments, log)
        });
        let nodes = nodes.collect::<Result<_>>()?;
        let backends = http.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let arguments = ["balancer", "--listen", &listen.to_string(), "--nodes", &backends];
        let mut arguments = arguments.map(str::to_owned).to_vec();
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

    pub(crate) fn ids(&self) -> impl Iterator<Item = usize> {
        1..=self.nodes.len()
    }

    /// The address of the balancer.
    pub(crate) fn balancer_address(&self) -> SocketAddr {
        self.balancer.address
    }

    /// The HTTP address of a node.
    pub(crate) fn address_of(&self, id: usize) -> SocketAddr {
        self.nodes[id - 1].address
    }

    /// The Raft address of a node.
    pub(crate) fn raft_address_of(&self, id: usize) -> SocketAddr {
        self.raft[id - 1]
    }

    /// The data directory of a node.
    pub(crate) fn directory_of(&self, id: usize) -> PathBuf {
        node_directory(self.data.path(), id)
    }

    /// The URL of the page through the balancer.
    pub(crate) fn url(&self) -> String {
        format!("http://{}/", self.balancer.address)
    }

    /// The URL of the page on one node.
    pub(crate) fn url_of(&self, id: usize) -> String {
        format!("http://{}/", self.nodes[id - 1].address)
    }

    /// Kills a node with SIGKILL, so that it cannot flush or close anything. Returns when the
    /// process is gone.
    pub(crate) async fn kill(&mut self, id: usize) -> Result<()> {
        Ok(self.nodes[id - 1].child.kill().await?)
    }

    /// Restarts a node that has ended, on its own data. It keeps its network, but has no other
    /// command prefix.
    pub(crate) fn restart(&mut self, id: usize) -> Result<()> {
        let node = &mut self.nodes[id - 1];
        node.child = spawn(&node.restarted_under, &node.arguments, &node.log)?;
        Ok(())
    }

    /// Replaces a node that has ended by a new one with the same number and an empty directory,
    /// which joins the others.
    #[allow(dead_code, reason = "not every test replaces nodes")]
    pub(crate) async fn replace(&mut self, id: usize) -> Result<()> {
        std::fs::remove_dir_all(self.directory_of(id))?;
        let node = &mut self.nodes[id - 1];
        std::fs::write(&node.log, "")?;
        node.arguments.push("--join".to_owned());
        self.restart(id)?;
        self.wait_for_restart(id).await
    }

    /// Kills all nodes, and starts them at other addresses, which they tell each other.
    #[allow(dead_code, reason = "not every test moves nodes")]
    pub(crate) async fn restart_at_new_addresses(&mut self) -> Result<()> {
        let ids: Vec<usize> = self.ids().collect();
        let free = free_addresses(2 * ids.len())?;
        let (http, raft) = free.split_at(ids.len());
        for &id in &ids {
            self.kill(id).await?;
            let mut arguments = node_arguments(id - 1, &self.directory_of(id), http, raft);
            arguments.push(format!("--advertise={}", raft[id - 1]));
            let node = &mut self.nodes[id - 1];
            (node.address, node.arguments) = (http[id - 1], arguments);
        }
        self.raft = raft.to_vec();
        ids.iter().try_for_each(|&id| self.restart(id))?;
        for id in ids {
            self.wait_for_restart(id).await?;
        }
        Ok(())
    }

    async fn wait_for_restart(&mut self, id: usize) -> Result<()> {
        let answers =
            self.nodes[id - 1].wait_until_serving(&Client::new(), "/openapi.json").await?;
        answers.then_some(()).ok_or_else(|| "its port was taken".into())
    }

    /// Pauses a node with SIGSTOP. The node does not notice.
    #[allow(dead_code, reason = "not every test has a use for it")]
    pub(crate) fn pause(&self, id: usize) -> Result<()> {
        self.signal(id, Signal::STOP)
    }

    /// Continues a node with SIGCONT.
    #[allow(dead_code, reason = "not every test has a use for it")]
    pub(crate) fn resume(&self, id: usize) -> Result<()> {
        self.signal(id, Signal::CONT)
    }

    /// The resident memory of a node, in bytes.
    #[allow(dead_code, reason = "not every test has a use for it")]
    pub(crate) fn memory_of(&self, id: usize) -> Result<u64> {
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
    pub(crate) async fn wait_for_exit(&mut self, id: usize) -> Result<Option<i32>> {
        let Process { child, log, .. } = &mut self.nodes[id - 1];
        // `wait` would close the standard input, which would end the node.
        let open = child.stdin.take();
        let ended = timeout(START_TIMEOUT, child.wait()).await;
        drop(open);
        Ok(ended.map_err(|_| format!("node {id} goes on running; see {}", log.display()))??.code())
    }

    /// Stops a node in order, and returns its exit code.
    pub(crate) async fn stop(&mut self, id: usize) -> Result<Option<i32>> {
        drop(self.nodes[id - 1].child.stdin.take());
        self.wait_for_exit(id).await
    }

    /// Starts another node, which knows these members and waits to become one. Returns its id.
    #[allow(dead_code, reason = "not every test has nodes that join")]
    pub(crate) async fn start_joining_node(
        &mut self,
        members: &[usize],
        keep: &Path,
    ) -> Result<usize> {
        let id = self.nodes.len() + 1;
        let free = free_addresses(2)?;
        let known = members.iter().map(|&id| format!("{id}={}", self.raft[id - 1]));
        let mut arguments = vec![
            "node".to_owned(),
            format!("--id={id}"),
            format!("--data-dir={}", self.directory_of(id).display()),
            format!("--http={}", free[0]),
            format!("--raft={}", free[1]),
            format!("--advertise={}", free[1]),
            format!("--peers={}", known.collect::<Vec<_>>().join(",")),
            "--join".to_owned(),
        ];
        arguments.extend(threads_argument(id));
        self.raft.push(free[1]);
        let log = keep.join(format!("node-{id}.log"));
        self.nodes.push(Process::start(free[0], &[], arguments, log)?);
        let node = self.nodes.last_mut().expect("pushed just now");
        if !node.wait_until_serving(&Client::new(), "/openapi.json").await? {
            return Err("its port was taken".into());
        }
        Ok(id)
    }

    /// Runs a command of this program with these nodes as endpoints.
    #[allow(dead_code, reason = "not every test has a use for it")]
    pub(crate) async fn run_command(&self, words: &[&str], ids: &[usize]) -> Result<()> {
        let endpoints: Vec<String> =
            ids.iter().map(|&id| self.address_of(id).to_string()).collect();
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg(RUN_LEADERBOARD)
            .args(words)
            .arg(format!("--endpoints={}", endpoints.join(",")));
        let output = timeout(START_TIMEOUT, command.output()).await??;
        if output.status.success() {
            return Ok(());
        }
        Err(format!("{words:?}: {}", String::from_utf8_lossy(&output.stderr)).into())
    }

    /// The log of a node.
    pub(crate) fn log_of(&self, id: usize) -> Result<String> {
        Ok(std::fs::read_to_string(&self.nodes[id - 1].log)?)
    }

    /// Runs a node with this id on a directory, with its own ports, until it ends by itself.
    /// Returns its exit code.
    pub(crate) async fn run_node(
        &self,
        id: usize,
        directory: PathBuf,
        log: &Path,
    ) -> Result<Option<i32>> {
        let free = free_addresses(2)?;
        let (mut http, mut raft) = (self.http_addresses(), self.raft.clone());
        (http[id - 1], raft[id - 1]) = (free[0], free[1]);
        let mut child = spawn(&[], &node_arguments(id - 1, &directory, &http, &raft), log)?;
        // `wait` would close the standard input, which would end the node.
        let _open = child.stdin.take();
        let ended = timeout(START_TIMEOUT, child.wait()).await;
        Ok(ended.map_err(|_| format!("node {id} goes on running; see {}", log.display()))??.code())
    }

    /// Starts a node of another cluster that has these nodes as its peers.
    pub(crate) fn start_foreign_node(&self, id: usize, data: &Path, log: &Path) -> Result<Child> {
        let free = free_addresses(2)?;
        let (mut http, mut raft) = (self.http_addresses(), self.raft.clone());
        (http[id - 1], raft[id - 1]) = (free[0], free[1]);
        let mut arguments = node_arguments(id - 1, data, &http, &raft);
        arguments.push("--cluster=strangers".to_owned());
        spawn(&[], &arguments, log)
    }

    /// Waits until the log of a node contains these words.
    pub(crate) async fn wait_for_log(&self, id: usize, words: &str) -> Result<()> {
        let log = &self.nodes[id - 1].log;
        let deadline = Instant::now() + START_TIMEOUT;
        while !std::fs::read_to_string(log)?.contains(words) {
            if Instant::now() > deadline {
                return Err(format!("{words:?} is not in {}", log.display()).into());
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    fn http_addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.address).collect()
    }
}

fn node_directory(data: &Path, id: usize) -> PathBuf {
    data.join(format!("node-{id}"))
}

fn node_arguments(
    at: usize,
    directory: &Path,
    http: &[SocketAddr],
    raft: &[SocketAddr],
) -> Vec<String> {
    let list = |addresses: &[SocketAddr]| {
        let members = addresses.iter().zip(1..).map(|(address, id)| format!("{id}={address}"));
        members.collect::<Vec<_>>().join(",")
    };
    let mut arguments = vec![
        "node".to_owned(),
        format!("--id={}", at + 1),
        format!("--data-dir={}", directory.display()),
        format!("--http={}", http[at]),
        format!("--raft={}", raft[at]),
        format!("--peers={}", list(raft)),
        format!("--http-peers={}", list(http)),
        // Take a snapshot every few thousand scores, so that a node that was away gets one.
        "--snapshot-after-bytes=64KiB".to_owned(),
        "--trailing-bytes-max=16KiB".to_owned(),
    ];
    let patience = std::env::var(ELECTION_TIMEOUT_VARIABLE);
    arguments.extend(patience.map(|timeout| format!("--election-timeout={timeout}")));
    arguments.extend(threads_argument(at));
    if !raft[at].ip().is_loopback() {
        arguments.push("--insecure-peers".to_owned());
    }
    if !http[at].ip().is_loopback() {
        arguments.push("--no-api-keys".to_owned());
    }
    arguments
}

/// Four threads or one, by turns, so that tests use both schedulers on any machine. Benchmarks keep
/// the default.
fn threads_argument(turn: usize) -> Option<String> {
    cfg!(debug_assertions).then(|| format!("--threads={}", [4, 1][turn % 2]))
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
    let this = std::env::current_exe()?;
    let mut command = match under {
        [] => Command::new(this),
        [program, options @ ..] => {
            let mut command = Command::new(program);
            command.args(options).arg(this);
            command
        }
    };
    command.arg(RUN_LEADERBOARD).args(arguments).arg("--exit-with-stdin");
    // The user's own configuration must not affect the cluster.
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("LEADERBOARD_") {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).kill_on_drop(true);
    Ok(command.spawn()?)
}

/// Free addresses. All are bound at once, so that they differ, then released.
pub(crate) fn free_addresses(count: usize) -> Result<Vec<SocketAddr>> {
    let ip = private_loopback_ip();
    let taken = (0..count).map(|_| TcpListener::bind((ip, 0)));
    let taken = taken.collect::<std::io::Result<Vec<_>>>()?;
    Ok(taken.iter().map(TcpListener::local_addr).collect::<std::io::Result<_>>()?)
}

/// An address on which no other program takes ports, even while a node is down. On Linux all of
/// 127.0.0.0/8 is this machine; elsewhere only one address is.
fn private_loopback_ip() -> Ipv4Addr {
    if !cfg!(target_os = "linux") {
        return Ipv4Addr::LOCALHOST;
    }
    // Process ids have at most 22 bits. Other programs use 127.0.
    static CLUSTERS: AtomicU32 = AtomicU32::new(0);
    let number = std::process::id().wrapping_add(CLUSTERS.fetch_add(1, Relaxed) << 22);
    let [a, b, c, d] = number.to_be_bytes();
    Ipv4Addr::new(127, 1 + (a ^ b) % 250, c, d)
}
