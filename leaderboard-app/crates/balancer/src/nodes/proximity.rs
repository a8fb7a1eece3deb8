//! How near a node is, judged by the round trips of its probes.

use std::time::Duration;

use crate::config::ROUND_TRIP_MAX;

/// Nodes that are less than this farther than the nearest share the reads with it: zones of one
/// region do, and regions do not.
const MARGIN: Duration = Duration::from_millis(5);

/// The round trips of the last probes. The shortest has the least queueing in it.
#[derive(Debug, Default)]
pub(crate) struct RoundTrips {
    last: [Option<Duration>; 8],
    shortest: Option<Duration>,
}

impl RoundTrips {
    pub(crate) fn record(&mut self, round_trip: Duration) {
        self.last.rotate_right(1);
        self.last[0] = Some(round_trip);
        self.shortest = self.last[2].and(self.last.into_iter().flatten().min());
    }

    /// Zero before the first probe.
    pub(crate) fn latest(&self) -> Duration {
        self.last[0].unwrap_or_default().min(ROUND_TRIP_MAX)
    }

    /// `None` until there are three: the first probe also opens a connection.
    pub(crate) fn shortest(&self) -> Option<Duration> {
        self.shortest
    }
}

/// Whether a node is clearly farther than the nearest.
pub(crate) fn is_far(own: Option<Duration>, nearest: Option<Duration>) -> bool {
    own.zip(nearest).is_some_and(|(own, nearest)| own > nearest + nearest / 4 + MARGIN)
}
