//! The HTTP client of all tests, on the system's network or on a simulated one.
//!
//! [`Client`] returns errors, for servers that may be down. [`Endpoint`] panics instead.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use leaderboard_app_http::protection::Scopes;
use leaderboard_app_http::routes::{self, BalancerPath};
use serde_json::Value;
use tokio::time::timeout;

use crate::Result;
use crate::access::LOCAL_KEY;
use crate::polling::{Polling, TEST_TIMEOUT};
use crate::raw::connect;
use crate::response::TestResponse;

pub const JSON: (&str, &str) = ("content-type", "application/json");

type Connection = (SocketAddr, SendRequest<Full<Bytes>>);

/// A client that keeps connections open between requests. Clones share them.
#[derive(Clone, Default)]
pub struct Client {
    connections: Arc<Mutex<Vec<Connection>>>,
    omits_local_key: bool,
}

/// A request with these headers, which need not be ASCII.
pub fn request(
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    body: impl Into<Bytes>,
) -> Request<Full<Bytes>> {
    let mut request = Request::builder().method(method).uri(target);
    for (name, value) in headers {
        request = request.header(*name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
    }
    request.body(Full::new(body.into())).unwrap()
}

fn is_administration<B>(request: &Request<B>) -> bool {
    let (method, path) = (request.method(), request.uri().path());
    let scopes = match BalancerPath::find(path) {
        Some(own) => Some(own.scopes(method)),
        None => routes::find(path).scopes(method),
    };
    scopes.is_some_and(Scopes::is_administration)
}

impl Client {
    pub fn new() -> Self {
        Self::default()
    }

    /// A client that administers only with the key that a request has.
    pub fn without_local_key() -> Self {
        Self { omits_local_key: true, ..Self::default() }
    }

    /// Sends a request on an idle connection or a new one, and waits for the head of the response.
    pub async fn open(
        &self,
        to: SocketAddr,
        mut request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>> {
        request.headers_mut().entry(HOST).or_insert(to.to_string().parse()?);
        if !self.omits_local_key && to.ip().is_loopback() && is_administration(&request) {
            let key = format!("Bearer {}", *LOCAL_KEY);
            request.headers_mut().entry(AUTHORIZATION).or_insert(key.parse()?);
        }
        let sending = async {
            while let Some(mut sender) = self.take_idle_connection(to) {
                match sender.try_send_request(request).await {
                    Ok(response) => return Ok((sender, response)),
                    // The server has closed the connection. Only an unsent request is repeated.
                    Err(mut error) => request = error.take_message().ok_or(error.into_error())?,
                }
            }
            let (mut sender, connection) = handshake(TokioIo::new(connect(to).await?)).await?;
            tokio::spawn(connection);
            let response = sender.send_request(request).await?;
            Result::<_>::Ok((sender, response))
        };
        let (sender, response) = timeout(TEST_TIMEOUT, sending).await??;
        self.connections.lock().unwrap().push((to, sender));
        Ok(response)
    }

    fn take_idle_connection(&self, to: SocketAddr) -> Option<SendRequest<Full<Bytes>>> {
        let mut connections = self.connections.lock().unwrap();
        connections.retain(|(_, sender)| !sender.is_closed());
        let idle = connections.iter().rposition(|(at, sender)| *at == to && sender.is_ready())?;
        Some(connections.remove(idle).1)
    }

    /// Sends a request, and reads the whole response.
    pub async fn send(
        &self,
        to: SocketAddr,
        request: Request<Full<Bytes>>,
    ) -> Result<TestResponse> {
        TestResponse::read(self.open(to, request).await?).await
    }

    /// The status and the JSON document of the response; `null` if it has none.
    pub async fn json(
        &self,
        to: SocketAddr,
        request: Request<Full<Bytes>>,
    ) -> Result<(StatusCode, Value)> {
        let response = self.send(to, request).await?;
        Ok((response.status, serde_json::from_slice(&response.body).unwrap_or_default()))
    }

    /// The JSON document at `path`. Any status but 200 is an error.
    pub async fn get(&self, from: SocketAddr, path: &str) -> Result<Value> {
        match self.json(from, request("GET", path, &[], "")).await? {
            (StatusCode::OK, body) => Ok(body),
            (status, body) => Err(format!("{status} at {path}: {body}").into()),
        }
    }

    /// The text at `path`, with any status.
    pub async fn get_text(&self, from: SocketAddr, path: &str) -> Result<String> {
        Ok(self.send(from, request("GET", path, &[], "")).await?.text().to_owned())
    }

    /// Sends JSON with an `Idempotency-Key`.
    pub async fn write(
        &self,
        to: SocketAddr,
        method: &str,
        path: &str,
        key: &str,
        body: &Value,
    ) -> Result<(StatusCode, Value)> {
        let headers = [JSON, ("idempotency-key", key)];
        self.json(to, request(method, path, &headers, body.to_string())).await
    }
}

/// A node or a balancer that must answer. Each request has its own connection.
#[derive(Clone, Copy)]
pub struct Endpoint(pub SocketAddr);

impl Endpoint {
    pub async fn send(
        self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> TestResponse {
        let response = Client::new().send(self.0, request(method, target, headers, body)).await;
        response.unwrap_or_else(|error| panic!("{method} {target}: {error}"))
    }

    pub async fn get(self, target: &str) -> TestResponse {
        self.send("GET", target, &[], "").await
    }

    pub async fn post_json(self, target: &str, body: &str) -> TestResponse {
        self.send("POST", target, &[JSON], body.to_owned()).await
    }

    pub async fn put(self, target: &str, body: &Value) -> TestResponse {
        self.send("PUT", target, &[JSON], body.to_string()).await
    }

    pub async fn delete(self, target: &str) -> TestResponse {
        self.send("DELETE", target, &[], "").await
    }

    /// Submits a score to the board `b`, which must succeed.
    pub async fn submit(self, player: &str, score: i64) -> Value {
        let body = serde_json::json!({ "player": player, "score": score }).to_string();
        let answer = self.post_json("/v1/boards/b/scores", &body).await;
        assert_eq!(answer.status, StatusCode::OK, "{answer:?}");
        answer.json()
    }

    /// Adds a score, which must succeed.
    pub async fn vote(self, player: &str, score: i64) -> TestResponse {
        let body = serde_json::json!({ "player": player, "score": score }).to_string();
        let response = self.post_json("/add_vote", &body).await;
        assert_eq!(response.status, StatusCode::OK, "{response:?}");
        response
    }

    /// The digest of the current state.
    pub async fn digest(self) -> String {
        self.get("/v1/cluster").await.json()["digest"].as_str().unwrap().to_owned()
    }

    pub async fn wait_until_ready(self) {
        let polling = Polling::start();
        while self.get("/readyz").await.status != StatusCode::OK {
            polling.sleep_or_fail("the node does not become ready").await.unwrap();
        }
    }
}
