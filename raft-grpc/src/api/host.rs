//! Multi-Raft: several Raft groups on one node, multiplexed over its port, its connections and its
//! disk.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use raft_core::GroupId;
use raft_state_machine::StateMachine;
use raft_wal::{Disk, OpenError, SharedDisk, SharedDiskStats};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::api::handle::RaftHandle;
use crate::api::io::NodeIo;
use crate::api::node::{NodeTask, RecoveredGroup, StopTokens, build_identity, check_config};
use crate::config::NodeConfig;
use crate::error::StartError;
use crate::links::network::Network;
use crate::support::closing::close_with_timeout;
use crate::support::saved_state::SavedState;

/// Log filters depend on this name.
const LOG_TARGET: &str = "raft_grpc::host";

/// How long a restarted group waits until its last run has released its files.
const LAST_LIFE_MAX: Duration = Duration::from_secs(5);

/// A multi-Raft node: it runs many Raft groups, each with its own state machine, log and leader.
///
/// All groups share one port, one set of connections to the other nodes, and one disk: concurrent
/// writes of several groups need only one sync. So a cluster can spread its load over many leaders
/// at little extra cost. Every node of the cluster starts a `Host`, and on it the same groups.
///
/// ```no_run
/// # use bytes::Bytes;
/// # use raft_grpc::*;
/// # #[derive(Default)]
/// # struct Register(Bytes);
/// # impl StateMachine for Register {
/// #     fn apply(&mut self, entry: &AppliedEntry) -> Bytes {
/// #         std::mem::replace(&mut self.0, entry.command.clone())
/// #     }
/// #     fn snapshot(&self) -> Capture {
/// #         self.0.clone().into()
/// #     }
/// #     fn restore(&self, snapshot: &mut dyn std::io::Read) -> Result<Self, RestoreError> {
/// #         let mut said = Vec::new();
/// #         snapshot.read_to_end(&mut said)?;
/// #         Ok(Self(said.into()))
/// #     }
/// # }
/// # async fn run(config: NodeConfig) -> Result<(), Box<dyn std::error::Error>> {
/// let host = Host::start(config).await?;
/// let (players, _task) = host.start_group(GroupId(1), Register::default()).await?;
/// let (scores, _task) = host.start_group(GroupId(2), Register::default()).await?;
/// players.propose("alice".into()).await?;
/// scores.propose("10".into()).await?;
/// host.shutdown().await;
/// # Ok(())
/// # }
/// ```
///
/// Groups can be started and stopped while others run: [`start_group`](Host::start_group),
/// [`stop_group`](Host::stop_group). Dropping the host stops nothing: each group runs until it is
/// [shut down](RaftHandle::shutdown), and the connections stay open until the runtime ends.
#[doc(alias("MultiRaft", "multiplex"))]
pub struct Host {
    config: NodeConfig,
    network: Arc<Network>,
    disk: SharedDisk,
    groups: Mutex<BTreeMap<GroupId, StopTokens>>,
    /// Asks the whole node to stop.
    draining: CancellationToken,
}

impl Host {
    /// Opens the data directory and binds the port. No node is admitted before a group runs.
    /// Must be called inside a tokio runtime with time and I/O enabled.
    ///
    /// The settings in `config` for logs and elections apply to each group, and the initial members
    /// of each group are [`NodeConfig::peers`]. If [`start`](crate::start) has kept a log in the
    /// directory, that log becomes the log of group 0; this cannot be undone.
    ///
    /// # Errors
    /// If the configuration is invalid, the directory cannot be opened or the port is taken.
    /// Nothing runs then.
    pub async fn start(config: NodeConfig) -> Result<Self, StartError> {
        Self::launch(config, NodeIo::default(), SharedDisk::open).await
    }

    /// [`start`](Self::start) on a port that is bound already, instead of on
    /// [`NodeConfig::listen`].
    ///
    /// # Errors
    /// The same as for [`start`](Self::start).
    pub async fn start_on(listener: TcpListener, config: NodeConfig) -> Result<Self, StartError> {
        Self::launch(config, NodeIo::from_tcp_listener(listener), SharedDisk::open).await
    }

    async fn launch(
        mut config: NodeConfig,
        mut io: NodeIo,
        open: impl FnOnce(&Path) -> Result<SharedDisk, OpenError> + Send + 'static,
    ) -> Result<Self, StartError> {
        let security = check_config(&mut config, &mut io)?;
        let dir = config.data_dir.clone();
        let disk = raft_env::task::spawn_blocking(move || open(&dir)).await;
        let disk = disk.map_err(|error| StartError::Thread(std::io::Error::other(error)))??;
        let listener = io.listen(config.listen)?;
        let identity = build_identity(&config, io, security, disk.directory());
        let network = Network::new(&identity, listener.local_addr());
        let draining = CancellationToken::new();
        network.serve(listener, draining.clone());
        Ok(Self { config, network, disk, groups: Mutex::default(), draining })
    }

    /// Starts a group, or continues it from its log. Start it on the other nodes too: a node drops
    /// the messages of a group that does not run there.
    ///
    /// A disk failure stops all groups.
    ///
    /// # Errors
    /// [`StartError::GroupRuns`], or if the log of the group cannot be opened. The other groups
    /// continue.
    pub async fn start_group<S: StateMachine>(
        &self,
        group: GroupId,
        machine: S,
    ) -> Result<(RaftHandle<S>, NodeTask), StartError> {
        let stop_tokens = self.register_group(group)?;
        // If the start fails, the group may be started again.
        let unless_started = stop_tokens.stopped.clone().drop_guard();
        let started = self.boot_group(group, stop_tokens, machine).await?;
        unless_started.disarm();
        Ok(started)
    }

    async fn boot_group<S: StateMachine>(
        &self,
        group: GroupId,
        stop_tokens: StopTokens,
        machine: S,
    ) -> Result<(RaftHandle<S>, NodeTask), StartError> {
        let disk = self.open_group_disk(group).await?;
        let (machine, saved) = SavedState::read(machine, self.config.accept_data_loss).await?;
        let host = self.network.identity.directory_id();
        let recovered =
            RecoveredGroup::open(&self.config, group, stop_tokens, Some(disk), saved, host).await;
        let recovered = recovered.inspect_err(|error| {
            tracing::error!(target: LOG_TARGET, node = %self.config.id, group = group.0, "cannot start a group: {error}");
        })?;
        let stages = recovered.start_apply_and_snapshots(&self.config, machine).await?;
        Ok(recovered.run(&self.config, stages, &self.network, false))
    }

    /// The disk of a group that does not run. A thread of its last run may still write a snapshot;
    /// this waits until that thread has ended.
    async fn open_group_disk(&self, group: GroupId) -> Result<Arc<dyn Disk>, OpenError> {
        let deadline = Instant::now() + LAST_LIFE_MAX;
        loop {
            match self.disk.group(group) {
                Err(OpenError::GroupInUse { .. }) if Instant::now() < deadline => {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Ensures that a group runs only once at a time.
    fn register_group(&self, group: GroupId) -> Result<StopTokens, StartError> {
        let mut groups = self.lock_groups();
        if groups.get(&group).is_some_and(|stop_tokens| !stop_tokens.stopped.is_cancelled()) {
            return Err(StartError::GroupRuns(group));
        }
        let stop_tokens = StopTokens::default();
        groups.insert(group, stop_tokens.clone());
        Ok(stop_tokens)
    }

    /// Stops a group on this node, as [`RaftHandle::shutdown`] does; the other groups continue.
    /// Returns when it has stopped, or at once if it does not run.
    ///
    /// The node stays a member of the group, so the group lacks its vote while it is stopped. To
    /// stop it for good, [remove](RaftHandle::remove_member) it from the group first. The log stays
    /// in the directory, and the group continues from it when it is started again.
    pub async fn stop_group(&self, group: GroupId) {
        let stop_tokens = self.lock_groups().get(&group).cloned();
        if let Some(stop_tokens) = stop_tokens {
            stop_tokens.draining.cancel();
            stop_tokens.stopped.cancelled().await;
        }
    }

    fn lock_groups(&self) -> MutexGuard<'_, BTreeMap<GroupId, StopTokens>> {
        self.groups.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of syncs that all groups together have needed, and what they wrote.
    #[must_use]
    pub fn disk_stats(&self) -> SharedDiskStats {
        self.disk.stats()
    }

    /// The address on which the node listens for the other nodes.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.network.local_addr
    }

    /// Stops all groups, as [`RaftHandle::shutdown`] does, then closes the connections, and
    /// releases the port and the data directory.
    pub async fn shutdown(self) {
        self.draining.cancel();
        let lives: Vec<StopTokens> = self.lock_groups().values().cloned().collect();
        lives.iter().for_each(|stop_tokens| stop_tokens.draining.cancel());
        for stop_tokens in lives {
            stop_tokens.stopped.cancelled().await;
        }
        self.network.shutdown().await;
        if close_with_timeout(move || drop(self.disk)).await.is_err() {
            tracing::error!(target: LOG_TARGET, node = %self.config.id, "the disk does not answer: it is left as it is");
        }
    }
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let groups: Vec<u64> = self.lock_groups().keys().map(|group| group.0).collect();
        f.debug_struct("Host").field("id", &self.config.id).field("groups", &groups).finish()
    }
}

#[cfg(test)]
mod tests;
