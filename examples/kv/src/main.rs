//! A replicated key-value store: one node, with an HTTP interface.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use bytes::Bytes;
use clap::Parser;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use raft_grpc::cli::{BoxError, Command, Stop};
use raft_grpc::{Consistency, NodeConfig, NodeId, NotApplied, ProposeError, RaftHandle};
use store::Store;

/// One node of a replicated key-value store.
#[derive(Parser)]
struct Options {
    /// The number of this node, from 1
    #[arg(long)]
    id: NodeId,
    /// How many nodes the cluster begins with
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=99))]
    nodes: u64,
    /// Join a cluster that exists
    #[arg(long)]
    join: bool,
    /// The address of all nodes; node I has the ports 7000 + I and 9000 + I
    #[arg(long, default_value = "127.0.0.1")]
    address: IpAddr,
    /// Add this to all ports, if another program has one of them; the same at all nodes
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=50_000))]
    port_offset: u16,
    /// The directory for the data
    #[arg(long, default_value = "kv-data")]
    data: PathBuf,
    /// The name of the cluster; a restore needs a new one
    #[arg(long, default_value = "kv")]
    cluster: String,
    #[command(subcommand)]
    command: Option<Command>,
}

type Node = State<RaftHandle<Store>>;
/// A status for people who use curl.
type HttpResult = Result<Vec<u8>, (StatusCode, String)>;

fn main() -> ExitCode {
    let mut options = Options::parse();
    let metrics = PrometheusBuilder::new().install_recorder().expect("it is the first recorder");
    let directory = options.data.join(options.id.to_string());
    options.command.take().unwrap_or_default().run(
        || configure(&options, directory.join("raft")),
        |_| {
            std::fs::create_dir_all(&directory)?;
            Store::open(&directory.join("state.redb"))
        },
        async |node, http, stop| serve(node, http, metrics, stop).await,
    )
}

/// The settings of the node, and its address for HTTP.
fn configure(options: &Options, log: PathBuf) -> Result<(NodeConfig, SocketAddr), BoxError> {
    let address = |base, id| address_of(options.address, base + options.port_offset, id);
    let members = (1..=options.nodes).filter_map(NodeId::new);
    let peers = members.map(|id| Ok((id, address(7000, id)?.to_string())));
    let peers = peers.collect::<Result<BTreeMap<_, _>, String>>()?;
    let listen = address(7000, options.id)?;
    let mut config = NodeConfig::new(&options.cluster, options.id, log, listen, peers);
    config.join = options.join;
    config.advertise = Some(listen.to_string());
    Ok((config, address(9000, options.id)?))
}

async fn serve(
    node: RaftHandle<Store>,
    http: SocketAddr,
    metrics: PrometheusHandle,
    stop: Stop,
) -> Result<(), BoxError> {
    let routes = Router::new()
        .route("/keys/{key}", get(read).put(write).delete(delete))
        .route("/status", get(status))
        .route("/metrics", get(|| async move { metrics.render() }))
        .with_state(node);
    let listener = tokio::net::TcpListener::bind(http).await?;
    Ok(axum::serve(listener, routes).with_graceful_shutdown(stop.requested()).await?)
}

/// The address of a node, whose port is `base` and its number.
fn address_of(address: IpAddr, base: u16, id: NodeId) -> Result<SocketAddr, String> {
    let port = u16::try_from(id.get()).ok().and_then(|number| base.checked_add(number));
    let port = port.ok_or_else(|| format!("there is no port {base} + {}\n", id.get()))?;
    Ok(SocketAddr::new(address, port))
}

async fn status(State(node): Node) -> Result<String, (StatusCode, String)> {
    serde_json::to_string_pretty(&node.status()).map_err(unavailable_error)
}

async fn read(State(node): Node, Path(key): Path<String>) -> HttpResult {
    let value = node.query(Consistency::Linearizable, |store| store.get(&key)).await;
    let value = value.map_err(unavailable_error)?.map_err(unavailable_error)?;
    value.ok_or((StatusCode::NOT_FOUND, "there is no such key\n".to_owned()))
}

async fn write(State(node): Node, Path(key): Path<String>, value: Bytes) -> HttpResult {
    propose(node, store::put(&key, &value)).await
}

async fn delete(State(node): Node, Path(key): Path<String>) -> HttpResult {
    propose(node, store::delete(&key)).await
}

async fn propose(node: RaftHandle<Store>, command: Vec<u8>) -> HttpResult {
    let Err(why) = node.propose(command.into()).await else { return Ok(Vec::new()) };
    let status = match why {
        ProposeError::NotApplied(NotApplied::TooLarge { .. }) => StatusCode::PAYLOAD_TOO_LARGE,
        ProposeError::NotApplied(_) => StatusCode::SERVICE_UNAVAILABLE,
        // The write may have taken effect, or may still do so.
        _ => StatusCode::GATEWAY_TIMEOUT,
    };
    Err((status, format!("{why}\n")))
}

fn unavailable_error(why: impl std::fmt::Display) -> (StatusCode, String) {
    (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n"))
}
