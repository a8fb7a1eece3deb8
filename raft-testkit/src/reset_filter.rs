//! Keeps the real clock out of HTTP/2 connections.
//!
//! After h2 has reset a stream, it ignores late frames of that stream for one second of real time.
//! Then it answers them with a second reset, `STREAM_CLOSED`. So the speed of the computer decides
//! whether that packet exists, and hyper's server has no setting for the time. The peer has closed
//! the stream at the first reset, so the second is left out.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The first bytes of a client (RFC 9113 §3.4). A server begins with its settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Length (3 bytes), type, flags, and stream (4 bytes).
const HEADER_BYTES: usize = 9;
const RESET_BYTES: usize = HEADER_BYTES + 4;

const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const STREAM_CLOSED: u8 = 5;

/// The length of a "frame" that never ends: other protocols pass unchanged.
const ALL: usize = usize::MAX;

/// A connection that sends no `STREAM_CLOSED`.
pub(crate) struct ResetFilter<T> {
    inner: T,
    /// The unwritten bytes of the current frame; `None` before the first write.
    left: Option<usize>,
}

impl<T> ResetFilter<T> {
    pub(crate) const fn new(inner: T) -> Self {
        Self { inner, left: None }
    }
}

fn first_frame_bytes(bytes: &[u8]) -> usize {
    match bytes {
        [0, 0, _, SETTINGS, 0, 0, 0, 0, 0, ..] => frame_bytes(bytes),
        _ if bytes.starts_with(PREFACE) => PREFACE.len(),
        _ => ALL,
    }
}

fn frame_bytes(bytes: &[u8]) -> usize {
    match *bytes {
        [a, b, c, ..] => HEADER_BYTES + u32::from_be_bytes([0, a, b, c]) as usize,
        _ => ALL, // h2 never splits a header.
    }
}

fn is_second_reset(bytes: &[u8]) -> bool {
    matches!(bytes, [0, 0, 4, RST_STREAM, _, _, _, _, _, 0, 0, 0, STREAM_CLOSED, ..])
}

impl<T: AsyncWrite + Unpin> AsyncWrite for ResetFilter<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let left = match self.left {
            None => first_frame_bytes(bytes),
            Some(0) if is_second_reset(bytes) => return Poll::Ready(Ok(RESET_BYTES)),
            Some(0) => frame_bytes(bytes),
            Some(left) => left,
        };
        let frame = &bytes[..left.min(bytes.len())];
        let written = ready!(Pin::new(&mut self.inner).poll_write(cx, frame))?;
        if written > 0 {
            self.left = Some(left - written);
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for ResetFilter<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, into)
    }
}
