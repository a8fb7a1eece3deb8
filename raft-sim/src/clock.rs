//! The clocks of a node: one for its timers and leases, which may run at any pace, and the wall
//! clock.

use std::time::Duration;

use raft_core::{Instant, NodeId, Timestamp};

use crate::digest::combine_seeds;

/// The limit of a wall clock's error: it is ahead of the true time by less than this, and never
/// behind it. Entries get their timestamps from the wall clock. The clock for timers and leases is
/// another one, and may be wrong by more.
pub const WALL_CLOCK_AHEAD_MAX: Duration = Duration::from_secs(4);

/// A clock: the time that it showed at some moment, and its pace since then.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DriftingClock {
    pub(crate) since: Instant,
    pub(crate) shown: Instant,
    pub(crate) drift_ppm: i64,
}

impl DriftingClock {
    /// The time that the clock shows at the true time `now`.
    pub(crate) fn local_time(&self, now: Instant) -> Instant {
        let passed = nanos(now) - nanos(self.since);
        to_instant(nanos(self.shown) + passed + passed * i128::from(self.drift_ppm) / 1_000_000)
    }

    /// The true time at which the clock will show `clock`; the past, if it already shows more.
    pub(crate) fn true_time(&self, clock: Instant) -> Instant {
        if clock == Instant::FAR_FUTURE {
            return clock;
        }
        let to_pass = (nanos(clock) - nanos(self.shown)).max(0) * 1_000_000;
        let rate = 1_000_000 + i128::from(self.drift_ppm);
        // Rounded up, and a little more: otherwise the timer could be called too early again and
        // again.
        to_instant(nanos(self.since) + to_pass / rate + 1 + i128::from(self.drift_ppm != 0))
    }
}

fn nanos(time: Instant) -> i128 {
    time.as_nanos().into()
}

fn to_instant(nanos: i128) -> Instant {
    Instant::from_nanos(u64::try_from(nanos).expect("a test is shorter than 584 years"))
}

/// The wall clock of a node in one of its boots. It is set anew every 3 seconds, to another value
/// on each node, so time can go back with a new leader or without one.
pub(crate) fn wall_clock(now: Instant, id: NodeId, boot: u64) -> Timestamp {
    let millis = now.as_nanos() / 1_000_000;
    let set = combine_seeds(combine_seeds(id.get(), boot), millis / 3_000);
    Timestamp(millis + set % (1_000 * WALL_CLOCK_AHEAD_MAX.as_secs()))
}
