//! One connection with HTTP/2. Handlers get its requests in the form of HTTP/1.1, and with the same
//! limits.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use h2::Reason;
use http::header::{CONNECTION, COOKIE, HOST};
use http::{HeaderValue, Method, Request, Response, Uri};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::busy_body::{BusyBody, hold_until_sent};
use super::handler::{Handler, Limits};
use crate::connection::framing::{FramingError, HEADERS_MAX, is_valid_host};
use crate::connection::slots::{BusyGuard, Slot};
use crate::connection::stream::{ClientStream, DISCARD_TIMEOUT, DISCARDED_BYTES_MAX};
use crate::protection::Stream;

mod write_timeout;
use write_timeout::{FRAME_BYTES, StreamExecutor, TimedBody};

/// Maximum number of requests and event streams on one connection.
const STREAMS_MAX: u32 = 128;

/// How much a client may send before it is read: of all its bodies, and of one.
const WINDOW_BYTES: u32 = 256 << 10;
const STREAM_WINDOW_BYTES: u32 = 64 << 10;

/// So many requests of a connection run at once, whatever other connections hold.
const OWN_PERMITS: usize = 4;

/// How long a further request waits for a permit. Its refusal tells the client that it had no effect.
const QUEUE_TIMEOUT: Duration = Duration::from_millis(250);

/// How long a client without requests gets to confirm the end of its connection.
const GOAWAY_GRACE: Duration = Duration::from_secs(1);

struct Connection<H> {
    handler: H,
    slot: Arc<Slot>,
    head_bytes_max: usize,
    /// Hyper no longer counts a request that was reset, although it may still run.
    running: Arc<Semaphore>,
    /// A few requests can always run. More need a permit that all connections share.
    own_permits: Arc<Semaphore>,
    shared_permits: Arc<Semaphore>,
    /// An answer has said `Connection: close`.
    close: Notify,
}

pub(super) async fn serve<H: Handler>(
    stream: ClientStream<Stream>,
    handler: H,
    slot: Arc<Slot>,
    limits: Limits,
    shared_permits: &Arc<Semaphore>,
    stopping: &mut watch::Receiver<bool>,
) -> hyper::Result<()> {
    let Limits { head_timeout, head_bytes_max, .. } = limits;
    slot.exchange().mark_upgraded();
    let state = Arc::new(Connection {
        handler,
        slot,
        head_bytes_max,
        running: Arc::new(Semaphore::new(STREAMS_MAX as usize)),
        own_permits: Arc::new(Semaphore::new(OWN_PERMITS)),
        shared_permits: Arc::clone(shared_permits),
        close: Notify::new(),
    });
    let service =
        service_fn(|request| Box::pin(Arc::clone(&state).answer(request, state.slot.mark_busy())));
    let mut builder = http2::Builder::new(StreamExecutor(head_timeout));
    builder
        .timer(TokioTimer::new())
        .auto_date_header(!raft_env::is_simulated())
        .max_concurrent_streams(STREAMS_MAX)
        .initial_connection_window_size(WINDOW_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .max_send_buf_size(FRAME_BYTES)
        // Above the limit, so that most refusals come with an explanation.
        .max_header_list_size(u32::try_from(head_bytes_max.saturating_mul(2)).unwrap_or(u32::MAX));
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        biased;
        ended = connection.as_mut() => return ended,
        _ = stopping.wait_for(|stopping| *stopping) => {}
        () = state.close.notified() => {}
        () = wait_idle(&state.slot, head_timeout) => {}
    }
    connection.as_mut().graceful_shutdown();
    let silence = async {
        sleep(GOAWAY_GRACE).await;
        wait_idle(&state.slot, GOAWAY_GRACE).await;
    };
    tokio::select! {
        biased;
        ended = connection => ended,
        () = silence => Ok(()),
    }
}

async fn wait_idle(slot: &Slot, time: Duration) {
    while let Some(left) = time.checked_sub(slot.idle_time()).filter(|it| !it.is_zero()) {
        sleep(left).await;
    }
}

impl<H: Handler> Connection<H> {
    async fn answer(
        self: Arc<Self>,
        mut request: Request<Incoming>,
        busy: BusyGuard,
    ) -> Result<Response<TimedBody<BusyBody<H::Body>>>, h2::Error> {
        let refusal = normalize_head(&mut request, self.head_bytes_max).err();
        let has_body = request.method() != Method::HEAD;
        let cut = Arc::new(Notify::new());
        let request = self.slot.exchange().track_stream(request, Arc::clone(&cut), discard);
        let running =
            Arc::clone(&self.running).try_acquire_owned().map_err(|_| Reason::REFUSED_STREAM)?;
        let permit = tokio::select! {
            biased;
            permit = Arc::clone(&self.own_permits).acquire_owned() => permit,
            permit = Arc::clone(&self.shared_permits).acquire_owned() => permit,
            () = sleep(QUEUE_TIMEOUT) => return Err(Reason::REFUSED_STREAM.into()),
        };
        // A task of its own: resetting the stream neither stops a change halfway, nor frees its permits.
        let answering = tokio::spawn(async move {
            let response = tokio::select! {
                biased;
                response = self.handler.answer(request, refusal) => response,
                () = cut.notified() => return None, // Nothing acts before it has the whole body.
            };
            drop(running);
            let mut response = hold_until_sent(response, busy);
            if response.headers_mut().remove(CONNECTION).is_some() {
                self.close.notify_one();
            }
            // A large answer counts until it is sent. Streams and downloads have limits of their own.
            let permit = permit
                .ok()
                .filter(|_| response.body().size_hint().exact() > Some(FRAME_BYTES as u64));
            Some(response.map(|body| TimedBody::new(has_body.then_some(body), permit)))
        });
        answering.await.ok().flatten().ok_or_else(|| Reason::INTERNAL_ERROR.into())
    }
}

/// Reads on after an early refusal. Otherwise the stream is reset, and curl then drops the answer.
fn discard(body: Incoming) {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
    let mut rest = Limited::new(body, DISCARDED_BYTES_MAX);
    runtime.spawn(async move {
        timeout(DISCARD_TIMEOUT, async { while let Some(Ok(_)) = rest.frame().await {} }).await
    });
}

/// Gives a request one `Host`, one `Cookie` and a path as its target (RFC 9113 §8.2.3, §8.3.1), and checks its size.
fn normalize_head<B>(request: &mut Request<B>, bytes_max: usize) -> Result<(), FramingError> {
    let authority =
        request.uri().authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok());
    *request.uri_mut() = request.uri().path_and_query().cloned().map(Uri::from).unwrap_or_default();
    let target_bytes = request.uri().path_and_query().map_or(0, |it| it.as_str().len());
    let headers = request.headers_mut();
    let host = authority.or_else(|| headers.get(HOST).cloned()).ok_or(FramingError::NotOneHost)?;
    if headers.get_all(HOST).iter().any(|it| !it.as_bytes().eq_ignore_ascii_case(host.as_bytes())) {
        return Err(FramingError::NotOneHost);
    }
    if !is_valid_host(host.as_bytes()) {
        return Err(FramingError::InvalidHost);
    }
    headers.insert(HOST, host);
    let cookies: Vec<_> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(COOKIE, joined);
    }
    let lines = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 4);
    if target_bytes + lines.sum::<usize>() > bytes_max {
        return Err(FramingError::HeadTooLarge);
    }
    if headers.len() > HEADERS_MAX { Err(FramingError::TooManyHeaders) } else { Ok(()) }
}
