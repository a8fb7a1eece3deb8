//! The promise of catching up as an oracle: **while the writes need at most a quarter of what a
//! follower's link, disk and `apply` can carry, it catches up, and installs at most two snapshots.**

use std::time::Duration;

use raft_grpc::{LogIndex, NodeConfig, NodeId, StateMachine};
use raft_testkit::{Link, Work, World};

use super::faults::{pick, set_links};
use super::{Drill, SECOND};
use crate::eligibility::COMMAND;

const WRITES_PER_SECOND: u32 = 10;

/// Bytes a second: four times the load.
const CAPACITY: u32 = 4 * WRITES_PER_SECOND * (COMMAND.len() as u32 + 48);

/// For connections, and for windows to open.
const START_TIME: Duration = Duration::from_secs(8);

/// The size of a state, and what limits the follower that has to get it.
#[derive(Clone, Copy, Debug, Default)]
pub struct CatchUp {
    pub state_bytes: u32,
    pub round_trip: Duration,
    pub sync: Duration,
    pub restore: Duration,
    /// Each of these three leaves just four times the load.
    pub has_narrow_link: bool,
    pub has_slow_apply: bool,
    pub has_snapshot_cap: bool,
}

impl CatchUp {
    pub fn draw(world: &World) -> Self {
        let millis = |of: &[u64]| Duration::from_millis(pick(world, of));
        Self {
            state_bytes: pick(world, &[1, 100, 300, 600]) << 10,
            // A window of chunks, over both times, is still more than the capacity.
            round_trip: millis(&[0, 30, 100, 280]),
            sync: millis(&[0, 10, 40]),
            restore: millis(&[0, 0, 3000, 10_000]),
            has_narrow_link: pick(world, &[true, false]),
            has_slow_apply: pick(world, &[true, false]),
            has_snapshot_cap: pick(world, &[true, false]),
        }
    }

    /// Scales the limits down to the load. Call this before a node starts.
    pub fn lower_limits(world: &World) {
        world.set_knob("bytes of a snapshot's chunk", 4 << 10);
        world.set_knob("bytes of an append", 8 << 10);
        world.set_knob("bytes that a follower has not applied", 64 << 10);
    }

    pub fn configure(self, config: &mut NodeConfig) {
        (config.segment_bytes, config.trailing_bytes_max) = (128 << 10, 32 << 10);
        (config.snapshot_after_bytes, config.snapshot_after_bytes_max) = (64 << 10, 128 << 10);
        // No more than the guide asks for.
        let kept_by_leader = u64::from(self.state_bytes) + config.snapshot_after_bytes;
        let per_restore = u64::from(CAPACITY / 4) * self.restore.as_secs();
        config.restore_backlog_bytes_max = kept_by_leader + 2 * per_restore;
        if self.has_snapshot_cap {
            config.snapshot_bytes_per_second_max = CAPACITY.into();
        }
    }

    /// Two snapshots, and then what was written meanwhile, with as much time again to spare.
    fn time_max(self) -> Duration {
        let one_snapshot = SECOND * self.state_bytes / CAPACITY + self.restore;
        (START_TIME + 2 * one_snapshot) * 5 / 3
    }
}

impl<S: StateMachine> Drill<'_, S> {
    /// A follower returns to a log that has left it behind, and the load goes on.
    pub async fn catch_up(&mut self, case: CatchUp) {
        let follower = self.return_follower(case).await;
        let (installed_before, end) = (self.installs(), self.world.now() + case.time_max());
        let mut is_current = false;
        while !is_current {
            let goal = self.applied(self.leader());
            self.callers.run_for(SECOND).await;
            is_current = self.applied(follower) >= goal;
            if self.installs() > installed_before + 2 {
                self.fail("the follower installs a third snapshot");
            }
            if self.world.now() > end {
                self.fail("the follower does not catch up");
            }
        }
        assert!(self.installs() > installed_before, "the drill needs no snapshot");
        self.hold(Duration::ZERO).await;
    }

    /// The same without any promise, for this time. Returns the follower.
    pub async fn lag_for(&mut self, case: CatchUp, time: Duration) -> NodeId {
        let follower = self.return_follower(case).await;
        self.callers.run_for(time).await;
        follower
    }

    async fn return_follower(&mut self, case: CatchUp) -> NodeId {
        let (world, group, follower) = (self.world, self.group, self.follower());
        self.callers.interval = SECOND / WRITES_PER_SECOND;
        self.callers.leave(follower);
        self.victim = Some(follower);
        let last = group.status(self.leader()).map(|it| it.raft.last.index);
        let machine = group.machine(follower);
        machine.kill();
        while group.status(self.leader()).map(|it| it.raft.base.index) <= last {
            self.step(self.promise().pause_max()).await;
        }
        // To any moment between two snapshots of the leader.
        self.callers.run_for(Duration::from_millis(world.random() % 6000)).await;

        self.tell(&format!("{follower} returns with {case:?}"));
        let mut link = Link::delayed(case.round_trip / 2);
        // Packets have headers, and heartbeats share the link.
        link.bytes_per_second = case.has_narrow_link.then_some(CAPACITY / 8 * 9);
        set_links(world, group, follower, link);
        let apply = if case.has_slow_apply { self.callers.interval / 4 } else { Duration::ZERO };
        let times = [(Work::Sync, case.sync), (Work::Apply, apply), (Work::Restore, case.restore)];
        for (work, time) in times.into_iter().filter(|(_, time)| !time.is_zero()) {
            machine.slow_down(work, time..=time);
        }
        group.restart(follower);
        follower
    }

    fn applied(&self, id: NodeId) -> LogIndex {
        self.group.status(id).map_or(LogIndex(0), |it| it.raft.applied)
    }

    fn installs(&self) -> u64 {
        self.world.probes().get("a snapshot of the leader is installed").copied().unwrap_or(0)
    }
}
