//! Time slices for rendering: handlers share their threads with Raft, and must let it run in between.
//!
//! Work is measured. When it has used up a **time slice**, further work waits until the scheduler has
//! run all else that is ready. So heartbeats and probes wait for about one slice and one piece of work,
//! however many requests have become ready together. A request enters a slice only when its data
//! is fresh enough, so waiting for a far leader holds up nothing.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use leaderboard_app_http::budget::AnswerBudget;
use leaderboard_app_http::queue::{self, Permit, Priority, Queue};
use leaderboard_app_state::leaderboard::Leaderboard;
use raft_env::sim;
use raft_grpc::{Consistency, RaftHandle, ReadError, ReadGuard};
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

const SLICE_MICROSECONDS: usize = 4000;

/// The kinds of work, each with a queue, so that none waits behind a crowd of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    LightRead,
    /// A read of many rows. It also waits until there is room for a long answer.
    HeavyRead,
    /// A search, a read of the staff, or the answer to a ban.
    Scan,
    /// Reading a list of scores, or writing its results.
    List,
    /// The next step of a ranking that clients follow.
    Feed,
}

/// So many requests of each queue compete for the next slice.
const CONTENDERS: [usize; 5] = [32, 4, 8, 8, 8];

/// Admits work to the current time slice.
pub(crate) struct TimeSlicer {
    queues: [Queue; CONTENDERS.len()],
    slice: Arc<Slice>,
    answers: AnswerBudget,
}

struct Slice {
    microseconds: u64,
    spent: AtomicU64,
    renewed: Notify,
}

/// The time until this is dropped counts against the slice.
pub(crate) struct SliceGuard<'a> {
    slice: &'a Arc<Slice>,
    begun: Instant,
}

/// The state, and the guard under which to render from it.
pub(crate) type StateInSlice<'a> = (ReadGuard<'a, Leaderboard>, SliceGuard<'a>);

impl TimeSlicer {
    pub(crate) fn new(answers: AnswerBudget) -> Self {
        let microseconds = sim::knob("microseconds of a time slice", SLICE_MICROSECONDS, 1) as u64;
        let slice = Slice { microseconds, spent: AtomicU64::new(0), renewed: Notify::new() };
        Self { queues: CONTENDERS.map(Queue::new), slice: Arc::new(slice), answers }
    }

    /// Enters the slice, unless the work must wait, or other work of its kind does.
    pub(crate) fn try_enter(&self, work: Work) -> Option<SliceGuard<'_>> {
        let is_first = self.queues[work as usize].taken() == 0;
        is_first.then(|| self.begin(work)).flatten()
    }

    /// Enters a slice, for work that needs no state. `None` if that is not possible in time.
    pub(crate) async fn enter(&self, work: Work, time_left: Duration) -> Option<SliceGuard<'_>> {
        let until = queue::wait_end(Instant::now(), Instant::now() + time_left);
        let contender = self.queues[work as usize].acquire(1, Priority::New, until).await?;
        Some(self.compete(work, contender).await)
    }

    /// The same for the answer to a write that has run, and so must get one.
    pub(crate) async fn enter_for_answer(&self, work: Work) -> SliceGuard<'_> {
        let contender = self.queues[work as usize].join(1, Priority::Begun).await;
        self.compete(work, contender.expect("begun work is not evicted")).await
    }

    async fn compete(&self, work: Work, _contender: Permit) -> SliceGuard<'_> {
        loop {
            if let Some(guard) = self.begin(work) {
                return guard;
            }
            self.wait_until_possible(work).await;
        }
    }

    /// Enters a slice, and locks the state as it is then. The state is not locked during the wait,
    /// which would stop the node from applying entries.
    ///
    /// # Errors
    /// [`ReadError::Busy`] if that is not possible in time.
    pub(crate) async fn enter_with_state<'a>(
        &'a self,
        work: Work,
        priority: Priority,
        raft: &'a RaftHandle<Leaderboard>,
        time_left: Duration,
    ) -> Result<StateInSlice<'a>, ReadError> {
        let deadline = Instant::now() + time_left;
        let until = queue::wait_end(Instant::now(), deadline);
        let contender = self.queues[work as usize].acquire(1, priority, until).await;
        let _contender = contender.ok_or(ReadError::Busy)?;
        loop {
            timeout_at(until, self.wait_until_possible(work)).await.map_err(|_| ReadError::Busy)?;
            let time_left = deadline.saturating_duration_since(Instant::now());
            let state = raft.read_within(Consistency::Stale, time_left).await?;
            // Others may have waited for the same lock.
            if let Some(guard) = self.begin(work) {
                return Ok((state, guard));
            }
        }
    }

    fn begin(&self, work: Work) -> Option<SliceGuard<'_>> {
        let has_room = || work != Work::HeavyRead || self.answers.long_answers().has_room();
        (!self.slice.is_spent() && has_room())
            .then(|| SliceGuard { slice: &self.slice, begun: Instant::now() })
    }

    async fn wait_until_possible(&self, work: Work) {
        if work == Work::HeavyRead {
            self.answers.long_answers().wait_for_room().await;
        }
        let renewed = self.slice.renewed.notified();
        if self.slice.is_spent() {
            sim::probe("a request waits for the next time slice");
            renewed.await;
        }
    }
}

impl Slice {
    fn is_spent(&self) -> bool {
        self.spent.load(SeqCst) >= self.microseconds
    }
}

impl Drop for SliceGuard<'_> {
    fn drop(&mut self) {
        let limit = self.slice.microseconds;
        // Never nothing, so that a simulation, whose work takes no time, uses slices up too.
        let cost = self.begun.elapsed().as_micros().clamp(1, limit.into()) as u64;
        let before = self.slice.spent.fetch_add(cost, SeqCst);
        if before < limit && before + cost >= limit {
            let slice = Arc::clone(self.slice);
            tokio::spawn(async move {
                yield_now().await;
                slice.spent.store(0, SeqCst);
                slice.renewed.notify_waiters();
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use futures_util::FutureExt as _;
    use leaderboard_app_http::budget::AnswerKind;
    use raft_env::sync::lock;
    use tokio::task::JoinSet;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// Does work that takes a whole slice.
    async fn spend_slice(slicer: &TimeSlicer, work: Work) {
        let mut guard = slicer.enter(work, TIMEOUT).await.unwrap();
        guard.begun -= Duration::from_micros(SLICE_MICROSECONDS as u64);
    }

    #[tokio::test(start_paused = true)]
    async fn burst_of_costly_work_lets_other_tasks_and_kinds_run_and_keeps_its_order() {
        let slicer = Arc::new(TimeSlicer::new(AnswerBudget::default()));
        let (done, mut burst) = (Arc::new(Mutex::new(Vec::new())), JoinSet::new());
        for number in 0..40 {
            let (slicer, done) = (Arc::clone(&slicer), Arc::clone(&done));
            burst.spawn(async move {
                spend_slice(&slicer, Work::HeavyRead).await;
                lock(&done).push(number);
            });
        }
        let seen = Arc::clone(&done);
        let others = tokio::spawn(async move {
            assert_eq!(lock(&seen).len(), 1, "as for a heartbeat");
            slicer.enter(Work::LightRead, TIMEOUT).await.unwrap();
            assert!(lock(&seen).len() <= 1 + CONTENDERS[Work::HeavyRead as usize]);
        });
        others.await.unwrap();
        burst.join_all().await;
        assert_eq!(*lock(&done), Vec::from_iter(0..40));
    }

    #[tokio::test(start_paused = true)]
    async fn heavy_read_waits_for_room_while_other_work_passes() {
        let answers = AnswerBudget::default();
        let slicer = TimeSlicer::new(answers.clone());
        let unread = answers.hold(vec![0; 16 << 20].into(), usize::MAX, AnswerKind::Read);
        let mut heavy = Box::pin(slicer.enter(Work::HeavyRead, TIMEOUT));
        assert!(heavy.as_mut().now_or_never().is_none());
        assert!(
            slicer.try_enter(Work::LightRead).is_some() && slicer.try_enter(Work::List).is_some()
        );
        drop(unread);
        assert!(heavy.now_or_never().is_some());
    }
}
