//! The shared state of a run: the world, the random choices, and the machines.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;
use leaderboard_app::cli::{Embedded, run_embedded};
use raft_testkit::{Machine, World};
use tempfile::TempDir;

use crate::kinds::Kind;
use crate::server::Server;

/// How many of the world's addresses are for servers.
const ADDRESSES_MAX: usize = 20;

/// A broken promise, in words.
pub(crate) type Violation = String;

pub(crate) struct RunContext {
    pub(crate) world: World,
    rng: RefCell<Rng>,
    /// The machine of clients and operator. Its links fail like all others.
    pub(crate) office: Machine,
    /// The machine of the oracles. Its links never fail.
    pub(crate) observer: Machine,
    /// Also the retired ones.
    pub(crate) servers: RefCell<Vec<Rc<Server>>>,
    addresses_used: Cell<usize>,
    pub(crate) counts: RefCell<BTreeMap<Kind, u64>>,
    /// The only real files: the operator's backups.
    backups: TempDir,
}

impl RunContext {
    pub(crate) fn new(world: World) -> Self {
        Self {
            rng: RefCell::new(Rng::with_seed(world.random())),
            office: world.machine("office"),
            observer: world.machine("observer"),
            world,
            servers: RefCell::default(),
            addresses_used: Cell::new(0),
            counts: RefCell::default(),
            backups: TempDir::new().expect("the directory for temporary files takes a new one"),
        }
    }

    pub(crate) fn count_event(&self, kind: Kind) {
        *self.counts.borrow_mut().entry(kind).or_default() += 1;
    }

    pub(crate) fn one_in(&self, times: u32) -> bool {
        self.rng.borrow_mut().u32(..times) == 0
    }

    pub(crate) fn random_in(&self, range: RangeInclusive<u64>) -> u64 {
        self.rng.borrow_mut().u64(range)
    }

    /// A time between so many milliseconds, of which each order of magnitude is equally likely.
    pub(crate) fn random_duration(&self, millis: RangeInclusive<u64>) -> Duration {
        let (min, max) = millis.into_inner();
        let doublings = self.random_in(0..=u64::from((max / min).ilog2()));
        Duration::from_millis(self.random_in(min << doublings..=max.min(min << (doublings + 1))))
    }

    pub(crate) async fn sleep_random(&self, millis: RangeInclusive<u64>) {
        self.world.sleep(self.random_duration(millis)).await;
    }

    pub(crate) fn pick<T: Clone>(&self, items: &[T]) -> Option<T> {
        self.rng.borrow_mut().choice(items).cloned()
    }

    pub(crate) fn shuffled<T>(&self, mut items: Vec<T>) -> Vec<T> {
        self.rng.borrow_mut().shuffle(&mut items);
        items
    }

    /// Swarm testing: a run has only some kinds, and some of those more often. It reaches states
    /// that an even mix of all would keep undoing.
    pub(crate) fn random_event_mix(&self, kinds: &[Kind]) -> Vec<Kind> {
        let left_out = self.random_in(0..=3);
        let times =
            || if self.random_in(0..=4) < left_out { 0 } else { 1 << self.random_in(0..=2) };
        kinds.iter().flat_map(|&kind| std::iter::repeat_n(kind, times())).collect()
    }

    pub(crate) fn retired_servers(&self) -> Vec<Rc<Server>> {
        self.servers.borrow().iter().filter(|it| it.is_retired.get()).cloned().collect()
    }

    /// The retired machines that have data. An empty one would be as good as any new node.
    pub(crate) fn retired_with_data(&self) -> Vec<Rc<Server>> {
        self.retired_servers().into_iter().filter(|it| !it.is_empty.get()).collect()
    }

    /// An address that no server in use has. A retired machine may have it.
    pub(crate) fn allocate_address(&self) -> IpAddr {
        let is_free = |ip: &IpAddr| {
            self.servers.borrow().iter().all(|it| it.is_retired.get() || it.home.get() != *ip)
        };
        // A stranger may have borrowed one.
        let retired = self.retired_servers().into_iter().filter(|it| it.impostors.get() == 0);
        let retired: Vec<_> = retired.map(|it| it.home.get()).filter(is_free).collect();
        let must_reuse = self.addresses_used.get() >= ADDRESSES_MAX;
        self.pick(&retired).filter(|_| must_reuse || self.one_in(4)).unwrap_or_else(|| {
            self.addresses_used.set(self.addresses_used.get() + 1);
            self.world.unused_address()
        })
    }

    /// Whether a procedure that needs some new addresses can begin.
    pub(crate) fn has_free_addresses(&self) -> bool {
        self.addresses_used.get() < ADDRESSES_MAX
    }

    /// Runs a command of the program on this machine. `$BACKUPS` is a directory.
    pub(crate) async fn run_command(&self, machine: &Machine, line: &str) -> Embedded {
        let backups = self.backups.path().to_string_lossy().into_owned();
        let args = line.split(' ').map(|word| word.replace("$BACKUPS", &backups)).collect();
        tracing::info!("{machine:?} runs: {line}");
        let ended = machine.spawn(run_embedded(args, std::future::pending())).await;
        let mut ended = ended.unwrap_or_else(|| panic!("`{line}` has panicked"));
        ended.output = ended.output.trim_end().replace(&backups, "$BACKUPS");
        tracing::info!("`{line}` ends with {}: {}", ended.exit_code, ended.output);
        ended
    }
}
