//! Faults of machines and of the network. Each ends after a while, and loses no synced data.

mod aimed;
mod burst;
mod slow;
mod stranger;

use std::rc::Rc;
use std::time::Duration;

use raft_testkit::{Dns, Link, Machine};
use raft_wal::sim::Fault as DiskFault;

use crate::cluster::{Cluster, Servers};
use crate::kinds::Kind;
use crate::server::Server;
use crate::site::RunContext;

/// A fault that has not ended.
struct Fault {
    kind: Kind,
    until: Duration,
    /// The server that it keeps from working.
    victim: Option<Rc<Server>>,
    links: Vec<(Machine, Machine, Link)>,
    undo: Box<dyn FnOnce()>,
}

pub(crate) struct Nemesis {
    site: Rc<RunContext>,
    kinds: Vec<Kind>,
    /// Nodes of another cluster.
    strangers: Servers,
    /// The machine of another web server. It is off unless it has borrowed an address.
    web_server: Rc<Server>,
    faults: Vec<Fault>,
    /// Faults are few and long, so that a member misses whole procedures.
    is_lasting: bool,
    /// Until then, a balancer may still take the last address that has passed for a stranger's.
    passes_from: Duration,
    /// Until then, no fault waits for a rare moment.
    ambush_from: Duration,
    /// The time of a lookup in the latest [`Kind::SlowDns`].
    slow_lookup_time: Duration,
}

impl Nemesis {
    pub(crate) fn new(site: &Rc<RunContext>, strangers: Servers) -> Self {
        let (kinds, is_lasting) = (site.random_event_mix(Kind::FAULTS), site.one_in(3));
        Self {
            site: Rc::clone(site),
            kinds,
            strangers,
            web_server: stranger::add_web_server(site),
            faults: vec![],
            is_lasting,
            passes_from: Duration::ZERO,
            ambush_from: Duration::ZERO,
            slow_lookup_time: Duration::ZERO,
        }
    }

    /// Begins and ends faults for this long. Those that have not ended then stay.
    pub(crate) async fn inject_faults_for(&mut self, cluster: &Cluster, time: Duration) {
        let site = Rc::clone(&self.site);
        let pauses = if self.is_lasting { 2000..=32_000 } else { 50..=site.random_in(400..=6000) };
        let (end, mut next) = (site.world.now() + time, site.world.now());
        if self.is_lasting {
            next += site.random_duration(100..=32_000);
        }
        while site.world.now() < end {
            let now = site.world.now();
            self.heal_where(|fault| fault.until <= now);
            if now >= next {
                self.inject_random_fault(cluster).await;
                next = now + site.random_duration(pauses.clone());
            }
            let wake = self.faults.iter().map(|it| it.until).fold(next.min(end), Duration::min);
            self.lie_in_wait(cluster, wake.saturating_sub(site.world.now())).await;
        }
    }

    /// Ends the faults of these servers, and of the links between them. A service must live with a
    /// wrong clock and a slow name server, so those stay.
    pub(crate) fn heal_servers(&mut self, core: &[Rc<Server>]) {
        let is_inside = |machine: &Machine| core.iter().any(|it| it.home.get() == machine.ip());
        for fault in &mut self.faults {
            fault.links.retain(|(from, to, _)| !(is_inside(from) && is_inside(to)));
        }
        self.heal_where(|fault| fault.victim.as_ref().is_some_and(|it| core.contains(it)));
        self.apply_link_faults();
    }

    /// Ends the faults of the links between these two.
    pub(crate) fn heal_link(&mut self, a: &Server, b: &Server) {
        let is_end = |machine: &Machine| [a.home.get(), b.home.get()].contains(&machine.ip());
        for fault in &mut self.faults {
            fault.links.retain(|(from, to, _)| !(is_end(from) && is_end(to)));
        }
        self.apply_link_faults();
    }

    /// Turns these servers off, each for a random time.
    pub(crate) fn power_off_all(&mut self, servers: &[Rc<Server>]) {
        servers.iter().for_each(|it| self.power_off(Kind::PowerCut, it));
    }

    /// Leaves only a minority running, restarted and with all retired machines for company, and
    /// returns it. It has the faulty nodes, so whatever it decides by mistake undoes acknowledged writes.
    pub(crate) fn run_minority_only(&mut self, cluster: &Cluster) -> Servers {
        let mut nodes = self.site.shuffled(cluster.nodes());
        nodes.sort_by_key(|it| !self.has_fault_on(it));
        let minority = &nodes[..(nodes.len() - 1) / 2];
        tracing::info!("fault: only {minority:?} and the retired machines run");
        self.power_off_all(&nodes);
        self.heal_servers(minority);
        self.site.retired_with_data().iter().for_each(|it| it.is_enabled.set(true));
        self.site.count_event(Kind::MinorityAlone);
        minority.to_vec()
    }

    pub(crate) fn heal_all(&mut self) {
        self.heal_where(|_| true);
        // A crash point that is not reached yet would strike during the last checks.
        self.site.servers.borrow().iter().for_each(|it| it.machine.power_off_after(u32::MAX));
    }

    /// Whether the server has a fault, or is the sender on a faulty link.
    pub(crate) fn has_fault_on(&self, server: &Server) -> bool {
        self.faults.iter().any(|fault| {
            fault.victim.as_deref() == Some(server)
                || fault.links.first().is_some_and(|(from, ..)| *from == server.machine)
        })
    }

    /// Whether a fault keeps the server from answering anybody.
    pub(crate) fn is_unresponsive(&self, server: &Server) -> bool {
        let is_halted = server.has_process() && !server.machine.is_running();
        let is_halt = |fault: &Fault| {
            matches!(fault.kind, Kind::Pause | Kind::Suspend)
                && fault.victim.as_deref() == Some(server)
        };
        server.holds.get() > 0 || is_halted && self.faults.iter().any(is_halt)
    }

    fn heal_where(&mut self, ends: impl Fn(&Fault) -> bool) {
        let ended: Vec<_> = self.faults.extract_if(.., |fault| ends(fault)).collect();
        for Fault { kind, victim, undo, .. } in ended {
            tracing::info!("fault ends: {kind:?} {victim:?}");
            undo();
            if matches!(kind, Kind::NamePasses | Kind::AddressPasses) {
                self.passes_from = self.site.world.now() + Duration::from_secs(10);
            }
        }
        self.apply_link_faults();
    }

    fn apply_link_faults(&self) {
        self.site.world.heal();
        for (from, to, link) in self.faults.iter().flat_map(|fault| &fault.links) {
            self.site.world.set_link(from, to, *link);
        }
    }

    async fn inject_random_fault(&mut self, cluster: &Cluster) {
        let site = Rc::clone(&self.site);
        let Some(kind) = site.pick(&self.kinds) else { return };
        let servers = if site.one_in(4) { cluster.servers() } else { cluster.nodes() };
        let servers: Servers = servers.into_iter().filter(|it| !it.is_retired.get()).collect();
        let leader = site.last_leader(&servers).filter(|_| site.one_in(2));
        let Some(victim) = leader.clone().or_else(|| site.pick(&servers)) else { return };
        let before = self.faults.len();
        self.inject_machine_fault(kind, &victim);
        self.inject_disk_fault(kind, &victim);
        self.inject_link_fault(kind, &victim, cluster);
        self.inject_dns_fault(kind, &victim, cluster);
        self.inject_aimed_fault(kind, cluster).await;
        if kind == Kind::Slowness {
            self.inject_slowness(&victim, cluster);
        }
        if kind == Kind::Burst {
            self.inject_burst(cluster).await;
        }
        if kind == Kind::Blackout {
            site.retired_with_data()
                .iter()
                .filter(|_| site.one_in(2))
                .for_each(|it| it.is_enabled.set(true));
            let hit = [cluster.servers(), site.retired_servers()].concat();
            hit.iter().filter(|_| !site.one_in(6)).for_each(|it| self.power_off(kind, it));
        }
        if self.faults.len() > before {
            site.count_event(kind);
            leader.inspect(|_| site.count_event(Kind::LeaderHit));
        }
    }

    fn begin_fault(
        &mut self,
        kind: Kind,
        victim: Option<&Rc<Server>>,
        undo: impl FnOnce() + 'static,
    ) {
        let time =
            self.site.random_duration(if self.is_lasting { 15_000..=60_000 } else { 100..=25_000 });
        tracing::info!("fault: {kind:?} {victim:?} for {time:?}");
        let (until, victim) = (self.site.world.now() + time, victim.cloned());
        self.faults.push(Fault { kind, until, victim, links: vec![], undo: Box::new(undo) });
    }

    /// Begins a fault for which a node may exit.
    fn begin_fatal_fault(
        &mut self,
        kind: Kind,
        victim: &Rc<Server>,
        undo: impl FnOnce() + 'static,
    ) {
        let server = Rc::clone(victim);
        server.has_disk_trouble.set(true);
        server.disk_faults.update(|count| count + 1);
        self.begin_fault(kind, Some(victim), move || {
            server.disk_faults.update(|count| count - 1);
            undo();
        });
    }

    /// Keeps the supervisor from starting the server.
    fn block_restart(&mut self, kind: Kind, victim: &Rc<Server>) {
        let server = Rc::clone(victim);
        server.holds.update(|holds| holds + 1);
        self.begin_fault(kind, Some(victim), move || server.holds.update(|holds| holds - 1));
    }

    fn power_off(&mut self, kind: Kind, victim: &Rc<Server>) {
        victim.machine.power_off();
        self.block_restart(kind, victim);
    }

    fn inject_machine_fault(&mut self, kind: Kind, victim: &Rc<Server>) {
        let (site, machine) = (Rc::clone(&self.site), victim.machine.clone());
        match kind {
            Kind::Kill => {
                machine.kill();
                self.block_restart(kind, victim);
            }
            Kind::PowerCut => self.power_off(kind, victim),
            Kind::Pause | Kind::Suspend if machine.is_running() => {
                if kind == Kind::Pause {
                    machine.pause();
                } else {
                    machine.suspend();
                }
                let since = site.world.now();
                self.begin_fault(kind, Some(victim), move || {
                    let pause = site.world.now().saturating_sub(since);
                    site.longest_pause.update(|longest| longest.max(pause));
                    machine.resume();
                });
            }
            Kind::StateMachineStall if victim.id != 0 => {
                machine.stall_threads(Some("apply"));
                self.begin_fatal_fault(kind, victim, move || machine.stall_threads(None));
            }
            Kind::ClockJump => {
                let offset = site.random_duration(100..=3_000_000_000).as_millis() as i64;
                machine.set_clock_offset_ms(if site.one_in(2) { offset } else { -offset });
                self.begin_fault(kind, None, move || machine.set_clock_offset_ms(0));
            }
            Kind::RetiredBoots => {
                let Some(retired) = site.pick(&site.retired_with_data()) else { return };
                retired.is_enabled.set(true);
                // Mostly nobody notices it.
                let is_noticed = site.one_in(3);
                self.begin_fault(kind, None, move || {
                    if is_noticed {
                        retired.retire();
                    }
                });
            }
            _ => {}
        }
    }

    fn inject_disk_fault(&mut self, kind: Kind, victim: &Rc<Server>) {
        let (machine, disk) = (victim.machine.clone(), victim.machine.disk());
        match kind {
            _ if victim.id == 0 => {}
            Kind::PowerCutInWrite => {
                machine.power_off_after(self.site.random_in(0..=30) as u32);
                self.begin_fault(kind, None, || ());
            }
            Kind::DiskFull => {
                disk.set_capacity(Some(disk.used_bytes() + self.site.random_in(0..=8192)));
                self.begin_fatal_fault(kind, victim, move || disk.set_capacity(None));
            }
            Kind::DiskSlow => {
                let hangs = self.site.one_in(3);
                let max = if hangs {
                    Duration::from_secs(1 << 20)
                } else {
                    self.site.random_duration(20..=16_000)
                };
                machine.set_sync_time(Some(max));
                let usual = Some(victim.sync_time);
                self.begin_fatal_fault(kind, victim, move || machine.set_sync_time(usual));
            }
            Kind::DiskError => {
                disk.inject(DiskFault::Error, self.site.random_in(0..=30));
                self.begin_fatal_fault(kind, victim, move || disk.clear_faults());
            }
            _ => {}
        }
    }

    fn inject_link_fault(&mut self, kind: Kind, victim: &Rc<Server>, cluster: &Cluster) {
        let site = Rc::clone(&self.site);
        let mut machines: Vec<_> = cluster.servers().iter().map(|it| it.machine.clone()).collect();
        machines.push(site.office.clone());
        if kind == Kind::CutFromPeers {
            machines = cluster.nodes().iter().map(|it| it.machine.clone()).collect();
        }
        let (own, sends) = (&victim.machine, !site.one_in(3));
        let link = match kind {
            Kind::Partition
            | Kind::CutFromPeers
            | Kind::OneWayPartition
            | Kind::PartialPartition => Link::CUT,
            Kind::Delay => Link::delayed(site.random_duration(5..=2000)),
            Kind::LowBandwidth => Link::throttled(site.random_in(2_000..=100_000) as u32),
            Kind::LargePacketsLost => Link::with_mtu(site.random_in(1000..=1450) as u32),
            _ => return,
        };
        let is_inside = |it: &&Machine| *it == own || kind == Kind::Partition && site.one_in(3);
        let side: Vec<_> = machines.iter().filter(is_inside).collect();
        let mut pairs = Vec::new();
        for &inside in &side {
            for outside in machines.iter().filter(|it| !side.contains(it)) {
                let (out, back) = ((inside, outside), (outside, inside));
                match kind {
                    Kind::Partition | Kind::CutFromPeers => pairs.extend([out, back]),
                    Kind::PartialPartition | Kind::Delay | Kind::LowBandwidth if site.one_in(2) => {
                        pairs.extend([out, back]);
                    }
                    Kind::PartialPartition => {}
                    _ => pairs.push(if sends { out } else { back }),
                }
            }
        }
        self.begin_fault(kind, None, || ());
        tracing::info!("{link:?} on {pairs:?}");
        if let Some(fault) = self.faults.last_mut() {
            fault.links =
                pairs.iter().map(|&(from, to)| (from.clone(), to.clone(), link)).collect();
        }
        self.apply_link_faults();
    }

    fn inject_dns_fault(&mut self, kind: Kind, victim: &Rc<Server>, cluster: &Cluster) {
        let (site, server) = (Rc::clone(&self.site), Rc::clone(victim));
        // A balancer cannot know its cluster if strangers have half of its addresses.
        let nodes = cluster.members.borrow().clone();
        let may_pass = nodes.len() >= 3
            && site.world.now() >= self.passes_from
            && nodes.contains(victim)
            && cluster.next_members.borrow().is_none()
            && cluster.directly_queryable_members().len() == nodes.len();
        match kind {
            Kind::SlowDns if cluster.uses_dns => {
                self.slow_lookup_time = site.random_duration(200..=6400);
                let dns = Dns::Slow(self.slow_lookup_time);
                let machines: Vec<_> =
                    cluster.servers().iter().map(|it| it.machine.clone()).collect();
                machines.iter().for_each(|it| it.set_dns(dns));
                self.begin_fault(kind, None, move || {
                    machines.iter().for_each(|it| it.set_dns(Dns::Healthy));
                });
            }
            Kind::FailingDns if cluster.uses_dns => {
                victim.machine.set_dns(Dns::Failing);
                self.begin_fault(kind, Some(victim), move || server.machine.set_dns(Dns::Healthy));
            }
            Kind::NamePasses if cluster.uses_dns && may_pass => {
                let others = [nodes, self.strangers.clone(), site.retired_servers()].concat();
                let Some(other) = site.pick(&others).filter(|it| it != victim) else { return };
                tracing::info!("{} leads to {other}", victim.host);
                site.world.set_name(&victim.host, other.machine.ip());
                victim.impostors.update(|count| count + 1);
                self.begin_fault(kind, Some(victim), move || {
                    if !server.is_retired.get() {
                        site.world.set_name(&server.host, server.home.get());
                    }
                    server.impostors.update(|count| count - 1);
                });
            }
            Kind::WebServerAnswers if may_pass => self.give_address_to_web_server(victim, cluster),
            Kind::AddressPasses if may_pass => {
                let stranger =
                    site.pick(&self.strangers).filter(|it| it.machine.ip() == it.home.get());
                let Some(stranger) = stranger else { return };
                tracing::info!("{stranger} gets the address of {victim}");
                victim.machine.power_off();
                stranger.machine.move_to(victim.home.get());
                stranger.is_enabled.set(true);
                victim.holds.update(|count| count + 1);
                victim.impostors.update(|count| count + 1);
                self.begin_fault(kind, Some(victim), move || {
                    stranger.machine.move_to(stranger.home.get());
                    server.holds.update(|count| count - 1);
                    server.impostors.update(|count| count - 1);
                });
            }
            _ => {}
        }
    }
}
