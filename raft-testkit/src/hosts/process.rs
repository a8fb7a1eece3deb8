//! The program on each simulated host: it starts the groups that are assigned to the host.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use raft_grpc::{
    DirectoryId, Fatal, GroupConfig, GroupId, Host, NodeConfig, NodeId, RaftHandle, StartError,
    StateMachine,
};

use super::address_of;
use crate::Machine;
use crate::boot_tasks::BootTasks;
use crate::observed::{Journal, Observed};
use crate::reference::Boot;

type Make<S> = dyn FnMut(GroupId, &Boot) -> S;

/// What all hosts share.
pub(super) struct Program<S: StateMachine> {
    pub(super) make: RefCell<Box<Make<S>>>,
    pub(super) tasks: BootTasks<S>,
    pub(super) journals: RefCell<BTreeMap<GroupId, Journal>>,
    /// The initial members of all groups that there have been.
    pub(super) initial_members: RefCell<BTreeMap<GroupId, Vec<NodeId>>>,
    /// The id with which each group was first seen.
    pub(super) ids: RefCell<BTreeMap<GroupId, DirectoryId>>,
    /// The first error of a host or a group.
    pub(super) failure: OnceCell<String>,
}

impl<S: StateMachine> Program<S> {
    pub(super) fn new(make: impl FnMut(GroupId, &Boot) -> S + 'static) -> Self {
        let (journals, initial_members, ids, failure) = Default::default();
        Self {
            make: RefCell::new(Box::new(make)),
            tasks: BootTasks::new(),
            journals,
            initial_members,
            ids,
            failure,
        }
    }

    pub(super) fn journal(&self, group: GroupId) -> Journal {
        self.journals.borrow_mut().entry(group).or_default().clone()
    }
}

/// One host, through all its boots.
pub(super) struct SimHost<S: StateMachine> {
    pub(super) machine: Machine,
    shared: Rc<HostShared<S>>,
}

/// The errors that an injected fault explains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Excuse {
    #[default]
    Nothing,
    /// A host or a group does not start.
    Starts,
    /// A group may also end.
    All,
}

/// The faults that were injected into a host.
#[derive(Default)]
pub(super) struct Troubles {
    pub(super) excuse: Cell<Excuse>,
    /// Whether a group has failed since the boot, with an excuse.
    pub(super) has_failed: Cell<bool>,
    /// Whether it boots with only itself in `peers`.
    pub(super) knows_nobody: Cell<bool>,
    /// The groups of which it may run another lineage. They have no clients, and no checks.
    pub(super) strays: RefCell<BTreeSet<GroupId>>,
    /// The groups that have ended on this disk, because they have an older lineage.
    pub(super) refused: RefCell<BTreeSet<GroupId>>,
}

struct HostShared<S: StateMachine> {
    config: NodeConfig,
    troubles: Troubles,
    /// The hosts whose addresses this process was told.
    known: RefCell<BTreeSet<NodeId>>,
    program: Rc<Program<S>>,
    assigned: RefCell<BTreeMap<GroupId, Assignment>>,
    /// Weak, so that the host ends with its process. The cell is empty while it starts.
    running: RefCell<Weak<OnceCell<Rc<Host>>>>,
}

struct Assignment {
    config: GroupConfig,
    has_lost_power: Cell<bool>,
}

impl<S: StateMachine> SimHost<S> {
    pub(super) fn new(machine: Machine, config: NodeConfig, program: &Rc<Program<S>>) -> Self {
        let (program, (troubles, known, assigned, running)) =
            (Rc::clone(program), Default::default());
        Self {
            machine,
            shared: Rc::new(HostShared { config, troubles, known, program, assigned, running }),
        }
    }

    pub(super) fn troubles(&self) -> &Troubles {
        &self.shared.troubles
    }

    pub(super) fn excuse(&self, excuse: Excuse) {
        self.troubles().excuse.update(|before| before.max(excuse));
    }

    pub(super) fn is_stray(&self, group: GroupId) -> bool {
        self.troubles().strays.borrow().contains(&group)
    }

    pub(super) fn peer_count(&self) -> usize {
        self.shared.config.peers.len()
    }

    /// Tells the host these addresses, if it runs.
    pub(super) async fn introduce(&self, peers: &[NodeId]) {
        if let Some(host) = self.running() {
            let (shared, peers) = (Rc::clone(&self.shared), peers.to_vec());
            self.machine.spawn(async move { shared.introduce(&host, &peers) }).await;
        }
    }

    pub(super) fn boot(&self) {
        let has_lost_power = !self.machine.is_on();
        for assignment in self.shared.assigned.borrow().values() {
            assignment.has_lost_power.update(|before| before || has_lost_power);
        }
        self.machine.kill();
        let (shared, running, disk) =
            (Rc::clone(&self.shared), Rc::new(OnceCell::new()), self.state_disk());
        shared.running.replace(Rc::downgrade(&running));
        let mut config = shared.config.clone();
        config.peers.retain(|id, _| *id == shared.config.id || !shared.troubles.knows_nobody.get());
        shared.known.replace(config.peers.keys().copied().collect());
        shared.troubles.has_failed.set(false);
        self.machine.spawn(async move {
            let host = match Host::start(config).await {
                Ok(host) => running.get_or_init(|| Rc::new(host)),
                Err(error) => {
                    return shared.fail(Excuse::Starts, &format!("does not start: {error}"));
                }
            };
            let groups: Vec<GroupId> = shared.assigned.borrow().keys().copied().collect();
            let runs =
                groups.into_iter().map(|group| shared.run_group(host, group, Arc::clone(&disk)));
            futures_util::future::join_all(runs).await;
            std::future::pending::<()>().await;
        });
    }

    /// Its syncs take no time, because a state machine may hold a lock of `std` meanwhile.
    fn state_disk(&self) -> Arc<dyn raft_grpc::Disk> {
        Arc::new(self.machine.disk().for_this_boot())
    }

    /// Starts a group now, if the host runs, and at each boot.
    pub(super) fn assign(&self, group: GroupId, config: GroupConfig) {
        self.shared
            .assigned
            .borrow_mut()
            .insert(group, Assignment { config, has_lost_power: Cell::new(false) });
        if let Some(host) = self.running() {
            let (shared, disk) = (Rc::clone(&self.shared), self.state_disk());
            self.machine.spawn(async move { shared.run_group(&host, group, disk).await });
        }
    }

    /// Stops all groups that run, and starts all that are assigned.
    pub(super) fn restart_groups(&self) {
        let Some(host) = self.running() else { return };
        for &group in self.shared.assigned.borrow().keys() {
            let (shared, host, disk) =
                (Rc::clone(&self.shared), Rc::clone(&host), self.state_disk());
            self.machine.spawn(async move {
                host.stop_group(group).await;
                shared.run_group(&host, group, disk).await;
            });
        }
    }

    /// Starts a group at no later boot. Returns how it was started.
    pub(super) fn unassign(&self, group: GroupId) -> Option<GroupConfig> {
        self.shared.assigned.borrow_mut().remove(&group).map(|it| it.config)
    }

    pub(super) fn is_down(&self) -> bool {
        self.shared.running.borrow().strong_count() == 0
    }

    pub(super) fn running(&self) -> Option<Rc<Host>> {
        self.shared.running.borrow().upgrade()?.get().cloned()
    }

    pub(super) fn handle(&self, group: GroupId) -> Option<RaftHandle<Observed<S>>> {
        self.running()?.group(group)
    }
}

impl<S: StateMachine> HostShared<S> {
    async fn run_group(&self, host: &Host, group: GroupId, disk: Arc<dyn raft_grpc::Disk>) {
        self.run_group_as(host, group, disk, None).await;
    }

    /// `instead` replaces the assigned configuration for this run.
    async fn run_group_as(
        &self,
        host: &Host,
        group: GroupId,
        disk: Arc<dyn raft_grpc::Disk>,
        instead: Option<GroupConfig>,
    ) {
        let begin = |it: &Assignment| (it.config.clone(), it.has_lost_power.take());
        let Some((config, has_lost_power)) = self.assigned.borrow().get(&group).map(begin) else {
            return;
        };
        let boot = Boot { id: self.config.id, disk: Arc::clone(&disk), has_lost_power };
        let state = self.program.make.borrow_mut()(group, &boot);
        let is_stray = self.troubles.strays.borrow().contains(&group);
        let journal = if is_stray { Journal::default() } else { self.program.journal(group) };
        let state = Observed::new(boot.id, state, journal);
        let members =
            self.program.initial_members.borrow().get(&group).cloned().unwrap_or_default();
        if members.contains(&boot.id) {
            self.introduce(host, &members);
        }
        let started = host.start_group_with(group, instead.clone().unwrap_or(config), state).await;
        if !is_stray && let Ok((node, _)) = &started {
            self.program.tasks.spawn(group, node);
        }
        match started {
            Ok((_, task)) => match task.wait().await {
                Ok(()) => {}
                // The program follows the advice, and has forgotten it at its next boot.
                Err(Fatal::GroupExists) if instead.is_none() => {
                    self.troubles.refused.borrow_mut().insert(group);
                    Box::pin(self.run_group_as(host, group, disk, Some(GroupConfig::join()))).await;
                }
                Err(Fatal::OlderHistory { .. } | Fatal::LostDirectory { .. }) if is_stray => {
                    self.troubles.refused.borrow_mut().insert(group);
                }
                Err(Fatal::NoFounder { .. }) if is_stray => {}
                Err(error) => self.fail(Excuse::All, &format!("has stopped {group}: {error}")),
            },
            Err(StartError::GroupRuns(_)) => {}
            Err(error) => self.fail(Excuse::Starts, &format!("does not start {group}: {error}")),
        }
    }

    fn introduce(&self, host: &Host, peers: &[NodeId]) {
        for &id in peers.iter().filter(|id| self.known.borrow_mut().insert(**id)) {
            host.add_peer(id, &address_of(id)).expect("the address has a port");
        }
    }

    fn fail(&self, needs: Excuse, what: &str) {
        tracing::error!("{what}");
        if self.troubles.excuse.get() >= needs {
            return self.troubles.has_failed.set(true);
        }
        self.program.failure.get_or_init(|| format!("{} {what}", self.config.id));
    }
}
