//! The shared state of a run: the world, the random choices, and the machines.

use std::any::Any;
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

use crate::clients::ADMIN_KEY;
use crate::copies::Copies;
use crate::credentials;
use crate::kinds::Kind;
use crate::replicas::{Moment, Replicas};
use crate::server::Server;

/// How many of the world's addresses are for servers.
const ADDRESSES_MAX: usize = 20;

/// Of so many consecutive seeds, one has each drill with slowness or a burst, and the rest have none.
const THIRD_DRILL_PERIOD: u64 = 10;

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
    pub(crate) replicas: Rc<RefCell<Replicas>>,
    /// For how long writes have waited in each drill, scaled to the default election timeout.
    pub(crate) outages: RefCell<Vec<(Kind, Duration)>>,
    /// The longest time for which a fault has paused or suspended a server.
    pub(crate) longest_pause: Cell<Duration>,
    /// Consecutive seeds take them in turn, so that a short campaign has them all.
    pub(crate) drills: Vec<Kind>,
    /// Whether all servers require API keys.
    pub(crate) has_api_keys: bool,
    /// The only real files: the operator's backups, and the credentials.
    pub(crate) files: TempDir,
}

impl RunContext {
    pub(crate) fn new(world: World, seed: u64) -> Self {
        let replicas = Rc::<RefCell<Replicas>>::default();
        let observer = Rc::clone(&replicas);
        world.observe(move |machine, fact| observer.borrow_mut().observe(machine, fact));
        let mut copies = Copies::default();
        world.observe(move |_, fact| copies.observe(fact));
        world.check_invariants();
        let files = TempDir::new().expect("the directory for temporary files takes a new one");
        credentials::write_files(files.path(), &[credentials::VISITOR_KEY]);
        let drills = [Kind::OUTAGE_DRILLS, Kind::CONDITION_DRILLS]
            .map(|kinds| kinds[(seed % kinds.len() as u64) as usize]);
        let thirds = [Kind::SLOWNESS_DRILLS, Kind::BURST_DRILLS].concat();
        let third = thirds.get((seed % THIRD_DRILL_PERIOD) as usize).copied();
        Self {
            drills: drills.into_iter().chain(third).collect(),
            replicas,
            outages: RefCell::default(),
            longest_pause: Cell::default(),
            has_api_keys: world.random().is_multiple_of(3) || drills.contains(&Kind::KeyRevoked),
            files,
            rng: RefCell::new(Rng::with_seed(world.random())),
            office: world.machine("office"),
            observer: world.machine("observer"),
            world,
            servers: RefCell::default(),
            addresses_used: Cell::new(0),
            counts: RefCell::default(),
        }
    }

    pub(crate) fn count_event(&self, kind: Kind) {
        *self.counts.borrow_mut().entry(kind).or_default() += 1;
    }

    pub(crate) fn has_happened(&self, kind: Kind) -> bool {
        self.counts.borrow().contains_key(&kind)
    }

    pub(crate) fn had_wrong_clock(&self) -> bool {
        [Kind::ClockJump, Kind::ClockApart, Kind::ClocksAhead]
            .into_iter()
            .any(|it| self.has_happened(it))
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

    /// All that look around at this interval so share one step of the world.
    pub(crate) async fn sleep_to_multiple_of(&self, interval: Duration) {
        let past = self.world.now().as_millis() % interval.as_millis();
        self.world.sleep(interval.saturating_sub(Duration::from_millis(past as u64))).await;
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
        if let Some(address) = self.pick(&retired)
            && (must_reuse || self.one_in(4))
        {
            return address;
        }
        self.addresses_used.set(self.addresses_used.get() + 1);
        self.world.unused_address()
    }

    /// Points the name of a new or moving server at its address, and turns off any machine of a
    /// former cluster there: a client that asks a node directly cannot tell when that one answers.
    pub(crate) fn assign_address(&self, host: &str, ip: IpAddr) {
        self.world.set_name(host, ip);
        for server in self.servers.borrow().iter() {
            if server.is_foreign.get() && server.machine.ip() == ip {
                server.retire();
            }
        }
    }

    /// Whether a procedure that needs some new addresses can begin.
    pub(crate) fn has_free_addresses(&self) -> bool {
        self.addresses_used.get() < ADDRESSES_MAX
    }

    /// The one of these servers that has led in the latest term.
    pub(crate) fn last_leader(&self, servers: &[Rc<Server>]) -> Option<Rc<Server>> {
        let term = |server: &Server| self.replicas.borrow().term_led_by(server.machine.name());
        let leaders = servers.iter().filter_map(|server| Some((term(server)?, server)));
        leaders.max_by_key(|(term, _)| *term).map(|(_, server)| Rc::clone(server))
    }

    /// Waits until one of these servers is at a moment that is `wanted`. Nothing that it has sent in
    /// that step has arrived yet.
    pub(crate) async fn next_moment(
        &self,
        servers: Vec<Rc<Server>>,
        mut wanted: impl FnMut(Moment) -> bool + 'static,
    ) -> (Rc<Server>, Moment) {
        let replicas = Rc::clone(&self.replicas);
        let find = move |machine: &str, fact: &dyn Any| {
            let moment = replicas.borrow().moment_of(machine, fact)?;
            let server = servers.iter().find(|it| it.machine.name() == machine)?;
            wanted(moment).then(|| (Rc::clone(server), moment))
        };
        self.world.next_fact(find).await
    }

    /// A line for each node in use: whether it runs, and what it last knew.
    pub(crate) fn describe_nodes(&self) -> String {
        let servers = self.servers.borrow();
        let nodes = servers.iter().filter(|it| it.id != 0 && !it.is_retired.get());
        let lines = nodes.map(|node| {
            let view = self.replicas.borrow().describe(node.machine.name());
            let runs = if node.machine.is_running() { "runs" } else { "does not run" };
            format!(
                "
  {node} {runs}: {}",
                view.as_deref().unwrap_or("it has never started")
            )
        });
        lines.collect()
    }

    /// The arguments of a command line, in which `$FILES` is a directory.
    pub(crate) fn arguments(&self, line: &str) -> Vec<String> {
        let files = self.files.path().to_string_lossy();
        line.split(' ').map(|word| word.replace("$FILES", &files)).collect()
    }

    /// Runs a client command of the program on this machine.
    pub(crate) async fn run_command(&self, machine: &Machine, line: &str) -> Embedded {
        let ended = self.run_command_for(machine, line, Duration::MAX).await;
        ended.expect("nothing takes that long")
    }

    /// The same, but interrupts the command after this time.
    pub(crate) async fn run_command_for(
        &self,
        machine: &Machine,
        line: &str,
        time: Duration,
    ) -> Option<Embedded> {
        let mut args = self.arguments(line);
        if self.has_api_keys && line.contains("--endpoints") {
            args.extend(["--api-key", ADMIN_KEY].map(str::to_owned));
        }
        tracing::info!("{machine:?} runs: {line}");
        let command = run_embedded(args, std::future::pending());
        let ended = machine.spawn(async move { tokio::time::timeout(time, command).await }).await;
        let Ok(mut ended) = ended.unwrap_or_else(|| panic!("`{line}` has panicked")) else {
            tracing::info!("`{line}` is interrupted");
            return None;
        };
        ended.output = self.without_paths(ended.output.trim_end());
        tracing::info!("`{line}` ends with {}: {}", ended.exit_code, ended.output);
        Some(ended)
    }

    /// The text without the name of the real directory, which differs between runs.
    pub(crate) fn without_paths(&self, text: &str) -> String {
        text.replace(&*self.files.path().to_string_lossy(), "$FILES")
    }
}
