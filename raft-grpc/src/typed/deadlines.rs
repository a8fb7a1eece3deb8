//! The task that logs the time when a deadline has come. The entry's timestamp alone decides whether
//! the deadline fires, so a needless tick is harmless.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::{Consistency, Timestamp};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::format::encode_notice;
use super::local::Local;
use super::notice::Notice;
use super::replicated::{Context, Replicated};
use crate::api::handle::{HandleShared, deadline_in};

/// The task looks at the clock and the role so often, because either may change while it waits.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// A follower waits this long for the leader. Then it acts itself, which wakes an idle group whose
/// leader has gone.
const FOLLOWER_DELAY: Duration = Duration::from_secs(2);

/// Deadlines that are close together share a tick.
const PAUSE_MIN: Duration = Duration::from_millis(10);

pub(super) async fn run(node: &HandleShared, mut next: watch::Receiver<Option<Timestamp>>) {
    let requests = &node.requests;
    while let Ok(Some(deadline)) = next.wait_for(Option::is_some).await.map(|it| *it) {
        let leads = requests.leadership.borrow().leader == Some(requests.id);
        let delay = if leads { Duration::ZERO } else { FOLLOWER_DELAY };
        let due = Duration::from_millis(deadline.0).saturating_add(delay);
        let left = due.saturating_sub(Duration::from_millis(node.time.now().0));
        if left.is_zero() {
            tick(node, leads, &next).await;
        }
        // A deadline that has not moved is tried again only after the whole interval.
        let wait = if left.is_zero() { LOOK_INTERVAL } else { left.min(LOOK_INTERVAL) };
        let has_moved = async { next.wait_for(|it| *it != Some(deadline)).await.is_ok() };
        if timeout(wait, has_moved).await.is_ok() {
            sleep(PAUSE_MIN).await;
        }
    }
}

async fn tick(node: &HandleShared, leads: bool, next: &watch::Receiver<Option<Timestamp>>) {
    let (requests, until) = (&node.requests, deadline_in(node.request_timeout));
    // A follower may only lag.
    if !leads && requests.read_linearizable(Consistency::Linearizable, until).await.is_err() {
        return;
    }
    if next.borrow().is_some_and(|deadline| deadline <= node.time.now()) {
        let _ = requests.propose(encode_notice(requests.id, Notice::Tick), until).await;
    }
}

/// Call this after `on_deadline`. Warns once for each start of the node.
pub(super) fn warn_if_still_due<A: Replicated>(local: &Local<A>, state: &A, context: Context) {
    if let Some(deadline) = state.next_deadline().filter(|it| *it <= context.timestamp)
        && let Some(replay) = local.replay.get()
        && !local.has_warned_of_deadline.swap(true, Ordering::Relaxed)
    {
        tracing::warn!(
            node = %replay.link.id, index = context.position.index.0, deadline = deadline.0,
            "`on_deadline` has left a deadline that is due, so the nodes write an entry for it again \
             and again. Implement `on_deadline` so that `next_deadline` is later afterwards, or `None`"
        );
    }
}
