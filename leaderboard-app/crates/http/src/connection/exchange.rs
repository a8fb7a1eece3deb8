//! The exchange of a request and its answer on one connection: how much of the request was read.
//!
//! One task reads, answers and closes a connection, so relaxed atomic operations are enough.

use std::fmt::Debug;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, ready};

use http::header::{CONNECTION, EXPECT};
use http::{HeaderMap, HeaderValue, Request};
use hyper::body::{Body, Frame, SizeHint};
use hyper::upgrade::OnUpgrade;

use super::framing::{FramingError, REFUSED_TARGET};
use crate::departure::Departure;

/// Shared by the [stream](super::stream::ClientStream) of a client and the handler of its requests.
#[derive(Clone, Debug, Default)]
pub struct Exchange(Arc<Flags>);

#[derive(Debug, Default)]
struct Flags {
    /// The request was not read to its end.
    unfinished: AtomicBool,
    /// There may be unread bytes: of that request, or after it.
    unread: AtomicBool,
    /// The client has sent only the head, and waits for `100 Continue`, which it has not got yet.
    withheld: AtomicBool,
    /// Why the last request was refused.
    refusal: OnceLock<FramingError>,
    /// The connection has switched from HTTP to another protocol.
    upgraded: AtomicBool,
    /// An upgrade that the client has asked for, and the server has not accepted.
    declined: Mutex<Option<OnUpgrade>>,
    /// With HTTP/2, each request that was not read to its end has a clone.
    unfinished_streams: Arc<()>,
    departure: Departure,
    /// The unread request has waited long at the request gate.
    overdue: AtomicBool,
}

impl Exchange {
    /// That of a client with HTTP/1.
    pub(crate) fn departure(&self) -> &Departure {
        &self.0.departure
    }

    pub(crate) fn mark_overdue(&self) {
        self.0.overdue.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_overdue(&self) -> bool {
        self.0.overdue.swap(false, Ordering::Relaxed)
    }

    /// Why the client's request was refused, if this request replaces it.
    pub fn framing_error<B>(&self, request: &Request<B>) -> Option<FramingError> {
        let refusal = self.0.refusal.get().copied();
        refusal.filter(|_| request.uri().path() == REFUSED_TARGET)
    }

    /// Tracks how much of this request is read.
    pub(crate) fn track<B: Body>(&self, mut request: Request<B>) -> Request<TrackedBody<B>> {
        if let Some(upgrade) = request.extensions_mut().remove() {
            *self.0.declined.lock().unwrap_or_else(PoisonError::into_inner) = Some(upgrade);
        }
        let withheld = expects_continue(request.headers());
        let has_body = !request.body().is_end_stream();
        self.0.unfinished.store(has_body, Ordering::Relaxed);
        self.0.unread.store(has_body, Ordering::Relaxed);
        self.0.withheld.store(withheld, Ordering::Relaxed);
        if self.framing_error(&request).is_some() {
            self.mark_head_rejected();
        }
        request.map(|body| TrackedBody(Source::Connection(body, self.clone())))
    }

    /// The same for one of the requests that share a connection with HTTP/2.
    pub(crate) fn track_stream<B>(&self, body: impl StreamSource<B> + 'static) -> TrackedBody<B> {
        let unfinished = (!body.has_ended()).then(|| Arc::clone(&self.0.unfinished_streams));
        TrackedBody(Source::Stream(AssertUnwindSafe(Box::new(body)), unfinished))
    }

    pub(crate) fn unfinished_streams(&self) -> usize {
        Arc::strong_count(&self.0.unfinished_streams) - 1
    }

    /// If the request was not read to its end, makes this the last answer on the connection, with
    /// `Connection: close`.
    pub(crate) fn close_if_request_unread(&self, headers: &mut HeaderMap) {
        if self.has_unread_request() {
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
    }

    /// Whether the request was not read to its end.
    pub(crate) fn has_unread_request(&self) -> bool {
        self.0.unfinished.load(Ordering::Relaxed)
    }

    /// Marks the last request as malformed, so that its end is unknown.
    pub(crate) fn mark_head_rejected(&self) {
        self.0.unfinished.store(true, Ordering::Relaxed);
        self.on_bytes_received();
    }

    pub(crate) fn set_framing_error(&self, refusal: FramingError) {
        // This is set only once: nothing passes after a refusal.
        let _ = self.0.refusal.set(refusal);
    }

    /// Marks the connection as switched to another protocol.
    pub(crate) fn mark_upgraded(&self) {
        self.0.upgraded.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_upgraded(&self) -> bool {
        self.0.upgraded.load(Ordering::Relaxed)
    }

    /// The upgrade that the client has asked for, and the server has not accepted.
    pub(crate) fn take_declined_upgrade(&self) -> Option<OnUpgrade> {
        self.0.declined.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    pub(crate) fn on_bytes_received(&self) {
        self.0.unread.store(true, Ordering::Relaxed);
        self.0.withheld.store(false, Ordering::Relaxed);
    }

    fn on_body_end(&self) {
        self.0.unfinished.store(false, Ordering::Relaxed);
        self.0.unread.store(false, Ordering::Relaxed);
    }

    /// Whether the client may send more than has arrived already.
    pub(crate) fn expects_more_bytes(&self) -> bool {
        self.0.unread.load(Ordering::Relaxed) && !self.0.withheld.load(Ordering::Relaxed)
    }
}

/// Whether the client waits for `100 Continue` before it sends the body.
pub(crate) fn expects_continue(headers: &HeaderMap) -> bool {
    headers.get(EXPECT).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue"))
}

/// The body of an HTTP/2 stream, with data of the type that `B` has.
pub(crate) trait StreamSource<B>: Debug + Send + Sync {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<B::Data>>
    where
        B: Body;

    /// The bytes that are still to come, if that is known.
    fn remaining(&self) -> Option<u64>;

    fn has_ended(&self) -> bool;
}

/// A request's body that tracks how much of it is read.
#[derive(Debug)]
pub struct TrackedBody<B>(Source<B>);

#[derive(Debug)]
enum Source<B> {
    Connection(B, Exchange),
    /// With a clone of [`Flags::unfinished_streams`] until its end.
    Stream(AssertUnwindSafe<Box<dyn StreamSource<B>>>, Option<Arc<()>>),
}

impl<B: Body + Unpin> Body for TrackedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        match &mut self.0 {
            Source::Connection(body, exchange) => {
                // The body is wanted, so the parser sends `100 Continue` to a client that waits for it.
                exchange.0.withheld.store(false, Ordering::Relaxed);
                let frame = ready!(Pin::new(&mut *body).poll_frame(cx));
                if frame.is_none() || body.is_end_stream() {
                    exchange.on_body_end();
                }
                Poll::Ready(frame)
            }
            Source::Stream(body, unfinished) => {
                let data = ready!(body.poll_data(cx));
                unfinished.take_if(|_| body.has_ended());
                Poll::Ready(data.map(|data| Ok(Frame::data(data))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match &self.0 {
            Source::Connection(body, _) => body.is_end_stream(),
            Source::Stream(body, _) => body.has_ended(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Source::Connection(body, _) => body.size_hint(),
            Source::Stream(body, _) => body.remaining().map_or_default(SizeHint::with_exact),
        }
    }
}
