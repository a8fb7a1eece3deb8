//! The limits of the queues, and when they ask for a turn.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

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

fn proposal(bytes: usize) -> Proposal {
    Proposal::local(vec![0; bytes].into()).0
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
    inbox.try_push_proposal(proposal(1)).unwrap();
    assert_eq!(asked(), 0, "the turn has not ended");
    inbox.end_turn(InputGate::default(), false);
    inbox.try_push_proposal(proposal(1)).unwrap();
    assert_eq!(asked(), 0, "the gate is closed");
    inbox.poke();
    inbox.take(InputGate::default, &mut batch);
    inbox.end_turn(OPEN, false);
    assert_eq!((asked(), batch.notices.len(), batch.proposals.len()), (2, 1, 0));
}

#[test]
fn proposals_are_bounded_by_bytes_in_queue_and_in_turn() {
    let (inbox, mut batch) = (Inbox::new(), InputBatch::default());
    inbox.try_push_proposal(proposal(40 << 20)).unwrap();
    assert!(matches!(inbox.try_push_proposal(proposal(1)), Err(QueueError::Full(_))));
    inbox.take(|| OPEN, &mut InputBatch::default());
    assert_eq!(
        (0..40).take_while(|_| inbox.try_push_proposal(proposal(1 << 20)).is_ok()).count(),
        31
    );
    inbox.take(|| OPEN, &mut batch);
    assert_eq!(batch.proposals.len(), 4);
    inbox.refuse_requests();
    assert!(matches!(inbox.try_push_proposal(proposal(1)), Err(QueueError::Closed(_))));
    assert_eq!(inbox.depths().proposals, 0);
}
