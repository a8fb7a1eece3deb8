//! The sockets and the name server that a simulated process sees.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;
use raft_env::net::{Accept, Listener, Network, Pending, Stream};
use raft_env::sync::lock;
use turmoil_net::shim::tokio::net::{TcpListener, TcpStream};

use crate::connections::{ConnectionCount, Counted};
use crate::reset_filter::ResetFilter;

/// How the name server answers a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dns {
    /// At once.
    #[default]
    Healthy,
    /// Correctly, after this time.
    Slow(Duration),
    /// With an error.
    Failing,
}

/// The names and ports of all machines.
#[derive(Debug, Default)]
pub(crate) struct NetworkRegistry {
    pub(crate) names: BTreeMap<String, IpAddr>,
    /// The port that each listener really has. turmoil-net lacks `SO_REUSEADDR`, so the connections
    /// of a killed process would keep the next one from its port.
    ports: BTreeMap<SocketAddr, u16>,
}

/// The network as one machine sees it. turmoil-net knows which machine calls: see `Process::enter`.
#[derive(Clone, Debug)]
pub(crate) struct Sockets {
    pub(crate) ip: IpAddr,
    pub(crate) directory: Arc<Mutex<NetworkRegistry>>,
    pub(crate) dns: Arc<Mutex<Dns>>,
    pub(crate) connections: Arc<Mutex<BTreeMap<SocketAddr, ConnectionCount>>>,
}

impl Network for Sockets {
    fn listen(&self, mut address: SocketAddr) -> io::Result<Listener> {
        let binding = TcpListener::bind(SocketAddr::new(address.ip(), 0));
        let listener = binding.now_or_never().expect("binding never waits")?;
        let port = listener.local_addr()?.port();
        if address.port() == 0 {
            address.set_port(port);
        }
        let public = SocketAddr::new(self.ip, address.port());
        match lock(&self.directory).ports.entry(public) {
            Entry::Occupied(_) => return Err(io::ErrorKind::AddrInUse.into()),
            Entry::Vacant(free) => free.insert(port),
        };
        Ok(Listener::new(address, Port { listener, public, directory: self.directory.clone() }))
    }

    fn connect(&self, mut address: SocketAddr) -> Pending<Stream> {
        let ticket = lock(&self.connections).entry(address).or_default().add();
        let ip = if address.ip().is_loopback() { self.ip } else { address.ip() };
        let port = lock(&self.directory).ports.get(&SocketAddr::new(ip, address.port())).copied();
        address.set_port(port.unwrap_or(address.port()));
        Box::pin(async move {
            let socket = ResetFilter::new(TcpStream::connect(address).await?);
            Ok(Stream::new(Counted { socket, _ticket: ticket }))
        })
    }

    fn lookup(&self, host: String) -> Pending<Vec<SocketAddr>> {
        let Self { directory, dns, .. } = self.clone();
        Box::pin(async move {
            if let Ok(ip) = host.parse() {
                return Ok(vec![SocketAddr::new(ip, 0)]);
            }
            let dns = *lock(&dns);
            match dns {
                Dns::Healthy => {}
                Dns::Slow(time) => tokio::time::sleep(time).await,
                Dns::Failing => return Err(io::Error::other("the name server fails")),
            }
            let ip = lock(&directory).names.get(&host).copied();
            Ok(vec![SocketAddr::new(ip.ok_or_else(|| io::Error::other("no such name"))?, 0)])
        })
    }
}

struct Port {
    listener: TcpListener,
    public: SocketAddr,
    directory: Arc<Mutex<NetworkRegistry>>,
}

impl Drop for Port {
    fn drop(&mut self) {
        lock(&self.directory).ports.remove(&self.public);
    }
}

impl Accept for Port {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        let accepting: Pin<&mut _> = pin!(self.listener.accept());
        accepting
            .poll(cx)
            .map_ok(|(stream, address)| (Stream::new(ResetFilter::new(stream)), address))
    }
}
