//! The two clocks of a node: a monotonic one for the protocol, and the wall clock for timestamps.

use std::time::{Duration, UNIX_EPOCH};

use raft_core::{Instant as Moment, Timestamp};
use tokio::time::Instant;

/// The monotonic clock of the protocol. It continues while the machine is suspended, unlike the
/// clock of the timers: otherwise a leader would believe after a resume that its lease still holds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProtocolClock {
    origin: Instant,
    suspended_before: Duration,
}

impl ProtocolClock {
    pub(crate) fn start() -> Self {
        Self { suspended_before: suspended_time(), origin: Instant::now() }
    }

    /// The current time, or slightly earlier but never later: a message sent after this call was
    /// sent after this time.
    pub(crate) fn now(self) -> Moment {
        self.read().0
    }

    /// [`now`](Self::now), and the same time for timers.
    pub(crate) fn read(self) -> (Moment, Instant) {
        let instant = Instant::now();
        let awake = instant.saturating_duration_since(self.origin);
        let nanos = (awake + suspended_time().saturating_sub(self.suspended_before)).as_nanos();
        (Moment::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)), instant)
    }
}

/// How long the machine has been suspended since it was started.
fn suspended_time() -> Duration {
    raft_env::suspended().unwrap_or_else(system_suspended_time)
}

#[cfg(target_os = "linux")]
fn system_suspended_time() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
    let awake = read(ClockId::Monotonic);
    // Read after the other clock, or it could be smaller.
    read(ClockId::Boottime).saturating_sub(awake)
}

/// Other systems have no such clock that can be read without unsafe code.
#[cfg(not(target_os = "linux"))]
fn system_suspended_time() -> Duration {
    Duration::ZERO
}

/// The wall clock. Entries do not get this time but that of
/// [`ClusterTime`](crate::common::cluster_time::ClusterTime).
pub(crate) fn wall_clock() -> Timestamp {
    let since_epoch = raft_env::wall_clock().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}

/// The end of a timeout. It is at most a year away, so that no timeout overflows the clock.
pub(crate) fn deadline_after(begin: Instant, timeout: Duration) -> Instant {
    const YEAR: Duration = Duration::from_hours(365 * 24);
    begin + timeout.min(YEAR)
}
