//! The handle by which a program uses its node: proposals, reads, admin requests, status.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Deref;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{LogIndex, NodeId, SnapshotId, Timestamp};
use raft_env::pool::Pool;
use raft_state_machine::{CommandId, NodeRef, StateMachine};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::api::rescue::Backup;
use crate::api::state_access::{ReadGuard, StateAccess, Unwrapped};
use crate::common::clock::deadline_after;
use crate::common::cluster_time::ClusterTime;
use crate::common::missing_log::MissingLog;
#[cfg(doc)]
use crate::config::NodeConfig;
use crate::config::security::CertificateStatus;
use crate::error::{ProposeError, ReadError};
use crate::inbox::admin::{
    AdminOutcome, AdminSender, LeaderRequest, MembershipEdit, OrderError, check_contact,
};
use crate::inbox::committed::{CommittedEntries, EntriesError};
use crate::inbox::pending::Applied;
use crate::links::handshake::LocalNode;
use crate::requests::{Requests, send_to_leader};
use crate::status::NodeStatus;
use crate::telemetry::events::{EventReader, Events, NodeEvent};
use crate::telemetry::meters::GroupLabel;

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Consistency {
    /// Linearizable read by ReadIndex: reflects every write that any node acknowledged before the
    /// read began (thesis §6.4). Costs one round of messages, which all waiting reads share; works
    /// on followers too.
    #[doc(alias = "ReadIndex")]
    Linearizable,
    /// Lease read: linearizable too, but the leader answers without a round of messages while its
    /// lease holds (thesis §6.4.1): after a majority has heard from the leader, no other node can
    /// be elected for an election timeout. This costs nothing on the leader, and one request to the
    /// leader on a follower.
    ///
    /// Needs [`NodeConfig::lease_clock_drift_ppm`], the assumed bound on clock drift. While no
    /// lease holds, because leases are off, or leadership is new or being transferred, this is
    /// [`Linearizable`](Self::Linearizable): slower, never staler.
    #[doc(alias = "LeaseRead")]
    Lease,
    /// Read-your-writes: reflects the entry at this index, such as the caller's own last write.
    #[doc(alias = "ReadYourWrites")]
    AtLeast(LogIndex),
    /// Reflects only the entries that this node has applied, however old. After a restart, that is at
    /// least what the node had stored as committed: the read waits until that is applied again.
    Stale,
}

/// A handle to a running node. Cheap to clone. The node continues to run when all handles are
/// dropped.
pub struct RaftHandle<S: StateMachine> {
    shared: Arc<HandleShared>,
    machine: Arc<dyn StateAccess<S>>,
}

/// The state that all handles of a node share.
pub(crate) struct HandleShared {
    pub(crate) requests: Arc<Requests>,
    pub(crate) admin_requests: AdminSender,
    pub(crate) identity: Arc<LocalNode>,
    pub(crate) time: Arc<ClusterTime>,
    pub(crate) status: watch::Receiver<NodeStatus>,
    pub(crate) applied: watch::Receiver<LogIndex>,
    /// The commit index at the start. No read shows an earlier state.
    pub(crate) replay_end: LogIndex,
    pub(crate) events: EventReader,
    pub(crate) local_addr: SocketAddr,
    pub(crate) request_timeout: Duration,
    /// Has one permit, for [`RaftHandle::backup_to`].
    pub(crate) backup_permit: Arc<Semaphore>,
    /// Asks the node to stop.
    pub(crate) draining: CancellationToken,
    /// Cancelled when the node has stopped.
    pub(crate) stopped: CancellationToken,
    #[cfg(feature = "typed")]
    pub(crate) typed: crate::config::TypedSettings,
    /// The node-local data of a layer above this one.
    #[cfg(feature = "typed")]
    pub(crate) extension: std::sync::OnceLock<Box<dyn std::any::Any + Send + Sync>>,
}

/// What a typed state machine needs to start its tasks.
#[cfg_attr(not(feature = "typed"), expect(dead_code, reason = "only that feature reads it"))]
pub(crate) struct StartingNode {
    pub(crate) shared: Arc<HandleShared>,
    pub(crate) label: GroupLabel,
    /// For long work in the background.
    pub(crate) pool: Pool,
    pub(crate) runtime: tokio::runtime::Handle,
}

impl<S: StateMachine> Clone for RaftHandle<S> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), machine: Arc::clone(&self.machine) }
    }
}

impl<S: StateMachine> std::fmt::Debug for RaftHandle<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let HandleShared { requests, .. } = &*self.shared;
        f.debug_struct("RaftHandle").field("id", &requests.id).finish_non_exhaustive()
    }
}

impl<S: StateMachine> RaftHandle<S> {
    pub(crate) fn new(shared: HandleShared, machine: Arc<dyn StateAccess<S>>) -> Self {
        Self { shared: Arc::new(shared), machine }
    }

    /// Shows the node to its state machine. Call this before the driver runs, while the lock is free.
    pub(crate) fn announce_start(&self, label: GroupLabel, pool: Pool) -> Arc<StartingNode> {
        let (shared, runtime) = (Arc::clone(&self.shared), tokio::runtime::Handle::current());
        let node = Arc::new(StartingNode { shared, label, pool, runtime });
        let link = &self.shared.requests.link;
        link.running.get_or_init(|| NodeRef::new(&node));
        self.machine.blocking_guard().on_node_start(&NodeRef::new(link));
        link.attach_restored();
        node
    }

    pub(crate) fn shared(&self) -> &HandleShared {
        &self.shared
    }

    /// For `raft-testkit`: a handle to the same node that shows the state machine inside a wrapper.
    #[doc(hidden)]
    #[must_use]
    pub fn unwrapped<T: StateMachine>(self, into_inner: fn(S) -> T) -> RaftHandle<T>
    where
        S: Deref<Target = T>,
    {
        let machine = Arc::new(Unwrapped { wrapper: self.machine, into_inner });
        RaftHandle { shared: self.shared, machine }
    }

    pub(crate) fn requests(&self) -> Arc<Requests> {
        Arc::clone(&self.shared.requests)
    }

    /// Replicates a command and returns when it is committed and applied. Works on any node: a
    /// follower forwards the command to the leader. Takes at most [`NodeConfig::request_timeout`].
    ///
    /// Once this is called the command may be applied, even if the future is dropped.
    ///
    /// # Errors
    /// [`ProposeError::NotApplied`] if the command was certainly not applied,
    /// [`ProposeError::Unknown`] if it may have been.
    pub async fn propose(&self, command: Bytes) -> Result<Applied, ProposeError> {
        self.shared.requests.propose_within(command, self.shared.request_timeout).await
    }

    /// [`propose`](Self::propose) with another timeout.
    ///
    /// # Errors
    /// The same as for [`propose`](Self::propose).
    pub async fn propose_within(
        &self,
        command: Bytes,
        timeout: Duration,
    ) -> Result<Applied, ProposeError> {
        self.shared.requests.propose_within(command, timeout).await
    }

    /// Waits until the local state satisfies `consistency`, then returns read access to it. Takes
    /// at most [`NodeConfig::request_timeout`], and blocks no thread while a batch is applied.
    ///
    /// # Errors
    /// If the local state did not become fresh enough in time, or a batch took longer. It is always
    /// safe to try again.
    pub async fn read(&self, consistency: Consistency) -> Result<ReadGuard<'_, S>, ReadError> {
        self.read_within(consistency, self.shared.request_timeout).await
    }

    /// [`read`](Self::read) with another timeout.
    ///
    /// # Errors
    /// The same as for [`read`](Self::read).
    pub async fn read_within(
        &self,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<ReadGuard<'_, S>, ReadError> {
        let deadline = deadline_in(timeout);
        let requests = &self.shared.requests;
        let fresh = match consistency {
            Consistency::Linearizable => {
                requests.read_linearizable(raft_core::Consistency::Linearizable, deadline).await
            }
            Consistency::Lease => {
                requests.read_linearizable(raft_core::Consistency::Lease, deadline).await
            }
            Consistency::AtLeast(index) => {
                {
                    let state = self.lock_state_until(deadline).await?;
                    if state.applied().index >= index {
                        return Ok(state);
                    }
                }
                requests.read_at_least(index, deadline).await
            }
            Consistency::Stale => return self.lock_replayed_state(deadline).await,
        };
        fresh.map_err(|error| requests.refine_read_error(error))?;
        self.lock_state_until(deadline).await
    }

    /// Waits until the node has applied what it knew to be committed at its start, so that
    /// [`read_stale`](Self::read_stale) has it too. The wait is bounded, because the state machine
    /// may wait for the program.
    pub(crate) async fn wait_for_replay(&self) {
        let _ = self.read(Consistency::Stale).await;
    }

    async fn lock_replayed_state(&self, deadline: Instant) -> Result<ReadGuard<'_, S>, ReadError> {
        let end = self.shared.replay_end;
        {
            let state = self.lock_state_until(deadline).await?;
            // Without its log, the node replays no more, and its memory may be the last copy.
            if state.applied().index >= end || self.missing_log().is_some() {
                return Ok(state);
            }
        }
        let mut applied = self.shared.applied.clone();
        let replayed = async { applied.wait_for(|index| *index >= end).await.map(drop) };
        let replayed = until(deadline, replayed).await?;
        replayed.map_err(|_ended| ReadError::ShuttingDown)?;
        self.lock_state_until(deadline).await
    }

    async fn lock_state_until(&self, deadline: Instant) -> Result<ReadGuard<'_, S>, ReadError> {
        let is_contradicted = || self.shared.requests.is_contradicted.load(Ordering::Acquire);
        let intact = |guard| match guard {
            ReadGuard { is_intact: true, .. } if !is_contradicted() => Ok(guard),
            _ => Err(ReadError::ShuttingDown),
        };
        if let Some(guard) = self.machine.try_guard() {
            return intact(guard);
        }
        intact(until(deadline, self.machine.guard()).await?)
    }

    /// An id for a command that is to act [exactly once](crate::ExactlyOnce). It is valid at every
    /// node of this group. Costs a linearizable read, because the index of a node that lags might be
    /// too old already; [`CommandId::new`] costs nothing.
    ///
    /// # Errors
    /// The same as for [`read`](Self::read).
    pub async fn new_command_id(&self) -> Result<CommandId, ReadError> {
        let index = self.read(Consistency::Linearizable).await?.applied().index;
        Ok(CommandId::new(index, raft_env::random()))
    }

    /// Runs a query on the state, as [`read`](Self::read) does, but without a guard: so the caller
    /// can read again in the same function, and hold the result over an `.await`.
    ///
    /// # Errors
    /// The same as for [`read`](Self::read).
    pub async fn query<T>(
        &self,
        consistency: Consistency,
        view: impl FnOnce(&S) -> T,
    ) -> Result<T, ReadError> {
        self.read(consistency).await.map(|state| view(&state))
    }

    /// Proposes a batch: replicates several commands as one request, and returns the result of each,
    /// in the same order. That takes less CPU time than as many calls of [`propose`](Self::propose).
    ///
    /// A batch is no transaction. Each command has its own entry and its own result, and other
    /// commands may come in between. A command that a full queue or a former leader has refused is
    /// sent again, and may then follow later ones.
    ///
    /// A batch may have any length: a long one goes in parts of up to 4,096 commands or 4 MiB, and each
    /// part has [`NodeConfig::request_timeout`], also to wait for room. If a part runs out of time, the
    /// rest is not applied. If the future is dropped, any of the commands may be applied.
    pub async fn propose_all(
        &self,
        commands: impl IntoIterator<Item = Bytes>,
    ) -> Vec<Result<Applied, ProposeError>> {
        let requests = &self.shared.requests;
        let mut batch = Vec::from_iter(commands.into_iter().map(|command| requests.check(command)));
        requests.propose_all(&mut batch, self.shared.request_timeout).await;
        batch.into_iter().map(|submission| submission.outcome).collect()
    }

    /// Returns read access to the local state, however old the state is. **Blocks the thread**
    /// while a batch is applied, so async code uses [`read`](Self::read) with
    /// [`Consistency::Stale`]: a blocked worker of the runtime delays heartbeats.
    ///
    /// # Panics
    /// After [`take_state`](Self::take_state), any use of the guard panics.
    #[must_use]
    pub fn read_stale(&self) -> ReadGuard<'_, S> {
        self.machine.blocking_guard()
    }

    /// Captures the state in a linearizable read, with all that
    /// [`restore_backup`](crate::restore_backup) needs. Writes wait only for
    /// [`StateMachine::snapshot`]. That call has no timeout, because its time grows with the state.
    ///
    /// # Errors
    /// The same as for [`read`](Self::read).
    ///
    /// # Panics
    /// If [`StateMachine::snapshot`] does.
    pub async fn backup(&self) -> Result<Backup, ReadError> {
        let deadline = deadline_in(self.shared.request_timeout);
        drop(self.read(Consistency::Linearizable).await?);
        let (lock, cluster) = (Arc::clone(&self.machine), self.status().cluster);
        let link = Arc::clone(&self.shared.requests.link);
        let (on_locked, locked) = tokio::sync::oneshot::channel();
        let capture = move || {
            let guard = Some(lock.blocking_guard()).filter(|it| it.is_intact)?;
            // No write should wait for a caller that has given up.
            on_locked.send(()).ok()?;
            let (position, timestamp) = (guard.applied(), guard.timestamp());
            let (state, replay_differs) = (guard.snapshot(), link.replay_differs());
            Some(Backup { cluster, position, timestamp, state, lost: None, replay_differs })
        };
        // A runtime waits for its own threads when it ends, and the state machine may hang.
        let (done, captured) = tokio::sync::oneshot::channel();
        let work = move || drop(done.send(catch_unwind(AssertUnwindSafe(capture))));
        let _ = raft_env::thread::spawn("backup", work);
        if timeout_at(deadline, locked).await.is_err() {
            return Err(ReadError::Timeout);
        }
        let captured = captured.await.map_err(|_no_thread| ReadError::ShuttingDown)?;
        captured.unwrap_or_else(|panic| resume_unwind(panic)).ok_or(ReadError::ShuttingDown)
    }

    /// Returns the committed entries that follow the index `after`, for an archive or a change feed:
    /// as many as fit into `bytes_max` and 2 MiB, but at least one if there is any. Works on any
    /// node, and does not wait for new entries: [`watch_applied`](Self::watch_applied) does.
    ///
    /// # Errors
    /// [`EntriesError::Compacted`] if the reader has fallen behind by more than
    /// [`NodeConfig::trailing_bytes_max`] when the node took a snapshot.
    #[doc(alias("change feed", "CDC"))]
    pub async fn committed_entries(
        &self,
        after: LogIndex,
        bytes_max: u64,
    ) -> Result<CommittedEntries, EntriesError> {
        self.shared
            .admin_requests
            .read_log(after, bytes_max, deadline_in(self.shared.request_timeout))
            .await
    }

    /// `Some` once a file of this node's log, or its directory, was deleted, moved or replaced. The
    /// node notices that within a second, or an idle group of a host within thirty, and then takes no
    /// part in the cluster. It still serves
    /// [stale](Consistency::Stale) reads, because its memory may hold the last copy of the data,
    /// also after [`NodeTask::wait`](crate::NodeTask::wait) has returned the error.
    #[must_use]
    pub fn missing_log(&self) -> Option<&MissingLog> {
        self.shared.requests.missing_log.get()
    }

    /// The last published status of the node. Cheap.
    #[must_use]
    pub fn status(&self) -> NodeStatus {
        self.shared.status.borrow().clone()
    }

    /// The current leader, as far as this node knows. Costs next to nothing.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.shared.requests.leadership.borrow().leader
    }

    /// The cluster time: the time by the clocks of this node and the nodes that it hears from. An
    /// entry that this node proposes gets this timestamp, unless the log already has a later one.
    /// If there are other nodes, a jump of this node's clock does not make this time jump.
    #[must_use]
    pub fn time(&self) -> Timestamp {
        self.shared.time.now()
    }

    /// A receiver that gets the status whenever it changes.
    #[must_use]
    pub fn watch_status(&self) -> watch::Receiver<NodeStatus> {
        self.shared.status.clone()
    }

    /// A receiver of the index of the last applied entry, for programs that follow the state
    /// machine. A read already reflects an index that it reports. The value is 0 until the first
    /// entry since the start is applied, even if the node started from a snapshot. The channel
    /// closes when no more entries will come.
    #[must_use]
    pub fn watch_applied(&self) -> watch::Receiver<LogIndex> {
        self.shared.applied.clone()
    }

    /// Subscribes to the node's events from now on: elections, changes of members, snapshots.
    #[must_use]
    pub fn events(&self) -> Events {
        self.shared.events.subscribe()
    }

    /// The last 256 events since the node's start, the newest last.
    #[must_use]
    pub fn recent_events(&self) -> Vec<NodeEvent> {
        self.shared.events.recent()
    }

    /// Adds a node as a learner: it gets the log but has no vote. Works on any node: a follower
    /// forwards the request to the leader. Returns when the change is committed. Changes nothing if
    /// the node is already a member, learner or voter. The others use `address` until the node sends
    /// its own. Start the new node with [`NodeConfig::join`], before or after this call.
    ///
    /// If the leader changes before the node has connected, repeat the call. Only a leader that got
    /// `address` lets in a node that has a log already, since that may be a removed one.
    ///
    /// `Ok` means that the wanted result held at some moment during the call. So even a call that
    /// changes nothing needs a leader that a majority confirms.
    ///
    /// A request states the wanted result, so the caller can safely repeat it while that result is
    /// still wanted. The library never repeats a request that may have taken effect
    /// ([`OrderError::may_have_effect`]), because another operator may have changed the cluster
    /// since.
    ///
    /// # Errors
    /// See [`OrderError`].
    #[doc(alias = "add_learner")]
    pub async fn add_member(
        &self,
        id: NodeId,
        address: &str,
        timeout: Duration,
    ) -> Result<(), OrderError> {
        self.add_member_with_metadata(id, address, "", timeout).await
    }

    /// Adds a learner like [`add_member`](Self::add_member), with metadata, which the
    /// other nodes use until the node sends its own ([`NodeConfig::metadata`]).
    ///
    /// # Errors
    /// The same as for [`add_member`](Self::add_member).
    pub async fn add_member_with_metadata(
        &self,
        id: NodeId,
        address: &str,
        metadata: &str,
        timeout: Duration,
    ) -> Result<(), OrderError> {
        let (address, metadata) = (address.to_owned(), metadata.to_owned());
        self.change_members(MembershipEdit::AddLearner { id, address, metadata }, timeout).await
    }

    /// Makes a learner a voter as soon as it has caught up. Works on any node and is safe to
    /// repeat, as [`add_member`](Self::add_member) is. Returns when the change is committed.
    /// Changes nothing if the node is already a voter.
    ///
    /// # Errors
    /// See [`OrderError`]. [`OrderError::NotCaughtUp`] says what the node still lacked shortly
    /// before the timeout.
    pub async fn promote(&self, id: NodeId, timeout: Duration) -> Result<(), OrderError> {
        self.change_members(MembershipEdit::Promote(id), timeout).await
    }

    /// [Adds](Self::add_member) a node, and [promotes](Self::promote) it. Choose a timeout in which it
    /// can fetch the state. Works on any node and is safe to repeat, as these are.
    ///
    /// # Errors
    /// See [`OrderError`]. After [`Unfinished`](OrderError::Unfinished), the node is a member.
    pub async fn add_voter(
        &self,
        id: NodeId,
        address: &str,
        timeout: Duration,
    ) -> Result<(), OrderError> {
        self.check_new_voter(id, address)?;
        let deadline = deadline_in(timeout);
        self.add_member(id, address, timeout).await?;
        self.promote(id, time_until(deadline)).await.map_err(OrderError::unfinished)
    }

    /// Whether this node [refuses a second voter](crate::OnlyInitialMember).
    #[must_use]
    pub fn is_only_initial_member(&self) -> bool {
        self.shared.identity.bootstraps_alone
    }

    /// Tells in advance whether this node would refuse to [promote](Self::promote) a new node, so
    /// that you need not add it first. [`add_voter`](Self::add_voter) begins with this.
    ///
    /// # Errors
    /// [`OrderError::BadAddress`] or [`OrderError::OnlyInitialMember`].
    pub fn check_new_voter(&self, id: NodeId, address: &str) -> Result<(), OrderError> {
        check_contact(address, "")?;
        let members = self.shared.status.borrow().raft.membership.with_voter(id);
        self.shared.identity.check_voters(&members).map_err(|mut refusal| {
            // The node does not know that address yet.
            refusal.peers.insert(id, address.to_owned());
            refusal.into()
        })
    }

    /// Replaces a member: [makes `new` a voter](Self::add_voter), and only then removes `old`, which
    /// may be down. Works on any node and is safe to repeat: if `old` is no member, it succeeds only if
    /// `new` is a voter already. It removes `old` only while `new` is a voter, and never a node that
    /// has taken the id of `old` during the call.
    ///
    /// # Errors
    /// See [`OrderError`]. After [`Unfinished`](OrderError::Unfinished), `new` is a member.
    pub async fn replace_member(
        &self,
        old: NodeId,
        new: NodeId,
        address: &str,
        timeout: Duration,
    ) -> Result<(), OrderError> {
        let deadline = deadline_in(timeout);
        let before = self.begin_replacement(old, new, deadline).await?;
        self.add_voter(new, address, time_until(deadline)).await?;
        self.finish_replacement(&before, old, new, deadline).await
    }

    /// Removes a member. If it is the leader, it hands over its leadership. Works on any node and
    /// is safe to repeat, as [`add_member`](Self::add_member) is. Returns when the change is
    /// committed. Changes nothing if the node is not a member.
    ///
    /// A removed node keeps running, and after some seconds answers requests with `NotAMember`. End
    /// its process, or add it again with its data directory.
    ///
    /// # Errors
    /// See [`OrderError`].
    pub async fn remove_member(&self, id: NodeId, timeout: Duration) -> Result<(), OrderError> {
        self.change_members(MembershipEdit::Remove(id, None), timeout).await
    }

    /// Conditional removal: removes a member, unless the members have changed after this index of
    /// the log. So a request that timed out and arrives late does not remove a replacement with the
    /// same id.
    ///
    /// # Errors
    /// [`ChangeRefusal::Stale`](crate::ChangeRefusal::Stale) if they have changed; see
    /// [`OrderError`].
    pub async fn remove_member_as_of(
        &self,
        id: NodeId,
        index: LogIndex,
        timeout: Duration,
    ) -> Result<(), OrderError> {
        self.change_members(MembershipEdit::Remove(id, Some(index)), timeout).await
    }

    /// Changes the membership by joint consensus: makes exactly these members the voters, in one
    /// change, for instance to replace all machines at once, after their successors were added.
    /// Removes the other voters; other learners stay. Waits until the new voters have caught up.
    /// Works on any node.
    ///
    /// It removes only nodes that were voters when the call began. If it would remove another one,
    /// it fails with [`PromotedMeanwhile`](OrderError::PromotedMeanwhile). So **a repeated call
    /// removes a voter that another operator has promoted since the first**.
    /// [`set_voters_removing`](Self::set_voters_removing) does not.
    ///
    /// # Errors
    /// See [`OrderError`]. The members are then as before, unless the error
    /// [may have an effect](OrderError::may_have_effect).
    #[doc(alias("change_membership", "joint consensus"))]
    pub async fn set_voters(&self, voters: &[NodeId], timeout: Duration) -> Result<(), OrderError> {
        let deadline = deadline_in(timeout);
        let (before, _) = self.current_members(deadline).await?;
        self.set_voters_since(&before, voters, deadline).await
    }

    /// [Sets the voters](Self::set_voters), and removes no others than those in `remove`. So it is
    /// safe to repeat, as [`add_member`](Self::add_member) is, also while other operators promote nodes.
    ///
    /// # Errors
    /// [`UnnamedRemoval`](OrderError::UnnamedRemoval) if a voter is in neither list, and those of
    /// [`set_voters`](Self::set_voters).
    pub async fn set_voters_removing(
        &self,
        voters: &[NodeId],
        remove: &[NodeId],
        timeout: Duration,
    ) -> Result<(), OrderError> {
        let deadline = deadline_in(timeout);
        let before = self.begin_removal(voters, remove, deadline).await?;
        self.set_voters_since(&before, voters, deadline).await
    }

    /// Moves the group to these hosts: adds those that are no members yet, and makes them
    /// [the voters](Self::set_voters) when they have caught up. The new hosts must run the group,
    /// as [joining](crate::GroupConfig::join) members; afterwards the old ones may
    /// [delete](crate::Host::delete_group) it.
    ///
    /// **A repeated call removes a voter that another operator has promoted since the first.**
    /// [`move_to_removing`](Self::move_to_removing) does not.
    ///
    /// # Errors
    /// See [`OrderError`]; [`LostDirectory`](OrderError::LostDirectory) if a member that is to stay
    /// has a new disk. Hosts that were added stay as learners, until they are
    /// [removed](Self::remove_member).
    #[doc(alias = "rebalance")]
    pub async fn move_to(&self, voters: &[NodeId], timeout: Duration) -> Result<(), OrderError> {
        let deadline = deadline_in(timeout);
        let (before, _) = self.current_members(deadline).await?;
        self.add_hosts(voters, deadline).await?;
        self.set_voters_since(&before, voters, deadline).await
    }

    /// [Moves the group](Self::move_to), and removes no other voters than those in `remove`. So it is
    /// safe to repeat, as [`add_member`](Self::add_member) is, also while other operators promote nodes.
    ///
    /// # Errors
    /// [`UnnamedRemoval`](OrderError::UnnamedRemoval) if a voter is in neither list, and those of
    /// [`move_to`](Self::move_to).
    pub async fn move_to_removing(
        &self,
        voters: &[NodeId],
        remove: &[NodeId],
        timeout: Duration,
    ) -> Result<(), OrderError> {
        let deadline = deadline_in(timeout);
        let before = self.begin_removal(voters, remove, deadline).await?;
        self.add_hosts(voters, deadline).await?;
        self.set_voters_since(&before, voters, deadline).await
    }

    async fn add_hosts(&self, voters: &[NodeId], deadline: Instant) -> Result<(), OrderError> {
        let leader = self.leader();
        // For a member, this only checks that it still has its directory.
        for &id in voters.iter().filter(|&&id| Some(id) != leader) {
            let known = self.shared.identity.book.get(id).ok_or(OrderError::UnknownAddress(id))?;
            self.add_member(id, &known.address, time_until(deadline)).await?;
        }
        Ok(())
    }

    /// Transfers leadership to the voter `to`, or without `to` to the eligible voter with the highest
    /// priority, and then with most of the log. While the target is [ineligible](crate::Unfit),
    /// this waits, and writes go on. A voter with a higher [priority](NodeConfig::leader_priority)
    /// gets the role back.
    ///
    /// Returns the new leader, which may be a third node if an election came in between. Works
    /// on any node, as [`add_member`](Self::add_member) does. Does nothing if `to` already leads;
    /// without `to` every call transfers leadership again.
    ///
    /// # Errors
    /// See [`OrderError`].
    pub async fn transfer_leadership(
        &self,
        to: Option<NodeId>,
        timeout: Duration,
    ) -> Result<NodeId, OrderError> {
        match self.send_admin(&LeaderRequest::Transfer(to), timeout).await? {
            AdminOutcome::NewLeader(leader) => Ok(leader),
            // The leader answered another request than this one, so its answer is not to be
            // trusted.
            AdminOutcome::MembersChanged => Err(OrderError::Unknown),
        }
    }

    pub(super) async fn change_members(
        &self,
        edit: MembershipEdit,
        timeout: Duration,
    ) -> Result<(), OrderError> {
        self.send_admin(&LeaderRequest::Change(edit), timeout).await.map(drop)
    }

    async fn send_admin(
        &self,
        wanted: &LeaderRequest,
        timeout: Duration,
    ) -> Result<AdminOutcome, OrderError> {
        let HandleShared { requests, admin_requests, identity, .. } = &*self.shared;
        send_to_leader(requests, admin_requests, identity, wanted, deadline_in(timeout)).await
    }

    /// Takes a snapshot on this node now, whether it leads or not, and also during the backoff after
    /// a [failed one](NodeStatus::snapshot_failure).
    ///
    /// # Errors
    /// See [`OrderError`].
    pub async fn snapshot(&self, timeout: Duration) -> Result<SnapshotId, OrderError> {
        self.shared.admin_requests.snapshot(deadline_in(timeout)).await
    }

    /// Purges the log: deletes it up to the older of this node's two snapshots from its disk, and
    /// returns when that is done. Without it, these entries stay until the log has grown. To erase
    /// a secret, remove it from the state machine, take two [snapshots](Self::snapshot) at
    /// different indexes, and then call this. It also deletes the damaged files that a start has
    /// set aside as `.broken`. On a [`Host`](crate::Host) this writes the entries of all groups again.
    ///
    /// A typed state machine keeps responses for retries, which may have the secret. So there this
    /// first makes all nodes drop them, which needs a leader, and takes the two snapshots itself.
    ///
    /// # Errors
    /// [`OrderError::NoSnapshot`] if there is only one, and [`OrderError::Timeout`] if the disk had
    /// no room in time to write the later entries again. [`OrderError::DamagedFilesRemain`] names
    /// the files that are not safe to delete. After any error, the disk may still have the entries.
    #[doc(alias = "purge_log")]
    pub async fn forget(&self, timeout: Duration) -> Result<(), OrderError> {
        let HandleShared { requests, admin_requests, .. } = &*self.shared;
        let deadline = deadline_in(timeout);
        if let Some(layer) = requests.link.layer.get() {
            // Twice, because the node keeps two snapshots, and each needs an index of its own.
            for _ in 0..2 {
                self.apply_here(layer.drop_responses.clone(), deadline).await?;
                admin_requests.snapshot(deadline).await?;
            }
        }
        admin_requests.purge_log(deadline).await
    }

    /// Replicates a command, and waits until this node has applied it.
    async fn apply_here(&self, command: Bytes, deadline: Instant) -> Result<(), OrderError> {
        let requests = &self.shared.requests;
        let applied = requests.propose(command, deadline).await;
        let index = applied.map_err(|why| OrderError::Other(why.to_string()))?.position.index;
        let read = requests.read_at_least(index, deadline).await;
        read.map_err(|why| OrderError::Other(why.to_string()))
    }

    /// The address book: the address and the [metadata](NodeConfig::metadata) of every node that this
    /// one knows: all members, and perhaps some former ones.
    #[must_use]
    pub fn addresses(&self) -> BTreeMap<NodeId, (String, String)> {
        let all = self.shared.identity.book.all_contacts().into_iter();
        all.map(|(id, entry)| (id, (entry.address, entry.metadata))).collect()
    }

    /// The state of the node's [TLS files](crate::TlsFiles), if it has any.
    #[must_use]
    pub fn certificates(&self) -> Option<CertificateStatus> {
        self.shared.identity.security.status()
    }

    /// The address on which the node listens for the other nodes. Useful if [`NodeConfig::listen`]
    /// left the choice of the port to the system.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.shared.local_addr
    }

    /// Stops the node: it refuses new requests, lets those in flight finish for
    /// [`NodeConfig::shutdown_grace`], answers the rest, closes the log and releases the port. A
    /// typed state machine also takes a snapshot, however long that takes.
    /// Returns when that is done; calling it again is harmless.
    pub async fn shutdown(&self) {
        self.shared.draining.cancel();
        self.shared.stopped.cancelled().await;
    }

    /// [Stops](Self::shutdown) the node and gives the state machine back, which otherwise lives,
    /// and keeps its files open, as long as any handle does. Waits for all [`ReadGuard`]s. Later
    /// reads fail with [`ReadError::ShuttingDown`].
    ///
    /// `None` if another call takes it, if it has failed or panicked within a batch, or if it hangs
    /// and the node has stopped without it. Start another node with it only if
    /// [`StateMachine::saved`] tells what it has applied: the node applies all later entries.
    pub async fn take_state(&self) -> Option<S> {
        self.shutdown().await;
        if self.shared.applied.has_changed().is_ok() {
            return None; // The apply thread has not ended.
        }
        let lock = Arc::clone(&self.machine);
        let take = move || {
            let is_intact = lock.blocking_guard().is_intact;
            lock.take_state().filter(|_| is_intact)
        };
        let taken = raft_env::task::spawn_blocking(take).await;
        taken.unwrap_or_else(|error| resume_unwind(error.try_into_panic().ok()?))
    }
}

/// Limits the wait of a read.
async fn until<T>(deadline: Instant, wait: impl Future<Output = T>) -> Result<T, ReadError> {
    if tokio::runtime::Handle::try_current().is_err() {
        return Ok(wait.await); // Other executors have no timer for this.
    }
    timeout_at(deadline, wait).await.map_err(|_| ReadError::Timeout)
}

pub(super) fn time_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

/// The deadline after `timeout`, which is capped at a year so that the sum cannot overflow.
pub(crate) fn deadline_in(timeout: Duration) -> Instant {
    deadline_after(Instant::now(), timeout)
}
