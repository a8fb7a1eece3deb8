//! The node's end of multiplexed connections.

use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, FORWARDED, UPGRADE, VIA};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri};
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::header_cache::HeaderCache;
use super::message::{parse_request, put_response};
use super::outbox::{Outbox, Share};
use super::{FrameReader, GOAWAY, PATH};
use crate::body::{Body, Response};
use crate::budget::{AnswerBudget, AnswerKind};
use crate::headers::FORWARDED_FOR;
use crate::headers::MUX_PROTOCOL;
use crate::routes;

/// Maximum number of multiplexed connections: one for each balancer, and some that are about to
/// end.
const CONNECTIONS_MAX: usize = 32;

/// Backpressure: the maximum size of all multiplexed reads in progress, until their answers are
/// written, in KiB. When it is reached, reads need separate connections.
pub(super) const BUDGET_KIB: usize = 16 << 10;

/// The same for writes. When it is reached, the node stops reading, and TCP makes the balancers
/// wait. That holds up reads too, so it has room for all the scores of three balancers.
const WRITE_BUDGET_KIB: usize = 100 << 10;

/// The cost of a request in addition to its bytes, in KiB: its task, and a small answer. A larger
/// answer counts against the [`AnswerBudget`].
pub(super) const REQUEST_KIB: usize = 16;

/// A longer answer needs a separate connection, so that it does not hold up others.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;

/// How long the node waits for another request after its farewell.
const GOAWAY_GRACE: Duration = Duration::from_secs(1);

/// Whether this request asks for a multiplexed connection. A request that has come through another
/// proxy gets none, because the proxy's clients could then bypass its rules.
pub fn is_mux_upgrade<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    let is_upgrade = |value: &HeaderValue| value.as_bytes().eq_ignore_ascii_case(b"upgrade");
    request.method() == Method::GET
        && request.uri().path() == PATH
        && headers.get(UPGRADE) == Some(&MUX_PROTOCOL)
        && headers.get(CONNECTION).is_some_and(is_upgrade)
        && ![VIA, FORWARDED, FORWARDED_FOR].iter().any(|name| headers.contains_key(name))
}

/// A response that is being made.
type ResponseFuture = Pin<Box<dyn Future<Output = Response> + Send>>;

/// Answers multiplexed requests.
#[derive(Clone)]
pub struct MuxServer {
    answer: Arc<dyn Fn(Request<Body>, IpAddr) -> ResponseFuture + Send + Sync>,
    /// Turns true when the node stops; the sender notices when all receivers are dropped.
    stopping: watch::Receiver<bool>,
    /// The node closes a multiplexed connection after this time without requests.
    idle_max: Duration,
    permits: Arc<Semaphore>,
    read_budget: Arc<Semaphore>,
    write_budget: Arc<Semaphore>,
    answers: AnswerBudget,
}

impl MuxServer {
    /// Answers requests with `answer`, which gets the balancer's address, until `stopping`.
    pub fn new<F>(
        answer: impl Fn(Request<Body>, IpAddr) -> F + Send + Sync + 'static,
        idle_max: Duration,
        stopping: watch::Receiver<bool>,
    ) -> Self
    where
        F: Future<Output = Response> + Send + 'static,
    {
        Self {
            answer: Arc::new(move |request, peer| -> ResponseFuture {
                Box::pin(answer(request, peer))
            }),
            stopping,
            idle_max,
            permits: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
            read_budget: Arc::new(Semaphore::new(BUDGET_KIB)),
            write_budget: Arc::new(Semaphore::new(WRITE_BUDGET_KIB)),
            answers: AnswerBudget::default(),
        }
    }

    /// The same, but answers count against this budget until they are written.
    #[must_use]
    pub fn with_answer_budget(self, answers: AnswerBudget) -> Self {
        Self { answers, ..self }
    }

    /// Accepts a multiplexed connection from `peer`, if there are not too many; `held` is kept
    /// until it ends.
    pub fn accept<B>(
        &self,
        request: &mut Request<B>,
        peer: IpAddr,
        held: impl Send + 'static,
    ) -> http::Response<Body> {
        let mut response = http::Response::new(Body::empty());
        let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned() else {
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            return response;
        };
        let (mux_server, upgrade) = (self.clone(), hyper::upgrade::on(request));
        tokio::spawn(async move {
            let served = match upgrade.await {
                Ok(connection) => mux_server.serve(TokioIo::new(connection), peer).await,
                Err(error) => Err(io::Error::other(error)),
            };
            if let Err(error) = served {
                tracing::debug!(%error, "a trunk failed");
            }
            drop((permit, held));
        });
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(UPGRADE, MUX_PROTOCOL);
        response
    }

    async fn serve(
        mut self,
        connection: impl AsyncRead + AsyncWrite + Send + 'static,
        peer: IpAddr,
    ) -> io::Result<()> {
        let (read, write) = tokio::io::split(connection);
        let outbox = Arc::new(Outbox::default());
        let writing = Arc::clone(&outbox);
        // If the balancer does not read its answers, the writer ends, and the connection with it.
        let mut writer = tokio::spawn(async move { writing.write_to(write).await });
        let mut tasks = JoinSet::new();
        let read = tokio::select! {
            read = self.read_requests(FrameReader::new(read), peer, &outbox, &mut tasks) => read,
            written = &mut writer => return written.map_err(io::Error::other)?,
        };
        if read.is_err() {
            // The connection is broken, so nobody can get the answers.
            tasks.abort_all();
        }
        while tasks.join_next().await.is_some() {}
        outbox.close();
        let written = writer.await.map_err(io::Error::other)?;
        read.and(written)
    }

    /// Reads requests until the balancer sends no more.
    async fn read_requests(
        &mut self,
        mut frames: FrameReader<impl AsyncRead + Unpin>,
        peer: IpAddr,
        outbox: &Arc<Outbox>,
        tasks: &mut JoinSet<()>,
    ) -> io::Result<()> {
        let (mut said_farewell, mut known) = (false, HeaderCache::default());
        let answers = Arc::new(self.answers.clone());
        loop {
            outbox.wait_for_capacity().await;
            let idle_timeout = if said_farewell { GOAWAY_GRACE } else { self.idle_max };
            // One read brings many frames, and only the wait for it needs a timer.
            let frame = match frames.take_buffered() {
                Ok(None) => tokio::select! {
                    biased;
                    _ = self.stopping.wait_for(|stopping| *stopping), if !said_farewell => None,
                    frame = timeout(idle_timeout, frames.next()) => frame.ok(),
                },
                taken => Some(taken),
            };
            let Some(frame) = frame else {
                if said_farewell {
                    return Ok(()); // No request has arrived since the farewell.
                }
                said_farewell = true;
                outbox.push(GOAWAY, |_| {});
                continue;
            };
            let Some((number, message)) = frame? else { return Ok(()) };
            let request = parse_request(&message, &mut known);
            let share = match &request {
                Some(request) => self.reserve_memory(request, message.len()).await,
                None => None,
            };
            let (Some(request), Some(share)) = (request, share) else {
                let status = StatusCode::MISDIRECTED_REQUEST;
                outbox.push(number, |out| put_response(out, status, &HeaderMap::new(), b""));
                continue;
            };
            let share = Some(Share { _permit: share, lease: None });
            let unanswered = ResponseGuard { outbox: Arc::clone(outbox), number, share };
            let (method, target) = (request.method().clone(), request.uri().clone());
            let answering = (self.answer)(request.map(Body::from), peer);
            tasks.spawn(unanswered.send(answering, method, target, Arc::clone(&answers)));
            while tasks.try_join_next().is_some() {}
        }
    }

    /// Reserves memory for the request and its answer. `None` for a read when there is none: without
    /// a leader, many reads wait for one, and those that need none must not wait behind them.
    async fn reserve_memory(
        &self,
        request: &Request<Bytes>,
        bytes: usize,
    ) -> Option<OwnedSemaphorePermit> {
        let is_safe = request.method().is_safe();
        let weight = u32::try_from(REQUEST_KIB + bytes / 1024).expect("messages have a limit");
        let budget = Arc::clone(if is_safe { &self.read_budget } else { &self.write_budget });
        let share = Arc::clone(&budget).try_acquire_many_owned(weight).ok();
        if is_safe || share.is_some() {
            return share;
        }
        Some(budget.acquire_many_owned(weight).await.expect("the semaphore is never closed"))
    }
}

/// A request without an answer yet. When dropped, even by a panic, it reports that there is none.
struct ResponseGuard {
    outbox: Arc<Outbox>,
    number: u64,
    share: Option<Share>,
}

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        if let Some(share) = self.share.take() {
            self.outbox.push_with_share(Some(share), self.number, |_| {});
        }
    }
}

impl ResponseGuard {
    async fn send(
        mut self,
        answering: ResponseFuture,
        method: Method,
        target: Uri,
        answers: Arc<AnswerBudget>,
    ) {
        let mut response = answering.await;
        let body = match std::mem::take(response.body_mut()) {
            Body::Full(bytes) => Some(bytes),
            // A response that goes on for long, or for ever, needs a separate connection.
            Body::Streamed(body) if method.is_safe() && body.size_hint().exact().is_none() => None,
            Body::Streamed(body) => match Box::pin(body.collect()).await {
                Ok(body) => Some(body.to_bytes()),
                Err(_) => return,
            },
        };
        // Only requests that may be sent again are multiplexed, so also those that are not safe.
        let mut body = body.filter(|it| it.len() <= ANSWER_BYTES_MAX);
        let bytes = body.as_ref().map_or(0, Bytes::len);
        if answers.counts(bytes)
            && let Some(share) = &mut self.share
        {
            let kind = AnswerKind::of(routes::find(target.path()), &method);
            if kind == AnswerKind::File && !answers.admits_answer(bytes, kind) {
                body = None; // On separate connections, all readers of a file share one copy.
            } else {
                let recipient: Weak<Outbox> = Arc::downgrade(&self.outbox);
                share.lease = answers.pool_for(bytes, kind).map(|it| it.lease(bytes, recipient));
            }
        }
        // Fails when the connection is broken, so that nobody can get the answer.
        self.outbox.push_with_share(self.share.take(), self.number, |out| match body {
            Some(body) => put_response(out, response.status(), response.headers(), &body),
            None => put_response(out, StatusCode::MISDIRECTED_REQUEST, &HeaderMap::new(), b""),
        });
    }
}
