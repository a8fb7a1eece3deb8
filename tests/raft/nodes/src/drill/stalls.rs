//! Slowness that comes and goes: all nodes are equal and quick, but stall now and then.

use std::time::Duration;

use futures_util::future::{join, join_all};
use raft_grpc::StateMachine;
use raft_testkit::{Promise, Work, World};

use super::Drill;
use super::faults::{Slowness, draw_time};

const WATCH: Duration = Duration::from_secs(15);

/// The longest round trip that may come suddenly, and cost no term.
const SPIKE_MAX: Duration = Duration::from_millis(500);

impl<S: StateMachine> Drill<'_, S> {
    /// Each disk stalls at its own moments.
    pub(super) async fn hold_rare_slow_syncs(&mut self) {
        let (world, group) = (self.world, self.group);
        let stall = draw_time(world, Promise::LATENCY_MAX);
        self.tell(&format!("each disk has rare syncs of {stall:?}"));
        let disk = |id| {
            let begin = move || group.machine(id).slow_down(Work::Sync, stall..=stall);
            recur(world, stall, begin, move || group.machine(id).end_slowness())
        };
        let disks = join_all(group.voters().into_iter().map(disk));
        self.hold_term_during(Slowness::of(Work::Sync, stall), disks).await;
    }

    /// All links turn slow at the same moments.
    pub(super) async fn hold_latency_spikes(&mut self) {
        let (world, group) = (self.world, self.group);
        let peak = Slowness::of_links(draw_time(world, SPIKE_MAX));
        let time = draw_time(world, Duration::from_secs(4));
        self.tell(&format!("all have spikes of {peak:?} for {time:?}"));
        let begin = || group.voters().into_iter().for_each(|id| peak.inject(world, group, id));
        self.hold_term_during(peak, recur(world, time, begin, || world.heal())).await;
    }

    /// The pauses may be those of steady slowness at the `peak`.
    async fn hold_term_during(&mut self, peak: Slowness, stalls: impl Future) {
        self.shared = peak;
        self.draw_load();
        let term = self.term();
        join(self.hold(WATCH), stalls).await;
        if self.term() != term {
            self.fail("a transient stall costs a term");
        }
    }
}

/// Holds a fault for `time`, again and again, with rests of one to six seconds.
async fn recur(world: &World, time: Duration, begin: impl Fn(), end: impl Fn()) {
    let until = world.now() + WATCH;
    loop {
        world.sleep(Duration::from_millis(1000 + world.random() % 5000)).await;
        if world.now() + time > until {
            return;
        }
        begin();
        world.sleep(time).await;
        end();
    }
}
