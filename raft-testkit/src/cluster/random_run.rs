//! A ready-made test: clients, random faults and a change of members at once.

use std::fmt::Debug;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{Either, join, join_all, select};
use raft_grpc::{
    Applied, Consistency, NodeId, ProposeError, RaftHandle, ReadError, StateMachine, Unknown,
};

use super::SimCluster;
use crate::Link;
use crate::random_slowness::slow_down_at_random;
use crate::reference::StateSample;

const CLIENTS: u64 = 4;

/// How far a wall clock may be ahead or behind: an hour.
const SKEW_MAX_MS: u64 = 3_600_000;

/// Short, so that the clients do not all wait at the one node that has a fault.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(250);

/// One of the concurrent clients of [`SimCluster::run_with_faults`]. It sends each request to a
/// random member after a short pause, and gives it up after 250 ms. One answer in twenty is lost,
/// so that even a short run retries commands that were applied.
#[derive(Debug)]
pub struct Client<'a, S: StateMachine> {
    cluster: &'a SimCluster<S>,
    id: u64,
}

impl<S: StateMachine> Client<'_, S> {
    /// Its number, from 0.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// A random number from the seed.
    ///
    /// # Panics
    /// If the range is empty.
    #[must_use]
    pub fn random(&self, range: Range<u64>) -> u64 {
        self.cluster.random_in(range)
    }

    /// Proposes a command.
    ///
    /// # Errors
    /// As [`SimCluster::propose`].
    pub async fn propose(&self, command: impl Into<Bytes>) -> Result<Applied, ProposeError> {
        let answer = self.request(async |id| self.cluster.propose(id, command).await).await;
        answer.filter(|_| self.gets_answer()).unwrap_or(Err(Unknown::Timeout.into()))
    }

    /// Runs a query on the state.
    ///
    /// # Errors
    /// As [`SimCluster::query`].
    pub async fn query<T: 'static>(
        &self,
        consistency: Consistency,
        view: impl FnOnce(&S) -> T + 'static,
    ) -> Result<T, ReadError> {
        let query = async |id| self.cluster.query(id, consistency, view).await;
        self.request(query).await.unwrap_or(Err(ReadError::Timeout))
    }

    /// Runs code of your program in the process of a member. `None` if that is down or ends first,
    /// or the answer is lost. This has no timeout of its own. The handle must not leave the process.
    pub async fn call<T: 'static>(
        &self,
        work: impl AsyncFnOnce(RaftHandle<S>) -> T + 'static,
    ) -> Option<T> {
        self.cluster.sleep_ms(1..20).await;
        let answer = self.cluster.with_handle(self.cluster.random_member(), work).await;
        answer.filter(|_| self.gets_answer())
    }

    fn gets_answer(&self) -> bool {
        self.random(0..20) > 0
    }

    async fn request<T>(&self, request: impl AsyncFnOnce(NodeId) -> T) -> Option<T> {
        self.cluster.sleep_ms(1..20).await;
        self.cluster.world.timeout(CLIENT_TIMEOUT, request(self.cluster.random_member())).await
    }
}

impl<S: StateMachine> SimCluster<S> {
    /// Random fault injection: lets four clients run `session` again and again for this time, while
    /// nodes lose their power, are killed, paused and cut off, disks and state machines are slow,
    /// disks are full, clocks are skewed, and perhaps a member is replaced. It turns on the
    /// [invariants](crate::World::check_invariants). Then [heals](Self::heal) the cluster and
    /// [checks](Self::assert_agreement) it, also with the states that the nodes had between the
    /// faults.
    ///
    /// A session may assert what it expects of its answers. At the end, those in progress are
    /// dropped.
    ///
    /// # Panics
    /// If the check fails, a node stops with an error, or no command has succeeded. With default
    /// timeouts, also if a lasting fault stops the writes at a healthy node for longer than
    /// [promised](crate::Promise).
    #[doc(alias("nemesis", "chaos"))]
    pub async fn run_with_faults<T: PartialEq + Debug + 'static>(
        &self,
        time: Duration,
        view: fn(&S) -> T,
        session: impl AsyncFn(&Client<'_, S>),
    ) {
        self.world.check_invariants();
        // Before the faults, because that restart would end some of them, and fail beside others.
        self.allow_second_voter().await;
        self.leader().await;
        let acknowledged = self.journal.lock_records().acknowledged;
        let committed = self.journal.lock_records().commands.len();
        self.journal.lock_records().has_proposals = false;
        let client = async |id| loop {
            session(&Client { cluster: self, id }).await;
            self.assert_no_failure(); // At once, so that the trace ends with the cause.
            self.sleep_ms(1..2).await; // A session may make no request.
        };
        let clients = pin!(join_all((0..CLIENTS).map(client)));
        let faults = pin!(join(self.inject_faults(time, view), self.replace_member(time)));
        let Either::Left(((mut samples, ()), _)) = select(faults, clients).await else {
            unreachable!("the clients never end")
        };
        samples.extend(self.linearizable_samples(view).await);
        self.compare_with_reference(samples, view);
        let records = self.journal.lock_records();
        // The answers to a program's own handles are not seen here.
        if records.has_proposals {
            assert!(records.acknowledged > acknowledged, "no command was acknowledged");
        }
        assert!(records.commands.len() > committed, "no command was committed");
    }

    /// Returns the states that it has seen. Ends with a healed cluster.
    async fn inject_faults<T: 'static>(
        &self,
        time: Duration,
        view: fn(&S) -> T,
    ) -> Vec<StateSample<T>> {
        let (end, mut samples) = (self.world.now() + time, Vec::new());
        while self.world.now() < end {
            self.leader().await;
            self.sleep_ms(100..400).await;
            for id in self.members() {
                let reading = self.sample_state(id, Consistency::Stale, view);
                samples.extend(self.world.timeout(CLIENT_TIMEOUT, reading).await.flatten());
            }
            if self.has_default_timeouts.get() && self.random_in(0..6) == 0 {
                self.hold_fault().await;
            } else {
                for _ in 0..self.random_in(1..4) {
                    self.inject_fault().await;
                    self.sleep_ms(1..500).await;
                }
            }
            self.heal();
        }
        samples
    }

    async fn inject_fault(&self) {
        self.assert_no_failure(); // A restart would clear it.
        let leader = self.find_leader().filter(|_| self.random_in(0..4) == 0);
        let id = leader.unwrap_or_else(|| self.random_member());
        let machine = self.machine(id);
        match self.random_in(0..16) {
            0 | 1 => self.crash(id),
            2..5 => {
                // The log has just begun to rely on a capture or a sync.
                let snapshot = || self.status(id).map(|status| status.raft.snapshot);
                let before = snapshot();
                let taken = self.world.until(|| snapshot() != before);
                self.world.timeout(CLIENT_TIMEOUT, taken).await;
                self.crash(id);
            }
            5 => self.members().into_iter().for_each(|id| self.crash(id)),
            6 => {
                tracing::info!("{id} will lose its power while it writes");
                machine.power_off_after(self.random_in(0..30) as u32);
            }
            7 => self.restart(id),
            8 | 9 => self.isolate(id),
            10 => {
                let to = self.machine(self.random_member());
                tracing::info!("nothing gets from {id} to {to:?}");
                self.world.set_link(&machine, &to, Link::CUT);
            }
            11 => {
                tracing::info!("{id} is paused");
                machine.pause();
            }
            12 => {
                tracing::info!("the state machine of {id} hangs");
                machine.stall_threads(Some("apply"));
            }
            13 => {
                let offset = self.random_in(0..2 * SKEW_MAX_MS) as i64 - SKEW_MAX_MS as i64;
                tracing::info!("the clock of {id} is off by {offset:+} ms");
                machine.set_clock_offset_ms(offset);
                self.sleep_ms(100..2000).await;
                machine.set_clock_offset_ms(0);
            }
            // A start needs space, so the disk is full only while no other fault can cause one.
            14 if self.status(id).is_some() && !self.has_files_of_state_machine() => {
                tracing::info!("the disk of {id} is full");
                let disk = machine.disk();
                disk.set_capacity(Some(disk.used_bytes() + self.random_in(0..4096)));
                self.sleep_ms(100..1000).await;
                disk.set_capacity(None);
            }
            _ => {
                let all = Vec::from_iter(self.members().into_iter().map(|it| self.machine(it)));
                slow_down_at_random(&self.world, &machine, &all);
            }
        }
    }

    /// Such a state machine need not survive a full disk.
    fn has_files_of_state_machine(&self) -> bool {
        let mut names = self.members().into_iter().flat_map(|id| self.machine(id).disk().names());
        names.any(|name| name.starts_with("state"))
    }

    /// Replaces a random member, in half of all runs.
    async fn replace_member(&self, within: Duration) {
        if self.random_in(0..2) == 0 {
            self.sleep_ms(0..within.as_millis() as u64 / 2 + 1).await;
            let old = self.random_member();
            self.add_member().await;
            self.remove_member(old).await;
        }
    }

    pub(super) fn random_in(&self, range: Range<u64>) -> u64 {
        fastrand::Rng::with_seed(self.world.random()).u64(range)
    }

    pub(super) fn random_member(&self) -> NodeId {
        let members = self.members();
        members[self.random_in(0..members.len() as u64) as usize]
    }

    pub(super) async fn sleep_ms(&self, range: Range<u64>) {
        self.world.sleep(Duration::from_millis(self.random_in(range))).await;
    }
}
