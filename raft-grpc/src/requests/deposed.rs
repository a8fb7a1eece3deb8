//! The wait for a forwarded proposal, whose leader may be deposed meanwhile.
//!
//! A deposed leader that runs still answers, however slow its disk, its link or its state machine is.
//! A dead one does not, and its connection takes seconds to show that. Receipts tell them apart.

use std::time::Duration;

use raft_core::NodeId;
use tokio::time::{Instant, sleep};

use super::Requests;
use crate::error::Unknown;
use crate::inbox::pending::{ProposalFailure, ProposalReceiver, ProposalResult};

/// Nearly all answers come within this time. Their callers never subscribe to changes of the leader.
const USUAL_WAIT: Duration = Duration::from_millis(100);

/// The bounds of the time for which a deposed leader may be silent.
const GRACE_MIN: Duration = Duration::from_millis(500);
const GRACE_MAX: Duration = Duration::from_millis(2500);

/// A receipt leaves up to so long after its cause.
const RECEIPT_DELAY: Duration = Duration::from_millis(250);

/// How long a deposed leader that runs may apply later than this node. Its state machine may hang.
const TIMEOUT: Duration = Duration::from_secs(6);

impl Requests {
    /// Waits for the answer of `leader`, unless that was deposed and will not answer.
    pub(super) async fn await_forwarded(
        &self,
        leader: NodeId,
        mut ticket: ProposalReceiver,
        deadline: Instant,
    ) -> ProposalResult {
        // After a redirect, this node may still believe in the predecessor.
        let (begun, believed) = (Instant::now(), self.leadership.borrow().leader);
        if let Some(answer) = ticket.answer_by(deadline.min(begun + USUAL_WAIT)).await {
            return answer;
        }
        // Boxed, so that the future of every proposal stays small.
        Box::pin(async move {
            let successor = tokio::select! {
                biased;
                answer = ticket.answer_by(deadline) => return answer.unwrap_or_else(|| ticket.time_out()),
                Some(successor) = self.successor_of(leader, believed) => successor,
            };
            if ticket.withdraw() {
                return Err(ProposalFailure::NotLeader { hint: Some(successor) });
            }
            // The wait so far is an estimate of a round trip, because it mostly includes an election.
            let grace = (begun.elapsed() + RECEIPT_DELAY).clamp(GRACE_MIN, GRACE_MAX);
            tokio::select! {
                biased;
                answer = ticket.wait_until(deadline) => answer,
                () = self.links.await_silence(leader, grace) => Err(Unknown::LeadershipLost.into()),
                () = self.await_timeout() => Err(Unknown::LeadershipLost.into()),
            }
        })
        .await
    }

    /// The command may be slow everywhere, so the time counts from when this node has applied its log.
    async fn await_timeout(&self) {
        let last = self.status.borrow().raft.last.index;
        let mut applied = self.applied.clone();
        let _ = applied.wait_for(|applied| *applied >= last).await; // It fails if this node has ended.
        sleep(TIMEOUT).await;
    }

    /// `None` if this node has ended.
    async fn successor_of(&self, leader: NodeId, mut believed: Option<NodeId>) -> Option<NodeId> {
        let mut leadership = self.leadership.clone();
        let known = leadership.wait_for(|known| {
            believed = believed.filter(|_| known.leader == believed);
            believed.is_none() && known.leader.is_some_and(|it| it != leader)
        });
        known.await.ok()?.leader
    }
}
