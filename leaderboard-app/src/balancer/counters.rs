//! Counters of the balancer.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use tokio::time::Instant;

/// The balancer's counters, beside those of its nodes.
#[derive(Debug)]
pub(super) struct Counters {
    pub(super) started: Instant,
    pub(super) connections: AtomicUsize,
    pub(super) in_flight: AtomicUsize,
    pub(super) requests: AtomicU64,
}

/// Raises a gauge by one until dropped, even if a client leaves before its request is done.
#[derive(Debug)]
pub(super) struct Counted<'a>(&'a AtomicUsize);

impl Counters {
    pub(super) fn new() -> Self {
        Self {
            started: Instant::now(),
            connections: AtomicUsize::new(0),
            in_flight: AtomicUsize::new(0),
            requests: AtomicU64::new(0),
        }
    }
}

impl<'a> Counted<'a> {
    pub(super) fn new(gauge: &'a AtomicUsize) -> Self {
        gauge.fetch_add(1, Ordering::Relaxed);
        Self(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
