//! Whether a node serves requests just now. The groups of a host share this, as they share the disk.
//! Stale reads never count, and an idle or stopping node writes its snapshot at full speed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counts the turns that have worked for a write or a read. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct Traffic(Arc<AtomicU64>);

impl Traffic {
    pub(crate) fn on_requests(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn watch(&self) -> TrafficWatch {
        TrafficWatch { seen: self.count(), traffic: self.clone() }
    }

    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

pub(crate) struct TrafficWatch {
    traffic: Traffic,
    seen: u64,
}

impl TrafficWatch {
    /// Whether there were requests since the last call.
    pub(crate) fn has_new_requests(&mut self) -> bool {
        let count = self.traffic.count();
        std::mem::replace(&mut self.seen, count) != count
    }
}
