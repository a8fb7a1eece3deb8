//! Connections: TCP, or the byte streams of another [`Network`].

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::{TcpSocket, TcpStream};

use crate::environment::current;
use crate::network::system_lookup;
pub use crate::network::{Accept, Listener, Network, Pending, Stream, connect_any};

/// Connections that wait to be accepted. After a restart, thousands of clients return at once, and
/// each that finds no room loses a second.
const BACKLOG: u32 = 4096;

/// The network of the simulation. `None` on a real machine.
#[must_use]
pub fn network() -> Option<Arc<dyn Network>> {
    current()?.network()
}

/// Finds the addresses of a host, with port 0.
#[must_use]
pub fn lookup(host: String) -> Pending<Vec<SocketAddr>> {
    match network() {
        Some(network) => network.lookup(host),
        None => system_lookup(host),
    }
}

impl Listener {
    /// Listens on the [network] of the simulation, or else on a TCP port.
    ///
    /// # Errors
    /// If the address is taken.
    pub async fn bind(address: SocketAddr) -> io::Result<Self> {
        match network() {
            Some(network) => network.listen(address),
            None => {
                let socket =
                    if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
                socket.set_reuseaddr(cfg!(unix))?;
                socket.bind(address)?;
                socket.listen(BACKLOG)?.try_into()
            }
        }
    }
}

impl Stream {
    /// Connects on the [network] of the simulation, or else by TCP. The caller limits the time.
    ///
    /// # Errors
    /// The errors of the network.
    pub async fn connect(address: SocketAddr) -> io::Result<Self> {
        match network() {
            Some(network) => network.connect(address).await,
            None => Ok(TcpStream::connect(address).await?.into()),
        }
    }
}

/// A connection's error in a few words, such as "connection refused". The errors around that cause
/// only name the layers that have passed it on.
#[doc(hidden)]
#[must_use]
pub fn root_cause(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let text = error.to_string();
    let Some(error) = error.downcast_ref::<io::Error>() else { return text };
    if matches!(error.get_ref(), Some(inner) if inner.is::<tokio::time::error::Elapsed>()) {
        return "connection timed out".to_owned();
    }
    match text.split_once(" (os error") {
        Some((words, _)) if error.raw_os_error().is_some() => words.to_lowercase(),
        _ => text,
    }
}
