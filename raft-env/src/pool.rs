//! Thread pools for blocking work that comes in steps, so that idle work needs no thread.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::ControlFlow;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::sync::{lock, recv, recv_timeout};
use crate::{now, thread};

/// A step that takes longer no longer counts against the size of an elastic pool.
const BLOCKED_AFTER: Duration = Duration::from_millis(250);

/// How long a thread other than the last one stays without work.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// When a [`Worker`] wants its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// After the workers that wait already.
    Again,
    /// When it is woken, and at this time at the latest.
    Wait(Option<Instant>),
    /// Never: the worker ends.
    Done,
}

/// Threads that run the steps of many workers, in turn. Each worker has one step at a time. The
/// threads end when all clones of the pool and all its workers are gone.
#[derive(Clone, Debug)]
pub struct Pool(Arc<PoolOwner>);

#[derive(Debug)]
struct PoolOwner(Arc<PoolShared>);

/// A function that a [`Pool`] calls again and again. Dropping the handle does not end it.
#[derive(Debug)]
pub struct Worker {
    waker: Waker,
    /// Closed when the function has been dropped. In a mutex, so that the handle is `Sync`.
    ended: Mutex<Receiver<()>>,
}

/// Asks for another step of a [`Worker`].
#[derive(Clone, Debug)]
pub struct Waker {
    shared: Arc<PoolShared>,
    id: u64,
}

/// A [`Worker`] that handles the jobs of an unbounded queue, in order. After a drop it still does the
/// queued jobs.
#[derive(Debug)]
pub struct JobQueue<T> {
    /// `None` once the queue is closed.
    jobs: Option<Sender<T>>,
    worker: Worker,
}

struct PoolShared {
    name: String,
    size: usize,
    is_elastic: bool,
    state: Mutex<PoolState>,
}

#[derive(Default)]
struct PoolState {
    workers: BTreeMap<u64, WorkerSlot>,
    ready: VecDeque<u64>,
    timers: BTreeSet<(Instant, u64)>,
    /// The workers in a step, with its start; the oldest first.
    running: Vec<(u64, Instant)>,
    /// The last one is woken first, because its caches are warm.
    parked: Vec<Parked>,
    threads: usize,
    /// Threads that were woken or started, and have not looked for work yet.
    searching: usize,
    last_id: u64,
    is_closed: bool,
}

#[derive(Default)]
struct WorkerSlot {
    /// `None` during a step.
    work: Option<PoolWork>,
    is_woken: bool,
    is_cancelled: bool,
    timer: Option<Instant>,
}

/// The fields are dropped in this order.
struct PoolWork {
    step: Box<dyn FnMut() -> Step + Send>,
    _ends: Sender<()>,
}

struct Parked {
    thread: u64,
    unpark: Sender<()>,
    until: Option<Instant>,
}

impl Pool {
    /// A pool of at most `size` threads with this name.
    ///
    /// # Errors
    /// If the system starts no thread.
    pub fn fixed(name: impl Into<String>, size: usize) -> io::Result<Self> {
        Self::start(name.into(), size, false)
    }

    /// A pool that runs `size` steps at a time, not counting those that have blocked for a quarter
    /// of a second. So a worker that hangs keeps a thread, but stops no other worker.
    ///
    /// # Errors
    /// If the system starts no thread.
    pub fn elastic(name: impl Into<String>, size: usize) -> io::Result<Self> {
        Self::start(name.into(), size, true)
    }

    fn start(name: String, size: usize, is_elastic: bool) -> io::Result<Self> {
        let shared = PoolShared { name, size: size.max(1), is_elastic, state: Mutex::default() };
        let pool = Self(Arc::new(PoolOwner(Arc::new(shared))));
        pool.0.0.start_thread(lock(&pool.0.0.state))?;
        Ok(pool)
    }

    /// Adds a worker. Its first step comes when it is woken. A panic ends only this worker.
    pub fn worker(&self, step: impl FnMut() -> Step + Send + 'static) -> Worker {
        let (shared, (ends, ended)) = (Arc::clone(&self.0.0), mpsc::channel());
        let work = Some(PoolWork { step: Box::new(step), _ends: ends });
        let mut state = lock(&shared.state);
        let id = state.next_id();
        state.workers.insert(id, WorkerSlot { work, ..WorkerSlot::default() });
        drop(state);
        Worker { waker: Waker { shared, id }, ended: Mutex::new(ended) }
    }

    /// Runs a function once.
    pub fn spawn(&self, work: impl FnOnce() + Send + 'static) -> Worker {
        let mut work = Some(work);
        let worker = self.worker(move || {
            if let Some(work) = work.take() {
                work();
            }
            Step::Done
        });
        worker.waker.wake();
        worker
    }

    /// Adds a worker that passes each job of a queue to `handle`, until that breaks.
    pub fn queue<T: Send + 'static>(
        &self,
        mut handle: impl FnMut(T) -> ControlFlow<()> + Send + 'static,
    ) -> JobQueue<T> {
        let (jobs, queue) = mpsc::channel();
        let worker = self.worker(move || match queue.try_recv().map(&mut handle) {
            Ok(ControlFlow::Continue(())) => Step::Again,
            Err(TryRecvError::Empty) => Step::Wait(None),
            Ok(ControlFlow::Break(())) | Err(TryRecvError::Disconnected) => Step::Done,
        });
        JobQueue { jobs: Some(jobs), worker }
    }
}

impl Drop for PoolOwner {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.is_closed = true;
        self.0.dispatch(state);
    }
}

impl Worker {
    /// The waker of this worker.
    #[must_use]
    pub const fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Wakes the worker, and blocks until it has ended.
    pub fn join(&self) {
        self.waker.wake();
        let _: Option<()> = recv(&lock(&self.ended));
    }

    /// Ends the worker without another step. Blocks until a step in progress has ended.
    pub fn cancel(&self) {
        let Waker { shared, id } = &self.waker;
        let mut state = lock(&shared.state);
        let is_idle = state.workers.get_mut(id).is_some_and(|slot| {
            slot.is_cancelled = true;
            slot.work.is_some()
        });
        let removed = is_idle.then(|| state.remove(*id));
        shared.dispatch(state);
        drop(removed);
        self.join();
    }
}

impl Waker {
    /// Lets the worker have a step that begins after this call. Never blocks.
    pub fn wake(&self) {
        let mut state = lock(&self.shared.state);
        if state.wake(self.id) {
            self.shared.dispatch(state);
        }
    }
}

impl<T> JobQueue<T> {
    /// Queues a job, or drops it if the worker has ended.
    pub fn push(&self, job: T) {
        let _ = self.jobs.as_ref().map(|jobs| jobs.send(job));
        self.worker.waker.wake();
    }

    /// Blocks until all jobs are done.
    pub fn finish(mut self) {
        self.jobs = None;
        self.worker.join();
    }

    /// Drops the queued jobs. Blocks until the one in progress is done.
    pub fn cancel(&self) {
        self.worker.cancel();
    }
}

impl<T> Drop for JobQueue<T> {
    fn drop(&mut self) {
        self.jobs = None;
        self.worker.waker.wake();
    }
}

impl PoolState {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Returns whether the worker has become ready.
    fn wake(&mut self, id: u64) -> bool {
        let Some(slot) = self.workers.get_mut(&id) else { return false };
        let is_new = !std::mem::replace(&mut slot.is_woken, true) && slot.work.is_some();
        if is_new {
            self.ready.push_back(id);
        }
        is_new
    }

    /// The caller drops the slot after it has released the lock.
    fn remove(&mut self, id: u64) -> Option<WorkerSlot> {
        let slot = self.workers.remove(&id)?;
        if let Some(at) = slot.timer {
            self.timers.remove(&(at, id));
        }
        Some(slot)
    }

    fn begin_step(&mut self, now: Instant) -> Option<(u64, PoolWork)> {
        while let Some(id) = self.ready.pop_front() {
            let Some(slot) = self.workers.get_mut(&id) else { continue }; // It was cancelled.
            if let Some(at) = slot.timer.take() {
                self.timers.remove(&(at, id));
            }
            slot.is_woken = false;
            self.running.push((id, now));
            return Some((id, slot.work.take().expect("a ready worker is in no step")));
        }
        None
    }

    /// Returns the work if the worker has ended.
    fn end_step(&mut self, id: u64, work: PoolWork, step: Step) -> Option<PoolWork> {
        self.running.retain(|(other, _)| *other != id);
        let goes_on = |slot: &&mut WorkerSlot| step != Step::Done && !slot.is_cancelled;
        let Some(slot) = self.workers.get_mut(&id).filter(goes_on) else {
            self.remove(id);
            return Some(work);
        };
        slot.work = Some(work);
        slot.is_woken |= step == Step::Again;
        if slot.is_woken {
            self.ready.push_back(id);
        } else if let Step::Wait(Some(at)) = step {
            slot.timer = Some(at);
            self.timers.insert((at, id));
        }
        None
    }

    fn fire_timers(&mut self, now: Instant) {
        while let Some(&(at, id)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.remove(&(at, id));
            self.wake(id);
        }
    }

    fn is_finished(&self) -> bool {
        self.is_closed && self.workers.is_empty()
    }
}

impl PoolShared {
    /// When the pool may begin another step; `None` if it may at any time.
    fn full_until(&self, state: &PoolState) -> Option<Instant> {
        let oldest_that_counts = state.running.len().checked_sub(self.size)?;
        Some(state.running[oldest_that_counts].1 + BLOCKED_AFTER)
    }

    /// When a thread must look for work next, if no parked one does so by then.
    fn unattended_deadline(&self, state: &PoolState, now: Instant) -> Option<Instant> {
        let due = if state.ready.is_empty() { state.timers.first()?.0 } else { now };
        let due = self.full_until(state).map_or(due, |until| until.max(due));
        let is_attended = |it: &Parked| it.until.is_some_and(|until| until <= due);
        (due <= now || !state.parked.iter().any(is_attended)).then_some(due)
    }

    /// Wakes or starts a thread if one is needed, and releases the lock.
    fn dispatch(self: &Arc<Self>, mut state: MutexGuard<'_, PoolState>) {
        let is_needed = || state.is_finished() || self.unattended_deadline(&state, now()).is_some();
        if state.searching > 0 || !is_needed() {
            return;
        }
        if let Some(Parked { unpark, .. }) = state.parked.pop() {
            state.searching += 1;
            drop(state);
            let _ = unpark.send(());
        } else if !state.is_finished() && (self.is_elastic || state.threads < self.size) {
            let _ = self.start_thread(state); // The other threads do the work, later.
        }
    }

    fn start_thread(self: &Arc<Self>, mut state: MutexGuard<'_, PoolState>) -> io::Result<()> {
        state.threads += 1;
        state.searching += 1;
        let id = state.next_id();
        drop(state);
        let thread = PoolThread { shared: Arc::clone(self), id, duty: Duty::Searching };
        thread::spawn(self.name.clone(), move || thread.run()).map(drop)
    }
}

impl std::fmt::Debug for PoolShared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pool").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A thread of a pool. Dropping it takes it out of the pool, also after a panic.
struct PoolThread {
    shared: Arc<PoolShared>,
    id: u64,
    duty: Duty,
}

/// What the pool has on record for a thread.
enum Duty {
    Searching,
    Running(u64),
    Parked,
    Retired,
}

impl PoolThread {
    fn run(mut self) {
        let (shared, (unpark, unparked)) = (Arc::clone(&self.shared), mpsc::channel());
        let (mut state, mut idle_since) = (lock(&shared.state), None);
        state.searching -= 1;
        loop {
            let now = now();
            state.fire_timers(now);
            if shared.full_until(&state).is_none_or(|until| until <= now)
                && let Some((id, mut work)) = state.begin_step(now)
            {
                (self.duty, idle_since) = (Duty::Running(id), None);
                shared.dispatch(state);
                let step = (work.step)();
                state = lock(&shared.state);
                if let Some(ended) = state.end_step(id, work, step) {
                    drop(state);
                    drop(ended);
                    state = lock(&shared.state);
                }
                continue;
            }
            let due = shared.unattended_deadline(&state, now);
            let leaves_at = *idle_since.get_or_insert(now) + IDLE_MAX;
            let may_leave = due.is_none() && !state.parked.is_empty();
            if state.is_finished() || may_leave && leaves_at <= now {
                (self.duty, state.threads) = (Duty::Retired, state.threads - 1);
                return shared.dispatch(state);
            }
            let until = due.or(may_leave.then_some(leaves_at));
            state.parked.push(Parked { thread: self.id, unpark: unpark.clone(), until });
            self.duty = Duty::Parked;
            drop(state);
            let _ = match until {
                Some(until) => recv_timeout(&unparked, until.saturating_duration_since(now)).ok(),
                None => recv(&unparked),
            };
            state = lock(&shared.state);
            self.leave_parking(&mut state);
        }
    }

    fn leave_parking(&self, state: &mut PoolState) {
        match state.parked.iter().position(|it| it.thread == self.id) {
            Some(place) => drop(state.parked.remove(place)),
            None => state.searching -= 1,
        }
    }
}

impl Drop for PoolThread {
    fn drop(&mut self) {
        let mut state = lock(&self.shared.state);
        match self.duty {
            Duty::Retired => return,
            Duty::Searching => state.searching -= 1,
            Duty::Parked => self.leave_parking(&mut state),
            Duty::Running(id) => {
                state.running.retain(|(other, _)| *other != id);
                state.remove(id);
            }
        }
        state.threads -= 1;
        if matches!(self.duty, Duty::Running(_)) {
            return drop(self.shared.start_thread(state));
        }
        // No worker would ever run again, so those who wait for one must not wait for ever.
        let orphans = (state.threads == 0).then(|| std::mem::take(&mut state.workers));
        drop(state);
        drop(orphans);
    }
}

#[cfg(test)]
mod tests;
