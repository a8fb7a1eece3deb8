//! A simulated process: a tokio runtime with a paused clock, and threads.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fastrand::Rng;
use raft_env::Disk;
use raft_env::net::Network;
use raft_env::sim::Hooks;
use raft_env::simulator::{Environment, Installed};
use raft_env::sync::lock;
use raft_wal::sim::SimDisk;
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;
use tokio::time::Instant;
use turmoil_net::HostId;

use crate::disk::{DiskControl, Timed};
use crate::hooks::ProcessHooks;
use crate::sockets::Sockets;
use crate::threads::SimThreads;

/// The unit of time: that of tokio's timers.
pub(crate) const TICK: Duration = Duration::from_millis(1);

/// The parts of its machine that a process uses.
#[derive(Clone)]
pub(crate) struct Hardware {
    pub(crate) disk: SimDisk,
    pub(crate) control: Arc<Mutex<DiskControl>>,
    pub(crate) sockets: Sockets,
    pub(crate) clock_offset_ms: Rc<Cell<i64>>,
    /// The true wall clock at the beginning of the world.
    pub(crate) epoch: Rc<Cell<Duration>>,
}

/// The operating system of one process.
struct System {
    hardware: Hardware,
    hooks: ProcessHooks,
    threads: SimThreads,
    rng: RefCell<Rng>,
    /// The start of the process, by its own clock and by that of the world.
    started: (Instant, Duration),
    suspended: Cell<Duration>,
}

impl System {
    /// The time of the world as far as this process has got.
    fn world_time(&self) -> Duration {
        self.started.1 + self.started.0.elapsed() + self.suspended.get()
    }

    /// A task blocks the runtime, so virtual time cannot pass: runs the threads without delays
    /// until the task can continue.
    fn block_runtime(&self, timeout: Option<Duration>, ready: &mut dyn FnMut() -> bool) {
        const ROUNDS_MAX: usize = 1000;
        if ready() {
            return;
        }
        tracing::debug!("a task blocks its runtime");
        let stalled = self.threads.stall(None);
        lock(&self.hardware.control).is_hurried = true;
        let is_ready = (0..ROUNDS_MAX).any(|_| {
            self.threads.run_round();
            ready()
        });
        lock(&self.hardware.control).is_hurried = false;
        self.threads.stall(stalled);
        assert!(is_ready || timeout.is_some(), "deadlock: a task blocks its runtime for ever");
    }
}

impl Environment for System {
    fn now(&self) -> std::time::Instant {
        Instant::now().into_std()
    }

    fn wall_clock(&self) -> SystemTime {
        let millis = (self.hardware.epoch.get() + self.world_time()).as_millis() as u64;
        let offset = self.hardware.clock_offset_ms.get();
        UNIX_EPOCH + Duration::from_millis(millis.saturating_add_signed(offset))
    }

    fn suspended(&self) -> Duration {
        self.suspended.get()
    }

    fn random(&self) -> u64 {
        self.rng.borrow_mut().u64(..)
    }

    fn disk(&self, _: &Path) -> Arc<dyn Disk> {
        let inner = self.hardware.disk.clone();
        Arc::new(Timed { inner, control: Arc::clone(&self.hardware.control) })
    }

    fn network(&self) -> Option<Arc<dyn Network>> {
        Some(Arc::new(self.hardware.sockets.clone()))
    }

    fn hooks(&self) -> Option<&dyn Hooks> {
        Some(&self.hooks)
    }

    fn spawn(&self, name: String, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        self.threads.spawn(&name, work)
    }

    fn block(&self, timeout: Option<Duration>, ready: &mut dyn FnMut() -> bool) {
        match self.threads.is_in_thread() {
            true => self.threads.block(timeout, ready),
            false => self.block_runtime(timeout, ready),
        }
    }
}

pub(crate) struct SimProcess {
    system: Rc<System>,
    host: HostId,
    runtime: Runtime,
    tasks: LocalSet,
    /// The time of the world up to which it has run.
    time: Duration,
    /// When it must run next.
    pub(crate) due: Duration,
}

impl SimProcess {
    pub(crate) fn start(
        hardware: Hardware,
        hooks: ProcessHooks,
        host: HostId,
        mut rng: Rng,
        now: Duration,
    ) -> Self {
        let mut builder = Builder::new_current_thread();
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&rng.u64(..).to_le_bytes()));
        let runtime = builder.enable_time().start_paused(true).build();
        let runtime = runtime.expect("a runtime without I/O needs nothing of the system");
        let system = System {
            hooks,
            threads: SimThreads::new(rng.fork()),
            rng: RefCell::new(rng),
            started: (runtime.block_on(async { Instant::now() }), now),
            suspended: Cell::default(),
            hardware: Hardware { disk: hardware.disk.for_this_boot(), ..hardware },
        };
        Self { system: Rc::new(system), host, runtime, tasks: LocalSet::new(), time: now, due: now }
    }

    /// Makes this the process that calls `raft-env` and the sockets.
    fn enter(&self) -> Installed {
        turmoil_net::set_current(self.host);
        raft_env::simulator::install(Rc::clone(&self.system) as _)
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.tasks.spawn_local(task);
    }

    pub(crate) fn stall_threads(&self, prefix: Option<String>) {
        self.system.threads.stall(prefix);
    }

    /// Runs the tasks up to this time.
    pub(crate) fn run_tasks(&mut self, until: Duration) {
        let Some(time) = until.checked_sub(self.time).filter(|time| !time.is_zero()) else {
            return;
        };
        let _entered = self.enter();
        self.tasks.block_on(&self.runtime, async { tokio::time::sleep(time).await });
        self.time = until;
    }

    /// Runs tasks and threads in the tick that begins now. If nothing happens, the next step is at
    /// `idle_until`.
    pub(crate) fn step(&mut self, now: Duration, idle_until: Duration) {
        self.run_tasks(now + TICK);
        let _entered = (self.enter(), self.runtime.enter());
        let wait = self.system.threads.run().map(|at| at.saturating_duration_since(Instant::now()));
        self.due = wait.map_or(idle_until, |wait| idle_until.min(self.time.saturating_add(wait)));
    }

    /// Skips the time up to now, in which the process did not run. The monotonic clock misses it if
    /// the machine was suspended.
    pub(crate) fn skip_time(&mut self, now: Duration, was_suspended: bool) {
        let missed = now.saturating_sub(self.time);
        (self.time, self.due) = (self.time + missed, now);
        if was_suspended {
            self.system.suspended.set(self.system.suspended.get() + missed);
        } else {
            // The first poll moves the clock, and then yields.
            let _entered = (self.enter(), self.runtime.enter());
            let _ = futures_util::FutureExt::now_or_never(tokio::time::advance(missed));
        }
    }

    /// Drops all that the process owns. That closes its sockets; its disk must fail already.
    pub(crate) fn kill(self) {
        let _entered = self.enter();
        let Self { system, runtime, tasks, .. } = self;
        let handle = runtime.handle().clone();
        let _in_runtime = handle.enter();
        system.threads.kill();
        drop(tasks);
        drop(runtime);
        system.threads.kill();
    }
}
