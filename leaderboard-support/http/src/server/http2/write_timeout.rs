//! Resets a stream whose client has stopped reading it. With HTTP/2 the socket does not show that:
//! the client only withholds the stream's window, and hyper stops asking for the body.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};

/// Hyper gets a body in pieces of this size, because it would buffer any piece whole.
pub(super) const FRAME_BYTES: usize = 16 << 10;

tokio::task_local! {
    /// When hyper took the last piece of this task's body, unless it has asked for another.
    static SENDING_SINCE: Cell<Option<Instant>>;
}

/// Runs each stream as a task, which ends when one piece has taken this long.
#[derive(Clone, Copy)]
pub(super) struct StreamExecutor(pub(super) Duration);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for StreamExecutor {
    fn execute(&self, stream: F) {
        let limit = self.0;
        let stall = async move {
            let waited = || SENDING_SINCE.with(Cell::get).map_or(Duration::ZERO, |it| it.elapsed());
            while waited() < limit {
                sleep(limit.saturating_sub(waited())).await;
            }
        };
        tokio::spawn(SENDING_SINCE.scope(Cell::new(None), async {
            tokio::select! {
                biased;
                () = stream => {}
                () = stall => {}
            }
        }));
    }
}

/// A body that tells its [`StreamExecutor`] of its progress.
pub(super) struct TimedBody<B> {
    body: Option<B>,
    unsent: Bytes,
    _permit: Option<OwnedSemaphorePermit>,
}

impl<B> TimedBody<B> {
    pub(super) const fn new(body: Option<B>, permit: Option<OwnedSemaphorePermit>) -> Self {
        Self { body, unsent: Bytes::new(), _permit: permit }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for TimedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let Self { body: Some(body), unsent, .. } = self.get_mut() else {
            return Poll::Ready(None);
        };
        SENDING_SINCE.with(|since| since.set(None));
        while unsent.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut *body).poll_frame(cx)?) else {
                return Poll::Ready(None);
            };
            *unsent = frame.into_data().unwrap_or_default();
        }
        SENDING_SINCE.with(|since| since.set(Some(Instant::now())));
        Poll::Ready(Some(Ok(Frame::data(unsent.split_to(unsent.len().min(FRAME_BYTES))))))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent.is_empty() && self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let length = self.body.as_ref().and_then(|it| it.size_hint().exact());
        length.map_or_else(SizeHint::default, |it| {
            SizeHint::with_exact(it + self.unsent.len() as u64)
        })
    }
}
