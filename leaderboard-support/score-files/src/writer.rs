//! Rows as they are exported. [`Reader`](super::Reader) reads the same rows from them.

use std::io::Write as _;

use leaderboard_app_state::types::Score;
use serde_json::json;

use super::table::{BAD_ROWS_COLUMNS, is_total_label, needs_formula_escape};
use super::{BadRow, Format};

/// Writes the rows of one file into buffers.
pub struct Writer {
    format: Format,
    /// Whether the table has a column with metadata.
    has_metadata: bool,
    rows: u64,
}

impl Writer {
    /// Begins a file.
    pub fn new(format: Format, has_metadata: bool, to: &mut Vec<u8>) -> Self {
        match format {
            Format::Csv | Format::Tsv | Format::Redis => {
                let mut names = vec!["player", "score"];
                names.extend(has_metadata.then_some("metadata"));
                to.extend_from_slice(names.join(separator(format)).as_bytes());
                to.push(b'\n');
            }
            Format::Json => to.push(b'['),
            Format::Jsonl => {}
        }
        Self { format, has_metadata, rows: 0 }
    }

    pub fn write_row(
        &mut self,
        player: &str,
        score: Score,
        metadata: Option<&str>,
        to: &mut Vec<u8>,
    ) {
        match self.format {
            Format::Csv | Format::Tsv | Format::Redis => {
                let separator = separator(self.format);
                put_name(player, separator, to);
                to.extend_from_slice(format!("{separator}{score}").as_bytes());
                if self.has_metadata {
                    to.extend_from_slice(separator.as_bytes());
                    put_cell(metadata.unwrap_or_default(), separator, to);
                }
            }
            Format::Json | Format::Jsonl => {
                if self.format == Format::Json {
                    to.extend_from_slice(if self.rows == 0 { b"\n" } else { b",\n" });
                }
                write!(to, r#"{{"player":{},"score":{score}"#, json!(player))
                    .expect("memory takes everything");
                if let Some(metadata) = metadata {
                    // It stays one line: between the parts of JSON, line breaks are spaces.
                    to.extend_from_slice(b",\"metadata\":");
                    to.extend_from_slice(metadata.replace(['\r', '\n'], " ").as_bytes());
                }
                to.push(b'}');
            }
        }
        if self.format != Format::Json {
            to.push(b'\n');
        }
        self.rows += 1;
    }

    /// Ends the file.
    pub fn finish(self, to: &mut Vec<u8>) {
        if self.format == Format::Json {
            to.extend_from_slice(b"\n]\n");
        }
    }
}

/// The header of a file with bad rows. The mark in front tells Excel that the file is UTF-8:
/// otherwise it would read other letters, and save those.
pub fn bad_rows_header() -> String {
    format!("\u{feff}{}\n", BAD_ROWS_COLUMNS.join(","))
}

impl BadRow {
    /// The row for a file that can be corrected and imported.
    pub fn write_csv(&self, to: &mut Vec<u8>) {
        to.extend_from_slice(format!("{},", self.line).as_bytes());
        put_cell(&self.why, ",", to);
        to.push(b',');
        put_name(&self.player, ",", to);
        for cell in [&*self.score, self.metadata.as_deref().unwrap_or_default()] {
            to.push(b',');
            put_cell(cell, ",", to);
        }
        to.push(b'\n');
    }
}

const fn separator(format: Format) -> &'static str {
    match format {
        Format::Tsv => "\t",
        _ => ",",
    }
}

/// Writes a name so that a spreadsheet does not take it for a formula.
fn put_name(name: &str, separator: &str, to: &mut Vec<u8>) {
    let quoted;
    let mut name = name;
    if needs_formula_escape(name) {
        quoted = format!("'{name}");
        name = &quoted;
    }
    if is_total_label(name) {
        to.extend_from_slice(format!("\"{name}\"").as_bytes());
    } else {
        put_cell(name, separator, to);
    }
}

fn put_cell(cell: &str, separator: &str, to: &mut Vec<u8>) {
    let is_plain =
        !cell.contains(['"', '\r', '\n']) && !cell.contains(separator) && cell.trim() == cell;
    if is_plain {
        to.extend_from_slice(cell.as_bytes());
    } else {
        to.extend_from_slice(format!("\"{}\"", cell.replace('"', "\"\"")).as_bytes());
    }
}
