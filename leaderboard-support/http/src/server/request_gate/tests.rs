use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::FutureExt as _;
use proptest::prelude::*;
use tokio::task::JoinSet;
use tokio::time::advance;

use super::*;
use crate::connection::slots::testing::uncontended_slot;

/// Spends all turns, and lets so many requests wait.
fn fill(gate: &RequestGate, waiting: usize) -> Vec<Ticket<'_>> {
    (0..TURNS + waiting).filter_map(|_| gate.take_turn_or_ticket()).collect()
}

#[tokio::test]
async fn task_behind_a_burst_waits_for_few_of_its_requests() {
    let (gate, begun) = (RequestGate::new(), Arc::new(AtomicUsize::new(0)));
    tokio::spawn(Arc::clone(&gate).run());
    let mut burst = JoinSet::new();
    for _ in 0..10 * TURNS {
        let begun = Arc::clone(&begun);
        let request = async move {
            begun.fetch_add(1, Ordering::Relaxed);
        };
        let slot = tokio::task::unconstrained(uncontended_slot()).await;
        burst.spawn(Arc::clone(&gate).pace(slot, request));
    }
    let seen = Arc::clone(&begun);
    assert_eq!(tokio::spawn(async move { seen.load(Ordering::Relaxed) }).await.unwrap(), TURNS);
    burst.join_all().await;
    assert_eq!(begun.load(Ordering::Relaxed), 10 * TURNS);
}

#[tokio::test]
async fn connection_with_a_request_in_progress_needs_no_turn() {
    let (gate, slot) = (RequestGate::new(), uncontended_slot().await);
    let _waiting = fill(&gate, 1);
    let runs = || Arc::clone(&gate).pace(Arc::clone(&slot), async {}).now_or_never().is_some();
    assert!(!runs());
    let _busy = slot.mark_busy();
    assert!(runs());
}

#[tokio::test(start_paused = true)]
async fn long_queue_prefers_the_newest_and_starves_none() {
    for (delay, oldest) in [(LIFO_DELAY, TURNS), (2 * LIFO_DELAY, TURNS / OLDEST_SHARE as usize)] {
        let gate = RequestGate::new();
        let mut tickets = fill(&gate, 3 * TURNS);
        advance(delay).await;
        lock(&gate.queue).refill();
        let has_turn: Vec<_> = tickets.iter_mut().map(|it| it.turn.try_recv().is_ok()).collect();
        assert_eq!(has_turn.iter().take_while(|it| **it).count(), oldest);
        assert_eq!(has_turn.iter().rev().take_while(|it| **it).count(), TURNS - oldest);
    }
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

proptest! {
    #[test]
    fn turns_all_come_back_whichever_requests_leave(
        steps in prop::collection::vec((0..TURNS, 1..5_u64), 1..12),
    ) {
        let (gate, mut tickets) = (RequestGate::new(), Vec::new());
        let refill_if_asked = || {
            if gate.needs_refill.notified().now_or_never().is_some() {
                lock(&gate.queue).refill();
            }
        };
        for (arrivals, leaving) in steps {
            tickets.extend((0..2 * arrivals).filter_map(|_| gate.take_turn_or_ticket()));
            refill_if_asked();
            tickets.retain(|it| it.number % leaving != 0);
        }
        drop(tickets);
        refill_if_asked();
        let queue = lock(&gate.queue);
        prop_assert!(queue.waiting.is_empty() && queue.free > 0);
        prop_assert_eq!(queue.free + queue.spent, TURNS);
    }
}
