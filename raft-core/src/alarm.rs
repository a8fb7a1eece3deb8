//! The timers of a node, for model checkers, which have no clock.
//!
//! A node stores its clock and its deadlines, so with real times it would have infinitely many
//! states. A model checker therefore *normalizes* the node's time after each step:
//!
//! - The clock, and every deadline that has expired, move to the fixed time [`Alarm::ORIGIN`].
//! - Every pending deadline moves to a fixed time just after the origin. Each kind of timer, an
//!   [`Alarm`], has its own such time.
//!
//! The checker then chooses which alarm fires next.

use core::time::Duration;

use crate::types::Instant;

/// A kind of timer of a node whose [time is normalized](crate::Node::normalize_time). The number of
/// a variant is its deadline, in nanoseconds after [`Alarm::ORIGIN`].
///
/// To fire an alarm, [`step`](crate::Node::step) the node with
/// [`Input::Timer`](crate::Input::Timer) at the time [`fires_at`](Self::fires_at). Then call
/// [`normalize_time`](crate::Node::normalize_time) again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Alarm {
    /// A follower has not heard from its leader for so long that it may vote for other nodes again
    /// (leader stickiness, thesis §4.2.3). The follower sends nothing when this alarm fires.
    Stickiness = 1,
    /// A leader's heartbeat is due, or a follower repeats a request for a read index or for a chunk
    /// of a snapshot.
    Heartbeat,
    /// A node that does not lead campaigns (§5.2).
    Election,
    /// A leader gives up a transfer of leadership (thesis §3.10).
    Transfer,
    /// A disk write has taken so long that the disk counts as hanging. A leader steps down, and any
    /// other node does not campaign.
    Disk,
    /// A leader steps down because it has not heard from a majority (thesis §6.2).
    Quorum,
    /// Any other timeout: the wait for a removed member to learn of its removal, for a learner to
    /// catch up, for the peer that sends a snapshot, or for a read.
    Other,
}

impl Alarm {
    /// The clock of a node after [`normalize_time`](crate::Node::normalize_time). A model checker
    /// also starts its nodes at this time. The value is far from zero, because a timer that is
    /// stored as its start lies before the origin.
    pub const ORIGIN: Instant = Instant::from_nanos(1 << 62);

    /// The deadline of this alarm.
    ///
    /// The deadlines rise in the order of the variants. So when an alarm fires, the node finds the
    /// deadlines of all earlier variants expired too. A leader with several expired timers acts
    /// only on the most urgent one. That is why the variants from `Heartbeat` to `Quorum` are
    /// ordered by rising urgency: an earlier alarm never hides the alarm that was fired.
    #[must_use]
    pub const fn fires_at(self) -> Instant {
        Instant::from_nanos(Self::ORIGIN.as_nanos() + self as u64)
    }
}

/// Normalizes the deadlines of a node after one step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeNormalizer {
    /// The time that the step has reached. Deadlines up to this time have expired, and later ones
    /// are pending.
    pub(crate) passed: Instant,
}

impl TimeNormalizer {
    /// Moves an expired deadline to the origin, and a pending deadline to the time of `alarm`. A
    /// timer that is not running has the deadline `FAR_FUTURE`, and keeps it.
    pub(crate) fn normalize_deadline(self, deadline: &mut Instant, alarm: Alarm) {
        if *deadline <= self.passed {
            *deadline = Alarm::ORIGIN;
        } else if *deadline < Instant::FAR_FUTURE {
            *deadline = alarm.fires_at();
        }
    }

    /// Normalizes a timer that is stored as its `start`, and expires `timeout` later. Moves `start`
    /// so that `start + timeout` is the normalized deadline.
    pub(crate) fn normalize_timer_start(
        self,
        start: &mut Instant,
        timeout: Duration,
        alarm: Alarm,
    ) {
        let mut deadline = start.after(timeout);
        self.normalize_deadline(&mut deadline, alarm);
        let timeout_nanos = u64::try_from(timeout.as_nanos()).unwrap_or(u64::MAX);
        *start = Instant::from_nanos(deadline.as_nanos().saturating_sub(timeout_nanos));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_normalizes_to_expired_pending_or_never() {
        let rest = Alarm::Other.fires_at();
        let at = |nanos: u64| Instant::from_nanos(Alarm::ORIGIN.as_nanos() + nanos);
        let cases = [
            (Alarm::ORIGIN, Instant::default(), Alarm::ORIGIN),
            (Alarm::ORIGIN, at(0), Alarm::ORIGIN),
            (Alarm::ORIGIN, at(1), rest),
            (Alarm::ORIGIN, at(1 << 40), rest),
            (Alarm::ORIGIN, Instant::FAR_FUTURE, Instant::FAR_FUTURE),
            (at(5), at(5), Alarm::ORIGIN),
            (at(5), at(6), rest),
        ];
        for (passed, moment, expected) in cases {
            let mut due = moment;
            TimeNormalizer { passed }.normalize_deadline(&mut due, Alarm::Other);
            assert_eq!(due, expected, "{moment:?} when {passed:?} has passed");
            // The same for one that comes so much later.
            let timeout = Duration::from_nanos(3);
            let Some(since) = moment.as_nanos().checked_sub(3) else { continue };
            let mut since = Instant::from_nanos(since);
            TimeNormalizer { passed }.normalize_timer_start(&mut since, timeout, Alarm::Other);
            assert_eq!(since.after(timeout), expected, "since, {moment:?}, {passed:?}");
        }
    }
}
