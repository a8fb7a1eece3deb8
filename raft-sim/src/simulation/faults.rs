//! Faults of nodes: pauses, restart storms, wrong timers and clocks, and attacks on new leaders.
//! Faults of the network are in `network.rs`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft_core::{Consistency, Envelope, Instant, NodeId};

use super::churn::MembershipGoal;
use super::delays::Delays;
use super::{SimEvent, Simulation};
use crate::kinds::Kind;
use crate::machine::Workload;

/// The kinds of faults for `inject_fault`. Each seed chooses some of them.
pub(super) const FAULTS: &[Kind] = &[
    Kind::Pause,
    Kind::TimerBurst,
    Kind::FalseAlarm,
    Kind::Storm,
    Kind::Halves,
    Kind::Isolation,
    Kind::LeftBehind,
    Kind::OneWay,
    Kind::Bridge,
    Kind::Chain,
    Kind::Majorities,
    Kind::Links,
    Kind::Flap,
    Kind::Lull,
    Kind::SlowLink,
    Kind::ClockJump,
    Kind::ClockRate,
    Kind::ClockLeap,
];

/// How often the simulation looks for a leader to leave behind.
const LEADER_AWAITED_MAX: u32 = 20;

/// The error of a wall clock that has jumped.
const LEAP: Duration = Duration::from_hours(40 * 24);

/// The longest pause, in election timeouts.
const PAUSE_MAX: u32 = 20;

/// Current faults, and the data for later ones.
#[derive(Default)]
pub(super) struct ActiveFaults {
    /// How many times links were cut or slowed down.
    pub cuts: u64,
    /// Events that wait for a paused node.
    pub held: BTreeMap<NodeId, Vec<SimEvent>>,
    /// Full disks, each with the number of operations that it had refused before.
    pub full: BTreeMap<NodeId, u64>,
    /// Slow links, each with the number of the slowdown and the delay.
    pub slow: BTreeMap<(NodeId, NodeId), (u64, Duration)>,
    /// Until this time, nodes restart as soon as they have crashed.
    pub storm_until: Instant,
    /// Old true messages, to be sent again.
    pub recorded: VecDeque<Envelope>,
    /// Until this time, no client writes.
    pub quiet_until: Instant,
    /// The message that a node receives in the current event.
    pub hearing: Option<Envelope>,
    /// When the clock of each node last jumped.
    pub jumped: BTreeMap<NodeId, Instant>,
    /// What the faults have cost each node.
    pub delays: BTreeMap<NodeId, Delays>,
    /// The goal of the operators.
    pub goal: Option<MembershipGoal>,
}

impl<W: Workload> Simulation<W> {
    pub(super) fn inject_fault(&mut self) {
        if !self.chaos {
            return;
        }
        let wait = self.random_delay(self.options.fault_interval * 2);
        self.schedule(wait, SimEvent::Fault);
        let ids = self.cluster.ids();
        if ids.is_empty() || !self.may_inject_fault() {
            return; // All nodes may be gone for good.
        }
        let anyone = ids[self.random.usize(..ids.len())];
        let leader = self.pick_leader();
        let victim = leader.filter(|_| self.random.bool()).unwrap_or(anyone);
        let kinds = &self.options.faults;
        let kind = kinds.get(self.random.usize(..kinds.len().max(1))).copied();
        // Every run needs crashes; storms are rarer because they take long.
        let (crash, storm) = (self.random.u8(..3) == 0, self.random.u8(..4) == 0);
        let kind = kind.filter(|&kind| !crash && (storm || kind != Kind::Storm));
        match kind {
            None => self.crash(victim),
            Some(Kind::Pause) => self.pause(victim),
            Some(Kind::TimerBurst) => self.fire_timer_burst(victim),
            Some(Kind::FalseAlarm) if self.cluster.is_up(victim) => {
                self.count_fault(Kind::FalseAlarm);
                self.broadcast_peer_gone(victim);
                if self.random.bool() {
                    self.partition(&ids, Kind::Isolation);
                }
            }
            Some(Kind::FalseAlarm) => {}
            Some(Kind::Storm) => self.start_restart_storm(&ids),
            Some(Kind::LeftBehind) => self.isolate_leader_until_compaction(LEADER_AWAITED_MAX),
            Some(Kind::Flap) => self.start_flapping(&ids, victim),
            Some(Kind::Lull) => self.pause_writes(),
            Some(Kind::SlowLink) => self.slow_down_links(&ids, victim),
            Some(Kind::ClockJump) => self.jump_clock(victim),
            Some(Kind::ClockRate) => self.change_clock_drift(victim),
            Some(Kind::ClockLeap) => self.skew_wall_clock(victim),
            Some(shape) => self.partition(&ids, shape),
        }
    }

    pub(super) fn count_fault(&mut self, kind: Kind) {
        *self.report.faults.entry(kind).or_default() += 1;
    }

    /// Causes trouble for a new leader: it soon crashes, and its messages may be lost before.
    pub(super) fn maybe_crash_new_leader(&mut self, id: NodeId) {
        let (curse, seed) = (self.random.f64(), self.random.u64(..));
        if !self.chaos
            || curse >= self.options.attack_new_leader
            || !self.may_inject_fault_with_seed(seed)
        {
            return;
        }
        let outer = std::mem::replace(&mut self.random, fastrand::Rng::with_seed(seed));
        if self.random.bool() {
            let ids = self.cluster.ids();
            let deaf = ids.iter().copied().filter(|&to| to != id && self.random.u8(..4) > 0);
            let links: Vec<_> = deaf.map(|to| (id, to)).collect();
            self.block_links_briefly(&links);
        }
        let wait =
            self.random_delay(self.options.delay_max.saturating_add(self.options.sync_max) * 2);
        let boot = self.cluster.members[&id].boots;
        self.schedule(wait, SimEvent::Crash(id, boot));
        self.random = outer;
    }

    /// Pauses a node. The longest pause is 2, 4, 8 or 20 election timeouts with equal chance, so
    /// short pauses are common.
    pub(super) fn pause(&mut self, id: NodeId) {
        if !self.is_running(id) {
            return;
        }
        let at_most = [2, 4, 8, PAUSE_MAX][self.random.usize(..4)];
        let wait = self.max_election_timeout()
            + self.random_delay(self.max_election_timeout() * (at_most - 1));
        self.report.pauses += 1;
        self.count_fault(Kind::Pause);
        self.trace(|| format!("{id} pauses"));
        self.paused.insert(id);
        self.schedule(wait, SimEvent::Resume(id));
    }

    /// Resumes a paused node. By chance it processes first its expired timer, or the messages that
    /// have arrived meanwhile.
    pub(super) fn resume(&mut self, id: NodeId) {
        self.trace(|| format!("{id} goes on"));
        if !self.paused.remove(&id) {
            return;
        }
        let waiting = self.trouble.held.remove(&id).unwrap_or_default();
        let (ask, messages_first) = (self.random.bool(), self.random.bool());
        if self.cluster.is_up(id) {
            let overdue = self.cluster.deadline(id) < self.cluster.now;
            if overdue {
                self.count_fault(Kind::OverdueTimer);
            }
            if ask {
                // A read arrives before the node notices how late it is.
                let _refused = self.cluster.read(id, Consistency::Lease);
                self.poll(id);
            }
        }
        for what in waiting {
            match what {
                SimEvent::Deliver(envelope) if messages_first && self.is_running(id) => {
                    self.deliver(envelope);
                }
                SimEvent::FromFormerNode(envelope, origin) if messages_first => {
                    self.deliver_former(envelope, origin);
                }
                what => self.schedule(Duration::ZERO, what),
            }
        }
    }

    /// Calls the timer of a node far too often, and too early.
    fn fire_timer_burst(&mut self, id: NodeId) {
        if !self.is_running(id) {
            return;
        }
        self.count_fault(Kind::TimerBurst);
        let times = self.random.usize(2..=200);
        self.trace(|| format!("the timer of {id} is called {times} times"));
        for _ in 0..times {
            self.fire_timer(id);
        }
        self.poll_soon(id);
    }

    /// Tells most of the other nodes that this node has ended, each after its own delay.
    pub(super) fn broadcast_peer_gone(&mut self, ended: NodeId) {
        for id in self.cluster.ids() {
            if id != ended && self.random.u8(..4) > 0 {
                let wait = self.random_delay(self.max_election_timeout() / 4);
                self.schedule(wait, SimEvent::PeerGone(id, ended));
            }
        }
    }

    /// Crashes all nodes again and again; they restart at once.
    fn start_restart_storm(&mut self, ids: &[NodeId]) {
        self.count_fault(Kind::Storm);
        self.trace(|| "a restart storm".to_owned());
        let wait = self.max_election_timeout() + self.random_delay(self.max_election_timeout() * 6);
        let until = self.cluster.now.after(wait);
        self.trouble.storm_until = self.trouble.storm_until.max(until);
        for &id in ids {
            let wait = self.random_delay(self.max_election_timeout());
            self.schedule(wait, SimEvent::Storm(id));
        }
    }

    /// Crashes a node in a storm.
    pub(super) fn crash_during_restart_storm(&mut self, id: NodeId) {
        if !self.chaos || self.cluster.now >= self.trouble.storm_until {
            return;
        }
        self.crash(id);
        let wait = self.random_delay(self.max_election_timeout() * 3);
        self.schedule(wait, SimEvent::Storm(id));
    }

    /// How long a node stays down after a crash.
    pub(super) fn random_downtime(&mut self) -> Duration {
        let storm = self.cluster.now < self.trouble.storm_until;
        self.random_delay(if storm {
            self.max_election_timeout()
        } else {
            self.max_election_timeout() * 4
        })
    }

    /// Moves the clock of a node ahead, perhaps several times. With leases only by as much as they
    /// allow: the most that a clock may gain in an election timeout, and only on a clock that is
    /// not fast as well.
    fn jump_clock(&mut self, id: NodeId) {
        let times = if self.random.bool() { 1 } else { self.random.u32(2..=10) };
        let timeout = self.max_election_timeout();
        let mut most = timeout * 20 / times;
        if let Some(ppm) = self.options.lease_clock_drift_ppm {
            let before = self.trouble.jumped.get(&id).copied();
            let lately = before.is_some_and(|it| self.cluster.now.since(it) < timeout * 4);
            let gains = self.cluster.members[&id].drift_ppm() > 0;
            if lately || gains {
                return;
            }
            most = timeout * ppm / (1_000_000 + ppm) * 9 / 10 / times;
        }
        self.count_fault(if times == 1 { Kind::ClockJump } else { Kind::ClockBurst });
        self.trouble.jumped.insert(id, self.cluster.now);
        for _ in 0..times {
            let by = self.random_delay(most);
            self.trace(|| format!("the clock of {id} jumps by {by:?}"));
            self.cluster.jump_clock(id, by);
        }
    }

    /// Sets a wall clock wrong by 40 days for a while, but never two at a time: no rule could
    /// detect that.
    fn skew_wall_clock(&mut self, id: NodeId) {
        if self.cluster.members.values().all(|member| member.clock_skew.is_zero()) {
            self.count_fault(Kind::ClockLeap);
            self.trace(|| format!("the wall clock of {id} leaps"));
            self.set_clock_skew(id, LEAP);
            let wait = self.random_delay(self.max_election_timeout() * 20);
            self.schedule(wait, SimEvent::ClockRight(id));
        }
    }

    pub(super) fn set_clock_skew(&mut self, id: NodeId, leap: Duration) {
        if let Some(member) = self.cluster.members.get_mut(&id) {
            member.clock_skew = leap;
        }
    }

    /// Changes the pace of a node's clock.
    fn change_clock_drift(&mut self, id: NodeId) {
        let drift = self.random_drift();
        if self.options.lease_clock_drift_ppm.is_some()
            && let Some(&jumped) = self.trouble.jumped.get(&id)
            && self.cluster.now.since(jumped) < self.max_election_timeout() * 4
        {
            return; // Both together would exceed the drift that leases allow.
        }
        self.count_fault(Kind::ClockRate);
        self.trace(|| format!("the clock of {id} is fast by {drift} ppm from here on"));
        self.cluster.set_drift(id, drift);
    }

    /// Draws how fast the clock of a node is, in millionths. With leases it stays within their
    /// limit; without them it runs at half to twice the true pace.
    pub(super) fn random_drift(&mut self) -> i64 {
        let drift = match self.options.lease_clock_drift_ppm {
            Some(most) if self.random.bool() => {
                if self.random.bool() {
                    most.into()
                } else {
                    -i64::from(most)
                }
            }
            Some(most) => self.random.i64(-i64::from(most)..=most.into()),
            None if self.options.wrong_clocks => self.random.i64(-500_000..=1_000_000),
            None => self.random.i64(-200_000..=200_000),
        };
        if !(-200_000..=250_000).contains(&drift) {
            self.count_fault(Kind::ClockWrong);
        }
        drift
    }
}
