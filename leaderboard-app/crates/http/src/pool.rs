//! An HTTP client that keeps its connections for later requests.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use hyper_util::client::legacy::{Builder, Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};

use crate::connector::Connector;

type HttpClient = Client<Connector, Full<Bytes>>;

/// Sends requests; a clone shares the connections.
#[derive(Clone, Debug)]
pub struct PooledClient(Arc<PoolKind>);

#[derive(Debug)]
enum PoolKind {
    Shared(HttpClient),
    /// For a simulation: hyper closes the connections to several hosts in the order of a hash map,
    /// which no seed determines.
    PerHost {
        builder: Builder,
        connector: Connector,
        clients: Mutex<BTreeMap<String, HttpClient>>,
    },
}

impl PooledClient {
    pub fn new(connector: Connector, configure: impl FnOnce(&mut Builder) -> &mut Builder) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        configure(builder.pool_timer(TokioTimer::new()));
        Self(Arc::new(match raft_env::is_simulated() {
            true => PoolKind::PerHost { builder, connector, clients: Mutex::default() },
            false => PoolKind::Shared(builder.build(connector)),
        }))
    }

    pub fn request(&self, request: Request<Full<Bytes>>) -> ResponseFuture {
        match &*self.0 {
            PoolKind::Shared(client) => client.request(request),
            PoolKind::PerHost { builder, connector, clients } => {
                let host = request.uri().authority().map_or_default(ToString::to_string);
                let mut clients = raft_env::sync::lock(clients);
                clients
                    .entry(host)
                    .or_insert_with(|| builder.build(connector.clone()))
                    .request(request)
            }
        }
    }
}
