//! Durations as people write them: `800ms`, `10s`, `2m`.

use std::time::Duration;

/// Reads a whole number with the unit `ms`, `s` or `m`, nothing before, between or after. `None` for
/// anything else and for more than 2^32 − 1 of a unit.
#[must_use]
pub fn parse_duration(text: &str) -> Option<Duration> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    let number: u32 = number.parse().ok()?;
    let milliseconds = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        _ => return None,
    };
    Some(Duration::from_millis(u64::from(number) * milliseconds))
}

/// The longest time limit that a request may set.
const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// Parses the header `Request-Timeout`, for nodes and the balancer: a duration from 1ms to 60s.
#[must_use]
pub fn parse_request_timeout(text: &str) -> Option<Duration> {
    parse_duration(text).filter(|it| !it.is_zero() && *it <= REQUEST_TIMEOUT_MAX)
}

/// The duration for people, rounded to a suitable unit.
pub fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let (unit, name) = match seconds {
        0..120 => return format!("{seconds} s"),
        120..7200 => (60, "minutes"),
        7200..172_800 => (3600, "hours"),
        _ => (86_400, "days"),
    };
    format!("{} {name}", (seconds + unit / 2) / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_requires_integer_and_unit() {
        assert_eq!(parse_duration("800ms"), Some(Duration::from_millis(800)));
        assert_eq!(parse_duration("10s"), Some(Duration::from_secs(10)));
        assert_eq!(parse_duration("2m"), Some(Duration::from_secs(120)));
        assert_eq!(parse_duration("0s"), Some(Duration::ZERO));
        for text in ["", "10", "ms", "-1s", "+1s", "1.5s", "10 s", "4294967296ms", "1h", "٣s"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }

    #[test]
    fn formatted_duration_rounds_to_suitable_unit() {
        for (seconds, words) in
            [(119, "119 s"), (7199, "120 minutes"), (10_000, "3 hours"), (3_455_990, "40 days")]
        {
            assert_eq!(format_duration(Duration::from_secs(seconds)), words);
        }
    }

    #[test]
    fn request_timeout_is_nonzero_and_at_most_one_minute() {
        assert_eq!(parse_request_timeout("1m"), Some(Duration::from_secs(60)));
        for text in ["0ms", "60001ms", "61s", "2m"] {
            assert_eq!(parse_request_timeout(text), None, "{text}");
        }
    }
}
