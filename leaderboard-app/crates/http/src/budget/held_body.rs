//! A body that counts against a pool, and that the pool can take back.
//!
//! The server gets copies of small pieces. So the bytes are free at once when a client is cut off,
//! although its connection learns that only when it can write again.

use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};

use bytes::{Buf as _, Bytes};
use http_body::{Body as _, Frame, SizeHint};
use raft_env::sim;
use raft_env::sync::lock;

use super::pool::{BytePool, Lease, Recipient, RecipientProgress};
use crate::body::Body;

/// The size of a piece, and so of an answer that does not count.
pub(super) fn small_bytes_max() -> usize {
    sim::knob("bytes of a small answer", 16 << 10, 256)
}

type Polled = Poll<Option<Result<Frame<Bytes>, Box<dyn Error + Send + Sync>>>>;

#[derive(Debug, thiserror::Error)]
#[error("the client has stalled, and others need the room of its answer")]
struct CutOff;

pub(super) struct HeldBody {
    reader: Arc<Reader>,
    pool: Arc<BytePool>,
    /// The bytes that are still to come; `None` for an event stream.
    remaining: Option<u64>,
}

struct Reader {
    /// `None` once the client is cut off.
    unsent: Mutex<Option<Unsent>>,
    progress: RecipientProgress,
}

struct Unsent {
    /// The rest of the last frame of `source`.
    bytes: Bytes,
    source: Body,
    lease: Option<Lease>,
    /// The task that waits for `source`, which can no longer wake it after a cut.
    waiter: Option<Waker>,
}

impl Recipient for Reader {
    fn progress(&self) -> &RecipientProgress {
        &self.progress
    }

    fn cut_off(&self) {
        let unsent = lock(&self.unsent).take();
        if let Some(waiter) = unsent.and_then(|unsent| unsent.waiter) {
            waiter.wake();
        }
    }
}

impl HeldBody {
    /// A body of a known length, which counts as so many `bytes` until it is dropped.
    pub(super) fn whole(source: Body, pool: &Arc<BytePool>, bytes: usize) -> Self {
        pool.make_room();
        let remaining = source.size_hint().exact();
        Self { reader: Reader::new(source, Some((pool, bytes))), pool: Arc::clone(pool), remaining }
    }

    pub(super) fn by_message(source: Body, pool: &Arc<BytePool>) -> Self {
        Self { reader: Reader::new(source, None), pool: Arc::clone(pool), remaining: None }
    }
}

impl Reader {
    fn new(source: Body, share: Option<(&Arc<BytePool>, usize)>) -> Arc<Self> {
        Arc::new_cyclic(|reader: &Weak<Self>| {
            let lease = share.map(|(pool, bytes)| pool.lease(bytes, reader.clone()));
            let unsent = Unsent { bytes: Bytes::new(), source, lease, waiter: None };
            Self { unsent: Mutex::new(Some(unsent)), progress: RecipientProgress::default() }
        })
    }
}

impl http_body::Body for HeldBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let Self { reader, pool, remaining } = self.get_mut();
        let mut guard = lock(&reader.unsent);
        let Some(unsent) = &mut *guard else { return Poll::Ready(Some(Err(CutOff.into()))) };
        let mut has_new_lease = false;
        if unsent.bytes.is_empty() {
            let frame = match Pin::new(&mut unsent.source).poll_frame(cx)? {
                Poll::Ready(Some(frame)) if frame.is_data() => frame,
                Poll::Ready(other) => return Poll::Ready(other.map(Ok)),
                Poll::Pending => {
                    unsent.waiter = Some(cx.waker().clone());
                    return Poll::Pending;
                }
            };
            let data = frame.into_data().unwrap_or_default();
            if remaining.is_none() {
                if data.len() <= small_bytes_max() {
                    return Poll::Ready(Some(Ok(Frame::data(data))));
                }
                let recipient: Weak<Reader> = Arc::downgrade(reader);
                unsent.lease = Some(pool.lease(data.len(), recipient));
                has_new_lease = true;
            }
            unsent.bytes = data;
        }
        let length = unsent.bytes.len().min(small_bytes_max());
        let piece = Bytes::copy_from_slice(&unsent.bytes[..length]);
        unsent.bytes.advance(length);
        if unsent.bytes.is_empty() {
            unsent.bytes = Bytes::new(); // An empty slice would keep its buffer.
            unsent.lease.take_if(|_| remaining.is_none());
        }
        drop(guard);
        *remaining = remaining.map(|bytes| bytes.saturating_sub(length as u64));
        reader.progress.record(length);
        if has_new_lease {
            pool.make_room();
        }
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map_or_default(SizeHint::with_exact)
    }
}
