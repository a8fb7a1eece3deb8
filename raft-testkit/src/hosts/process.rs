//! The program on each simulated host: it starts the groups that are assigned to the host.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use raft_grpc::{
    DirectoryId, Fatal, GroupConfig, GroupId, Host, NodeConfig, RaftHandle, StartError,
    StateMachine,
};

use crate::Machine;
use crate::observed::{Journal, Observed};
use crate::reference::Boot;

type Make<S> = dyn FnMut(GroupId, &Boot) -> S;

/// What all hosts share.
pub(super) struct Program<S> {
    pub(super) make: RefCell<Box<Make<S>>>,
    pub(super) journals: RefCell<BTreeMap<GroupId, Journal>>,
    /// The id with which each group was first seen.
    pub(super) ids: RefCell<BTreeMap<GroupId, DirectoryId>>,
    /// The first error of a host or a group.
    pub(super) failure: OnceCell<String>,
}

impl<S> Program<S> {
    pub(super) fn new(make: impl FnMut(GroupId, &Boot) -> S + 'static) -> Self {
        let (journals, ids, failure) = Default::default();
        Self { make: RefCell::new(Box::new(make)), journals, ids, failure }
    }

    pub(super) fn journal(&self, group: GroupId) -> Journal {
        self.journals.borrow_mut().entry(group).or_default().clone()
    }
}

/// One host, through all its boots.
pub(super) struct SimHost<S> {
    pub(super) machine: Machine,
    shared: Rc<Shared<S>>,
}

struct Shared<S> {
    config: NodeConfig,
    program: Rc<Program<S>>,
    assigned: RefCell<BTreeMap<GroupId, Assignment>>,
    /// Weak, so that the host ends with its process. The cell is empty while it starts.
    life: RefCell<Weak<OnceCell<Rc<Host>>>>,
}

struct Assignment {
    config: GroupConfig,
    has_lost_power: Cell<bool>,
}

impl<S: StateMachine> SimHost<S> {
    pub(super) fn new(machine: Machine, config: NodeConfig, program: &Rc<Program<S>>) -> Self {
        let (program, (assigned, life)) = (Rc::clone(program), Default::default());
        Self { machine, shared: Rc::new(Shared { config, program, assigned, life }) }
    }

    pub(super) fn boot(&self) {
        let has_lost_power = !self.machine.is_on();
        for assignment in self.shared.assigned.borrow().values() {
            assignment.has_lost_power.update(|before| before || has_lost_power);
        }
        self.machine.kill();
        let (shared, life, disk) =
            (Rc::clone(&self.shared), Rc::new(OnceCell::new()), self.state_disk());
        shared.life.replace(Rc::downgrade(&life));
        self.machine.spawn(async move {
            let host = match Host::start(shared.config.clone()).await {
                Ok(host) => life.get_or_init(|| Rc::new(host)),
                Err(error) => return shared.fail(&format!("does not start: {error}")),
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
        Arc::new(self.machine.disk().for_this_life())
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

    /// Starts a group at no later boot. Returns how it was started.
    pub(super) fn unassign(&self, group: GroupId) -> Option<GroupConfig> {
        self.shared.assigned.borrow_mut().remove(&group).map(|it| it.config)
    }

    pub(super) fn is_down(&self) -> bool {
        self.shared.life.borrow().strong_count() == 0
    }

    pub(super) fn running(&self) -> Option<Rc<Host>> {
        self.shared.life.borrow().upgrade()?.get().cloned()
    }

    pub(super) fn handle(&self, group: GroupId) -> Option<RaftHandle<Observed<S>>> {
        self.running()?.group(group)
    }
}

impl<S: StateMachine> Shared<S> {
    async fn run_group(&self, host: &Host, group: GroupId, disk: Arc<dyn raft_grpc::Disk>) {
        let begin = |it: &Assignment| (it.config.clone(), it.has_lost_power.take());
        let Some((config, has_lost_power)) = self.assigned.borrow().get(&group).map(begin) else {
            return;
        };
        let boot = Boot { id: self.config.id, disk: Arc::clone(&disk), has_lost_power };
        let state = self.program.make.borrow_mut()(group, &boot);
        let state = Observed::new(boot.id, state, self.program.journal(group));
        match host.start_group_with(group, config, state).await {
            Ok((_, task)) => match task.wait().await {
                Ok(()) => {}
                Err(Fatal::GroupExists) => {
                    self.assigned
                        .borrow_mut()
                        .entry(group)
                        .and_modify(|it| it.config = GroupConfig::join());
                    Box::pin(self.run_group(host, group, disk)).await;
                }
                Err(error) => self.fail(&format!("has stopped {group}: {error}")),
            },
            Err(StartError::GroupRuns(_)) => {}
            Err(error) => self.fail(&format!("does not start {group}: {error}")),
        }
    }

    fn fail(&self, what: &str) {
        tracing::error!("{what}");
        self.program.failure.get_or_init(|| format!("{} {what}", self.config.id));
    }
}
