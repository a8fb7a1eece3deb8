//! Times as people type them. All options take the same forms.

use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;
use leaderboard_app_state::calendar::EPOCH;

pub(crate) const TIME_FORMS: &str = "a date, a time and its offset from UTC, as in \
    '2030-12-31 18:00 +09:00' or 2030-12-31T09:00Z, or seconds since 1970, as in @1924938000";

/// Milliseconds since 1970. The offset is required: the zones of this machine, of a board and of UTC
/// would all be plausible.
pub(crate) fn parse_time(text: &str) -> Option<u64> {
    if let Some(seconds) = text.strip_prefix('@') {
        let (seconds, milliseconds) = split_fraction(seconds)?;
        return seconds.parse::<u64>().ok()?.checked_mul(1000)?.checked_add(milliseconds.into());
    }
    // `date` prints a space before the offset, and `UTC` for `Z`.
    let (date, clock) = text.split_once(['T', 't', ' '])?;
    let (clock, offset) = clock.split_at(clock.find(['+', '-', 'Z', 'z', 'U'])?);
    let text = format!("{date}T{}{}", clock.trim(), offset.replace("UTC", "Z"));
    // A zone in brackets could contradict the offset.
    let pieces = Pieces::parse(&text).ok().filter(|it| it.time_zone_annotation().is_none())?;
    let local = pieces.date().to_datetime(pieces.time()?).duration_since(EPOCH);
    let ahead = pieces.to_numeric_offset()?.duration_since(Offset::UTC);
    if ahead.as_hours().abs() >= 24 {
        return None;
    }
    u64::try_from((local - ahead).as_millis()).ok()
}

/// What comes before a decimal fraction of a second, and its milliseconds.
fn split_fraction(text: &str) -> Option<(&str, u16)> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let digits = fraction.bytes().all(|it| it.is_ascii_digit()).then_some(fraction)?;
    Some((whole, format!("{digits:0<3.3}").parse().ok()?))
}

/// The hours or minutes of an offset.
fn two_digits(text: &str) -> Option<u8> {
    text.parse().ok().filter(|_| text.len() == 2 && !text.starts_with('+'))
}

/// Minutes east of UTC.
pub(crate) fn parse_offset(text: &str) -> Result<i64, &'static str> {
    let parse = || {
        let digits = text.strip_prefix(['+', '-'])?;
        let (hours, minutes) = digits.split_once(':').or(digits.split_at_checked(2))?;
        let hours = two_digits(hours).filter(|hours| *hours < 24)?;
        let size = i64::from(hours) * 60 + i64::from(two_digits(minutes).filter(|it| *it < 60)?);
        Some(if text.starts_with('-') { -size } else { size })
    };
    let minutes = if matches!(text, "Z" | "UTC") { Some(0) } else { parse() };
    minutes.ok_or("expected an offset from UTC, as in +09:00 or -03:30")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_in_any_form_is_the_same_moment() {
        for text in [
            "2030-12-31T09:00:00Z",
            "2030-12-31t09:00:00z",
            "2030-12-31T09:00Z",
            "2030-12-31 18:00 +09:00",
            "2030-12-31T18:00:00+0900",
            "2030-12-31T05:30:00,000999999-03:30",
            "2030-12-31 09:00:00 UTC",
            "2030-12-31 10:00:00+01:00",
            "2030-12-31 10:00:00.000000000 +0100",
            "@1924938000",
        ] {
            assert_eq!(parse_time(text), Some(1_924_938_000_000), "{text}");
        }
        assert_eq!(parse_time("9999-12-31 23:59:59Z"), Some(253_402_300_799_000));
        assert_eq!(parse_time("@1.5"), Some(1500));
        for text in [
            "1924938000",
            "2030-12-31",
            "2030-12-31 09:00",
            "2030-12-31 1 8:00Z",
            "2030-12-31 09:00+25:00",
            "2030-12-31 09:00+01:00[Asia/Tokyo]",
            "1969-01-01 00:00Z",
            "@",
            "@-1",
        ] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }
}
