//! The task that tells a subscription when its node can give it no more events. No write wakes it.

use raft_core::LogIndex;
use tokio::time::{Instant, sleep, sleep_until};

use super::events::SubscriptionEnd;
use super::machine::Typed;
use super::replicated::Replicated;
use crate::api::handle::{Consistency, HandleShared, RaftHandle, deadline_in};
use crate::error::ReadError;
use crate::requests::PAUSE_MIN;

/// A node that has applied nothing for one request timeout checks that it still follows the cluster,
/// and gives up after so many.
const TIMEOUTS_UNTIL_END: u32 = 3;

/// Why a subscription at this position ends, and what the node had applied then.
pub(super) async fn wait_for_end<A: Replicated>(
    node: RaftHandle<Typed<A>>,
    position: LogIndex,
) -> (SubscriptionEnd, LogIndex) {
    let (shared, link) = (node.shared(), &node.shared().requests.link);
    let (mut leadership, mut replay) =
        (shared.requests.leadership.clone(), link.replay.subscribe());
    let is_removed = async { leadership.wait_for(|it| it.is_gone).await.is_ok() };
    // Each restore replaces the verdict on the replay.
    let is_restored = async { replay.wait_for(|_| position < link.restored_at()).await.is_ok() };
    let end = tokio::select! {
        biased;
        true = is_restored => SubscriptionEnd::Missed,
        () = shared.draining.cancelled() => SubscriptionEnd::ShuttingDown,
        () = shared.stopped.cancelled() => SubscriptionEnd::ShuttingDown,
        true = is_removed => SubscriptionEnd::NotAMember,
        end = wait_for_lost_touch(&node, position) => end,
    };
    (end, applied_index(shared))
}

/// Whether the node has followed the cluster since it had applied `seen`.
pub(super) fn has_progressed(node: &HandleShared, seen: LogIndex, position: LogIndex) -> bool {
    // Entries before the position do not show that the log will ever reach it.
    applied_index(node) >= position.max(seen.next())
}

/// The published index is 0 until the first entry after a start.
fn applied_index(node: &HandleShared) -> LogIndex {
    node.requests.link.restored_at().max(*node.applied.borrow())
}

async fn wait_for_lost_touch<A: Replicated>(
    node: &RaftHandle<Typed<A>>,
    position: LogIndex,
) -> SubscriptionEnd {
    let shared = node.shared();
    loop {
        let seen = applied_index(shared);
        let until = deadline_in(shared.request_timeout.saturating_mul(TIMEOUTS_UNTIL_END));
        sleep_until(deadline_in(shared.request_timeout)).await;
        if has_progressed(shared, seen, position) || is_idle_and_well(shared, position) {
            continue;
        }
        // A process that was paused still grants one whole attempt.
        let until = until.max(deadline_in(shared.request_timeout));
        if let Err(end) = confirm(node, position, until).await
            && !has_progressed(shared, seen, position)
        {
            return end;
        }
    }
}

/// Checks that a node is not cut off, and that the log has the position.
async fn confirm<A: Replicated>(
    node: &RaftHandle<Typed<A>>,
    position: LogIndex,
    until: Instant,
) -> Result<(), SubscriptionEnd> {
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
fn is_idle_and_well(node: &HandleShared, position: LogIndex) -> bool {
    let applied = applied_index(node);
    let status = node.status.borrow();
    node.requests.may_quiesce
        && status.raft.leader.is_some()
        && status.raft.membership.is_voter(status.raft.id)
        && (status.unfit, status.stall) == (None, None)
        && applied >= status.raft.last.index.max(position)
}
