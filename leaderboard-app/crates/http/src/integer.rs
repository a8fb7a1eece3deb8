//! Whole numbers, as programs write them: `12`, `12.0`, and `1.2E1`, which Java writes from ten
//! million up.

/// Why a text is not a whole number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntegerError {
    /// It is not a number.
    NotANumber,
    /// It has a fraction.
    Fraction,
}

/// The whole number in a text; `None` if it does not fit.
pub fn parse_integer(text: &str) -> Result<Option<i64>, IntegerError> {
    let unsigned = text.trim_prefix('-');
    if are_digits(unsigned) {
        return Ok(text.parse().ok());
    }
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, parse_exponent(exponent)?),
        None => (unsigned, 0),
    };
    let (before, after) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    if ![before, after].into_iter().all(are_digits) {
        return Err(IntegerError::NotANumber);
    }
    let digits = [before, after].concat();
    let significant = digits.trim_end_matches('0');
    // How many zeros follow the significant digits; negative if some of these are a fraction.
    let zeros = exponent.saturating_add_unsigned(before.len() as u64);
    let zeros = zeros.saturating_sub_unsigned(significant.len() as u64);
    if significant.trim_start_matches('0').is_empty() {
        return Ok(Some(0));
    }
    let Ok(zeros) = u32::try_from(zeros) else {
        return if zeros < 0 { Err(IntegerError::Fraction) } else { Ok(None) };
    };
    let sign = if text.starts_with('-') { "-" } else { "" };
    let number = format!("{sign}{significant}").parse::<i64>().ok();
    Ok(number.and_then(|number| number.checked_mul(10_i64.checked_pow(zeros)?)))
}

/// An exponent that does not fit is as good as the highest or lowest one.
fn parse_exponent(text: &str) -> Result<i64, IntegerError> {
    let digits = text.trim_prefix(['+', '-']);
    if !are_digits(digits) {
        return Err(IntegerError::NotANumber);
    }
    let size = digits.parse::<i64>().unwrap_or(i64::MAX);
    Ok(if text.starts_with('-') { -size } else { size })
}

fn are_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_parser_accepts_decimal_point_and_exponent() {
        for (text, expected) in [
            ("10", 10),
            ("10.0", 10),
            ("-10.000", -10),
            ("-0.0", 0),
            ("007", 7),
            ("1.25E7", 12_500_000),
            ("1.25e+7", 12_500_000),
            ("-12.5e1", -125),
            ("100E-2", 1),
            ("0.5e1", 5),
            ("0e99999999999999999999", 0),
            ("0.000e-7", 0),
            ("9.007199254740991E15", 9_007_199_254_740_991),
            ("-9223372036854775808", i64::MIN),
        ] {
            assert_eq!(parse_integer(text), Ok(Some(expected)), "{text}");
        }
        for text in ["1e19", "9223372036854775808", "1e99999999999999999999", "-2e400"] {
            assert_eq!(parse_integer(text), Ok(None), "{text}");
        }
        for text in ["1.5E0", "10.5", "1e-1", "1.23e1", "3e-99999999999999999999"] {
            assert_eq!(parse_integer(text), Err(IntegerError::Fraction), "{text}");
        }
        for text in
            ["", "-", "+1", "1e", "e1", ".5", "1.", "1,5", "0x1", "1e1.0", " 1", "--1", "1e+-1"]
        {
            assert_eq!(parse_integer(text), Err(IntegerError::NotANumber), "{text}");
        }
    }
}
