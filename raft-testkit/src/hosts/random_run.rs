//! A ready-made test: clients, random faults and an operator at once.

use std::cell::Cell;
use std::fmt::Debug;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, select};
use raft_grpc::{
    Applied, Consistency, GroupConfig, GroupId, NodeId, NotApplied, ProposeError, ReadError,
    StateMachine, Unknown,
};

use super::SimHosts;
use crate::Link;

const CLIENTS: u64 = 3;

/// The operator founds groups up to this number, and deletes none below the other.
const GROUPS: Range<usize> = 2..6;

/// Short, so that the clients do not all wait at the one host that has a fault.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(250);

/// One session of a client of [`SimHosts::run_with_faults`], with a random group. It sends each
/// request to a random voter after a short pause, and gives it up after 250 ms.
#[derive(Debug)]
pub struct GroupClient<'a, S: StateMachine> {
    hosts: &'a SimHosts<S>,
    group: GroupId,
}

impl<S: StateMachine> GroupClient<'_, S> {
    /// The group of this session.
    #[must_use]
    pub const fn group(&self) -> GroupId {
        self.group
    }

    /// A random number from the seed.
    ///
    /// # Panics
    /// If the range is empty.
    #[must_use]
    pub fn random(&self, range: Range<u64>) -> u64 {
        self.hosts.random_in(range)
    }

    /// Proposes a command.
    ///
    /// # Errors
    /// As [`SimHosts::propose`].
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Applied, ProposeError> {
        let id = self.next_host().await.ok_or(NotApplied::ShuttingDown)?;
        let answer =
            self.hosts.world.timeout(CLIENT_TIMEOUT, self.hosts.propose(id, self.group, command));
        answer.await.unwrap_or(Err(Unknown::Timeout.into()))
    }

    /// Runs a query on the state.
    ///
    /// # Errors
    /// As [`SimHosts::query`].
    pub async fn query<T: 'static>(
        &self,
        consistency: Consistency,
        question: impl FnOnce(&S) -> T + 'static,
    ) -> Result<T, ReadError> {
        let id = self.next_host().await.ok_or(ReadError::ShuttingDown)?;
        let query = self.hosts.query(id, self.group, consistency, question);
        self.hosts.world.timeout(CLIENT_TIMEOUT, query).await.unwrap_or(Err(ReadError::Timeout))
    }

    async fn next_host(&self) -> Option<NodeId> {
        self.hosts.sleep_ms(1..60).await;
        self.hosts.pick(&self.hosts.voters(self.group))
    }
}

impl<S: StateMachine> SimHosts<S> {
    /// Random fault injection: lets three clients run `session` again and again for this time,
    /// while hosts lose their power, are killed, paused and cut off, and disks and state machines are
    /// slow. Meanwhile groups are founded, moved, stopped, restored and deleted. Between the faults,
    /// a disk is [replaced](Self::replace_disk) or full, a group is founded twice, or the host of
    /// idle groups dies. At the end it [checks](Self::assert_agreement) all groups.
    ///
    /// # Panics
    /// If a check fails, a group stops with an error, or there are fewer than three hosts.
    #[doc(alias("fault_injection", "nemesis", "chaos"))]
    pub async fn run_with_faults<T: PartialEq + Debug + 'static>(
        &self,
        time: Duration,
        view: fn(&S) -> T,
        session: impl AsyncFn(&GroupClient<'_, S>),
    ) {
        assert!(self.hosts.len() >= 3, "the random run needs three hosts or more");
        let (end, are_clients_paused) = (self.world.now() + time, Cell::new(false));
        let client = async |_| loop {
            if let Some(group) = self.pick(&self.groups()).filter(|_| !are_clients_paused.get()) {
                session(&GroupClient { hosts: self, group }).await;
            }
            self.assert_no_failure(); // At once, so that the trace ends with the cause.
            self.sleep_ms(1..20).await;
        };
        let rounds = async {
            while self.world.now() < end {
                if self.groups().len() < GROUPS.start || self.random_in(0..3) > 0 {
                    join(self.inject_faults(), self.operate()).await;
                } else {
                    self.assert_agreement(view).await;
                    self.run_drill(&are_clients_paused).await;
                }
            }
        };
        select(pin!(rounds), pin!(join_all((0..CLIENTS).map(client)))).await;
        self.assert_agreement(view).await;
    }

    fn unused_group(&self) -> GroupId {
        GroupId(self.founders.borrow().last_key_value().map_or(0, |(last, _)| last.0 + 1))
    }

    /// Mostly three hosts, sometimes one.
    fn random_voters(&self) -> Vec<NodeId> {
        let mut hosts = self.hosts();
        fastrand::Rng::with_seed(self.world.random()).shuffle(&mut hosts);
        hosts.truncate(if self.random_in(0..5) == 0 { 1 } else { 3 });
        hosts
    }

    fn random_host(&self) -> NodeId {
        self.random_voters()[0]
    }

    async fn operate(&self) {
        let (groups, voters, action) = (self.groups(), self.random_voters(), self.random_in(0..10));
        let has_room = groups.len() < GROUPS.end;
        let Some(group) = self.pick(&groups).filter(|_| groups.len() >= GROUPS.start) else {
            return self.found_beside_bystander(&voters).await;
        };
        match action {
            0 | 1 if has_room => self.found_beside_bystander(&voters).await,
            2 if has_room => self.restore(group, self.unused_group(), &voters).await,
            3 => self.delete_group(group).await,
            4 => {
                let Some(id) = self.pick(&self.voters(group)) else { return };
                let config = self.stop_on(id, group).await;
                self.sleep_ms(0..1000).await;
                config.into_iter().for_each(|config| self.host(id).assign(group, config));
            }
            5 => {
                for id in self.change_voters(group, &voters).await {
                    self.stop_on(id, group).await; // Its log stays, and may be added again.
                }
            }
            _ => self.move_group(group, &voters).await,
        }
    }

    /// A host that waits to be added must not keep the others from founding the group.
    async fn found_beside_bystander(&self, founders: &[NodeId]) {
        let (group, bystander) = (self.unused_group(), self.random_host());
        if founders.contains(&bystander) {
            return self.found(group, founders).await;
        }
        self.host(bystander).assign(group, GroupConfig::join());
        self.found(group, founders).await;
        self.stop_on(bystander, group).await;
    }

    /// What needs the other hosts: without them, a group can be founded again.
    async fn run_drill(&self, are_clients_paused: &Cell<bool>) {
        let id = self.random_host();
        let is_redundant = |group| self.voters(group) != [id];
        match self.random_in(0..6) {
            0 | 1 if self.groups().into_iter().all(is_redundant) => self.replace_disk(id).await,
            2 => {
                self.found_twice(self.unused_group(), [(); 2].map(|()| self.random_voters())).await;
            }
            3 if !self.machine(id).disk().names().iter().any(|name| name.starts_with("state")) => {
                tracing::info!("the disk of {id} is full");
                let disk = self.machine(id).disk();
                disk.set_capacity(Some(disk.used_bytes() + self.random_in(0..4096)));
                self.sleep_ms(100..1500).await;
                disk.set_capacity(None);
            }
            _ => {
                are_clients_paused.set(true);
                self.assert_idle_groups_fail_over(id).await;
                are_clients_paused.set(false);
                self.heal();
            }
        }
    }

    /// Ends with healthy hosts.
    async fn inject_faults(&self) {
        for _ in 0..self.random_in(0..4) {
            self.sleep_ms(1..400).await;
            self.inject_fault();
        }
        self.sleep_ms(1..800).await;
        self.heal();
    }

    fn inject_fault(&self) {
        let id = self.random_host();
        let (machine, other) = (self.machine(id), self.machine(self.random_host()));
        let others = || self.hosts().into_iter().filter(|&it| it != id).map(|it| self.machine(it));
        let log = |fault: &str| tracing::info!("{id} {fault}");
        match self.random_in(0..12) {
            0 | 1 => {
                log("loses its power");
                machine.power_off();
            }
            2 => {
                log("and all others lose their power");
                others().chain([machine]).for_each(|it| it.power_off());
            }
            3 | 4 => {
                log("will lose its power while it writes");
                machine.power_off_after(self.random_in(0..40) as u32);
            }
            5 => self.restart(id),
            6 | 7 => {
                log("is cut off");
                others().for_each(|it| self.world.cut(&machine, &it));
            }
            8 => {
                log(&format!("does not reach {other:?}"));
                self.world.set_link(&machine, &other, Link::CUT);
            }
            9 => {
                log("is paused");
                machine.pause();
            }
            10 => {
                log("has state machines that hang");
                machine.stall_threads(Some("apply"));
            }
            _ => {
                log("has a slow disk");
                machine.set_sync_time(Some(Duration::from_millis(200)));
            }
        }
    }
}
