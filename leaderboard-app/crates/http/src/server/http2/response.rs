//! Sends the answer of one stream, and gives it up when its client has stopped reading. With HTTP/2 the
//! socket does not show that: the client only withholds the stream's window.

use std::future::poll_fn;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::header::{CONNECTION, CONTENT_LENGTH, DATE, TE, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderValue, Response};
use http_body::Body;
use http_body_util::BodyExt as _;
use tokio::time::timeout;

/// The most bytes of a stream that wait for the socket.
pub(super) const FRAME_BYTES: usize = 16 << 10;

/// Sends the head, and returns the stream if a body follows.
pub(super) fn send_head(
    respond: &mut SendResponse<Bytes>,
    mut head: Response<()>,
    body: &impl Body,
    wants_body: bool,
) -> Result<Option<SendStream<Bytes>>, h2::Error> {
    let headers = head.headers_mut();
    for name in [CONNECTION, TE, TRANSFER_ENCODING, UPGRADE] {
        headers.remove(name); // RFC 9113 §8.2.2
    }
    headers.remove("keep-alive");
    headers.remove("proxy-connection");
    detach_values(headers);
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
        headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    if !headers.contains_key(DATE) && !raft_env::is_simulated() {
        let date = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()));
        headers.extend(date.map(|date| (DATE, date)));
    }
    let has_body = wants_body && !body.is_end_stream();
    let stream = respond.send_response(head, !has_body)?;
    Ok(has_body.then_some(stream))
}

/// HPACK's table keeps the values that were sent. As slices, each would keep a node's whole answer.
fn detach_values(headers: &mut HeaderMap) {
    for value in headers.values_mut() {
        if let Ok(mut copy) = HeaderValue::from_bytes(value.as_bytes()) {
            copy.set_sensitive(value.is_sensitive());
            *value = copy;
        }
    }
}

/// Sends a body. After an error, the stream must be reset, so that a part does not look like the whole.
pub(super) async fn send_body(
    stream: &mut SendStream<Bytes>,
    body: &mut (impl Body<Data = Bytes> + Unpin),
    pause_max: Duration,
) -> Result<(), h2::Error> {
    loop {
        let frame = tokio::select! {
            biased;
            reason = poll_fn(|cx| stream.poll_reset(cx)) => return Err(reason?.into()),
            frame = async { body.frame().await.map(Result::ok) } => frame,
        };
        let Some(frame) = frame else { return stream.send_data(Bytes::new(), true) };
        let mut unsent = frame.ok_or(Reason::INTERNAL_ERROR)?.into_data().unwrap_or_default();
        while !unsent.is_empty() {
            let piece = unsent.split_to(unsent.len().min(FRAME_BYTES));
            let is_last = unsent.is_empty() && body.is_end_stream();
            // For a whole piece, or a trickle would keep a large answer for ever.
            let sent = timeout(pause_max, send_piece(stream, piece, is_last)).await;
            sent.map_err(|_| Reason::CANCEL)??;
            if is_last {
                return Ok(());
            }
        }
    }
}

async fn send_piece(
    stream: &mut SendStream<Bytes>,
    mut piece: Bytes,
    is_last: bool,
) -> Result<(), h2::Error> {
    while !piece.is_empty() {
        stream.reserve_capacity(piece.len());
        while stream.capacity() == 0 {
            poll_fn(|cx| stream.poll_capacity(cx)).await.ok_or(Reason::CANCEL)??;
        }
        let part = piece.split_to(piece.len().min(stream.capacity()));
        stream.send_data(part, is_last && piece.is_empty())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sent_header_keeps_no_buffer() {
        let answer = Bytes::from(vec![b'x'; 1 << 20]);
        let mut headers = HeaderMap::new();
        headers.insert(DATE, HeaderValue::from_maybe_shared(answer.slice(..4)).unwrap());
        detach_values(&mut headers);
        assert!(answer.is_unique() && headers[DATE] == "xxxx");
    }
}
