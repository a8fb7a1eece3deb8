//! The timers of a node, for model checkers, which have no clock.
//!
//! With real times a node would have infinitely many states. So a model checker *normalizes* time
//! after each step: the clock and all expired deadlines move to [`Alarm::ORIGIN`], and each pending
//! deadline moves to the fixed moment of its kind, its [`Alarm`]. The checker then chooses which
//! alarm fires next.

use core::time::Duration;

use crate::types::Instant;

/// Timer of a node whose [time is abstracted](crate::Node::normalize_time) for model checking. To
/// fire one, [`step`](crate::Node::step) the node with [`Input::Timer`](crate::Input::Timer) at
/// [`fires_at`](Self::fires_at), and call [`normalize_time`](crate::Node::normalize_time) again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Alarm {
    /// Leader stickiness timeout: a follower has not heard from its leader for so long that it may
    /// vote for others (thesis §4.2.3). Nothing else happens then.
    Stickiness = 1,
    /// A leader's heartbeat is due, or a follower repeats a request for a read index or for a chunk
    /// of a snapshot.
    Heartbeat,
    /// A node that does not lead campaigns (§5.2).
    Election,
    /// A leader gives up a transfer of leadership (thesis §3.10).
    Transfer,
    /// The node's disk counts as hanging: a leader steps down, and any other node does not
    /// campaign.
    Disk,
    /// A leader steps down because it has not heard from a majority (thesis §6.2).
    Quorum,
    /// Other timeouts: for notifying a removed member, for a learner's catch-up round, for the
    /// source of a snapshot, for a read.
    Other,
}

impl Alarm {
    /// Time origin: the clock of a node after [`normalize_time`](crate::Node::normalize_time). Also
    /// start a node at this time.
    pub const ORIGIN: Instant = Instant::from_nanos(1 << 62);

    /// The deadline of this timer. The deadlines rise in the order of the variants, so a step at
    /// one of them finds the earlier ones expired too. A leader then acts only on the most urgent
    /// of its timers. These rise in urgency from `Heartbeat` to `Quorum`, so that each can fire.
    #[must_use]
    pub const fn fires_at(self) -> Instant {
        Instant::from_nanos(Self::ORIGIN.as_nanos() + self as u64)
    }
}

/// Normalizes deadlines: those up to `passed` have expired, the others are pending.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeNormalizer {
    pub(crate) passed: Instant,
}

impl TimeNormalizer {
    /// Maps a deadline to the origin if it has expired, else to the time of `alarm`. A deadline of
    /// `FAR_FUTURE` means never, and stays.
    pub(crate) fn normalize_deadline(self, deadline: &mut Instant, alarm: Alarm) {
        if *deadline <= self.passed {
            *deadline = Alarm::ORIGIN;
        } else if *deadline < Instant::FAR_FUTURE {
            *deadline = alarm.fires_at();
        }
    }

    /// For a timer that is stored as its start, `moment`, and expires `timeout` later. Moves the
    /// start so that the deadline is normalized.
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
