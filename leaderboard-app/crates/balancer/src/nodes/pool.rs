//! The separate connections to a node, each of which carries one request at a time.
//!
//! A connection holds its request's permit from before it opens until it is idle again, so the
//! permits bound the connections. The pool of hyper-util has no such bound.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderValue, Request};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1;
use leaderboard_app_http::body::{Body, Response};
use leaderboard_app_http::node_answer::{self, Stranger};
use leaderboard_app_http::queue::Permit;
use raft_env::sync::lock;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::config::OPEN_TIMEOUT;
use crate::nodes::dialer::{ConnectError, Dialer, error_chain};

/// The balancer gives an idle connection up before the node does: a request that meets a closing
/// connection looks like one that broke, and costs a retry.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// An answer up to this length is read at once, so that no slow client holds a connection.
const BUFFERED_BYTES_MAX: u64 = 128 << 10;

/// How much of a longer answer is read at once, and how much memory the answer then takes at most.
const READ_BYTES_MAX: usize = 64 << 10;
pub(crate) const RELAYED_BYTES_MAX: usize = 4 * READ_BYTES_MAX;

type Sender = http1::SendRequest<Full<Bytes>>;

/// The longest idle connection is the first.
type Idle = Mutex<VecDeque<(Instant, Sender)>>;

#[derive(Debug)]
pub(crate) struct ConnectionPool {
    dialer: Arc<Dialer>,
    idle: Mutex<Arc<Idle>>,
}

/// A connection for one request. It returns to its pool when it is dropped.
pub(crate) struct Connection {
    /// `None` during a request, so that giving the request up closes the connection.
    sender: Option<Sender>,
    dialer: Arc<Dialer>,
    home: Weak<Idle>,
    permit: Option<Permit>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error(transparent)]
    Unsent(#[from] ConnectError),
    #[error("{}", error_chain(.0))]
    Broken(hyper::Error),
    #[error("an answer broke off: {0}")]
    CutOff(String),
    #[error(transparent)]
    Foreign(#[from] Stranger),
}

impl ConnectionPool {
    pub(crate) fn new(dialer: Arc<Dialer>) -> Self {
        Self { dialer, idle: Mutex::default() }
    }

    /// Takes an idle connection, or opens one.
    pub(crate) async fn checkout(
        &self,
        permit: Option<Permit>,
    ) -> Result<Connection, ConnectError> {
        let (sender, home) = {
            let idle = lock(&self.idle);
            (take_idle(&idle), Arc::downgrade(&idle))
        };
        let connection = Connection { sender, dialer: Arc::clone(&self.dialer), home, permit };
        if connection.sender.is_some() {
            return Ok(connection);
        }
        let (caller, opened) = oneshot::channel();
        tokio::spawn(connection.open_for(caller));
        opened.await.map_err(|error| ConnectError::new(&error))?
    }

    /// Gives later requests new connections. Requests in progress keep theirs.
    pub(crate) fn invalidate(&self) {
        *lock(&self.idle) = Arc::default();
    }
}

fn take_idle(idle: &Idle) -> Option<Sender> {
    let mut idle = lock(idle);
    while idle.front().is_some_and(|(since, _)| since.elapsed() > IDLE_TIMEOUT) {
        idle.pop_front();
    }
    std::iter::from_fn(|| idle.pop_back()).map(|(_, sender)| sender).find(Sender::is_ready)
}

async fn open(dialer: &Dialer) -> Result<Sender, ConnectError> {
    let failed = |error: hyper::Error| ConnectError::new(&error);
    let connection = dialer.connect().await?;
    let handshake = http1::Builder::new().max_buf_size(READ_BYTES_MAX).handshake(connection);
    let (mut sender, driver) = handshake.await.map_err(failed)?;
    tokio::spawn(driver);
    sender.ready().await.map_err(failed)?;
    Ok(sender)
}

impl Connection {
    /// Goes on for a while if the caller leaves. Otherwise callers with little time would keep
    /// opening connections to a slow node, and never get one.
    async fn open_for(mut self, mut caller: oneshot::Sender<Result<Self, ConnectError>>) {
        let opened = tokio::select! {
            biased;
            opened = open(&self.dialer) => opened,
            _ = async { tokio::join!(sleep(OPEN_TIMEOUT), caller.closed()) } => return,
        };
        let _ = caller.send(opened.map(|sender| {
            self.sender = Some(sender);
            self
        }));
    }

    /// Sends a request whose target is a path, and returns a node's answer. Any error closes the
    /// connection.
    pub(crate) async fn send(
        mut self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response, SendError> {
        let method = request.method().clone();
        let (mut sender, answer) = self.exchange(request).await?;
        let mut answer = answer.map(Body::new);
        node_answer::check(&mut answer, &method).await?;
        if answer.body().size_hint().upper().is_some_and(|bytes| bytes <= BUFFERED_BYTES_MAX) {
            let body = std::mem::take(answer.body_mut()).collect().await;
            let body = body.map_err(|error| SendError::CutOff(error_chain(&*error)))?;
            *answer.body_mut() = Body::Full(body.to_bytes());
        } else {
            self.permit = None; // Streams and downloads last as long as their clients like.
        }
        if sender.is_ready() {
            self.release(sender);
        } else {
            tokio::spawn(async move {
                if sender.ready().await.is_ok() {
                    self.release(sender);
                }
            });
        }
        Ok(answer)
    }

    async fn exchange(
        &mut self,
        mut request: Request<Full<Bytes>>,
    ) -> Result<(Sender, http::Response<Incoming>), SendError> {
        let host = HeaderValue::from_str(self.dialer.address.authority().as_str());
        request.headers_mut().insert(HOST, host.expect("an authority is printable ASCII"));
        if let Some(mut sender) = self.sender.take() {
            request = match sender.try_send_request(request).await {
                Ok(answer) => return Ok((sender, answer)),
                // Hyper returns a request of which it has sent no byte, on a connection found closed.
                Err(mut error) => {
                    error.take_message().ok_or_else(|| SendError::Broken(error.into_error()))?
                }
            };
        }
        let mut sender = Box::pin(open(&self.dialer)).await?;
        let answer = sender.send_request(request).await.map_err(SendError::Broken)?;
        Ok((sender, answer))
    }

    fn release(mut self, sender: Sender) {
        self.sender = Some(sender);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let (Some(sender), Some(home)) = (self.sender.take(), self.home.upgrade()) {
            lock(&home).push_back((Instant::now(), sender));
        }
    }
}
