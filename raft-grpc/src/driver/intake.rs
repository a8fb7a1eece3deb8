//! The driver's end of its inbox.
//!
//! The driver works in *turns*, and gets a turn when its inbox has input. To *poke* the inbox is to
//! ask for a turn without adding input.

use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::inbox::{Inbox, InputBatch, InputGate};

/// Closes the inbox when it is dropped, so that no caller waits for a driver that is gone.
pub(crate) struct Intake {
    inbox: Arc<Inbox>,
    /// Pokes the inbox.
    pub(super) waker: Waker,
    /// Cancelled when the node is asked to stop.
    draining: CancellationToken,
    /// A future that waits for that cancellation. It is polled once, with `waker`, so that the
    /// cancellation pokes the inbox. Dropping it would undo that registration.
    _alarm: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Intake {
    pub(crate) fn new(inbox: &Arc<Inbox>, draining: CancellationToken) -> Self {
        let mut alarm = Box::pin(draining.clone().cancelled_owned());
        let waker = Waker::from(Arc::clone(inbox));
        // The result does not matter: if the token is cancelled already, the first turn sees that.
        let _ = alarm.as_mut().poll(&mut Context::from_waker(&waker));
        Self { inbox: Arc::clone(inbox), waker, draining, _alarm: alarm }
    }

    /// Moves the input that `gate` admits into `turn`. Returns whether the node was asked to stop.
    pub(super) fn begin_turn(
        &self,
        gate: impl FnOnce() -> InputGate,
        turn: &mut InputBatch,
    ) -> bool {
        self.inbox.take(gate, turn);
        // `take` clears a pending poke, so the token is read after it. In the other order, a
        // cancellation between the two steps would be missed, and its poke lost.
        let is_stopping = self.draining.is_cancelled();
        if is_stopping {
            self.inbox.refuse_requests();
        }
        is_stopping
    }
}

impl Deref for Intake {
    type Target = Inbox;

    fn deref(&self) -> &Inbox {
        &self.inbox
    }
}

impl Drop for Intake {
    fn drop(&mut self) {
        self.inbox.close();
    }
}
