//! A burst of requests as a random fault.

use super::Nemesis;
use crate::bounds::send_burst;
use crate::clients::Burst;
use crate::cluster::Cluster;
use crate::kinds::Kind;

impl Nemesis {
    /// The other faults stay while the burst lasts. Bursts are costly, so a run has only one.
    pub(super) async fn inject_burst(&mut self, cluster: &Cluster) {
        let site = &self.site;
        let Some(balancer) = site.pick(&cluster.balancers.borrow()) else { return };
        self.kinds.retain(|kind| *kind != Kind::Burst);
        site.count_event(Kind::Burst);
        let burst = Burst { reads: site.random_in(0..=200), writes: site.random_in(0..=100) };
        if let Err(violation) = send_burst(site, cluster, &balancer, burst).await {
            cluster.history.fail(violation);
        }
    }
}
