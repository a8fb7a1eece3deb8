//! The three nodes and the balancer of `leaderboard cluster`. A second balancer runs beside them,
//! and HAProxy in place of the balancers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

use crate::Failure;
use crate::client::connection::{Connection, Proxy, Request};
use crate::client::credentials::{Sender, tls_connector};
use crate::process::Process;
use crate::servers::{Servers, free_addresses};
pub use launcher::NODES;
use launcher::{BALANCER, Launcher};
use program::Program;

mod haproxy;
mod launcher;
mod program;

/// The load's few players stand for many.
const TOKEN_LIMITS: [&str; 2] = ["--token-rate-limit=100000/s", "--token-connections-max=20000"];

/// How a cluster differs from the default one.
#[derive(Default)]
pub struct Setup {
    /// Of each server.
    pub threads: Option<usize>,
    pub node_options: Vec<String>,
    /// A command and its options, under which the launcher runs.
    pub wrapper: Vec<String>,
    pub protocol: Protocol,
    pub access: Access,
    pub gets_request_timeout: bool,
    pub has_two_proxies: bool,
    /// Its program.
    pub haproxy: Option<PathBuf>,
    pub keeps_logs: bool,
}

/// Between callers and proxies.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Protocol {
    #[default]
    Http1,
    Http1WithTls,
    Http2WithTls,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Access {
    #[default]
    Open,
    /// Callers need player tokens or API keys.
    Tokens,
    /// The same, and the balancer has no key to open a multiplexed connection.
    TokensWithoutMultiplexing,
}

/// The part of a node's `GET /v1/cluster` that the benchmarks need.
#[derive(Deserialize)]
pub struct View {
    pub term: u64,
    leader: Option<usize>,
}

/// Dropping it ends its processes, and then removes its data.
pub struct Cluster {
    pub nodes: Vec<Proxy>,
    pub proxies: Vec<Proxy>,
    launcher: Launcher,
    /// Whether the launcher's balancer is the first of the proxies.
    uses_balancer: bool,
    other_proxies: Servers,
    pub program: Program,
}

impl Cluster {
    /// Starts it in a new directory below `parent`, and waits until it can serve.
    pub async fn start(executable: &Path, parent: &Path, setup: &Setup) -> Result<Self, Failure> {
        let mut dir = tempfile::tempdir_in(parent)?;
        if setup.keeps_logs {
            dir.disable_cleanup(true);
            println!("  the logs are in {}", dir.path().display());
        }
        let mut program = Program { executable: executable.into(), dir, credentials: None };
        let options = Options::prepare(&mut program, setup).await?;
        let words = [&setup.wrapper[..], &[executable.display().to_string()]].concat();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        command.envs(program.credentials.iter().map(|it| ("LEADERBOARD_API_KEY", &it.admin_key)));
        let launcher = Launcher::start(command, program.dir.path(), &options.of_launcher())?;
        let node = |&address| Proxy {
            credentials: program.credentials.clone(),
            gets_request_timeout: setup.gets_request_timeout,
            ..Proxy::plain(address)
        };
        let mut cluster = Self {
            nodes: launcher.addresses[..NODES.len()].iter().map(node).collect(),
            proxies: Vec::new(),
            launcher,
            uses_balancer: setup.haproxy.is_none(),
            other_proxies: Servers::default(),
            program,
        };
        wait_until_ready(&cluster.nodes).await?;
        cluster.start_proxies(setup, &options)?;
        wait_until_ready(&cluster.proxies).await?;
        Ok(cluster)
    }

    fn start_proxies(&mut self, setup: &Setup, options: &Options) -> Result<(), Failure> {
        let is_http2 = setup.protocol == Protocol::Http2WithTls;
        let tls = (setup.protocol != Protocol::Http1)
            .then(|| tls_connector(if is_http2 { "h2" } else { "http/1.1" }))
            .transpose()?;
        let front = Proxy { tls, is_http2, ..self.nodes[0].clone() };
        if self.uses_balancer {
            let address = self.launcher.addresses[NODES.len()];
            self.proxies.push(Proxy { address, ..front.clone() });
        } else {
            self.launcher.order("kill", &[BALANCER])?;
        }
        let count = 1 + usize::from(setup.has_two_proxies);
        for address in free_addresses(count - self.proxies.len())? {
            let proxy = Proxy { address, ..front.clone() };
            let (executable, arguments) = if let Some(executable) = &setup.haproxy {
                let nodes = &self.launcher.addresses[..NODES.len()];
                (executable, haproxy::configure(&self.program, &proxy, nodes, setup.threads)?)
            } else {
                (&self.program.executable, options.of_balancer(address, &self.endpoints()))
            };
            self.proxies.push(proxy);
            let name = format!("proxy-{}", self.proxies.len());
            self.other_proxies.start(&name, executable, &arguments, self.program.dir.path())?;
        }
        Ok(())
    }

    /// The nodes, and then the proxies.
    pub fn processes(&self) -> Vec<Process> {
        let count = NODES.len() + usize::from(self.uses_balancer);
        [&self.launcher.processes[..count], &self.other_proxies.processes()].concat()
    }

    /// The names of the processes that have ended.
    pub fn ended(&self) -> Vec<String> {
        self.processes().into_iter().filter(|it| it.memory().is_none()).map(|it| it.name).collect()
    }

    /// The nodes' addresses, as `--endpoints` takes them.
    pub fn endpoints(&self) -> String {
        Vec::from_iter(self.nodes.iter().map(|node| node.address.to_string())).join(",")
    }

    /// Gives a command of the launcher, such as `pause`, for all these of the [`NODES`] at once.
    pub fn order(&mut self, verb: &str, nodes: &[&str]) -> Result<(), Failure> {
        self.launcher.order(verb, nodes)
    }

    /// Kills and restarts all processes. The proxies come last, so that they know no node as down.
    pub async fn restart(&mut self) -> Result<(), Failure> {
        self.order("kill", &NODES)?;
        self.order("restart", &NODES)?;
        wait_until_ready(&self.nodes).await?;
        self.restart_proxies().await
    }

    pub async fn restart_proxies(&mut self) -> Result<(), Failure> {
        if self.uses_balancer {
            self.launcher.order("kill", &[BALANCER])?;
            self.launcher.order("restart", &[BALANCER])?;
        }
        self.other_proxies.restart().await?;
        wait_until_ready(&self.proxies).await
    }

    /// The leader's index in `nodes`.
    pub async fn leader(&self) -> Result<usize, Failure> {
        Ok(view(&self.nodes[0]).await?.leader.ok_or("no node leads")? - 1)
    }
}

/// A node's view of its cluster.
pub async fn view(node: &Proxy) -> Result<View, Failure> {
    Ok(serde_json::from_str(&node.get("/v1/cluster").await?)?)
}

/// Waits until each of these nodes or proxies can serve.
pub async fn wait_until_ready(servers: &[Proxy]) -> Result<(), Failure> {
    for server in servers {
        let is_ready = || Request::get(Sender::Visitor, "/readyz".into());
        Connection::default().insist(server, is_ready).await?;
    }
    Ok(())
}

/// The command lines of a [`Setup`].
struct Options {
    /// The launcher gives these to all processes.
    access: Vec<String>,
    node: Vec<String>,
    balancer: Vec<String>,
}

impl Options {
    /// Creates the files that they name.
    async fn prepare(program: &mut Program, setup: &Setup) -> Result<Self, Failure> {
        let mut access = vec!["--no-api-keys".into()];
        let mut balancer = Vec::from_iter(setup.threads.map(|count| format!("--threads={count}")));
        if setup.access != Access::Open {
            access = program.create_keys().await?;
            balancer.extend(TOKEN_LIMITS.map(String::from));
        }
        let node = [&balancer[..], &setup.node_options].concat();
        let credentials = program.credentials.as_ref().filter(|_| setup.access == Access::Tokens);
        balancer.extend(credentials.map(|it| format!("--nodes-key={}", it.game_key)));
        if setup.protocol != Protocol::Http1 {
            balancer.extend(program.create_certificate().await?);
        }
        Ok(Self { access, node, balancer })
    }

    fn of_launcher(&self) -> Vec<String> {
        let node = self.node.iter().map(|it| format!("--node-option={it}"));
        let balancer = self.balancer.iter().map(|it| format!("--balancer-option={it}"));
        self.access.iter().cloned().chain(node).chain(balancer).collect()
    }

    fn of_balancer(&self, listen: SocketAddr, nodes: &str) -> Vec<String> {
        let own = ["balancer".into(), format!("--listen={listen}"), format!("--nodes={nodes}")];
        [&own[..], &self.access, &self.balancer].concat()
    }
}
