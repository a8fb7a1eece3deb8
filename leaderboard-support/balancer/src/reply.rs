//! The body of a reply to a client.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};

use super::client::error_chain;
use super::node::Attempt;

/// The body of a reply: complete, or streamed from a node.
pub(crate) struct ReplyBody {
    content: Either<Full<Bytes>, Incoming>,
    /// Ends a stream that would go on for ever.
    until: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// Keeps the attempt counted while its answer streams.
    attempt: Option<Attempt>,
}

impl ReplyBody {
    /// The same, as the answer to this attempt.
    pub(crate) fn with_attempt(self, attempt: Attempt) -> Self {
        Self { attempt: Some(attempt), ..self }
    }

    /// The same, but a streamed body ends when `end` resolves, or its node stops answering or leaves.
    /// Otherwise the client would not notice for a long time that no more data comes.
    pub(crate) fn take_until(self, end: impl Future<Output = ()> + Send + 'static) -> Self {
        let silence = self.attempt.as_ref().map(Attempt::wait_node_gone);
        let end = async move {
            match silence {
                None => end.await,
                Some(silence) => tokio::select! {
                    () = end => {}
                    () = silence => {}
                },
            }
        };
        Self { until: Some(Box::pin(end)), ..self }
    }
}

impl From<Bytes> for ReplyBody {
    fn from(bytes: Bytes) -> Self {
        Full::new(bytes).into()
    }
}

impl From<Full<Bytes>> for ReplyBody {
    fn from(body: Full<Bytes>) -> Self {
        Self { content: Either::Left(body), until: None, attempt: None }
    }
}

impl From<Incoming> for ReplyBody {
    fn from(body: Incoming) -> Self {
        Self { content: Either::Right(body), until: None, attempt: None }
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = Box<dyn Error + Send + Sync>;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let body = self.get_mut();
        if let (Either::Right(_), Some(end)) = (&body.content, &mut body.until)
            && end.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(None);
        }
        let polled = Pin::new(&mut body.content).poll_frame(cx);
        if let (Poll::Ready(Some(Err(error))), Some(attempt)) = (&polled, &body.attempt) {
            // Too late for another node: the client has part of the answer, now cut off. Perhaps the
            // client has read too slowly, so this alone does not count against the node.
            attempt.record_server_error(&error_chain(&**error));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.content.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.content.size_hint()
    }
}
