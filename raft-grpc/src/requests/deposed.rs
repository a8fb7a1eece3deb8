//! The wait for forwarded proposals, whose leader may be deposed meanwhile.
//!
//! A deposed leader that is alive still answers, however slow its disk, its link or its state
//! machine is. A dead leader never answers, and its connection takes seconds to show that.
//! So this node pings a deposed leader, and gives up if no *receipt* comes back. A receipt is a
//! small reply with which a peer confirms that bytes have arrived.

use std::time::Duration;

use raft_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Requests;
use crate::error::Unknown;
use crate::inbox::answers::Answers;
use crate::inbox::pending::ProposalFailure;

/// Nearly all answers come within this time. Only a caller that waits longer watches for a change
/// of the leader.
const USUAL_WAIT: Duration = Duration::from_millis(100);

/// The bounds of the *grace*: the time for which a deposed leader may be silent.
const GRACE_MIN: Duration = Duration::from_millis(500);
const GRACE_MAX: Duration = Duration::from_millis(2500);

/// A peer sends a receipt at most this long after the ping has arrived.
const RECEIPT_DELAY: Duration = Duration::from_millis(250);

/// How much later than this node a deposed leader may apply the commands. The wait needs this
/// limit, because a leader whose state machine hangs still sends receipts.
const APPLY_LAG_MAX: Duration = Duration::from_secs(6);

impl Requests {
    /// Waits for the answers of `leader`, unless it was deposed and will not answer. Returns the
    /// error for each command that was sent and is still without an answer.
    pub(super) async fn await_forwarded(
        &self,
        leader: NodeId,
        answers: &Answers,
        deadline: Instant,
    ) -> Unknown {
        let begun = Instant::now();
        let known_at_start = self.leadership.borrow().leader;
        let are_all_answered = answers.wait_until(deadline.min(begun + USUAL_WAIT)).await;
        if are_all_answered {
            return Unknown::Timeout; // No command gets this error.
        }

        // Boxed, so that the future of every proposal stays small.
        Box::pin(async move {
            let successor = tokio::select! {
                biased;
                _ = answers.wait_until(deadline) => return Unknown::Timeout,
                Some(successor) = self.await_successor(leader, known_at_start) => successor,
            };
            // Commands that have not left this node are in no log, so the successor may get them.
            answers.withdraw_queued(&ProposalFailure::NotLeader { hint: Some(successor) });

            // The grace must cover the round trip of a ping. The wait so far serves as an estimate,
            // because it usually includes an election, which takes round trips too.
            let grace = (begun.elapsed() + RECEIPT_DELAY).clamp(GRACE_MIN, GRACE_MAX);
            tokio::select! {
                biased;
                _ = answers.wait_until(deadline) => Unknown::Timeout,
                () = self.links.await_silence(leader, grace) => Unknown::LeadershipLost,
                () = self.await_apply_lag_max() => Unknown::LeadershipLost,
            }
        })
        .await
    }

    /// Waits until this node has applied its present log, and then for `APPLY_LAG_MAX`. The limit
    /// begins only then, because a command may be slow on every node.
    async fn await_apply_lag_max(&self) {
        let last = self.status.borrow().raft.last.index;
        let mut applied = self.applied.clone();
        let _ = applied.wait_for(|applied| *applied >= last).await; // It fails if this node has ended.
        sleep(APPLY_LAG_MAX).await;
    }

    /// Waits until this node knows a successor of `leader`. Returns `None` if this node has ended.
    ///
    /// `known_at_start` is the leader that this node knew when it sent the commands. If another
    /// node has redirected the commands to `leader`, then `known_at_start` may be the predecessor
    /// of `leader`, and must not pass for a successor. So the known leader has to change first.
    async fn await_successor(
        &self,
        leader: NodeId,
        known_at_start: Option<NodeId>,
    ) -> Option<NodeId> {
        let mut leadership = self.leadership.clone();
        let mut has_changed = false;
        let with_successor = leadership.wait_for(|known| {
            if known.leader != known_at_start {
                has_changed = true;
            }
            has_changed && known.leader.is_some_and(|it| it != leader)
        });
        with_successor.await.ok()?.leader
    }
}
