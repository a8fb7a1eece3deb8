//! Which end of a queue is served.
//!
//! A queue **stands** from when its oldest request is overdue and no more are served than arrive,
//! until none is overdue. So a burst, or a slow queue that drains, stays in order. What is left of a
//! standing queue gets only the places that newer requests leave.

use std::time::Duration;

use raft_env::sim;
use tokio::time::Instant;

/// A request that has waited longer is overdue.
pub(super) const OVERDUE: Duration = Duration::from_millis(250);

/// A queue is judged after [`OVERDUE`] and after serving so many, because fewer say little.
pub(super) const SAMPLE_MIN: u64 = 16;

/// In a standing queue the oldest request gets one of so many turns. A fixed number of callers, each
/// of which calls again at once, also makes a queue stand, and none of them need fail.
pub(super) const OLDEST_SHARE: u64 = 4;

/// That share pauses for so long when a request gives up: the oldest are about to do the same.
const SHARE_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Oldest,
    Newest,
}

#[derive(Debug, Default)]
pub(super) struct Discipline {
    phase: Phase,
    last_loss: Option<Instant>,
}

#[derive(Debug, Default)]
enum Phase {
    /// No request is overdue.
    #[default]
    Prompt,
    Draining {
        sampled_since: Instant,
        arrived: u64,
        served: u64,
    },
    Standing {
        served: u64,
    },
}

impl Discipline {
    pub(super) const fn stands(&self) -> bool {
        matches!(self.phase, Phase::Standing { .. })
    }

    pub(super) const fn record_arrival(&mut self) {
        if let Phase::Draining { arrived, .. } = &mut self.phase {
            *arrived += 1;
        }
    }

    /// A request has left the queue without its places.
    pub(super) fn record_loss(&mut self) {
        self.last_loss = Some(Instant::now());
    }

    /// The end that is served now, when the oldest request has waited for `delay`.
    pub(super) fn choose(&mut self, delay: Duration) -> End {
        self.judge(delay);
        match &mut self.phase {
            Phase::Prompt => End::Oldest,
            Phase::Draining { served, .. } => {
                *served += 1;
                End::Oldest
            }
            Phase::Standing { served } => {
                *served += 1;
                let is_losing = self.last_loss.is_some_and(|at| at.elapsed() < SHARE_PAUSE);
                match served.is_multiple_of(OLDEST_SHARE) && !is_losing {
                    true => End::Oldest,
                    false => End::Newest,
                }
            }
        }
    }

    fn judge(&mut self, delay: Duration) {
        let new_sample =
            || Phase::Draining { sampled_since: Instant::now(), arrived: 0, served: 0 };
        self.phase = match self.phase {
            _ if delay <= OVERDUE => Phase::Prompt,
            Phase::Prompt => new_sample(),
            Phase::Draining { sampled_since, arrived, served }
                if served >= SAMPLE_MIN && sampled_since.elapsed() >= OVERDUE =>
            {
                if arrived < served {
                    new_sample()
                } else {
                    sim::probe("a queue stands");
                    Phase::Standing { served: 0 }
                }
            }
            Phase::Draining { .. } | Phase::Standing { .. } => return,
        };
    }
}
