//! Fake nodes.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::poll_fn;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use leaderboard_app_http::first_probe::FIRST_PROBE_VIA;
use leaderboard_app_http::headers::{COALESCE_BY, COALESCE_BY_VALUE};
use raft_env::net::{Listener, Stream};
use serde_json::json;
use service_tests::cluster::free_address_array;
use tokio::sync::{Notify, mpsc};
use tokio::task::{JoinHandle, JoinSet};

use super::mux;
use super::mux::Transport;

/// A fake node opens no multiplexed connection for an API key that begins like this.
pub(crate) const WRONG_KEY: &str = "Bearer wrong";

/// A request as a fake node saw it.
#[derive(Clone, Debug)]
pub(crate) struct SeenRequest {
    pub(crate) method: Method,
    pub(crate) target: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The multiplexed connection that carried the request, counted from 1 for each node.
    pub(crate) mux: Option<u64>,
}

impl SeenRequest {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub(crate) fn transport(&self) -> Transport {
        if self.mux.is_some() { Transport::Mux } else { Transport::Pooled }
    }

    pub(crate) fn idempotency_key(&self) -> &str {
        self.header("idempotency-key").expect("every write has a key")
    }
}

/// What a fake node does with a request.
pub(crate) enum Action {
    Reply(Response<Full<Bytes>>),
    /// Replies with the pieces from the channel, until it is closed. On a multiplexed connection
    /// this is refused. If the path ends with `stream`, the reply is an event stream.
    Stream(ChunkReceiver),
    /// Closes the connection without an answer, so all other requests on it fail too.
    Disconnect,
    /// Reports that there is no answer. Other requests on the same multiplexed connection are not
    /// affected.
    NoResponse,
    /// A proxy before the node answers with this status.
    Foreign(StatusCode),
    /// Never answers.
    Hang,
    /// Answers with this text after the notification.
    Wait(Arc<Notify>, &'static str),
}

impl Action {
    pub(crate) fn ok(text: &str) -> Self {
        Self::Reply(Response::new(Full::from(text.to_owned())))
    }

    pub(crate) fn problem(status: u16, outcome: &str, retry: &str) -> Self {
        Self::problem_with_code("x", status, outcome, retry)
    }

    pub(crate) fn problem_with_code(code: &str, status: u16, outcome: &str, retry: &str) -> Self {
        let problem = json!({"status": status, "code": code, "outcome": outcome, "retry": retry});
        let response = Response::builder()
            .status(status)
            .header("content-type", "application/problem+json")
            .body(Full::from(problem.to_string()));
        Self::Reply(response.unwrap())
    }

    pub(crate) fn with_header(mut self, name: &'static str, value: &str) -> Self {
        let Self::Reply(response) = &mut self else { panic!("only a reply has headers") };
        response.headers_mut().insert(name, value.parse().unwrap());
        self
    }
}

type ChunkReceiver = Arc<Mutex<mpsc::Receiver<Bytes>>>;

/// A behaviour that answers with a stream, and the sender that feeds the stream.
pub(crate) fn streaming_behaviour()
-> (mpsc::Sender<Bytes>, impl Fn(&SeenRequest) -> Action + Send + Sync + 'static) {
    let (feed, pieces) = mpsc::channel(1);
    let pieces = Arc::new(Mutex::new(pieces));
    (feed, move |_: &SeenRequest| Action::Stream(Arc::clone(&pieces)))
}

type Behaviour = dyn Fn(&SeenRequest) -> Action + Send + Sync;

/// A fake node. It answers probes, records every other request, and handles it as the test says.
pub(crate) struct Node {
    pub(crate) address: SocketAddr,
    desk: Arc<SharedState>,
    serving: Option<JoinHandle<()>>,
}

/// What all connections of a fake node share.
struct SharedState {
    seen: Mutex<Vec<SeenRequest>>,
    behaviour: Mutex<Arc<Behaviour>>,
    probes: Mutex<ProbeReply>,
    was_probed: AtomicBool,
    knows_mux: AtomicBool,
    ignores_upgrades: AtomicBool,
    muxes: AtomicU64,
    /// Multiplexed connections up to this number answer nothing.
    dead_muxes: AtomicU64,
    connections: AtomicU64,
    /// The status with which another web server answers in the node's place.
    stranger: Mutex<Option<StatusCode>>,
    delay: Mutex<Duration>,
}

/// How a fake node answers probes.
#[derive(Clone, Copy)]
pub(crate) enum ProbeReply {
    /// Ready, as node 1 of the cluster with this id.
    MemberOf(&'static str),
    /// Ready, as the node with the first number, whose leader has the second; 0 for none.
    IdAndLeader(u64, u64),
    /// Ready, and lets reads share a request.
    Coalescing,
    Ready,
    /// Ready, and closes the connection.
    Closing,
    /// Ready and with a leader, but fails read probes.
    RefusingReads,
    NotReady,
    /// Answers only first probes, so that requests still arrive.
    Silent,
}

impl Node {
    pub(crate) async fn start(
        behaviour: impl Fn(&SeenRequest) -> Action + Send + Sync + 'static,
    ) -> Self {
        let [address] = free_address_array();
        let listener = Listener::bind(address).await.unwrap();
        let desk = Arc::new(SharedState {
            seen: Mutex::default(),
            behaviour: Mutex::new(Arc::new(behaviour)),
            probes: Mutex::new(ProbeReply::Ready),
            was_probed: AtomicBool::new(false),
            knows_mux: AtomicBool::new(false),
            ignores_upgrades: AtomicBool::new(false),
            muxes: AtomicU64::new(0),
            dead_muxes: AtomicU64::new(0),
            connections: AtomicU64::new(0),
            stranger: Mutex::default(),
            delay: Mutex::default(),
        });
        let mut node = Self { address: listener.local_addr(), desk, serving: None };
        node.serve(listener);
        node
    }

    /// A node that answers every request with its name.
    pub(crate) async fn replying_with_name(name: &'static str) -> Self {
        Self::start(move |_| Action::ok(name)).await
    }

    /// A node that does not listen at its address.
    pub(crate) async fn dead() -> Self {
        let mut node = Self::replying_with_name("dead").await;
        node.kill().await;
        node
    }

    /// Ends all connections and stops listening, as a killed process does.
    pub(crate) async fn kill(&mut self) {
        let serving = self.serving.take().expect("a node is killed once");
        serving.abort();
        let _ = serving.await;
    }

    /// Listens again at the same address.
    pub(crate) async fn restart(&mut self) {
        self.serve(Listener::bind(self.address).await.unwrap());
    }

    pub(crate) fn set_behaviour(
        &self,
        behaviour: impl Fn(&SeenRequest) -> Action + Send + Sync + 'static,
    ) {
        *self.desk.behaviour.lock().unwrap() = Arc::new(behaviour);
    }

    pub(crate) fn set_probe_reply(&self, probes: ProbeReply) {
        *self.desk.probes.lock().unwrap() = probes;
    }

    /// Lets another web server answer with this status, also on open connections. It records
    /// probes too, and begins with no requests.
    pub(crate) fn set_stranger(&self, status: Option<StatusCode>) {
        *self.desk.stranger.lock().unwrap() = status;
        self.desk.seen.lock().unwrap().clear();
    }

    /// Delays each answer on a separate connection, also to probes.
    pub(crate) fn set_delay(&self, delay: Duration) {
        *self.desk.delay.lock().unwrap() = delay;
    }

    /// First probes and read probes do not count.
    pub(crate) fn was_probed(&self) -> bool {
        self.desk.was_probed.load(Ordering::Relaxed)
    }

    pub(crate) fn requests(&self) -> Vec<SeenRequest> {
        self.desk.seen.lock().unwrap().clone()
    }

    /// How many connections it has accepted.
    pub(crate) fn connection_count(&self) -> u64 {
        self.desk.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn ignore_upgrades(&self) {
        self.desk.ignores_upgrades.store(true, Ordering::Relaxed);
    }

    /// The open multiplexed connections lose all requests from now on, pings too.
    pub(crate) fn silence_muxes(&self) {
        self.desk.dead_muxes.store(self.desk.muxes.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// A node that does not know multiplexed connections behaves like an older version.
    pub(crate) fn set_mux_support(&self, known: bool) {
        self.desk.knows_mux.store(known, Ordering::Relaxed);
    }

    fn serve(&mut self, listener: Listener) {
        let desk = Arc::clone(&self.desk);
        self.serving = Some(tokio::spawn(async move {
            // Dropping this task drops the set, which closes all connections.
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                desk.connections.fetch_add(1, Ordering::Relaxed);
                connections.spawn(serve_connection(Arc::clone(&desk), stream));
            }
        }));
    }
}

async fn serve_connection(desk: Arc<SharedState>, stream: Stream) {
    let upgrade = Mutex::new(None);
    let service = service_fn(|request| handle(request, &desk, &upgrade));
    let serving = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
    let _ = serving.with_upgrades().await;
    let Some(upgrade) = upgrade.into_inner().unwrap() else { return };
    let Ok(connection) = upgrade.await else { return };
    let mux = desk.muxes.fetch_add(1, Ordering::Relaxed) + 1;
    let answer = |request| {
        let desk = Arc::clone(&desk);
        async move {
            Ok(match desk.respond(request, Some(mux)).await? {
                FakeResponse::Full(response) => Some(response),
                FakeResponse::Streamed(_) => Some(empty_response(StatusCode::MISDIRECTED_REQUEST)),
                FakeResponse::None => None,
            })
        }
    };
    let _ = mux::serve(connection, answer).await;
}

async fn handle(
    mut request: Request<Incoming>,
    desk: &SharedState,
    upgrade: &Mutex<Option<OnUpgrade>>,
) -> io::Result<Response<ChannelBody>> {
    let delay = *desk.delay.lock().unwrap();
    if !delay.is_zero() {
        tokio::time::sleep(delay).await;
    }
    let is_node = desk.stranger.lock().unwrap().is_none();
    if is_node && request.uri().path() == "/readyz" {
        let probes = *desk.probes.lock().unwrap();
        let is_first_probe = request.headers().get("via").is_some_and(|via| via == FIRST_PROBE_VIA);
        let is_read = request.uri().query().is_none();
        let is_periodic = !is_first_probe && !is_read;
        desk.was_probed.fetch_or(is_periodic, Ordering::Relaxed);
        return Ok(named(answer_probe(probes, is_first_probe, is_read).await));
    }
    if is_node && request.uri().path() == "/v1/trunk" {
        if desk.ignores_upgrades.load(Ordering::Relaxed) {
            return std::future::pending().await;
        }
        if !desk.knows_mux.load(Ordering::Relaxed) {
            return Ok(empty_response(StatusCode::NOT_FOUND));
        }
        let key = request.headers().get("authorization");
        if key.is_some_and(|key| key.as_bytes().starts_with(WRONG_KEY.as_bytes())) {
            return Ok(empty_response(StatusCode::UNAUTHORIZED));
        }
        let (response, upgraded) = mux::accept_upgrade(&mut request);
        *upgrade.lock().unwrap() = Some(upgraded);
        return Ok(response);
    }
    let (head, body) = request.into_parts();
    let are_events = head.uri.path().ends_with("stream");
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    match desk.respond(Request::from_parts(head, body), None).await? {
        FakeResponse::Streamed(pieces) if are_events => {
            let response = Response::builder().header("content-type", "text/event-stream");
            Ok(named(response.body(channel_body(pieces)).expect("the header is valid")))
        }
        FakeResponse::Full(response) => {
            Ok(response.map(|body| body.map_err(|never| match never {}).boxed()))
        }
        FakeResponse::Streamed(pieces) => Ok(named(Response::new(channel_body(pieces)))),
        FakeResponse::None => Err(io::Error::other("told to give no answer")),
    }
}

async fn answer_probe(
    probes: ProbeReply,
    is_first_probe: bool,
    is_read: bool,
) -> Response<ChannelBody> {
    let mut ready = empty_response(StatusCode::OK);
    let headers = ready.headers_mut();
    match probes {
        ProbeReply::MemberOf(cluster) => {
            headers.insert("raft-node", 1.into());
            headers.insert("raft-cluster", cluster.parse().expect("it is text"));
        }
        ProbeReply::IdAndLeader(node, leader) => {
            headers.insert("raft-node", node.into());
            if leader != 0 {
                headers.insert("raft-leader", leader.into());
            }
        }
        ProbeReply::Coalescing => {
            headers.insert("raft-node", 1.into());
            headers.insert("raft-leader", 1.into());
            headers.insert(COALESCE_BY, COALESCE_BY_VALUE.clone());
        }
        ProbeReply::Ready => drop(headers.insert("raft-leader", NO_NUMBER)),
        ProbeReply::Closing => drop(headers.insert("connection", "close".parse().unwrap())),
        ProbeReply::RefusingReads => {
            headers.insert("raft-leader", NO_NUMBER);
            if is_read {
                *ready.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            }
        }
        ProbeReply::NotReady => *ready.status_mut() = StatusCode::SERVICE_UNAVAILABLE,
        ProbeReply::Silent if is_first_probe => {}
        ProbeReply::Silent => std::future::pending().await,
    }
    ready
}

/// Names a node or a leader for tests in which numbers play no part.
const NO_NUMBER: HeaderValue = HeaderValue::from_static("fake");

/// Makes it the answer of a node.
fn named<B>(mut response: Response<B>) -> Response<B> {
    response.headers_mut().entry("raft-node").or_insert(NO_NUMBER);
    response
}

fn empty_response<B: Default>(status: StatusCode) -> Response<B> {
    let mut response = Response::new(B::default());
    *response.status_mut() = status;
    response
}

enum FakeResponse {
    Full(Response<Full<Bytes>>),
    Streamed(ChunkReceiver),
    None,
}

impl SharedState {
    /// Handles a request as the test says. An error breaks the connection.
    async fn respond(&self, request: Request<Bytes>, mux: Option<u64>) -> io::Result<FakeResponse> {
        let (head, body) = request.into_parts();
        let target = head.uri.to_string();
        if mux.is_some_and(|it| it <= self.dead_muxes.load(Ordering::Relaxed)) {
            return std::future::pending().await;
        }
        if target == mux::WHICH_WAY {
            let way = if mux.is_some() { mux::MULTIPLEXED } else { "alone" };
            return Ok(FakeResponse::Full(named(Response::new(way.into()))));
        }
        let is_ping = target == "/livez" && !head.headers.contains_key("via");
        if is_ping {
            return Ok(FakeResponse::Full(named(Response::default())));
        }
        let seen = SeenRequest { method: head.method, target, headers: head.headers, body, mux };
        self.seen.lock().unwrap().push(seen.clone());
        if let Some(status) = *self.stranger.lock().unwrap() {
            return Ok(FakeResponse::Full(empty_response(status)));
        }
        let behaviour = Arc::clone(&self.behaviour.lock().unwrap());
        match behaviour(&seen) {
            Action::Reply(response) => Ok(FakeResponse::Full(named(response))),
            Action::Stream(pieces) => Ok(FakeResponse::Streamed(pieces)),
            Action::Disconnect => Err(io::Error::other("told to break")),
            Action::NoResponse => Ok(FakeResponse::None),
            Action::Foreign(status) => Ok(FakeResponse::Full(empty_response(status))),
            Action::Hang => std::future::pending().await,
            Action::Wait(told, text) => {
                told.notified().await;
                Ok(FakeResponse::Full(named(Response::new(text.into()))))
            }
        }
    }
}

type ChannelBody = BoxBody<Bytes, io::Error>;

fn channel_body(pieces: ChunkReceiver) -> ChannelBody {
    let pieces = poll_fn(move |cx| {
        let piece = pieces.lock().unwrap().poll_recv(cx);
        piece.map(|piece| piece.map(|piece| Ok(Frame::data(piece))))
    });
    StreamBody::new(pieces).boxed()
}
