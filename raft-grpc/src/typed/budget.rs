//! The share of processor time that comparisons may take.
//!
//! All groups of a process share it, so a large state also delays the comparisons of the other
//! groups. The pause between two rounds, and so the part of a replay that nothing checks, grows by
//! 80 times the CPU time of a comparison, and by 80 ms for each busy group.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use raft_env::sync::lock;

/// A round earns a pause of so many times its cost, which leaves a margin to the promised 2 %.
const PAUSE_PER_COST: u32 = 80;

/// About what the entries of a round cost a node. It is all the cost of a small group.
const ENTRIES_COST: Duration = Duration::from_millis(1);

/// A node takes a mark a little before the pause that it has asked for is over: its report may have
/// been quicker than the next mark.
const REFUSAL_PER_COST: u32 = 70;

/// When the checks so far are paid for. All groups of the process share this, because a thousand
/// groups would otherwise take a thousand shares.
static PAID_AT: Mutex<Option<Instant>> = Mutex::new(None);

/// Runs `work`, and returns the processor time that it has taken. A busy machine adds nothing to
/// that. In a simulation it is zero, so that a seed replays.
pub(super) fn processor_time<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    if raft_env::is_simulated() {
        return (work(), Duration::ZERO);
    }
    let begin = thread_time();
    (work(), thread_time().saturating_sub(begin))
}

#[cfg(not(any(target_os = "netbsd", target_os = "illumos", target_os = "solaris")))]
fn thread_time() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// These systems offer no clock of a thread, so a busy machine compares less often.
#[cfg(any(target_os = "netbsd", target_os = "illumos", target_os = "solaris"))]
fn thread_time() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

/// Charges a check to the process, and returns how long its group should wait for the next one.
pub(super) fn charge(cost: Duration) -> Duration {
    if raft_env::is_simulated() {
        return Duration::ZERO;
    }
    let (now, mut paid_at) = (Instant::now(), lock(&PAID_AT));
    let next =
        paid_at.map_or(now, |paid_at| paid_at.max(now)) + (cost + ENTRIES_COST) * PAUSE_PER_COST;
    *paid_at = Some(next);
    next - now
}

/// For how long a node ignores marks after a check. A node that catches up meets many in a row.
pub(super) fn refusal_after(cost: Duration) -> Duration {
    cost * REFUSAL_PER_COST
}
