//! One side of the comparison: a running cluster of the leaderboard, of etcd or of Valkey, or an empty proxy.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use service_bench::Failure;
use service_bench::client::connection::Proxy;
use service_bench::cluster::{Cluster, Setup};
use service_bench::load::{Client, Outcome, Work, run};
use service_bench::ours::Caller;
use service_bench::process::Process;
use service_bench::servers::Servers;
use tempfile::TempDir;

use crate::{empty_proxy, etcd, valkey};

pub struct Side {
    pub name: String,
    endpoint: Endpoint,
    owner: Owner,
}

enum Endpoint {
    Balancer(SocketAddr),
    Leader(SocketAddr),
    Etcd(Vec<SocketAddr>),
    Valkey(SocketAddr),
    EmptyProxy(SocketAddr),
}

/// Dropping it ends the processes, and then removes their data.
enum Owner {
    Ours(Box<Cluster>),
    Rival { servers: Servers, _data: TempDir },
}

/// The names of the rivals' sides.
pub const ETCD: &str = "etcd";
pub const VALKEY: &str = "Valkey";

/// A client of any side.
pub enum Connection {
    Ours(Caller),
    Etcd(etcd::Connection),
    Valkey(valkey::Connection),
}

impl Client for Connection {
    async fn run_load(&mut self, work: Work, name: &str) -> Result<(), Failure> {
        match self {
            Self::Ours(client) => client.run_load(work, name).await,
            Self::Etcd(client) => client.run_load(work, name).await,
            Self::Valkey(client) => client.run_load(work, name).await,
        }
    }
}

impl Side {
    pub async fn leaderboard(
        program: &Path,
        dir: &Path,
        options: &[String],
    ) -> Result<Self, Failure> {
        let setup = Setup { node_options: options.to_vec(), ..Setup::default() };
        let cluster = Box::new(Cluster::start(program, dir, &setup).await?);
        let endpoint = Endpoint::Balancer(cluster.proxies[0].address);
        Ok(Self { name: program.display().to_string(), endpoint, owner: Owner::Ours(cluster) })
    }

    /// A cluster whose clients bypass the balancer, as those of Valkey have no proxy.
    pub async fn leader_only(program: &Path, dir: &Path) -> Result<Self, Failure> {
        let cluster = Box::new(Cluster::start(program, dir, &Setup::default()).await?);
        let endpoint = Endpoint::Leader(cluster.nodes[cluster.leader().await?].address);
        Ok(Self { name: "straight to the leader".into(), endpoint, owner: Owner::Ours(cluster) })
    }

    pub async fn etcd(program: &Path, dir: &Path, options: &[String]) -> Result<Self, Failure> {
        let data = tempfile::tempdir_in(dir)?;
        let (servers, members) = etcd::start(program, data.path(), options).await?;
        Ok(Self::rival(ETCD, Endpoint::Etcd(members), servers, data))
    }

    pub async fn valkey(program: &Path, dir: &Path) -> Result<Self, Failure> {
        let data = tempfile::tempdir_in(dir)?;
        let (servers, primary) = valkey::start(program, data.path()).await?;
        Ok(Self::rival(VALKEY, Endpoint::Valkey(primary), servers, data))
    }

    pub async fn empty_proxy(nginx: &Path, dir: &Path) -> Result<Self, Failure> {
        let data = tempfile::tempdir_in(dir)?;
        let (servers, proxy) = empty_proxy::start(nginx, data.path()).await?;
        Ok(Self::rival("an empty proxy", Endpoint::EmptyProxy(proxy), servers, data))
    }

    fn rival(name: &str, endpoint: Endpoint, servers: Servers, data: TempDir) -> Self {
        Self { name: name.into(), endpoint, owner: Owner::Rival { servers, _data: data } }
    }

    /// The processor time of each process. A balancer comes last.
    pub fn processor_times(&self) -> Vec<Duration> {
        self.processes().iter().map(Process::processor_time).collect()
    }

    /// How often all processes together have logged this text.
    pub fn logged(&self, text: &str) -> Result<usize, Failure> {
        self.processes().iter().map(|process| process.logged(text)).sum()
    }

    fn processes(&self) -> Vec<Process> {
        match &self.owner {
            Owner::Ours(cluster) => cluster.processes(),
            Owner::Rival { servers, .. } => servers.processes(),
        }
    }

    pub fn is_leaderboard(&self) -> bool {
        matches!(self.endpoint, Endpoint::Balancer(_) | Endpoint::Leader(_))
    }

    pub fn supports(&self, work: Work) -> bool {
        match self.endpoint {
            Endpoint::Balancer(_) => true,
            Endpoint::Leader(_) | Endpoint::Etcd(_) => matches!(work, Work::Write | Work::Read),
            Endpoint::Valkey(_) => work != Work::Batch,
            Endpoint::EmptyProxy(_) => work == Work::Read,
        }
    }

    /// Waits until the cluster has a leader, and creates the names.
    pub async fn warm_up(&self) -> Result<(), Failure> {
        if self.load(Work::Write, 16, Duration::from_secs(30), 5000).await?.answers() == 0 {
            return Err(format!("{} answers no writes", self.name).into());
        }
        self.load(Work::Write, 16, Duration::from_secs(1), usize::MAX).await.map(drop)
    }

    pub async fn clients(&self, count: usize) -> Result<Vec<Connection>, Failure> {
        let mut clients = Vec::new();
        while clients.len() < count {
            match &self.endpoint {
                Endpoint::Balancer(to) | Endpoint::Leader(to) | Endpoint::EmptyProxy(to) => {
                    clients.push(Connection::Ours(Caller::open(&Proxy::plain(*to)).await?))
                }
                Endpoint::Valkey(to) => {
                    clients.push(Connection::Valkey(valkey::Connection::open(*to).await?))
                }
                Endpoint::Etcd(members) => clients
                    .extend(etcd::clients(members, count).await?.into_iter().map(Connection::Etcd)),
            }
        }
        Ok(clients)
    }

    /// Runs `count` clients for a time, or until there are `max` answers.
    pub async fn load(
        &self,
        work: Work,
        count: usize,
        time: Duration,
        max: usize,
    ) -> Result<Outcome, Failure> {
        Ok(run(self.clients(count).await?, work, time, max).await)
    }
}
