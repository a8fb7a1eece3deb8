//! Admin requests: membership changes, leadership transfers and snapshots. Requests wait in a short
//! queue for the driver, which passes them to the node and returns the results. Membership changes
//! and transfers go through the leader's queue; `requests/admin_routing.rs` forwards them from other nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{
    ChangeOutcome, Event, Fate, LogIndex, LogPosition, Membership, NodeId, PeerStatus,
    ReplicationState, SnapshotId, Status, TransferRefusal,
};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::common::queue::QueueError;
use crate::config::is_valid_contact;
use crate::error::ReadError;
use crate::inbox::Inbox;
use crate::inbox::committed::{CommittedEntries, EntriesError};

mod confirmation;
mod error;

pub(crate) use confirmation::PendingConfirmations;
use confirmation::needs_confirmation;
pub use error::{Lag, OrderError};

/// The maximum number of requests in the queue, including those that a node retries until they are
/// possible. Operators do not need more at a time.
pub(crate) const ADMIN_REQUESTS_MAX: usize = 64;

/// Further readers of the log wait outside the queue, which leaves room for operators.
const LOG_READS_MAX: usize = 4;

/// How long to wait before a request that is not possible yet is retried.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// No retry begins with less time left: it might time out, and then the caller would learn neither
/// the reason of the refusals nor that nothing was done.
const RETRY_TIME_MIN: Duration = Duration::from_millis(100);

/// How long a leadership transfer waits for a voter that can take over.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause before a purge of the log that failed is retried.
const FORGET_PAUSE: Duration = Duration::from_secs(10);

/// How many entries a learner may lack when it becomes a voter.
const LAG_MAX: u64 = 1000;

/// A request that only the leader can carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LeaderRequest {
    Change(MembershipEdit),
    /// The new leader, or `None` for the voter that has most of the log.
    Transfer(Option<NodeId>),
}

impl LeaderRequest {
    /// The condition of a removal.
    pub(crate) fn expected_membership_index(&self) -> Option<LogIndex> {
        if let Self::Change(MembershipEdit::Remove(_, index)) = self { *index } else { None }
    }

    pub(crate) fn with_expected_membership_index(self, index: Option<LogIndex>) -> Self {
        match self {
            Self::Change(MembershipEdit::Remove(id, _)) => {
                Self::Change(MembershipEdit::Remove(id, index))
            }
            other => other,
        }
    }
}

/// For log lines: omits the address and the metadata, which come from other nodes.
impl fmt::Display for LeaderRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Change(MembershipEdit::AddLearner { id, .. }) => write!(f, "add {id}"),
            Self::Change(MembershipEdit::Promote(id)) => write!(f, "promote {id}"),
            Self::Change(MembershipEdit::Remove(id, _)) => write!(f, "remove {id}"),
            Self::Change(MembershipEdit::SetVoters(ids, _)) => {
                f.write_str("let only these vote:")?;
                ids.iter().try_for_each(|id| write!(f, " {id}"))
            }
            Self::Transfer(Some(to)) => write!(f, "transfer leadership to {to}"),
            Self::Transfer(None) => write!(f, "transfer leadership"),
        }
    }
}

/// The result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdminOutcome {
    /// The membership change is committed.
    MembersChanged,
    /// This node leads now.
    NewLeader(NodeId),
}

/// One change of the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MembershipEdit {
    /// Adds a node as a learner. Its address and metadata are used until the node sends its own.
    AddLearner { id: NodeId, address: String, metadata: String },
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Removes a member; with an index, only if the members have not changed after it.
    Remove(NodeId, Option<LogIndex>),
    /// Makes exactly these members the voters, and removes the other voters; with an index, only if
    /// the members have not changed after it. Only peers of release 0.3.0 send none.
    SetVoters(Vec<NodeId>, Option<LogIndex>),
}

impl MembershipEdit {
    /// The index after which the members must not have changed.
    pub(crate) const fn as_of(&self) -> Option<LogIndex> {
        match self {
            Self::Remove(_, index) | Self::SetVoters(_, index) => *index,
            Self::AddLearner { .. } | Self::Promote(_) => None,
        }
    }

    /// The learners that the change makes voters.
    pub(crate) fn promoted_learners<'a>(
        &'a self,
        now: &'a Membership,
    ) -> impl Iterator<Item = NodeId> + 'a {
        let wanted = match self {
            Self::Promote(id) => std::slice::from_ref(id),
            Self::SetVoters(ids, _) => ids,
            Self::AddLearner { .. } | Self::Remove(..) => &[],
        };
        wanted.iter().copied().filter(|id| now.target().learners().contains(id))
    }
}

/// How the members have come to be as requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeEnd {
    Committed,
    /// They were so already, in this leader's view.
    Needless,
}

/// A request in the driver's queue.
#[derive(Debug)]
pub(crate) enum AdminRequest {
    Change(MembershipEdit, AdminResponder<ChangeEnd>),
    /// Answered when a majority has confirmed that this node leads.
    ConfirmLeadership(AdminResponder<()>),
    /// The new leader, or `None` for the best voter. Answered when another node leads.
    Transfer(Option<NodeId>, AdminResponder<NodeId>),
    Snapshot(AdminResponder<SnapshotId>),
    /// A snapshot that is taken although the replay differs.
    #[cfg_attr(
        not(feature = "typed"),
        expect(dead_code, reason = "only that feature checks replays")
    )]
    AcceptReplay(AdminResponder<SnapshotId>),
    /// Answered with whether the log was written again: not if there is no room on the disk.
    PurgeLog(AdminResponder<bool>),
    /// Reads the committed entries after this index, up to so many bytes.
    ReadLog(LogIndex, u64, AdminResponder<Result<CommittedEntries, EntriesError>>),
}

/// The sender of a request's answer.
pub(crate) type AdminResponder<T> = oneshot::Sender<Result<T, OrderError>>;

/// The members after a change, or `None` if nothing would change.
pub(crate) fn target_membership(
    now: &Membership,
    edit: &MembershipEdit,
) -> Result<Option<Membership>, OrderError> {
    // A joint configuration counts as its target; the node refuses changes until the joint phase is
    // over.
    let now = now.target();
    let (mut voters, mut learners) = (now.voters().to_vec(), now.learners().to_vec());
    match *edit {
        MembershipEdit::AddLearner { id, .. } if now.contains(id) => return Ok(None),
        MembershipEdit::AddLearner { id, .. } => learners.push(id),
        MembershipEdit::SetVoters(ref wanted, _) => {
            if let Some(stranger) = wanted.iter().find(|id| !now.contains(**id)) {
                return Err(OrderError::NotAMember(*stranger));
            }
            let Some(_) = wanted.first() else { return Err(OrderError::LastVoter(voters[0])) };
            if voters.iter().all(|id| wanted.contains(id))
                && wanted.iter().all(|id| now.is_voter(*id))
            {
                return Ok(None);
            }
            learners.retain(|learner| !wanted.contains(learner));
            voters.clone_from(wanted);
            voters.sort_unstable();
            voters.dedup();
        }
        MembershipEdit::Promote(id) if !now.contains(id) => return Err(OrderError::NotAMember(id)),
        MembershipEdit::Promote(id) if now.is_voter(id) => return Ok(None),
        MembershipEdit::Promote(id) => {
            learners.retain(|&learner| learner != id);
            voters.push(id);
        }
        MembershipEdit::Remove(id, _) if !now.contains(id) => return Ok(None),
        MembershipEdit::Remove(id, _) => {
            learners.retain(|&learner| learner != id);
            voters.retain(|&voter| voter != id);
            if voters.is_empty() {
                return Err(OrderError::LastVoter(id));
            }
        }
    }
    let target = Membership::from_parts(voters, [], learners);
    // A change of a valid membership gives a valid one.
    Ok(target.ok())
}

/// Checks the address and the metadata that an operator gives for a new member.
pub(crate) fn check_contact(address: &str, metadata: &str) -> Result<(), OrderError> {
    if is_valid_contact(address, metadata) {
        return Ok(());
    }
    Err(OrderError::BadAddress(address.chars().take(100).collect()))
}

/// Whether this learner has enough of the leader's log to become a voter.
pub(crate) fn check_caught_up(leader: &Status, id: NodeId) -> Result<(), OrderError> {
    let lag = match leader.peers.iter().find(|peer| peer.id == id) {
        Some(PeerStatus {
            recently_active: true,
            replication_state: ReplicationState::Snapshot { held },
            ..
        }) => Lag::Snapshot { held: *held },
        Some(PeerStatus { recently_active: true, loading: Some(applied), .. }) => {
            Lag::Loading { applied: *applied, commit: leader.commit }
        }
        Some(PeerStatus {
            recently_active: true, match_index, replication_state: speed, ..
        }) => {
            let missing = leader.last.index.0.saturating_sub(match_index.0);
            let knows_members = *match_index >= leader.membership_index;
            if missing <= LAG_MAX && *speed == ReplicationState::Replicate && knows_members {
                return Ok(());
            }
            Lag::Entries(missing)
        }
        Some(_) | None => Lag::Silent,
    };
    Err(OrderError::NotCaughtUp { id, lag })
}

/// Membership changes in progress. If this node stops, their callers get the answer that the
/// outcome is unknown.
#[derive(Debug, Default)]
pub(crate) struct PendingChanges {
    waiting: BTreeMap<LogPosition, AdminResponder<ChangeEnd>>,
}

impl PendingChanges {
    /// Registers a change that the node has started.
    pub(crate) fn register(&mut self, change: LogPosition, answer: AdminResponder<ChangeEnd>) {
        self.waiting.insert(change, answer);
    }

    /// Answers the caller of a change that has ended.
    pub(crate) fn on_outcome(&mut self, outcome: ChangeOutcome) {
        let ChangeOutcome { change, fate } = outcome;
        if let Some(answer) = self.waiting.remove(&change) {
            let end = match fate {
                Fate::Committed => Ok(ChangeEnd::Committed),
                Fate::Superseded => Err(OrderError::Superseded),
                Fate::Unknown => Err(OrderError::Unknown),
            };
            let _ = answer.send(end); // The caller may have given up.
        }
    }
}

impl Drop for PendingChanges {
    fn drop(&mut self) {
        for (_, answer) in std::mem::take(&mut self.waiting) {
            let _ = answer.send(Err(OrderError::Unknown)); // The caller may have given up.
        }
    }
}

/// Leadership transfers in progress. If this node stops, their callers get the answer that the
/// outcome is unknown.
#[derive(Debug, Default)]
pub(crate) struct PendingTransfer {
    waiting: Vec<AdminResponder<NodeId>>,
    /// The node that should take over.
    target: Option<NodeId>,
}

impl PendingTransfer {
    /// Registers a transfer that the node has started.
    pub(crate) fn register(&mut self, answer: AdminResponder<NodeId>) {
        self.waiting.retain(|waiting| !waiting.is_closed());
        self.waiting.push(answer);
    }

    /// Answers the callers when an event shows how the transfer ended.
    pub(crate) fn on_event(&mut self, own: NodeId, event: &Event) {
        let end = match (event, self.target) {
            (Event::TransferStarted { to }, _) => {
                self.target = Some(*to);
                return;
            }
            (Event::Role { leader: Some(leader), .. }, Some(_)) if *leader != own => Ok(*leader),
            // The target did not campaign, or it lost and this node was elected again.
            (Event::TransferFailed { .. } | Event::Role { leader: Some(_), .. }, Some(to)) => {
                Err(OrderError::DidNotTakeOver(to))
            }
            _ => return,
        };
        self.target = None;
        for answer in self.waiting.drain(..) {
            let _ = answer.send(end.clone()); // The caller may have given up.
        }
    }
}

impl Drop for PendingTransfer {
    fn drop(&mut self) {
        for answer in self.waiting.drain(..) {
            let _ = answer.send(Err(OrderError::Unknown)); // The caller may have given up.
        }
    }
}

/// The sender for admin requests.
#[derive(Clone, Debug)]
pub(crate) struct AdminSender {
    inbox: Arc<Inbox>,
    room: Arc<Semaphore>,
    log_reads: Arc<Semaphore>,
}

impl AdminSender {
    /// Creates the sender for this inbox.
    pub(crate) fn new(inbox: Arc<Inbox>) -> Self {
        let [room, log_reads] =
            [ADMIN_REQUESTS_MAX, LOG_READS_MAX].map(Semaphore::new).map(Arc::new);
        Self { inbox, room, log_reads }
    }

    pub(crate) async fn read_log(
        &self,
        after: LogIndex,
        bytes_max: u64,
        deadline: Instant,
    ) -> Result<CommittedEntries, EntriesError> {
        let _permit =
            timeout_at(deadline, self.log_reads.acquire()).await.map_err(|_| ReadError::Timeout)?;
        let read = self.submit(|answer| AdminRequest::ReadLog(after, bytes_max, answer), deadline);
        read.await.map_err(|error| match error {
            OrderError::Busy => ReadError::Busy,
            OrderError::Timeout => ReadError::Timeout,
            _ => ReadError::ShuttingDown,
        })?
    }

    /// Carries out a request on this node, which should be the leader.
    pub(crate) async fn execute(
        &self,
        wanted: &LeaderRequest,
        deadline: Instant,
    ) -> Result<AdminOutcome, OrderError> {
        let _room = self.room.try_acquire().map_err(|_| OrderError::Busy)?;
        if let LeaderRequest::Change(MembershipEdit::AddLearner { address, metadata, .. }) = wanted
        {
            check_contact(address, metadata)?;
        }
        match wanted {
            LeaderRequest::Change(edit) => {
                let mut end = self.change_members(edit, deadline).await;
                if needs_confirmation(&end) {
                    self.confirm_leadership(deadline).await?;
                    end = self.change_members(edit, deadline).await;
                }
                end.map(|_| AdminOutcome::MembersChanged)
            }
            LeaderRequest::Transfer(to) => {
                self.confirm_leadership(deadline).await?;
                self.transfer(*to, deadline).await.map(AdminOutcome::NewLeader)
            }
        }
    }

    /// Changes the members as soon as the node accepts the change.
    async fn change_members(
        &self,
        edit: &MembershipEdit,
        deadline: Instant,
    ) -> Result<ChangeEnd, OrderError> {
        loop {
            let end =
                self.submit(|answer| AdminRequest::Change(edit.clone(), answer), deadline).await;
            if !(end.as_ref().is_err_and(OrderError::is_transient)
                && pause_for_retry(deadline).await)
            {
                return end;
            }
        }
    }

    /// Transfers leadership, and waits until another node leads.
    async fn transfer(&self, to: Option<NodeId>, deadline: Instant) -> Result<NodeId, OrderError> {
        // A newly elected leader has not heard from all voters yet.
        let waits_until = deadline.min(Instant::now() + TRANSFER_TIMEOUT);
        loop {
            let end = self.submit(|answer| AdminRequest::Transfer(to, answer), deadline).await;
            let until = match end {
                Err(OrderError::Transfer(TransferRefusal::AlreadyLeads)) => {
                    return to.map_or(end, Ok);
                }
                Err(OrderError::Transfer(TransferRefusal::NotAlive)) => waits_until,
                // This leader continues to lead meanwhile.
                Err(OrderError::NotCaughtUp { .. }) => deadline,
                _ => return end,
            };
            if !pause_for_retry(until).await {
                return end;
            }
        }
    }

    /// Takes a snapshot.
    pub(crate) async fn snapshot(&self, deadline: Instant) -> Result<SnapshotId, OrderError> {
        self.submit(AdminRequest::Snapshot, deadline).await
    }

    /// Takes a snapshot although the replay differs. The driver ends the alarm with it.
    #[cfg(feature = "typed")]
    pub(crate) async fn accept_replay(&self, deadline: Instant) -> Result<SnapshotId, OrderError> {
        self.submit(AdminRequest::AcceptReplay, deadline).await
    }

    /// Deletes the entries that both snapshots replace, as soon as there is room for the others.
    pub(crate) async fn purge_log(&self, deadline: Instant) -> Result<(), OrderError> {
        while !self.submit(AdminRequest::PurgeLog, deadline).await? {
            if Instant::now() + FORGET_PAUSE >= deadline {
                return Err(OrderError::Timeout);
            }
            tokio::time::sleep(FORGET_PAUSE).await;
        }
        Ok(())
    }

    async fn submit<T>(
        &self,
        order: impl FnOnce(AdminResponder<T>) -> AdminRequest,
        deadline: Instant,
    ) -> Result<T, OrderError> {
        let (answer, answered) = oneshot::channel();
        self.inbox.try_push_admin_request(order(answer)).map_err(|error| match error {
            QueueError::Full(_) => OrderError::Busy,
            QueueError::Closed(_) => OrderError::ShuttingDown,
        })?;
        match timeout_at(deadline, answered).await {
            Ok(Ok(end)) => end,
            // The request was not started: the driver answers started ones even when it ends.
            Ok(Err(_dropped)) => Err(OrderError::ShuttingDown),
            Err(_elapsed) => Err(OrderError::Timeout),
        }
    }
}

/// Pauses before a retry, and returns whether there is time for one.
pub(crate) async fn pause_for_retry(deadline: Instant) -> bool {
    if Instant::now() + RETRY_PAUSE + RETRY_TIME_MIN >= deadline {
        return false;
    }
    tokio::time::sleep(RETRY_PAUSE).await;
    // On a busy machine the pause may have been much longer.
    Instant::now() + RETRY_TIME_MIN < deadline
}

#[cfg(test)]
mod tests;
