//! The type and the text of a workbook's cell, from its stored value and its number format.
//!
//! A workbook stores a date or a time as a number of days. Only the format, such as `h:mm` or
//! `0.00`, tells what the user saw. In a format, a *code* is a character with a meaning: `d`, `y`,
//! `h` and `s` show days, years, hours and seconds, and `0` and `#` show digits.

use calamine::DataRef;

use crate::number::spell;
use crate::record::{Cell, CellKind};

/// From so many days on, a value with the format of a time is a date whose day is not shown.
const DAYS_MAX: f64 = 10_000.0;

pub(super) fn typed(value: &DataRef<'_>, format: &str) -> Cell {
    let plain = |text: &str| (text.trim().replace(['\r', '\n'], " "), CellKind::Text);
    let (text, kind) = match value {
        DataRef::Empty => plain(""),
        DataRef::String(text) => plain(text),
        DataRef::SharedString(text) => plain(text),
        DataRef::Int(whole) => number(*whole as f64, format),
        DataRef::Float(value) => number(*value, format),
        DataRef::Bool(truth) => (truth.to_string(), CellKind::Other),
        DataRef::Error(error) => (error.to_string(), CellKind::Other),
        DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => (text.clone(), CellKind::Time),
        DataRef::DateTime(time) => {
            let days = time.as_f64();
            // Whether the format has any of these codes.
            let has = |codes| has_code(format, codes);
            let shows_only_time = has("hs") && !has("dy");
            if time.is_duration() || days < 1.0 || (shows_only_time && days < DAYS_MAX) {
                // A fraction of a day is not stored exactly. Rounding to microseconds drops the
                // error.
                let microseconds = (days * 86_400e6).round() as i64;
                let kind =
                    if has("h") && !has("s") { CellKind::HoursAndMinutes } else { CellKind::Time };
                // A format that shows a plus sign marks the time as a gap to the winner.
                let first = tokens(format).into_iter().next();
                let is_gap =
                    days >= 0.0 && matches!(first, Some(Token::Code('+') | Token::Literal('+')));
                let (billionths, is_time) = (i128::from(microseconds) * 1000, true);
                let time = spell(billionths, is_time);
                (if is_gap { format!("+{time}") } else { time }, kind)
            } else {
                ("a date".to_owned(), CellKind::Other)
            }
        }
    };
    Cell { text, kind, is_aggregate: false }
}

/// The text and the type of a number. The cell may turn out to be a score or a player's name. So
/// if a name would be written differently, as the id `0007` is, the type carries that spelling.
fn number(value: f64, format: &str) -> (String, CellKind) {
    if value.fract() != 0.0 {
        // Round to the 15 digits that a spreadsheet shows, which hide the error of most
        // calculations.
        let shown: f64 = if value.abs() < 1e14 {
            format!("{value:.14e}").parse().unwrap_or(value)
        } else {
            value
        };
        return (shown.to_string(), CellKind::Number { as_name: None });
    }
    let digits = value.to_string();
    let name = match value.abs() >= 1e15 {
        // A spreadsheet has cut such an id to 15 digits. The form `7.65E+16` shows the damage.
        true => format!("{value:E}").replace('E', "E+"),
        false => fill_pattern(&digits, format).unwrap_or_else(|| digits.clone()),
    };
    // With the format `00\:00`, people type times without the colon.
    if name.contains(':') && name.chars().all(|it| it.is_ascii_digit() || ":.,".contains(it)) {
        return (name, CellKind::Text);
    }
    // A number that is shown as `41.00` is written as `41.0`. A bare `41` would be ambiguous on a
    // board with decimals, where it may also mean the integer that is stored for 0.41.
    let text = if has_code(format, ".") && !has_code(format, "e") { digits + ".0" } else { digits };
    let as_name = (name != text).then(|| name.into());
    (text, CellKind::Number { as_name })
}

/// Writes a whole number in a format such as `0000` or `"P-"000`. `None` for a negative number, and
/// for a format that does more than place digits among fixed characters.
fn fill_pattern(digits: &str, format: &str) -> Option<String> {
    if digits.starts_with('-') || !has_code(format, "0") || has_code(format, ".,%e?@") {
        return None;
    }
    let tokens = tokens(format);
    let first = tokens.iter().position(|it| matches!(it, Token::Code('0' | '#')))?;
    // The places are filled from the right. Without a digit left, `0` shows a zero and `#` nothing.
    let (mut digits, mut reversed) = (digits.chars().rev(), Vec::new());
    for (at, token) in tokens.iter().enumerate().rev() {
        reversed.extend(match *token {
            Token::Code('0') => digits.next().or(Some('0')),
            Token::Code('#') => digits.next(),
            Token::Code(other) | Token::Literal(other) => Some(other),
        });
        // The leftmost place takes all digits that remain.
        if at == first {
            reversed.extend(&mut digits);
        }
    }
    Some(reversed.iter().rev().collect::<String>().trim().to_owned())
}

enum Token {
    Code(char),
    Literal(char),
}

/// Whether the format has any of the characters of `codes` as a code, in either case.
fn has_code(format: &str, codes: &str) -> bool {
    tokens(format)
        .iter()
        .any(|it| matches!(it, Token::Code(code) if codes.contains(code.to_ascii_lowercase())))
}

/// The format of positive numbers, without colours and padding (ECMA-376 part 1, §18.8.31).
fn tokens(format: &str) -> Vec<Token> {
    let (mut rest, mut tokens) = (format.chars(), Vec::new());
    while let Some(next) = rest.next() {
        match next {
            // The formats of negative numbers, of zero and of text follow.
            ';' => break,
            '"' => tokens.extend(rest.by_ref().take_while(|it| *it != '"').map(Token::Literal)),
            '\\' => tokens.extend(rest.next().map(Token::Literal)),
            // Padding with the next character.
            '_' | '*' => drop(rest.next()),
            // `[h]` is elapsed time. Other brackets have a colour, a condition or a locale.
            '[' => {
                let inside: String = rest.by_ref().take_while(|it| *it != ']').collect();
                if inside.chars().all(|it| "hmsHMS".contains(it)) {
                    tokens.extend(inside.chars().map(Token::Code));
                }
            }
            code => tokens.push(Token::Code(code)),
        }
    }
    tokens
}
