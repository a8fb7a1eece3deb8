//! The *fingerprint* of a sheet: its values, written as TSV. An import derives its idempotency keys
//! from these bytes, so that a workbook that is imported twice counts once. The format is therefore
//! frozen, with all its quirks. After any change, a workbook that an earlier release has imported
//! would count again.

use calamine::DataRef;

use super::package::{PackageFault, too_large};
use super::structure::CellPosition;
use crate::number::DecimalMark;

#[derive(Debug, Default)]
pub(super) struct Fingerprint {
    text: String,
    /// The offsets in `text` of the decimal points of numbers, which may have to become commas.
    points: Vec<usize>,
    /// The row and the column of the latest cell in `text`.
    last: Option<CellPosition>,
    /// The number of columns in the sheet.
    width: u32,
    /// The size in bytes at which `text` is too large.
    limit: usize,
}

impl Fingerprint {
    pub(super) fn new(width: u32, limit: usize) -> Self {
        Self { width, limit, ..Self::default() }
    }

    /// Appends a cell. The cells must come by row, and then by column.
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

        // Tabs and line breaks lead from the latest cell to this one. A row with values is padded
        // to the sheet's width, unless it is the last.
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

    /// The finished bytes, with this decimal mark in the numbers.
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
        // A time is stored as a number of days, and is written as `m:ss.fff`.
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
    // Rounded to the 15 digits that a spreadsheet keeps.
    let number: f64 = format!("{number:.14e}").parse().unwrap_or(number);
    let text = match number.abs() >= 1e15 {
        true => format!("{number:E}").replace('E', "E+"),
        false => number.to_string(),
    };
    // With a fourth decimal, `1.234` cannot be read as a thousand and more.
    let has_three_decimals = text.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 3);
    if has_three_decimals { text + "0" } else { text }
}
