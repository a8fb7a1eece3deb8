//! A balancer in front of fake nodes, and a client of it.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use leaderboard_app::balancer::{Balancer, BalancerConfig};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::fake::{Node, with_timeout};
use crate::response::TestResponse;
use crate::slow_clients::connect;

/// A balancer in front of nodes, and a client of it.
pub(crate) struct TestBalancer {
    pub(crate) address: SocketAddr,
    connections: Mutex<Vec<SendRequest<Full<Bytes>>>>,
    stop: Option<oneshot::Sender<()>>,
    serving: JoinHandle<()>,
}

impl TestResponse {
    pub(crate) fn text(&self) -> &str {
        str::from_utf8(&self.body).unwrap()
    }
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
        ..BalancerConfig::new("127.0.0.1:0".parse().unwrap(), nodes)
    }
}

impl TestBalancer {
    pub(crate) async fn start(nodes: &[&Node]) -> Self {
        Self::with_config(test_config(nodes)).await
    }

    pub(crate) async fn with_config(config: BalancerConfig) -> Self {
        let (stop, stopped) = oneshot::channel();
        let balancer = Balancer::bind(config).await.unwrap();
        let (address, serving) = balancer.serve(async {
            // Dropping the sender stops the balancer too.
            let _ = stopped.await;
        });
        let connections = Mutex::default();
        Self { address, connections, stop: Some(stop), serving: tokio::spawn(serving) }
    }

    /// Sends a request on an idle connection or a new one, and waits for the head of the reply.
    pub(crate) async fn send(&self, mut request: Request<Full<Bytes>>) -> Response<Incoming> {
        request.headers_mut().entry(HOST).or_insert(self.address.to_string().parse().unwrap());
        let idle = self.connections.lock().unwrap().extract_if(.., |it| it.is_ready()).next();
        let mut sender = match idle {
            Some(sender) => sender,
            None => {
                let stream = TokioIo::new(connect(self.address).await.unwrap());
                let (sender, connection) = handshake(stream).await.unwrap();
                tokio::spawn(connection);
                sender
            }
        };
        let response = with_timeout("the head", sender.send_request(request)).await.unwrap();
        self.connections.lock().unwrap().push(sender);
        response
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
        let mut request = Request::builder().method(method).uri(target);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::from(body.to_owned())).unwrap();
        with_timeout("a reply", async { TestResponse::read(self.send(request).await).await }).await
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

    /// Tells the balancer to stop, without waiting for it.
    pub(crate) fn stop(&mut self) {
        self.stop.take().expect("stopped once").send(()).unwrap();
    }

    /// Waits for the balancer's end.
    pub(crate) async fn wait_stopped(self) {
        with_timeout("the balancer to end", self.serving).await.unwrap();
    }
}
