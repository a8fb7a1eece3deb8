//! A world's side of [`raft_env::sim`]: probes, buggify, knobs, and the checks of facts.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::{Arc, Mutex};

use fastrand::Rng;
use raft_core::{Entry, Payload};
use raft_env::sim::Hooks;
use raft_env::sync::lock;
use raft_grpc::{Fact, GroupId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::disk::{DiskControl, spend_time};
use crate::invariants::{Invariants, NodeDisk};
use crate::slowness::Work;
use crate::trace::TraceBuffer;

/// Swarm testing: a run uses one in so many of the knobs, and of the places to buggify.
const ACTIVE_ONE_IN: u8 = 3;

/// A lowered knob is at most this many doublings above its minimum.
const DOUBLINGS_MAX: u32 = 4;

/// The branch that a slow state machine always takes, because only a thread can wait.
const APPLY_ON_THREAD: &str = "a quick batch goes to the apply thread";

pub(crate) type FactObserver = Box<dyn FnMut(&str, &dyn Any) -> Result<(), String>>;

/// Returns whether the fact is the one for which the test waits.
pub(crate) type FactMatcher = RefCell<dyn FnMut(&str, &dyn Any) -> bool>;

/// The part that all processes share.
#[derive(Default)]
pub(crate) struct WorldHooks {
    pub(crate) seed: u64,
    pub(crate) trace: TraceBuffer,
    pub(crate) lowers_knobs: Cell<bool>,
    pub(crate) fixed_knobs: RefCell<BTreeMap<&'static str, u64>>,
    pub(crate) buggifies: Cell<bool>,
    pub(crate) probes: RefCell<BTreeMap<&'static str, u64>>,
    pub(crate) invariants: RefCell<Invariants>,
    pub(crate) observers: RefCell<Vec<FactObserver>>,
    pub(crate) watchers: RefCell<Vec<Weak<FactMatcher>>>,
    /// A watcher has seen its fact, so the test must run before the next tick.
    pub(crate) is_test_due: Cell<bool>,
    /// The first broken invariant.
    pub(crate) violation: RefCell<Option<String>>,
}

/// The hooks of one process.
pub(crate) struct ProcessHooks {
    world: Rc<WorldHooks>,
    machine: Arc<str>,
    disk: RefCell<NodeDisk>,
    control: Arc<Mutex<DiskControl>>,
    group_disks: RefCell<BTreeMap<GroupId, NodeDisk>>,
    /// The group that the next fact concerns.
    next_group: Cell<Option<GroupId>>,
    seed: u64,
    rng: RefCell<Rng>,
    /// The lowered knobs that the trace has named.
    traced_knobs: RefCell<BTreeSet<&'static str>>,
}

impl ProcessHooks {
    pub(crate) fn new(
        world: Rc<WorldHooks>,
        machine: Arc<str>,
        disk: NodeDisk,
        control: Arc<Mutex<DiskControl>>,
        seed: u64,
    ) -> Self {
        let (rng, disk) = (Rng::with_seed(seed).into(), disk.into());
        let (group_disks, next_group, traced_knobs) = Default::default();
        Self { world, machine, disk, control, group_disks, next_group, seed, rng, traced_knobs }
    }

    /// Whether the process is being killed, and only runs its destructors.
    fn is_dead(&self) -> bool {
        self.world.trace.lock_lines().is_muted
    }

    /// Spends the time of the work that this fact reports, before its result shows anywhere.
    fn spend_time_for(&self, fact: &dyn Any) {
        match fact.downcast_ref() {
            Some(Fact::Applied { entry: Entry { payload: Payload::Command(_), .. }, .. }) => {
                spend_time(&self.control, Work::Apply);
            }
            Some(Fact::Restored { .. }) => spend_time(&self.control, Work::Restore),
            _ => {}
        }
    }

    fn show_watchers(&self, fact: &dyn Any) {
        self.world.watchers.borrow_mut().retain(|watcher| {
            let Some(watcher) = watcher.upgrade() else { return false };
            let is_found = watcher.borrow_mut()(&self.machine, fact);
            self.world.is_test_due.update(|is_due| is_due || is_found);
            !is_found
        });
    }

    fn check(&self, fact: &dyn Any) -> Result<(), String> {
        if let Some(fact) = fact.downcast_ref::<Fact>() {
            let (mut whole, mut of_groups) =
                (self.disk.borrow_mut(), self.group_disks.borrow_mut());
            let next = if let Fact::InGroup(group) = fact { Some(*group) } else { None };
            let disk = match self.next_group.replace(next) {
                Some(group) => of_groups.entry(group).or_insert_with(|| whole.for_group(group)),
                None => &mut whole,
            };
            self.world.invariants.borrow_mut().check(fact, disk)?;
        }
        self.world.observers.borrow_mut().iter_mut().try_for_each(|it| it(&self.machine, fact))
    }
}

/// The same numbers for the same name and seed.
fn rng_for(name: &str, seed: u64) -> Rng {
    Rng::with_seed(xxh3_64_with_seed(name.as_bytes(), seed))
}

impl Hooks for ProcessHooks {
    fn probe(&self, name: &'static str) {
        if !self.is_dead() {
            *self.world.probes.borrow_mut().entry(name).or_default() += 1;
            self.show_watchers(&name);
        }
    }

    fn buggify(&self, name: &'static str, one_in: u32) -> bool {
        if name == APPLY_ON_THREAD && lock(&self.control).slowness.takes_time(Work::Apply) {
            return true;
        }
        let is_taken = self.world.buggifies.get()
            && rng_for(name, self.world.seed).u8(..ACTIVE_ONE_IN) == 0
            && self.rng.borrow_mut().u32(..one_in.max(1)) == 0;
        if is_taken {
            tracing::info!("buggify: {name}");
            self.probe(name);
        }
        is_taken
    }

    fn knob(&self, name: &'static str, default: u64, min: u64, is_shared: bool) -> u64 {
        if let Some(&value) = self.world.fixed_knobs.borrow().get(name) {
            return value;
        }
        let mut rng = rng_for(name, self.world.seed);
        if !self.world.lowers_knobs.get() || rng.u8(..ACTIVE_ONE_IN) > 0 {
            return default;
        }
        if !is_shared {
            rng = rng_for(name, self.seed);
        }
        let least = min.saturating_mul(1 << rng.u32(..DOUBLINGS_MAX));
        let value = rng.u64(least..=least.saturating_mul(2)).min(default);
        if self.traced_knobs.borrow_mut().insert(name) {
            tracing::info!("knob: {name} is {value} instead of {default}");
        }
        value
    }

    fn observe(&self, fact: &dyn Any) {
        if self.is_dead() || self.world.violation.borrow().is_some() {
            return;
        }
        self.spend_time_for(fact);
        self.show_watchers(fact);
        if let Err(violation) = self.check(fact) {
            TraceBuffer::report_failure(&violation);
            self.world.violation.replace(Some(violation));
        }
    }
}
