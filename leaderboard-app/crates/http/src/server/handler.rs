//! The limits of a server, and the handler of its requests.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body, Incoming};

use crate::connection::exchange::TrackedBody;
use crate::connection::framing::FramingError;
use crate::connection::slots::BusyGuard;

/// Limits for one client, and for all of them together.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of connections. One more waits for a slot, the others in the system's queue.
    pub connections_max: usize,
    /// How long a client may take to send the head of a request, including the idle time before it,
    /// and to read the next part of an answer.
    pub head_timeout: Duration,
    /// Maximum bytes in the head of a request; a longer one is answered with 431.
    pub head_bytes_max: usize,
    /// How long requests under way may take at shutdown.
    pub drain_timeout: Duration,
}

/// Answers the requests of one client. Dropped when the connection has ended.
pub trait Handler: Clone + Send + Sync + 'static {
    /// The body of an answer.
    type Body: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>>
        + Send
        + Unpin
        + 'static;

    /// Switches to another protocol, if the request asks for a known one. The connection counts as
    /// busy as long as `busy` is kept.
    fn upgrade(
        &self,
        request: &mut Request<Incoming>,
        busy: impl FnOnce() -> BusyGuard,
    ) -> Option<Response<Self::Body>> {
        let _ = (request, busy);
        None
    }

    /// Answers a request. With a `refusal`, it replaces one that was refused for this reason.
    fn answer(
        &self,
        request: Request<TrackedBody<Incoming>>,
        refusal: Option<FramingError>,
    ) -> impl Future<Output = Response<Self::Body>> + Send;
}
