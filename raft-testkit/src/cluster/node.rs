//! One node of a simulated cluster, through all its boots.

use std::cell::{OnceCell, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use raft_grpc::{GroupId, NodeConfig, NodeStatus, RaftHandle, StateMachine};

use crate::Machine;
use crate::boot_tasks::BootTasks;
use crate::observed::{Journal, Observed};
use crate::reference::Boot;

pub(super) type Factory<S> = Rc<RefCell<dyn FnMut(&Boot) -> S>>;

/// Empty while the node starts.
type HandleSlot<S> = OnceCell<RaftHandle<Observed<S>>>;

pub(super) struct SimNode<S: StateMachine> {
    pub(super) machine: Machine,
    /// The settings of the next boot.
    pub(super) config: RefCell<NodeConfig>,
    tasks: Rc<BootTasks<S>>,
    /// Weak, so that the state machine ends with its process.
    running: RefCell<Weak<HandleSlot<S>>>,
    failure: Rc<RefCell<Option<String>>>,
}

impl<S: StateMachine> SimNode<S> {
    pub(super) fn new(machine: Machine, config: NodeConfig, tasks: Rc<BootTasks<S>>) -> Self {
        let config = RefCell::new(config);
        Self { machine, config, tasks, running: RefCell::default(), failure: Rc::default() }
    }

    pub(super) fn boot(&self, factory: &Factory<S>, journal: &Journal, has_lost_power: bool) {
        self.machine.kill();
        self.failure.take();
        let running = Rc::new(HandleSlot::new());
        self.running.replace(Rc::downgrade(&running));
        let (config, failure) = (self.config.borrow().clone(), Rc::clone(&self.failure));
        // Its syncs take no time, because a state machine may hold a lock of `std` meanwhile.
        let disk = Arc::new(self.machine.disk().for_this_boot());
        let boot = Boot { id: config.id, disk, has_lost_power };
        let (factory, journal) = (Rc::clone(factory), journal.clone());
        let tasks = Rc::clone(&self.tasks);
        let run = async move {
            let state = Observed::new(boot.id, factory.borrow_mut()(&boot), journal);
            let started = raft_grpc::start(config, state).await;
            let (handle, task) = started.map_err(|error| format!("does not start: {error}"))?;
            tasks.spawn(GroupId(0), &handle);
            running.get_or_init(|| handle);
            task.wait().await.map_err(|error| format!("has stopped: {error}"))
        };
        self.machine.spawn(async move {
            let end: Result<(), String> = run.await;
            failure.replace(end.err());
        });
    }

    pub(super) fn is_down(&self) -> bool {
        self.running.borrow().strong_count() == 0
    }

    pub(super) fn is_starting(&self) -> bool {
        !self.is_down() && self.handle().is_none()
    }

    pub(super) fn handle(&self) -> Option<RaftHandle<Observed<S>>> {
        self.running.borrow().upgrade()?.get().cloned()
    }

    pub(super) fn status(&self) -> Option<NodeStatus> {
        Some(self.handle()?.status())
    }

    pub(super) fn failure(&self) -> Option<String> {
        let id = self.config.borrow().id;
        self.failure.borrow().as_ref().map(|failure| format!("{id} {failure}"))
    }
}
