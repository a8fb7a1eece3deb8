//! The subscriber's side of events. **It gets each event of the log once and in order, or the reason
//! why it gets no more.**

use std::fmt;

use futures_util::Stream;
use raft_core::LogIndex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::events::{Dropped, Emits, Emitted};
use super::local::NodeLocal;
use super::machine::Typed;
use crate::api::handle::{Consistency, RaftHandle, deadline_in};
use crate::error::ReadError;
use crate::requests::PAUSE_MIN;

/// A node that has applied nothing for one request timeout checks that it still follows the cluster,
/// and gives up after so many.
const TIMEOUTS_UNTIL_END: u32 = 3;

/// Why a [`Subscription`] gets no more events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubscriptionEnd {
    /// The node may lack some of the events: the subscriber is too far behind, or the node has
    /// loaded a snapshot since.
    #[error("events may be missing; read the state again, and subscribe from there")]
    Missed,
    /// The log has not reached the index after which the subscription begins.
    #[error("the index is not from this group; read the state again, and subscribe from there")]
    AheadOfLog,
    /// For three request timeouts, the node has had no leader, or could not follow it.
    #[error("this node has lost touch with the leader; go on at another one")]
    NoLeader,
    /// The node was removed from the cluster.
    #[error("this node is no longer a member of the cluster; go on at another one")]
    NotAMember,
    /// The node is stopping, or has stopped.
    #[error("the node is shutting down; go on at another one")]
    ShuttingDown,
}

/// The events of a [typed state machine](Emits).
impl<A: Emits> RaftHandle<Typed<A>> {
    /// Subscribes to the events of the entries after this index. Works at any node, with the index
    /// of a read, or the [position](Subscription::position) of an earlier subscription.
    #[doc(alias("watch", "listen"))]
    #[must_use]
    pub fn subscribe(&self, after: LogIndex) -> Subscription<A> {
        let (applied, heard_at) = (self.watch_applied(), Instant::now());
        let (node, seen, confirmation) = (self.clone(), LogIndex(0), JoinSet::new());
        Subscription { node, position: after, applied, seen, heard_at, confirmation, end: None }
    }

    /// Runs a [query](Self::query), and subscribes to the events that follow the state which it saw.
    ///
    /// # Errors
    /// The same as for [`read`](Self::read).
    pub async fn query_and_subscribe<T>(
        &self,
        consistency: Consistency,
        view: impl FnOnce(&A) -> T,
    ) -> Result<(T, Subscription<A>), ReadError> {
        let state = self.read(consistency).await?;
        Ok((view(&state), self.subscribe(state.applied().index)))
    }
}

/// A subscriber's place in the events of one node. It has no buffer of its own.
pub struct Subscription<A: Emits> {
    node: RaftHandle<Typed<A>>,
    position: LogIndex,
    applied: watch::Receiver<LogIndex>,
    /// The applied index at the last look.
    seen: LogIndex,
    /// When the node was last known to follow the cluster.
    heard_at: Instant,
    /// At most one task, so that it goes on while `recv` is dropped or wakes for other reasons.
    confirmation: JoinSet<Result<(), SubscriptionEnd>>,
    end: Option<SubscriptionEnd>,
}

impl<A: Emits> Subscription<A> {
    /// Waits for the next entry that has events. Dropping the future loses none.
    ///
    /// # Errors
    /// The reason why no more will come. Later calls repeat it.
    pub async fn recv(&mut self) -> Result<Emitted<A::Event>, SubscriptionEnd> {
        if let Some(end) = self.end {
            return Err(end);
        }
        self.wait_for_events().await.inspect_err(|end| self.end = Some(*end))
    }

    /// The index up to which it has returned all events.
    #[must_use]
    pub const fn position(&self) -> LogIndex {
        self.position
    }

    /// The results of [`recv`](Self::recv) as a stream, whose last item is the error.
    pub fn into_stream(self) -> impl Stream<Item = Result<Emitted<A::Event>, SubscriptionEnd>> {
        futures_util::stream::unfold(Some(self), |subscription| async move {
            let mut subscription = subscription?;
            let next = subscription.recv().await;
            let rest = next.is_ok().then_some(subscription);
            Some((next, rest))
        })
    }

    async fn wait_for_events(&mut self) -> Result<Emitted<A::Event>, SubscriptionEnd> {
        loop {
            // A subscriber that is behind must not keep its thread.
            tokio::task::coop::consume_budget().await;
            let next = self.take_next()?;
            self.note_progress();
            if let Some(emitted) = next {
                return Ok(emitted);
            }
            let shared = self.node.shared();
            let quiet_left = shared.request_timeout.saturating_sub(self.heard_at.elapsed());
            if quiet_left.is_zero() && self.confirmation.is_empty() {
                if is_idle_and_well(&self.node, self.position) {
                    self.heard_at = Instant::now();
                    continue;
                }
                self.confirmation.spawn(confirm(self.node.clone(), self.position, self.heard_at));
            }
            let mut leadership = shared.requests.leadership.clone();
            let is_removed = async { leadership.wait_for(|it| it.is_gone).await.is_ok() };
            let is_confirming = !self.confirmation.is_empty();
            tokio::select! {
                biased;
                Some(confirmed) = self.confirmation.join_next() => {
                    confirmed.map_err(|_| SubscriptionEnd::ShuttingDown)??;
                    self.heard_at = Instant::now();
                }
                changed = self.applied.changed() => changed.map_err(|_| SubscriptionEnd::ShuttingDown)?,
                () = shared.draining.cancelled() => return Err(SubscriptionEnd::ShuttingDown),
                true = is_removed => return Err(SubscriptionEnd::NotAMember),
                () = sleep_until(deadline_in(quiet_left)), if !is_confirming => {}
            }
        }
    }

    fn note_progress(&mut self) {
        let applied = applied_index(&self.node);
        // Entries before the position do not show that the log will ever reach it.
        if std::mem::replace(&mut self.seen, applied) < applied && applied >= self.position {
            self.heard_at = Instant::now();
            if !self.confirmation.is_empty() {
                self.confirmation = JoinSet::new();
            }
        }
    }

    fn take_next(&mut self) -> Result<Option<Emitted<A::Event>>, SubscriptionEnd> {
        let shared = self.node.shared();
        loop {
            // In this order: the journal has the events of all that is applied, and a restore is
            // known before any later event.
            let applied = *self.applied.borrow_and_update();
            let next = NodeLocal::of(shared).journal.first_after(self.position);
            if self.position < shared.requests.link.restored_at() {
                return Err(SubscriptionEnd::Missed);
            }
            let Some((index, events)) = next.map_err(|Dropped| SubscriptionEnd::Missed)? else {
                self.position = self.position.max(applied);
                return Ok(None);
            };
            self.position = index;
            let events = events.of_type();
            if !events.is_empty() {
                return Ok(Some(Emitted { index, events }));
            }
        }
    }
}

/// Checks that a node is not cut off, and that the log has the position.
async fn confirm<A: Emits>(
    node: RaftHandle<Typed<A>>,
    position: LogIndex,
    heard_at: Instant,
) -> Result<(), SubscriptionEnd> {
    let timeout = node.shared().request_timeout;
    // A subscriber that has not asked for long still grants one whole attempt.
    let left = timeout.saturating_mul(TIMEOUTS_UNTIL_END).saturating_sub(heard_at.elapsed());
    let until = deadline_in(left.max(timeout));
    loop {
        let left = until.saturating_duration_since(Instant::now());
        match node.read_within(Consistency::Linearizable, left).await.map(|it| it.applied().index) {
            Ok(applied) if applied < position => return Err(SubscriptionEnd::AheadOfLog),
            Ok(_) => return Ok(()),
            Err(ReadError::Busy) if !left.is_zero() => {}
            Err(ReadError::NotAMember) => return Err(SubscriptionEnd::NotAMember),
            Err(ReadError::ShuttingDown | ReadError::LogMissing) => {
                return Err(SubscriptionEnd::ShuttingDown);
            }
            Err(ReadError::Busy | ReadError::NoLeader | ReadError::Timeout) => {
                return Err(SubscriptionEnd::NoLeader);
            }
        }
        sleep(PAUSE_MIN).await;
    }
}

/// A read would wake an idle group of a host. That host watches the leader's host anyway, and a voter
/// then forgets its leader. A learner has no election timer, and never does.
fn is_idle_and_well<A: Emits>(node: &RaftHandle<Typed<A>>, position: LogIndex) -> bool {
    let shared = node.shared();
    let applied = applied_index(node);
    let status = shared.status.borrow();
    shared.requests.may_quiesce
        && status.raft.leader.is_some()
        && status.raft.membership.is_voter(status.raft.id)
        && (status.unfit, status.stall) == (None, None)
        && applied >= status.raft.last.index.max(position)
}

/// The published index is 0 until the first entry after a start.
fn applied_index<A: Emits>(node: &RaftHandle<Typed<A>>) -> LogIndex {
    let shared = node.shared();
    shared.requests.link.restored_at().max(*shared.applied.borrow())
}

impl<A: Emits> fmt::Debug for Subscription<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("position", &self.position).finish_non_exhaustive()
    }
}
