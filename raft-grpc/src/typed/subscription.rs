//! The subscriber's side of events. **It gets each event of the log once and in order, or the reason
//! why it gets no more.**

use std::fmt;
use std::sync::Arc;

use futures_util::Stream;
use raft_core::LogIndex;
use tokio::task::JoinSet;

use super::events::{Emits, Emitted, SubscriptionEnd};
use super::journal::{Cursor, Dropped, Events};
use super::liveness::{has_progressed, wait_for_end};
use super::local::NodeLocal;
use super::machine::Typed;
use crate::api::handle::{Consistency, RaftHandle};
use crate::error::ReadError;

/// The events of a [typed state machine](Emits).
impl<A: Emits> RaftHandle<Typed<A>> {
    /// Subscribes to the events of the entries after this index. Works at any node, with the index
    /// of a read, or the [position](Subscription::position) of an earlier subscription.
    #[doc(alias("watch", "listen"))]
    #[must_use]
    pub fn subscribe(&self, after: LogIndex) -> Subscription<A> {
        let journal = Arc::clone(&NodeLocal::of(self.shared()).journal);
        let cursor = Cursor::new(journal, String::new(), after);
        Subscription { node: self.clone(), cursor, liveness: JoinSet::new(), end: None }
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
///
/// It reads from the node's journal, whose size is
/// [`event_journal_bytes_max`](crate::NodeConfig::event_journal_bytes_max). An event counts as its
/// CBOR, its topic and about 150 bytes. One entry counts as at most a quarter of the journal, so no
/// entry is too large for a subscriber that keeps up. The journal thus exceeds its size by at most
/// four entries.
///
/// Unread events of subscriptions with a prefix are kept beyond the journal, up to its size again
/// for all prefixes together. Above that, the slowest subscribers of the prefix with the most
/// unread events get `Missed`.
///
/// While nothing is written, each subscription makes one linearizable read per request timeout,
/// except at a voter of a healthy idle group.
pub struct Subscription<A: Emits> {
    node: RaftHandle<Typed<A>>,
    cursor: Cursor,
    /// At most one task, so that it goes on while `recv` is dropped or returns events.
    liveness: JoinSet<(SubscriptionEnd, LogIndex)>,
    end: Option<SubscriptionEnd>,
}

impl<A: Emits> Subscription<A> {
    /// Limits the subscription to the events whose [topic](Emits::topic) begins with this text. Other
    /// events then cost it nothing, and cannot make it miss its own. Replaces an earlier prefix, for
    /// the entries after the last one that [`recv`](Self::recv) has returned.
    #[doc(alias("prefix", "filter"))]
    #[must_use]
    pub fn under(self, prefix: impl Into<String>) -> Self {
        Self { cursor: self.cursor.under(prefix.into()), ..self }
    }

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

    /// The index up to which it has returned all its events. It rises also with entries that have
    /// none, so it is the best index after which to subscribe again.
    #[must_use]
    pub fn position(&self) -> LogIndex {
        // Before the journal, which then has the events of all that is applied.
        let applied = *self.node.shared().applied.borrow();
        match self.peek() {
            Ok(Some((next, _))) => LogIndex(next.0 - 1),
            Ok(None) => applied.max(self.cursor.position()),
            Err(Dropped) => self.cursor.position(),
        }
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
            let next_event = self.cursor.next_event();
            if let Some(emitted) = self.take_next().map_err(|Dropped| SubscriptionEnd::Missed)? {
                return Ok(emitted);
            }
            let position = self.cursor.position();
            if self.liveness.is_empty() {
                self.liveness.spawn(wait_for_end(self.node.clone(), position));
            }
            let ended = tokio::select! {
                biased;
                () = next_event => continue,
                Some(ended) = self.liveness.join_next() => ended,
            };
            let (end, seen) = ended.map_err(|_| SubscriptionEnd::ShuttingDown)?;
            // The node may have recovered while nobody asked.
            let can_recover =
                matches!(end, SubscriptionEnd::NoLeader | SubscriptionEnd::AheadOfLog);
            if !(can_recover && has_progressed(self.node.shared(), seen, position)) {
                return Err(end);
            }
        }
    }

    fn take_next(&mut self) -> Result<Option<Emitted<A::Event>>, Dropped> {
        while let Some((index, events)) = self.peek()? {
            self.cursor.advance(index);
            let events = events.of_type();
            if !events.is_empty() {
                return Ok(Some(Emitted { index, events }));
            }
        }
        Ok(None)
    }

    fn peek(&self) -> Result<Option<(LogIndex, Arc<Events>)>, Dropped> {
        // In this order: a restore is known before any later event.
        let next = self.cursor.peek();
        if self.cursor.position() < self.node.shared().requests.link.restored_at() {
            return Err(Dropped);
        }
        next
    }
}

impl<A: Emits> fmt::Debug for Subscription<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("position", &self.position()).finish_non_exhaustive()
    }
}
