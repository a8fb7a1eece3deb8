//! The scheduler: it runs the test, the machines and the network in one thread on virtual time.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::hash::Hasher as _;
use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::{Either, select};
use raft_env::sync::lock;

use crate::fabric::{Fabric, Link};
use crate::hooks::{FactMatcher, WorldHooks};
use crate::machine::{Machine, WorldShared};
use crate::process::TICK;
use crate::trace::TraceBuffer;

/// See [`World::set_idle_interval`].
const IDLE_INTERVAL: Duration = Duration::from_millis(10);

/// See [`World::set_epoch`].
const EPOCH: Duration = Duration::from_secs(1_767_614_400);

/// A test that takes longer waits for something that will not happen.
const TIME_MAX: Duration = Duration::from_hours(1);

/// How much of the trace a failed test prints.
const LINES_SHOWN: usize = 200;

/// A deterministic simulation: machines and the network between them, on virtual time. Clones are
/// the same world.
#[derive(Clone)]
pub struct World(Rc<WorldState>);

struct WorldState {
    shared: Rc<WorldShared>,
    seed: u64,
    machines: RefCell<Vec<Machine>>,
    /// When the test must be polled next.
    test_due: Cell<Duration>,
    idle_interval: Cell<Duration>,
}

impl World {
    /// Whether a seed replays exactly. That needs `--cfg tokio_unstable` among the flags of the
    /// compiler, because only then can the random choices of `select!` be seeded.
    pub const IS_DETERMINISTIC: bool = cfg!(tokio_unstable);

    /// Runs a test in a new world, on the current thread. The seed decides all that is random.
    ///
    /// The test itself runs outside of any runtime: it waits with [`World::sleep`] and for
    /// [tasks](crate::Task), not with `tokio::time`.
    ///
    /// # Panics
    /// If the test panics, or takes more than an hour of virtual time, or something on a machine
    /// panics and the test does not [take that](Self::take_panics). The seed and the end of the
    /// trace are printed.
    pub fn run<T>(seed: u64, test: impl AsyncFnOnce(Self) -> T) -> T {
        let (mut rng, trace) = (Rng::with_seed(seed), TraceBuffer::new());
        let _subscribed = tracing::subscriber::set_default(trace.clone());
        let shared = WorldShared {
            now: Cell::default(),
            fabric: RefCell::new(Fabric::new(rng.fork())),
            rng: RefCell::new(rng),
            directory: Arc::default(),
            hooks: Rc::new(WorldHooks { seed, trace: trace.clone(), ..WorldHooks::default() }),
            epoch: Rc::new(EPOCH.into()),
            trace,
        };
        let (machines, test_due) = Default::default();
        let world = Self(Rc::new(WorldState {
            shared: shared.into(),
            seed,
            machines,
            test_due,
            idle_interval: IDLE_INTERVAL.into(),
        }));
        // Caught, because the threads of the machines cannot be unwound during another panic.
        let outcome = catch_unwind(AssertUnwindSafe(|| world.block_on(test(world.clone()))));
        world.0.machines.take().iter().for_each(Machine::kill);
        outcome.unwrap_or_else(|panic| {
            world.report_failure();
            resume_unwind(panic)
        })
    }

    fn block_on<T>(&self, test: impl Future<Output = T>) -> T {
        let mut test = pin!(test);
        loop {
            if self.0.test_due.get() <= self.now() {
                self.0.test_due.set(self.idle_until());
                let mut context = Context::from_waker(Waker::noop());
                if let Poll::Ready(value) = test.as_mut().poll(&mut context) {
                    let panics = self.take_panics();
                    assert!(panics.is_empty(), "a machine has panicked:\n{}", panics.concat());
                    return value;
                }
                assert!(self.now() < TIME_MAX, "the test waits for ever");
            }
            self.step();
        }
    }

    fn report_failure(&self) {
        let trace = self.trace();
        let hidden = trace.lines().count().saturating_sub(LINES_SHOWN);
        trace.lines().skip(hidden).for_each(|line| eprintln!("{line}"));
        eprintln!("the simulation with seed {} has failed at {:?}", self.0.seed, self.now());
        if !Self::IS_DETERMINISTIC {
            eprintln!("seeds replay only with RUSTFLAGS='--cfg tokio_unstable'");
        }
    }

    /// Runs the tick that begins now, and goes on to the next one in which something happens.
    fn step(&self) {
        let WorldShared { now, fabric, trace, hooks, .. } = &*self.0.shared;
        let machines = self.0.machines.borrow();
        let arrived = || fabric.borrow_mut().pop_arrived(now.get());
        while let Some(packet) = arrived() {
            machines.iter().filter(|it| it.ip() == packet.dst).for_each(Machine::wake);
            fabric.borrow().deliver(packet);
        }
        let idle_until = self.idle_until();
        let is_due = |machine: &&Machine| machine.next_due().is_some_and(|due| due <= now.get());
        machines.iter().filter(is_due).for_each(|machine| machine.step(idle_until));
        let end = now.get() + TICK;
        if hooks.is_test_due.take() {
            self.0.test_due.set(end);
        }
        let mut fabric = fabric.borrow_mut();
        fabric.collect_outgoing(end);
        let next = machines.iter().filter_map(Machine::next_due).chain(fabric.next_arrival());
        let next = next.fold(self.0.test_due.get(), Duration::min).max(end);
        now.set(Duration::from_millis(next.as_nanos().div_ceil(TICK.as_nanos()) as u64));
        trace.lock_lines().now = now.get();
    }

    /// The next multiple of the idle interval, so that all that are idle share one step.
    fn idle_until(&self) -> Duration {
        let interval = self.0.idle_interval.get().as_millis();
        Duration::from_millis(((self.now().as_millis() / interval + 1) * interval) as u64)
    }

    /// Sets how often a process runs if no packet arrives, and how often the test looks at what it
    /// waits for; 10 ms unless set. A longer time makes the simulation faster.
    ///
    /// tokio does not tell when its next timer is due. Timers still fire at the right time by the
    /// clock of their process, but the packets that they cause leave up to this much later.
    pub fn set_idle_interval(&self, interval: Duration) {
        self.0.idle_interval.set(interval.max(TICK));
    }

    /// Sets the wall clock at the beginning of the world, as the time since 1970; noon on 5 January
    /// 2026 unless set.
    pub fn set_epoch(&self, since_1970: Duration) {
        self.0.shared.epoch.set(since_1970);
    }

    /// Lowers a random part of the [knobs](raft_env::sim::knob), so that the run reaches their
    /// limits. Call this before a process starts.
    pub fn lower_knobs(&self) {
        self.0.shared.hooks.lowers_knobs.set(true);
    }

    /// Gives one knob this value. Their names are no part of the stable API.
    #[doc(hidden)]
    pub fn set_knob(&self, name: &'static str, value: u64) {
        self.0.shared.hooks.fixed_knobs.borrow_mut().insert(name, value);
    }

    /// Sets whether processes [take rare branches on purpose](raft_env::sim::buggify); off unless set.
    pub fn set_buggify(&self, is_on: bool) {
        self.0.shared.hooks.buggifies.set(is_on);
    }

    /// How often each [probe](raft_env::sim::probe) was reached, and each buggified branch taken.
    #[must_use]
    pub fn probes(&self) -> BTreeMap<&'static str, u64> {
        self.0.shared.hooks.probes.borrow().clone()
    }

    /// Checks from now on that the nodes keep their promises. A violation counts as a panic.
    ///
    /// - At each vote, acknowledgement and commit, the disk without its unsynced data has what was
    ///   promised. A process whose disk the test damages or deletes is excused.
    /// - At each start, term and vote have not gone back, and no directory votes twice in a term.
    /// - A command is committed at most as often as it was proposed without the answer "not applied".
    ///
    /// Each node or host must keep its logs on the disk of its machine.
    pub fn check_invariants(&self) {
        self.0.shared.hooks.invariants.borrow_mut().is_enabled = true;
    }

    /// Calls `check` with the machine's name and the value whenever a process
    /// [shows one](raft_env::sim::observe). An error counts as a panic.
    pub fn observe(&self, check: impl FnMut(&str, &dyn Any) -> Result<(), String> + 'static) {
        self.0.shared.hooks.observers.borrow_mut().push(Box::new(check));
    }

    /// Waits until `find` returns something for a value that a process shows, as in
    /// [`observe`](Self::observe), or for the `&'static str` that names a probe. No packet of that
    /// tick has arrived by then, so the test can aim a fault at this very step.
    pub async fn next_fact<T: 'static>(
        &self,
        mut find: impl FnMut(&str, &dyn Any) -> Option<T> + 'static,
    ) -> T {
        let found = Rc::new(Cell::new(None));
        let slot = Rc::clone(&found);
        let watcher: Rc<FactMatcher> =
            Rc::new(RefCell::new(move |machine: &str, fact: &dyn Any| {
                find(machine, fact).map(|value| slot.set(Some(value))).is_some()
            }));
        self.0.shared.hooks.watchers.borrow_mut().push(Rc::downgrade(&watcher));
        poll_fn(|cx| {
            cx.waker().wake_by_ref(); // As in `sleep`.
            found.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// The first broken invariant.
    pub(crate) fn violation(&self) -> Option<String> {
        self.0.shared.hooks.violation.borrow().clone()
    }

    /// The virtual time since the beginning.
    #[must_use]
    pub fn now(&self) -> Duration {
        self.0.shared.now.get()
    }

    /// A random number from the seed.
    #[must_use]
    pub fn random(&self) -> u64 {
        self.0.shared.rng.borrow_mut().u64(..)
    }

    /// Lets this much time pass.
    pub async fn sleep(&self, time: Duration) {
        let until = self.now() + time;
        poll_fn(|cx| {
            if self.now() >= until {
                return Poll::Ready(());
            }
            self.0.test_due.set(self.0.test_due.get().min(until));
            cx.waker().wake_by_ref(); // For combinators that poll only what has woken them.
            Poll::Pending
        })
        .await;
    }

    /// Lets time pass until the condition holds.
    pub async fn until(&self, mut condition: impl FnMut() -> bool) {
        while !condition() {
            self.sleep(self.idle_until() - self.now()).await;
        }
    }

    /// The result of the future, or `None` if it takes longer than this.
    pub async fn timeout<T>(&self, time: Duration, future: impl Future<Output = T>) -> Option<T> {
        match select(pin!(future), pin!(self.sleep(time))).await {
            Either::Left((value, _)) => Some(value),
            Either::Right(_) => None,
        }
    }

    /// Adds a machine that is turned off, with an address of its own, which DNS has for its name.
    ///
    /// # Panics
    /// As [`Self::unused_address`].
    #[must_use]
    pub fn machine(&self, name: &str) -> Machine {
        let ip = self.unused_address();
        self.set_name(name, ip);
        self.machine_at(name, ip)
    }

    /// Adds a machine that is turned off, with an address that another one may have too. DNS does
    /// not change.
    #[must_use]
    pub fn machine_at(&self, name: &str, ip: IpAddr) -> Machine {
        let machine = Machine::new(&self.0.shared, name, ip);
        self.0.machines.borrow_mut().push(machine.clone());
        machine
    }

    /// An address that no machine has had.
    ///
    /// # Panics
    /// If the 24 addresses of a world are used up.
    #[must_use]
    pub fn unused_address(&self) -> IpAddr {
        self.0.shared.fabric.borrow_mut().unused_address().expect("a world has only 24 addresses")
    }

    /// Sets the address that DNS has for a name.
    pub fn set_name(&self, name: &str, ip: IpAddr) {
        lock(&self.0.shared.directory).names.insert(name.to_owned(), ip);
    }

    /// Sets the path from one machine's address to another's, in that direction.
    pub fn set_link(&self, from: &Machine, to: &Machine, link: Link) {
        self.0.shared.fabric.borrow_mut().links.insert((from.ip(), to.ip()), link);
    }

    /// Network partition: cuts the path between two machines, in both directions.
    #[doc(alias = "partition")]
    pub fn cut(&self, a: &Machine, b: &Machine) {
        self.set_link(a, b, Link::CUT);
        self.set_link(b, a, Link::CUT);
    }

    /// Whether the path between two machines is cut in either direction.
    pub(crate) fn is_partitioned(&self, a: &Machine, b: &Machine) -> bool {
        let links = &self.0.shared.fabric.borrow().links;
        let is_cut = |path| links.get(&path).is_some_and(|link| link.is_cut);
        is_cut((a.ip(), b.ip())) || is_cut((b.ip(), a.ip()))
    }

    /// Makes all links healthy.
    pub fn heal(&self) {
        self.0.shared.fabric.borrow_mut().links.clear();
    }

    /// The log that the machines and the test have written with `tracing`, a line for each event.
    #[must_use]
    pub fn trace(&self) -> String {
        self.0.shared.trace.lock_lines().text.clone()
    }

    /// Adds debug messages to the trace from now on.
    pub fn trace_verbosely(&self) {
        self.0.shared.trace.lock_lines().is_verbose = true;
    }

    /// A digest of the time, the ends and the size of every packet so far.
    #[must_use]
    pub fn traffic_digest(&self) -> u64 {
        self.0.shared.fabric.borrow().digest.finish()
    }

    /// The messages of the panics on all machines since the last call.
    #[must_use]
    pub fn take_panics(&self) -> Vec<String> {
        std::mem::take(&mut self.0.shared.trace.lock_lines().panics)
    }
}

impl std::fmt::Debug for World {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("World").field("seed", &self.0.seed).field("now", &self.now()).finish()
    }
}
