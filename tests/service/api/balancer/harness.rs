//! A balancer in front of fake or real nodes, and a client of it.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args as _, Command, FromArgMatches as _};
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use leaderboard_app::balancer::{Balancer, BalancerConfig};
use leaderboard_app_balancer::Options;
use service_tests::access::balancer_config;
use service_tests::client::{Client, Endpoint, request};
use service_tests::cluster::unique_loopback;
use service_tests::polling::{TEST_TIMEOUT, with_timeout};
use service_tests::response::TestResponse;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::fake::Node;

/// A balancer in front of nodes, and a client of it.
pub(crate) struct TestBalancer {
    pub(crate) address: SocketAddr,
    client: Client,
    stop: Option<oneshot::Sender<()>>,
    serving: JoinHandle<()>,
}

/// The defaults with three changes: more probes, longer timeouts so that a busy machine does not
/// look like a dead node, and no slow start, so that each node gets a predictable share of the
/// requests.
pub(crate) fn test_config(nodes: &[&Node]) -> BalancerConfig {
    let nodes = nodes.iter().map(|node| node.address.into()).collect();
    BalancerConfig {
        probe_interval: Duration::from_millis(50),
        probe_timeout: Duration::from_secs(5),
        connect_timeout: Duration::from_secs(5),
        slow_start: Duration::ZERO,
        ..balancer_config("127.0.0.1:0".parse().unwrap(), nodes)
    }
}

impl TestBalancer {
    pub(crate) async fn start(nodes: &[&Node]) -> Self {
        Self::with_config(test_config(nodes)).await
    }

    /// A balancer in front of real nodes, with changed defaults.
    pub(crate) async fn in_front_of(
        nodes: &[SocketAddr],
        change: impl FnOnce(&mut BalancerConfig),
    ) -> Self {
        let nodes = nodes.iter().map(|&node| node.into()).collect();
        let mut config = balancer_config(([127, 0, 0, 1], 0).into(), nodes);
        // A slow probe on a busy machine must not mark a node as down.
        config.probe_timeout = TEST_TIMEOUT;
        change(&mut config);
        Self::with_config(config).await
    }

    pub(crate) async fn with_config(config: BalancerConfig) -> Self {
        service_tests::raise_open_files_limit();
        let (stop, stopped) = oneshot::channel();
        let balancer = Balancer::bind(config).await.unwrap();
        let (address, serving) = balancer.serve(async {
            // Dropping the sender stops the balancer too.
            let _ = stopped.await;
        });
        Self { address, client: Client::new(), stop: Some(stop), serving: tokio::spawn(serving) }
    }

    /// A balancer as the command starts it. Only in a simulation, where its port is free.
    pub(crate) async fn with_flags(nodes: &[&Node], flags: &str) -> Self {
        let address = SocketAddr::new(unique_loopback().ip(), 8080);
        let nodes: Vec<_> = nodes.iter().map(|node| node.address.to_string()).collect();
        let line = format!(
            "balancer --listen {address} --nodes {} --no-api-keys {flags}",
            nodes.join(",")
        );
        let command = Options::augment_args(Command::new("balancer"));
        let matches = command.try_get_matches_from(line.split_whitespace()).unwrap();
        let (stop, stopped) = oneshot::channel();
        let running = Options::from_arg_matches(&matches).unwrap().run(async {
            let _ = stopped.await;
        });
        let serving = tokio::spawn(async { running.await.unwrap() });
        tokio::time::sleep(Duration::from_millis(1100)).await; // Until after the first probes.
        Self { address, client: Client::new(), stop: Some(stop), serving }
    }

    /// How often nodes were taken out.
    pub(crate) async fn ejections(&self) -> u64 {
        let status = self.get("/lb/status").await.json();
        let nodes = status["nodes"].as_array().unwrap();
        nodes.iter().map(|node| node["ejections"].as_u64().unwrap()).sum()
    }

    /// Sends a request on an idle connection or a new one, and waits for the head of the reply.
    pub(crate) async fn send(&self, request: Request<Full<Bytes>>) -> Response<Incoming> {
        self.client.open(self.address, request).await.unwrap()
    }

    pub(crate) async fn get(&self, target: &str) -> TestResponse {
        self.request("GET", target, &[], "").await
    }

    pub(crate) async fn post(&self, target: &str, body: &str) -> TestResponse {
        self.request("POST", target, &[], body).await
    }

    pub(crate) async fn request(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &str,
    ) -> TestResponse {
        self.client
            .send(self.address, request(method, target, headers, body.to_owned()))
            .await
            .unwrap()
    }

    /// Waits until the balancer considers each node healthy (`true`) or down, in order.
    pub(crate) async fn wait_for_health(&self, expected: &[bool]) {
        let asking = async {
            loop {
                let status = self.get("/lb/status").await.json();
                let nodes = status["nodes"].as_array().unwrap();
                let healthy: Vec<bool> =
                    nodes.iter().map(|node| node["healthy"].as_bool().unwrap()).collect();
                if healthy == expected {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        with_timeout("the balancer to see which nodes answer", asking).await;
    }

    /// Waits until a node answers through the balancer.
    pub(crate) async fn wait_until_serving(&self) {
        let ready =
            async { while Endpoint(self.address).get("/top_n_scores").await.status != 200 {} };
        with_timeout("a first answer", ready).await;
    }

    /// Tells the balancer to stop, without waiting for it.
    pub(crate) fn stop(&mut self) {
        self.stop.take().expect("stopped once").send(()).unwrap();
    }

    /// Waits for the balancer's end.
    pub(crate) async fn wait_stopped(self) {
        with_timeout("the balancer to end", self.serving).await.unwrap();
    }
}
