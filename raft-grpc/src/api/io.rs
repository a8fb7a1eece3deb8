//! The network and the disk under a node.

use std::fmt;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use raft_env::Disk;
use raft_env::net::{Listener, Network};

use crate::config::NodeConfig;
use crate::error::StartError;
use crate::links::mount::RaftService;
use crate::links::network::Ingress;

/// The network and the disk for [`start_with`](crate::start_with) and
/// [`Host::start_with`](crate::Host::start_with). By default, those of the system.
///
/// ```
/// # use std::sync::Arc;
/// let in_memory = raft_grpc::NodeIo::default().disk(Arc::new(raft_wal::sim::SimDisk::new(7)));
/// ```
#[derive(Default)]
#[non_exhaustive]
pub struct NodeIo {
    pub(crate) network: Option<Arc<dyn Network>>,
    pub(crate) disk: Option<Arc<dyn Disk>>,
    listener: Option<Listener>,
    /// Becomes `listener` inside the runtime.
    bound: Option<TcpListener>,
    mounted: Option<RaftService>,
}

impl NodeIo {
    /// Listens, connects and looks up names on this network instead of TCP. TLS still applies.
    #[must_use]
    pub fn network(self, network: Arc<dyn Network>) -> Self {
        Self { network: Some(network), ..self }
    }

    /// Accepts the other nodes from this listener, instead of at [`NodeConfig::listen`].
    #[must_use]
    pub fn listener(self, listener: Listener) -> Self {
        Self { listener: Some(listener), ..self }
    }

    /// Binds no port: the other nodes reach this one through `service`, on a server of your own.
    /// Set [`NodeConfig::listen`] to the address of that server. One node may use it at a time.
    #[must_use]
    pub fn mounted(self, service: &RaftService) -> Self {
        Self { mounted: Some(service.clone()), ..self }
    }

    /// Keeps the log, the snapshots and the addresses on this disk, instead of in
    /// [`NodeConfig::data_dir`], which then only serves messages. No other node may use the disk.
    #[must_use]
    pub fn disk(self, disk: Arc<dyn Disk>) -> Self {
        Self { disk: Some(disk), ..self }
    }

    pub(crate) fn from_tcp_listener(listener: TcpListener) -> Self {
        Self { bound: Some(listener), ..Self::default() }
    }

    /// Fills in what a simulation provides, and the address of a port that is bound already.
    pub(crate) fn fill_defaults(&mut self, config: &mut NodeConfig) {
        self.network = self.network.take().or_else(raft_env::net::network);
        let disk = self.disk.take().or_else(|| raft_env::disk(&config.data_dir));
        self.disk = disk.map(raft_wal::with_sticky_errors); // The address book syncs it too.
        let bound = self.bound.as_ref().and_then(|bound| bound.local_addr().ok());
        let given = self.listener.as_ref().map(Listener::local_addr);
        config.listen = given.or(bound).unwrap_or(config.listen);
    }

    /// Binds the port, or takes the bound one.
    pub(crate) fn listen(&mut self, address: SocketAddr) -> Result<Ingress, StartError> {
        if let Some(service) = self.mounted.take() {
            return Ok(Ingress::Mounted(service, address));
        }
        let register = |bound: TcpListener| {
            bound.set_nonblocking(true)?;
            tokio::net::TcpListener::from_std(bound)?.try_into()
        };
        let listener = match (self.listener.take(), self.bound.take(), &self.network) {
            (Some(listener), ..) => Ok(listener),
            (None, Some(bound), _) => register(bound),
            (None, None, Some(network)) => network.listen(address),
            (None, None, None) => TcpListener::bind(address).and_then(register),
        };
        listener.map(Ingress::Port).map_err(|source| StartError::Listen { address, source })
    }
}

impl fmt::Debug for NodeIo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeIo").field("network", &self.network).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;
    use raft_wal::sim::{Fault, SimDisk};

    use super::*;

    #[test]
    fn directory_sync_failure_is_sticky() {
        let (disk, id) = (SimDisk::new(1), NodeId::new(1).unwrap());
        let mut io = NodeIo::default().disk(Arc::new(disk.clone()));
        io.fill_defaults(&mut NodeConfig::new("c", id, "d", ([0; 4], 0).into(), [].into()));
        disk.inject(Fault::Error, 0);
        let shared = io.disk.unwrap();
        assert!(shared.sync_directory().is_err() && shared.sync_directory().is_err());
    }
}
