use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use futures_util::FutureExt as _;
use proptest::prelude::*;
use tokio::task::JoinSet;
use tokio::time::{advance, timeout};

use super::*;
use crate::departure::Departure;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The time for which a request keeps one of four permits, so the capacity is 100 a second.
const WORK: Duration = Duration::from_millis(40);

/// When a request has arrived, and when it was answered, if it was.
type Call = (Instant, Option<Instant>);

async fn call(queue: Queue) -> Call {
    let arrived = Instant::now();
    let until = wait_end(arrived, arrived + TIMEOUT);
    let Some(_permit) = queue.acquire(1, Priority::New, until).await else {
        return (arrived, None);
    };
    sleep(WORK).await;
    (arrived, Some(Instant::now()))
}

/// The calls of phases, each of so many calls with a pause between them, in order of arrival.
async fn offer(phases: &[(usize, u64)]) -> Vec<Call> {
    let (queue, mut calls) = (Queue::new(4), Vec::new());
    for &(count, pause_ms) in phases {
        for _ in 0..count {
            calls.push(tokio::spawn(call(queue.clone())));
            if pause_ms > 0 {
                sleep(Duration::from_millis(pause_ms)).await;
            }
        }
    }
    futures_util::future::try_join_all(calls).await.unwrap()
}

fn answered_within(calls: &[Call], patience: Duration) -> usize {
    calls.iter().filter(|(arrived, end)| end.is_some_and(|it| it - *arrived <= patience)).count()
}

/// A standing queue with a capacity of one, its permit, and its tickets, oldest first.
async fn standing_queue() -> (Queue, Permit, Vec<Ticket>) {
    let queue = Queue::new(1);
    let mut permit = queue.try_acquire(1).unwrap();
    let mut tickets = Vec::new();
    while !lock(&queue.0).discipline.is_standing() {
        tickets.extend([(); 2].map(|()| queue.join(1, Priority::New)));
        advance(OVERDUE * 2).await;
        drop(permit);
        permit = take_granted(&mut tickets);
    }
    (queue, permit, tickets)
}

fn take_granted(tickets: &mut Vec<Ticket>) -> Permit {
    let granted = |(at, it): (usize, &mut Ticket)| Some((at, it.grant.try_recv().ok()?));
    let (at, permit) = tickets.iter_mut().enumerate().find_map(granted).unwrap();
    tickets.remove(at);
    permit
}

#[tokio::test(start_paused = true)]
async fn overload_by_callers_who_leave_unseen_serves_most_of_the_capacity() {
    let calls = offer(&[(6000, 3), (300, 30)]).await;
    let (spike, calm) = calls.split_at(6000);
    assert!(answered_within(spike, Duration::from_secs(1)) > 1800 * 8 / 10);
    assert_eq!(answered_within(calm, Duration::from_secs(1)), calm.len());
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: left to the gate"]
async fn overload_by_callers_who_leave_before_they_are_overdue_serves_most_of_the_capacity() {
    const PATIENCE: Duration = Duration::from_millis(200);
    let (queue, mut calls) = (Queue::new(4), Vec::new());
    for _ in 0..6000 {
        let departure = Departure::default();
        let mut served = tokio::spawn(departure.scope(call(queue.clone())));
        calls.push(tokio::spawn(async move {
            let answer = timeout(PATIENCE, &mut served).await;
            departure.announce(&Context::from_waker(std::task::Waker::noop()));
            answer.is_ok_and(|it| it.unwrap().1.is_some())
        }));
        sleep(Duration::from_millis(3)).await;
    }
    let answers = futures_util::future::try_join_all(calls).await.unwrap();
    assert!(answers.iter().filter(|is_answered| **is_answered).count() > 1800 * 7 / 10);
}

#[tokio::test(start_paused = true)]
async fn burst_that_fits_the_time_limit_succeeds_whole() {
    for phases in [[(850, 0)], [(850, 2)], [(850, 5)], [(850, 8)]] {
        assert_eq!(answered_within(&offer(&phases).await, TIMEOUT), 850);
    }
}

#[tokio::test(start_paused = true)]
async fn standing_queue_without_arrivals_drains_in_order() {
    // Twice the capacity, for seven seconds.
    let calls = offer(&[(1400, 5)]).await;
    let quiet = calls.last().unwrap().0 + OVERDUE + 3 * WORK;
    let ends = Vec::from_iter(calls.iter().map(|(_, end)| end.unwrap()));
    assert!(!ends.is_sorted(), "it was a standing queue");
    assert!(ends.iter().filter(|end| **end > quiet).is_sorted());
}

#[tokio::test(start_paused = true)]
async fn newcomer_to_quiet_standing_queue_does_not_wait_for_backlog() {
    let calls = offer(&[(1000, 5), (1, 1000), (1, 0)]).await;
    assert_eq!(answered_within(&calls[1001..], OVERDUE), 1);
}

#[tokio::test(start_paused = true)]
async fn slow_queue_that_drains_stays_in_order() {
    let calls = offer(&[(400, 0), (400, 20)]).await;
    assert!(calls.iter().map(|(_, end)| end.unwrap()).is_sorted());
}

#[tokio::test(start_paused = true)]
async fn fixed_number_of_callers_all_succeed() {
    let (queue, mut callers) = (Queue::new(4), JoinSet::new());
    let (end, failures) = (Instant::now() + 3 * TIMEOUT, Arc::new(AtomicUsize::new(0)));
    for _ in 0..400 {
        let (queue, failures) = (queue.clone(), Arc::clone(&failures));
        callers.spawn(async move {
            while Instant::now() < end {
                failures.fetch_add(call(queue.clone()).await.1.is_none().into(), Relaxed);
            }
        });
    }
    callers.join_all().await;
    assert_eq!(failures.load(Relaxed), 0);
}

#[tokio::test(start_paused = true)]
async fn begun_work_goes_first_and_is_not_evicted() {
    let (queue, permit, mut tickets) = standing_queue().await;
    let begun = queue.join(1, Priority::Begun);
    advance(OVERDUE * 2).await;
    let mut newest = queue.join(1, Priority::New);
    assert!(queue.evict(usize::MAX));
    assert!(tickets.iter_mut().all(|it| matches!(it.now_or_never(), Some(None))));
    drop(permit);
    assert!((&mut newest).now_or_never().is_none());
    drop(begun.await.unwrap());
    assert!(newest.await.is_some());
}

#[tokio::test(start_paused = true)]
async fn draining_queue_evicts_nothing() {
    let queue = Queue::new(1);
    let _waiting = [(); 3].map(|()| queue.join(1, Priority::New));
    advance(TIMEOUT).await;
    assert!(!queue.evict(1));
}

#[tokio::test(start_paused = true)]
async fn heavy_request_is_not_overtaken_once_it_is_chosen() {
    let queue = Queue::new(2);
    let [first, second] = [(); 2].map(|()| queue.try_acquire(1).unwrap());
    let heavy = queue.join(usize::MAX, Priority::New);
    drop(first);
    assert!(queue.try_acquire(1).is_none());
    let mut light = queue.join(1, Priority::Begun);
    drop(second);
    assert!((&mut light).now_or_never().is_none());
    drop(heavy.await.unwrap());
    assert!(light.await.is_some());
}

#[tokio::test(start_paused = true)]
async fn request_whose_caller_has_left_waits_only_briefly() {
    let (queue, departure, begun) = (Queue::new(1), Departure::default(), Instant::now());
    departure.announce(&Context::from_waker(std::task::Waker::noop()));
    let acquire = || departure.scope(queue.acquire(1, Priority::New, begun + TIMEOUT));
    let _permit = acquire().await.unwrap();
    assert!(acquire().await.is_none());
    assert_eq!((begun.elapsed(), queue.waiting()), (ABANDONED_WAIT, 0));
}

proptest! {
    #[test]
    fn permits_are_never_exceeded_or_idle_and_all_come_back(
        steps in prop::collection::vec((0..4_u8, 1..7_usize, any::<prop::sample::Index>()), 1..80),
    ) {
        let (queue, mut tickets, mut permits) = (Queue::new(5), Vec::new(), Vec::new());
        for (step, count, which) in steps {
            match step {
                0 => tickets.push(queue.join(count, Priority::New)),
                1 => tickets.push(queue.join(count, Priority::Begun)),
                2 if !tickets.is_empty() => drop(tickets.remove(which.index(tickets.len()))),
                _ if !permits.is_empty() => drop(permits.remove(which.index(permits.len()))),
                _ => permits.extend(queue.try_acquire(count)),
            }
            tickets.retain_mut(|it| it.grant.try_recv().map(|it| permits.push(it)).is_err());
            prop_assert_eq!(permits.iter().map(|it| it.count).sum::<usize>(), queue.taken());
            prop_assert_eq!(tickets.len(), queue.waiting());
            let state = lock(&queue.0);
            let needs_more = state.chosen.as_ref().is_some_and(|(_, it)| it.count > state.free);
            prop_assert!(tickets.is_empty() || state.free == 0 || needs_more);
        }
        drop((permits, tickets));
        prop_assert_eq!((queue.taken(), queue.waiting()), (0, 0));
    }
}
