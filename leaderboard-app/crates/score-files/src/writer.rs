//! Writes exports, and the list of the rows that an import has refused. Both can be imported again:
//! [`Reader`](super::Reader) reads the same rows from them. Both may also be opened in a
//! spreadsheet, so `escape` keeps a cell from being computed as a formula.

use std::io::{self, Write as _};

use leaderboard_app_state::ranking::standings::Line;
use serde_json::json;

use super::formula::escape;
use super::header::{BAD_ROWS_COLUMNS, DISPLAY_NAME_COLUMN, SCALED};
use super::record::{is_error_text, is_rounded_id};
use super::totals::is_total_label;
use super::{BadRow, Format, Scale};

/// Tells a spreadsheet that a file is UTF-8. Without it, the spreadsheet would guess another
/// encoding, show wrong letters, and save those.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// What a file has besides players and scores.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExtraColumns {
    pub rank: bool,
    pub display_name: bool,
    /// Applies only to a table. In JSON, each row that has metadata is written with it.
    pub metadata: bool,
}

/// Writes the rows of one file into buffers.
#[derive(Clone)]
pub struct Writer {
    format: Format,
    columns: ExtraColumns,
    is_for_spreadsheet: bool,
    rows: u64,
}

impl Writer {
    /// Begins a file.
    pub fn new(format: Format, columns: ExtraColumns, to: &mut Vec<u8>) -> Self {
        match format {
            Format::Csv | Format::Tsv | Format::Redis => {
                let mut names = Vec::from_iter(columns.rank.then_some("rank"));
                names.push("player");
                names.extend(columns.display_name.then_some(DISPLAY_NAME_COLUMN));
                names.push("score");
                names.extend(columns.metadata.then_some("metadata"));
                to.extend_from_slice(names.join(separator(format)).as_bytes());
                to.push(b'\n');
            }
            Format::Json => to.push(b'['),
            Format::Jsonl => {}
        }
        Self { format, columns, is_for_spreadsheet: false, rows: 0 }
    }

    /// Begins a table in which a spreadsheet keeps accents, and names such as `007`.
    pub fn for_spreadsheet(format: Format, columns: ExtraColumns, to: &mut Vec<u8>) -> Self {
        to.extend_from_slice(BYTE_ORDER_MARK.as_bytes());
        Self { is_for_spreadsheet: true, ..Self::new(format, columns, to) }
    }

    pub fn write_row(&mut self, line: &Line<'_>, to: &mut Vec<u8>) {
        match self.format {
            Format::Csv | Format::Tsv | Format::Redis => {
                self.put_cells(line, to);
                to.push(b'\n');
            }
            Format::Json => {
                to.extend_from_slice(if self.rows == 0 { b"\n" } else { b",\n" });
                self.put_object(line, to).expect("memory takes everything");
            }
            Format::Jsonl => {
                self.put_object(line, to).expect("memory takes everything");
                to.push(b'\n');
            }
        }
        self.rows += 1;
    }

    fn put_cells(&self, line: &Line<'_>, to: &mut Vec<u8>) {
        let separator = separator(self.format);
        if self.columns.rank {
            to.extend_from_slice(format!("{}{separator}", line.rank).as_bytes());
        }
        self.put_exported_name(line.player, to);
        if self.columns.display_name {
            to.extend_from_slice(separator.as_bytes());
            self.put_exported_name(line.display_name.unwrap_or_default(), to);
        }
        to.extend_from_slice(format!("{separator}{}", line.score).as_bytes());
        if self.columns.metadata {
            to.extend_from_slice(separator.as_bytes());
            put_value(line.metadata.unwrap_or_default(), to);
        }
    }

    fn put_exported_name(&self, name: &str, to: &mut Vec<u8>) {
        // An import takes a bare name such as `#N/A` for a spreadsheet's error, unless it
        // recognises the file as an export. It does so only by the plain header, without ranks and
        // display names. Below any other header, such a name needs quotes.
        let has_plain_header = !self.columns.rank && !self.columns.display_name;
        if !has_plain_header && is_error_text(name) {
            let is_quoted = true;
            put_cell(&escape(name), is_quoted, to);
        } else {
            put_name(name, self.is_for_spreadsheet, to);
        }
    }

    fn put_object(&self, line: &Line<'_>, to: &mut Vec<u8>) -> io::Result<()> {
        to.push(b'{');
        if self.columns.rank {
            write!(to, r#""rank":{},"#, line.rank)?;
        }
        write!(to, r#""player":{}"#, json!(line.player))?;
        if self.columns.display_name {
            write!(to, r#","{DISPLAY_NAME_COLUMN}":{}"#, json!(line.display_name))?;
        }
        write!(to, r#","score":{}"#, line.score)?;
        if let Some(metadata) = line.metadata {
            // The row must stay on one line. JSON has raw line breaks only outside of strings,
            // where a space means the same.
            write!(to, r#","metadata":{}"#, metadata.replace(['\r', '\n'], " "))?;
        }
        to.push(b'}');
        Ok(())
    }

    /// Ends the file.
    pub fn finish(self, to: &mut Vec<u8>) {
        if self.format == Format::Json {
            to.extend_from_slice(b"\n]\n");
        }
    }
}

/// Counts the complete rows of an export as its pieces arrive.
#[derive(Debug)]
pub struct RowCounter {
    format: Format,
    lines: u64,
    /// The latest byte is inside a quoted cell of a table, where a line break ends no row.
    is_quoted: bool,
}

impl RowCounter {
    pub const fn new(format: Format) -> Self {
        Self { format, lines: 0, is_quoted: false }
    }

    pub fn add(&mut self, piece: &[u8]) {
        let is_table = !matches!(self.format, Format::Json | Format::Jsonl);
        for byte in piece {
            match byte {
                b'"' if is_table => self.is_quoted = !self.is_quoted,
                b'\n' if !self.is_quoted => self.lines += 1,
                _ => {}
            }
        }
    }

    /// Whether all of an export with so many rows has arrived.
    pub const fn is_complete(&self, rows: u64) -> bool {
        let lines_around_rows = match self.format {
            Format::Jsonl => 0,
            // The opening and the closing bracket.
            Format::Json => 2,
            // The header.
            Format::Csv | Format::Tsv | Format::Redis => 1,
        };
        self.lines >= rows.saturating_add(lines_around_rows)
    }
}

/// The header of a list of refused rows. It states the import's scale, so that the corrected rows
/// are later imported in the same unit as the others. `has_names` adds a column for display names.
pub fn bad_rows_header(scale: Option<Scale>, has_names: bool) -> String {
    let [line, reason, player, score, metadata] = BAD_ROWS_COLUMNS;
    let scale = scale.map_or_default(|scale| format!("{SCALED}{scale}"));
    let names = if has_names { format!(",{DISPLAY_NAME_COLUMN}") } else { String::new() };
    format!("{BYTE_ORDER_MARK}{line},{reason},{player},{score}{scale},{metadata}{names}\n")
}

impl BadRow {
    /// Writes the row into a list of refused rows, which the user can correct and import.
    pub fn write_csv(&self, has_names: bool, to: &mut Vec<u8>) {
        to.extend_from_slice(format!("{},", self.line).as_bytes());
        put_value(&self.why, to);
        to.push(b',');
        // The list may be corrected in a spreadsheet, which must keep a name such as `007`.
        let as_text = true;
        put_name(&self.player, as_text, to);
        for cell in [&*self.score, self.metadata.as_deref().unwrap_or_default()] {
            to.push(b',');
            put_value(cell, to);
        }
        if has_names {
            to.push(b',');
            put_name(self.display_name.as_ref().map_or("", |name| &name.text), as_text, to);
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

/// Writes a name so that a spreadsheet does not take it for a formula. With `as_text`, a name that
/// could be taken for a number, a date or a truth value is written as `="007"`, which keeps it
/// text.
fn put_name(name: &str, as_text: bool, to: &mut Vec<u8>) {
    let escaped = escape(name);
    let is_value = name.contains(|c: char| c.is_ascii_digit())
        || ["true", "false"].iter().any(|word| name.eq_ignore_ascii_case(word));
    if as_text && is_value && escaped == name && !name.contains('"') {
        put_cell(&format!("=\"{name}\""), name.contains(SEPARATORS), to);
    } else {
        // Quotes also tell an import that `Total` or `7.65E+16` is a real name, and neither a sum
        // nor an id that a spreadsheet has rounded.
        put_cell(&escaped, needs_quotes(name) || is_total_label(name) || is_rounded_id(name), to);
    }
}

/// Writes a cell that is not a name. A number is not escaped, because its minus begins no formula.
fn put_value(cell: &str, to: &mut Vec<u8>) {
    let cell = if cell.parse::<f64>().is_ok_and(f64::is_finite) { cell } else { &escape(cell) };
    put_cell(cell, needs_quotes(cell), to);
}

/// The characters that a spreadsheet may take for the separator, whichever one the file really has.
const SEPARATORS: [char; 3] = [',', ';', '\t'];

fn needs_quotes(cell: &str) -> bool {
    cell.contains(['"', '\r', '\n']) || cell.contains(SEPARATORS) || cell.trim() != cell
}

fn put_cell(cell: &str, is_quoted: bool, to: &mut Vec<u8>) {
    if is_quoted {
        to.extend_from_slice(format!("\"{}\"", cell.replace('"', "\"\"")).as_bytes());
    } else {
        to.extend_from_slice(cell.as_bytes());
    }
}
