//! The simulation: a cluster under virtual time, with faults and clients, all drawn from one seed.
//!
//! A run has two phases. The first is chaos. The network loses, duplicates, delays and reorders
//! messages; links are cut both ways, one way or in part. Nodes pause, restart, and crash in the
//! middle of disk operations, which loses whatever was not synced. Disks fail, fill up, are slow
//! and rot. Each seed draws its own mix. Then one majority is healed and the rest stays broken for
//! ever; the majority must make progress within ten election timeouts. The checker runs after every
//! step.

mod any_workload;
mod bandwidth;
mod churn;
pub mod clients;
mod connections;
mod delays;
mod disks;
mod driver;
mod event;
mod event_queue;
mod fault_points;
mod faults;
mod invalid_messages;
mod leader_checks;
mod liveness;
mod majority;
mod network;
mod operators;
mod options;
mod report;
mod service;
mod trace;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::hash::Hash;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub use any_workload::simulate;
use bandwidth::LinkUsage;
use clients::Client;
use connections::{Endpoint, NodeSetup};
use event::SimEvent;
use event_queue::{EventQueue, Scheduled};
use faults::ActiveFaults;
use leader_checks::PendingWrites;
pub use options::Options;
use raft_core::{Instant, NodeId, RoleKind};
pub use report::{Report, Section};
use service::WaitingRequests;
pub use trace::Listener;
use trace::Trace;

use crate::cluster::Cluster;
use crate::digest::combine_seeds;
use crate::history::History;
pub use crate::kinds::{Counts, Kind, Moment};
use crate::machine::{Words, Workload};
use crate::storage::shipping::WalStore;
use crate::transcript;

/// One run of a seed.
pub struct Simulation<W: Workload> {
    /// The nodes and their checker.
    pub cluster: Cluster<WalStore, W::Machine>,
    workload: Rc<W>,
    clients: Vec<Client>,
    /// Whether clients may begin new operations.
    begin_operations: bool,
    /// The healthy nodes in the second phase.
    good: BTreeSet<NodeId>,
    /// The learners for whose promotion `good` was not chosen.
    uncounted: BTreeSet<NodeId>,
    /// A leader has rightly promoted a broken one of those, and `good` is no majority any more.
    is_majority_lost: bool,
    /// How many pieces of snapshots have been stored: by any node during chaos, then by the healthy
    /// ones.
    pieces_stored: u64,
    /// When the next probe for progress is due.
    next_probe: Instant,
    /// The connections of the nodes that have run, and the addresses, which outlive the nodes.
    doors: BTreeMap<NodeId, Endpoint>,
    setups: BTreeMap<NodeId, NodeSetup>,
    /// The numbers of nodes that are gone for good.
    retired: BTreeSet<NodeId>,
    wires: LinkUsage,
    /// The nodes that have let others campaign first.
    gave_way: BTreeSet<NodeId>,
    /// The nodes that had loaded their state when they began a pre-vote, since their last poll.
    campaigned_loaded: BTreeSet<NodeId>,
    /// The requests that wait at each node.
    services: BTreeMap<NodeId, WaitingRequests>,
    history: History,
    options: Options,
    /// The random numbers of the current event.
    random: fastrand::Rng,
    /// The seed of the current event.
    seed: u64,
    /// The seed of the run.
    root: u64,
    agenda: EventQueue<SimEvent>,
    /// How often the timer of each node has expired.
    timers: BTreeMap<NodeId, u64>,
    /// The seeds of the interventions that are allowed; `None` allows all.
    only: Option<Arc<BTreeSet<u64>>>,
    /// Collects the seeds of all interventions, if the caller asked for them.
    interventions: Option<InjectedFaults>,
    /// Directed links that are cut, each with the number of the partition that cut it.
    cut: BTreeSet<(NodeId, NodeId, u64)>,
    paused: BTreeSet<NodeId>,
    unpolled: BTreeSet<NodeId>,
    /// The boot of each node whose disk is busy, and when the disk will be free.
    busy: BTreeMap<NodeId, (u64, Instant)>,
    /// When the first node of each pair last heard the second.
    heard: BTreeMap<(NodeId, NodeId), Instant>,
    /// The unfinished disk operations of leaders.
    unfinished: BTreeMap<NodeId, PendingWrites>,
    /// Nodes whose newest snapshot turned out damaged: they must take another one.
    without_snapshot: BTreeSet<NodeId>,
    /// The number of the next node that joins.
    next_id: u64,
    /// How many events the first phase has.
    events: u64,
    chaos: bool,
    /// How many events had happened when chaos ended.
    events_of_chaos: u64,
    trouble: ActiveFaults,
    trace: Trace,
    report: Report,
}

/// Injected faults, and other actions that a run can do without: their seeds, in order.
pub type InjectedFaults = Arc<Mutex<Vec<u64>>>;

/// The parameters of a run. The same plan repeats the same run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed, which decides everything.
    pub seed: u64,
    /// How many events happen before the run demands progress.
    pub events: u64,
    /// The options of the run; if `None`, the seed draws them.
    pub options: Option<Options>,
    /// The only interventions that are allowed; `None` allows all.
    pub only: Option<Arc<BTreeSet<u64>>>,
}

impl Plan {
    /// The plan for a whole run of this seed.
    #[must_use]
    pub fn new(seed: u64, events: u64) -> Self {
        Self { seed, events, options: None, only: None }
    }
}

/// Observers of a run.
#[derive(Default)]
pub struct Watch {
    /// Trace listener: receives a line for everything that happens.
    pub lines: Option<Listener>,
    /// Receives the seeds of all interventions.
    pub interventions: Option<InjectedFaults>,
}

impl<W: Workload> Simulation<W> {
    /// Creates a cluster that has not begun to run, with the state machine and the clients of this
    /// workload.
    pub fn new(plan: &Plan, workload: W, watch: Watch) -> Self {
        let Plan { seed, events, options, only } = plan.clone();
        let options = options.unwrap_or_else(|| Options::of_seed(seed));
        let random = fastrand::Rng::with_seed(combine_seeds(seed, 0));
        let workload = Rc::new(workload);
        let new_machine = Rc::clone(&workload);
        let new_machine = move || new_machine.machine();
        let (config, disk) = (options.config_factory(seed), options.disk_factory(seed));
        let cluster = Cluster::new(options.size, config, disk, new_machine).with_stored_commits();
        let next_id = options.size + 1;
        let mut simulation = Self {
            cluster,
            workload,
            clients: Vec::new(),
            begin_operations: true,
            good: BTreeSet::new(),
            uncounted: BTreeSet::new(),
            is_majority_lost: false,
            pieces_stored: 0,
            next_probe: Instant::default(),
            doors: BTreeMap::new(),
            setups: BTreeMap::new(),
            retired: BTreeSet::new(),
            wires: LinkUsage::default(),
            gave_way: BTreeSet::new(),
            campaigned_loaded: BTreeSet::new(),
            services: BTreeMap::new(),
            history: History::default(),
            options,
            random,
            seed,
            root: seed,
            agenda: EventQueue::default(),
            timers: BTreeMap::new(),
            only,
            interventions: watch.interventions,
            cut: BTreeSet::new(),
            paused: BTreeSet::new(),
            unpolled: BTreeSet::new(),
            busy: BTreeMap::new(),
            heard: BTreeMap::new(),
            unfinished: BTreeMap::new(),
            without_snapshot: BTreeSet::new(),
            next_id,
            events,
            chaos: true,
            events_of_chaos: 0,
            trouble: ActiveFaults::default(),
            trace: Trace::new(watch.lines),
            report: Report::default(),
        };
        let describe = Rc::clone(&simulation.workload);
        let describe = Box::new(move |words: Words<'_>| describe.describe(words));
        simulation.cluster.reference.set_describe_fn(describe);
        for line in simulation.options.to_string().lines() {
            simulation.trace(|| line.to_owned());
        }
        let ids = transcript::format_nodes(&simulation.cluster.ids());
        simulation.trace(|| format!("{ids} start for the first time"));
        for id in simulation.cluster.ids() {
            let drift = simulation.random_drift();
            simulation.cluster.set_drift(id, drift);
        }
        simulation.open_endpoints();
        simulation.start_clients();
        simulation.schedule(simulation.options.operator_interval, SimEvent::Operator);
        simulation.schedule(simulation.options.fault_interval, SimEvent::Fault);
        simulation.schedule(simulation.options.disk_fault_interval, SimEvent::DiskFault);
        simulation.schedule(simulation.options.scrub_interval, SimEvent::Scrub);
        simulation.schedule(simulation.options.invalid_message_interval, SimEvent::Stranger);
        simulation
    }

    /// Runs both phases. Panics if an invariant breaks or progress is missing.
    pub fn run(mut self) -> Report {
        while self.report.events < self.events {
            self.run_next_event();
        }
        self.check_liveness();
        let over =
            || "the run is over, and the log replayed to check what clients were told".to_owned();
        self.trace.begin_event(self.cluster.now, over);
        self.history.check_against_replay(&*self.workload, &self.cluster.checker.committed);
        self.report.floods = u64::from(self.options.clients.flood);
        self.report.elections = self.cluster.checker.elections() as u64;
        self.report.committed = self.cluster.checker.committed.len() as u64;
        self.report.reads = self.cluster.checker.reads_served;
        self.report.configurations = self.cluster.checker.configurations;
        self.report.changes_committed = self.cluster.checker.changes_committed;
        self.report.unknown_fates = self.cluster.checker.unknown_outcomes;
        self.report.installs = self.cluster.checker.snapshots_installed;
        for id in self.cluster.ids() {
            let disk = self.cluster.destroy(id);
            self.report.disks.count_disk(disk);
        }
        self.report.digest = self.trace.digest();
        self.report.simulated = Duration::from_nanos(self.cluster.now.as_nanos());
        self.report
    }

    fn schedule(&mut self, wait: Duration, happening: SimEvent) {
        let at = self.cluster.now.after(wait);
        let seed = self.random.u64(..);
        self.agenda.push(at, seed, happening);
    }

    /// Whether the current event may be an intervention: a fault, or anything else that happens
    /// only to cause trouble.
    fn may_inject_fault(&mut self) -> bool {
        self.may_inject_fault_with_seed(self.seed)
    }

    /// Whether the intervention with this seed is allowed; it need not be an event of its own.
    fn may_inject_fault_with_seed(&mut self, seed: u64) -> bool {
        let may = self.only.as_ref().is_none_or(|only| only.contains(&seed));
        if may && let Some(interventions) = &self.interventions {
            interventions.lock().expect("nobody panics with it").push(seed);
        }
        may
    }

    fn random_delay(&mut self, longest: Duration) -> Duration {
        let nanos = u64::try_from(longest.as_nanos()).expect("short times").max(1);
        Duration::from_nanos(self.random.u64(1..=nanos))
    }

    /// The longest election timeout of any node.
    fn max_election_timeout(&self) -> Duration {
        self.options.election_timeout * if self.options.uneven_timeouts { 2 } else { 1 }
    }

    fn is_running(&self, id: NodeId) -> bool {
        self.cluster.is_up(id) && !self.paused.contains(&id)
    }

    /// Runs the next event on the agenda or the next timer of a node, whichever comes first.
    fn run_next_event(&mut self) {
        self.enforce_event_limit();
        let running = self.cluster.members.keys().copied().filter(|&id| self.is_running(id));
        let timer = running.map(|id| (self.cluster.deadline(id), id)).min();
        let next = self.agenda.next_at();
        match (timer, next) {
            (Some((at, id)), next) if next.is_none_or(|next| at < next) => {
                self.cluster.now = self.cluster.now.max(at);
                let count = self.timers.entry(id).or_default();
                *count += 1;
                let seed = combine_seeds(combine_seeds(self.root, id.get()), *count);
                self.begin_event(seed);
                self.trace.record_timer(self.cluster.now, id);
                self.trace.begin_event(self.cluster.now, || format!("the timer of {id} runs out"));
                self.fire_timer(id);
                self.check_disk_stall_step_down(id);
                self.poll_soon(id);
            }
            _ => {
                let Some(Scheduled { at, seed, what, .. }) = self.agenda.pop() else {
                    return;
                };
                self.cluster.now = self.cluster.now.max(at);
                self.begin_event(seed);
                self.trace.begin_event(self.cluster.now, || what.to_string());
                self.handle_event(what);
            }
        }
        self.reap_failed_nodes();
    }

    /// Begins the event with this seed.
    fn begin_event(&mut self, seed: u64) {
        self.seed = seed;
        self.trouble.hearing = None;
        self.random = fastrand::Rng::with_seed(seed);
    }

    fn trace(&mut self, what: impl FnOnce() -> String) {
        self.trace.record_event(self.cluster.now, what);
    }

    fn trace_frequent_event<L: Display>(&mut self, what: &impl Hash, line: impl FnOnce() -> L) {
        self.trace.record_frequent_event(self.cluster.now, what, line);
    }

    /// Returns a node that leads, or believes that it does. If there are several, the choice is
    /// random.
    fn pick_leader(&mut self) -> Option<NodeId> {
        let leads = |&id: &NodeId| {
            self.is_running(id) && self.cluster.node(id).role().0 == RoleKind::Leader
        };
        let leaders: Vec<NodeId> = self.cluster.ids().into_iter().filter(leads).collect();
        (!leaders.is_empty()).then(|| leaders[self.random.usize(..leaders.len())])
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use liveness::EVENTS_MAX;

    use super::*;
    use crate::digest_machine::DigestMachine;
    use crate::machine::Operation;

    struct IdleWorkload;

    impl Workload for IdleWorkload {
        type Machine = DigestMachine;

        fn machine(&self) -> DigestMachine {
            DigestMachine::default()
        }

        fn next(&self, _client: u64, _number: u64, _random: &mut fastrand::Rng) -> Operation {
            Operation::Query(Bytes::new())
        }

        fn decides(&self, _command: &Bytes, _response: &Bytes) -> bool {
            true
        }
    }

    /// In the last phase each event causes the next, and hardly any time passes.
    #[test]
    #[should_panic(expected = "the run drowns: 1000001 events since chaos ended")]
    fn event_limit_aborts_livelocked_run() {
        let mut simulation = Simulation::new(&Plan::new(1, 0), IdleWorkload, Watch::default());
        simulation.chaos = false;
        for _ in 0..=EVENTS_MAX {
            simulation.enforce_event_limit();
        }
    }
}
