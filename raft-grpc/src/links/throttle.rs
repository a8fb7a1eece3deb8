//! Rate limits for log lines that a peer or a non-member can cause.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// Lets one line through per period, and counts the others.
#[derive(Debug)]
pub(crate) struct Throttle {
    period: Duration,
    state: Mutex<ThrottleState>,
}

#[derive(Debug, Default)]
struct ThrottleState {
    last: Option<Instant>,
    suppressed: u64,
}

impl Throttle {
    pub(crate) fn new(period: Duration) -> Self {
        let state = Mutex::default();
        Self { period, state }
    }

    /// Whether a line may be written now. If so, returns how many were suppressed since the last
    /// one.
    pub(crate) fn allow(&self) -> Option<u64> {
        self.allow_at(Instant::now())
    }

    fn allow_at(&self, now: Instant) -> Option<u64> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let early = |last: Instant| now.saturating_duration_since(last) < self.period;
        if state.last.is_some_and(early) {
            state.suppressed += 1;
            return None;
        }
        state.last = Some(now);
        Some(std::mem::take(&mut state.suppressed))
    }
}

/// Suppresses repeated log lines: a refused node retries every second, for ever.
#[derive(Debug, Default)]
pub(crate) struct LogDeduplicator {
    /// The texts that were written lately, each with its time, the oldest first.
    recent: Mutex<VecDeque<(String, Instant)>>,
}

/// How long the same text is suppressed.
const REPEATED_AFTER: Duration = Duration::from_mins(1);

/// How many different texts are remembered.
const TEXTS_MAX: usize = 16;

impl LogDeduplicator {
    /// Calls `write` to log a line, unless a line with this `text` was written lately. `write`
    /// returns whether it wrote the line. If another limit suppressed the line, the next call tries
    /// again.
    pub(crate) fn log_once(&self, text: &str, write: impl FnOnce() -> bool) {
        self.log_once_at(text, Instant::now(), write);
    }

    /// `log_once` at a given time.
    fn log_once_at(&self, text: &str, now: Instant, write: impl FnOnce() -> bool) {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        recent.retain(|(_, at)| now.saturating_duration_since(*at) < REPEATED_AFTER);
        if recent.iter().any(|(known, _)| known == text) {
            return;
        }
        let is_written = write();
        if !is_written {
            return;
        }
        if recent.len() == TEXTS_MAX {
            recent.pop_front();
        }
        recent.push_back((text.to_owned(), now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttle_allows_one_line_per_period_and_counts_rest() {
        let throttle = Throttle::new(Duration::from_secs(1));
        let start = Instant::now();
        assert_eq!(throttle.allow_at(start), Some(0));
        assert_eq!(throttle.allow_at(start), None);
        assert_eq!(throttle.allow_at(start + Duration::from_millis(999)), None);
        assert_eq!(throttle.allow_at(start + Duration::from_secs(1)), Some(2));
        assert_eq!(throttle.allow_at(start + Duration::from_secs(3)), Some(0));
    }

    #[test]
    fn repeated_log_line_is_written_once_per_minute() {
        let (repeats, start) = (LogDeduplicator::default(), Instant::now());
        let mut written = Vec::new();
        for second in 0..180 {
            let now = start + Duration::from_secs(second);
            repeats.log_once_at("one", now, || {
                second > 4 && {
                    written.push(second);
                    true
                }
            });
            repeats.log_once_at("two", now, || true);
        }
        assert_eq!(written, [5, 65, 125]);
        for number in 0..1000 {
            repeats.log_once_at(&number.to_string(), start + Duration::from_secs(200), || true);
        }
        assert_eq!(repeats.recent.lock().unwrap().len(), TEXTS_MAX);
    }
}
