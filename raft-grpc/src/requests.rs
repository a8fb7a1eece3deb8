//! Proposals and reads on the caller's side: finds the leader within the timeout, and never resends
//! a command that may have been applied.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Consistency, GroupId, LogIndex, NodeId};
use raft_env::sim;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

use crate::common::cluster_time::ClusterTime;
use crate::common::missing_log::MissingLog;
use crate::common::queue::{ByteSize as _, QueueError};
use crate::common::state_link::StateLink;
use crate::error::{NotApplied, ProposeError, ReadError, Unknown};
use crate::inbox::pending::{
    Applied, CommandLimits, Proposal, ProposalFailure, ProposalResult, ReadFailure,
};
use crate::inbox::{Inbox, Notice, Read};
use crate::links::forward::Forwarders;
use crate::links::peer::Links;
use crate::status::{Leadership, NodeStatus};
use crate::telemetry::facts::{self, Fact};
use crate::telemetry::meters::RequestMeters;
use crate::telemetry::trail;

mod admin_routing;
mod deposed;
mod shedding;

pub(crate) use admin_routing::send_to_leader;
use shedding::ApplyProgress;
pub(crate) use shedding::LoadShedder;

/// The bounds of the exponential backoff between attempts to find a leader during an election.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The entry point for proposals and reads of this process.
#[derive(Debug)]
pub(crate) struct Requests {
    pub(crate) id: NodeId,
    pub(crate) group: GroupId,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) may_quiesce: bool,
    pub(crate) forwarders: Arc<Forwarders>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) links: Arc<Links>,
    pub(crate) status: watch::Receiver<NodeStatus>,
    pub(crate) applied: watch::Receiver<LogIndex>,
    pub(crate) time: Arc<ClusterTime>,
    pub(crate) accepts: CommandLimits,
    pub(crate) link: Arc<StateLink>,
    /// Cancelled when the node refuses new requests.
    pub(crate) draining: CancellationToken,
    /// Set when the driver has ended because the files of its log are missing.
    pub(crate) missing_log: OnceLock<MissingLog>,
    /// Set when the state is known to be of another history than the cluster's.
    pub(crate) is_contradicted: AtomicBool,
    pub(crate) in_flight: AtomicUsize,
    pub(crate) shedder: LoadShedder,
    pub(crate) meters: RequestMeters,
}

/// Why no leader can be asked.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LeaderUnavailable {
    NoLeader,
    NotAMember,
    ShuttingDown,
}

impl From<LeaderUnavailable> for ProposeError {
    fn from(why: LeaderUnavailable) -> Self {
        match why {
            LeaderUnavailable::NoLeader => NotApplied::NoLeader.into(),
            LeaderUnavailable::NotAMember => NotApplied::NotAMember.into(),
            LeaderUnavailable::ShuttingDown => NotApplied::ShuttingDown.into(),
        }
    }
}

impl From<LeaderUnavailable> for ReadError {
    fn from(why: LeaderUnavailable) -> Self {
        match why {
            LeaderUnavailable::NoLeader => Self::NoLeader,
            LeaderUnavailable::NotAMember => Self::NotAMember,
            LeaderUnavailable::ShuttingDown => Self::ShuttingDown,
        }
    }
}

/// Counts a request as in flight until it is dropped.
struct InFlightGuard<'a>(&'a AtomicUsize);

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}

impl Requests {
    /// The number of requests of this process that wait for their answers.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Acquire)
    }

    fn begin_request(&self) -> Result<InFlightGuard<'_>, LeaderUnavailable> {
        // Incremented before the check, so that a stopping node either sees the request or the
        // request fails.
        self.in_flight.fetch_add(1, Ordering::AcqRel);
        let in_flight = InFlightGuard(&self.in_flight);
        if self.draining.is_cancelled() || self.missing_log.get().is_some() {
            return Err(LeaderUnavailable::ShuttingDown);
        }
        Ok(in_flight)
    }

    /// Gives the reason if a read failed because the driver has ended without its log.
    pub(crate) fn refine_read_error(&self, error: ReadError) -> ReadError {
        match error {
            ReadError::ShuttingDown if self.missing_log.get().is_some() => ReadError::LogMissing,
            error => error,
        }
    }

    /// Sends a command to the leader and waits until it is committed and applied.
    pub(crate) fn propose(
        &self,
        command: Bytes,
        deadline: Instant,
    ) -> impl Future<Output = Result<Applied, ProposeError>> {
        self.propose_with_check(command, Self::check, deadline)
    }

    fn check(&self, command: &[u8]) -> Result<(), NotApplied> {
        self.accepts.check(command)?;
        let is_refused = self.link.layer.get().is_some_and(|layer| (layer.refuses)(command));
        if is_refused { Err(NotApplied::UnknownCommand) } else { Ok(()) }
    }

    /// [`propose`](Self::propose) with another check, for a caller that has decoded the command.
    pub(crate) async fn propose_with_check(
        &self,
        command: Bytes,
        check: fn(&Self, &[u8]) -> Result<(), NotApplied>,
        deadline: Instant,
    ) -> Result<Applied, ProposeError> {
        let begin = Instant::now();
        let trail = trail::proposal_span(self.id, command.len());
        facts::report(|| Fact::Proposed(command.clone()));
        let outcome = match check(self, &command) {
            Ok(()) => {
                self.propose_with_redirects(&command, deadline).instrument(trail.clone()).await
            }
            Err(why) => Err(why.into()),
        };
        let outcome = outcome.map_err(|error| match error {
            ProposeError::NotApplied(NotApplied::ShuttingDown)
                if self.missing_log.get().is_some() =>
            {
                NotApplied::LogMissing.into()
            }
            error => error,
        });
        if let Err(ProposeError::NotApplied(_)) = outcome {
            facts::report(|| Fact::NotApplied(command));
        }
        trail::log_answered(&trail, outcome.as_ref().map(|applied| applied.position));
        self.meters.record_proposal(begin.elapsed(), &outcome);
        if outcome.is_err() {
            // A refusal may come without any wait. A caller that retries at once would then keep
            // its thread for ever from the tasks that could end the overload.
            tokio::task::coop::consume_budget().await;
        }
        outcome
    }

    async fn propose_with_redirects(
        &self,
        command: &Bytes,
        deadline: Instant,
    ) -> Result<Applied, ProposeError> {
        let _in_flight = self.begin_request()?;
        let mut pause = PAUSE_MIN;
        let mut redirected = None;
        let begin = Instant::now();
        loop {
            let leader = match redirected {
                Some(leader) => leader,
                None => self.wait_for_leader(deadline).await?,
            };
            let hint = match self.propose_at(leader, command.clone(), begin, deadline).await {
                Ok(applied) => return Ok(applied),
                Err(ProposalFailure::Final(error)) => return Err(error),
                // The command is in no log, so another node may be asked.
                Err(ProposalFailure::NotLeader { hint }) => hint.filter(|&hint| hint != leader),
            };
            sim::probe("a proposal meets a node that does not lead");
            // Follows one hint at once, but no second one: if two nodes name each other, both lag.
            redirected = hint.filter(|_| redirected.is_none());
            if redirected.is_none() {
                self.back_off(&mut pause, deadline).await?;
            }
        }
    }

    async fn propose_at(
        &self,
        leader: NodeId,
        command: Bytes,
        begin: Instant,
        deadline: Instant,
    ) -> ProposalResult {
        trail::log_sent_to(leader);
        let (proposal, ticket) = Proposal::local(command);
        let permit =
            self.shedder.admit(leader, proposal.size_bytes(), deadline, self.apply_progress())?;
        let permit = permit.after_waiting(begin.elapsed());
        let answer = if leader == self.id {
            self.inbox.try_push_proposal(proposal).map_err(|refused| match refused {
                QueueError::Full(_) => ProposalFailure::from(NotApplied::Busy),
                QueueError::Closed(_) => NotApplied::ShuttingDown.into(),
            })?;
            ticket.wait_until(deadline).await
        } else {
            self.forwarders.forward(self.group, leader, proposal)?;
            self.await_forwarded(leader, ticket, deadline).await
        };
        permit.finish(&answer);
        if matches!(answer, Err(ProposalFailure::Final(ProposeError::Unknown(Unknown::Timeout)))) {
            self.suspect_leader();
        }
        answer
    }

    fn apply_progress(&self) -> ApplyProgress {
        let commit = self.status.borrow().raft.commit;
        ApplyProgress { commit, applied: *self.applied.borrow() }
    }

    /// Starts the election timer of an idle follower: the leader's host may be up while the leader
    /// is not.
    fn suspect_leader(&self) {
        if self.may_quiesce {
            self.inbox.notify(Notice::LeaderSuspected);
        }
    }

    /// Waits until a linearizable read of this node's state machine is allowed. `consistency`
    /// selects how the leader confirms that it still leads.
    pub(crate) async fn read_linearizable(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<(), ReadError> {
        let _in_flight = self.begin_request()?;
        let begin = Instant::now();
        let mut pause = PAUSE_MIN;
        loop {
            self.refuse_if_removed()?;
            match self.submit_read(consistency, deadline).await? {
                Ok(()) => {
                    self.meters.record_read(begin.elapsed());
                    return Ok(());
                }
                Err(ReadFailure::Busy) => return Err(ReadError::Busy),
                Err(ReadFailure::NoLeader) => {}
            }
            self.wait_for_leader(deadline).await?;
            self.back_off(&mut pause, deadline).await?;
        }
    }

    /// Waits until the state machine of this node reflects `index`.
    pub(crate) async fn read_at_least(
        &self,
        index: LogIndex,
        deadline: Instant,
    ) -> Result<(), ReadError> {
        let _in_flight = self.begin_request()?;
        self.refuse_if_removed()?; // A removed node gets no more entries.
        let answer = self.submit_read(Consistency::AtLeast(index), deadline).await?;
        answer.map_err(|_| ReadError::Busy) // This read does not need the leader.
    }

    async fn submit_read(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<Result<(), ReadFailure>, ReadError> {
        let (waiter, answer) = oneshot::channel();
        self.inbox.try_push_read(Read { consistency, waiter }).map_err(|error| match error {
            QueueError::Full(_) => ReadError::Busy,
            QueueError::Closed(_) => ReadError::ShuttingDown,
        })?;
        let mut leadership = self.leadership.clone();
        tokio::select! {
            biased;
            // A removed node gets no more entries, and no answer from the leader.
            Ok(_) = leadership.wait_for(|known| known.is_gone) => Err(ReadError::NotAMember),
            answer = timeout_at(deadline, answer) => match answer {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(_dropped)) => Err(ReadError::ShuttingDown),
                Err(_elapsed) => Err(ReadError::Timeout),
            },
        }
    }

    /// Fails if this node was removed. Such a node still knows its last leader, but no longer hears
    /// from it.
    fn refuse_if_removed(&self) -> Result<(), LeaderUnavailable> {
        let Leadership { leader, is_left_out, is_gone } = *self.leadership.borrow();
        let is_led =
            leader.is_some_and(|leader| leader == self.id || self.time.has_recent_message(leader));
        if is_gone || is_left_out && !is_led { Err(LeaderUnavailable::NotAMember) } else { Ok(()) }
    }

    /// Returns the known leader, or waits for one until `deadline`.
    pub(crate) async fn wait_for_leader(
        &self,
        deadline: Instant,
    ) -> Result<NodeId, LeaderUnavailable> {
        self.refuse_if_removed()?;
        let known = self.leadership.borrow().leader;
        if let Some(leader) = known {
            return Ok(leader);
        }
        self.shedder.on_leader_lost();
        let mut leadership = self.leadership.clone();
        let is_settled = |known: &Leadership| known.leader.is_some() || known.is_left_out;
        tokio::select! {
            known = leadership.wait_for(is_settled) => {
                // The sender is dropped only when the node has ended.
                let known = known.map_err(|_| LeaderUnavailable::ShuttingDown)?;
                known.leader.ok_or(LeaderUnavailable::NotAMember)
            }
            () = self.draining.cancelled() => Err(LeaderUnavailable::ShuttingDown),
            () = tokio::time::sleep_until(deadline) => Err(LeaderUnavailable::NoLeader),
        }
    }

    /// Backoff: pauses during an election, but ends the pause as soon as the leader changes.
    pub(crate) async fn back_off(
        &self,
        pause: &mut Duration,
        deadline: Instant,
    ) -> Result<(), LeaderUnavailable> {
        self.suspect_leader();
        let mut leadership = self.leadership.clone();
        leadership.mark_unchanged();
        let until = (Instant::now() + *pause).min(deadline);
        *pause = (*pause * 2).min(PAUSE_MAX);
        tokio::select! {
            changed = leadership.changed() => changed.map_err(|_| LeaderUnavailable::ShuttingDown)?,
            () = self.draining.cancelled() => return Err(LeaderUnavailable::ShuttingDown),
            () = tokio::time::sleep_until(until) => {}
        }
        if Instant::now() < deadline { Ok(()) } else { Err(LeaderUnavailable::NoLeader) }
    }
}
