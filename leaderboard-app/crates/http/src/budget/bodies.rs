//! The bound on the bodies of requests in progress.

use std::error::Error;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as _, Frame, SizeHint};
use raft_env::sync::lock;
use tokio::time::{Sleep, sleep};

use crate::body::Body;

/// The longest body of a score with its metadata, with room to spare.
const SMALL_BODY_BYTES: usize = 8 << 10;

/// How long the announced rest of a large body is reserved, and up to which length.
const RESERVATION: Duration = Duration::from_millis(500);
const RESERVED_BYTES_MAX: u64 = 1 << 20;

/// The bytes of all request bodies that are held, and their limit.
#[derive(Debug)]
pub struct BodyBudget {
    held: AtomicUsize,
    bytes_max: usize,
}

/// The budget has no room for the rest of a body.
#[derive(Debug, thiserror::Error)]
#[error("too many request bodies are being held; try again in a second")]
pub struct NoRoomForBody;

impl BodyBudget {
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self { held: AtomicUsize::new(0), bytes_max })
    }

    /// Whether the room for large bodies is about to run out.
    pub fn is_nearly_full(&self) -> bool {
        self.held.load(Ordering::Relaxed) > self.large_bytes_max() / 8 * 7
    }

    /// Uploads cannot take the room of ordinary writes.
    const fn large_bytes_max(&self) -> usize {
        self.bytes_max - self.bytes_max / 4
    }

    /// Lets a large body count as it is read, and fail with [`NoRoomForBody`]. Its bytes count for
    /// as long as the result is kept.
    pub fn meter(self: &Arc<Self>, body: &mut Body) -> Option<impl Send + use<>> {
        if body.size_hint().upper().is_some_and(|bytes| bytes <= SMALL_BODY_BYTES as u64) {
            return None;
        }
        let lease = Arc::new(Mutex::new(BodyLease::new(Arc::clone(self))));
        *body = Body::new(MeteredBody { body: std::mem::take(body), lease: Arc::clone(&lease) });
        Some(lease)
    }
}

/// One body's share of the limit. It grows with the received bytes, so that clients which only
/// announce a body take nothing from others.
///
/// But if all bodies of a crowd grew like that, each would be refused halfway. So a large body that
/// has begun reserves its whole length for a moment, or is refused at once.
#[derive(Debug)]
pub struct BodyLease {
    bodies: Arc<BodyBudget>,
    /// The bytes that count against the limit: `received`, or more during the reservation.
    bytes: usize,
    received: usize,
    reservation: Option<Pin<Box<Sleep>>>,
}

impl BodyLease {
    pub fn new(bodies: Arc<BodyBudget>) -> Self {
        Self { bodies, bytes: 0, received: 0, reservation: None }
    }

    /// Counts bytes that have arrived, after which the client has announced so many `more`.
    pub fn try_grow(&mut self, bytes: usize, more: u64) -> Result<(), NoRoomForBody> {
        let was_small = self.received <= SMALL_BODY_BYTES;
        self.received += bytes;
        let is_large = self.received > SMALL_BODY_BYTES;
        let mut needed = self.received;
        if was_small && is_large && more > 0 {
            needed += more.min(RESERVED_BYTES_MAX) as usize;
            self.reservation = Some(Box::pin(sleep(RESERVATION)));
        }
        let Some(added @ 1..) = needed.checked_sub(self.bytes) else { return Ok(()) };
        self.bytes = needed;
        let BodyBudget { held, bytes_max } = &*self.bodies;
        let limit = if is_large { self.bodies.large_bytes_max() } else { *bytes_max };
        let fits = held.fetch_add(added, Ordering::Relaxed) + added <= limit;
        fits.ok_or(NoRoomForBody)
    }

    /// Ends the reservation when its time is over. The reader calls this whenever it polls the body.
    pub fn poll_reservation(&mut self, cx: &mut Context<'_>) {
        if self.reservation.take_if(|end| end.as_mut().poll(cx).is_ready()).is_some() {
            self.bodies.held.fetch_sub(self.bytes - self.received, Ordering::Relaxed);
            self.bytes = self.received;
        }
    }
}

impl Drop for BodyLease {
    fn drop(&mut self) {
        self.bodies.held.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

struct MeteredBody {
    body: Body,
    lease: Arc<Mutex<BodyLease>>,
}

impl http_body::Body for MeteredBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        lock(&self.lease).poll_reservation(cx);
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx)?);
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            lock(&self.lease).try_grow(data.len(), self.body.size_hint().lower())?;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
