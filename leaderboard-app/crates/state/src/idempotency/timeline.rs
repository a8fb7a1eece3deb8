//! The times of recent log entries, which tell the age of a key: the records of batches have no
//! timestamp. Snapshots have them, so a restart does not make old keys young.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BufMut;
use raft_state_machine::{LogIndex, Timestamp};

/// The number of points within the time for which keys are kept.
const STEPS: u64 = 120;

/// Points in ascending order. No entry up to a point's index has a later timestamp than the point.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timeline(VecDeque<(Timestamp, LogIndex)>);

impl Timeline {
    /// The most points that it has: a step is rounded up, and one point is older than all steps.
    pub(crate) const POINTS_MAX: u64 = STEPS + 2;

    /// Takes points as [`Self::encode_into`] has written them; `None` unless they ascend.
    pub(crate) fn from_points(points: Vec<(Timestamp, LogIndex)>) -> Option<Self> {
        points.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1).then(|| Self(points.into()))
    }

    /// Notes an entry, unless a later one is known. `age` is the time for which keys are kept.
    pub(crate) fn note(&mut self, mut timestamp: Timestamp, index: LogIndex, age: Duration) {
        let step = millis(age) / STEPS + 1;
        if let Some(&(time, last)) = self.0.back() {
            if index <= last {
                return;
            }
            timestamp = timestamp.max(time);
            if timestamp.0 / step == time.0 / step {
                self.0.pop_back();
            }
        }
        self.0.push_back((timestamp, index));
        while self.0.len() as u64 > Self::POINTS_MAX
            || self.0.get(1).is_some_and(|(time, _)| is_old(*time, timestamp, age))
        {
            self.0.pop_front();
        }
    }

    /// The last entry that is known to be older than `age`.
    pub(crate) fn last_older_than(&self, age: Duration, now: Timestamp) -> Option<LogIndex> {
        self.0.iter().rfind(|(time, _)| is_old(*time, now, age)).map(|(_, index)| *index)
    }

    pub(crate) fn encode_into(&self, bytes: &mut impl BufMut) {
        bytes.put_u64_le(self.0.len() as u64);
        for (time, index) in &self.0 {
            bytes.put_u64_le(time.0);
            bytes.put_u64_le(index.0);
        }
    }
}

fn is_old(time: Timestamp, now: Timestamp, age: Duration) -> bool {
    now.0.saturating_sub(time.0) > millis(age)
}

fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeline_calls_entries_old_after_their_age_and_at_most_a_step_later() {
        let (mut timeline, age) = (Timeline::default(), Duration::from_mins(10));
        for second in 1..2000 {
            let now = Timestamp(1000 * second);
            timeline.note(now, LogIndex(second), age);
            let last = timeline.last_older_than(age, now).map_or(0, |index| index.0);
            assert!(last <= second.saturating_sub(601), "{second}: {last}");
            assert!(last >= second.saturating_sub(607), "{second}: {last}");
            assert!(timeline.0.len() as u64 <= Timeline::POINTS_MAX);
        }
        let idle = Timestamp(1000 * 2600);
        assert_eq!(timeline.last_older_than(age, idle), Some(LogIndex(1999)));
    }
}
