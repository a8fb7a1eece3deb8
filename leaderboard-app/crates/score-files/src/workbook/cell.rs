//! The type and the text of a cell, from its stored value and its number format.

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
            let has = |codes| has_code(format, codes);
            let shows_only_time = has("hs") && !has("dy");
            if time.is_duration() || days < 1.0 || (shows_only_time && days < DAYS_MAX) {
                // Below a microsecond is the error of the stored fraction of a day.
                let microseconds = (days * 86_400e6).round() as i64;
                let kind =
                    if has("h") && !has("s") { CellKind::HoursAndMinutes } else { CellKind::Time };
                let first = tokens(format).into_iter().next();
                let is_gap =
                    days >= 0.0 && matches!(first, Some(Token::Code('+') | Token::Literal('+')));
                let time = spell(i128::from(microseconds) * 1000, true);
                (if is_gap { format!("+{time}") } else { time }, kind)
            } else {
                ("a date".to_owned(), CellKind::Other)
            }
        }
    };
    Cell { text, kind, is_aggregate: false }
}

fn number(value: f64, format: &str) -> (String, CellKind) {
    if value.fract() != 0.0 {
        // A spreadsheet shows 15 digits, which hides the error of most calculations.
        let shown: f64 = if value.abs() < 1e14 {
            format!("{value:.14e}").parse().unwrap_or(value)
        } else {
            value
        };
        return (shown.to_string(), CellKind::Number { as_name: None });
    }
    let digits = value.to_string();
    let name = match value.abs() >= 1e15 {
        // A spreadsheet has cut such an id to 15 digits.
        true => format!("{value:E}").replace('E', "E+"),
        false => fill_pattern(&digits, format).unwrap_or_else(|| digits.clone()),
    };
    // With the format `00\:00`, people type times without the colon.
    if name.contains(':') && name.chars().all(|it| it.is_ascii_digit() || ":.,".contains(it)) {
        return (name, CellKind::Text);
    }
    // On a board with decimals, 41.00 is not a stored score.
    let text = if has_code(format, ".") && !has_code(format, "e") { digits + ".0" } else { digits };
    let as_name = (name != text).then(|| name.into());
    (text, CellKind::Number { as_name })
}

/// A whole number in a format such as `0000` or `"P-"000`; `None` for other formats.
fn fill_pattern(digits: &str, format: &str) -> Option<String> {
    if digits.starts_with('-') || !has_code(format, "0") || has_code(format, ".,%e?@") {
        return None;
    }
    let tokens = tokens(format);
    let first = tokens.iter().position(|it| matches!(it, Token::Code('0' | '#')))?;
    let (mut digits, mut reversed) = (digits.chars().rev(), Vec::new());
    for (at, token) in tokens.iter().enumerate().rev() {
        reversed.extend(match *token {
            Token::Code('0') => digits.next().or(Some('0')),
            Token::Code('#') => digits.next(),
            Token::Code(other) | Token::Literal(other) => Some(other),
        });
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
            ';' => break,
            '"' => tokens.extend(rest.by_ref().take_while(|it| *it != '"').map(Token::Literal)),
            '\\' => tokens.extend(rest.next().map(Token::Literal)),
            '_' | '*' => drop(rest.next()),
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
