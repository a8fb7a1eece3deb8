//! A user's state machine under the real driver, on the machines of a [`World`].

mod lasting_fault;
mod node;
mod oracle;
mod random_run;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{
    Applied, Consistency, GroupId, NodeConfig, NodeId, NodeStatus, NotApplied, OrderError,
    PeerSecurity, ProposeError, RaftHandle, ReadError, RoleKind, StateMachine, Unknown,
};

use crate::boot_tasks::BootTasks;
use crate::lasting::timeouts;
use crate::observed::{Journal, Observed, users_handle};
use crate::reference::Boot;
use crate::{Machine, World};
use node::{Factory, SimNode};
pub use random_run::Client;

/// How long a test waits for what a healthy cluster does within seconds.
const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// The timeout of one attempt of a request that is retried.
const TRY_TIME: Duration = Duration::from_secs(2);

const PORT: u16 = 7081;

type Configure = dyn Fn(&mut NodeConfig);

/// A cluster of real nodes with your state machine, each on a [`Machine`] of a [`World`].
///
/// Methods panic if they get an id that the cluster has never had.
pub struct SimCluster<S: StateMachine> {
    world: World,
    /// Also the removed ones.
    nodes: RefCell<BTreeMap<NodeId, Rc<SimNode<S>>>>,
    members: RefCell<Vec<NodeId>>,
    factory: Factory<S>,
    configure: Box<Configure>,
    has_default_timeouts: Cell<bool>,
    journal: Journal,
    tasks: Rc<BootTasks<S>>,
}

impl<S: StateMachine> SimCluster<S> {
    /// Starts the nodes 1 to `size`. `make` opens the state machine at each start of a node. Log
    /// segments are small, and a snapshot is due after about twenty short commands.
    ///
    /// # Panics
    /// If `size` is zero.
    pub fn start(world: &World, size: u64, make: impl FnMut(&Boot) -> S + 'static) -> Self {
        Self::start_with(world, size, make, |_| {})
    }

    /// [`start`](Self::start) with changes to the settings of each node.
    ///
    /// # Panics
    /// If `size` is zero.
    pub fn start_with(
        world: &World,
        size: u64,
        make: impl FnMut(&Boot) -> S + 'static,
        configure: impl Fn(&mut NodeConfig) + 'static,
    ) -> Self {
        assert!(size > 0, "a cluster has at least one node");
        let cluster = Self {
            world: world.clone(),
            nodes: RefCell::default(),
            members: RefCell::new((1..=size).filter_map(NodeId::new).collect()),
            factory: Rc::new(RefCell::new(make)),
            configure: Box::new(configure),
            has_default_timeouts: Cell::new(true),
            journal: Journal::default(),
            tasks: Rc::new(BootTasks::new()),
        };
        cluster.members().into_iter().for_each(|id| cluster.install_node(id, false));
        cluster
    }

    /// Runs a task of your program in the process of each node, now and after each later start: a
    /// timer, a leader's duty, a server. The task ends with its node, and its panic fails the test.
    pub fn spawn_at_boot<F: Future<Output = ()> + 'static>(
        &self,
        task: impl Fn(RaftHandle<S>) -> F + 'static,
    ) {
        let task = self.tasks.add(move |_, node| task(node));
        for node in self.nodes.borrow().values() {
            if let Some(handle) = node.handle() {
                node.machine.spawn(Rc::clone(&task).run(GroupId(0), handle));
            }
        }
    }

    fn install_node(&self, id: NodeId, join: bool) {
        let address = |id| (id, format!("{id}:{PORT}"));
        let peers = self.members().into_iter().chain([id]).map(address).collect();
        let mut config = NodeConfig::new("sim", id, "data", ([0; 4], PORT).into(), peers);
        (config.join, config.security) = (join, PeerSecurity::Plaintext);
        (config.segment_bytes, config.trailing_bytes_max) = (32 << 10, 256);
        (config.snapshot_after_bytes, config.snapshot_after_bytes_max) = (1 << 10, 1 << 10);
        let defaults = timeouts(&config);
        (self.configure)(&mut config);
        self.has_default_timeouts.update(|so_far| so_far && timeouts(&config) == defaults);
        let node =
            SimNode::new(self.world.machine(&id.to_string()), config, Rc::clone(&self.tasks));
        node.boot(&self.factory, &self.journal, false);
        self.nodes.borrow_mut().insert(id, Rc::new(node));
    }

    fn node(&self, id: NodeId) -> Rc<SimNode<S>> {
        let node = self.nodes.borrow().get(&id).cloned();
        node.unwrap_or_else(|| panic!("{id} is no node of this cluster"))
    }

    /// The ids of the members, in rising order.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        self.members.borrow().clone()
    }

    /// The machine of a node: to pause it, stall its threads, or fill and damage its disk.
    #[must_use]
    pub fn machine(&self, id: NodeId) -> Machine {
        self.node(id).machine.clone()
    }

    /// The status of a node. `None` while it is down or starts.
    #[must_use]
    pub fn status(&self, id: NodeId) -> Option<NodeStatus> {
        self.node(id).status()
    }

    /// The error with which a node has refused to start or has stopped, until it is restarted.
    #[must_use]
    pub fn failure(&self, id: NodeId) -> Option<String> {
        self.node(id).failure()
    }

    /// Power loss: cuts the power of a node.
    #[doc(alias = "power_loss")]
    pub fn crash(&self, id: NodeId) {
        tracing::info!("{id} loses its power");
        self.machine(id).power_off();
    }

    /// Starts a node again. If its process still runs, that is killed first.
    pub fn restart(&self, id: NodeId) {
        tracing::info!("{id} is restarted");
        let node = self.node(id);
        node.boot(&self.factory, &self.journal, !node.machine.is_on());
    }

    /// Network partition: cuts the link between two nodes, in both directions.
    #[doc(alias = "partition")]
    pub fn cut(&self, a: NodeId, b: NodeId) {
        tracing::info!("the link between {a} and {b} is cut");
        self.world.cut(&self.machine(a), &self.machine(b));
    }

    /// Network partition: cuts the links between a node and all other members.
    #[doc(alias = "partition")]
    pub fn isolate(&self, id: NodeId) {
        self.members().into_iter().filter(|&other| other != id).for_each(|it| self.cut(id, it));
    }

    /// Ends all faults: restores all links, ends pauses, stalls and slowness, and starts the
    /// members that are down, except those with a [failure](Self::failure).
    pub fn heal(&self) {
        tracing::info!("all faults end");
        self.world.heal();
        for id in self.members() {
            let node = self.node(id);
            node.machine.resume();
            node.machine.stall_threads(None);
            node.machine.end_slowness();
            node.machine.power_off_after(u32::MAX);
            if node.is_down() && node.failure().is_none() {
                self.restart(id);
            }
        }
    }

    /// Waits for a leader that a majority follows, and is not cut off from.
    ///
    /// # Panics
    /// If there is none within a minute.
    pub async fn leader(&self) -> NodeId {
        self.world.timeout(TEST_TIMEOUT, self.world.until(|| self.find_leader().is_some())).await;
        self.find_leader().unwrap_or_else(|| self.fail("no leader is elected"))
    }

    fn find_leader(&self) -> Option<NodeId> {
        let nodes = self.nodes.borrow();
        let status = |id| {
            let node = nodes.get(&id).filter(|node| node.machine.is_running())?;
            Some(node.status()?.raft)
        };
        self.members().into_iter().find(|&id| {
            let Some(own) = status(id).filter(|it| it.role == RoleKind::Leader) else {
                return false;
            };
            // A follower needs an election timeout to notice a cut.
            let is_cut =
                |other| self.world.is_partitioned(&nodes[&id].machine, &nodes[&other].machine);
            let follows =
                |other| status(other).is_some_and(|it| it.leader == Some(id)) && !is_cut(other);
            own.membership.is_quorum(follows)
        })
    }

    /// Runs `work` in the process of a node, once that has started. `None` if the node is down, or
    /// ends first. The handle must not leave the process.
    pub async fn call<T: 'static>(
        &self,
        id: NodeId,
        work: impl AsyncFnOnce(RaftHandle<Observed<S>>) -> T + 'static,
    ) -> Option<T> {
        let node = self.node(id);
        self.world.until(|| !node.is_starting()).await;
        let handle = node.handle()?;
        node.machine.spawn(work(handle)).await
    }

    /// [`call`](Self::call) with the type of handle that your program has, as a typed `call` needs it.
    pub async fn with_handle<T: 'static>(
        &self,
        id: NodeId,
        work: impl AsyncFnOnce(RaftHandle<S>) -> T + 'static,
    ) -> Option<T> {
        self.call(id, async move |node| work(users_handle(node)).await).await
    }

    /// Proposes a command at a node.
    ///
    /// # Errors
    /// Those of [`RaftHandle::propose`]; `ShuttingDown` also if the node is down or crashes.
    pub async fn propose(
        &self,
        id: NodeId,
        command: impl Into<Bytes>,
    ) -> Result<Applied, ProposeError> {
        self.propose_recorded(id, command.into(), None).await
    }

    /// [`propose`](Self::propose) with another timeout.
    ///
    /// # Errors
    /// The same as for [`propose`](Self::propose).
    pub async fn propose_within(
        &self,
        id: NodeId,
        command: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Applied, ProposeError> {
        self.propose_recorded(id, command.into(), Some(timeout)).await
    }

    async fn propose_recorded(
        &self,
        id: NodeId,
        command: Bytes,
        timeout: Option<Duration>,
    ) -> Result<Applied, ProposeError> {
        self.journal.lock_records().has_proposals = true;
        if self.node(id).is_down() {
            return Err(NotApplied::ShuttingDown.into());
        }
        let journal = self.journal.clone();
        journal.lock_records().attempts.record_attempt(id, self.world.now());
        let propose = async move |node: RaftHandle<_>| {
            let outcome = match timeout {
                Some(timeout) => node.propose_within(command.clone(), timeout).await,
                None => node.propose(command.clone()).await,
            };
            journal.record_outcome(id, &command, &outcome);
            outcome
        };
        self.call(id, propose).await.unwrap_or(Err(Unknown::ShuttingDown.into()))
    }

    /// Runs a query on the state of a node.
    ///
    /// # Errors
    /// Those of [`RaftHandle::query`]; `ShuttingDown` also if the node is down or crashes.
    pub async fn query<T: 'static>(
        &self,
        id: NodeId,
        consistency: Consistency,
        view: impl FnOnce(&S) -> T + 'static,
    ) -> Result<T, ReadError> {
        let query = async move |node: RaftHandle<Observed<S>>| {
            node.query(consistency, |state| view(state)).await
        };
        self.call(id, query).await.unwrap_or(Err(ReadError::ShuttingDown))
    }

    /// Starts a node with the next id on a new machine, and waits until it is a voter. The
    /// [only initial member](raft_grpc::OnlyInitialMember) is restarted first, with that node in its `peers`.
    ///
    /// # Panics
    /// If that takes more than a minute, or the world has no address left.
    pub async fn add_member(&self) -> NodeId {
        self.allow_second_voter().await;
        let id = self.next_id();
        tracing::info!("{id} is added");
        self.install_node(id, true);
        self.members.borrow_mut().push(id);
        self.retry_membership_change(id, async move |node| {
            node.add_member(id, &format!("{id}:{PORT}"), TRY_TIME).await?;
            node.promote(id, TRY_TIME).await
        })
        .await;
        id
    }

    fn next_id(&self) -> NodeId {
        NodeId::new(self.nodes.borrow().len() as u64 + 1).expect("it is not zero")
    }

    /// Restarts the only initial member, if there is one, with the next node in its `peers`.
    async fn allow_second_voter(&self) {
        for id in self.members() {
            let node = self.node(id);
            if !node.config.borrow().bootstraps_alone() {
                continue;
            }

            // With the longer list, an empty log would wait for the next node for ever.
            let has_log = || node.status().is_some_and(|status| status.raft.commit.0 > 0);
            if self.world.timeout(TEST_TIMEOUT, self.world.until(has_log)).await.is_none() {
                self.fail(&format!("{id} begins no cluster"));
            }

            let next = self.next_id();
            node.config.borrow_mut().peers.insert(next, format!("{next}:{PORT}"));
            self.restart(id);
        }
    }

    /// Removes a member, and then turns its machine off.
    ///
    /// # Panics
    /// If that takes more than a minute, or it is the only member.
    pub async fn remove_member(&self, id: NodeId) {
        tracing::info!("{id} is removed");
        self.retry_membership_change(id, async move |node| node.remove_member(id, TRY_TIME).await)
            .await;
        self.members.borrow_mut().retain(|&member| member != id);
        self.crash(id);
    }

    /// Repeats a change of the member `id` at the others until it succeeds.
    async fn retry_membership_change(
        &self,
        id: NodeId,
        change: impl AsyncFnOnce(RaftHandle<Observed<S>>) -> Result<(), OrderError> + Copy + 'static,
    ) {
        let others: Vec<NodeId> = self.members().into_iter().filter(|&it| it != id).collect();
        let (deadline, mut last) = (self.world.now() + TEST_TIMEOUT, None);
        for &other in others.iter().cycle().take_while(|_| self.world.now() < deadline) {
            match self.world.timeout(TRY_TIME * 2, self.call(other, change)).await.flatten() {
                Some(Ok(())) => return,
                refused => last = refused.and_then(Result::err).or(last),
            }
            self.world.sleep(TRY_TIME / 20).await;
        }
        self.fail(&format!("the membership of {id} does not change: {last:?}"))
    }
}

impl<S: StateMachine> fmt::Debug for SimCluster<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimCluster").field("members", &self.members()).finish_non_exhaustive()
    }
}
