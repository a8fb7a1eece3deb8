//! The time of the boards: the time of the log, unless an operator has set it.
//!
//! Timestamps of entries never fall. If a clock that was ahead has moved them forward, they stand
//! still until the real time has reached them, and so would days, weeks and months. Therefore the
//! boards can have their own time, which is behind that of the log. The difference is part of the
//! replicated state. The leader updates it as time goes by, until both times are equal again.

use std::time::Duration;

use bytes::BufMut as _;
use raft_state_machine::Timestamp;

use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::log::command::Action;

/// If the boards are less than this behind the log, they use the time of the log.
const CLOSE_MS: u64 = 1000;

/// While the boards have their own time, it may fall this far behind the clock before the leader
/// sets it again.
const STEP_MS: u64 = 60_000;

/// How far the boards may be ahead of the clock, because clocks are never quite equal.
pub const AHEAD_MAX: Duration = Duration::from_secs(10);

/// How much the time of the boards is behind that of the log, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BoardTime {
    pub(crate) behind_ms: u64,
}

impl BoardTime {
    /// The time of the boards at an entry with this timestamp.
    pub(crate) const fn at_log_time(self, timestamp: Timestamp) -> Timestamp {
        Timestamp(timestamp.0.saturating_sub(self.behind_ms))
    }

    /// Sets the time of the boards to `now`, from the entry with this timestamp on.
    pub(crate) const fn set(&mut self, now: Timestamp, timestamp: Timestamp) {
        let behind = timestamp.0.saturating_sub(now.0);
        self.behind_ms = if behind < CLOSE_MS { 0 } else { behind };
    }

    /// Hashes `t` and the difference, if there is one.
    pub(crate) fn digest(self) -> Digest {
        let mut digest = Digest::default();
        if self.behind_ms > 0 {
            let put = |bytes: &mut &mut [u8]| {
                bytes.put_u8(b't');
                bytes.put_u64_le(self.behind_ms);
            };
            codec::with_stack_buffer(put, |bytes| digest.add(bytes));
        }
        digest
    }

    /// The action that a leader should propose when its clock shows `now`. `latest` is the
    /// timestamp of the newest entry, `next_rollover` the end of the next season.
    pub(crate) fn due_time_command(
        self,
        now: Timestamp,
        latest: Timestamp,
        next_rollover: Option<Timestamp>,
    ) -> Option<Action<'static>> {
        let is_over = next_rollover.is_some_and(|end| end <= now);
        if self.behind_ms == 0 {
            // If the log is ahead of the clock, it has ended the season already, or setting the
            // time will.
            return (is_over && latest <= now).then_some(Action::RollOver);
        }
        let is_late = self.at_log_time(latest).0.saturating_add(STEP_MS) <= now.0;
        (is_over || is_late || latest <= now).then_some(Action::SetTime { now, back: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rewound_board_clock_advances_until_it_matches_log_time() {
        let mut time = BoardTime::default();
        let (log, minute) = (Timestamp(100 * STEP_MS), |minute| Timestamp(minute * STEP_MS));
        assert_eq!(
            time.due_time_command(minute(5), log, Some(minute(200))),
            None,
            "nobody has set it"
        );
        time.set(minute(5), log);
        assert_eq!(time.at_log_time(log), minute(5));
        assert_eq!(time.due_time_command(Timestamp(minute(6).0 - 1), log, None), None);
        let now = Some(Action::SetTime { now: minute(6), back: false });
        assert_eq!(time.due_time_command(minute(6), log, None), now);
        let soon = Timestamp(minute(5).0 + 1);
        let now = Some(Action::SetTime { now: soon, back: false });
        assert_eq!(time.due_time_command(soon, log, Some(soon)), now, "a day is over");
        // The clock has reached the log.
        let late = Timestamp(log.0 + 3);
        assert!(time.due_time_command(late, log, None).is_some());
        time.set(late, Timestamp(late.0 + 20));
        assert_eq!(time, BoardTime::default());
        assert_eq!(time.due_time_command(late, late, Some(late)), Some(Action::RollOver));
    }
}
