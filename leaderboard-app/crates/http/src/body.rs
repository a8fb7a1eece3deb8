//! The body of a node's requests and responses.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt as _};
use http_body::{Frame, SizeHint};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, StreamBody};

pub type Request = http::Request<Body>;
pub type Response = http::Response<Body>;

type AnyError = Box<dyn Error + Send + Sync>;

/// A body. Most are whole, and their readers then need no timer and no copy.
#[derive(Debug)]
pub enum Body {
    Full(Bytes),
    Streamed(UnsyncBoxBody<Bytes, AnyError>),
}

impl Body {
    pub const fn empty() -> Self {
        Self::Full(Bytes::new())
    }

    pub fn new(
        body: impl http_body::Body<Data = Bytes, Error: Into<AnyError>> + Send + 'static,
    ) -> Self {
        Self::Streamed(body.map_err(Into::into).boxed_unsync())
    }

    pub fn from_stream<E: Into<AnyError> + 'static>(
        pieces: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    ) -> Self {
        Self::new(StreamBody::new(pieces.map_ok(Frame::data)))
    }
}

impl Default for Body {
    fn default() -> Self {
        Self::empty()
    }
}

impl<T: Into<Bytes>> From<T> for Body {
    fn from(bytes: T) -> Self {
        Self::Full(bytes.into())
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = AnyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, AnyError>>> {
        match self.get_mut() {
            Self::Full(bytes) if bytes.is_empty() => Poll::Ready(None),
            Self::Full(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Self::Streamed(body) => Pin::new(body).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Full(bytes) => bytes.is_empty(),
            Self::Streamed(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Full(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Streamed(body) => body.size_hint(),
        }
    }
}
