//! Lanes (bulkheads): requests that can be blocked for different reasons have separate limits, so
//! that blocked requests hold up no other kind.

use raft_env::sim;

const WRITE_CAPACITY: usize = 2048;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Waits for the disks of a majority.
    Write,
    /// Waits for a leader.
    Read,
    /// A weak read, a static file, or the probe for weak reads: waits for nothing.
    Stale,
    /// A weak read that waits until its node has applied a committed index.
    Session,
    /// A weak read of an index that may never come, or with a cursor.
    Future,
    /// The start of a stream or an export. After an outage, all viewers return together.
    Stream,
    /// A health check that waits for a leader.
    Readiness,
    /// Other health checks, metrics and status.
    Health,
    /// An operator's change, or a backup.
    Operation,
}

impl Lane {
    /// In the order of their discriminants, which index the tables of lanes.
    pub(crate) const ALL: [Self; 9] = [
        Self::Write,
        Self::Read,
        Self::Stale,
        Self::Session,
        Self::Future,
        Self::Stream,
        Self::Readiness,
        Self::Health,
        Self::Operation,
    ];

    /// Name, capacity and connections. All reads together fit a node's budget for multiplexed
    /// requests, and the connections of two balancers fit its 1,024. Slow disks need large batches
    /// of writes.
    const fn row(self) -> (&'static str, usize, usize) {
        match self {
            Self::Write => ("write", WRITE_CAPACITY, 256),
            Self::Read => ("read", 512, 80),
            Self::Stale => ("stale", 128, 32),
            Self::Session => ("session", 128, 16),
            Self::Future => ("future", 128, 16),
            Self::Stream => ("stream", 64, 24),
            Self::Readiness => ("readiness", 24, 8),
            Self::Health => ("health", 24, 8),
            Self::Operation => ("operation", 16, 16),
        }
    }

    /// Its name in status and metrics.
    pub(crate) const fn name(self) -> &'static str {
        self.row().0
    }

    /// Maximum number of requests in progress.
    pub(crate) fn capacity(self) -> usize {
        scaled(self.row().1)
    }

    /// Maximum number of requests on separate connections to one node.
    pub(crate) fn connections_per_node(self) -> usize {
        scaled(self.row().2)
    }
}

/// The limits depend on each other, so a simulation lowers them together.
fn scaled(limit: usize) -> usize {
    (limit * sim::knob("places for writes", WRITE_CAPACITY, 16) / WRITE_CAPACITY).max(2)
}
