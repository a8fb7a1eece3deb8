//! Counts the connections that a process opens.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The open and opening connections of a process to one address.
#[derive(Clone, Debug, Default)]
pub struct ConnectionCount {
    /// Each connection holds a weak reference.
    tickets: Arc<()>,
    peak: usize,
}

impl ConnectionCount {
    /// How many there are now.
    #[must_use]
    pub fn current(&self) -> usize {
        Arc::weak_count(&self.tickets)
    }

    /// The most that there have been at once.
    #[must_use]
    pub const fn peak(&self) -> usize {
        self.peak
    }

    /// Counts a connection until its ticket is dropped.
    pub(crate) fn add(&mut self) -> Weak<()> {
        self.peak = self.peak.max(self.current() + 1);
        Arc::downgrade(&self.tickets)
    }
}

/// A socket with its ticket.
pub(crate) struct Counted<T> {
    pub(crate) socket: T,
    pub(crate) _ticket: Weak<()>,
}

impl<T: AsyncRead + Unpin> AsyncRead for Counted<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Counted<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
