//! Durations as people write them: `800ms`, `10s`, `7d`. Every option takes the same forms.

use std::time::Duration;

pub use raft_env::duration::format_duration;

const DAY: u64 = 86_400_000;

/// In milliseconds. A month and a year are as long as the longest in the calendar, so that nothing
/// expires early.
const UNITS: [(&str, u64); 8] = [
    ("ms", 1),
    ("s", 1000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", DAY),
    ("w", 7 * DAY),
    ("mo", 31 * DAY),
    ("y", 366 * DAY),
];

/// About 8,000 years, which no clock overflows with. Longer ones mean for ever too.
const LONGEST: Duration = Duration::from_mins(u32::MAX as u64);

/// Reads a whole number below 2^32 and its unit, with nothing before, between or after.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let (number, unit) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let parse = || {
        let (_, milliseconds) = UNITS.into_iter().find(|(name, _)| *name == unit)?;
        let duration = Duration::from_millis(milliseconds).checked_mul(number.parse().ok()?)?;
        Some(duration.min(LONGEST))
    };
    parse().ok_or_else(|| {
        "a duration is a whole number, below 2^32, of ms, s, m (minutes), h, d, w, mo (months) or y, as in 30s or 7d"
            .to_owned()
    })
}

/// The same for an option that cannot be zero.
pub fn parse_nonzero_duration(text: &str) -> Result<Duration, String> {
    match parse_duration(text)? {
        Duration::ZERO => Err("it must be longer than zero".to_owned()),
        duration => Ok(duration),
    }
}

/// The longest time limit that a request may set.
pub const REQUEST_TIMEOUT_MAX: Duration = Duration::from_mins(1);

/// Parses the header `Request-Timeout`, for nodes and the balancer: a duration from 1ms to 60s.
#[must_use]
pub fn parse_request_timeout(text: &str) -> Option<Duration> {
    parse_nonzero_duration(text).ok().filter(|it| *it <= REQUEST_TIMEOUT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_integer_and_unit() {
        assert_eq!(parse_duration("800ms"), Ok(Duration::from_millis(800)));
        assert_eq!(parse_duration("10s"), Ok(Duration::from_secs(10)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_mins(2)));
        assert_eq!(parse_duration("0s"), Ok(Duration::ZERO));
        for text in
            ["", "10", "ms", "-1s", "+1s", "1.5s", "10 s", "4294967296ms", "6M", "1d2h", "٣s"]
        {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        assert!(parse_nonzero_duration("0ms").is_err());
        assert_eq!(parse_duration("9999y"), Ok(LONGEST));
    }

    #[test]
    fn duration_tells_minutes_from_months() {
        let hours = ["360m", "1h", "1d", "2w", "6mo", "1y"]
            .map(|it| parse_duration(it).unwrap().as_secs() / 3600);
        assert_eq!(hours, [6, 1, 24, 14 * 24, 186 * 24, 366 * 24]);
    }

    #[test]
    fn request_timeout_is_nonzero_and_at_most_one_minute() {
        assert_eq!(parse_request_timeout("1m"), Some(Duration::from_mins(1)));
        for text in ["0ms", "60001ms", "61s", "2m"] {
            assert_eq!(parse_request_timeout(text), None, "{text}");
        }
    }
}
