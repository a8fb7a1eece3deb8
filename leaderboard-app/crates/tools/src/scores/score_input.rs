//! A score as an argument. Its spelling decides the unit, and never its size: `83.0` is as the board
//! shows it, `83e0` is as the board stores it, and `83` is refused where those two differ. So is any
//! other exponent: programs such as awk print large scores as `1.23457e+06`, in either unit.

use std::str::FromStr;

use leaderboard_app_http::integer::parse_integer;
use leaderboard_app_score_files::Scale;
use leaderboard_app_state::types::Score;

use super::style::ScoreStyle;
use crate::exit::{BAD_USAGE, Failure};

#[derive(Clone, Debug)]
pub(super) enum ScoreInput {
    /// Digits and `e0`, which no board shows and no program prints.
    Stored(i64),
    /// A whole number with any other exponent, and its spelling.
    Exponential(i64, String),
    /// A whole number in plain digits.
    Digits(i64),
    /// A fraction or a time, whose value depends on the board's rules.
    Shown(String),
}

impl FromStr for ScoreInput {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        // Files may group thousands. Here `83,456` and `1.12.350` are more likely mistyped times.
        let mut parts = text.trim_prefix('-').split(['.', ':']);
        let is_plain = parts.all(|it| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit()));
        if is_plain && text.contains(['.', ':']) && text.matches('.').count() <= 1 {
            return Ok(Self::Shown(text.to_owned()));
        }
        let score = parse_integer(text).ok().flatten().and_then(Score::new);
        let score = score.map(Score::get).ok_or(
            "a score is a whole number within ±9007199254740991, or as the board shows it, such as \
             83.456 or 1:12.350",
        )?;

        if text.strip_suffix("e0").is_some_and(|digits| digits.parse::<i64>().is_ok()) {
            Ok(Self::Stored(score))
        } else if text.contains(['e', 'E']) {
            Ok(Self::Exponential(score, text.to_owned()))
        } else {
            Ok(Self::Digits(score))
        }
    }
}

impl ScoreInput {
    /// The score in stored units. Nothing is rounded.
    pub(super) fn resolve(&self, style: ScoreStyle) -> Result<i64, Failure> {
        let text = match self {
            Self::Digits(digits) if *digits != 0 && style.has_decimals() => {
                return Err(two_readings(&digits.to_string(), *digits, style));
            }
            Self::Exponential(digits, typed) if style.has_decimals() => {
                return Err(two_readings(typed, *digits, style));
            }
            Self::Stored(score) | Self::Digits(score) | Self::Exponential(score, _) => {
                return Ok(*score);
            }
            Self::Shown(text) => text,
        };
        Scale::parse_shown(style.scale(), text).map(Score::get).ok_or_else(|| {
            let kind = match style.scale() {
                None => "are whole numbers".to_owned(),
                Some(_) => format!("look like {}", style.format(72_350)),
            };
            let message = format!("{text} does not fit this board, whose scores {kind}");
            Failure { exit_code: BAD_USAGE, message }
        })
    }
}

fn two_readings(typed: &str, digits: i64, style: ScoreStyle) -> Failure {
    let unit = if style.is_time() { "seconds" } else { "as the board shows it" };
    let message = format!(
        "{typed} has two readings on a board with decimals: write {digits}.0 for {digits} {unit}, \
         or {digits}e0 for stored units, which is {}",
        style.format(digits)
    );
    Failure { exit_code: BAD_USAGE, message }
}

#[cfg(test)]
mod tests {
    use leaderboard_app_state::rules::ScoreFormat::{Number, Time};

    use super::*;

    #[test]
    fn plain_digits_on_board_with_decimals_are_refused_whatever_their_size() {
        for format in [Number, Time] {
            let resolve = |text: &str, decimals| {
                let score: ScoreInput = text.parse().unwrap();
                score.resolve(ScoreStyle::new(format, decimals)).map_err(|it| it.message)
            };
            for digits in [1, -83, 43_201, 9_000_000_000] {
                let refusal = resolve(&digits.to_string(), 2).unwrap_err();
                for (way_on, stored) in [(".0", digits * 100), ("e0", digits)] {
                    let way_on = format!("{digits}{way_on}");
                    assert!(refusal.contains(&way_on), "{refusal}");
                    assert_eq!(resolve(&way_on, 2), Ok(stored));
                }
                assert_eq!(resolve(&digits.to_string(), 0), Ok(digits));
            }
            assert_eq!(resolve("0", 2), Ok(0));
        }
    }

    #[test]
    fn exponent_other_than_e0_is_refused_only_on_board_with_decimals() {
        for (typed, whole) in [
            ("1.23457e+06", 1_234_570),
            ("1e6", 1_000_000),
            ("-1.5e3", -1500),
            ("83E0", 83),
            ("83.0e0", 83),
            ("83e+0", 83),
            ("83e00", 83),
        ] {
            let score: ScoreInput = typed.parse().unwrap();
            assert_eq!(score.resolve(ScoreStyle::new(Number, 0)).ok(), Some(whole), "{typed}");

            let refusal = score.resolve(ScoreStyle::new(Number, 2)).unwrap_err().message;
            assert!(refusal.starts_with(typed), "{refusal}");
            assert!(refusal.contains(&format!("{whole}.0 ")), "{refusal}");
            assert!(refusal.contains(&format!("{whole}e0 ")), "{refusal}");
        }
    }
}
