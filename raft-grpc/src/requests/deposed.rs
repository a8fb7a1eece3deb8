//! The wait for forwarded proposals, whose leader may be deposed meanwhile.
//!
//! A deposed leader that runs still answers, however slow its disk, its link or its state machine is.
//! A dead one does not, and its connection takes seconds to show that. Receipts tell them apart.

use std::time::Duration;

use raft_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Requests;
use crate::error::Unknown;
use crate::inbox::answers::Answers;
use crate::inbox::pending::ProposalFailure;

/// Nearly all answers come within this time. Their callers never subscribe to changes of the leader.
const USUAL_WAIT: Duration = Duration::from_millis(100);

/// The bounds of the time for which a deposed leader may be silent.
const GRACE_MIN: Duration = Duration::from_millis(500);
const GRACE_MAX: Duration = Duration::from_millis(2500);

/// A receipt leaves up to so long after its cause.
const RECEIPT_DELAY: Duration = Duration::from_millis(250);

/// How long a deposed leader that runs may apply later than this node. Its state machine may hang.
const APPLY_LAG_MAX: Duration = Duration::from_secs(6);

impl Requests {
    /// Waits for the answers of `leader`, unless that was deposed and will not answer. Returns the
    /// outcome of the commands that were sent and have no answer.
    pub(super) async fn await_forwarded(
        &self,
        leader: NodeId,
        answers: &Answers,
        deadline: Instant,
    ) -> Unknown {
        // After a redirect, this node may still believe in the predecessor.
        let begun = Instant::now();
        let known_at_start = self.leadership.borrow().leader;
        let are_all_answered = answers.wait_until(deadline.min(begun + USUAL_WAIT)).await;
        if are_all_answered {
            return Unknown::Timeout;
        }

        // Boxed, so that the future of every proposal stays small.
        Box::pin(async move {
            let successor = tokio::select! {
                biased;
                _ = answers.wait_until(deadline) => return Unknown::Timeout,
                Some(successor) = self.await_successor(leader, known_at_start) => successor,
            };
            answers.withdraw_queued(&ProposalFailure::NotLeader { hint: Some(successor) });

            // The wait so far is an estimate of a round trip, because it mostly includes an election.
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

    /// The command may be slow everywhere, so the time counts from when this node has applied its log.
    async fn await_apply_lag_max(&self) {
        let last = self.status.borrow().raft.last.index;
        let mut applied = self.applied.clone();
        let _ = applied.wait_for(|applied| *applied >= last).await; // It fails if this node has ended.
        sleep(APPLY_LAG_MAX).await;
    }

    /// `None` if this node has ended.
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
