//! Durations in messages, so that the library and the service word them alike.

use std::time::Duration;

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
    fn formatted_duration_rounds_to_suitable_unit() {
        for (seconds, words) in
            [(119, "119 s"), (7199, "120 minutes"), (10_000, "3 hours"), (3_455_990, "40 days")]
        {
            assert_eq!(format_duration(Duration::from_secs(seconds)), words);
        }
    }
}
