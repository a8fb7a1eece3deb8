//! The answers to commands that a caller in this process has sent together. The commands share one
//! allocation and one wake-up, but each has its own state, so the caller knows of each whether it may
//! be in a log.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use bytes::Bytes;
use raft_core::{LogPosition, NodeId};
use raft_env::sim;
use raft_env::sync::lock;
use tokio::time::{Instant, timeout_at};

use crate::error::{NotApplied, ProposeError, Unknown};

/// A command that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The position of the command's entry in the log.
    pub position: LogPosition,
    /// The response of [`StateMachine::apply`](crate::StateMachine::apply).
    pub response: Bytes,
}

/// The result of a proposal.
pub(crate) type ProposalResult = Result<Applied, ProposalFailure>;

/// Why a proposal failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProposalFailure {
    /// The command is in no log: this node does not lead. `hint` is the node that may lead.
    NotLeader { hint: Option<NodeId> },
    /// This node cannot do more for the proposal.
    Final(ProposeError),
}

impl From<NotApplied> for ProposalFailure {
    fn from(why: NotApplied) -> Self {
        Self::Final(why.into())
    }
}

impl From<Unknown> for ProposalFailure {
    fn from(why: Unknown) -> Self {
        Self::Final(why.into())
    }
}

/// The caller's end. Dropping it keeps the commands that are still queued out of every log.
#[derive(Debug)]
pub(crate) struct Answers(Arc<Shared>);

/// The end that travels with one command. If it is dropped, its caller learns that the node stops.
#[derive(Debug)]
pub(crate) struct AnswerSender {
    /// `None` once it has answered.
    shared: Option<Arc<Shared>>,
    place: usize,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<SharedState>,
    is_abandoned: AtomicBool,
}

#[derive(Debug)]
struct SharedState {
    /// Empty once the caller has taken its answers.
    stages: Vec<Stage>,
    unanswered: usize,
    waker: Option<Waker>,
}

/// How far a command has got. Whoever is first takes it out of `Queued`: the task that passes it to a
/// log, or the caller that gives up.
#[derive(Clone, Debug)]
enum Stage {
    Queued,
    /// It may be in a log.
    Claimed,
    Answered(ProposalResult),
}

impl Answers {
    pub(crate) fn new(commands: usize) -> Self {
        let stages = vec![Stage::Queued; commands];
        let state = Mutex::new(SharedState { stages, unanswered: commands, waker: None });
        Self(Arc::new(Shared { state, is_abandoned: AtomicBool::new(false) }))
    }

    /// The sender for the command at this place. Call this once for each place.
    pub(crate) fn sender(&self, place: usize) -> AnswerSender {
        AnswerSender { shared: Some(Arc::clone(&self.0)), place }
    }

    /// Returns when each command has its answer.
    pub(crate) fn wait(&self) -> impl Future<Output = ()> {
        poll_fn(|context| {
            let mut state = lock(&self.0.state);
            if state.unanswered == 0 {
                return Poll::Ready(());
            }
            state.waker = Some(context.waker().clone());
            Poll::Pending
        })
    }

    /// Whether each command has its answer by then. Otherwise the wait may go on.
    pub(crate) async fn wait_until(&self, moment: Instant) -> bool {
        timeout_at(moment, self.wait()).await.is_ok()
    }

    /// Keeps the commands that are still queued out of every log, and gives them this answer.
    pub(crate) fn withdraw_queued(&self, why: &ProposalFailure) {
        let SharedState { stages, unanswered, .. } = &mut *lock(&self.0.state);
        for stage in stages.iter_mut().filter(|stage| matches!(stage, Stage::Queued)) {
            *stage = Stage::Answered(Err(why.clone()));
            *unanswered -= 1;
        }
    }

    /// Ends the wait, and returns the answers in order. A command that may be in a log, and has no
    /// answer, gets `unanswered`.
    pub(crate) fn take(self, unanswered: Unknown) -> impl Iterator<Item = ProposalResult> {
        let stages = std::mem::take(&mut lock(&self.0.state).stages);
        stages.into_iter().map(move |stage| match stage {
            Stage::Answered(answer) => answer,
            Stage::Claimed => Err(unanswered.clone().into()),
            Stage::Queued => {
                sim::probe("a proposal times out in a queue");
                Err(NotApplied::Timeout.into())
            }
        })
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        self.0.is_abandoned.store(true, Ordering::Release);
    }
}

impl AnswerSender {
    /// Notes that the command may reach a log. Returns false if the caller has withdrawn it.
    pub(crate) fn claim(&self) -> bool {
        let Some(shared) = self.shared.as_ref().filter(|_| !self.is_abandoned()) else {
            return false;
        };
        match lock(&shared.state).stages.get_mut(self.place) {
            Some(stage @ Stage::Queued) => {
                *stage = Stage::Claimed;
                true
            }
            _ => false,
        }
    }

    /// Whether the caller has given up.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.shared.as_ref().is_none_or(|shared| shared.is_abandoned.load(Ordering::Acquire))
    }

    pub(crate) fn send(mut self, answer: ProposalResult) {
        self.answer_with(|_| answer);
    }

    /// Does nothing if the command has an answer already, or its caller has given up.
    fn answer_with(&mut self, answer: impl FnOnce(&Stage) -> ProposalResult) {
        let Some(shared) = self.shared.take() else { return };
        let mut state = lock(&shared.state);
        let Some(stage @ (Stage::Queued | Stage::Claimed)) = state.stages.get_mut(self.place)
        else {
            return;
        };
        *stage = Stage::Answered(answer(stage));
        state.unanswered -= 1;

        // The caller may run at once on another thread, and needs the lock.
        let is_complete = state.unanswered == 0;
        let waker = state.waker.take_if(|_| is_complete);
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl Drop for AnswerSender {
    fn drop(&mut self) {
        self.answer_with(|stage| match stage {
            Stage::Queued => Err(NotApplied::ShuttingDown.into()),
            _ => Err(Unknown::ShuttingDown.into()),
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;

    use super::*;

    const ELSEWHERE: ProposalFailure = ProposalFailure::NotLeader { hint: None };

    impl Answers {
        /// The answer to the first command, if it has come.
        pub(crate) fn peek(&self) -> Option<ProposalResult> {
            match &lock(&self.0.state).stages[0] {
                Stage::Answered(answer) => Some(answer.clone()),
                Stage::Queued | Stage::Claimed => None,
            }
        }
    }

    /// The answers of two commands, of which the first may be in a log.
    fn claimed_and_queued() -> (Answers, [AnswerSender; 2]) {
        let answers = Answers::new(2);
        let senders = [0, 1].map(|place| answers.sender(place));
        assert!(senders[0].claim());
        (answers, senders)
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_is_unknown_only_for_claimed_command() {
        let (answers, [claimed, queued]) = claimed_and_queued();
        assert!(!answers.wait_until(Instant::now() + Duration::from_secs(1)).await);

        let outcomes = Vec::from_iter(answers.take(Unknown::Timeout));
        assert_eq!(outcomes, [Err(Unknown::Timeout.into()), Err(NotApplied::Timeout.into())]);
        assert!(!queued.claim(), "it must not be handed to a log any more");
        assert!(claimed.is_abandoned());
    }

    #[test]
    fn dropped_senders_answer_with_shutdown() {
        let (answers, senders) = claimed_and_queued();
        drop(senders);
        assert_eq!(answers.wait().now_or_never(), Some(()));

        let expected = [Err(Unknown::ShuttingDown.into()), Err(NotApplied::ShuttingDown.into())];
        assert_eq!(Vec::from_iter(answers.take(Unknown::Timeout)), expected);
    }

    #[test]
    fn withdrawal_spares_claimed_command_and_is_final() {
        let (answers, [claimed, queued]) = claimed_and_queued();
        answers.withdraw_queued(&ELSEWHERE);
        assert!(!queued.claim());
        drop(queued);
        assert_eq!(answers.wait().now_or_never(), None, "the first has no answer");

        claimed.send(Err(Unknown::ConnectionLost.into()));
        assert_eq!(answers.wait().now_or_never(), Some(()));
        let outcomes = Vec::from_iter(answers.take(Unknown::Timeout));
        assert_eq!(outcomes, [Err(Unknown::ConnectionLost.into()), Err(ELSEWHERE)]);
    }

    #[test]
    fn cancelled_caller_keeps_queued_command_out_of_log() {
        let (answers, [_, queued]) = claimed_and_queued();
        drop(answers);
        assert!(!queued.claim());
    }
}
