//! Parses scores as people and spreadsheets write them: `1,234.5`, `1.234,5`, `(12)`, `1.25E7` or
//! `1:23.456`. A board stores integers, so a score is multiplied by a *scale*, a power of ten. This
//! is done on the decimal digits, without floating point, so that it is exact.

use std::fmt;
use std::str::FromStr;

use clap::ValueEnum;
use leaderboard_app_state::rules::ScoreFormat;
use leaderboard_app_state::types::Score;

use super::clock::ClockTime;

/// 1 in billionths, the unit in which scores are compared before their scale is known.
pub(crate) const ONE: i128 = 1_000_000_000;

/// The number of decimal digits that a double keeps.
const DOUBLE_DIGITS: usize = 15;

/// The most digits of a score after it is multiplied by a scale. That holds any score in
/// billionths, and leaves room in an `i128` for sums of them.
const PRODUCT_DIGITS_MAX: usize = 25;

/// The treatment of decimals beyond the scale.
#[derive(Clone, Copy)]
pub(crate) enum Rounding {
    Never,
    /// Only the error of a double that is printed in full is dropped: `71.254999999999995`.
    OfDoubles,
    /// Halves go away from zero.
    Nearest,
}

/// The character before the fraction of a number. The other one separates thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DecimalMark {
    /// 1,234 is one thousand two hundred and thirty-four
    #[value(name = ".", alias = "point")]
    Point,
    /// 1.234 is one thousand two hundred and thirty-four
    #[value(name = ",", alias = "comma")]
    Comma,
}

/// A power of ten by which all scores of a file are multiplied, as its exponent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scale(pub(crate) u8);

impl Scale {
    /// The factor between scores as a board shows them and as it stores them. `None` for a board of
    /// plain whole numbers.
    pub fn of_board(format: ScoreFormat, decimals: u8) -> Option<Self> {
        (decimals > 0 || format == ScoreFormat::Time).then_some(Self(decimals.min(9)))
    }

    /// The number of decimals that the scale keeps: 2 for a scale of 100, and 0 for a scale of 1.
    pub(crate) const fn decimals(self) -> u8 {
        self.0
    }

    pub(crate) const fn factor(self) -> i128 {
        10_i128.pow(self.0 as u32)
    }

    /// The stored score for a text such as `83.456` or `1:12.350`, on a board with this scale.
    /// `None` if it is malformed or too large, or would have to be rounded.
    pub fn parse_shown(scale: Option<Self>, text: &str) -> Option<Score> {
        parse_scaled(text, Some(DecimalMark::Point), scale, Rounding::Never).ok()
    }
}

impl FromStr for Scale {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = (0..=9).map(Self).find(|scale| scale.to_string() == text);
        found.ok_or("must be 1, 10, 100, 1000 and so on, up to 1000000000")
    }
}

impl fmt::Display for Scale {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.factor().fmt(to)
    }
}

/// Why a text is not a score.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NumberError {
    #[error("the score is not a number")]
    NotANumber,
    #[error("the score is not a whole number")]
    NotWhole,
    #[error("the score is beyond \u{b1}9007199254740991")]
    TooLarge,
    /// As `1.234` is, if the decimal mark is not known.
    #[error("it can mean a thousand and more, or a fraction")]
    Ambiguous,
}

use NumberError::{Ambiguous, NotANumber, NotWhole, TooLarge};

/// Parses a score. `mark` decides about texts such as `1.234`, which are ambiguous otherwise.
pub(crate) fn parse(text: &str, mark: Option<DecimalMark>) -> Result<Score, NumberError> {
    parse_scaled(text, mark, None, Rounding::Never)
}

/// Whether a text is a number or a time, even if it is no score.
pub(crate) fn is_number(text: &str) -> bool {
    text.contains(char::is_numeric)
        && (parse(text, None) != Err(NotANumber)
        // A text such as `12.03.26` is more often a date than a time.
        || ClockTime::parse(text).is_some_and(|it| !(it.is_dotted && it.is_ambiguous))
        || expand_vulgar_fraction(text).is_some())
}

/// `6.5` for `6½`.
pub(crate) fn expand_vulgar_fraction(text: &str) -> Option<String> {
    [('½', "5"), ('¼', "25"), ('¾', "75")].iter().find_map(|(sign, decimals)| {
        let whole = text.strip_suffix(*sign)?.trim_end();
        (whole.is_empty() || whole.parse::<i64>().is_ok()).then(|| format!("{whole}.{decimals}"))
    })
}

/// The value of a number, or the seconds of a time, in billionths.
pub(crate) fn billionths(text: &str, mark: Option<DecimalMark>) -> Result<i128, NumberError> {
    multiply(text, mark, Some(Scale(9)), Rounding::Nearest)
}

/// Writes billionths as a number, or as `h:mm:ss`, with the decimals that they need.
pub(crate) fn spell(value: i128, is_time: bool) -> String {
    let (sign, whole) = (if value < 0 { "-" } else { "" }, value.abs() / ONE);
    let fraction = format!(".{:09}", value.abs() % ONE);
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    match is_time {
        true => {
            format!("{sign}{}:{:02}:{:02}{fraction}", whole / 3600, whole / 60 % 60, whole % 60)
        }
        false => format!("{sign}{whole}{fraction}"),
    }
}

/// Writes billionths with as many decimals as the scale keeps.
pub(crate) fn spell_with_decimals(value: i128, scale: Scale) -> String {
    let (sign, width) = (if value < 0 { "-" } else { "" }, usize::from(scale.decimals()));
    format!("{sign}{}.{:0width$}", value.abs() / ONE, value.abs() % ONE * scale.factor() / ONE)
}

/// Whether a number is written with decimals, even if they are zeros. One with an exponent is not:
/// spreadsheets write large whole numbers so.
pub(crate) fn has_decimals(text: &str, mark: Option<DecimalMark>) -> bool {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return false;
    }
    let text: String = text.chars().map(fold_to_ascii).collect();
    let (_, digits) = split_sign(text.trim());
    let has_exponent = false;
    split_at_decimal_mark(digits, mark, has_exponent)
        .is_ok_and(|(_, fraction)| !fraction.is_empty())
}

/// The seconds of a time such as `1:23.456` or `1:02:03`, with a point before the fraction.
fn seconds(time: &str) -> Option<String> {
    let (clock, fraction) = time.split_once(['.', ',']).unwrap_or((time, ""));
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let mut seconds = 0;
    // A time has at most three parts, and each after the first is `00` to `59`.
    for (at, part) in clock.split(':').enumerate() {
        if at >= 3 || !is_digits(part) {
            return None;
        }
        let number: u32 = part.parse().ok()?;
        if at > 0 && (part.len() != 2 || number >= 60) {
            return None;
        }
        seconds = 60 * seconds + u64::from(number);
    }
    if is_digits(fraction) { Some(format!("{seconds}.{fraction}")) } else { None }
}

/// Parses a score and multiplies it by the scale. Without a scale, every time is `NotWhole`, even
/// `1:00`, because nothing says in which unit the board would store it.
pub(crate) fn parse_scaled(
    text: &str,
    mark: Option<DecimalMark>,
    scale: Option<Scale>,
    rounding: Rounding,
) -> Result<Score, NumberError> {
    let product = multiply(text, mark, scale, rounding)?;
    i64::try_from(product).ok().and_then(Score::new).ok_or(TooLarge)
}

/// Parses a number or a time, and multiplies it by the scale.
fn multiply(
    text: &str,
    mark: Option<DecimalMark>,
    scale: Option<Scale>,
    rounding: Rounding,
) -> Result<i128, NumberError> {
    // Most scores are plain integers.
    if let Some(plain) = text.parse::<i64>().ok().and_then(Score::new) {
        return Ok(i128::from(plain.get()) * scale.map_or(1, Scale::factor));
    }

    let text: String = text.trim().chars().map(fold_to_ascii).collect();
    let (is_negative, digits) = split_sign(text.trim());
    // A time becomes its number of seconds, and is then parsed like any other number.
    let time = if digits.contains(':') { Some(seconds(digits).ok_or(NotANumber)?) } else { None };
    let (digits, mark) = match &time {
        Some(_) if scale.is_none() => return Err(NotWhole),
        Some(seconds) => (&**seconds, Some(DecimalMark::Point)),
        None => (digits, mark),
    };

    let (mantissa, exponent) = match digits.split_once(['e', 'E']) {
        None => (digits, None),
        Some((mantissa, exponent)) => {
            let exponent = exponent.parse::<i32>().map_err(|_| NotANumber)?;
            (mantissa, Some(exponent.clamp(-400, 400)))
        }
    };
    let (mut digits, fraction) = split_at_decimal_mark(mantissa, mark, exponent.is_some())?;
    digits.push_str(fraction);
    if digits.is_empty() {
        return Err(NotANumber);
    }

    // `digits` has lost its decimal mark, which takes one power of ten for each decimal.
    let exponent = exponent.unwrap_or(0) + scale.map_or(0, |scale| i32::from(scale.decimals()));
    let zeros = exponent - i32::try_from(fraction.len()).map_err(|_| NotANumber)?;
    let number = shift(digits.trim_start_matches('0'), zeros, rounding)?;
    Ok(if is_negative { -number } else { number })
}

/// `digits` times 10 to the power of `exponent`, as an integer. `digits` has no leading zeros. With
/// a negative exponent, the last digits become decimals, which `rounding` may allow to drop.
fn shift(digits: &str, exponent: i32, rounding: Rounding) -> Result<i128, NumberError> {
    if digits.is_empty() {
        return Ok(0);
    }
    // The number of digits before the decimal mark. It would be negative for a value such as 0.05.
    let whole_digits = digits.len().checked_add_signed(exponent as isize);
    let is_below_a_tenth = whole_digits.is_none();
    let whole_digits = whole_digits.unwrap_or(0);
    if whole_digits > PRODUCT_DIGITS_MAX {
        return Err(TooLarge);
    }

    let (kept, dropped) = digits.split_at(whole_digits.min(digits.len()));
    let has_only = |digit: char, text: &str| text.chars().all(|it| it == digit);
    let may_drop = match rounding {
        Rounding::Never => false,
        Rounding::OfDoubles => {
            // A double's error begins after its reliable digits. If the decimals up to there are
            // all zeros or all nines, a whole number was meant.
            let reliable_decimals = digits.get(kept.len()..DOUBLE_DIGITS).unwrap_or_default();
            !is_below_a_tenth
                && digits.len() > DOUBLE_DIGITS
                && !reliable_decimals.is_empty()
                && (has_only('0', reliable_decimals) || has_only('9', reliable_decimals))
        }
        Rounding::Nearest => true,
    };
    if !may_drop && !has_only('0', dropped) {
        return Err(NotWhole);
    }

    // The comparison of texts tells whether the first dropped digit is 5 or more.
    let carry = i128::from(!is_below_a_tenth && dropped >= "5");
    Ok((kept.parse().unwrap_or(0) + carry) * 10_i128.pow(exponent.max(0).unsigned_abs()))
}

/// The ASCII character for one that looks or counts like it.
fn fold_to_ascii(character: char) -> char {
    let digit = |zero: char| char::from_digit(character as u32 - zero as u32, 10);
    match character {
        '０'..='９' => digit('０').unwrap_or(character),
        '\u{660}'..='\u{669}' => digit('\u{660}').unwrap_or(character),
        '\u{6f0}'..='\u{6f9}' => digit('\u{6f0}').unwrap_or(character),
        '\u{2212}' | '\u{2013}' | '\u{2010}' | '\u{2011}' | '－' => '-',
        '＋' => '+',
        '，' => ',',
        '．' => '.',
        // Separators of thousands: in Switzerland, in Arabic and in code.
        '’' | '\u{66c}' | '_' => '\'',
        character if character.is_whitespace() => ' ',
        character => character,
    }
}

/// Returns whether a number is negative, and the number without its sign. It also knows the ways in
/// which accountants write a negative number: `(12)` and `12-`.
fn split_sign(text: &str) -> (bool, &str) {
    let in_brackets = text.strip_prefix('(').and_then(|text| text.strip_suffix(')'));
    let before_minus =
        || text.strip_suffix('-').filter(|text| text.starts_with(|c: char| c.is_ascii_digit()));
    if let Some(text) = in_brackets.or_else(|| text.strip_prefix('-')).or_else(before_minus) {
        return (true, text.trim());
    }
    (false, text.trim_prefix('+').trim_start())
}

/// Splits a number into the digits before and after its decimal mark, and drops the separators of
/// thousands. `mark` is the file's decimal mark, if that is known.
fn split_at_decimal_mark(
    text: &str,
    mark: Option<DecimalMark>,
    has_exponent: bool,
) -> Result<(String, &str), NumberError> {
    let is_mark = |c: char| c == ',' || c == '.';
    // The offset of the decimal mark. Only the last point or comma can be one.
    let decimal = match text.rfind(is_mark) {
        None => None,
        Some(at) => {
            let last_mark = text[at..].chars().next().unwrap_or_default();
            let count = text.matches(last_mark).count();
            let (before, after) = (&text[..at], &text[at + 1..]);
            let has_other = before.contains(|c: char| is_mark(c) && c != last_mark);
            let could_be_thousands = after.len() == 3
                && after.bytes().all(|byte| byte.is_ascii_digit())
                && (1..=3).contains(&before.len())
                && !before.starts_with('0')
                && before.bytes().all(|byte| byte.is_ascii_digit());
            match mark {
                // A mark that repeats separates thousands.
                _ if count > 1 => None,
                Some(DecimalMark::Point) if last_mark == '.' => Some(at),
                Some(DecimalMark::Comma) if last_mark == ',' => Some(at),
                Some(_) => None,
                // As in `1,234.567`, `1.234e3` and `12.5`.
                None if has_other || has_exponent || !could_be_thousands => Some(at),
                None => return Err(Ambiguous),
            }
        }
    };
    let (whole, fraction) = match decimal {
        None => (text, ""),
        Some(at) => (&text[..at], &text[at + 1..]),
    };
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(NotANumber);
    }

    Ok((without_thousands_separators(whole)?, fraction))
}

/// The digits of the whole part of a number. Fails unless its separators form proper groups.
fn without_thousands_separators(whole: &str) -> Result<String, NumberError> {
    let Some(separator) = whole.chars().find(|c| !c.is_ascii_digit()) else {
        return Ok(whole.to_owned());
    };
    if !matches!(separator, ',' | '.' | ' ' | '\'') {
        return Err(NotANumber);
    }
    // Groups have three digits, as in `12,500,000`. In India, those in the middle have two, as in
    // `1,25,00,000`.
    let groups: Vec<&str> = whole.split(separator).collect();
    let are_digits = groups.iter().all(|it| it.bytes().all(|byte| byte.is_ascii_digit()));
    let (first, last) = (groups[0].len(), groups[groups.len() - 1].len());
    let inner = &groups[1..groups.len() - 1];
    let fit = inner.iter().all(|it| it.len() == 3) || inner.iter().all(|it| it.len() == 2);
    if !are_digits || !(1..=3).contains(&first) || last != 3 || !fit {
        return Err(NotANumber);
    }
    Ok(groups.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_parse_in_common_number_formats() {
        for (text, expected) in [
            ("10", Ok(10)),
            (" +10 ", Ok(10)),
            ("-3", Ok(-3)),
            ("\u{2212}3", Ok(-3)),
            ("(1,234,567)", Ok(-1_234_567)),
            ("12-", Ok(-12)),
            ("1.25E7", Ok(12_500_000)),
            ("1,25E+07", Ok(12_500_000)),
            ("1.234e3", Ok(1234)),
            ("12.0", Ok(12)),
            ("12,00", Ok(12)),
            ("1,234.00", Ok(1234)),
            ("1.234,00", Ok(1234)),
            ("12,500,000", Ok(12_500_000)),
            ("12.500.000", Ok(12_500_000)),
            ("1,25,00,000", Ok(12_500_000)),
            ("12\u{a0}500\u{202f}000", Ok(12_500_000)),
            ("12’500’000", Ok(12_500_000)),
            ("１２", Ok(12)),
            ("٣", Ok(3)),
            ("0.000", Ok(0)),
            ("007", Ok(7)),
            ("9007199254740991", Ok(9_007_199_254_740_991)),
            ("9007199254740992", Err(TooLarge)),
            ("1e999999999", Err(TooLarge)),
            ("1e9999999999999", Err(NotANumber)),
            ("1.5", Err(NotWhole)),
            ("0.125", Err(NotWhole)),
            ("1e-3", Err(NotWhole)),
            ("1.234", Err(Ambiguous)),
            ("-1,234", Err(Ambiguous)),
            ("", Err(NotANumber)),
            ("-", Err(NotANumber)),
            (".", Err(NotANumber)),
            ("e5", Err(NotANumber)),
            ("--5", Err(NotANumber)),
            ("NaN", Err(NotANumber)),
            ("inf", Err(NotANumber)),
            ("12 34", Err(NotANumber)),
            ("1,23,4", Err(NotANumber)),
            ("0x10", Err(NotANumber)),
            ("10 points", Err(NotANumber)),
        ] {
            assert_eq!(parse(text, None).map(Score::get), expected, "{text:?}");
        }
    }

    #[test]
    fn decimals_and_durations_scale_to_exact_integers() {
        for (text, expected) in [
            ("69", Ok(69_000)),
            ("0.07", Ok(70)),
            ("1:23.456", Ok(83_456)),
            ("-1:23,4", Ok(-83_400)),
            ("1:02:03", Ok(3_723_000)),
            ("0.0001", Err(NotWhole)),
            ("1:23:456", Err(NotANumber)),
            ("1:60", Err(NotANumber)),
            ("9007199254741", Err(TooLarge)),
        ] {
            assert_eq!(
                parse_scaled(text, None, Some(Scale(3)), Rounding::Never).map(Score::get),
                expected,
                "{text}"
            );
        }
    }

    #[test]
    fn explicit_decimal_mark_resolves_ambiguity() {
        let parse = |text, mark| parse(text, Some(mark)).map(Score::get);
        assert_eq!(parse("1.234", DecimalMark::Comma), Ok(1234));
        assert_eq!(parse("1.234", DecimalMark::Point), Err(NotWhole));
        assert_eq!(parse("1,234", DecimalMark::Point), Ok(1234));
        assert_eq!(parse("1,000", DecimalMark::Comma), Ok(1));
    }
}
