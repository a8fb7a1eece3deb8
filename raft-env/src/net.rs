//! Connections: TCP, or the byte streams of another [`Network`].

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::net::{TcpSocket, TcpStream};

use crate::environment::current;
use crate::network::system_lookup;
pub use crate::network::{Accept, Listener, Network, Pending, Stream, connect_any};

/// Connections that wait to be accepted. After a restart, thousands of clients return at once, and
/// each that finds no room loses a second.
#[doc(hidden)]
pub const BACKLOG: u32 = 4096;

/// Just below the ephemeral ports of Linux. Those of macOS and Windows begin later.
const RESERVABLE_PORTS: Range<u16> = 30_100..32_768;

/// The network of the simulation. `None` on a real machine.
#[must_use]
pub fn network() -> Option<Arc<dyn Network>> {
    current()?.network()
}

/// Finds the addresses of a host, with port 0.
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

/// A free port of this real address, for a server that starts later, or stops for a while. The
/// system gives it to no other socket meanwhile, as it would an ephemeral port. This process gets
/// it again only after thousands of others.
///
/// # Errors
/// If the machine lacks the address, or no such port is free.
#[doc(hidden)]
pub fn reserve_port(ip: Ipv4Addr) -> io::Result<SocketAddr> {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    let count = RESERVABLE_PORTS.len();
    // Programs that run at once have close process ids, and should not begin at the same ports.
    let first = std::process::id() as usize % count * 1009;
    for _ in 0..count {
        let offset = (first + COUNT.fetch_add(1, Ordering::Relaxed)) % count;
        let address = SocketAddr::from((ip, RESERVABLE_PORTS.start + offset as u16));
        // A process that another thread is spawning holds a copy of the socket until it executes.
        // Only a socket that listens would keep the server from the port meanwhile.
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(cfg!(unix))?;
        match socket.bind(address) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            bound => return bound.map(|()| address),
        }
    }
    Err(io::ErrorKind::AddrInUse.into())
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn reserved_ports_differ_and_skip_one_in_use() {
        let reserve = || reserve_port(Ipv4Addr::LOCALHOST).unwrap();
        let taken = TcpListener::bind(reserve()).unwrap();
        let ports: Vec<u16> = RESERVABLE_PORTS.map(|_| reserve().port()).collect();
        assert_eq!(BTreeSet::from_iter(&ports[..1000]).len(), 1000);
        assert!(ports.iter().all(|port| RESERVABLE_PORTS.contains(port)));
        assert!(!ports.contains(&taken.local_addr().unwrap().port()));
    }
}
