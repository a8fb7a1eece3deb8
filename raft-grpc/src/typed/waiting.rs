//! A call that waits for a condition. **An event costs one command for each node that has waiters,
//! however many they are.**
//!
//! Each waiter has a subscription of its own, and holds the turn only to look and to call. So no
//! waiter depends on another to pass an event on: that one may be dropped, or have another condition.

use std::time::Duration;

use tokio::time::timeout_at;

use super::call::{CallError, CallOptions};
use super::events::{Emits, SubscriptionEnd};
use super::local::NodeLocal;
use super::machine::Typed;
use crate::api::handle::{Consistency, RaftHandle, deadline_in};
use crate::error::NotApplied;

/// The waiting call of a [typed state machine](Emits).
impl<A: Emits> RaftHandle<Typed<A>> {
    /// Waits until `is_ready` holds for this node's state, and then [calls](Self::call) the command.
    /// Returns `None` if `wait` ends first: then nothing was sent.
    ///
    /// The waiters of one topic at one node take turns, and each sees the effect of the previous call.
    /// A waiter looks at the state in its first turn, and again after each event
    /// [under](super::Subscription::under) `topic`. So each change that can make `is_ready` true must
    /// emit such an event. A short `wait` can end before the first turn, although the condition holds.
    ///
    /// **`apply` must check the condition again**, because a waiter at another node may be quicker.
    /// Refuse the command with a response then, and wait again. Waiters are served in no fixed order.
    ///
    /// The end of `wait` never cuts a call off. If the future is dropped instead, the command may
    /// take effect without a caller, and the other waiters go on. So **let a claim expire**.
    ///
    /// # Errors
    /// Those of [`call`](Self::call). [`CallError::NotApplied`] also if this node stops, is removed,
    /// loses touch with the leader during the wait, or knows no leader at its end. A learner never
    /// forgets its leader, so it notices that it is cut off only in a wait of more than three
    /// [request timeouts](crate::NodeConfig::request_timeout).
    #[doc(alias("long poll", "blocking call", "thundering herd"))]
    pub async fn call_when(
        &self,
        topic: &str,
        wait: Duration,
        mut is_ready: impl FnMut(&A) -> bool,
        command: A::Command,
    ) -> Result<Option<A::Response>, CallError> {
        let end = deadline_in(wait);
        let turns = &NodeLocal::of(self.shared()).turns;
        let waiter = turns.join(topic);

        loop {
            let Ok(turn) = timeout_at(end, waiter.take_turn()).await else {
                return self.end_wait();
            };

            // A follower gets a response before it applies the command. Until then, its state still
            // shows what the previous waiter has taken.
            let consistency = Consistency::AtLeast(turns.last_call());
            let look = self.query_and_subscribe(consistency, &mut is_ready).await;
            let (is_due, events) = look.map_err(|why| CallError::NotApplied(why.into_refusal()))?;
            if is_due {
                let called = self.call_with(command, CallOptions::default()).await?;
                turns.on_call(called.position.index);
                return Ok(Some(called.response));
            }
            drop(turn);

            let Ok(event) = timeout_at(end, events.under(topic).recv()).await else {
                return self.end_wait();
            };
            if let Some(why) = event.err().and_then(refusal_after_end) {
                return Err(CallError::NotApplied(why));
            }
        }
    }

    /// A short wait ends before its subscription can notice that this node is cut off.
    fn end_wait(&self) -> Result<Option<A::Response>, CallError> {
        match self.leader() {
            Some(_) => Ok(None),
            None => Err(CallError::NotApplied(NotApplied::NoLeader)),
        }
    }
}

/// `None` if a new look at the state makes up for the events.
const fn refusal_after_end(end: SubscriptionEnd) -> Option<NotApplied> {
    match end {
        SubscriptionEnd::Missed | SubscriptionEnd::AheadOfLog => None,
        SubscriptionEnd::NoLeader => Some(NotApplied::NoLeader),
        SubscriptionEnd::NotAMember => Some(NotApplied::NotAMember),
        SubscriptionEnd::ShuttingDown => Some(NotApplied::ShuttingDown),
    }
}
