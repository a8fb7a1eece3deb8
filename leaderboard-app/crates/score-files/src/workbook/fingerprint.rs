//! The values of a sheet as TSV. Idempotency keys are derived from these bytes, so they are frozen:
//! with any change, a workbook that an earlier release has imported would count again.

use calamine::DataRef;

use super::package::{PackageFault, too_large};
use super::structure::CellPosition;
use crate::number::DecimalMark;

#[derive(Debug, Default)]
pub(super) struct Fingerprint {
    text: String,
    /// The offsets of the decimal points of numbers.
    points: Vec<usize>,
    last: Option<CellPosition>,
    width: u32,
    limit: usize,
}

impl Fingerprint {
    pub(super) fn new(width: u32, limit: usize) -> Self {
        Self { width, limit, ..Self::default() }
    }

    pub(super) fn add(
        &mut self,
        (row, column): CellPosition,
        value: &DataRef<'_>,
    ) -> Result<(), PackageFault> {
        let text = cell_text(value);
        if text.is_empty() {
            return Ok(());
        }
        if self.last >= Some((row, column)) || column >= self.width {
            return Err("its cells are out of order".into());
        }
        let (last_row, last_column) = self.last.unwrap_or_default();
        let mut repeat = |it: char, times: u32| self.text.extend((0..times).map(|_| it));
        if row > last_row {
            if self.last.is_some() {
                repeat('\t', self.width - 1 - last_column);
            }
            repeat('\n', row - last_row);
            repeat('\t', column);
        } else {
            repeat('\t', column - last_column);
        }
        if matches!(value, DataRef::Float(_)) {
            self.points.extend(text.find('.').map(|at| self.text.len() + at));
        }
        self.text += &text;
        self.last = Some((row, column));
        if self.text.len() < self.limit { Ok(()) } else { Err(too_large(self.limit)) }
    }

    pub(super) fn text(&self, mark: DecimalMark) -> Vec<u8> {
        let mut text = [self.text.as_bytes(), b"\n"].concat();
        if mark == DecimalMark::Comma {
            for at in &self.points {
                text[*at] = b',';
            }
        }
        text
    }
}

fn cell_text(value: &DataRef<'_>) -> String {
    let text = match value {
        DataRef::Empty => "",
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => text,
        DataRef::SharedString(text) => text,
        DataRef::Int(number) => return number.to_string(),
        DataRef::Bool(truth) => return truth.to_string(),
        DataRef::Error(error) => return error.to_string(),
        DataRef::Float(number) => return number_text(*number),
        DataRef::DateTime(time) if time.is_duration() || time.as_f64() < 1.0 => {
            let sign = if time.as_f64() < 0.0 { "-" } else { "" };
            let ms = (time.as_f64().abs() * 86_400_000.0).round() as u64;
            return format!("{sign}{}:{:02}.{:03}", ms / 60_000, ms / 1000 % 60, ms % 1000);
        }
        DataRef::DateTime(date) => return format!("date {}", date.as_f64()),
    };
    if !text.contains(['"', '\t', '\r', '\n']) {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('"', "\"\"").replace(['\r', '\n'], " "))
}

fn number_text(number: f64) -> String {
    let number: f64 = format!("{number:.14e}").parse().unwrap_or(number);
    let text = match number.abs() >= 1e15 {
        true => format!("{number:E}").replace('E', "E+"),
        false => number.to_string(),
    };
    let has_three_decimals = text.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 3);
    if has_three_decimals { text + "0" } else { text }
}
