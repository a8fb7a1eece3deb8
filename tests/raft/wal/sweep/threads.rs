//! The threads of the log as coroutines, on a simulated clock. So a seed repeats the order of all disk
//! calls, and the log's pauses take no time.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use generator::{Generator, Gn};
use raft_env::Disk;
use raft_env::simulator::Environment;
use wal_tests::Random;

const STACK_WORDS: usize = (1 << 20) / size_of::<usize>();

/// A thread that could go on lets the others run once in so many times.
const PREEMPT_ONE_IN: u64 = 4;

/// A process that runs for longer hangs.
const ELAPSED_MAX: Duration = Duration::from_mins(2);

/// Runs `main`, and then the threads that it has started, until all have ended.
pub(super) fn run<T>(seed: u64, main: impl FnOnce() -> T) -> T {
    let threads = Rc::new(Threads {
        coroutines: RefCell::default(),
        random: RefCell::new(Random(seed)),
        started: Instant::now(),
        elapsed: Cell::default(),
        wake_at: Cell::default(),
        is_in_coroutine: Cell::default(),
        has_progressed: Cell::default(),
    });
    let _installed = raft_env::simulator::install(threads.clone());
    let outcome = main();
    threads.block(None, &mut || threads.coroutines.borrow().is_empty());
    outcome
}

struct Threads {
    coroutines: RefCell<Vec<Generator<'static, (), ()>>>,
    random: RefCell<Random>,
    started: Instant,
    elapsed: Cell<Duration>,
    /// The earliest end of a wait with a timeout.
    wake_at: Cell<Option<Duration>>,
    is_in_coroutine: Cell<bool>,
    has_progressed: Cell<bool>,
}

impl Threads {
    /// Lets each other thread run. The clock moves only if all threads wait.
    fn pause(&self, until: Option<Duration>) {
        if self.is_in_coroutine.get() {
            self.wake_at.set([self.wake_at.get(), until].into_iter().flatten().min());
            #[expect(deprecated, reason = "the scoped form cannot yield from a nested call")]
            return generator::yield_with(());
        }
        self.wake_at.set(until);
        let mut coroutines = self.coroutines.take();
        self.is_in_coroutine.set(true);
        coroutines.retain_mut(|coroutine| {
            coroutine.resume();
            !coroutine.is_done()
        });
        self.is_in_coroutine.set(false);
        self.coroutines.borrow_mut().splice(..0, coroutines);
        if !self.has_progressed.take() {
            let wake_at = self.wake_at.get().filter(|it| *it < ELAPSED_MAX);
            self.elapsed.set(wake_at.expect("the log hangs"));
        }
    }
}

impl Environment for Threads {
    fn now(&self) -> Instant {
        self.started + self.elapsed.get()
    }

    fn wall_clock(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.elapsed.get()
    }

    fn random(&self) -> u64 {
        self.random.borrow_mut().next()
    }

    fn disk(&self, _: &Path) -> Arc<dyn Disk> {
        unreachable!("each log is given its disk")
    }

    fn spawn(&self, _name: String, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        self.has_progressed.set(true);
        let coroutine = Gn::<()>::new_opt(STACK_WORDS, || {
            raft_env::thread::sleep(Duration::ZERO); // Its start counts as progress.
            work();
        });
        self.coroutines.borrow_mut().push(coroutine);
        Ok(())
    }

    fn block(&self, timeout: Option<Duration>, ready: &mut dyn FnMut() -> bool) {
        let deadline = timeout.map(|it| self.elapsed.get().saturating_add(it));
        if self.random().is_multiple_of(PREEMPT_ONE_IN) {
            self.has_progressed.set(true);
            self.pause(None);
        }
        while !ready() && deadline.is_none_or(|it| self.elapsed.get() < it) {
            self.pause(deadline);
        }
        self.has_progressed.set(true);
    }
}
