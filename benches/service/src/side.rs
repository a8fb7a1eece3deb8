//! One side of the comparison: a running cluster of the leaderboard or of etcd.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;

use crate::load::{Failure, Outcome, Work, run};
use crate::servers::Servers;
use crate::{etcd, ours};

/// A cluster. Dropping it ends its processes, and then removes its data.
pub struct Side {
    pub name: String,
    pub servers: Servers,
    endpoint: Endpoint,
    _data: Option<TempDir>,
}

enum Endpoint {
    Balancer(SocketAddr),
    Etcd(Vec<SocketAddr>),
}

impl Side {
    pub async fn leaderboard(program: &Path, dir: &Path) -> Result<Self, Failure> {
        let data = tempfile::tempdir_in(dir)?;
        let (servers, doors) = ours::start(program, data.path()).await?;
        let (name, endpoint) = (program.display().to_string(), Endpoint::Balancer(doors.balancer));
        Ok(Self { name, servers, endpoint, _data: Some(data) })
    }

    pub async fn etcd(program: &Path, dir: &Path) -> Result<Self, Failure> {
        let data = tempfile::tempdir_in(dir)?;
        let (servers, members) = etcd::start(program, data.path()).await?;
        Ok(Self {
            name: "etcd".into(),
            servers,
            endpoint: Endpoint::Etcd(members),
            _data: Some(data),
        })
    }

    /// A leaderboard that runs already.
    pub fn running_at(address: SocketAddr) -> Self {
        let (name, endpoint) = (address.to_string(), Endpoint::Balancer(address));
        Self { name, servers: Servers::none(), endpoint, _data: None }
    }

    pub fn supports(&self, work: Work) -> bool {
        work != Work::Batch || matches!(self.endpoint, Endpoint::Balancer(_))
    }

    /// Runs `count` clients for a time, or until there are `max` answers.
    pub async fn load(
        &self,
        work: Work,
        count: usize,
        time: Duration,
        max: usize,
    ) -> Result<Outcome, Failure> {
        Ok(match &self.endpoint {
            Endpoint::Balancer(address) => {
                let mut clients = Vec::new();
                for _ in 0..count {
                    clients.push(ours::Connection::open(*address).await?);
                }
                run(clients, work, time, max).await
            }
            Endpoint::Etcd(members) => {
                run(etcd::clients(members, count).await?, work, time, max).await
            }
        })
    }
}
