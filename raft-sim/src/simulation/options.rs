//! The options of a simulation, drawn from its seed.

use std::fmt;
use std::time::Duration;

use raft_core::{Config, Membership, NodeId, Promotion};
use raft_wal::SEGMENT_BYTES_MIN;

use super::clients::ClientOptions;
use super::faults::FAULTS;
use crate::digest::combine_seeds;
use crate::kinds::{Kind, Moment};
use crate::storage::shipping::WalStore;

/// The options of a simulation, drawn from its seed.
#[derive(Clone, Debug, PartialEq)]
pub struct Options {
    /// The number of voters at the start, 1 to 7.
    pub size: u64,
    /// The probability that a message is lost, 0 to 1.
    pub loss: f64,
    /// The probability that a message arrives twice, 0 to 1.
    pub duplication: f64,
    /// Network jitter: the longest delay of a message. Each message draws its own.
    pub delay_max: Duration,
    /// The longest delay of a disk operation.
    pub sync_max: Duration,
    /// The approximate interval between faults.
    pub fault_interval: Duration,
    /// The approximate interval between the operations of a client.
    pub client_interval: Duration,
    /// [`Config::append_bytes_max`](raft_core::Config).
    pub append_bytes_max: u64,
    /// [`Config::inflight_messages_max`](raft_core::Config).
    pub inflight_messages_max: usize,
    /// [`Config::uncommitted_bytes_max`](raft_core::Config).
    pub uncommitted_bytes_max: u64,
    /// [`Config::unapplied_bytes_max`](raft_core::Config).
    pub unapplied_bytes_max: u64,
    /// The probability that a node is polled only after more input has queued up.
    pub lazy_poll: f64,
    /// Attack on new leaders: the probability that one is partitioned or crashed within moments.
    /// This makes the histories of Figures 7 and 8 common.
    pub attack_new_leader: f64,
    /// The approximate interval between the operations of operators.
    pub operator_interval: Duration,
    /// [`Config::snapshot_after_bytes`](raft_core::Config).
    pub snapshot_after_bytes: u64,
    /// [`Config::trailing_bytes_max`](raft_core::Config).
    pub trailing_bytes_max: u64,
    /// [`Config::snapshot_chunk_bytes_max`](raft_core::Config).
    pub snapshot_chunk_bytes_max: u64,
    /// The promotion of learners to voters.
    pub promotion: Promotion,
    /// The largest clock drift that leases allow; `None` turns leases off.
    pub lease_clock_drift_ppm: Option<u32>,
    /// The approximate interval between disk faults.
    pub disk_fault_interval: Duration,
    /// The approximate interval between scrubs, in which a node reads again a part of what it wrote
    /// long ago.
    pub scrub_interval: Duration,
    /// The size of the log's segment files.
    pub segment_bytes: u64,
    /// Whether reads and writes may be short or interrupted, as operating systems allow.
    pub short_io: bool,
    /// The shortest election timeout. With leases all members use it.
    pub election_timeout: Duration,
    /// The number of heartbeats in an election timeout.
    pub heartbeats: u32,
    /// Whether every other node waits twice as long; never with leases.
    pub uneven_timeouts: bool,
    /// [`Config::waiting_reads_max`](raft_core::Config).
    pub waiting_reads_max: usize,
    /// The kinds of faults in this run, besides crashes.
    pub faults: Vec<Kind>,
    /// Fault points: the moments at which faults are likely.
    pub fault_points: Vec<Moment>,
    /// Fault injection probability at a fault point, 0 to 1.
    pub fault_probability: f64,
    /// The probability that a message is held back for seconds.
    pub late: f64,
    /// Invalid messages, such as those of non-members: the approximate interval between them.
    pub invalid_message_interval: Duration,
    /// The probability that an operator begins a plan of many steps.
    pub churn: f64,
    /// The probability that a new node reuses the number of a removed one.
    pub reuse: f64,
    /// The bandwidth of a link in bytes per second; `None` if it is unlimited.
    pub bandwidth: Option<u64>,
    /// Whether clocks run at half to twice the true pace; it has no effect with leases.
    pub wrong_clocks: bool,
    /// The behaviour of the clients.
    pub clients: ClientOptions,
}

impl Options {
    /// Draws the options of this seed.
    #[must_use]
    pub fn of_seed(seed: u64) -> Self {
        Self::random(&mut fastrand::Rng::with_seed(seed))
    }

    pub(super) fn random(random: &mut fastrand::Rng) -> Self {
        let sometimes = |random: &mut fastrand::Rng, value: f64| {
            if random.bool() { random.f64() * value } else { 0.0 }
        };
        let millis = |random: &mut fastrand::Rng, of: &[u64]| {
            Duration::from_millis(of[random.usize(..of.len())])
        };
        let election_timeout = millis(random, &[50, 150, 300, 300, 1_000]);
        let lease_clock_drift_ppm = [None, None, Some(1_000), Some(50_000)][random.usize(..4)];
        let append_bytes_max = [1, 200, 1 << 20][random.usize(..3)];
        let inflight_messages_max = [1, 2, 64][random.usize(..3)];
        // A node that sends little at a time must not have much to send, or catching up takes for
        // ever.
        let slow = append_bytes_max < 1 << 20;
        // If networks and disks are nearly as slow as elections, hardly any node is elected.
        let slowest = if random.bool() { election_timeout / 12 } else { election_timeout };
        let uncommitted = if slow { [300, 2_000] } else { [4_000, 1 << 20] };
        let mut drawn = Self {
            size: [1, 2, 3, 3, 3, 4, 5, 5, 6, 7][random.usize(..10)],
            loss: sometimes(random, 0.25),
            duplication: sometimes(random, 0.2),
            delay_max: millis(random, &[1, 5, 30, 150]).min(slowest / 2),
            sync_max: millis(random, &[1, 4, 40, 400]).min(slowest * 4 / 3),
            // In half of all seeds a leader has some time.
            fault_interval: election_timeout * [1, 4, 10, 20, 40, 80][random.usize(..6)] / 2,
            client_interval: millis(random, &[2, 10, 50]),
            append_bytes_max,
            inflight_messages_max,
            uncommitted_bytes_max: uncommitted[random.usize(..2)],
            unapplied_bytes_max: [200, 1 << 20][random.usize(..2)],
            lazy_poll: sometimes(random, 0.9),
            attack_new_leader: sometimes(random, 0.9),
            operator_interval: millis(random, &[20, 100, 500, 100_000]),
            snapshot_after_bytes: [300, 3_000, 1 << 20][random.usize(..3)],
            trailing_bytes_max: [0, 500, 1 << 20][random.usize(..3)],
            snapshot_chunk_bytes_max: [40, 400, 1 << 20][random.usize(..3)],
            promotion: [Promotion::Manual, Promotion::WhenCaughtUp][random.usize(..2)],
            lease_clock_drift_ppm,
            disk_fault_interval: election_timeout * [1, 2, 8, 400][random.usize(..4)] / 2,
            scrub_interval: millis(random, &[20, 100, 500]),
            segment_bytes: SEGMENT_BYTES_MIN << [0, 0, 0, 1, 2][random.usize(..5)],
            short_io: random.u8(..4) == 0,
            election_timeout,
            heartbeats: random.u32(4..=10),
            uneven_timeouts: lease_clock_drift_ppm.is_none() && random.u8(..4) == 0,
            waiting_reads_max: [1, 3, 100_000][random.usize(..3)],
            faults: FAULTS.iter().copied().filter(|_| random.bool()).collect(),
            fault_points: Moment::ALL
                .iter()
                .copied()
                .filter(|&it| random.u8(..3) > 0 || it == Moment::DiskEpochChanged)
                .collect(),
            fault_probability: if random.u8(..3) > 0 { 0.1 + 0.9 * random.f64() } else { 0.0 },
            late: sometimes(random, 0.05),
            invalid_message_interval: millis(random, &[20, 100, 400, 100_000]),
            churn: sometimes(random, 1.0),
            reuse: sometimes(random, 1.0),
            bandwidth: [None, None, Some(50_000), Some(200_000)][random.usize(..4)],
            wrong_clocks: random.bool(),
            clients: ClientOptions::random(random),
        };
        if drawn.clients.flood {
            // With the smallest chunks a snapshot of a fast-growing state would be out of date
            // before it has arrived.
            drawn.snapshot_chunk_bytes_max = drawn.snapshot_chunk_bytes_max.max(400);
        }
        match random.u8(..8) {
            0 | 1 => drawn.churn_heavy_profile(random),
            2 => drawn.client_heavy_profile(random),
            _ => drawn,
        }
    }

    /// Makes faults rare, so that clients get many answers that must fit together.
    fn client_heavy_profile(self, random: &mut fastrand::Rng) -> Self {
        let timeout = self.election_timeout;
        Self {
            loss: self.loss.min(0.02),
            delay_max: self.delay_max.min(timeout / 20),
            sync_max: self.sync_max.min(timeout / 20),
            attack_new_leader: self.attack_new_leader.min(0.2),
            lazy_poll: self.lazy_poll.min(0.3),
            fault_interval: self.fault_interval.max(timeout * 10),
            disk_fault_interval: self.disk_fault_interval.max(timeout * 20),
            operator_interval: timeout * 4,
            late: self.late.max(0.03),
            invalid_message_interval: self.invalid_message_interval.max(timeout * 10),
            fault_probability: 0.3 * random.f64(),
            waiting_reads_max: 100_000,
            client_interval: Duration::from_millis(2),
            clients: self.clients.without_overload(),
            ..self
        }
    }

    /// Makes faults rare, so that operators get far; the remaining faults come at bad moments.
    fn churn_heavy_profile(self, random: &mut fastrand::Rng) -> Self {
        Self {
            churn: 0.9,
            operator_interval: self.election_timeout / 2,
            loss: self.loss.min(0.03),
            delay_max: self.delay_max.min(self.election_timeout / 20),
            sync_max: self.sync_max.min(self.election_timeout / 20),
            attack_new_leader: self.attack_new_leader.min(0.2),
            fault_interval: self.fault_interval.max(self.election_timeout * 20),
            disk_fault_interval: self.disk_fault_interval.max(self.election_timeout * 20),
            client_interval: Duration::from_millis(20).max(self.client_interval),
            fault_probability: 0.3 * random.f64(),
            snapshot_after_bytes: [300, 3_000][random.usize(..2)],
            trailing_bytes_max: [0, 500][random.usize(..2)],
            ..self
        }
    }

    /// Creates the disks of nodes that have never run.
    pub(super) fn disk_factory(
        &self,
        seed: u64,
    ) -> impl Fn(NodeId, Membership) -> WalStore + 'static {
        let (segment_bytes, short_io) = (self.segment_bytes, self.short_io);
        move |id, membership| {
            let seed = combine_seeds(combine_seeds(seed, id.get()), 0xD15C);
            let store = WalStore::empty(id, seed, membership, segment_bytes);
            if short_io {
                store.sim.shorten_reads();
                store.sim.shorten_writes();
            }
            store
        }
    }

    pub(super) fn config_factory(&self, seed: u64) -> impl Fn(NodeId, u64) -> Config + 'static {
        let options = self.clone();
        move |id, boot| {
            let seed = combine_seeds(combine_seeds(seed, id.get()), boot);
            let append_bytes_max = options.append_bytes_max;
            let longer = options.uneven_timeouts && id.get() % 2 == 0;
            let election_timeout = options.election_timeout * if longer { 2 } else { 1 };
            let mut config = Config::new(id, seed);
            config.election_timeout = election_timeout;
            config.heartbeat_interval = options.election_timeout / options.heartbeats;
            config.waiting_reads_max = options.waiting_reads_max;
            config.append_bytes_max = append_bytes_max;
            config.inflight_messages_max = options.inflight_messages_max;
            config.uncommitted_bytes_max = options.uncommitted_bytes_max.max(append_bytes_max);
            config.inflight_bytes_max = (append_bytes_max * 2).max(1_000);
            config.unapplied_bytes_max = options.unapplied_bytes_max;
            config.snapshot_after_bytes = options.snapshot_after_bytes;
            config.trailing_bytes_max = options.trailing_bytes_max;
            config.snapshot_chunk_bytes_max = options.snapshot_chunk_bytes_max;
            // Each start chooses anew, so a transfer meets all pairs, and changes in its middle.
            let chunks = [0, 2, 8, 8][(seed >> 8) as usize % 4];
            config.snapshot_window_bytes = options.snapshot_chunk_bytes_max.saturating_mul(chunks);
            config.promotion = options.promotion;
            config.read_requests_confirm = !seed.is_multiple_of(4);
            config.lease_clock_drift_ppm = options.lease_clock_drift_ppm;
            config
        }
    }
}

/// The first lines of a trace.
impl fmt::Display for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = |chance: f64| format!("{:.1} %", chance * 100.0);
        let yes = |it: bool, words: &'static str| if it { words } else { "" };
        let bandwidth = self.bandwidth.map_or("any load".into(), |it| format!("{it} bytes/s"));
        let voters = if self.size == 1 { "voter" } else { "voters" };
        let leases = |ppm| format!("leases, clocks wrong by up to {ppm} ppm");
        let leases = self.lease_clock_drift_ppm.map_or("no leases".into(), leases);
        writeln!(
            f,
            "{} {voters}, election timeout {:?}{}, {} heartbeats in it, {leases}{}",
            self.size,
            self.election_timeout,
            yes(self.uneven_timeouts, " (twice as long on every other node)"),
            self.heartbeats,
            yes(self.wrong_clocks, ", clocks at half to twice the pace of time"),
        )?;
        writeln!(
            f,
            "network: up to {:?}, {}, {} lost, {} twice, {} late; nodes polled later {}",
            self.delay_max,
            bandwidth,
            percent(self.loss),
            percent(self.duplication),
            percent(self.late),
            percent(self.lazy_poll),
        )?;
        writeln!(
            f,
            "disks: up to {:?}, segments of {} bytes{}; read again every {:?}, fault every {:?}",
            self.sync_max,
            self.segment_bytes,
            yes(self.short_io, ", short reads and writes"),
            self.scrub_interval,
            self.disk_fault_interval,
        )?;
        writeln!(
            f,
            "limits in bytes: append {}, uncommitted {}, unapplied {}, snapshot after {}, trail {}, \
             piece of a snapshot {}; {} messages in flight, {} waiting reads",
            self.append_bytes_max,
            self.uncommitted_bytes_max,
            self.unapplied_bytes_max,
            self.snapshot_after_bytes,
            self.trailing_bytes_max,
            self.snapshot_chunk_bytes_max,
            self.inflight_messages_max,
            self.waiting_reads_max,
        )?;
        let ClientOptions { count: _, flood, timeout, attempts, apply_max } = &self.clients;
        writeln!(
            f,
            "clients: {}{}, each every {:?}, waits {timeout:?}, asks up to {attempts} times; machines \
             take up to {apply_max:?}",
            self.clients.total_clients(),
            yes(*flood, " (a flood)"),
            self.client_interval,
        )?;
        writeln!(
            f,
            "operators every {:?} (long plans {}, old numbers {}), strangers every {:?}, promotion: {:?}",
            self.operator_interval,
            percent(self.churn),
            percent(self.reuse),
            self.invalid_message_interval,
            self.promotion,
        )?;
        let faults: Vec<_> = self.faults.iter().map(|kind| kind.name()).collect();
        writeln!(f, "faults every {:?}: crashes, {}", self.fault_interval, faults.join(", "))?;
        let moments: Vec<_> = self.fault_points.iter().map(|moment| moment.name()).collect();
        let (strike, curse) = (percent(self.fault_probability), percent(self.attack_new_leader));
        write!(f, "new leaders cursed {curse}; strikes {strike}, as: {}", moments.join(", "))
    }
}
