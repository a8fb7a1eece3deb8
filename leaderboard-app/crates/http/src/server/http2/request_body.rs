//! The body of a request on one stream.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::RecvStream;
use hyper::body::Incoming;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::connection::exchange::StreamSource;
use crate::connection::stream::{DISCARD_TIMEOUT, DISCARDED_BYTES_MAX};

#[derive(Debug)]
pub(super) struct RequestBody {
    /// `None` after its end.
    stream: Option<RecvStream>,
    /// The bytes that are still to come, by `Content-Length`.
    remaining: Option<u64>,
    /// Notified if the stream is reset. The body then never ends: a part must not count as the whole.
    cut: Arc<Notify>,
}

impl RequestBody {
    pub(super) fn new(stream: RecvStream, length: Option<u64>, cut: Arc<Notify>) -> Self {
        Self { stream: (!stream.is_end_stream()).then_some(stream), remaining: length, cut }
    }
}

impl StreamSource<Incoming> for RequestBody {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let Some(stream) = &mut self.stream else { return Poll::Ready(None) };
        let Ok(data) = ready!(poll_and_release(stream, cx)).transpose() else {
            self.cut.notify_one();
            return Poll::Pending;
        };
        let bytes = data.as_ref().map_or(0, Bytes::len) as u64;
        self.remaining = self.remaining.map(|it| it.saturating_sub(bytes));
        if data.is_none() {
            self.stream = None;
        }
        Poll::Ready(data)
    }

    fn remaining(&self) -> Option<u64> {
        if self.has_ended() { Some(0) } else { self.remaining }
    }

    fn has_ended(&self) -> bool {
        self.stream.is_none()
    }
}

impl Drop for RequestBody {
    /// Reads on after an early refusal. Otherwise the stream is reset, and curl then drops the answer.
    fn drop(&mut self) {
        let (Some(mut stream), Ok(runtime)) =
            (self.stream.take(), tokio::runtime::Handle::try_current())
        else {
            return;
        };
        let discard = async move {
            let mut bytes = 0;
            while bytes <= DISCARDED_BYTES_MAX
                && let Some(Ok(data)) = poll_fn(|cx| poll_and_release(&mut stream, cx)).await
            {
                bytes += data.len();
            }
        };
        runtime.spawn(timeout(DISCARD_TIMEOUT, discard));
    }
}

/// Takes the next data, and lets the client send as much again.
fn poll_and_release(
    stream: &mut RecvStream,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Bytes, h2::Error>>> {
    let Some(data) = ready!(stream.poll_data(cx)?) else { return Poll::Ready(None) };
    Poll::Ready(Some(stream.flow_control().release_capacity(data.len()).map(|()| data)))
}
