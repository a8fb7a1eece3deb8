//! Faults that wait for their moment, or that come with requests of their own.

use std::rc::Rc;
use std::time::Duration;

use raft_testkit::Link;

use super::Nemesis;
use crate::cluster::Cluster;
use crate::kinds::Kind;
use crate::replicas::Moment;
use crate::server::Server;

/// How long an aimed fault waits for its moment.
const AIM_TIME: Duration = Duration::from_secs(1);

/// A probe that a run has reached so often is not worth an ambush.
const RARE_COUNT_MAX: u64 = 8;

/// The faults that can strike at any moment.
const STRIKES: [Kind; 6] = [
    Kind::Kill,
    Kind::PowerCut,
    Kind::Suspend,
    Kind::CutFromPeers,
    Kind::CutFromPeers,
    Kind::Blackout,
];

impl Nemesis {
    pub(super) async fn inject_aimed_fault(&mut self, kind: Kind, cluster: &Cluster) {
        let site = Rc::clone(&self.site);
        let is_answered = async || {
            let before = cluster.history.acknowledged();
            let answer = async {
                while cluster.history.acknowledged() == before {
                    site.world.sleep(Duration::from_millis(1)).await;
                }
            };
            site.world.timeout(AIM_TIME, answer).await.is_some()
        };
        let first_at = async |moment| {
            let next = site.next_moment(cluster.nodes(), move |it| it == moment);
            site.world.timeout(AIM_TIME, next).await.map(|(node, _)| node)
        };
        match kind {
            Kind::PowerCutAtAnswer if is_answered().await => {
                let first = self.faults.len();
                cluster.nodes().iter().for_each(|it| self.power_off(kind, it));
                self.shorten_faults(first, Duration::from_secs(2));
            }
            Kind::LeaderCutAtAnswer if is_answered().await => {
                let Some(leader) = site.last_leader(&cluster.nodes()) else { return };
                self.inject_link_fault(Kind::CutFromPeers, &leader, cluster);
                cluster.start_pollers();
            }
            Kind::StrikeInWrite => {
                let moment = if site.one_in(2) { Moment::Appended } else { Moment::Committed };
                if let Some(leader) = first_at(moment).await {
                    self.strike(cluster, &leader, moment).await;
                }
            }
            Kind::Delay if site.one_in(2) => cluster.start_pollers(),
            Kind::SlowReceivers => self.delay_receivers(cluster),
            Kind::LateCopies => self.hold_copies(cluster),
            Kind::DeafLeader => self.deafen_leader(cluster),
            Kind::ElectionStorm if cluster.nodes().len() >= 3 => self.chase_leaders(cluster).await,
            Kind::RestartInElection => {
                let Some(leader) = site.last_leader(&cluster.nodes()) else { return };
                leader.machine.kill();
                self.block_restart(kind, &leader);
                if let Some(voter) = first_at(Moment::Voted).await {
                    tracing::info!("fault: {voter} loses its power after its vote");
                    voter.machine.power_off();
                }
            }
            _ => {}
        }
    }

    /// Lets this time pass, unless a moment comes that is too rare to wait for otherwise.
    pub(super) async fn lie_in_wait(&mut self, cluster: &Cluster, time: Duration) {
        let site = Rc::clone(&self.site);
        if !self.kinds.contains(&Kind::Ambush) || site.world.now() < self.ambush_from {
            return site.world.sleep(time).await;
        }
        let (counts, context) = (site.world.probes(), Rc::clone(&site));
        let is_wanted = move |moment| match moment {
            Moment::ChangedMembers | Moment::Transferring => context.one_in(3),
            Moment::Campaigned | Moment::Elected | Moment::Started => context.one_in(8),
            Moment::Probe(name) => {
                counts.get(name).is_none_or(|it| *it < RARE_COUNT_MAX) && context.one_in(3)
            }
            _ => false,
        };
        let next = site.next_moment(cluster.servers(), is_wanted);
        if let Some((victim, moment)) = site.world.timeout(time, next).await {
            self.strike(cluster, &victim, moment).await;
            self.ambush_from = site.world.now() + site.random_duration(500..=16_000);
            site.count_event(Kind::Ambush);
        }
    }

    /// Strikes the leader at the next change of the members, for a short time.
    pub(crate) async fn interrupt_change(&mut self, cluster: &Cluster) {
        let (site, first) = (Rc::clone(&self.site), self.faults.len());
        let next = site.next_moment(cluster.nodes(), |it| it == Moment::ChangedMembers);
        let Some((leader, moment)) = site.world.timeout(5 * AIM_TIME, next).await else { return };
        self.strike(cluster, &leader, moment).await;
        site.world.sleep(cluster.election_timeout * site.random_in(1..=4) as u32).await;
        self.shorten_faults(first, Duration::ZERO);
        self.heal_where(|fault| fault.until <= site.world.now());
        site.count_event(Kind::ChangeInterrupted);
    }

    /// Hits a server at once, or while its messages and syncs are under way.
    async fn strike(&mut self, cluster: &Cluster, victim: &Rc<Server>, moment: Moment) {
        let (site, first) = (Rc::clone(&self.site), self.faults.len());
        if site.one_in(3) {
            site.sleep_random(1..=8).await;
        }
        let kind = site.pick(&STRIKES).expect("there are some");
        tracing::info!("fault: {kind:?} strikes {victim} at {moment:?}");
        if kind == Kind::Blackout {
            let kind = if site.one_in(2) { Kind::Kill } else { Kind::PowerCut };
            cluster.nodes().iter().for_each(|it| self.inject_machine_fault(kind, it));
        } else if !victim.is_retired.get() {
            self.inject_machine_fault(kind, victim);
            self.inject_link_fault(kind, victim, cluster);
        }
        self.shorten_faults(first, 4 * cluster.election_timeout);
    }

    /// Ends the faults from this one on within this time.
    fn shorten_faults(&mut self, first: usize, time: Duration) {
        let latest = self.site.world.now() + time;
        self.faults.iter_mut().skip(first).for_each(|it| it.until = it.until.min(latest));
    }

    /// Silences each leader soon after its election, while writes wait there. The logs diverge, and
    /// the entries of several terms compete for an index, as in figure 8 of the Raft paper.
    async fn chase_leaders(&mut self, cluster: &Cluster) {
        let (site, nodes) = (Rc::clone(&self.site), cluster.directly_queryable_members());
        let (mut leader, timeout) = (site.last_leader(&nodes), cluster.election_timeout);
        for _ in 0..site.random_in(2..=6) {
            let Some(old) = leader else { break };
            self.heal_where(|fault| fault.kind == Kind::ElectionStorm);
            self.begin_fault(Kind::ElectionStorm, None, || ());
            let mut others = site.shuffled(nodes.clone());
            others.retain(|it| *it != old);
            // In a large cluster, its entries may still reach a minority.
            let hearers = usize::from(nodes.len() >= 5 && site.one_in(2));
            let cut = |to: &Rc<Server>| (old.machine.clone(), to.machine.clone(), Link::CUT);
            if let Some(fault) = self.faults.last_mut() {
                fault.until = site.world.now() + 4 * timeout;
                fault.links = others.iter().skip(hearers).map(cut).collect();
            }
            self.apply_link_faults();
            for node in [&old; 4].into_iter().chain(&others) {
                let latest = if *node == old { 20 } else { 2 * timeout.as_millis() as u64 };
                cluster.start_writer(node, Duration::from_millis(site.random_in(0..=latest)), 1);
            }
            let next = site.next_moment(nodes.clone(), |it| it == Moment::Elected);
            leader = site.world.timeout(4 * timeout, next).await.map(|(node, _)| node);
            site.world.sleep(Duration::from_millis(site.random_in(0..=3))).await;
        }
    }

    /// Its last entries reach the others, who go on so far that it may need a snapshot to learn
    /// their outcome.
    fn deafen_leader(&mut self, cluster: &Cluster) {
        let mut others = cluster.directly_queryable_members();
        let Some(leader) = self.site.last_leader(&others) else { return };
        others.retain(|it| *it != leader);
        let Some(other) = self.site.pick(&others) else { return };
        self.begin_fault(Kind::DeafLeader, None, || ());
        if let Some(fault) = self.faults.last_mut() {
            fault.until = self.site.world.now() + 5 * cluster.election_timeout;
            let cut = |from: &Rc<Server>| (from.machine.clone(), leader.machine.clone(), Link::CUT);
            fault.links = others.iter().map(cut).collect();
        }
        self.apply_link_faults();
        cluster.start_writer(&leader, Duration::ZERO, 1);
        cluster.start_writer(&other, cluster.election_timeout.mul_f64(3.5), 12);
    }

    /// The balancer repeats these writes elsewhere, and the first copies arrive much later.
    fn hold_copies(&mut self, cluster: &Cluster) {
        let (site, first) = (Rc::clone(&self.site), self.faults.len());
        let leader = site.last_leader(&cluster.nodes());
        let Some((leader, balancer)) = leader.zip(site.pick(&cluster.balancers.borrow())) else {
            return;
        };
        self.begin_fault(Kind::LateCopies, None, || ());
        if let Some(fault) = self.faults.last_mut() {
            fault.links = vec![(balancer.machine.clone(), leader.machine.clone(), Link::CUT)];
        }
        self.apply_link_faults();
        self.faults[first].until = site.world.now() + Duration::from_secs(6);
        (0..3).for_each(|_| cluster.start_writer(&balancer, Duration::ZERO, 1));
        cluster.start_writer(&leader, Duration::from_secs(4), 8);
    }

    /// An answer is old when it arrives, so no read that has begun meanwhile may use it.
    fn delay_receivers(&mut self, cluster: &Cluster) {
        let (site, nodes) = (Rc::clone(&self.site), cluster.nodes());
        let leader = site.last_leader(&nodes);
        let mut receivers = cluster.balancers.borrow().clone();
        receivers.extend(site.pick(&nodes).filter(|it| Some(it) != leader.as_ref()));
        let link = Link::delayed(cluster.election_timeout * site.random_in(3..=8) as u32 / 10);
        self.begin_fault(Kind::SlowReceivers, None, || ());
        if let Some(fault) = self.faults.last_mut() {
            fault.until = site.world.now() + 4 * cluster.election_timeout;
            for to in &receivers {
                let senders = nodes.iter().filter(|it| *it != to);
                fault
                    .links
                    .extend(senders.map(|it| (it.machine.clone(), to.machine.clone(), link)));
            }
        }
        self.apply_link_faults();
        cluster.start_pollers();
    }
}
