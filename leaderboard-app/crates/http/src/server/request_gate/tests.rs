use futures_util::FutureExt as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, advance};

use super::*;
use crate::connection::slots::testing::uncontended_slot;

/// Spends all permits, and lets so many requests wait.
fn fill(gate: &RequestGate, waiting: usize) -> Vec<Ticket> {
    (0..PERMITS + waiting).filter_map(|_| gate.acquire_or_join()).collect()
}

#[tokio::test]
async fn task_behind_a_burst_waits_for_few_of_its_requests() {
    let (gate, begun) = (RequestGate::new(), Arc::new(AtomicUsize::new(0)));
    tokio::spawn(Arc::clone(&gate).run());
    let mut burst = JoinSet::new();
    for _ in 0..10 * PERMITS {
        let begun = Arc::clone(&begun);
        let request = async move {
            begun.fetch_add(1, Relaxed);
        };
        let slot = tokio::task::unconstrained(uncontended_slot()).await;
        burst.spawn(Arc::clone(&gate).pace(slot, request));
    }
    let seen = Arc::clone(&begun);
    assert_eq!(tokio::spawn(async move { seen.load(Relaxed) }).await.unwrap(), PERMITS);
    burst.join_all().await;
    assert_eq!(begun.load(Relaxed), 10 * PERMITS);
}

#[tokio::test]
async fn connection_with_a_request_in_progress_needs_no_permit() {
    let (gate, slot) = (RequestGate::new(), uncontended_slot().await);
    let _waiting = fill(&gate, 1);
    let runs = || Arc::clone(&gate).pace(Arc::clone(&slot), async {}).now_or_never().is_some();
    assert!(!runs());
    let _busy = slot.mark_busy();
    assert!(runs());
}

#[tokio::test(start_paused = true)]
async fn accepting_pauses_only_while_requests_wait() {
    for (waiting, pause) in [(0, Duration::ZERO), (1, ACCEPT_PAUSE_MAX)] {
        let gate = RequestGate::new();
        let _waiting = fill(&gate, waiting);
        advance(10 * ACCEPT_PAUSE_MAX).await;
        let begun = Instant::now();
        gate.pause_accepting().await;
        assert_eq!(begun.elapsed(), pause);
    }
}
