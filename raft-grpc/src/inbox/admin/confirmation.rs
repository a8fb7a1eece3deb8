//! Confirmation of leadership for admin requests. A leader that was replaced leads on in its own
//! view for a moment, so no answer may rest on that view alone.
//!
//! | answer | why it is true at some moment of the call |
//! |---|---|
//! | the members have changed | the entry was appended and committed during the call |
//! | the members are already so, or rule out the request | the view was read after a confirmation |
//! | the target leads already | the confirmation shows just that |
//! | another node leads now | its term is later than the confirmed one, so its election fell into the call |
//!
//! A change itself waits for no confirmation: the removal of a dead voter may need a smaller majority.

use std::collections::BTreeMap;

use raft_core::{ChangeRefusal, ReadId, ReadOutcome};
use tokio::time::Instant;

use super::{AdminRequest, AdminResponder, AdminSender, ChangeEnd, OrderError};

/// Nothing was begun, so the request may go to the next leader.
const UNCONFIRMED: OrderError = OrderError::NotLeader { leader: None };

impl AdminSender {
    /// Returns when a majority has confirmed that this node leads, by a round of ReadIndex that began
    /// after this call (thesis §6.4). From then on, its view has all that was committed before the call.
    pub(crate) async fn confirm_leadership(&self, deadline: Instant) -> Result<(), OrderError> {
        match self.submit(AdminRequest::ConfirmLeadership, deadline).await {
            Err(OrderError::Timeout) => Err(UNCONFIRMED),
            end => end,
        }
    }
}

/// Whether this is a final answer that the leader has taken from its own view of the members.
pub(super) fn needs_confirmation(end: &Result<ChangeEnd, OrderError>) -> bool {
    matches!(
        end,
        Ok(ChangeEnd::Needless)
            | Err(OrderError::NotAMember(_)
                | OrderError::AddressInUse(_)
                | OrderError::LastVoter(_)
                | OrderError::Change(ChangeRefusal::Stale { .. }))
    )
}

/// The confirmations whose round is under way. The node limits its reads, and ends each of them.
#[derive(Debug, Default)]
pub(crate) struct PendingConfirmations {
    waiting: BTreeMap<ReadId, AdminResponder<()>>,
}

impl PendingConfirmations {
    /// Registers a linearizable read that the node has started as the leader.
    pub(crate) fn register(&mut self, read: ReadId, answer: AdminResponder<()>) {
        self.waiting.insert(read, answer);
    }

    /// Answers the caller, if this read is a confirmation.
    pub(crate) fn on_outcome(&mut self, outcome: &ReadOutcome) {
        if let Some(answer) = self.waiting.remove(&outcome.id) {
            let end = outcome.index.map(drop).or(Err(UNCONFIRMED));
            let _ = answer.send(end); // The caller may have given up.
        }
    }
}
