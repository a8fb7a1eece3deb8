//! Liveness amid random faults: a bare majority is healed, and must keep the promise about pauses.

use std::rc::Rc;
use std::time::Duration;

use raft_testkit::Pauses;

use crate::cluster::{Cluster, Servers, is_majority};
use crate::kinds::Kind;
use crate::nemesis::Nemesis;
use crate::oracles::{LONG_TIMEOUT, OUTAGE, can_write_with_timeouts, can_write_within};
use crate::pauses::{Caller, Callers, LOOK_INTERVAL, can_keep, pause_max, promise_with};
use crate::server::Server;
use crate::site::{RunContext, Violation};

/// A leader that commits within this time has no reason to shed the writes of a balancer that has
/// a `--try-timeout`.
const QUICK_WRITE: Duration = Duration::from_secs(1);

/// The same without that flag: writes then have the balancer's whole `--request-timeout`.
const SLOW_WRITE: Duration = Duration::from_secs(8);

/// The faults stay until each caller has had so many acknowledgements.
const ACKNOWLEDGEMENTS: u32 = 2;

/// Heals a random majority, and a balancer with its links, and no more. Writes must then succeed at
/// some node, at each healed node that has a working link to the leader, and at that balancer.
///
/// Either the faulty nodes stay so, or it `swaps`: others take their place, and the majority has to
/// do with nodes that have missed much.
pub(crate) async fn check_liveness(
    site: &RunContext,
    cluster: &Cluster,
    nemesis: &mut Nemesis,
    swaps: bool,
) -> Result<(), Violation> {
    let configurations = cluster.voter_sets();
    let mut core: Servers = cluster.nodes().into_iter().filter(|it| it.is_sound.get()).collect();
    let mut order = site.shuffled(core.clone());
    order.sort_by_key(|it| nemesis.has_fault_on(it) == swaps);
    for node in order {
        let without: Servers = core.iter().filter(|it| **it != node).cloned().collect();
        if configurations.iter().all(|voters| is_majority(&without, voters)) {
            core = without;
        }
    }
    let balancers = Vec::from_iter(site.pick(&cluster.balancers.borrow()));
    tracing::info!("liveness: {core:?} and {balancers:?} are healthy");
    if swaps {
        let mut hit = cluster.nodes();
        hit.retain(|it| !core.contains(it) || site.one_in(2));
        nemesis.power_off_all(&hit);
    }
    nemesis.heal_servers(&core);
    for node in cluster.nodes() {
        balancers.iter().for_each(|it| nemesis.heal_link(it, &node));
    }
    nemesis.heal_servers(&balancers);
    site.count_event(Kind::LivenessCheck);
    let mut nodes = cluster.nodes();
    nodes.retain(|it| !it.is_lost.get() && it.holds.get() == 0);
    let promise = promise_with(cluster, Duration::ZERO).expect("healthy disks are quick");
    let callers = Callers::new(site, cluster, &[&nodes[..], &balancers].concat(), promise);
    let check = Check { site, cluster, nemesis, core: &core, callers: &callers };
    let outcome = match callers.write_during(|it| check.limit_at(it), check.hold()).await {
        Ok(End::SlowLeader) => check.expect_any_write(&nodes, &balancers).await,
        outcome => outcome.map(drop),
    };
    outcome.map_err(|why| format!("{why}, although {core:?} are healthy"))
}

enum End {
    Kept,
    /// The leader's links are too slow for the promise, and nothing deposes such a leader.
    SlowLeader,
}

struct Check<'a> {
    site: &'a RunContext,
    cluster: &'a Cluster,
    nemesis: &'a Nemesis,
    /// The healed majority.
    core: &'a [Rc<Server>],
    callers: &'a Callers<'a>,
}

impl Check<'_> {
    /// Waits for the acknowledgements, and bounds the pause at the cluster as a whole.
    async fn hold(&self) -> Result<End, Violation> {
        let (world, callers) = (&self.site.world, &self.callers.all);
        let (mut pauses, mut total) = (Pauses::since(world.now()), 0);
        let voter_sets = self.cluster.voter_sets();
        loop {
            assert!(
                self.cluster.voter_sets().iter().all(|voters| voter_sets.contains(voters)),
                "the operator begins no change of the voters during this check"
            );
            let slowness =
                self.leader().map_or(Some(Duration::ZERO), |it| self.slowest_round_trip(&it));
            let Some(promise) = slowness.and_then(|it| promise_with(self.cluster, it)) else {
                return Ok(End::SlowLeader);
            };
            if promise.latency > self.callers.promise.get().latency {
                self.callers.promise.set(promise);
            }
            let sum: u32 = callers.iter().map(|it| it.acknowledged.get()).sum();
            if sum > std::mem::replace(&mut total, sum) {
                pauses.acknowledge(world.now());
            }
            let is_served = |it: &Caller| it.acknowledged.get() >= ACKNOWLEDGEMENTS;
            let is_due = |it: &Caller| !is_served(it) && self.limit_at(&it.server).is_some();
            if callers.iter().any(is_served) && !callers.iter().any(is_due) {
                return Ok(End::Kept);
            }
            if pauses.current(world.now()) > self.limit() {
                return Err(format!("liveness: all writes pause for over {:.1?}", self.limit()));
            }
            self.site.sleep_to_multiple_of(LOOK_INTERVAL).await;
        }
    }

    /// A process that has just started reaches nobody before the name server has answered.
    fn limit(&self) -> Duration {
        pause_max(self.cluster, self.callers.promise.get()) + self.nemesis.lookup_time()
    }

    fn limit_at(&self, server: &Rc<Server>) -> Option<Duration> {
        let is_bound = match server.id {
            0 => can_keep(server, self.callers.promise.get()),
            _ => {
                self.core.contains(server)
                    && self.cluster.voter_sets().iter().all(|voters| voters.contains(server))
                    && self.leader().is_none_or(|leader| self.has_link(server, &leader))
            }
        };
        is_bound.then(|| self.limit())
    }

    fn leader(&self) -> Option<Rc<Server>> {
        self.site.last_leader(&self.cluster.nodes()).filter(|it| it.machine.is_running())
    }

    fn has_link(&self, node: &Server, leader: &Server) -> bool {
        let is_heard = || self.site.replicas.borrow().hears(leader.machine.name(), node.id);
        node == leader
            || self.nemesis.round_trip(node, leader).is_some()
                && (!self.nemesis.has_dns_fault_on(leader) || is_heard())
    }

    /// `None` if a link is throttled: the clients may then ask for more than it carries.
    fn slowest_round_trip(&self, leader: &Server) -> Option<Duration> {
        let nodes = self.cluster.nodes();
        let round_trips = nodes.iter().filter_map(|it| self.nemesis.round_trip(it, leader));
        let is_throttled = nodes.iter().any(|it| self.nemesis.is_throttled(it, leader));
        round_trips.max().filter(|_| !is_throttled)
    }

    async fn expect_any_write(
        &self,
        nodes: &[Rc<Server>],
        balancers: &[Rc<Server>],
    ) -> Result<(), Violation> {
        let Self { site, cluster, .. } = self;
        tracing::info!("liveness: the links of the leader are too slow for the promise");
        if !can_write_within(site, cluster, &[nodes, balancers].concat(), LONG_TIMEOUT).await {
            return Err("liveness: no write succeeds".to_owned());
        }
        let has_try_timeout = balancers.iter().any(|it| it.try_timeout.get().is_some());
        let timeout = if has_try_timeout { QUICK_WRITE } else { SLOW_WRITE };
        if !can_write_within(site, cluster, balancers, LONG_TIMEOUT).await
            && can_write_with_timeouts(site, cluster, nodes, OUTAGE, &[timeout]).await
        {
            return Err(format!("liveness: no write succeeds at {balancers:?}"));
        }
        Ok(())
    }
}
