//! Three members of etcd over gRPC. The clients share 16 connections and use all members in turn.

use std::net::SocketAddr;
use std::path::Path;

use tonic::transport::Channel;

use crate::load::{Client, Failure, Work};
use crate::servers::{Servers, free_addresses, listens};

mod api {
    #![allow(missing_docs)]
    tonic::include_proto!("etcdserverpb");
}

/// The maximum number of connections, which clients share.
const CONNECTIONS: usize = 16;

/// Starts etcd with further options. Returns the addresses of its members.
pub async fn start(
    program: &Path,
    dir: &Path,
    options: &[String],
) -> Result<(Servers, Vec<SocketAddr>), Failure> {
    let addresses = free_addresses(6)?;
    let (clients, peers) = (&addresses[..3], &addresses[3..]);
    let members = peers.iter().enumerate().map(|(at, peer)| format!("m{at}=http://{peer}"));
    let members = members.collect::<Vec<_>>().join(",");
    let mut servers = Servers::none();
    for at in 0..3 {
        let data = dir.join(format!("etcd-{at}"));
        let (client, peer) = (clients[at], peers[at]);
        let arguments = [
            format!("--name=m{at}"),
            format!("--data-dir={}", data.display()),
            format!("--listen-client-urls=http://{client}"),
            format!("--advertise-client-urls=http://{client}"),
            format!("--listen-peer-urls=http://{peer}"),
            format!("--initial-advertise-peer-urls=http://{peer}"),
            format!("--initial-cluster={members}"),
            "--initial-cluster-state=new".to_owned(),
            "--quota-backend-bytes=8589934592".to_owned(),
        ];
        servers.start(&format!("etcd-{at}"), program, &[&arguments, options].concat(), dir)?;
    }
    for &client in clients {
        listens(client).await?;
    }
    Ok((servers, clients.to_vec()))
}

/// A client on a shared connection.
pub struct Connection {
    kv: api::kv_client::KvClient<Channel>,
}

/// Creates this many clients.
pub async fn clients(members: &[SocketAddr], count: usize) -> Result<Vec<Connection>, Failure> {
    let mut channels = Vec::new();
    for number in 0..count.min(CONNECTIONS) {
        let member = members[number % members.len()];
        channels.push(Channel::from_shared(format!("http://{member}"))?.connect().await?);
    }
    let client = |number: usize| {
        let channel = channels[number % channels.len()].clone();
        Connection { kv: api::kv_client::KvClient::new(channel) }
    };
    Ok((0..count).map(client).collect())
}

impl Client for Connection {
    async fn run_load(&mut self, work: Work, name: &str) -> Result<(), Failure> {
        let key = name.as_bytes().to_vec();
        match work {
            Work::Write => {
                let value = b"1234567890123456".to_vec();
                self.kv.put(api::PutRequest { key, value }).await?;
            }
            Work::Read => drop(self.kv.range(api::RangeRequest { key }).await?),
            Work::Batch => return Err("a transaction of etcd has at most 128 operations".into()),
            Work::Top | Work::Lift => return Err("etcd has no ranking".into()),
        }
        Ok(())
    }
}
