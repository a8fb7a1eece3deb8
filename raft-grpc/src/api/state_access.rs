//! How a handle reaches its state machine: directly, or inside the wrapper of a simulator.

use std::ops::Deref;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;

use raft_core::{LogPosition, Timestamp};
use raft_state_machine::StateMachine;

use crate::common::state_lock::{StateLock, StateReadGuard};
use crate::driver::apply::AppliedState;

/// Read access to the state machine. The state does not change while the guard exists, so drop it
/// soon, and do not hold it over an `.await` (it is not [`Send`], so the compiler reports this in
/// spawned tasks). A thread that holds one must not request a second: if the node waits to apply an
/// entry between the two, the second read times out, or deadlocks if it is
/// [`read_stale`](crate::RaftHandle::read_stale).
pub struct ReadGuard<'a, S: StateMachine> {
    held: Held<'a, S>,
    /// False if the state was taken, or a failure has left it half changed.
    pub(super) is_intact: bool,
}

enum Held<'a, S> {
    Direct(StateReadGuard<'a, AppliedState<S>>),
    Wrapped(AssertUnwindSafe<Box<dyn WrapperGuard<S> + 'a>>),
}

impl<'a, S: StateMachine> ReadGuard<'a, S> {
    fn direct(
        lock: &StateLock<AppliedState<S>>,
        machine: StateReadGuard<'a, AppliedState<S>>,
    ) -> Self {
        Self { is_intact: lock.is_intact(&machine), held: Held::Direct(machine) }
    }

    fn wrapped<W: StateMachine + Deref<Target = S>>(wrapper: ReadGuard<'a, W>) -> Self {
        let is_intact = wrapper.is_intact;
        Self { is_intact, held: Held::Wrapped(AssertUnwindSafe(Box::new(wrapper))) }
    }
}

impl<S: StateMachine> ReadGuard<'_, S> {
    /// The last entry that the state reflects.
    #[must_use]
    pub fn applied(&self) -> LogPosition {
        self.machine().applied
    }

    pub(crate) fn timestamp(&self) -> Timestamp {
        self.machine().latest
    }

    fn machine(&self) -> AppliedState<&S> {
        match &self.held {
            Held::Direct(it) => {
                AppliedState { state: &it.state, applied: it.applied, latest: it.latest }
            }
            Held::Wrapped(wrapper) => wrapper.inner_machine(),
        }
    }
}

impl<S: StateMachine> Deref for ReadGuard<'_, S> {
    type Target = S;

    fn deref(&self) -> &S {
        self.machine().state
    }
}

/// The guard of any wrapper around `S`.
trait WrapperGuard<S>: Sync {
    fn inner_machine(&self) -> AppliedState<&S>;
}

impl<S, W: StateMachine + Deref<Target = S>> WrapperGuard<S> for ReadGuard<'_, W> {
    fn inner_machine(&self) -> AppliedState<&S> {
        let AppliedState { state, applied, latest } = self.machine();
        AppliedState { state, applied, latest }
    }
}

type GuardFuture<'a, S> = Pin<Box<dyn Future<Output = ReadGuard<'a, S>> + Send + Sync + 'a>>;

/// The readers' side of a [`StateLock`].
pub(crate) trait StateAccess<S: StateMachine>: Send + Sync {
    fn try_guard(&self) -> Option<ReadGuard<'_, S>>;
    fn guard(&self) -> GuardFuture<'_, S>;
    fn blocking_guard(&self) -> ReadGuard<'_, S>;
    fn take_state(&self) -> Option<S>;
}

impl<S: StateMachine> StateAccess<S> for StateLock<AppliedState<S>> {
    fn try_guard(&self) -> Option<ReadGuard<'_, S>> {
        Some(ReadGuard::direct(self, self.try_read()?))
    }

    fn guard(&self) -> GuardFuture<'_, S> {
        Box::pin(async { ReadGuard::direct(self, self.read().await) })
    }

    fn blocking_guard(&self) -> ReadGuard<'_, S> {
        ReadGuard::direct(self, self.blocking_read())
    }

    fn take_state(&self) -> Option<S> {
        self.take().map(|machine| machine.state)
    }
}

/// Access to the `S` inside a wrapper `W`.
pub(super) struct Unwrapped<W: StateMachine, S> {
    pub(super) wrapper: Arc<dyn StateAccess<W>>,
    pub(super) into_inner: fn(W) -> S,
}

impl<S: StateMachine, W: StateMachine + Deref<Target = S>> StateAccess<S> for Unwrapped<W, S> {
    fn try_guard(&self) -> Option<ReadGuard<'_, S>> {
        self.wrapper.try_guard().map(ReadGuard::wrapped)
    }

    fn guard(&self) -> GuardFuture<'_, S> {
        Box::pin(async { ReadGuard::wrapped(self.wrapper.guard().await) })
    }

    fn blocking_guard(&self) -> ReadGuard<'_, S> {
        ReadGuard::wrapped(self.wrapper.blocking_guard())
    }

    fn take_state(&self) -> Option<S> {
        self.wrapper.take_state().map(self.into_inner)
    }
}
