//! A user's state machine in many groups, on the real hosts of a [`World`].

mod admin_calls;
mod admin_history;
mod checks;
mod faults;
mod lasting_fault;
mod operator;
mod process;
mod random_run;
mod repairs;
mod supervisor;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft_grpc::{
    Applied, Consistency, Fact, GroupId, Host, NodeConfig, NodeId, NodeStatus, NotApplied,
    PeerSecurity, ProposeError, RaftHandle, ReadError, StateMachine, Unknown,
};

use crate::lasting::timeouts;
use crate::observed::{Journal, Observed, users_handle};
use crate::reference::{Boot, StateSample};
use crate::{Machine, World};
use admin_history::AdminHistory;
use process::{Excuse, Program, SimHost};
pub use random_run::GroupClient;

const PORT: u16 = 7081;

/// How long a test waits for what healthy hosts do within seconds.
const TEST_TIMEOUT: Duration = Duration::from_mins(1);

/// The timeout of one attempt of a request that is retried.
const TRY_TIME: Duration = Duration::from_secs(2);

/// Real [`Host`]s with your state machine in many groups, each on a [`Machine`] of a [`World`].
/// After a restart, a host starts its groups again.
///
/// Methods panic if they get a host or a group that there has never been.
pub struct SimHosts<S: StateMachine> {
    world: World,
    hosts: BTreeMap<NodeId, SimHost<S>>,
    program: Rc<Program<S>>,
    /// The voters of the groups that are not deleted.
    voters: RefCell<BTreeMap<GroupId, Vec<NodeId>>>,
    /// How many commands the clients of the random run have proposed to each group.
    proposals: RefCell<BTreeMap<GroupId, u64>>,
    /// The number of Raft messages so far.
    messages: Rc<Cell<u64>>,
    admin_history: Rc<RefCell<AdminHistory>>,
    has_default_timeouts: bool,
}

impl<S: StateMachine> SimHosts<S> {
    /// Starts the hosts 1 to `size`, without groups. `make` opens the state machine at each start of
    /// a group. Log segments are small, and a snapshot is due after about twenty short commands.
    pub fn start(
        world: &World,
        size: u64,
        make: impl FnMut(GroupId, &Boot) -> S + 'static,
    ) -> Self {
        Self::start_with(world, size, make, |_| {})
    }

    /// [`start`](Self::start) with changes to the settings of each host.
    pub fn start_with(
        world: &World,
        size: u64,
        make: impl FnMut(GroupId, &Boot) -> S + 'static,
        configure: impl Fn(&mut NodeConfig),
    ) -> Self {
        let ids = || (1..=size).filter_map(NodeId::new);
        let program = Rc::new(Program::new(make));
        let mut has_default_timeouts = true;
        let start_host = |id: NodeId| {
            let peers = ids().map(|id| (id, address_of(id))).collect();
            let mut config = NodeConfig::new("sim", id, "data", ([0; 4], PORT).into(), peers);
            config.security = PeerSecurity::Plaintext;
            (config.segment_bytes, config.trailing_bytes_max) = (128 << 10, 256);
            (config.snapshot_after_bytes, config.snapshot_after_bytes_max) = (1 << 10, 1 << 10);
            let defaults = timeouts(&config);
            configure(&mut config);
            has_default_timeouts &= timeouts(&config) == defaults;
            let host = SimHost::new(world.machine(&id.to_string()), config, &program);
            host.boot();
            (id, host)
        };
        let (hosts, messages) = (ids().map(start_host).collect(), Rc::<Cell<u64>>::default());
        let admin_history = Rc::<RefCell<AdminHistory>>::default();
        let (count, history) = (Rc::clone(&messages), Rc::clone(&admin_history));
        world.observe(move |_, fact| {
            if let Some(fact) = fact.downcast_ref::<Fact>() {
                count.update(|it| it + u64::from(matches!(fact, Fact::Sent { .. })));
                history.borrow_mut().record(fact);
            }
            Ok(())
        });
        let (voters, proposals) = Default::default();
        Self {
            world: world.clone(),
            hosts,
            program,
            voters,
            proposals,
            messages,
            admin_history,
            has_default_timeouts,
        }
    }

    /// Runs a task of your program for each group on each host, now and after each later start of a
    /// group. The task ends with its group, and its panic fails the test.
    pub fn spawn_at_boot<F: Future<Output = ()> + 'static>(
        &self,
        task: impl Fn(GroupId, RaftHandle<S>) -> F + 'static,
    ) {
        let task = self.program.tasks.add(task);
        for host in self.hosts.values() {
            for group in self.groups() {
                if let Some(handle) = host.handle(group) {
                    host.machine.spawn(Rc::clone(&task).run(group, handle));
                }
            }
        }
    }

    fn host(&self, id: NodeId) -> &SimHost<S> {
        self.hosts.get(&id).unwrap_or_else(|| panic!("{id} is none of these hosts"))
    }

    /// The ids of the hosts, in rising order.
    #[must_use]
    pub fn hosts(&self) -> Vec<NodeId> {
        self.hosts.keys().copied().collect()
    }

    /// The groups that are not deleted, in rising order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        self.voters.borrow().keys().copied().collect()
    }

    /// The voters of a group; none if it is deleted.
    #[must_use]
    pub fn voters(&self, group: GroupId) -> Vec<NodeId> {
        self.voters.borrow().get(&group).cloned().unwrap_or_default()
    }

    /// The machine of a host: to cut its power or its links, pause it, or fill its disk.
    #[must_use]
    pub fn machine(&self, id: NodeId) -> Machine {
        self.host(id).machine.clone()
    }

    /// The status of a group on a host, if it runs there.
    #[must_use]
    pub fn status(&self, id: NodeId, group: GroupId) -> Option<NodeStatus> {
        Some(self.host(id).handle(group)?.status())
    }

    /// Starts a host again. If its process still runs, that is killed first.
    pub fn restart(&self, id: NodeId) {
        tracing::info!("{id} is restarted");
        self.host(id).boot();
    }

    /// Ends all faults: restores all links, ends pauses, stalls and slowness, and starts the hosts
    /// that are down.
    pub fn heal(&self) {
        tracing::info!("all faults end");
        self.world.heal();
        for (&id, host) in &self.hosts {
            host.machine.resume();
            host.machine.stall_threads(None);
            host.machine.end_slowness();
            host.machine.power_off_after(u32::MAX);
            // As a supervisor would, after the errors of the run's own faults.
            let was_faulty = host.troubles().excuse.take() > Excuse::Nothing;
            if was_faulty {
                host.machine.disk().clear_faults();
                host.machine.disk().set_capacity(None);
            }
            if was_faulty || host.is_down() {
                self.restart(id);
            }
        }
    }

    /// Runs `work` in the process of a host. `None` if the host is down or starts, or ends first.
    pub async fn call<T: 'static>(
        &self,
        id: NodeId,
        work: impl AsyncFnOnce(&Host) -> T + 'static,
    ) -> Option<T> {
        let (host, machine) = (self.host(id).running()?, self.machine(id));
        machine.spawn(async move { work(&host).await }).await
    }

    /// Runs `work` in the process of a host, with the handle of a group. `None` if the group does not
    /// run there, or the process ends first. The handle must not leave the process.
    pub async fn with_handle<T: 'static>(
        &self,
        id: NodeId,
        group: GroupId,
        work: impl AsyncFnOnce(RaftHandle<S>) -> T + 'static,
    ) -> Option<T> {
        self.call_group(id, group, async move |node| work(users_handle(node)).await).await
    }

    async fn call_group<T: 'static>(
        &self,
        id: NodeId,
        group: GroupId,
        work: impl AsyncFnOnce(RaftHandle<Observed<S>>) -> T + 'static,
    ) -> Option<T> {
        let handle = self.host(id).handle(group)?;
        self.machine(id).spawn(work(handle)).await
    }

    /// Proposes a command to a group at a host.
    ///
    /// # Errors
    /// Those of [`RaftHandle::propose`]; `ShuttingDown` also if the group does not run there.
    pub async fn propose(
        &self,
        id: NodeId,
        group: GroupId,
        command: impl Into<Bytes>,
    ) -> Result<Applied, ProposeError> {
        self.propose_recorded(id, group, command.into(), None).await
    }

    /// [`propose`](Self::propose) with another timeout.
    ///
    /// # Errors
    /// The same as for [`propose`](Self::propose).
    pub async fn propose_within(
        &self,
        id: NodeId,
        group: GroupId,
        command: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Applied, ProposeError> {
        self.propose_recorded(id, group, command.into(), Some(timeout)).await
    }

    async fn propose_recorded(
        &self,
        id: NodeId,
        group: GroupId,
        command: Bytes,
        timeout: Option<Duration>,
    ) -> Result<Applied, ProposeError> {
        self.host(id).handle(group).ok_or(NotApplied::ShuttingDown)?;
        let journal = self.journal(group);
        journal.lock_records().attempts.record_attempt(id, self.world.now());
        let propose = async move |node: RaftHandle<_>| {
            let outcome = match timeout {
                Some(timeout) => node.propose_within(command.clone(), timeout).await,
                None => node.propose(command.clone()).await,
            };
            journal.record_outcome(id, &command, &outcome);
            outcome
        };
        self.call_group(id, group, propose).await.unwrap_or(Err(Unknown::ShuttingDown.into()))
    }

    /// Runs a query on the state of a group at a host.
    ///
    /// # Errors
    /// Those of [`RaftHandle::query`]; `ShuttingDown` also if the group does not run there.
    ///
    /// # Panics
    /// If a linearizable read, or one by lease, misses a command that was acknowledged before it.
    pub async fn query<T: 'static>(
        &self,
        id: NodeId,
        group: GroupId,
        consistency: Consistency,
        view: impl FnOnce(&S) -> T + 'static,
    ) -> Result<T, ReadError> {
        self.sample(id, group, consistency, view).await.map(|sample| sample.view)
    }

    async fn sample<T: 'static>(
        &self,
        id: NodeId,
        group: GroupId,
        consistency: Consistency,
        view: impl FnOnce(&S) -> T + 'static,
    ) -> Result<StateSample<T>, ReadError> {
        let acknowledged = self.journal(group).lock_records().acknowledged;
        let read = async move |node: RaftHandle<Observed<S>>| {
            node.read(consistency).await.map(|state| (state.applied(), view(&state)))
        };
        let read = self.call_group(id, group, read).await;
        let (applied, view) = read.unwrap_or(Err(ReadError::ShuttingDown))?;
        let is_linearizable = matches!(consistency, Consistency::Linearizable | Consistency::Lease);
        if is_linearizable && applied.index < acknowledged {
            self.fail(&format!(
                "{id} reads {group} as of {applied}, without the acknowledged entry {acknowledged}"
            ));
        }
        Ok(StateSample { id, time: self.world.now(), applied, view })
    }

    /// The voters that run the group's own lineage.
    fn servers(&self, group: GroupId) -> Vec<NodeId> {
        self.voters(group).into_iter().filter(|&id| !self.host(id).is_stray(group)).collect()
    }

    fn journal(&self, group: GroupId) -> Journal {
        self.program.journal(group)
    }

    fn random_in(&self, range: Range<u64>) -> u64 {
        fastrand::Rng::with_seed(self.world.random()).u64(range)
    }

    fn pick<T: Copy>(&self, items: &[T]) -> Option<T> {
        items.get(self.random_in(0..items.len().max(1) as u64) as usize).copied()
    }

    async fn sleep_ms(&self, range: Range<u64>) {
        self.world.sleep(Duration::from_millis(self.random_in(range))).await;
    }

    /// Repeats `attempt` until it succeeds.
    async fn retry<T, E: fmt::Debug>(
        &self,
        goal: &str,
        attempt: impl AsyncFn() -> Option<Result<T, E>>,
    ) -> T {
        let (deadline, mut last) = (self.world.now() + TEST_TIMEOUT, None);
        while self.world.now() < deadline {
            self.assert_no_failure();
            match self.world.timeout(TRY_TIME * 2, attempt()).await.flatten() {
                Some(Ok(value)) => return value,
                failed => last = failed.and_then(Result::err).or(last),
            }
            self.world.sleep(TRY_TIME / 20).await;
        }
        self.fail(&format!("cannot {goal}: {last:?}"))
    }
}

fn address_of(id: NodeId) -> String {
    format!("{id}:{PORT}")
}

impl<S: StateMachine> fmt::Debug for SimHosts<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimHosts").field("voters", &self.voters.borrow()).finish_non_exhaustive()
    }
}
