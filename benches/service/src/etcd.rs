//! Three members of etcd over gRPC. The clients share 16 connections and use all members in turn.

use std::net::SocketAddr;
use std::path::Path;

use http::uri::PathAndQuery;
use service_bench::Failure;
use service_bench::load::{Client, Work};
use service_bench::servers::{Servers, free_addresses, listens};
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

/// The fields of etcd's `PutRequest` that the benchmark uses. Without a value, it is a `RangeRequest`.
#[derive(prost::Message)]
struct Request {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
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
    let mut servers = Servers::default();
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
pub struct Connection(Grpc<Channel>);

/// Creates this many clients.
pub async fn clients(members: &[SocketAddr], count: usize) -> Result<Vec<Connection>, Failure> {
    let mut channels = Vec::new();
    for number in 0..count.min(CONNECTIONS) {
        let member = members[number % members.len()];
        channels.push(Channel::from_shared(format!("http://{member}"))?.connect().await?);
    }
    Ok(channels.into_iter().cycle().take(count).map(Grpc::new).map(Connection).collect())
}

impl Client for Connection {
    async fn run_load(&mut self, work: Work, name: &str) -> Result<(), Failure> {
        let (method, value) = match work {
            Work::Write => ("/etcdserverpb.KV/Put", "1234567890123456"),
            Work::Read => ("/etcdserverpb.KV/Range", ""),
            Work::Batch => return Err("a transaction of etcd has at most 128 operations".into()),
            Work::Top | Work::Lift => return Err("etcd has no ranking".into()),
        };
        let request = tonic::Request::new(Request { key: name.into(), value: value.into() });
        self.0.ready().await?;
        let codec = ProstCodec::<Request, ()>::default();
        self.0.unary(request, PathAndQuery::from_static(method), codec).await?;
        Ok(())
    }
}
