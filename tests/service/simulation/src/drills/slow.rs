//! Drills in which nodes are slow or half reachable, but not down.

use std::rc::Rc;
use std::time::Duration;

use raft_testkit::Work;

use super::{Drill, FOR_EVER};
use crate::kinds::Kind;
use crate::pauses::Callers;
use crate::server::Server;
use crate::site::Violation;
use crate::slowness::Slowness;

/// With a healthy sync and round trip, *d* stays within the promise.
const NEEDED_MS_MAX: u64 = 1950;

/// For a node without which there is a quick majority.
const SPARE_MS_MAX: u64 = 8000;

/// So many callers stay below half of the load even while their attempts time out.
const LIGHT_CALLERS: usize = 2;

/// A fault is held for at least so long, and then until the pauses have ended.
const HOLD_TIME: Duration = Duration::from_secs(8);

impl Drill<'_> {
    pub(super) async fn hold_slowness(&self, kind: Kind) -> Result<(), Violation> {
        let Self { site, followers, .. } = self;
        match kind {
            Kind::AllSlow | Kind::AllSlowAndLeaderLost => return self.slow_down_all(kind).await,
            Kind::FollowerSlow => {
                self.slow_down(&followers[..1], Slowness::random(site, SPARE_MS_MAX));
                return self.expect_no_disturbance(self.hold()).await;
            }
            Kind::LeaderSlow => return self.slow_down_leader().await,
            Kind::LeaderHangsLongest => {
                for node in self.cluster.nodes() {
                    node.machine.slow_down(Work::Apply, FOR_EVER..=FOR_EVER);
                }
                site.sleep_random(4000..=30_000).await;
                followers.iter().for_each(|it| it.end_slowness());
            }
            Kind::LeaderLosesName => return self.elect_node_without_name().await,
            _ => unreachable!("{kind:?} is no slowness"),
        }
        self.expect_bounded_pauses(&self.callers(followers, Duration::ZERO), self.hold()).await
    }

    async fn slow_down_leader(&self) -> Result<(), Violation> {
        let Self { site, leader, followers, .. } = self;
        let mut slowness = Slowness::random(site, SPARE_MS_MAX);
        let mut latency = Duration::ZERO;
        if slowness.work.is_none() {
            // A leader gives way for its disk and its state machine, but not for its links.
            slowness.time = slowness.time.min(Duration::from_millis(NEEDED_MS_MAX));
            latency = slowness.time;
        }
        let mut callers = self.callers(followers, latency);

        // Above the promised load no pause is bounded, but safety must hold. So half of such runs
        // keep the full load, for the other oracles.
        let is_overload = self.exceeds_promised_load(&callers, slowness);
        let keeps_overload = is_overload && site.one_in(2);
        if is_overload && !keeps_overload {
            self.lighten_load(&mut callers, latency).await;
        }

        self.slow_down(&[Rc::clone(leader)], slowness);
        if keeps_overload {
            return callers.write_during(|_| None, self.hold()).await;
        }
        self.expect_bounded_pauses(&callers, self.hold()).await
    }

    /// Whether commands go one by one. The usual load is then more than half of what slow nodes carry,
    /// and the promise does not cover it.
    fn exceeds_promised_load(&self, callers: &Callers<'_>, slowness: Slowness) -> bool {
        // The keys limit the writes in flight: one that more writes overtake is refused as a late copy.
        let lacks_keys = self.cluster.keys_max.is_some_and(|max| max < 2 * callers.all.len());
        slowness.work == Some(Work::Apply) || self.site.has_happened(Kind::Buggify) || lacks_keys
    }

    /// Leaves only the writes of a few callers, until the end of the drill.
    async fn lighten_load(&self, callers: &mut Callers<'_>, latency: Duration) {
        callers.all = self.site.shuffled(std::mem::take(&mut callers.all));
        callers.all.truncate(LIGHT_CALLERS);
        callers.rest += 2 * latency * LIGHT_CALLERS as u32;
        self.cluster.history.hold_writes(true);
        self.site.world.sleep(Duration::from_secs(1)).await;
    }

    /// The leader is new, so that no follower has forwarded a write to it yet.
    async fn elect_node_without_name(&self) -> Result<(), Violation> {
        let Self { site, leader, followers, .. } = self;
        site.world.set_name(&followers[0].host, site.observer.ip());
        let line = format!("transfer {} --endpoints {}", followers[0].id, leader.http_address());
        site.run_command_for(&site.observer, &line, Duration::from_millis(500)).await;
        self.balancer.machine.kill();
        let callers = self.callers(&self.all_but_first_follower(), Duration::ZERO);
        self.expect_bounded_pauses(&callers, self.hold()).await
    }

    async fn slow_down_all(&self, kind: Kind) -> Result<(), Violation> {
        let Self { site, cluster, leader, followers, .. } = self;
        let (slowness, nodes) = (Slowness::random(site, NEEDED_MS_MAX), cluster.nodes());
        let healthy = if kind == Kind::AllSlow { &nodes } else { followers };
        let mut callers = self.callers(healthy, slowness.latency());
        if self.exceeds_promised_load(&callers, slowness) {
            self.lighten_load(&mut callers, slowness.latency()).await;
        }
        self.slow_down(&nodes, slowness);
        let drill = async {
            if kind == Kind::AllSlow {
                return self.expect_settled_term(callers.promise.get()).await;
            }
            leader.is_enabled.set(false);
            if site.one_in(2) {
                leader.machine.kill();
            } else {
                leader.machine.power_off();
            }
            self.hold().await?;
            callers.end_pauses().await;
            self.hold().await
        };
        self.expect_bounded_pauses(&callers, drill).await
    }

    fn slow_down(&self, victims: &[Rc<Server>], slowness: Slowness) {
        tracing::info!("fault: {slowness:?} at {victims:?}");
        for victim in victims {
            slowness.slow_down_work(victim);
            for (from, to, link) in slowness.links(victim, &self.cluster.nodes()) {
                self.site.world.set_link(&from, &to, link);
            }
        }
    }

    async fn hold(&self) -> Result<(), Violation> {
        self.site.world.sleep(HOLD_TIME).await;
        Ok(())
    }
}
