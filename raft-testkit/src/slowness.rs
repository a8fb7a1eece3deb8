//! Slowness by degree: how long each kind of work takes on a machine.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The longest sync of a healthy disk.
pub(crate) const SYNC_TIME_MAX: Duration = Duration::from_millis(2);

/// Work that a [`Machine`](crate::Machine) can [do slowly](crate::Machine::slow_down).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Work {
    /// A sync of a file or of the directory.
    Sync,
    /// Applying one command. While that is slow, no command counts as quick.
    Apply,
    /// Writing a snapshot, its own or a received one, beside the syncs.
    Snapshot,
    /// Restoring the state from a snapshot.
    Restore,
}

/// The default is a healthy machine.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slowness(BTreeMap<Work, RangeInclusive<Duration>>);

impl Slowness {
    pub(crate) fn set(&mut self, work: Work, time: RangeInclusive<Duration>) {
        self.0.insert(work, time);
    }

    pub(crate) fn time_of(&self, work: Work) -> RangeInclusive<Duration> {
        let healthy = if work == Work::Sync { SYNC_TIME_MAX } else { Duration::ZERO };
        self.0.get(&work).cloned().unwrap_or(Duration::ZERO..=healthy)
    }

    pub(crate) fn takes_time(&self, work: Work) -> bool {
        !self.time_of(work).end().is_zero()
    }
}
