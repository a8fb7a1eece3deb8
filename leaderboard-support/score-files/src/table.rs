//! Tables: cells with a separator between them, as spreadsheets save them.

use std::io::Read;

use super::columns::{ColumnError, ColumnSelection, Columns, is_known_column, normalize_name};
use super::number::{self, DecimalMark, NumberError};
use super::text::{ITEM_BYTES_MAX, TextReader, decode_utf8};
use super::{BadRow, Format, Hints, Row, RowError, fatal_error};

/// The columns of a file with bad rows.
pub(crate) const BAD_ROWS_COLUMNS: [&str; 5] = ["line", "reason", "player", "score", "metadata"];

/// How many records are looked at to find the header and the separator.
const LOOK_AT: usize = 50;

/// The characters with which a spreadsheet begins a formula, also typed in full width.
pub(crate) const FORMULA: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Whether a row with this name may have the sum of all others.
pub(crate) fn is_total_label(name: &str) -> bool {
    let name = name.trim_end_matches(':').to_lowercase();
    ["total", "totals", "grand total", "sum", "summe", "gesamt", "somme", "suma"].contains(&&*name)
}

/// A table whose columns are known.
#[derive(Debug)]
pub(crate) struct Table {
    separator: u8,
    columns: Columns,
    /// The line of the header; 0 without one.
    header: u64,
    /// There may be rows up to the header.
    is_guess: bool,
    decimal_mark: Option<DecimalMark>,
    /// The number of the scores so far, and their sum.
    rows: u64,
    sum: i128,
}

#[derive(Debug, Default)]
struct Cell {
    text: String,
    is_quoted: bool,
}

#[derive(Debug)]
struct Record {
    line: u64,
    cells: Vec<Cell>,
}

impl Table {
    /// Finds the columns by their names or numbers. `None` if they are not there.
    pub(crate) fn with_header(head: &[u8], hints: &Hints) -> Result<Option<Self>, RowError> {
        let mut unclear = None;
        for (separator, records) in separator_candidates(head, hints) {
            // The most cells of a row above with something in them.
            let mut most = 1;
            for record in records.iter().filter(|record| !record.is_blank()) {
                let names: Vec<&str> = record.cells.iter().map(|cell| &*cell.text).collect();
                // A list of refused rows has its own columns, whatever those of the file were.
                let none = Hints { decimal_mark: hints.decimal_mark, ..Hints::default() };
                let hints = if names == BAD_ROWS_COLUMNS { &none } else { hints };
                let filled = names.iter().filter(|name| !name.is_empty()).count();
                let is_by_number = record.column_by_number(hints.player_column.as_ref()).is_some()
                    && record.column_by_number(hints.score_column.as_ref()).is_some();
                match Columns::from_names(
                    &record.column_names(hints, filled > most),
                    &ColumnSelection::from_hints(hints),
                ) {
                    // A title has nothing in the columns with these numbers.
                    Ok(columns) if is_by_number && !record.has_text(columns) => {}
                    Ok(columns) => {
                        // Numbers of columns fit any row, also the first one with a score.
                        let has_number = record.has_number(columns.score);
                        let is_row =
                            is_by_number && has_number && !is_known_column(names[columns.player]);
                        let header = if is_row { record.line - 1 } else { record.line };
                        let table = Self::new(separator, columns, header, hints);
                        let is_guess = (is_by_number || has_number)
                            && records.iter().any(|it| it.line <= header && !it.is_blank());
                        return Ok(Some(Self { is_guess, ..table }));
                    }
                    Err(ColumnError::Ambiguous(why)) => {
                        unclear = unclear.or(Some((record.line, why)));
                    }
                    Err(ColumnError::NotFound) => {}
                }
                most = most.max(filled);
            }
        }
        unclear.map_or(Ok(None), |(line, why)| fatal_error(line, why))
    }

    /// Finds the columns by what is in them: a text and a number. `None` if the text is no table.
    pub(crate) fn without_header(head: &[u8], hints: &Hints) -> Result<Option<Self>, RowError> {
        for (separator, records) in separator_candidates(head, hints) {
            if let Some(columns) = columns_by_content(&records)? {
                let header = u64::from(declared_separator(head).is_some());
                let mut rows = records
                    .iter()
                    .filter(|it| it.line > header && !it.is_blank() && it.cells.len() > 1);
                let above = rows.clone().take_while(|row| !row.has_number(columns.score)).last();
                if let Some(first) = above.or_else(|| rows.next()) {
                    check_selected_columns(first, columns, hints)?;
                }
                return Ok(Some(Self::new(separator, columns, header, hints)));
            }
        }
        Ok(None)
    }

    fn new(separator: u8, columns: Columns, header: u64, hints: &Hints) -> Self {
        let decimal_mark = hints.decimal_mark;
        Self { separator, columns, header, is_guess: false, decimal_mark, rows: 0, sum: 0 }
    }

    /// The line of the header, if it may also be a row.
    pub(crate) fn guessed_header(&self) -> Option<u64> {
        self.is_guess.then_some(self.header)
    }

    /// The next row.
    pub(crate) fn next_row<R: Read>(
        &mut self,
        text: &mut TextReader<R>,
    ) -> Result<Option<Row>, RowError> {
        let record = loop {
            let Some(record) = next_record(text, self.separator)? else { return Ok(None) };
            if record.line > self.header && !record.is_blank() {
                break record;
            }
        };
        let text_at = |at| record.cells.get(at).map(|cell: &Cell| cell.text.clone());
        let name = text_at(self.columns.player).unwrap_or_default();
        let row = BadRow {
            line: record.line,
            player: unescape_formula(&name),
            score: text_at(self.columns.score).unwrap_or_default(),
            metadata: self.columns.metadata.and_then(text_at).filter(|text| !text.is_empty()),
            why: String::new(),
        };
        let mut score = number::parse(&unescape_formula(&row.score), self.decimal_mark);
        // A comma that separates cells is not a decimal mark.
        if score == Err(NumberError::Ambiguous) && self.separator == b',' && row.score.contains(',')
        {
            score = number::parse(&row.score, Some(DecimalMark::Point));
        }
        if let Ok(score) = score {
            let is_sum = self.rows > 1 && self.sum == i128::from(score.get());
            if is_sum && is_total_label(&name) && !record.cells[self.columns.player].is_quoted {
                return row.reject("it is the total of the rows above; if it is a player, put quotes around the name");
            }
            self.rows += 1;
            self.sum += i128::from(score.get());
        }
        row.validate(score)
    }
}

/// The name that was meant by a cell: without the quote that keeps a spreadsheet from taking it for
/// a formula, or the formula that keeps the zeros of `007`.
fn unescape_formula(cell: &str) -> String {
    let formula = cell.strip_prefix("=\"").and_then(|text| text.strip_suffix('"'));
    if let Some(text) = formula {
        return text.replace("\"\"", "\"");
    }
    match cell.strip_prefix('\'') {
        Some(text) if needs_formula_escape(text) => text.to_owned(),
        _ => cell.to_owned(),
    }
}

/// Whether a cell needs a quote before it to stay text, or has one that would be taken off.
pub(crate) fn needs_formula_escape(text: &str) -> bool {
    text.trim_start_matches('\'').starts_with(FORMULA)
}

/// The first records for each separator that the file may have.
fn separator_candidates(head: &[u8], hints: &Hints) -> Vec<(u8, Vec<Record>)> {
    let separators = match declared_separator(head) {
        Some(separator) => vec![separator],
        None if hints.format == Some(Format::Tsv) => vec![b'\t'],
        None => vec![b',', b';', b'\t', b'|'],
    };
    let records = |separator| (separator, first_records(head, separator));
    let mut candidates: Vec<_> = separators.into_iter().map(records).collect();
    // Those that split every line come first, a comma after them: others may be in names or numbers.
    let splits_all =
        |records: &[Record]| records.iter().all(|it| it.is_blank() || it.cells.len() > 1);
    candidates.sort_by_key(|(separator, records)| *separator == b',' || !splits_all(records));
    candidates
}

/// The separator in a first line `sep=;`, which Excel writes and reads.
fn declared_separator(head: &[u8]) -> Option<u8> {
    let (begin, rest) = head.split_at_checked(4)?;
    let separator = rest.first().filter(|byte| b",;\t|: ".contains(byte));
    separator.filter(|_| begin.eq_ignore_ascii_case(b"sep=")).copied()
}

/// The columns of a table without a header: one with texts, and one with numbers.
fn columns_by_content(records: &[Record]) -> Result<Option<Columns>, RowError> {
    let Some(first) = records.iter().find(|record| record.cells.len() > 1) else {
        return Ok(None);
    };
    let rows: Vec<&Record> = records.iter().filter(|record| !record.is_blank()).collect();
    let used = (0..first.cells.len()).filter(|at| {
        rows.iter().any(|row| row.cells.get(*at).is_some_and(|it| !it.text.is_empty()))
    });
    let is_number =
        |at: &usize| 2 * rows.iter().filter(|row| row.has_number(*at)).count() > rows.len();
    let (numbers, texts): (Vec<usize>, Vec<usize>) = used.partition(is_number);
    match (&*texts, &*numbers) {
        (&[player], &[score]) => Ok(Some(Columns { player, score, metadata: None })),
        (_, []) => Ok(None),
        _ => fatal_error(
            first.line,
            format!("the columns with the player and the score are not found: {CHOOSE}"),
        ),
    }
}

const CHOOSE: &str = "choose them by name or number, as in --player-column 1 --score-column 2";

/// Refuses columns that were found by what is in them, if the user has chosen others.
fn check_selected_columns(first: &Record, columns: Columns, hints: &Hints) -> Result<(), RowError> {
    let is_header = !first.has_number(columns.score);
    let choices = [(&hints.player_column, columns.player), (&hints.score_column, columns.score)];
    for (wanted, at) in choices {
        let Some(wanted) = wanted else { continue };
        let has_name = || {
            first.cells.get(at).is_some_and(|it| normalize_name(&it.text) == normalize_name(wanted))
        };
        let is_it = match wanted.parse::<usize>() {
            Ok(number) => number == at + 1,
            // Without a header, no name can be wrong.
            Err(_) => !is_header || has_name(),
        };
        if !is_it {
            return fatal_error(first.line, format!("there is no column {wanted:?}: {CHOOSE}"));
        }
    }
    Ok(())
}

impl Record {
    /// Whether there is nothing in it but lines, as of a Markdown table.
    fn is_blank(&self) -> bool {
        let is_line = |cell: &Cell| cell.text.chars().all(|c| "-:=`".contains(c));
        self.cells.iter().all(is_line)
    }

    /// Whether there is something in the columns of the player and the score.
    fn has_text(&self, columns: Columns) -> bool {
        [columns.player, columns.score].iter().all(|at| !self.cells[*at].text.is_empty())
    }

    /// The column that was chosen by its number, from 0; `None` if it was not, or there are fewer.
    fn column_by_number(&self, chosen: Option<&String>) -> Option<usize> {
        let number = chosen?.parse::<usize>().ok()?.checked_sub(1)?;
        (number < self.cells.len()).then_some(number)
    }

    /// The cells, as names of columns. A column that was chosen by its number is called like that; other cells
    /// are not, but a header may have numbers as names, such as years.
    fn column_names(&self, hints: &Hints, may_be_header: bool) -> Vec<String> {
        let mut names: Vec<String> = self.cells.iter().map(|cell| cell.text.clone()).collect();
        for chosen in [&hints.player_column, &hints.score_column].into_iter().flatten() {
            let number = self.column_by_number(Some(chosen));
            let is_year = may_be_header && chosen.len() == 4;
            if number.is_some() || chosen.parse::<usize>().is_ok() && !is_year {
                let chosen = normalize_name(chosen);
                names
                    .iter_mut()
                    .filter(|name| normalize_name(name) == chosen)
                    .for_each(String::clear);
            }
            if let Some(number) = number {
                names[number].clone_from(chosen);
            }
        }
        names
    }

    fn has_number(&self, at: usize) -> bool {
        let number = self.cells.get(at).map(|cell| number::parse(&cell.text, None));
        number.is_some_and(|number| number != Err(NumberError::NotANumber))
    }
}

fn first_records(head: &[u8], separator: u8) -> Vec<Record> {
    let Ok(mut text) = TextReader::open(head, Some("utf-8")) else { return Vec::new() };
    // The last record may be cut off, and what cannot be read is told later.
    std::iter::from_fn(|| next_record(&mut text, separator).ok()?).take(LOOK_AT).collect()
}

/// Reads the cells of a record, which may have line breaks in quotes.
fn next_record<R: Read>(
    text: &mut TextReader<R>,
    separator: u8,
) -> Result<Option<Record>, RowError> {
    let line = text.line_number();
    if text.peek()?.is_none() {
        return Ok(None);
    }
    let mut cells = Vec::new();
    let mut bytes = Vec::new();
    let mut left = ITEM_BYTES_MAX;
    // Whether the cell has quotes, whether they are open, and where they were closed.
    let (mut is_quoted, mut is_open, mut closed) = (false, false, 0);
    // Whether the cell has only spaces so far, so that a quote may still open it.
    let mut may_open = true;
    loop {
        let next = text.next_byte()?;
        left -= 1;
        if left == 0 || next.is_none() && is_open {
            let why =
                if is_open { "a quotation mark in it is not closed" } else { "it is too long" };
            return fatal_error(line, why);
        }
        match next {
            Some(b'"') if is_open => match text.peek()? {
                Some(b'"') => bytes.extend(text.next_byte()?),
                _ => (is_open, closed) = (false, bytes.len()),
            },
            Some(byte) if is_open => bytes.push(byte),
            Some(b'"') if may_open => {
                bytes.clear();
                (is_quoted, is_open, may_open) = (true, true, false);
            }
            Some(byte) if byte != separator && byte != b'\n' && byte != b'\r' => {
                may_open &= byte == b' ';
                bytes.push(byte);
            }
            end => {
                // The closing quote may be between the bytes of a character.
                let after = if is_quoted { bytes.split_off(closed) } else { Vec::new() };
                let (cell, after) =
                    (decode_utf8(line, std::mem::take(&mut bytes))?, decode_utf8(line, after)?);
                // Spaces count in quotes only.
                let cell = match is_quoted {
                    true => cell + after.trim_end(),
                    // Some programs fill cells up with NUL.
                    false => cell.trim_matches(|c: char| c.is_whitespace() || c == '\0').to_owned(),
                };
                cells.push(Cell { text: cell, is_quoted });
                (is_quoted, may_open) = (false, true);
                if end == Some(b'\r') && text.peek()? == Some(b'\n') {
                    text.next_byte()?;
                }
                if end != Some(separator) {
                    return Ok(Some(Record { line, cells }));
                }
            }
        }
    }
}
