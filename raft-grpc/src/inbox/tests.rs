//! The limits of the queues, and when they ask for a turn.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use super::answers::Answers;
use super::pending::{ProposalResult, Waiter};
use super::*;

const OPEN: InputGate = InputGate { frames: true, proposals: true };

impl Inbox {
    /// Plays the driver until `pick` finds something in its input.
    pub(crate) async fn next<T>(&self, pick: impl Fn(&mut InputBatch) -> Option<T>) -> T {
        std::future::poll_fn(|context| {
            let mut state = lock(&self.state);
            (state.waker, state.gate, state.is_scheduled) =
                (Some(context.waker().clone()), OPEN, false);
            self.room.notify_waiters();
            pick(&mut state.queued).map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    pub(crate) async fn next_admin_request(&self) -> AdminRequest {
        self.next(|it| (!it.admin_requests.is_empty()).then(|| it.admin_requests.remove(0))).await
    }

    pub(crate) fn has_admin_requests(&self) -> bool {
        !lock(&self.state).queued.admin_requests.is_empty()
    }

    pub(crate) fn with_frames_max(frames_max: usize) -> Arc<Self> {
        Arc::new(Self { frames_max, ..Arc::into_inner(Self::new()).unwrap() })
    }
}

#[derive(Default)]
struct Turns(AtomicUsize);

impl Wake for Turns {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

/// Returns the refusal, if there is one.
fn push(inbox: &Inbox, bytes: usize) -> Option<ProposalResult> {
    let answers = Answers::new(1);
    let waiter = Waiter::Local(answers.sender(0));
    inbox.push_proposals([Proposal { command: vec![0; bytes].into(), waiter }]);
    answers.peek()
}

#[test]
fn input_asks_for_one_turn_and_only_if_gate_admits_it() {
    let (inbox, turns, mut batch) =
        (Inbox::new(), Arc::new(Turns::default()), InputBatch::default());
    let asked = || turns.0.swap(0, Ordering::Relaxed);
    inbox.attach(Arc::clone(&turns).into());
    inbox.notify(Notice::Wake);
    assert_eq!(asked(), 1);
    inbox.take(|| OPEN, &mut batch);
    assert_eq!(push(&inbox, 1), None);
    assert_eq!(asked(), 0, "the turn has not ended");
    inbox.end_turn(InputGate::default(), false);
    assert_eq!(push(&inbox, 1), None);
    assert_eq!(asked(), 0, "the gate is closed");
    inbox.poke();
    inbox.take(InputGate::default, &mut batch);
    inbox.end_turn(OPEN, false);
    assert_eq!((asked(), batch.notices.len(), batch.proposals.len()), (2, 1, 0));
}

#[test]
fn proposals_are_bounded_by_bytes_in_queue_and_in_turn() {
    let (inbox, mut batch) = (Inbox::new(), InputBatch::default());
    assert_eq!(push(&inbox, 40 << 20), None);
    assert_eq!(push(&inbox, 1), Some(Err(NotApplied::Busy.into())));
    inbox.take(|| OPEN, &mut InputBatch::default());
    assert_eq!((0..40).take_while(|_| push(&inbox, 1 << 20).is_none()).count(), 31);
    inbox.take(|| OPEN, &mut batch);
    assert_eq!(batch.proposals.len(), 4);
    inbox.refuse_requests();
    assert_eq!(push(&inbox, 1), Some(Err(NotApplied::ShuttingDown.into())));
    assert_eq!(inbox.depths().proposals, 0);
}
