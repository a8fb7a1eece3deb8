//! Drills in which a burst meets a balancer that has lost its connections to the nodes.

use std::time::Duration;

use futures_util::future::join;
use raft_testkit::ConnectionCount;

use super::Drill;
use crate::bounds::{OTHER_CONNECTIONS_MAX, check_drained, most_connections, send_burst};
use crate::clients::Burst;
use crate::kinds::Kind;
use crate::site::Violation;

/// After this time without an answer, a probe of each node has failed.
const PROBE_FAILURE_TIME: Duration = Duration::from_secs(4);

impl Drill<'_> {
    pub(super) async fn burst_at_paused_nodes(&self, kind: Kind) -> Result<(), Violation> {
        let Self { site, cluster, balancer, .. } = self;
        let burst = match kind {
            Kind::ReadBurst => Burst { reads: 200, writes: 0 },
            _ => Burst { reads: 100, writes: 150 },
        };
        let peak = || most_connections(balancer, ConnectionCount::peak);
        let usual = peak().max(OTHER_CONNECTIONS_MAX);
        cluster.nodes().iter().for_each(|it| it.machine.pause());
        site.world.sleep(PROBE_FAILURE_TIME).await;
        let resume = async {
            site.sleep_random(100..=3000).await;
            cluster.nodes().iter().for_each(|it| it.machine.resume());
        };
        join(send_burst(site, cluster, balancer, burst), resume).await.0?;
        // Reads can wait for the multiplexed connection, so they need no connections of their own.
        if burst.writes == 0 && peak() > usual {
            return Err(format!("bounds: reads cost {balancer} {} connections to a node", peak()));
        }
        self.expect_service().await?;
        check_drained(site, cluster, balancer).await
    }
}
