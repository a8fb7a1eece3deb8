//! The driver's end of its inbox.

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
    /// Asks the node to stop.
    draining: CancellationToken,
    /// Pokes the inbox when that happens, as long as it exists.
    _alarm: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Intake {
    pub(crate) fn new(inbox: &Arc<Inbox>, draining: CancellationToken) -> Self {
        let mut alarm = Box::pin(draining.clone().cancelled_owned());
        let waker = Waker::from(Arc::clone(inbox));
        // If it is cancelled already, the first turn sees that.
        let _ = alarm.as_mut().poll(&mut Context::from_waker(&waker));
        Self { inbox: Arc::clone(inbox), waker, draining, _alarm: alarm }
    }

    /// Takes the input of a turn, and returns whether the node was asked to stop.
    pub(super) fn begin_turn(
        &self,
        gate: impl FnOnce() -> InputGate,
        turn: &mut InputBatch,
    ) -> bool {
        self.inbox.take(gate, turn);
        // Only now, because that has cleared the poke of the alarm.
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
