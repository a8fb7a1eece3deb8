//! Three nodes behind balancers or HAProxy.

use std::collections::HashMap;
use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use ring::hmac;
use tempfile::TempDir;
use tokio::process::Command;

use super::ledger::{FILLER, Ledger, PLAYERS};
use super::{System, Variant};
use crate::load::Failure;
use crate::ours::{self, Setup};
use crate::servers::{Servers, free_addresses, listens};
use service_bench::client::connection::{Connection, Proxy, Request};
use service_bench::client::credentials::{Credentials, Sender, tls_connector};

pub struct Cluster {
    /// The nodes come first.
    pub servers: Servers,
    pub nodes: Vec<SocketAddr>,
    pub proxies: Vec<Proxy>,
    program: PathBuf,
    credentials: Option<Credentials>,
    gets_request_timeout: bool,
    dir: TempDir,
}

impl Cluster {
    pub async fn start(
        options: &crate::Options,
        system: System,
        threads: usize,
        node_flags: &[String],
    ) -> Result<Self, Failure> {
        let trials = &options.trials;
        let baseline = trials.baseline.as_ref().filter(|_| system == System::Baseline);
        let mut cluster = Self {
            servers: Servers::none(),
            nodes: Vec::new(),
            proxies: Vec::new(),
            program: baseline.unwrap_or(&options.leaderboard[0]).clone(),
            credentials: None,
            gets_request_timeout: trials.has(Variant::RequestTimeout),
            dir: tempfile::tempdir_in(&options.dir)?,
        };
        if trials.keep_logs {
            cluster.dir.disable_cleanup(true);
            println!("  the logs are in {}", cluster.dir.path().display());
        }
        let (mut flags, mut tls) = (vec![format!("--threads={threads}")], None);
        if trials.has(Variant::Tokens) || trials.has(Variant::NoMultiplexing) {
            cluster.credentials = Some(cluster.set_up_tokens(&mut flags).await?);
        }
        cluster.start_nodes(&[&flags, node_flags].concat()).await?;
        if let Some(credentials) = &cluster.credentials
            && !trials.has(Variant::NoMultiplexing)
        {
            flags.push(format!("--nodes-key={}", credentials.game_key));
        }
        let is_http2 = trials.has(Variant::Http2);
        if is_http2 || trials.has(Variant::Tls) {
            cluster.set_up_tls(&mut flags).await?;
            tls = Some(tls_connector(if is_http2 { "h2" } else { "http/1.1" })?);
        }
        for address in free_addresses(if trials.has(Variant::TwoBalancers) { 2 } else { 1 })? {
            let proxy = Proxy { tls: tls.clone(), is_http2, ..cluster.directly(address) };
            let (program, arguments) = if system == System::Haproxy {
                (&trials.haproxy, cluster.configure_haproxy(&proxy, threads)?)
            } else {
                let nodes = format!("--nodes={}", list(&cluster.nodes));
                let arguments = ["balancer".into(), format!("--listen={address}"), nodes];
                (&cluster.program, [&arguments[..], &flags].concat())
            };
            let name = format!("proxy-{}", cluster.proxies.len() + 1);
            cluster.servers.start(&name, program, &arguments, cluster.dir.path())?;
            listens(address).await?;
            cluster.proxies.push(proxy);
        }
        Ok(cluster)
    }

    /// How callers reach a node.
    pub fn directly(&self, address: SocketAddr) -> Proxy {
        let (credentials, gets_request_timeout) =
            (self.credentials.clone(), self.gets_request_timeout);
        Proxy { address, tls: None, is_http2: false, gets_request_timeout, credentials }
    }

    /// Restarts all processes. The proxies come last, so that they know no node as down.
    pub async fn restart(&mut self) -> Result<(), Failure> {
        for at in 0..self.nodes.len() {
            self.servers.kill(at).await?;
        }
        (0..self.nodes.len()).try_for_each(|at| self.servers.restart(at))?;
        self.wait_for_nodes().await?;
        self.restart_proxies().await
    }

    pub async fn restart_proxies(&mut self) -> Result<(), Failure> {
        for (at, proxy) in (self.nodes.len()..).zip(&self.proxies) {
            self.servers.kill(at).await?;
            self.servers.restart(at)?;
            listens(proxy.address).await?;
        }
        Ok(())
    }

    /// Checks at each node that the writes of the ledger have counted as they were answered.
    pub async fn check(&self, ledger: &Ledger, board: &str) -> Result<(), Failure> {
        for &node in &self.nodes {
            ledger.check(&self.scores(node, board).await?)?;
        }
        Ok(())
    }

    /// The score of each of the ledger's players at this node.
    async fn scores(&self, node: SocketAddr, board: &str) -> Result<HashMap<usize, u64>, Failure> {
        let file = self.path(&format!("scores-{board}-{}.csv", node.port()));
        self.command(&["export", board, &file, "--endpoints", &node.to_string()]).await?;
        let parse = |line: &str| {
            let mut cells = line.strip_prefix('p')?.split(',');
            Some((cells.next()?.parse().ok()?, cells.next()?.parse().ok()?))
        };
        let text = fs::read_to_string(file)?;
        let lines = text.lines().skip(1).filter(|line| !line.starts_with(FILLER));
        let scores: Option<_> = lines.map(parse).collect();
        scores.ok_or_else(|| "the export has a row that no caller wrote".into())
    }

    /// Waits until each node can serve.
    pub async fn wait_for_nodes(&self) -> Result<(), Failure> {
        for &node in &self.nodes {
            let is_ready = || Request::get(Sender::Visitor, "/readyz".into());
            Connection::default().insist(&self.directly(node), is_ready).await?;
        }
        Ok(())
    }

    async fn start_nodes(&mut self, flags: &[String]) -> Result<(), Failure> {
        let setup =
            Setup { node_options: flags.to_vec(), without_balancer: true, ..Setup::default() };
        let (servers, endpoints) = ours::start(&self.program, self.dir.path(), &setup).await?;
        (self.servers, self.nodes) = (servers, endpoints.nodes);
        let (file, nodes) = (self.path("players.csv"), list(&self.nodes));
        let rows: String = (0..PLAYERS).map(|player| format!("p{player},0\n")).collect();
        fs::write(&file, format!("player,score\n{rows}"))?;
        self.wait_for_nodes().await?;
        self.command(&["import", "default", &file, "--endpoints", &nodes]).await.map(drop)
    }

    /// Returns the line for the file of keys, and the key.
    async fn new_key(&self, scope: &str) -> Result<(String, String), Failure> {
        let (line, message) =
            self.command(&["key", "new", "--name", scope, "--scope", scope]).await?;
        let key = message.split_whitespace().find(|it| it.starts_with("lbk_"));
        Ok((line, key.ok_or("`key new` printed no key")?.into()))
    }

    async fn set_up_tokens(&self, flags: &mut Vec<String>) -> Result<Credentials, Failure> {
        let (admin_line, admin_key) = self.new_key("admin").await?;
        let (game_line, game_key) = self.new_key("submit").await?;
        fs::write(self.path("api-keys"), admin_line + &game_line)?;
        let (line, _) = self.command(&["key", "new-secret", "--name=bench"]).await?;
        fs::write(self.path("token-keys"), &line)?;
        flags
            .extend(["api-keys", "token-keys"].map(|name| format!("--{name}={}", self.path(name))));
        // The load's few players stand for many.
        flags.extend(
            ["--token-rate-limit=100000/s", "--token-connections-max=20000"].map(String::from),
        );
        let secret = line.split_whitespace().last().ok_or("`key new-secret` printed nothing")?;
        let token_key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        Ok(Credentials { token_key, game_key, admin_key })
    }

    async fn set_up_tls(&self, flags: &mut Vec<String>) -> Result<(), Failure> {
        self.command(&["certs", "--http", "localhost", "--out", &self.path("certs")]).await?;
        let (certificate, key) = (self.path("certs/http.pem"), self.path("certs/http.key"));
        // HAProxy looks for the key under this name.
        fs::copy(&key, format!("{certificate}.key"))?;
        flags.extend([format!("--http-tls-cert={certificate}"), format!("--http-tls-key={key}")]);
        Ok(())
    }

    /// Sets HAProxy up for overload: it queues what exceeds 256 requests for each node, and drops a
    /// request whose caller has left. Returns its arguments.
    fn configure_haproxy(&self, proxy: &Proxy, threads: usize) -> Result<Vec<String>, Failure> {
        let mut bind = proxy.address.to_string();
        if proxy.tls.is_some() {
            write!(bind, " ssl crt {} alpn h2,http/1.1", self.path("certs/http.pem"))?;
        }
        let mut config = format!(
            "global
                nbthread {threads}
                maxconn 16000
                ulimit-n 20000
                no strict-limits
            defaults
                mode http
                timeout client 30s
                timeout server 10s
                timeout connect 3s
                timeout queue 2400ms
                option abortonclose
                option redispatch 1
                http-reuse always
            listen front
                bind {bind}
                balance leastconn\n"
        );
        for (node, id) in self.nodes.iter().zip(1..) {
            writeln!(config, "server n{id} {node} maxconn 256 check inter 500ms rise 1")?;
        }
        let file = self.path("haproxy.cfg");
        fs::write(&file, config)?;
        Ok(vec!["-db".into(), "-f".into(), file])
    }

    /// Runs a command of the leaderboard, and returns its standard output and error.
    async fn command(&self, arguments: &[&str]) -> Result<(String, String), Failure> {
        let key = self.credentials.iter().map(|it| ("LEADERBOARD_API_KEY", &it.admin_key));
        let output = Command::new(&self.program).args(arguments).envs(key).output().await;
        let output = output.map_err(|error| format!("{}: {error}", self.program.display()))?;
        let (out, error) = (String::from_utf8(output.stdout)?, String::from_utf8(output.stderr)?);
        if !output.status.success() {
            return Err(format!("`{}` failed: {out}{error}", arguments.join(" ")).into());
        }
        Ok((out, error))
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }
}

fn list(addresses: &[SocketAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
