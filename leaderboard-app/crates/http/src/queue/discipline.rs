//! Which end of a queue is served.
//!
//! It is a **standing queue** from when its oldest request is overdue and no more are served than
//! arrive, until none is overdue. So a burst, or a slow queue that drains, stays in order. What is
//! left of a standing queue does not hold up newer requests: its callers may have gone without a
//! sign. While no newer ones come, it drains in order.

use std::time::Duration;

use raft_env::sim;
use tokio::time::Instant;

/// A request that has waited longer is overdue.
pub(super) const OVERDUE: Duration = Duration::from_millis(250);

/// A sample lasts for [`OVERDUE`], and until so many are served, because fewer say little.
const SAMPLE_MIN: u64 = 16;

/// A queue is flooded if the arrivals exceed those served by more than this share.
const FLOOD_SHARE: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Oldest,
    Newest,
}

#[derive(Debug)]
pub(super) struct Discipline {
    oldest_share: u64,
    order: Order,
    /// `None` while no request is overdue.
    sample: Option<Sample>,
    /// When the first request was chosen after the last arrival.
    quiet_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    OldestFirst,
    /// A standing queue that could serve all who arrive: as for a fixed number of callers, each of
    /// which calls again at once. None of them need fail, so the oldest get a share.
    Alternating,
    NewestFirst,
}

#[derive(Debug)]
struct Sample {
    begun: Instant,
    arrived: u64,
    served: u64,
}

impl Discipline {
    pub(super) const fn new(oldest_share: u64) -> Self {
        Self { oldest_share, order: Order::OldestFirst, sample: None, quiet_since: None }
    }

    pub(super) fn is_standing(&self) -> bool {
        self.order != Order::OldestFirst
    }

    pub(super) fn record_arrival(&mut self) {
        // A simulation has too few clients to fill a sample.
        if sim::buggify("a queue stands", 1) {
            self.order = Order::NewestFirst;
        }
        self.quiet_since = None;
        if let Some(sample) = &mut self.sample {
            sample.arrived += 1;
        }
    }

    /// The end that is served now, when the oldest request has waited for `delay`.
    pub(super) fn choose(&mut self, delay: Duration) -> End {
        if delay <= OVERDUE {
            *self = Self::new(self.oldest_share);
            return End::Oldest;
        }
        if let Some(sample) = self.sample.take_if(|it| it.is_complete()) {
            self.order = self.order_after(&sample);
        }
        let new_sample = || Sample { begun: Instant::now(), arrived: 0, served: 0 };
        let sample = self.sample.get_or_insert_with(new_sample);
        sample.served += 1;
        let is_quiet = self.quiet_since.get_or_insert_with(Instant::now).elapsed() > OVERDUE;
        match self.order {
            _ if is_quiet => End::Oldest,
            Order::OldestFirst => End::Oldest,
            Order::Alternating if sample.served.is_multiple_of(self.oldest_share) => End::Oldest,
            Order::Alternating | Order::NewestFirst => End::Newest,
        }
    }

    fn order_after(&self, &Sample { arrived, served, .. }: &Sample) -> Order {
        if arrived < served && !self.is_standing() {
            return Order::OldestFirst;
        }
        if arrived > served + served / FLOOD_SHARE {
            Order::NewestFirst
        } else {
            Order::Alternating
        }
    }
}

impl Sample {
    fn is_complete(&self) -> bool {
        self.served >= SAMPLE_MIN && self.begun.elapsed() >= OVERDUE
    }
}
