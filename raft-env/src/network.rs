//! The interface of a network, its listeners and its streams.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};

/// A boxed future: the result of an operation of a [`Network`].
#[doc(alias = "BoxFuture")]
pub type Pending<T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send>>;

/// A replacement for TCP: a simulated network, a tunnel, pipes within a process.
pub trait Network: fmt::Debug + Send + Sync {
    /// Begins to listen.
    ///
    /// # Errors
    /// If the address is taken.
    fn listen(&self, address: SocketAddr) -> io::Result<Listener>;

    /// Opens a connection. The caller limits the time.
    fn connect(&self, address: SocketAddr) -> Pending<Stream>;

    /// Finds the addresses of a host; their ports are ignored. By default the system's resolver.
    fn lookup(&self, host: String) -> Pending<Vec<SocketAddr>> {
        system_lookup(host)
    }
}

pub(crate) fn system_lookup(host: String) -> Pending<Vec<SocketAddr>> {
    Box::pin(async move { Ok(tokio::net::lookup_host((host, 0)).await?.collect()) })
}

/// Connects to this port at the first of the hosts that accepts. They share the timeout.
///
/// # Errors
/// That of the last host.
pub async fn connect_any(
    network: &dyn Network,
    hosts: &[SocketAddr],
    port: u16,
    timeout: Duration,
) -> io::Result<Stream> {
    let each = timeout / u32::try_from(hosts.len()).unwrap_or(u32::MAX).max(1);
    let mut last = io::ErrorKind::AddrNotAvailable.into();
    for host in hosts {
        let connecting = network.connect(SocketAddr::new(host.ip(), port));
        match tokio::time::timeout(each, connecting).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => last = error,
            Err(elapsed) => last = io::Error::new(io::ErrorKind::TimedOut, elapsed),
        }
    }
    Err(last)
}

/// The source of connections behind a [`Listener`].
pub trait Accept: Send + Sync {
    /// The next connection, and the address of its other end.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>>;

    /// The socket, if this listens by TCP.
    #[doc(hidden)]
    fn as_tcp(&self) -> Option<&TcpListener> {
        None
    }
}

impl Accept for TcpListener {
    fn as_tcp(&self) -> Option<&TcpListener> {
        Some(self)
    }

    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        self.poll_accept(cx).map_ok(|(stream, address)| (stream.into(), address))
    }
}

/// A port that accepts connections until it is dropped.
pub struct Listener {
    address: SocketAddr,
    accept: Box<dyn Accept>,
}

impl Listener {
    /// A listener at this address.
    pub fn new(address: SocketAddr, accept: impl Accept + 'static) -> Self {
        Self { address, accept: Box::new(accept) }
    }

    /// The address, with the actual port if port 0 was asked for.
    #[must_use]
    pub const fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// The socket, if this listens by TCP.
    #[doc(hidden)]
    #[must_use]
    pub fn as_tcp(&self) -> Option<&TcpListener> {
        self.accept.as_tcp()
    }

    /// The next connection, and the address of its other end. Cancel safe.
    ///
    /// # Errors
    /// The errors of the network. The listener stays usable.
    pub async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        poll_fn(|cx| self.accept.poll_accept(cx)).await
    }
}

impl TryFrom<TcpListener> for Listener {
    type Error = io::Error;

    fn try_from(listener: TcpListener) -> io::Result<Self> {
        Ok(Self::new(listener.local_addr()?, listener))
    }
}

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Listener").field(&self.address).finish()
    }
}

/// One connection.
pub struct Stream(StreamKind);

enum StreamKind {
    Tcp(TcpStream),
    Other(Pin<Box<dyn Duplex>>),
}

trait Duplex: AsyncRead + AsyncWrite + Send + Sync {}

impl<T: AsyncRead + AsyncWrite + Send + Sync> Duplex for T {}

impl Stream {
    /// A connection over any reliable, ordered stream of bytes.
    pub fn new(stream: impl AsyncRead + AsyncWrite + Send + Sync + 'static) -> Self {
        Self(StreamKind::Other(Box::pin(stream)))
    }

    /// The socket, to set its options, if this is a TCP connection.
    #[must_use]
    pub const fn as_tcp(&self) -> Option<&TcpStream> {
        match &self.0 {
            StreamKind::Tcp(stream) => Some(stream),
            StreamKind::Other(_) => None,
        }
    }
}

impl From<TcpStream> for Stream {
    fn from(stream: TcpStream) -> Self {
        Self(StreamKind::Tcp(stream))
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Stream").field(&self.as_tcp()).finish()
    }
}

/// Calls a method of either kind of stream, that of TCP without a virtual call.
macro_rules! delegate {
    ($this:ident.$method:ident($($argument:expr),*)) => {
        match &mut $this.get_mut().0 {
            StreamKind::Tcp(stream) => Pin::new(stream).$method($($argument),*),
            StreamKind::Other(stream) => stream.as_mut().$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        delegate!(self.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.0 {
            StreamKind::Tcp(stream) => stream.is_write_vectored(),
            StreamKind::Other(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.poll_shutdown(cx))
    }
}
