//! An answer holds its connection and its client's quota until it is sent.

use std::pin::Pin;
use std::task::{Context, Poll};

use http::header::CONNECTION;
use http::{HeaderValue, Response};
use http_body::{Body, Frame, SizeHint};

use crate::connection::slots::BusyGuard;
use crate::protection::QuotaShare;

/// Also closes a connection that is one too many for its player.
pub(super) fn hold_until_sent<B>(
    mut response: Response<B>,
    busy: BusyGuard,
) -> Response<BusyBody<B>> {
    let reservation = response.extensions_mut().remove::<QuotaShare>();
    if let Some(reservation) = &reservation
        && !busy.replace_permit(|| reservation.try_connection_permit())
    {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response.map(|body| BusyBody { body, _busy: busy, _reservation: reservation })
}

/// A body that keeps its connection busy.
#[derive(Debug)]
pub(super) struct BusyBody<B> {
    body: B,
    _busy: BusyGuard,
    _reservation: Option<QuotaShare>,
}

impl<B: Body + Unpin> Body for BusyBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
