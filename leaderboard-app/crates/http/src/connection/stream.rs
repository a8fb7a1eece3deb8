//! The stream of one client, below the HTTP parser. It checks the framing of requests, drops
//! clients that stop reading, and closes without losing the last answer.
//!
//! *Closing.* A request may be answered before it was read to its end: its body is too large, its
//! path does not exist, or its head is malformed. Then the connection cannot be used any more. If
//! the server closed it immediately, the rest of the request would meet a closed socket: the
//! client's system would get a reset, and discard the answer if the client has not read it yet (RFC
//! 9112 §9.6). So the server closes the connection for writing only, and reads and discards the
//! rest until the client closes too or a limit is reached.

use std::future::Future as _;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::exchange::Exchange;
use super::framing::FramingFilter;
use super::slots::{BusyGuard, ConnectionSlot};

/// Maximum bytes that are discarded after the last answer.
pub(crate) const DISCARDED_BYTES_MAX: usize = 8 << 20;
/// How long the server waits for these bytes.
pub(crate) const DISCARD_TIMEOUT: Duration = Duration::from_secs(3);
/// So many of them are discarded at once, whatever other connections discard.
const FREELY_DISCARDED_BYTES: usize = 64 << 10;
/// Bytes read at once.
const READ_BYTES: usize = 8 << 10;

/// A client's connection, in plaintext or TLS.
#[derive(Debug)]
pub struct ClientStream<S> {
    stream: S,
    gate: FramingFilter,
    exchange: Exchange,
    write_timeout: Option<WriteTimeout>,
    closing: Option<LingeringClose>,
    /// What an upgraded connection has read since it last gave way to other tasks.
    bytes_since_yield: usize,
}

/// Ends a connection whose client has stopped reading for too long, because it keeps its slot.
#[derive(Debug)]
struct WriteTimeout {
    limit: Duration,
    slot: Arc<ConnectionSlot>,
    /// Runs while a write is blocked, and keeps the connection busy for that time.
    stalled: Option<(Pin<Box<Sleep>>, BusyGuard)>,
}

#[derive(Debug)]
struct LingeringClose {
    discarded: usize,
    timeout: Pin<Box<Sleep>>,
}

impl<S> ClientStream<S> {
    pub fn new(stream: S, head_bytes_max: usize, exchange: Exchange) -> Self {
        let gate = FramingFilter::new(head_bytes_max);
        Self { stream, gate, exchange, write_timeout: None, closing: None, bytes_since_yield: 0 }
    }

    /// Ends the connection if the client does not read on within `limit`.
    pub(crate) fn with_write_timeout(mut self, limit: Duration, slot: Arc<ConnectionSlot>) -> Self {
        self.write_timeout = Some(WriteTimeout { limit, slot, stalled: None });
        self
    }

    /// Returns the result of a write, or an error if writing has been blocked for too long.
    fn check_write_timeout<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match &mut self.write_timeout {
            Some(timeout) => timeout.check(cx, written),
            None => written,
        }
    }
}

impl WriteTimeout {
    fn check<T>(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let (limit, slot) = (self.limit, &self.slot);
        let stall = || (Box::pin(tokio::time::sleep(limit)), slot.mark_busy());
        let (timeout, _) = self.stalled.get_or_insert_with(stall);
        ready!(timeout.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client does not read")))
    }
}

impl<S: AsyncRead + Unpin> ClientStream<S> {
    /// Reads the bytes that have arrived; returns how many, 0 at the end.
    fn poll_fill_buffer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // The buffer is on the stack, so an idle connection holds none, and nothing is zeroed.
        let mut bytes = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut read = ReadBuf::uninit(&mut bytes);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read))?;
        self.gate.buffer().extend_from_slice(read.filled());
        if !read.filled().is_empty() {
            self.exchange.on_bytes_received();
        }
        Poll::Ready(Ok(read.filled().len()))
    }

    /// Looks for the end of the stream behind a request, which the parser does not do. The start of a
    /// further request stays in the buffer, and ends the watch.
    fn watch_for_departure(&mut self, cx: &mut Context<'_>) {
        if self.exchange.departure().is_awaited()
            && !self.exchange.expects_more_bytes()
            && let Poll::Ready(Ok(0) | Err(_)) = self.poll_fill_buffer(cx)
        {
            self.exchange.departure().announce(cx);
        }
    }

    /// Whether the stream ends behind a short request. A long one has to wait in a lane or for a
    /// time slice anyway, where its caller is watched.
    fn is_abandoned(&mut self, cx: &mut Context<'_>) -> bool {
        let mut read = || self.poll_fill_buffer(cx);
        matches!(read(), Poll::Ready(Ok(1..))) && matches!(read(), Poll::Ready(Ok(0) | Err(_)))
    }

    /// HTTP/2 queues frames for as long as it can read, and limits that queue. So this
    /// yields, and the handlers empty it.
    fn poll_read_yielding(
        &mut self,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.bytes_since_yield >= READ_BYTES {
            self.bytes_since_yield = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = to.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, to);
        self.bytes_since_yield += to.filled().len() - before;
        read
    }

    /// Counts discarded bytes. Returns whether the server's rate of discarding allows more.
    fn record_discarded(&mut self, bytes: usize) -> bool {
        let Some(closing) = &mut self.closing else { return true };
        closing.discarded += bytes;
        let Some(WriteTimeout { slot, .. }) = &self.write_timeout else { return true };
        closing.discarded <= FREELY_DISCARDED_BYTES || slot.discard_rate().try_discard(bytes)
    }

    /// Ready when the client has closed, a limit is reached, or there is nothing to wait for.
    fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let closing = self.closing.get_or_insert_with(|| LingeringClose {
                discarded: 0,
                timeout: Box::pin(tokio::time::sleep(DISCARD_TIMEOUT)),
            });
            if closing.discarded >= DISCARDED_BYTES_MAX
                || closing.timeout.as_mut().poll(cx).is_ready()
            {
                break;
            }
            self.gate.buffer().clear();
            match self.poll_fill_buffer(cx) {
                Poll::Ready(Ok(read @ 1..)) => {
                    if !self.record_discarded(read) {
                        break;
                    }
                }
                Poll::Pending if self.exchange.expects_more_bytes() => return Poll::Pending,
                // The client has closed, properly or not; or it has nothing to send.
                Poll::Ready(_) | Poll::Pending => break,
            }
        }
        Poll::Ready(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ClientStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.exchange.is_upgraded() {
            return match this.gate.read_raw(to) {
                true => Poll::Ready(Ok(())),
                false => this.poll_read_yielding(cx, to),
            };
        }
        if this.exchange.take_overdue() && this.is_abandoned(cx) {
            let error = io::Error::new(io::ErrorKind::ConnectionAborted, "the client has left");
            return Poll::Ready(Err(error));
        }
        loop {
            let has_passed = this.gate.read_validated(to)?;
            if let Some(refusal) = this.gate.framing_error() {
                this.exchange.set_framing_error(refusal);
            }
            // At the end, only an incomplete head is held, which the parser does not need.
            if has_passed || ready!(this.poll_fill_buffer(cx))? == 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ClientStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.check_write_timeout(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, pieces);
        self.check_write_timeout(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Hyper flushes whenever it has polled the handler.
        self.watch_for_departure(cx);
        // TLS buffers data until it is flushed.
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.check_write_timeout(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.closing.is_none() {
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
        }
        self.poll_discard(cx).map(Ok)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use bytes::Bytes;
    use futures_util::stream::pending;
    use http::header::{CONNECTION, EXPECT};
    use http::{HeaderMap, Request};
    use http_body_util::{BodyExt as _, Empty, Full, StreamBody};
    use hyper::body::{Body, Frame};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

    use super::*;
    use crate::connection::slots::testing::uncontended_slot;

    const HEAD: &[u8] = b"POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 100000000\r\n\r\n";

    #[tokio::test]
    async fn request_before_the_end_of_the_stream_is_dropped_only_if_overdue() {
        for (is_overdue, has_left) in [(false, true), (true, false), (true, true)] {
            let (mut client, stream) = tokio::io::duplex(READ_BYTES);
            let exchange = Exchange::default();
            let mut connection = ClientStream::new(stream, 1024, exchange.clone());
            client.write_all(HEAD).await.unwrap();
            if has_left {
                client.shutdown().await.unwrap();
            }
            if is_overdue {
                exchange.mark_overdue();
            }
            let read = connection.read_exact(&mut [0; HEAD.len()]).await;
            assert_eq!(read.is_err(), is_overdue && has_left);
        }
    }

    /// A connection on which a head and this much of a body have come, and its client.
    async fn stream_after_head(
        body_bytes: usize,
    ) -> (ClientStream<DuplexStream>, Exchange, DuplexStream) {
        let (mut client, stream) = tokio::io::duplex(READ_BYTES);
        let exchange = Exchange::default();
        let mut connection = ClientStream::new(stream, 1024, exchange.clone());
        client.write_all(HEAD).await.unwrap();
        connection.read_exact(&mut [0; HEAD.len()]).await.unwrap();
        client.write_all(&vec![b' '; body_bytes]).await.unwrap();
        (connection, exchange, client)
    }

    fn post_request(expects: bool) -> Request<Full<Bytes>> {
        let request = Request::post("/");
        let request = if expects { request.header(EXPECT, "100-Continue") } else { request };
        request.body(Full::from("body")).unwrap()
    }

    /// Whether the connection closes without waiting for the client.
    async fn closes_immediately(connection: &mut ClientStream<DuplexStream>) -> bool {
        let mut connection = Pin::new(connection);
        poll_fn(|cx| Poll::Ready(connection.as_mut().poll_shutdown(cx).is_ready())).await
    }

    #[tokio::test]
    async fn close_without_request_does_not_linger() {
        let (_client, stream) = tokio::io::duplex(1);
        assert!(
            closes_immediately(&mut ClientStream::new(stream, 1024, Exchange::default())).await
        );
    }

    #[tokio::test]
    async fn close_after_fully_read_request_does_not_linger() {
        let (mut connection, exchange, _client) = stream_after_head(0).await;
        drop(exchange.track(Request::get("/").body(Empty::<Bytes>::new()).unwrap()));
        assert!(closes_immediately(&mut connection).await);

        let (mut connection, exchange, _client) = stream_after_head(4).await;
        connection.read_exact(&mut [0; 4]).await.unwrap();
        exchange.track(post_request(true)).into_body().collect().await.unwrap();
        let mut headers = HeaderMap::new();
        exchange.close_if_request_unread(&mut headers);
        assert!(headers.is_empty());
        assert!(closes_immediately(&mut connection).await);
    }

    #[tokio::test]
    async fn pipelined_request_keeps_connection_open() {
        let (mut connection, exchange, mut client) = stream_after_head(0).await;
        exchange.track(post_request(false)).into_body().collect().await.unwrap();
        client.write_all(b"next").await.unwrap();
        connection.read_exact(&mut [0; 4]).await.unwrap();
        let mut headers = HeaderMap::new();
        exchange.close_if_request_unread(&mut headers);
        assert!(headers.is_empty());
    }

    #[tokio::test]
    async fn close_with_unread_body_lingers_until_client_closes() {
        for body_bytes in [0, 1] {
            let (mut connection, exchange, mut client) = stream_after_head(body_bytes).await;
            drop(exchange.track(post_request(false)));
            let mut headers = HeaderMap::new();
            exchange.close_if_request_unread(&mut headers);
            assert_eq!(headers[CONNECTION], "close");
            assert!(!closes_immediately(&mut connection).await);
            // The client sees the end of the answer, and may send in spite of it.
            assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
            client.write_all(&[b' '; READ_BYTES]).await.unwrap();
            assert!(!closes_immediately(&mut connection).await);
            drop(client);
            assert!(closes_immediately(&mut connection).await);
        }
    }

    #[tokio::test]
    async fn close_before_100_continue_does_not_linger() {
        let (mut connection, exchange, _client) = stream_after_head(0).await;
        drop(exchange.track(post_request(true)));
        let mut headers = HeaderMap::new();
        exchange.close_if_request_unread(&mut headers);
        assert_eq!(headers[CONNECTION], "close");
        assert!(closes_immediately(&mut connection).await);
    }

    #[tokio::test]
    async fn close_after_100_continue_lingers() {
        let (mut connection, exchange, _client) = stream_after_head(1).await;
        drop(exchange.track(post_request(true)));
        assert!(!closes_immediately(&mut connection).await);

        // The client was told to send, and has not begun yet.
        let slow = StreamBody::new(pending::<io::Result<Frame<Bytes>>>());
        let (mut connection, exchange, _client) = stream_after_head(0).await;
        let mut body = exchange.track(post_request(true).map(|_| slow)).into_body();
        assert!(poll_fn(|cx| Poll::Ready(Pin::new(&mut body).poll_frame(cx))).await.is_pending());
        assert!(!closes_immediately(&mut connection).await);
    }

    #[tokio::test]
    async fn close_after_rejected_head_lingers() {
        let (mut connection, exchange, _client) = stream_after_head(0).await;
        drop(exchange.track(Request::get("/").body(Empty::<Bytes>::new()).unwrap()));
        exchange.mark_head_rejected();
        assert!(!closes_immediately(&mut connection).await);
    }

    /// The bytes that a client can send of an endless body, after the server has begun to close.
    async fn bytes_sent_while_closing(slot: Arc<ConnectionSlot>) -> usize {
        let (connection, exchange, mut client) = stream_after_head(0).await;
        let mut connection = connection.with_write_timeout(DISCARD_TIMEOUT, slot);
        drop(exchange.track(post_request(false)));
        let sending = async {
            let mut sent = 0;
            while client.write_all(&[b' '; READ_BYTES]).await.is_ok() {
                sent += READ_BYTES;
            }
            sent
        };
        let closing = async {
            connection.shutdown().await.unwrap();
            drop(connection);
        };
        tokio::join!(sending, closing).0
    }

    #[tokio::test(start_paused = true)]
    async fn lingering_close_discards_bounded_bytes() {
        let sent = bytes_sent_while_closing(uncontended_slot().await).await;
        assert!((DISCARDED_BYTES_MAX..=DISCARDED_BYTES_MAX + READ_BYTES).contains(&sent));
    }

    #[tokio::test(start_paused = true)]
    async fn lingering_close_beyond_discard_rate_ends_at_once() {
        let (slot, begun) = (uncontended_slot().await, tokio::time::Instant::now());
        while slot.discard_rate().try_discard(DISCARDED_BYTES_MAX) {}
        let sent = bytes_sent_while_closing(slot).await;
        assert!((FREELY_DISCARDED_BYTES..=FREELY_DISCARDED_BYTES + 2 * READ_BYTES).contains(&sent));
        assert_eq!(begun.elapsed(), Duration::ZERO);
    }

    #[tokio::test]
    async fn write_timeout_fires_only_when_client_stops_reading() {
        let (mut client, server) = tokio::io::duplex(1);
        let slot = uncontended_slot().await;
        let server = ClientStream::new(server, 1024, Exchange::default());
        let mut server = server.with_write_timeout(Duration::from_hours(1), slot);
        let mut read = [0; 3];
        let (sent, received) =
            tokio::join!(server.write_all(&[1; 3]), client.read_exact(&mut read));
        assert!(sent.is_ok() && received.is_ok());
        let timeout = server.write_timeout.as_mut().unwrap();
        assert!(timeout.stalled.is_none(), "each byte that is taken begins a new wait");
        timeout.limit = Duration::from_millis(1);
        let sent = server.write_all(&[1; 2]).await;
        assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    /// Multiplexed connections need this: their frames are not HTTP.
    #[tokio::test]
    async fn upgraded_connection_bypasses_framing_checks() {
        let head = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
        let frames = b"\0\0\0\0\n\0\r\r\n";
        let (mut client, stream) = tokio::io::duplex(READ_BYTES);
        let exchange = Exchange::default();
        let mut connection = ClientStream::new(stream, 1024, exchange.clone());
        client.write_all(&[&head[..], &frames[..5]].concat()).await.unwrap();
        connection.read_exact(&mut [0; 27]).await.unwrap();
        exchange.mark_upgraded();
        client.write_all(&frames[5..]).await.unwrap();
        let mut read = [0; 9];
        connection.read_exact(&mut read).await.unwrap();
        assert_eq!(&read, frames);
    }
}
