//! The three sentences of the promise of availability, as checks that run beside a drill.

use std::rc::Rc;
use std::time::Duration;

use raft_core::Term;
use raft_testkit::Promise;

use super::Drill;
use crate::leadership::is_handover_due;
use crate::pauses::{Callers, can_keep, pause_max, promise_with, write_time};
use crate::server::Server;
use crate::site::Violation;

/// For how many election timeouts, and times *d*, a term must stay to count as settled.
const STEADY_ROUNDS: u32 = 6;

impl Drill<'_> {
    pub(super) fn promise(&self, slowness: Duration) -> Promise {
        promise_with(self.cluster, slowness).expect("a drill stays within the promise")
    }

    /// Callers at these nodes, and at the balancer if it waits long enough.
    pub(super) fn callers(&self, healthy: &[Rc<Server>], slowness: Duration) -> Callers<'_> {
        let promise = self.promise(slowness);
        let mut servers = [healthy, &[Rc::clone(&self.balancer)]].concat();
        servers.retain(|it| can_keep(it, promise));
        Callers::new(self.site, self.cluster, &servers, promise)
    }

    /// Writes pause for at most 10 s + 10 *d*.
    pub(super) async fn expect_bounded_pauses(
        &self,
        callers: &Callers<'_>,
        drill: impl Future<Output = Result<(), Violation>>,
    ) -> Result<(), Violation> {
        let limit = pause_max(self.cluster, callers.promise.get());
        callers.write_during(|_| Some(limit), with_last_pauses(callers, drill)).await
    }

    /// Trouble at the first follower costs no term, and adds no pause over 1 s at the others.
    pub(super) async fn expect_no_disturbance(
        &self,
        drill: impl Future<Output = Result<(), Violation>>,
    ) -> Result<(), Violation> {
        let others = self.all_but_first_follower();
        let (callers, term) = (self.callers(&others, Duration::ZERO), self.term());
        let promise = callers.promise.get();
        // In turn, such a balancer asks the node with the trouble too.
        let limit = |server: &Rc<Server>| match server.id == 0 && self.is_round_robin() {
            true => Some(pause_max(self.cluster, promise)),
            false => Some(Promise::ADDED_PAUSE_MAX + write_time(promise)),
        };
        callers.write_during(limit, with_last_pauses(&callers, drill)).await?;
        let why = || format!("liveness: trouble at {} has cost a term", self.followers[0]);
        (self.term() == term).ok_or_else(why)
    }

    /// Slowness that all nodes share from now on costs no term later than 10 s + 10 *d*.
    pub(super) async fn expect_settled_term(&self, promise: Promise) -> Result<(), Violation> {
        let Self { site, cluster, .. } = self;
        let settling_time = pause_max(cluster, promise);
        site.world.sleep(settling_time).await;
        let (term, may_hand_over) = (self.term(), is_handover_due(site, cluster));
        site.world.sleep(STEADY_ROUNDS * (cluster.election_timeout + promise.latency)).await;
        let why = || format!("liveness: slowness still costs terms after {settling_time:.1?}");
        (self.term() == term || may_hand_over).ok_or_else(why)
    }

    fn term(&self) -> Option<Term> {
        let replicas = self.site.replicas.borrow();
        self.cluster.nodes().iter().filter_map(|it| replicas.term_of(it.machine.name())).max()
    }
}

async fn with_last_pauses(
    callers: &Callers<'_>,
    drill: impl Future<Output = Result<(), Violation>>,
) -> Result<(), Violation> {
    drill.await?;
    callers.end_pauses().await;
    Ok(())
}
