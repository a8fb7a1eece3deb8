//! Requests on the caller's side. This file has the reads, and the search for the leader that all
//! kinds of request share. Proposals and admin requests are in the submodules.
//!
//! This code runs in the caller's task. The *driver* is the task that runs the Raft node. A request
//! reaches the driver through the inbox, and the driver publishes its state in `watch` channels.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raft_core::{Consistency, GroupId, LogIndex, NodeId};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::common::cluster_time::ClusterTime;
use crate::common::missing_log::MissingLog;
use crate::common::queue::QueueError;
use crate::common::state_link::StateLink;
use crate::error::{NotApplied, ProposeError, ReadError};
use crate::inbox::pending::{CommandLimits, ReadFailure};
use crate::inbox::{Inbox, Notice, Read};
use crate::links::forward::Forwarders;
use crate::links::peer::Links;
use crate::status::{Leadership, NodeStatus};
use crate::telemetry::meters::RequestMeters;

mod admin_routing;
mod deposed;
mod proposals;
mod shedding;

pub(crate) use admin_routing::send_to_leader;
#[cfg(feature = "typed")]
pub(crate) use proposals::Submission;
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
    /// Whether the group may stop its heartbeats and election timers while it is idle.
    pub(crate) may_quiesce: bool,
    /// Carries proposals to a leader on another node.
    pub(crate) forwarders: Arc<Forwarders>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// The connections to the peers.
    pub(crate) links: Arc<Links>,
    pub(crate) status: watch::Receiver<NodeStatus>,
    pub(crate) applied: watch::Receiver<LogIndex>,
    /// The cluster's clock. It is fed by the peers' messages, and so knows who has sent one lately.
    pub(crate) time: Arc<ClusterTime>,
    /// The limits that a command must meet to enter the log.
    pub(crate) accepts: CommandLimits,
    /// What this node shares with its state machine. Unlike `links`, it is no network link.
    pub(crate) link: Arc<StateLink>,
    /// Cancelled when the node refuses new requests.
    pub(crate) draining: CancellationToken,
    /// Set when the driver has ended because the files of its log are missing.
    pub(crate) missing_log: OnceLock<MissingLog>,
    /// Set when the state machine's state is known not to come from the cluster's log.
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

/// The driver's answer to a read. `Ok` means that the state machine may be read.
type ReadAnswer = Result<(), ReadFailure>;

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
        // A stopping node waits for the requests in flight. The count rises before the check, so
        // that a request either fails here or is waited for.
        self.in_flight.fetch_add(1, Ordering::AcqRel);
        let in_flight = InFlightGuard(&self.in_flight);
        self.refuse_if_stopping()?;
        Ok(in_flight)
    }

    fn refuse_if_stopping(&self) -> Result<(), LeaderUnavailable> {
        if self.draining.is_cancelled() || self.missing_log.get().is_some() {
            return Err(LeaderUnavailable::ShuttingDown);
        }
        Ok(())
    }

    /// Replaces `ShuttingDown` by the more exact `LogMissing`, if the driver has ended because the
    /// files of its log are missing.
    pub(crate) fn refine_read_error(&self, error: ReadError) -> ReadError {
        match error {
            ReadError::ShuttingDown if self.missing_log.get().is_some() => ReadError::LogMissing,
            error => error,
        }
    }

    /// Tells the driver that a request has not reached the leader, so that it starts its election
    /// timer. A follower of an idle group has no such timer, and only watches whether the leader's
    /// process is up. That process may be up although it has ceased to lead this group.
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
            let answer = self.submit_read(consistency, deadline).await?;
            match answer {
                Ok(()) => {
                    self.meters.record_read(begin.elapsed());
                    return Ok(());
                }
                Err(ReadFailure::Busy) => return Err(ReadError::Busy),
                Err(ReadFailure::NoLeader) => {} // Retried below.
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
        // This read does not need the leader, so `Busy` is the only possible failure.
        answer.map_err(|_| ReadError::Busy)
    }

    /// Hands one read to the driver, and returns its answer. Fails if no answer will come, and then
    /// the read is not retried.
    async fn submit_read(
        &self,
        consistency: Consistency,
        deadline: Instant,
    ) -> Result<ReadAnswer, ReadError> {
        let (waiter, answer) = oneshot::channel();
        self.inbox.try_push_read(Read { consistency, waiter }).map_err(|error| match error {
            QueueError::Full(_) => ReadError::Busy,
            QueueError::Closed(_) => ReadError::ShuttingDown,
        })?;
        let mut leadership = self.leadership.clone();
        tokio::select! {
            biased;
            // This node was removed, so it gets no more entries, and no answer from the leader.
            Ok(_) = leadership.wait_for(|known| known.is_gone) => Err(ReadError::NotAMember),
            answer = timeout_at(deadline, answer) => match answer {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(_dropped)) => Err(ReadError::ShuttingDown),
                Err(_elapsed) => Err(ReadError::Timeout),
            },
        }
    }

    /// Fails if this node was removed from the cluster. Such a node still knows its last leader,
    /// but does not hear from it.
    ///
    /// A removal has two stages:
    /// - `is_left_out`: the node's log or its peers exclude it. It still serves requests while it
    ///   hears the leader.
    /// - `is_gone`: its log excludes it, and no leader has sent it entries for a while.
    fn refuse_if_removed(&self) -> Result<(), LeaderUnavailable> {
        let Leadership { leader, is_left_out, is_gone } = *self.leadership.borrow();
        let hears_leader = match leader {
            Some(leader) => leader == self.id || self.time.has_recent_message(leader),
            None => false,
        };
        if is_gone || (is_left_out && !hears_leader) {
            return Err(LeaderUnavailable::NotAMember);
        }
        Ok(())
    }

    /// Returns the known leader, or waits for one until `deadline`.
    pub(crate) async fn wait_for_leader(
        &self,
        deadline: Instant,
    ) -> Result<NodeId, LeaderUnavailable> {
        self.refuse_if_removed()?;
        let known = self.leadership.borrow().leader;
        match known {
            Some(leader) => Ok(leader),
            // Boxed, so that the future of every request stays small.
            None => Box::pin(self.wait_for_election(deadline)).await,
        }
    }

    async fn wait_for_election(&self, deadline: Instant) -> Result<NodeId, LeaderUnavailable> {
        // The load shedder must not take the timeouts of an outage for overload.
        self.shedder.on_leader_lost();
        let mut leadership = self.leadership.clone();
        let is_settled = |known: &Leadership| known.leader.is_some() || known.is_left_out;
        tokio::select! {
            known = leadership.wait_for(is_settled) => {
                // The sender is dropped only when the node has ended.
                let known = known.map_err(|_| LeaderUnavailable::ShuttingDown)?;
                // Without a leader, the wait has ended because this node is left out.
                known.leader.ok_or(LeaderUnavailable::NotAMember)
            }
            () = self.draining.cancelled() => Err(LeaderUnavailable::ShuttingDown),
            () = tokio::time::sleep_until(deadline) => Err(LeaderUnavailable::NoLeader),
        }
    }

    /// Waits before the next attempt of a request that has not reached the leader, and doubles
    /// `pause`. The wait ends early if the leader changes. Fails with `NoLeader` at `deadline`.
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
