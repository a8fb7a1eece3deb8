//! A ready-made test: clients, random faults and an operator at once.

use std::cell::Cell;
use std::fmt::Debug;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, select};
use raft_grpc::{
    Applied, Consistency, GroupConfig, GroupId, NodeId, NotApplied, ProposeError, RaftHandle,
    ReadError, StateMachine, Unknown,
};

use super::SimHosts;
use super::faults::{HostFault, LASTING};

const CLIENTS: u64 = 3;

/// The operator bootstraps groups up to this number, and deletes none below the other.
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
        *self.hosts.proposals.borrow_mut().entry(self.group).or_default() += 1;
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
        view: impl FnOnce(&S) -> T + 'static,
    ) -> Result<T, ReadError> {
        let id = self.next_host().await.ok_or(ReadError::ShuttingDown)?;
        let query = self.hosts.query(id, self.group, consistency, view);
        self.hosts.world.timeout(CLIENT_TIMEOUT, query).await.unwrap_or(Err(ReadError::Timeout))
    }

    /// Runs code of your program in the process of a voter, as [`SimHosts::with_handle`] does. This
    /// has no timeout of its own.
    pub async fn call<T: 'static>(
        &self,
        work: impl AsyncFnOnce(RaftHandle<S>) -> T + 'static,
    ) -> Option<T> {
        self.hosts.with_handle(self.next_host().await?, self.group, work).await
    }

    async fn next_host(&self) -> Option<NodeId> {
        self.hosts.sleep_ms(1..60).await;
        self.hosts.pick(&self.hosts.servers(self.group))
    }
}

impl<S: StateMachine> SimHosts<S> {
    /// Random fault injection: lets three clients run `session` again and again for this time,
    /// while hosts lose their power, are killed, paused and cut off, state machines hang, and disks
    /// are slow, full, fail or are [replaced](Self::replace_disk). Meanwhile groups are
    /// bootstrapped, moved, stopped, restored and deleted. In between, files are damaged, a group
    /// is bootstrapped twice, the host of idle groups dies, or a fault lasts until each group has
    /// taken a write. Last, a leader that was replaced gets admin calls. It checks the
    /// [invariants](crate::World::check_invariants) and the answers to its admin calls all the
    /// time, and [all groups](Self::assert_agreement) at the end.
    ///
    /// If a state machine has a file whose name begins with `state`, no disk fills or fails, and no
    /// number is used twice.
    ///
    /// # Panics
    /// If a check fails, a group stops with an error, or there are fewer than three hosts.
    #[doc(alias("nemesis", "chaos"))]
    pub async fn run_with_faults<T: PartialEq + Debug + 'static>(
        &self,
        time: Duration,
        view: fn(&S) -> T,
        session: impl AsyncFn(&GroupClient<'_, S>),
    ) {
        assert!(self.hosts.len() >= 3, "the random run needs three hosts or more");
        self.world.check_invariants();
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
                if self.groups().len() < GROUPS.start || self.random_in(0..5) > 1 {
                    join(self.inject_faults(), self.operate()).await;
                } else {
                    self.assert_agreement(view).await;
                    self.run_drill(&are_clients_paused).await;
                }
            }
            let mut groups = self.groups();
            groups.retain(|&group| self.voters(group).len() > 2);
            if let Some(group) = self.pick(&groups) {
                self.ask_replaced_leader(group).await;
            }
        };
        select(pin!(rounds), pin!(join_all((0..CLIENTS).map(client)))).await;
        self.assert_agreement(view).await;
    }

    fn unused_group(&self) -> GroupId {
        GroupId(
            self.program
                .initial_members
                .borrow()
                .last_key_value()
                .map_or(0, |(last, _)| last.0 + 1),
        )
    }

    /// Whether all groups of this host have a majority without it. An initial member counts once it
    /// has entries.
    fn is_redundant(&self, id: NodeId) -> bool {
        self.groups_of(id).into_iter().all(|group| {
            let has_entries =
                |it: &NodeId| self.status(*it, group).is_some_and(|it| it.raft.commit.0 > 0);
            self.voters(group).iter().filter(|it| **it != id && has_entries(it)).count() >= 2
        })
    }

    /// Mostly three hosts, sometimes one.
    fn random_voters(&self) -> Vec<NodeId> {
        let mut hosts = self.hosts();
        fastrand::Rng::with_seed(self.world.random()).shuffle(&mut hosts);
        hosts.truncate(if self.random_in(0..4) == 0 { 1 } else { 3 });
        hosts
    }

    pub(super) fn random_host(&self) -> NodeId {
        self.random_voters()[0]
    }

    async fn operate(&self) {
        let (groups, voters, action) = (self.groups(), self.random_voters(), self.random_in(0..13));
        let has_room = groups.len() < GROUPS.end;
        let Some(group) = self.pick(&groups).filter(|_| groups.len() >= GROUPS.start) else {
            return self.bootstrap_beside_bystander(&voters).await;
        };
        match action {
            0 | 1 if has_room => self.bootstrap_beside_bystander(&voters).await,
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
            6 if !self.has_state_files() => self.restore_in_place(group, &voters).await,
            7 | 8 if self.is_redundant(voters[0]) => self.replace_disk_with(voters[0], false).await,
            _ => self.move_group(group, &voters).await,
        }
    }

    /// A host that waits to be added must not keep the others from bootstrapping the group.
    async fn bootstrap_beside_bystander(&self, members: &[NodeId]) {
        let (group, bystander) = (self.unused_group(), self.random_host());
        if members.contains(&bystander) {
            return self.found(group, members).await;
        }
        self.host(bystander).assign(group, GroupConfig::join());
        self.found(group, members).await;
        self.stop_on(bystander, group).await;
    }

    /// A group grows from one host, which then gets a new disk, and cannot ask the others.
    async fn grow_and_lose_initial_member(&self, id: NodeId) {
        let (group, mut voters) = (self.unused_group(), self.hosts());
        voters.sort_by_key(|it| *it != id);
        self.found(group, &[id]).await;
        self.move_group(group, &voters[..3]).await;
        self.replace_disk_with(id, false).await;
        self.kill_leader(group).await;
    }

    /// A repair is complete if the group can lose its leader.
    async fn kill_leader(&self, group: GroupId) {
        let leader =
            self.voters(group).into_iter().find_map(|id| self.status(id, group)?.raft.leader);
        if let Some(leader) = leader {
            self.hold_fault(leader, HostFault::PowerCut).await;
        }
    }

    /// A drill begins with healthy hosts, and has no other faults beside it.
    async fn run_drill(&self, are_clients_paused: &Cell<bool>) {
        let Some(group) = self.pick(&self.groups()) else { return };
        let id = self.pick(&self.voters(group)).unwrap_or_else(|| self.random_host());
        match self.random_in(0..20) {
            14..=16 if !self.has_state_files() => {
                for id in self.voters(group) {
                    self.fail_sync(id, group).await;
                }
            }
            17 | 18 if self.is_redundant(id) => self.grow_and_lose_initial_member(id).await,
            0 | 1 if self.is_redundant(id) => {
                self.replace_disk(id).await;
                self.kill_leader(group).await;
            }
            4 | 5 if self.is_redundant(id) => {
                self.damage_disk(id, group).await;
                self.kill_leader(group).await;
            }
            6 | 7 | 19 if !self.has_state_files() => {
                self.restore_in_place(group, &self.random_voters()).await;
                self.kill_leader(group).await;
            }
            8..=11 => self.hold_fault(id, self.pick(LASTING).unwrap_or(HostFault::PowerCut)).await,
            2 if self.hosts.values().all(|it| it.peer_count() == self.hosts.len()) => {
                self.bootstrap_twice(self.unused_group(), [(); 2].map(|()| self.random_voters()))
                    .await;
            }
            3 if !self.has_state_files() => {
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
}
