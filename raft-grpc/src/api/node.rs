//! Starting and stopping a node.

use std::net::TcpListener;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};

use raft_core::{
    Contact, DirectoryId, GroupId, Incarnation, LogIndex, LogPosition, Membership, Node, NodeId,
    Snapshot,
};
use raft_env::random;
use raft_env::task::{blocking_send, spawn_blocking};
use raft_state_machine::StateMachine;
use raft_wal::{Completion, Disk, Opened, SnapshotStore, Wal, WalConfig, WalError};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, Span};

use crate::api::handle::{RaftHandle, Shared};
use crate::api::io::NodeIo;
use crate::config::NodeConfig;
use crate::config::security::Security;
use crate::driver::apply::{Applier, ApplyQueue, Machine};
use crate::driver::snapshots::Snapshots;
use crate::driver::{Bootstrap, Driver, DriverState, EventLogger, Watchdog};
use crate::error::{ConfigError, Fatal, StartError, catch_panic};
use crate::inbox::admin::AdminSender;
use crate::inbox::pending::CommandLimits;
use crate::inbox::worker_result::ResultSender;
use crate::inbox::{Inbox, Senders, inbox};
use crate::links::address_book::{AddressBook, AddressFile};
use crate::links::groups::dispatch::GroupEndpoint;
use crate::links::handshake::Identity;
use crate::links::network::Network;
use crate::requests::{LoadShedder, Requests};
use crate::status::{Publisher, StatusReceivers};
use crate::support::clock::{Clock, wall_clock};
use crate::support::saved_state::SavedState;
use crate::support::state_lock::StateLock;
use crate::telemetry::facts::{self, Fact};
use crate::telemetry::meters::{RequestMeters, apply_time_histogram};

/// Log filters depend on this name.
const LOG_TARGET: &str = "raft_grpc::node";

/// The background task of a node. Dropping it does not stop the node.
#[derive(Debug)]
#[must_use = "wait for it, to learn why the node stopped"]
pub struct NodeTask {
    task: JoinHandle<Result<(), Fatal>>,
}

impl NodeTask {
    /// Returns when the node has stopped: `Ok` after [`RaftHandle::shutdown`].
    ///
    /// # Errors
    /// The reason why the node had to stop. If its log is [missing](RaftHandle::missing_log), save
    /// the state before the process ends.
    pub async fn wait(self) -> Result<(), Fatal> {
        match self.task.await {
            Ok(end) => end,
            Err(error) if error.is_panic() => Err(Fatal::Bug),
            Err(_cancelled) => Ok(()), // The runtime is being shut down.
        }
    }
}

/// Starts a node: opens its log, recovers its state, binds the port and connects to the other
/// nodes. Must run inside a tokio runtime with time and I/O enabled.
///
/// # Errors
/// If the configuration is invalid, the log cannot be opened or the port is taken. Nothing runs
/// then.
pub async fn start<S: StateMachine>(
    config: NodeConfig,
    machine: S,
) -> Result<(RaftHandle<S>, NodeTask), StartError> {
    start_with(NodeIo::default(), config, machine).await
}

/// [`start`] on a port that is bound already, instead of on [`NodeConfig::listen`]: for tests,
/// which must know the ports of all nodes before the first one starts, and for sockets passed on by
/// a supervisor.
///
/// # Errors
/// The same as for [`start`].
pub async fn start_on<S: StateMachine>(
    listener: TcpListener,
    config: NodeConfig,
    machine: S,
) -> Result<(RaftHandle<S>, NodeTask), StartError> {
    start_with(NodeIo::from_tcp_listener(listener), config, machine).await
}

/// [`start`] on a network, a listener or a disk of your own.
///
/// # Errors
/// The same as for [`start`].
pub async fn start_with<S: StateMachine>(
    mut io: NodeIo,
    mut config: NodeConfig,
    machine: S,
) -> Result<(RaftHandle<S>, NodeTask), StartError> {
    let security = check_config(&mut config, &mut io)?;
    let (machine, saved) = SavedState::read(machine, config.accept_data_loss).await?;
    let recovered = RecoveredGroup::open(
        &config,
        GroupId(0),
        StopTokens::default(),
        io.disk.clone(),
        saved,
        None,
    )
    .await?;
    let listener = io.listen(config.listen)?;
    let stages = recovered.start_apply_and_snapshots(&config, machine).await?;

    // Nothing below can fail.
    let identity = build_identity(&config, io, security, recovered.directory);
    let network = Network::new(&identity, listener.local_addr());
    let draining = recovered.stop_tokens.draining.clone();
    let (handle, task) = recovered.run(&config, stages, &network, true);
    // Only now can the node handle incoming messages.
    network.serve(listener, draining);
    Ok((handle, task))
}

/// The two tokens that control the life of a group.
#[derive(Clone, Debug, Default)]
pub(crate) struct StopTokens {
    /// Asks the group to stop.
    pub(crate) draining: CancellationToken,
    /// Cancelled when the group has stopped.
    pub(crate) stopped: CancellationToken,
}

/// A group whose log was read, and which does not run yet.
pub(crate) struct RecoveredGroup {
    group: GroupId,
    stop_tokens: StopTokens,
    clock: Clock,
    senders: Senders,
    inbox: Inbox,
    applied: watch::Sender<LogIndex>,
    wal: Wal,
    node: Node,
    /// The random number that identifies the log's directory.
    directory: u128,
    /// The members as of each entry that changes them. The first element is the log's base.
    configurations: Vec<(LogIndex, Membership)>,
    /// Whether the log has never had an entry.
    is_empty: bool,
    /// Whether the log was created to join a cluster.
    joined: bool,
    lost: LogPosition,
    snapshot: Option<Snapshot>,
}

impl RecoveredGroup {
    /// `host` is the directory by which the others know this node if it runs several groups.
    pub(crate) async fn open(
        config: &NodeConfig,
        group: GroupId,
        stop_tokens: StopTokens,
        disk: Option<Arc<dyn Disk>>,
        saved: SavedState,
        host: Option<DirectoryId>,
    ) -> Result<Self, StartError> {
        let clock = Clock::start();
        let (applied, watch_applied) = watch::channel(LogIndex::default());
        let (senders, inbox) = inbox(watch_applied, stop_tokens.draining.clone());
        let opened =
            open_log(config, group, disk, saved, host, senders.completions.clone()).await?;
        let Opened { wal, restored, identity, report } = opened;
        let dir = config.data_dir.display();
        tracing::info!(target: LOG_TARGET, node = %config.id, group = group.0, %dir, "recovered: {report:?}");
        let configurations = restored.configurations();
        log_member_mismatch(config, latest_membership(&configurations));
        let is_empty = restored.is_new();
        let (lost, snapshot) = (restored.lost, restored.snapshot.clone());
        facts::report(|| Fact::Started { lost });
        let mut settings = config.core_config(random());
        settings.group = group;
        (settings.directory, settings.joined) =
            (host.or(DirectoryId::new(identity.incarnation)), report.joined);
        let node = Node::new(settings, restored, clock.now())?;
        let directory = identity.incarnation;
        Ok(Self {
            group,
            stop_tokens,
            clock,
            senders,
            inbox,
            applied,
            wal,
            node,
            directory,
            configurations,
            is_empty,
            joined: report.joined,
            lost,
            snapshot,
        })
    }

    /// From now on this log's members decide which nodes may connect, and which are called.
    fn join_network(&self, config: &NodeConfig, network: &Network) -> Bootstrap {
        network.identity.update_admission(|admission| {
            admission.enter(self.group, self.configurations.clone(), self.is_empty);
            admission.on_term(self.group, self.node.status().term);
            if self.joined {
                admission.mark_joined(self.group);
            }
        });
        network.links.set_members(self.group, latest_membership(&self.configurations));
        Bootstrap::new(config.founding_patience, self.clock.now(), self.is_empty, self.joined)
    }

    pub(crate) async fn start_apply_and_snapshots<S: StateMachine>(
        &self,
        config: &NodeConfig,
        machine: S,
    ) -> Result<Stages<S>, StartError> {
        let (store, snapshot) = (self.wal.snapshots(), self.snapshot.clone());
        Stages::start(config, machine, store, snapshot, self.applied.clone(), &self.senders.results)
            .await
    }

    /// Starts the group. If it `is_alone`, the network stops with it.
    pub(crate) fn run<S: StateMachine>(
        self,
        config: &NodeConfig,
        stages: Stages<S>,
        network: &Arc<Network>,
        is_alone: bool,
    ) -> (RaftHandle<S>, NodeTask) {
        let bootstrap = self.join_network(config, network);
        let Self {
            group, stop_tokens, clock, senders, inbox, applied, wal, mut node, lost, ..
        } = self;
        let StopTokens { draining, stopped } = stop_tokens.clone();
        let Stages { machine, base, apply, snapshots, state_length_min } = stages;
        node.assume_snapshot_length(state_length_min);
        let orders = AdminSender::new(senders.orders.clone());
        let (links, identity) = (Arc::clone(&network.links), Arc::clone(&network.identity));
        // A node with a single group has no group label in its metrics.
        let label = (!is_alone).then_some(group);
        let (publisher, published) = Publisher::new(&identity, &node, &links, &wal, lost, label);
        let StatusReceivers { status, leadership, events } = published;
        let accepts =
            CommandLimits { command_bytes_max: config.command_bytes_max, knows: S::knows };
        let requests = Arc::new(Requests {
            id: config.id,
            group,
            proposals: senders.proposals.clone(),
            reads: senders.reads.clone(),
            forwarders: Arc::clone(&network.forwarders),
            leadership,
            time: Arc::clone(&network.links.time),
            accepts,
            draining: draining.clone(),
            missing_log: OnceLock::new(),
            in_flight: AtomicUsize::new(0),
            shedder: LoadShedder::default(),
            meters: RequestMeters::new(),
        });
        let state = DriverState::starting_at(base, config.segment_bytes);
        let (index, is_full) = (applied.subscribe(), state.full_disk.shared_full_flag());
        let endpoint = GroupEndpoint::new(senders, orders.clone(), accepts, base, index, is_full);
        network.groups.register(group, endpoint);
        let driver = Driver {
            inbox,
            group,
            node,
            clock,
            wal,
            apply,
            snapshots,
            identity: Arc::clone(&identity),
            links,
            publisher,
            requests: Arc::clone(&requests),
            shutdown_grace: config.shutdown_grace,
            event_logger: EventLogger::new(),
            bootstrap,
            watchdog: Watchdog::new(config.election_timeout),
            state,
        };
        let task = ShutdownParts { group, stop_tokens, network: Arc::clone(network), is_alone }
            .spawn(driver);
        let shared = Shared {
            time: Arc::clone(&network.links.time),
            machine,
            requests,
            orders,
            identity,
            status,
            applied: applied.subscribe(),
            events,
            local_addr: network.local_addr,
            request_timeout: config.request_timeout,
            draining,
            stopped,
        };
        (RaftHandle::new(shared), NodeTask { task })
    }
}

/// Checks the configuration, including the port that is bound already, and the TLS files. Changes
/// nothing on disk.
pub(crate) fn check_config(
    config: &mut NodeConfig,
    io: &mut NodeIo,
) -> Result<Security, StartError> {
    io.fill_defaults(config);
    config.validate()?;
    let security = Security::open(&config.security, &config.cluster, config.id)?;
    config.security.warn_if_plaintext(config.id);
    Ok(security)
}

/// The stages after the log: the state machine and its snapshots.
pub(crate) struct Stages<S> {
    machine: Arc<StateLock<Machine<S>>>,
    /// The last entry before the log, which the state machine reflects.
    base: LogIndex,
    apply: ApplyQueue,
    snapshots: Snapshots,
    /// The assumed length of the state, if snapshots do not have it.
    state_length_min: u64,
}

impl<S: StateMachine> Stages<S> {
    async fn start(
        config: &NodeConfig,
        machine: S,
        store: &SnapshotStore,
        snapshot: Option<Snapshot>,
        applied: watch::Sender<LogIndex>,
        results: &ResultSender,
    ) -> Result<Self, StartError> {
        let base = snapshot.as_ref().map_or(LogIndex(0), Snapshot::index);
        let (machine, can_sync) = restore_machine(machine, store.clone(), snapshot).await?;
        let machine = Arc::new(StateLock::new(machine));
        let (id, pace) = (config.id, config.snapshot_bytes_per_second_max);
        let applier = Applier {
            id,
            machine: Arc::clone(&machine),
            applied,
            results: results.clone(),
            seconds: apply_time_histogram(),
        };
        let apply = applier.spawn().map_err(StartError::Thread)?;
        let snapshots = Snapshots::start(id, store.clone(), results.clone(), pace);
        let snapshots = snapshots.map_err(StartError::Thread)?;
        let state_length_min = if can_sync { config.snapshot_after_bytes_max } else { 0 };
        Ok(Self { machine, base, apply, snapshots, state_length_min })
    }
}

/// Creates the node's identity for the other nodes, and its address book.
pub(crate) fn build_identity(
    config: &NodeConfig,
    io: NodeIo,
    security: Security,
    incarnation: u128,
) -> Arc<Identity> {
    let contact = Contact {
        address: config.own_address().unwrap_or_default(),
        note: config.note.clone(),
        ..Contact::default()
    };
    // A node that does not advertise an address is at the address in the others' configurations.
    let now = config.advertised_address().map(|_| wall_clock().0);
    let file = AddressFile::new(&config.data_dir, io.disk);
    let book = AddressBook::open(file, config.id, contact, &config.peers, now);
    Arc::new(
        Identity::new(config.cluster.clone(), config.id, incarnation, book, security)
            .with_network(io.network),
    )
}

/// Restores the state machine from the snapshot that the node starts from, if there is one and the
/// state machine does not have it on its own disk. Also returns whether it can sync.
async fn restore_machine<S: StateMachine>(
    state: S,
    store: SnapshotStore,
    snapshot: Option<Snapshot>,
) -> Result<(Machine<S>, bool), StartError> {
    let start = move || {
        let machine = Machine::start(state, &store, snapshot.as_ref())?;
        let can_sync = catch_panic("sync", || machine.state.sync().is_some())?;
        Ok((machine, can_sync))
    };
    let started = spawn_blocking(start).await;
    let started = started.map_err(|error| StartError::Thread(std::io::Error::other(error)))?;
    started.map_err(StartError::from_state_machine)
}

fn latest_membership(configurations: &[(LogIndex, Membership)]) -> &Membership {
    &configurations[configurations.len() - 1].1
}

/// Logs when the configured peers differ from the members in the log. The configuration cannot
/// change the members, but an operator may believe that it does.
fn log_member_mismatch(config: &NodeConfig, members: &Membership) {
    let configured: Vec<NodeId> = config.initial_members().collect();
    if !members.nodes().eq(configured.iter().copied()) {
        let configured: Vec<String> = configured.iter().map(ToString::to_string).collect();
        let configured = configured.join(" ");
        tracing::info!(
            target: LOG_TARGET,
            node = %config.id,
            "the members are {members}, as the log says; the configured peers are {configured}, \
             and only their addresses are used"
        );
    }
}

pub(crate) fn configured_members(config: &NodeConfig) -> Result<Membership, StartError> {
    let members = Membership::new(config.initial_members());
    Ok(members.map_err(|_| ConfigError {
        field: "peers",
        value: "{}".into(),
        rule: "must name every member, this node included",
    })?)
}

/// Opens the log, whose completions go into the inbox. Recovery reads the whole log, so it runs on
/// a blocking thread.
async fn open_log(
    config: &NodeConfig,
    group: GroupId,
    disk: Option<Arc<dyn Disk>>,
    saved: SavedState,
    host: Option<DirectoryId>,
    completions: mpsc::Sender<Completion>,
) -> Result<Opened, StartError> {
    let membership = configured_members(config)?;
    let mut wal = WalConfig::new(&config.data_dir, &config.cluster, config.id, membership);
    wal.group = group;
    wal.segment_bytes = config.segment_bytes;
    wal.scrub_interval = config.scrub_interval;
    wal.accept_data_loss = config.accept_data_loss;
    wal.first_incarnation = Incarnation(wall_clock().0 / 1000);
    let open = move || {
        let completions = completions.clone();
        // Waits while the queue is full. Fails only if the driver has ended, and then the
        // completion is not needed.
        let on_completion = move |completion| drop(blocking_send(&completions, completion));
        Ok(match &disk {
            Some(disk) => Wal::open_on(Arc::clone(disk), wal.clone(), on_completion)?,
            None => Wal::open(wal.clone(), on_completion)?,
        })
    };
    let node = config.id;
    let opened = spawn_blocking(move || saved.open_log(node, host, open)).await;
    opened.map_err(|error| StartError::Thread(std::io::Error::other(error)))?
}

/// The parts of a node that must be stopped in order.
struct ShutdownParts {
    group: GroupId,
    stop_tokens: StopTokens,
    network: Arc<Network>,
    /// Whether the network stops with this group.
    is_alone: bool,
}

impl ShutdownParts {
    /// Starts the driver and its supervisor. Not generic, so that both are compiled only once.
    fn spawn(self, driver: Driver) -> JoinHandle<Result<(), Fatal>> {
        // Adds the group to the program's log lines.
        let span = match self.is_alone {
            true => Span::none(),
            false => tracing::info_span!(target: LOG_TARGET, "group", number = self.group.0),
        };
        let driver = tokio::spawn(driver.run().instrument(span));
        tokio::spawn(self.supervise(driver))
    }

    /// Waits for the driver, which ends when it has drained, and then stops the rest.
    async fn supervise(self, driver: JoinHandle<Result<(), Fatal>>) -> Result<(), Fatal> {
        // Callers that wait for the end must be released even if this task is dropped.
        let _stopped = self.stop_tokens.stopped.drop_guard();
        let end = match driver.await {
            Ok(end) => end,
            Err(error) if error.is_panic() => Err(Fatal::Bug),
            Err(_cancelled) => Ok(()),
        };
        // Stale reads go on without the log, so that the program can save the state.
        if !matches!(end, Err(Fatal::Disk(WalError::Missing { .. }))) {
            self.stop_tokens.draining.cancel();
        }
        self.network.groups.unregister(self.group);
        if self.is_alone {
            self.network.shutdown().await;
        } else {
            self.network.leave_group(self.group);
        }
        end
    }
}

#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
