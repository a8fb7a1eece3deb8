//! Names, counts, times and scores as people read them.

use jiff::SignedDuration;

use crate::calendar::EPOCH;
use crate::rules::{DECIMALS_MAX, ScoreFormat};

/// A name as one word, quoted if it could be taken for several words or for something else.
pub fn quote_if_needed(name: &str) -> String {
    let plain =
        |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.' | ':' | '@' | '/' | '+');
    if !name.is_empty() && name.chars().all(plain) { name.to_owned() } else { format!("{name:?}") }
}

/// `1 record`, `2 records`.
pub fn pluralize(number: u64, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}

/// How many things a line of text lists.
pub const LISTED_MAX: usize = 10;

/// The first of `count` things, and the number of the others.
pub fn list_some(things: impl IntoIterator<Item = String>, count: usize) -> String {
    let listed: Vec<_> = things.into_iter().take(LISTED_MAX).collect();
    match count.saturating_sub(listed.len()) {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

/// Milliseconds since 1970 as `2026-11-27T08:07:05.123Z`; as a number if no calendar goes that far.
pub fn format_timestamp(milliseconds: u64) -> String {
    let since_1970 = SignedDuration::from_millis(i64::try_from(milliseconds).unwrap_or(i64::MAX));
    match EPOCH.checked_add(since_1970) {
        Ok(time) => format!("{time:.3}Z"),
        Err(_) => format!("{milliseconds}ms"),
    }
}

/// A stored score as a board with this `format` and so many `decimals` shows it.
pub fn format_score_as(score: i64, format: ScoreFormat, decimals: u8) -> String {
    let decimals = decimals.min(DECIMALS_MAX as u8);
    let (unit, digits) = (10_u64.pow(decimals.into()), usize::from(decimals));
    let (whole, fraction) = (score.unsigned_abs() / unit, score.unsigned_abs() % unit);
    let whole = match (format, whole / 3600, whole / 60 % 60, whole % 60) {
        (ScoreFormat::Time, 0, minutes, seconds) => format!("{minutes}:{seconds:02}"),
        (ScoreFormat::Time, hours, minutes, seconds) => {
            format!("{hours}:{minutes:02}:{seconds:02}")
        }
        _ => whole.to_string(),
    };
    let sign = if score < 0 { "-" } else { "" };
    if digits == 0 {
        format!("{sign}{whole}")
    } else {
        format!("{sign}{whole}.{fraction:0digits$}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_is_quoted_unless_it_is_one_plain_word() {
        assert_eq!(quote_if_needed("alice"), "alice");
        assert_eq!(quote_if_needed("al ice"), "\"al ice\"");
        assert_eq!(quote_if_needed(""), "\"\"");
        assert_eq!(quote_if_needed("x=\"\u{202e}"), "\"x=\\\"\\u{202e}\"");
    }

    #[test]
    fn timestamps_format_as_rfc3339() {
        for (milliseconds, shown) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_709_251_199_999, "2024-02-29T23:59:59.999Z"),
            (1_735_689_599_001, "2024-12-31T23:59:59.001Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59.999Z"),
            (u64::MAX, "18446744073709551615ms"),
        ] {
            assert_eq!(format_timestamp(milliseconds), shown);
        }
    }
}
