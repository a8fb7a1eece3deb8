//! Whether the caller of the request that this task serves has left: it has closed its connection,
//! or reset its stream.
//!
//! A client that only closes its half of a connection looks the same, and still wants an answer. So
//! a departure cancels nothing: only a request that is overdue in a [queue](crate::queue) asks for it.

use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

tokio::task_local! {
    static CURRENT: Departure;
}

/// One task serves the request and watches its caller, so relaxed atomic operations are enough.
#[derive(Clone, Debug, Default)]
pub(crate) struct Departure(Arc<Flags>);

#[derive(Debug, Default)]
struct Flags {
    is_awaited: AtomicBool,
    has_happened: AtomicBool,
}

struct Awaiting(Departure);

impl Departure {
    /// Makes this the departure for which `serving` [waits](wait).
    pub(crate) fn scope<F: Future>(&self, serving: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), serving)
    }

    pub(crate) fn is_awaited(&self) -> bool {
        self.0.is_awaited.load(Relaxed) && !self.0.has_happened.load(Relaxed)
    }

    pub(crate) fn announce(&self, cx: &Context<'_>) {
        self.0.has_happened.store(true, Relaxed);
        cx.waker().wake_by_ref();
    }
}

/// Resolves when the caller has left; never in a task without one.
pub(crate) async fn wait() {
    let Ok(departure) = CURRENT.try_with(Departure::clone) else { return pending().await };
    departure.0.is_awaited.store(true, Relaxed);
    let awaiting = Awaiting(departure);
    poll_fn(|_| if awaiting.has_happened() { Poll::Ready(()) } else { Poll::Pending }).await;
}

impl Awaiting {
    fn has_happened(&self) -> bool {
        self.0.0.has_happened.load(Relaxed)
    }
}

impl Drop for Awaiting {
    fn drop(&mut self) {
        self.0.0.is_awaited.store(false, Relaxed);
    }
}
