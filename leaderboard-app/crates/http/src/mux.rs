//! A multiplexed connection between the balancer and a node: it carries many requests at once. The
//! route, the upgrade token and log lines call it a trunk.
//!
//! HTTP/1.1 carries one request at a time on a connection. With many clients, each request then
//! costs both ends a separate write, read and wake-up, which is more than the rest of the work.
//! With multiplexing, one write carries everything that is ready. HTTP/2 does the same, but its
//! streams take as much processor time as that saves.
//!
//! It begins as an ordinary connection that is upgraded (RFC 9110 §7.8): `GET /v1/trunk` with
//! `Upgrade: leaderboard-trunk/1`, answered with 101. Then both sides send frames:
//!
//! | bytes | |
//! |---|---|
//! | 8 | number of the request, from 1, big-endian; its answer has the same |
//! | 4 | length of what follows, big-endian |
//! | … | an HTTP/1.1 message: first line, headers, an empty line, and the body up to the end of the frame |
//!
//! Answers come in any order. An empty answer means that there is none, like a broken connection,
//! but for that request only. An empty frame with the number 0 is the node's farewell: it answers
//! the requests that it has, and accepts no new ones.
//!
//! It carries only answers that are complete when their head is sent, so no event streams. For
//! any other answer, a very long one, a read without room and a request that it cannot parse, a node
//! responds with 421 and no headers: a separate connection will do (RFC 9110 §15.5.20). The node may
//! have run the request.
//!
//! Multiplexing is optional. Requests use separate connections if a node does not support it,
//! because it is older, or has too many such connections.

mod client;
mod header_cache;
mod message;
mod outbox;
mod server;
#[cfg(test)]
mod tests;

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};
pub use client::{MuxClient, MuxError};
pub use message::RequestHead;
pub use server::ANSWER_BYTES_MAX;
pub use server::{MuxServer, is_mux_upgrade};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The path that opens a multiplexed connection.
pub(crate) const PATH: &str = "/v1/trunk";

/// The bytes of the number and the length before each message.
const PREFIX_BYTES: usize = 12;

/// The number of a farewell.
const GOAWAY: u64 = 0;

/// The longest message: a head and a body at their limits, and the headers that a balancer adds.
const MESSAGE_BYTES_MAX: usize = (1 << 20) + (32 << 10);

/// How many bytes are read at once, if available.
const READ_BYTES: usize = 64 << 10;

/// Reads frames from a connection.
struct FrameReader<R> {
    connection: R,
    held: BytesMut,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    fn new(connection: R) -> Self {
        Self { connection, held: BytesMut::new() }
    }

    /// The next frame, or `None` at a clean end. Cancelling it loses nothing.
    async fn next(&mut self) -> io::Result<Option<(u64, Bytes)>> {
        loop {
            if let Some(frame) = self.take_buffered()? {
                return Ok(Some(frame));
            }
            // Messages in use share the buffer, so more room means a new one.
            if self.held.capacity() - self.held.len() < READ_BYTES / 4 {
                self.held.reserve(READ_BYTES);
            }
            if self.connection.read_buf(&mut self.held).await? == 0 {
                let whole = self.held.is_empty();
                return if whole { Ok(None) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
            }
        }
    }

    fn take_buffered(&mut self) -> io::Result<Option<(u64, Bytes)>> {
        if self.held.len() < PREFIX_BYTES {
            return Ok(None);
        }
        let mut prefix = &self.held[..PREFIX_BYTES];
        let (number, length) = (prefix.get_u64(), prefix.get_u32() as usize);
        if length > MESSAGE_BYTES_MAX {
            let why = format!("a frame of {length} bytes; there are at most {MESSAGE_BYTES_MAX}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
        if self.held.len() < PREFIX_BYTES + length {
            // All at once: a buffer that doubles would be copied, and outgrow the message that keeps it.
            if length > READ_BYTES {
                self.held.reserve(PREFIX_BYTES + length - self.held.len() + READ_BYTES / 4);
            }
            return Ok(None);
        }
        self.held.advance(PREFIX_BYTES);
        let message = self.held.split_to(length).freeze();
        if length > READ_BYTES {
            // Or a small message behind it would keep this whole buffer, which no budget counts then.
            self.held = BytesMut::from(&self.held[..]);
        }
        Ok(Some((number, message)))
    }
}
