//! A leader steps down if its disk is much slower than those of the others.
//!
//! A slow sync alone is no reason to depose a leader, because the next leader may be as slow. So
//! the leader's disk is compared with the others. It is too slow if a majority has committed
//! entries without it, and it stays behind for much longer than a commit normally takes.
//!
//! The yardstick is the *commit latency*: how long entries take from this node's log to their
//! commit. The first half of this file measures it, and the second half judges the disk:
//!
//! 1. When the commit index passes this node's durable index, that commit index becomes the disk's
//!    *goal*. Once the disk reaches a goal, the commit index of that moment is the next goal.
//! 2. If the disk does not reach a goal within `disk_timeout`, it has *missed* the goal, and counts
//!    as *overtaken*.
//! 3. A leader waits for a further time, the *grace* of `STALL_GRACE`, and then steps down.

use core::time::Duration;

use super::Node;
use crate::alarm::{Alarm, TimeNormalizer};
use crate::event::Event;
use crate::latency::{Decay, Estimate};
use crate::types::{Instant, LogIndex};

/// A node that keeps up needs at most so many commit latencies to store what the others have. One
/// would be too few: the node may be in the middle of another sync, and syncs vary.
const CATCH_UP_COMMITS: u32 = 3;

/// The grace. Even a healthy disk stalls for this long now and then, so such a stall is no reason
/// to change the leader. The commit latency does not allow for these stalls, because the other
/// nodes commit meanwhile.
const STALL_GRACE: Duration = Duration::from_secs(2);

/// The commit latency is forgotten after this many election timeouts, unless a commit confirms it
/// by taking at least half as long. In a group with few writes, a high estimate would otherwise
/// stay long after the slowness has ended.
const MEMORY_TIMEOUTS: u32 = 100;

/// A commit that is so many times quicker than the commit latency shows that the slowness has
/// ended.
const FAR_QUICKER: u32 = 16;

/// The goal of a disk that lacks committed entries. The disk counts as overtaken only once it has
/// missed this goal.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Overtaken {
    /// The index that the disk must reach: the commit index at the time `since`.
    goal: LogIndex,
    since: Instant,
    /// When the grace ends. `disk_timeout` counts from here, or from `since` if that is later.
    ///
    /// Goals that are missed in a row share one grace. If each goal had its own, a disk could be
    /// late for every goal, by less than the grace, and its leader would never step down.
    grace_ends: Instant,
}

impl Overtaken {
    /// For model checkers, which have no clock: reduces the times to whether the deadline has
    /// passed. The deadline depends only on the later of the two times, so `since` takes that time,
    /// and `grace_ends` is cleared.
    pub(super) fn normalize_time(&mut self, normalizer: TimeNormalizer, timeout: Duration) {
        self.since = self.since.max(self.grace_ends);
        self.grace_ends = Instant::default();
        normalizer.normalize_timer_start(&mut self.since, timeout, Alarm::Disk);
    }
}

impl Node {
    /// How long the slowest of the recent entries took from this node's log to their commit.
    ///
    /// The result is at most 16 election timeouts. Two things end a high estimate:
    ///
    /// - It drops to zero after 100 election timeouts in which no commit took at least half as
    ///   long.
    /// - It is *reset* by a commit that takes less than a sixteenth as long, and starts again from
    ///   that commit.
    #[must_use]
    pub fn commit_latency(&self) -> Duration {
        self.commit_estimate().get()
    }

    /// The estimate of the commit latency, which is zero once it has expired.
    pub(super) fn commit_estimate(&self) -> Estimate {
        if self.now < self.commit_time_expiry {
            self.commit_time.estimate
        } else {
            Estimate::default()
        }
    }

    /// The commit latency from before a quick commit reset it, halved for each commit since.
    fn former_commit_latency(&self) -> Duration {
        if self.now < self.commit_time_expiry { self.former_commit_time } else { Duration::ZERO }
    }

    /// Call this when the commit index has risen. `commit_time` times one entry at a time. If that
    /// entry is committed, this updates the commit latency.
    pub(super) fn measure_commit(&mut self) {
        let Some(took) = self.commit_time.stop_at(self.commit_index.0, self.now) else { return };
        let mut estimate = self.commit_estimate();
        let timeout = self.config.election_timeout;

        self.former_commit_time = self.former_commit_latency() / 2;
        let slowness_has_ended = took.saturating_mul(FAR_QUICKER) < estimate.get();
        if slowness_has_ended {
            // The estimate starts again. Its old value is kept, in case this commit was only lucky.
            self.former_commit_time = self.former_commit_time.max(estimate.get());
            estimate = Estimate::default();
        }

        let confirms_estimate = took >= estimate.get() / 2;
        if confirms_estimate {
            self.commit_time_expiry = self.now.after(timeout.saturating_mul(MEMORY_TIMEOUTS));
        }
        estimate.record(took, Decay::Slow, timeout);
        self.commit_time.estimate = estimate;
    }

    /// Whether this node's disk is clearly slower than those of a majority. That is so when it has
    /// lacked a committed entry for an election timeout, or for three [commit
    /// latencies](Self::commit_latency) if that is longer. A leader steps down if its disk still
    /// does not keep up two seconds later.
    ///
    /// If a quick commit has just reset the commit latency, the disk still gets three times the old
    /// latency, but at most two seconds. Each further commit halves the old latency.
    #[must_use]
    pub fn is_disk_overtaken(&self, now: Instant) -> bool {
        let Some(Overtaken { since, .. }) = self.overtaken else { return false };
        now >= since.after(self.disk_timeout())
    }

    /// The time that the disk has to reach its goal.
    ///
    /// Where syncs vary widely, one commit can be quick by chance, and reset the commit latency.
    /// That must depose no leader, so the timeout by the former latency still applies. But the
    /// slowness may really have ended, and then a hanging disk should be noticed soon. So the
    /// former timeout is capped at `STALL_GRACE`.
    fn disk_timeout(&self) -> Duration {
        let former_timeout = self.former_commit_latency().saturating_mul(CATCH_UP_COMMITS);
        self.catch_up_timeout().max(former_timeout.min(STALL_GRACE))
    }

    /// The time in which a node that keeps up stores what the others have.
    pub(super) fn catch_up_timeout(&self) -> Duration {
        self.config.election_timeout.max(self.commit_latency().saturating_mul(CATCH_UP_COMMITS))
    }

    /// Once the disk has reached its goal, sets the next one, or none if it has all committed
    /// entries. Call this when the commit index or the durable index has risen.
    pub(super) fn compare_disk_with_commit(&mut self) {
        let durable = self.log.durable_index();
        if let Some(Overtaken { goal, .. }) = self.overtaken
            && durable < goal
        {
            return; // The current goal stays until the disk reaches it.
        }
        if durable >= self.commit_index {
            self.overtaken = None;
            return;
        }

        let grace_ends = match self.overtaken {
            // The disk has reached the last goal too late, so it gets no new grace.
            Some(missed) if self.is_disk_overtaken(self.now) => missed.grace_ends,
            // The disk has reached the last goal in time, or had none.
            _ => self.now.after(STALL_GRACE),
        };
        self.overtaken = Some(Overtaken { goal: self.commit_index, since: self.now, grace_ends });
    }

    /// When a leader steps down, unless its disk reaches the goal first. Without a goal this is
    /// `FAR_FUTURE`, which means never.
    pub(super) fn disk_stall_deadline(&self) -> Instant {
        let Some(Overtaken { since, grace_ends, .. }) = self.overtaken else {
            return Instant::FAR_FUTURE;
        };
        since.max(grace_ends).after(self.disk_timeout())
    }

    /// Steps down, because a leader that cannot write sooner or later stops the whole cluster. It
    /// asks the best successor to campaign at once.
    pub(super) fn step_down_on_disk_stall(&mut self) {
        self.events.push(Event::DiskStalled { term: self.hard_state.term });
        self.step_down_and_transfer();
    }
}
