//! The threads of a simulated process, as coroutines.
//!
//! A thread runs until it blocks through `raft-env`. It has no waker: after each poll of the
//! process's tasks, every thread checks whether it can go on.

use std::cell::{Cell, RefCell};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;
use generator::{Generator, Gn};
use tokio::time::Instant;

/// As much as `std` gives a thread, in words. Only the pages in use take memory.
const STACK_WORDS: usize = (2 << 20) / size_of::<usize>();

/// A thread that could go on waits for the next run once in so many times.
const PREEMPT_ONE_IN: u8 = 16;

/// How often all threads may run before the tasks are polled.
const ROUNDS_MAX: usize = 4;

/// In a killed process, destructors run, and so may a thread that has caught its unwinding. Their timeouts
/// pass at once. After so many they stand still, or a thread that waits in a loop would never yield.
const TIMEOUTS_AFTER_KILL_MAX: u32 = 1000;

/// The payload with which the threads of a killed process unwind.
struct Killed;

struct SimThread {
    name: Rc<str>,
    coroutine: Generator<'static, (), ()>,
}

pub(crate) struct SimThreads {
    all: RefCell<Vec<SimThread>>,
    /// The name of the thread that runs; `None` while tasks run.
    running: RefCell<Option<Rc<str>>>,
    rng: RefCell<Rng>,
    has_progressed: Cell<bool>,
    /// The earliest end of a wait with a timeout.
    wake_at: Cell<Option<Instant>>,
    is_killed: Cell<bool>,
    /// Whether the running thread may be unwinding. All share the flag of `std`, which alone would
    /// keep a thread alive while the destructor of another waits for it.
    may_be_unwinding: Cell<bool>,
    timeouts_after_kill: Cell<u32>,
    /// Threads whose name begins like this stand still.
    stalled: RefCell<Option<String>>,
}

impl SimThreads {
    pub(crate) fn new(rng: Rng) -> Self {
        Self {
            all: RefCell::default(),
            running: RefCell::default(),
            rng: RefCell::new(rng),
            has_progressed: Cell::new(false),
            wake_at: Cell::new(None),
            is_killed: Cell::new(false),
            may_be_unwinding: Cell::new(false),
            timeouts_after_kill: Cell::new(0),
            stalled: RefCell::default(),
        }
    }

    pub(crate) fn spawn(&self, name: &str, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        if self.is_killed.get() {
            return Err(io::Error::other("the process was killed"));
        }
        let coroutine = Gn::<()>::new_opt(STACK_WORDS, move || {
            // The panic hook has recorded any panic but `Killed`.
            let _ = catch_unwind(AssertUnwindSafe(move || {
                raft_env::thread::sleep(Duration::ZERO); // The process may be killed already.
                work();
            }));
        });
        self.all.borrow_mut().push(SimThread { name: name.into(), coroutine });
        Ok(())
    }

    /// Stops these threads at one of their next waits, where they keep any lock that they have just
    /// got. Returns those that were stalled before.
    pub(crate) fn stall(&self, prefix: Option<String>) -> Option<String> {
        self.stalled.replace(prefix)
    }

    pub(crate) fn is_in_thread(&self) -> bool {
        self.running.borrow().is_some()
    }

    /// Runs the threads until all wait. Returns when they or the tasks must run next.
    pub(crate) fn run(&self) -> Option<Instant> {
        let rounds = (0..ROUNDS_MAX).take_while(|_| self.run_round()).count();
        // A thread that has done something may have woken a task.
        if rounds > 0 { Some(Instant::now()) } else { self.wake_at.get() }
    }

    /// Resumes each thread once. Returns whether any has done something.
    pub(crate) fn run_round(&self) -> bool {
        self.wake_at.set(None);
        let mut threads = self.all.take();
        self.rng.borrow_mut().shuffle(&mut threads);
        threads.retain_mut(|SimThread { name, coroutine }| {
            self.running.replace(Some(Rc::clone(name)));
            self.may_be_unwinding.set(false); // For a new thread. The others restore their own.
            coroutine.resume();
            self.has_progressed.set(self.has_progressed.get() || coroutine.is_done());
            !coroutine.is_done()
        });
        self.running.replace(None);
        let spawned = self.all.replace(threads);
        self.all.borrow_mut().extend(spawned);
        self.has_progressed.take()
    }

    /// Blocks the running thread.
    pub(crate) fn block(&self, timeout: Option<Duration>, ready: &mut dyn FnMut() -> bool) {
        let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        self.unwind_if_killed();
        while !ready() && !deadline.is_some_and(|it| self.has_timed_out(it)) {
            self.suspend(deadline);
        }
        self.has_progressed.set(true);
        if self.is_stalled() && self.rng.borrow_mut().u8(..3) == 0 {
            while self.is_stalled() {
                self.suspend(None);
            }
            self.has_progressed.set(true);
        } else if self.rng.borrow_mut().u8(..PREEMPT_ONE_IN) == 0 {
            let until = Instant::now() + Duration::from_millis(1);
            self.suspend(Some(until));
            self.has_progressed.set(true);
        }
    }

    fn has_timed_out(&self, deadline: Instant) -> bool {
        if !self.is_killed.get() {
            return Instant::now() >= deadline;
        }
        self.timeouts_after_kill.update(|count| count.saturating_add(1));
        self.timeouts_after_kill.get() <= TIMEOUTS_AFTER_KILL_MAX
    }

    fn is_stalled(&self) -> bool {
        let (running, stalled) = (self.running.borrow(), self.stalled.borrow());
        running.as_ref().zip(stalled.as_ref()).is_some_and(|(name, it)| name.starts_with(it))
    }

    fn suspend(&self, until: Option<Instant>) {
        self.wake_at.set([self.wake_at.get(), until].into_iter().flatten().min());
        let may_be_unwinding = std::thread::panicking();
        #[expect(deprecated, reason = "the scoped form cannot yield from a nested call")]
        generator::yield_with(());
        self.may_be_unwinding.set(may_be_unwinding);
        self.unwind_if_killed();
    }

    fn unwind_if_killed(&self) {
        // A destructor that runs during the unwinding may wait for another thread.
        let is_unwinding = self.may_be_unwinding.get() && std::thread::panicking();
        if self.is_killed.get() && !is_unwinding {
            self.may_be_unwinding.set(true);
            resume_unwind(Box::new(Killed));
        }
    }

    /// Unwinds the threads, as far as they do not wait for tasks.
    pub(crate) fn kill(&self) {
        self.is_killed.set(true);
        self.stall(None);
        while self.run_round() {}
    }
}

impl Drop for SimThreads {
    fn drop(&mut self) {
        // These threads wait for ever. Dropping one would run destructors outside its process.
        std::mem::forget(self.all.take().into_iter().map(|it| it.coroutine).collect::<Vec<_>>());
    }
}
