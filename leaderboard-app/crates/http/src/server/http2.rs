//! One connection with HTTP/2. Handlers get its requests in the form of HTTP/1.1, and with the same
//! limits.
//!
//! Each connection can always run [`OWN_PERMITS`] requests. Beyond those, all connections share
//! `--connections-max` permits, and a request that gets none is reset with `REFUSED_STREAM`.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use h2::server::{Builder, SendResponse};
use h2::{Reason, RecvStream};
use http::header::{CONNECTION, CONTENT_LENGTH, COOKIE, HOST};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri};
use hyper::body::Body as _;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::sleep;

use super::busy_body::hold_until_sent;
use super::handler::{Handler, Limits};
use super::request_gate::RequestGate;
use crate::connection::exchange::expects_continue;
use crate::connection::framing::{FramingError, HEADERS_MAX, is_valid_host};
use crate::connection::slots::{BusyGuard, ConnectionSlot};
use crate::connection::stream::ClientStream;
use crate::departure::Departure;
use crate::protection::Stream;

mod request_body;
mod response;
use request_body::RequestBody;
use response::{FRAME_BYTES, send_body, send_head};

/// Maximum number of requests and event streams on one connection.
const STREAMS_MAX: u32 = 128;

/// How much a client may send before it is read: of all its bodies, and of one. The largest body needs
/// no second round trip.
const WINDOW_BYTES: u32 = 2 << 20;
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// The memory for small frames that no handler has read yet, at up to 256 bytes each. More end the connection.
const SMALL_FRAMES_BYTES_MAX: usize = 8 << 20;

/// So many requests may be cancelled before the server has seen them. More are taken for an attack
/// (CVE-2023-44487), and end the connection.
const UNSEEN_RESETS_MAX: usize = 2 * STREAMS_MAX as usize;

/// So many requests of a connection run at once, whatever other connections hold.
const OWN_PERMITS: usize = 4;

/// How long a further request waits for a permit. Its refusal tells the client that it had no effect.
const QUEUE_TIMEOUT: Duration = Duration::from_millis(250);

/// How long a client without requests gets to confirm the end of its connection.
const GOAWAY_GRACE: Duration = Duration::from_secs(1);

struct Connection<H> {
    handler: H,
    slot: Arc<ConnectionSlot>,
    limits: Limits,
    /// The protocol no longer counts a request that was reset, although it may still run.
    running: Arc<Semaphore>,
    /// A few requests can always run. More need a permit that all connections share.
    own_permits: Arc<Semaphore>,
    shared_permits: Arc<Semaphore>,
    gate: Arc<RequestGate>,
    /// An answer has said `Connection: close`.
    close: Notify,
}

pub(super) async fn serve<H: Handler>(
    stream: ClientStream<Stream>,
    handler: H,
    slot: Arc<ConnectionSlot>,
    limits: Limits,
    shared_permits: &Arc<Semaphore>,
    gate: &Arc<RequestGate>,
    stopping: &mut watch::Receiver<bool>,
) -> Result<(), h2::Error> {
    let Limits { head_timeout, head_bytes_max, .. } = limits;
    slot.exchange().mark_upgraded();
    let state = Arc::new(Connection {
        handler,
        slot,
        limits,
        running: Arc::new(Semaphore::new(STREAMS_MAX as usize)),
        own_permits: Arc::new(Semaphore::new(OWN_PERMITS)),
        shared_permits: Arc::clone(shared_permits),
        gate: Arc::clone(gate),
        close: Notify::new(),
    });
    let handshake = Builder::new()
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(UNSEEN_RESETS_MAX)
        .initial_connection_window_size(WINDOW_BYTES)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .data_frame_budget(SMALL_FRAMES_BYTES_MAX)
        .max_send_buffer_size(FRAME_BYTES)
        // Above the limit, so that most refusals come with an explanation.
        .max_header_list_size(u32::try_from(head_bytes_max.saturating_mul(2)).unwrap_or(u32::MAX))
        .handshake(stream);
    let mut should_close = async || {
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = state.close.notified() => {}
            () = wait_idle(&state.slot, head_timeout) => {}
        }
    };
    let mut connection = tokio::select! {
        biased;
        connection = Box::pin(handshake) => connection?,
        () = should_close() => return Ok(()),
    };
    tokio::select! {
        biased;
        ended = state.accept_all(&mut connection) => return ended,
        () = should_close() => {}
    }
    connection.graceful_shutdown();
    let silence = async {
        sleep(GOAWAY_GRACE).await;
        wait_idle(&state.slot, GOAWAY_GRACE).await;
    };
    tokio::select! {
        biased;
        ended = state.accept_all(&mut connection) => ended,
        () = silence => Ok(()),
    }
}

async fn wait_idle(slot: &ConnectionSlot, time: Duration) {
    while let Some(left) = time.checked_sub(slot.idle_time()).filter(|it| !it.is_zero()) {
        sleep(left).await;
    }
}

impl<H: Handler> Connection<H> {
    /// Drives the connection to its end. Cancelling this loses nothing.
    async fn accept_all(
        self: &Arc<Self>,
        connection: &mut h2::server::Connection<ClientStream<Stream>, Bytes>,
    ) -> Result<(), h2::Error> {
        while let Some((request, mut respond)) = connection.accept().await.transpose()? {
            let Ok(running) = Arc::clone(&self.running).try_acquire_owned() else {
                respond.send_reset(Reason::REFUSED_STREAM);
                continue;
            };
            // A task of its own: resetting the stream neither stops a change halfway, nor frees its permits.
            let (this, busy) = (Arc::clone(self), self.slot.mark_busy());
            tokio::spawn(async move {
                if let Err(error) = this.serve_stream(request, &mut respond, busy, running).await {
                    respond.send_reset(error.reason().unwrap_or(Reason::INTERNAL_ERROR));
                }
            });
        }
        Ok(())
    }

    async fn serve_stream(
        &self,
        request: Request<RecvStream>,
        respond: &mut SendResponse<Bytes>,
        busy: BusyGuard,
        running: OwnedSemaphorePermit,
    ) -> Result<(), h2::Error> {
        tokio::select! {
            biased;
            reason = poll_fn(|cx| respond.poll_reset(cx)) => return Err(reason?.into()),
            () = self.gate.acquire() => {}
        }
        let wants_body = request.method() != Method::HEAD;
        // Boxed, so that an event stream does not keep the room.
        let (response, permit) = Box::pin(self.answer(request, respond)).await?;
        drop(running);
        let (head, mut body) = hold_until_sent(response, busy).into_parts();
        if head.headers.contains_key(CONNECTION) {
            self.close.notify_one();
        }
        // An answer counts until it is sent. Streams and downloads have limits of their own.
        let _permit = body.size_hint().exact().is_some().then_some(permit);
        match send_head(respond, Response::from_parts(head, ()), &body, wants_body)? {
            Some(mut stream) => send_body(&mut stream, &mut body, self.limits.head_timeout).await,
            None => Ok(()),
        }
    }

    /// The handler's answer, and the permit with which it ran.
    async fn answer(
        &self,
        mut request: Request<RecvStream>,
        respond: &mut SendResponse<Bytes>,
    ) -> Result<(Response<H::Body>, Option<OwnedSemaphorePermit>), h2::Error> {
        let refusal = normalize_head(&mut request, self.limits.head_bytes_max).err();
        let length = request.headers().get(CONTENT_LENGTH).and_then(|it| it.to_str().ok());
        let (length, cut) = (length.and_then(|it| it.parse().ok()), Arc::new(Notify::new()));
        let waits = expects_continue(request.headers()) && !request.body().is_end_stream();
        let request = request.map(|stream| {
            self.slot.exchange().track_stream(RequestBody::new(stream, length, Arc::clone(&cut)))
        });
        let permit = tokio::select! {
            biased;
            reason = poll_fn(|cx| respond.poll_reset(cx)) => return Err(reason?.into()),
            permit = Arc::clone(&self.own_permits).acquire_owned() => permit,
            permit = Arc::clone(&self.shared_permits).acquire_owned() => permit,
            () = sleep(QUEUE_TIMEOUT) => return Err(Reason::REFUSED_STREAM.into()),
        };
        if waits && refusal.is_none() {
            let mut interim = Response::new(());
            *interim.status_mut() = StatusCode::CONTINUE;
            respond.send_informational(interim)?;
        }
        let departure = Departure::default();
        let watch_for_departure = poll_fn(|cx| {
            if departure.is_awaited() && respond.poll_reset(cx).is_ready() {
                departure.announce(cx);
            }
            Poll::<Infallible>::Pending
        });
        tokio::select! {
            biased;
            response = departure.scope(self.handler.answer(request, refusal)) => Ok((response, permit.ok())),
            never = watch_for_departure => match never {},
            () = cut.notified() => Err(Reason::CANCEL.into()), // Nothing acts before it has the whole body.
        }
    }
}

/// Gives a request one `Host`, one `Cookie` and a path as its target (RFC 9113 §8.2.3, §8.3.1), and checks its size.
fn normalize_head<B>(request: &mut Request<B>, bytes_max: usize) -> Result<(), FramingError> {
    let authority =
        request.uri().authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok());
    *request.uri_mut() = request.uri().path_and_query().cloned().map_or_default(Uri::from);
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
