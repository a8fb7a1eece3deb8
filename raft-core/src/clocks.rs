//! Compares the wall clocks of the members, and chooses the timestamps of entries.
//!
//! Timestamps of entries never fall. So a leader whose clock is ahead would move the cluster's time
//! ahead for good. To prevent that, a leader uses its own clock only while that clock is close to
//! the median of all members' clocks. Otherwise it uses the median.
//!
//! Each message carries its sender's wall clock. The receiver computes the *distance*: the sender's
//! wall clock minus the receiver's monotonic clock. At any later moment, the monotonic clock plus
//! the distance gives the sender's wall clock.
//!
//! Each message is one sample of the distance. The message's time in transit makes the sample too
//! small, never too great. So the greatest recent sample is the best estimate.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use crate::types::{Instant, NodeId, Timestamp};

/// Samples are grouped into windows of this length. Only the current window and the previous window
/// count. Otherwise an old, great sample would hide for ever that a peer's clock was set back.
const WINDOW: Duration = Duration::from_secs(2);

/// How long a node's clock counts after its last message.
const KEPT: Duration = Duration::from_secs(10);

/// The time in a message that carries no clock.
const NO_CLOCK: Timestamp = Timestamp(0);

/// Clock skew estimator: the wall clocks of the peers, as one node knows them. The transport
/// reports the sender's clock with each message.
#[derive(Clone, Debug, Default)]
pub struct Clocks {
    peers: BTreeMap<NodeId, ClockOffset>,
}

/// The distance of a peer's wall clock from this node's monotonic one, in milliseconds. It stays
/// right when the wall clock here jumps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ClockOffset {
    /// The greatest distance in the current window.
    greatest: i64,
    /// The greatest distance in the previous window. `None` if there was none, or if a long silence
    /// or a reset came after it.
    previous_greatest: Option<i64>,
    /// When the current window began. `None` after `Clocks::reset`, until the next sample.
    window_start: Option<Instant>,
    last_heard: Instant,
}

impl Clocks {
    /// Maximum clock skew: if two clocks are further apart than this many milliseconds, one of them
    /// is wrong.
    pub const SKEW_MS_MAX: u64 = 1000;

    /// Records a clock sample from a message of `peer`. `time` is the peer's wall clock in the
    /// message, and `now` is this node's monotonic clock at the arrival. A `time` of 0 means that
    /// the message carried no clock, and is ignored.
    pub fn observe(&mut self, now: Instant, peer: NodeId, time: Timestamp) {
        if time == NO_CLOCK {
            return;
        }
        let distance = saturating_diff(time.0, millis(now));
        let offset = self.peers.entry(peer).or_insert_with(|| ClockOffset::new(distance, now));
        offset.add_sample(distance, now);
    }

    /// Notes that a peer may have restarted with another clock. The peer's next sample replaces the
    /// estimate, instead of being compared with the earlier samples.
    pub fn reset(&mut self, peer: NodeId) {
        if let Some(offset) = self.peers.get_mut(&peer) {
            offset.window_start = None;
        }
    }

    /// Whether the peer has sent a message within the last two seconds, as a leader does with every
    /// heartbeat.
    #[must_use]
    pub fn is_recently_active(&self, now: Instant, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|offset| now < offset.last_heard.after(WINDOW))
    }

    /// Whether no other node has been heard lately, so that there is no clock to compare with.
    #[must_use]
    pub fn is_alone(&self, now: Instant) -> bool {
        !self.peers.values().any(|offset| offset.is_fresh(now))
    }

    /// The timestamp for the next entry. It is `own`, this node's wall clock, if that is close to
    /// the median of all clocks. Otherwise it is the median.
    #[must_use]
    pub fn cluster_time(&self, now: Instant, own: Timestamp) -> Timestamp {
        let fresh = self.peers.values().filter(|offset| offset.is_fresh(now));
        let peer_clocks = fresh.map(|offset| millis(now).saturating_add_signed(offset.estimate()));
        Timestamp(replace_outlier_with_median(own.0, peer_clocks.collect()))
    }

    /// Clock offsets: how many milliseconds each peer's clock is ahead of this node's; negative if
    /// it is behind. This also forgets the peers that have not been heard lately.
    pub fn offsets(&mut self, now: Instant, own: Timestamp) -> BTreeMap<NodeId, i64> {
        let own_distance = saturating_diff(own.0, millis(now));
        self.peers.retain(|_, offset| offset.is_fresh(now));
        let ahead = |offset: &ClockOffset| offset.estimate().saturating_sub(own_distance);
        self.peers.iter().map(|(&id, offset)| (id, ahead(offset))).collect()
    }
}

impl ClockOffset {
    const fn new(distance: i64, now: Instant) -> Self {
        Self {
            greatest: distance,
            previous_greatest: None,
            window_start: Some(now),
            last_heard: now,
        }
    }

    fn add_sample(&mut self, distance: i64, now: Instant) {
        self.last_heard = now;
        match self.window_start {
            Some(since) if now < since.after(WINDOW) => self.greatest = self.greatest.max(distance),
            // The window has just ended, so its samples count for one more window.
            Some(since) if now < since.after(2 * WINDOW) => {
                self.previous_greatest = Some(self.greatest);
                self.begin_window(distance, now);
            }
            // After a long silence or a reset, no earlier sample counts.
            Some(_) | None => {
                self.previous_greatest = None;
                self.begin_window(distance, now);
            }
        }
    }

    fn begin_window(&mut self, first_distance: i64, now: Instant) {
        self.greatest = first_distance;
        self.window_start = Some(now);
    }

    /// The best estimate of the distance: the greatest sample of both windows.
    fn estimate(self) -> i64 {
        match self.previous_greatest {
            Some(previous) => previous.max(self.greatest),
            None => self.greatest,
        }
    }

    fn is_fresh(&self, now: Instant) -> bool {
        now < self.last_heard.after(KEPT)
    }
}

/// Returns `own` if it is close to the median of all clocks, and else the median. With an even
/// number of clocks, the median is the earlier of the two middle values, because a timestamp that
/// is too late could not be taken back.
fn replace_outlier_with_median(own: u64, peer_clocks: Vec<u64>) -> u64 {
    let mut clocks = peer_clocks;
    clocks.push(own);
    clocks.sort_unstable();
    let median = clocks[(clocks.len() - 1) / 2];
    if own.abs_diff(median) <= Clocks::SKEW_MS_MAX { own } else { median }
}

fn millis(moment: Instant) -> u64 {
    moment.as_nanos() / 1_000_000
}

/// `a - b`, saturating, because a peer may send any value.
fn saturating_diff(a: u64, b: u64) -> i64 {
    let magnitude = i64::try_from(a.abs_diff(b)).unwrap_or(i64::MAX);
    if a < b { -magnitude } else { magnitude }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    const DAY: u64 = 86_400_000;
    const NOW: u64 = 20_000 * DAY;

    #[test]
    fn outlier_clock_is_replaced_by_median() {
        let (ahead, behind) = (NOW + 40 * DAY, 0);
        for (own, others, agreed_on) in [
            (NOW, vec![], NOW),
            (ahead, vec![], ahead),
            (ahead, vec![NOW, NOW + 3], NOW + 3),
            (behind, vec![NOW, NOW + 3], NOW),
            (NOW, vec![ahead, NOW + 3], NOW),
            (NOW, vec![behind, NOW - 900], NOW),
            // Nobody knows which of two clocks is right; a time that is too early can be corrected
            // later.
            (ahead, vec![NOW], NOW),
            (NOW, vec![ahead], NOW),
            (NOW, vec![ahead, ahead, NOW], NOW),
        ] {
            assert_eq!(
                replace_outlier_with_median(own, others.clone()),
                agreed_on,
                "{own} {others:?}"
            );
        }
    }

    #[test]
    fn clock_offset_comes_from_fastest_message() {
        let at = |millis: u64| Instant::from_nanos(millis * 1_000_000);
        let mut sight = ClockOffset::new(-5000, at(0));
        assert_eq!(sight.estimate(), -5000, "it was on its way for long");
        sight.add_sample(-2, at(10));
        sight.add_sample(-3000, at(1000));
        assert_eq!(sight.estimate(), -2);
        sight.add_sample(-3000, at(2500));
        assert_eq!(sight.estimate(), -2, "as the window before has seen");
        sight.add_sample(-3000, at(4600));
        assert_eq!(sight.estimate(), -3000, "it was set back");
    }

    #[test]
    fn sample_of_later_window_counts_for_one_more_but_not_after_long_silence() {
        let at = |millis: u64| Instant::from_nanos(millis * 1_000_000);
        let mut offset = ClockOffset::new(-5000, at(0));
        offset.add_sample(-2, at(2500));
        offset.add_sample(-3000, at(4600));
        assert_eq!(offset.estimate(), -2);
        offset.add_sample(-4000, at(9000));
        assert_eq!(offset.estimate(), -4000);
    }

    #[test]
    fn extreme_peer_clocks_do_not_overflow() {
        let id = |number| NodeId::new(number).unwrap();
        let (mut clocks, now, own) =
            (Clocks::default(), Instant::from_nanos(5_000_000), Timestamp(NOW));
        for (peer, time) in [(2, u64::MAX), (3, 1), (4, 0)] {
            clocks.observe(now, id(peer), Timestamp(time));
        }
        let ahead = clocks.offsets(now, own);
        assert_eq!(ahead.len(), 2, "an older version says nothing");
        assert!(ahead[&id(2)] > 0 && ahead[&id(3)] < 0);
        assert_eq!(clocks.cluster_time(now, own), own);
    }

    #[test]
    fn own_clock_counts_up_to_maximum_skew() {
        let own = NOW + Clocks::SKEW_MS_MAX;
        assert_eq!(replace_outlier_with_median(own, vec![NOW]), own);
        assert_eq!(replace_outlier_with_median(own + 1, vec![NOW]), NOW);
    }

    #[test]
    fn peer_clock_expires_after_its_last_message() {
        let (mut clocks, peer) = (Clocks::default(), NodeId::new(2).unwrap());
        let last = Instant::default().after(KEPT);
        clocks.observe(Instant::default(), peer, Timestamp(NOW));
        clocks.observe(last, peer, Timestamp(NOW));
        assert!(
            clocks.is_recently_active(last, peer)
                && !clocks.is_recently_active(last.after(WINDOW), peer)
        );
        assert_eq!(clocks.offsets(last.after(WINDOW), Timestamp(NOW)).len(), 1);
        assert!(clocks.offsets(last.after(KEPT), Timestamp(NOW)).is_empty());
    }

    #[test]
    fn clock_of_restarted_peer_is_measured_anew() {
        for now in [Instant::default().after(KEPT), Instant::default()] {
            let (mut clocks, peer) = (Clocks::default(), NodeId::new(2).unwrap());
            clocks.observe(now, peer, Timestamp(NOW + DAY));
            clocks.reset(peer);
            clocks.observe(now, peer, Timestamp(NOW));
            assert_eq!(clocks.offsets(now, Timestamp(NOW))[&peer], 0, "{now:?}");
        }
    }

    #[test]
    fn faster_message_in_new_window_corrects_offset_at_once() {
        let mut sight = ClockOffset::new(-5000, Instant::default());
        sight.add_sample(-2, Instant::default().after(WINDOW));
        assert_eq!(sight.estimate(), -2);
    }
}
