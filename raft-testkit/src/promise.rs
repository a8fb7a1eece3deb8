//! The bounds of the promise of availability, and the measure of pauses. Nothing here does I/O.

use std::time::Duration;

/// The availability that nodes with default settings promise while a fault lasts.
///
/// Take the quickest majority whose nodes all reach each other, and are not loading a snapshot. Its
/// time for a sync, a round trip and one `apply` is *d*. Under at most half of the load that this
/// majority can carry:
///
/// 1. Writes pause for at most [10 s + 10 *d*](Self::pause_max): at some node, and at each healthy
///    node that has a working link to the leader.
/// 2. Trouble at a node that neither leads nor is needed costs no term, and adds no pause over
///    [1 s](Self::ADDED_PAUSE_MAX) at the others.
/// 3. Steady slowness that all nodes share costs no new term later than
///    [10 s + 10 *d*](Self::settling_time) after it began.
///
/// The syncs with which a log compacts, or begins or deletes a segment, come on top of the pauses.
#[doc(alias = "liveness")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Promise {
    /// The time *d*.
    pub latency: Duration,
}

impl Promise {
    /// The longest *d* for which anything is promised.
    pub const LATENCY_MAX: Duration = Duration::from_secs(2);

    /// The longest pause that a node may add if it neither leads nor is needed.
    pub const ADDED_PAUSE_MAX: Duration = Duration::from_secs(1);

    /// The promise for this *d*, if there is one.
    #[must_use]
    pub fn for_latency(latency: Duration) -> Option<Self> {
        (latency <= Self::LATENCY_MAX).then_some(Self { latency })
    }

    /// The longest pause of writes.
    #[must_use]
    pub fn pause_max(self) -> Duration {
        Duration::from_secs(10) + 10 * self.latency
    }

    /// The time after which shared slowness costs no more terms.
    #[must_use]
    pub fn settling_time(self) -> Duration {
        self.pause_max()
    }
}

/// Measures *pauses*: the times between two acknowledgements, for a caller that keeps retrying.
/// All moments are those of [`World::now`](crate::World::now).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Pauses {
    last: Duration,
    longest: Duration,
}

impl Pauses {
    /// Begins the first pause.
    #[must_use]
    pub const fn since(now: Duration) -> Self {
        Self { last: now, longest: Duration::ZERO }
    }

    /// Ends a pause, and begins the next.
    pub fn acknowledge(&mut self, now: Duration) {
        *self = Self { last: now, longest: self.longest(now) };
    }

    /// The length of the pause that has not ended yet.
    #[must_use]
    pub const fn current(&self, now: Duration) -> Duration {
        now.saturating_sub(self.last)
    }

    /// The longest pause, which may be the current one.
    #[must_use]
    pub fn longest(&self, now: Duration) -> Duration {
        self.longest.max(self.current(now))
    }
}
