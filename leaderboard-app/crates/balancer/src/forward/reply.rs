//! The body of a reply to a client.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use leaderboard_app_http::body::Body as Content;
use leaderboard_app_http::budget::{AnswerBudget, AnswerKind};

use crate::nodes::dialer::error_chain;
use crate::nodes::node::Attempt;
use crate::nodes::pool::RELAYED_BYTES_MAX;

/// The body of a reply: complete, or streamed from a node.
pub(crate) struct ReplyBody {
    content: Content,
    /// When this resolves, a streamed body ends. An event stream would otherwise go on for ever.
    until: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// The attempt at a node that has brought this answer. The node counts it as in progress until
    /// the body is dropped.
    attempt: Option<Attempt>,
}

impl ReplyBody {
    /// Makes the body keep the attempt that has brought it.
    pub(crate) fn with_attempt(self, attempt: Attempt) -> Self {
        Self { attempt: Some(attempt), ..self }
    }

    /// Makes the body keep `held`, such as a permit, until the body is dropped.
    pub(crate) fn holding(self, held: impl Send + 'static) -> Self {
        // The closure changes no error. It only serves as the owner of `held`.
        let content = self.content.map_err(move |error| {
            let _ = &held;
            error
        });
        Self { content: Content::new(content), ..self }
    }

    /// Counts the body against the memory budget for answers until it is sent, if its length is
    /// known.
    pub(crate) fn counted(self, budget: &AnswerBudget, kind: AnswerKind) -> Self {
        // The most bytes that are in memory at once: all of a complete body, and only a buffer of a
        // streamed one.
        let buffered_max = match self.content {
            Content::Full(_) => usize::MAX,
            Content::Streamed(_) => RELAYED_BYTES_MAX,
        };
        // The budget may cut off a client with an error, which is not the node's fault. So the
        // budget wraps `self` and not just the content: `poll_frame` then never sees that error.
        budget.hold(Content::new(self), buffered_max, kind).into()
    }

    /// The length in bytes, or 0 if it is not known.
    pub(crate) fn length(&self) -> usize {
        self.size_hint().exact().map_or(0, |bytes| bytes as usize)
    }

    /// Makes a streamed body end when `end` resolves, or when its node stops answering or goes out
    /// of use. Otherwise the client would not notice for a long time that no more data comes.
    pub(crate) fn take_until(self, end: impl Future<Output = ()> + Send + 'static) -> Self {
        let node_gone = self.attempt.as_ref().map(Attempt::wait_node_gone);
        let end = async move {
            match node_gone {
                None => end.await,
                Some(node_gone) => tokio::select! {
                    () = end => {}
                    () = node_gone => {}
                },
            }
        };
        Self { until: Some(Box::pin(end)), ..self }
    }
}

impl From<Bytes> for ReplyBody {
    fn from(bytes: Bytes) -> Self {
        Content::Full(bytes).into()
    }
}

impl From<Content> for ReplyBody {
    fn from(content: Content) -> Self {
        Self { content, until: None, attempt: None }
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
        if let (Content::Streamed(_), Some(end)) = (&body.content, &mut body.until)
            && end.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(None);
        }
        let polled = Pin::new(&mut body.content).poll_frame(cx);
        if let (Poll::Ready(Some(Err(error))), Some(attempt)) = (&polled, &body.attempt) {
            // The stream from the node has broken, perhaps because the client reads too slowly. So
            // this counts only as a server error, which alone does not take the node out of use.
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
