//! A subscriber: one client of a ranking. It stores only which step the client received last. The
//! next message is looked up when the client can receive it: backpressure, without a queue.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use leaderboard_app_http::body::Body;
use tokio::sync::watch;

use crate::feeds::feed::{Feed, ResumePoint, Step};
use crate::rest::admin::events::SubscriberGuard;

/// The delay before a client reconnects after its stream has ended: the first value, plus up to the
/// second one.
const RETRY_MS: u64 = 250;
const RETRY_SPREAD_MS: u64 = 750;

/// One client, and what it received last.
pub(super) struct Subscriber {
    feed: Arc<Feed>,
    steps: watch::Receiver<Arc<Step>>,
    had: ResumePoint,
    is_over: bool,
    _listener: SubscriberGuard,
}

impl Subscriber {
    pub(super) fn new(
        feed: Arc<Feed>,
        steps: watch::Receiver<Arc<Step>>,
        had: ResumePoint,
        listener: SubscriberGuard,
    ) -> Self {
        Self { feed, steps, had, is_over: false, _listener: listener }
    }

    /// The body of a response: the delay for reconnecting, and then all messages. It creates a
    /// message only when the one before is on its way.
    pub(super) fn into_body(self) -> Body {
        let messages =
            stream::iter([retry_delay()]).chain(stream::unfold(self, Self::next_message));
        Body::from_stream(messages.map(Ok::<_, Infallible>))
    }

    /// Waits for the next message; `None` at the end.
    async fn next_message(mut self) -> Option<(Bytes, Self)> {
        while !self.is_over {
            // The feed lives as long as this subscriber, so there is always another step.
            self.steps.changed().await.ok()?;
            let step = Arc::clone(&self.steps.borrow_and_update());
            self.is_over = step.is_last;
            if let Some(message) = self.feed.message_for_subscriber(self.had, &step).await {
                self.had = ResumePoint::Step(step.index);
                if !message.is_empty() {
                    return Some((message, self));
                }
            } else if matches!(self.had, ResumePoint::Elsewhere(had) if had == step.index) {
                // It has this step, and needs the next one, which may be only a bookmark.
                self.had = ResumePoint::Step(step.index);
            }
        }
        None
    }
}

/// The whole answer for a viewer whose later events come from a balancer: the list, which the
/// balancer needs, and the message that brings a resuming viewer there.
pub(super) async fn join_body(feed: &Feed, had: ResumePoint) -> Body {
    let step = feed.latest_step();
    let mut messages = vec![retry_delay()];
    messages.extend(feed.message_for_subscriber(ResumePoint::Nothing, &step).await);
    if had != ResumePoint::Nothing {
        messages.extend(feed.message_for_subscriber(had, &step).await);
    }
    messages.concat().into()
}

/// With jitter, so that clients do not return all at once.
fn retry_delay() -> Bytes {
    format!("retry: {}\n\n", RETRY_MS + raft_env::random() % RETRY_SPREAD_MS).into()
}
