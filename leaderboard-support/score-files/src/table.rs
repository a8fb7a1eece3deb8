//! Tables: cells with a separator between them, as spreadsheets save them.

use std::io::Read;

use super::columns::{
    ColumnError, ColumnSelection, Columns, is_known_column, is_rank_or_id, list_names,
    normalize_name,
};
use super::formula::unescape;
use super::number::{self, DecimalMark, NumberError, Scale};
use super::text::{ITEM_BYTES_MAX, TextReader, decode_utf8};
use super::{BadRow, Cells, Format, Hints, RowError, fatal_error};

/// The columns of a file with bad rows.
pub(crate) const BAD_ROWS_COLUMNS: [&str; 5] = ["line", "reason", "player", "score", "metadata"];

/// What follows `score` in that header, before the scale that the scores still need.
pub(crate) const SCALED: &str = " to scale by ";

pub(crate) const TOTAL: &str =
    "it is the total of the rows above; if it is a player, put quotes around the name";

/// How many records are looked at to find the header and the separator.
const LOOK_AT: usize = 50;

/// Whether a name is what a spreadsheet leaves of a long id, such as `7.65E+16`.
pub(crate) fn is_rounded_id(name: &str) -> bool {
    name.contains("E+") && number::is_number(name)
}

/// Whether a row with this name may have the sum of all others.
pub(crate) fn is_total_label(name: &str) -> bool {
    let name = name.trim_end_matches(':').to_lowercase();
    ["total", "totals", "grand total", "sum", "summe", "gesamt", "somme", "suma"].contains(&&*name)
}

/// A table whose columns are known.
#[derive(Debug)]
pub(crate) struct Table {
    separator: u8,
    pub(crate) columns: Columns,
    /// The line of the header; 0 without one.
    header: u64,
    /// There may be rows up to the header.
    is_guess: bool,
    /// The number of columns.
    width: usize,
    /// The number of cells of a row, with the empty ones that follow the columns in all rows.
    padded_width: usize,
    /// If it is a list of refused rows, the scale of their import.
    pub(crate) refused_list: Option<Option<Scale>>,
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
    pub(crate) fn detect_with_header(head: &[u8], hints: &Hints) -> Result<Option<Self>, RowError> {
        let mut unclear = None;
        for (separator, records) in separator_candidates(head, hints) {
            // The most cells of a row above with something in them.
            let mut most = 1;
            for record in &records {
                let names: Vec<&str> = record.cells.iter().map(|cell| &*cell.text).collect();
                // A list of refused rows has its own columns, whatever those of the file were.
                if let refused_list @ Some(_) = refused_list(&names) {
                    let mut columns = Columns::by_position(2, 3);
                    (columns.metadata, columns.names) = (Some(4), record.texts());
                    let table = Self::new(separator, columns, record.line, &records, names.len());
                    return Ok(Some(Self { refused_list, ..table }));
                }
                let filled = names.iter().filter(|name| !name.is_empty()).count();
                let is_by_number = record.column_by_number(hints.player_column.as_ref()).is_some()
                    && record.column_by_number(hints.score_column.as_ref()).is_some();
                match Columns::from_names(
                    &record.column_names(hints, filled > most),
                    &ColumnSelection::from_hints(hints),
                ) {
                    // A title has nothing in the columns with these numbers.
                    Ok(columns) if is_by_number && !record.has_text(&columns) => {}
                    Ok(mut columns) => {
                        // Numbers of columns fit any row, also the first one with a score.
                        let has_number = record.has_number(columns.score);
                        let is_row =
                            is_by_number && has_number && !is_known_column(names[columns.player]);
                        let header = if is_row { record.line - 1 } else { record.line };
                        columns.names = if is_row { Vec::new() } else { record.texts() };
                        let table = Self::new(separator, columns, header, &records, names.len());
                        let is_guess = (is_by_number || has_number)
                            && records.iter().any(|it| it.line <= header);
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
    pub(crate) fn detect_without_header(
        head: &[u8],
        hints: &Hints,
    ) -> Result<Option<Self>, RowError> {
        for (separator, records) in separator_candidates(head, hints) {
            let mut header = u64::from(declared_separator(head).is_some());
            let is_row = |it: &&Record| it.line > header && it.cells.len() > 1;
            let Some(first) = records.iter().find(is_row) else { continue };
            let names = first.texts();
            let is_header = names.iter().any(|name| is_known_column(name))
                && !names.iter().any(|name| number::is_number(name));
            header = if is_header { first.line } else { header };
            let rows: Vec<&Record> = records.iter().filter(|it| it.line > header).collect();
            let Some(mut columns) = infer_columns_from_content(first, &rows)? else { continue };
            let split = rows.iter().copied().filter(|row| row.cells.len() > 1);
            let above = split.take_while(|row| !row.has_number(columns.score)).last();
            check_selected_columns(above.unwrap_or(first), &columns, hints)?;
            if is_header && hints.score_column.is_none() && is_rank_or_id(&names[columns.score]) {
                return fatal_error(first.line, list_names(&names));
            }
            columns.names = if is_header { names } else { Vec::new() };
            return Ok(Some(Self::new(separator, columns, header, &records, first.cells.len())));
        }
        Ok(None)
    }

    fn new(separator: u8, columns: Columns, header: u64, records: &[Record], width: usize) -> Self {
        let rows = records.iter().filter(|it| it.line > header).map(|it| it.cells.len());
        let padded_width = rows.filter(|cells| *cells > 1).min().unwrap_or_default().max(width);
        Self {
            separator,
            columns,
            header,
            is_guess: false,
            width,
            padded_width,
            refused_list: None,
        }
    }

    pub(crate) fn reading(&self) -> String {
        let format = match self.separator {
            b',' => "CSV".to_owned(),
            b'\t' => "TSV".to_owned(),
            other => format!("CSV with {:?}", char::from(other)),
        };
        let skipped = self.is_guess.then(|| format!(", the rows after line {}", self.header));
        format!("{format}{}{}", skipped.unwrap_or_default(), self.columns.reading())
    }

    /// The next row.
    pub(crate) fn next_row<R: Read>(
        &self,
        text: &mut TextReader<R>,
        hints: &Hints,
    ) -> Result<Option<Cells>, RowError> {
        let mut is_after_gap = false;
        let Record { line, cells } = loop {
            let Some(record) = next_record(text, self.separator)? else { return Ok(None) };
            if record.line > self.header && !record.is_blank() {
                break record;
            }
            is_after_gap = record.line > self.header;
        };
        let columns = &self.columns;
        let is_bare = cells.get(columns.player).is_some_and(|name| !name.is_quoted);
        let cells: Vec<String> = cells.into_iter().map(|cell| cell.text).collect();
        if columns.is_other_header(&cells, is_after_gap) {
            return fatal_error(line, "another table begins here: give each a file of its own");
        }
        let text_at = |at| cells.get(at).map(|cell: &String| unescape(cell));
        let row = BadRow {
            line,
            player: text_at(columns.player).unwrap_or_default(),
            score: text_at(columns.score).unwrap_or_default(),
            metadata: columns.metadata.and_then(text_at).filter(|text| !text.is_empty()),
            why: String::new(),
        };
        // With more than two columns, an empty last cell may have been pushed out.
        let is_shifted = self.width > 2 && cells.len() > self.padded_width;
        if is_shifted || cells.iter().skip(self.width).any(|cell| !cell.is_empty()) {
            // No number, so that it does not count unless it is corrected.
            let score = cells.get(columns.score..).unwrap_or_default().join(" / ");
            let why = "it has more cells than the table has columns: put quotes around a name or \
                       a number that contains the separator";
            return BadRow { score, metadata: None, ..row }.reject(why);
        }
        let name = cells.get(columns.player).filter(|_| is_bare).map_or("", String::as_str);
        if is_rounded_id(name) {
            let why = format!("{name} is a long id that a spreadsheet has rounded");
            return BadRow { player: String::new(), ..row }.reject(&why);
        }
        columns.check_rivals(line, &cells)?;
        // A comma that separates cells is not a decimal mark, unless fractions are expected.
        let is_thousands = self.separator == b','
            && hints.scale.is_none_or(|scale| scale.0 == 0)
            && row.score.contains(',')
            && number::parse(&row.score, hints.decimal_mark) == Err(NumberError::Ambiguous);
        let mark = if is_thousands { Some(DecimalMark::Point) } else { hints.decimal_mark };
        Ok(Some(Cells { row, mark, id: columns.id_in(&cells), is_total: is_total_label(name) }))
    }
}

/// If this is the header of a list of refused rows, their scale.
fn refused_list(names: &[&str]) -> Option<Option<Scale>> {
    let &[line, reason, player, score, metadata] = names else { return None };
    let (score, scale) = match score.split_once(SCALED) {
        Some((score, scale)) => (score, Some(scale.parse().ok()?)),
        None => (score, None),
    };
    ([line, reason, player, score, metadata] == BAD_ROWS_COLUMNS).then_some(scale)
}

/// The first records for each separator that the file may have.
fn separator_candidates(head: &[u8], hints: &Hints) -> Vec<(u8, Vec<Record>)> {
    let separators = match declared_separator(head) {
        _ if hints.separator.is_some() => {
            let given = hints.separator.iter().flat_map(|it| it.text().bytes());
            given.filter(|byte| b",;\t|".contains(byte)).collect()
        }
        Some(separator) => vec![separator],
        None if hints.format == Some(Format::Tsv) => vec![b'\t'],
        None => vec![b',', b';', b'\t', b'|'],
    };
    let records = |separator| (separator, first_records(head, separator));
    let mut candidates: Vec<_> = separators.into_iter().map(records).collect();
    // Those that split every line come first, a comma after them: others may be in names or numbers.
    let splits_all = |records: &[Record]| records.iter().all(|it| it.cells.len() > 1);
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
fn infer_columns_from_content(
    first: &Record,
    rows: &[&Record],
) -> Result<Option<Columns>, RowError> {
    let used = (0..first.cells.len()).filter(|at| {
        rows.iter().any(|row| row.cells.get(*at).is_some_and(|it| !it.text.is_empty()))
    });
    let is_number =
        |at: &usize| 2 * rows.iter().filter(|row| row.has_number(*at)).count() > rows.len();
    let (numbers, texts): (Vec<usize>, Vec<usize>) = used.partition(is_number);
    match (&*texts, &*numbers) {
        (&[player], &[score]) => Ok(Some(Columns::by_position(player, score))),
        (_, []) => Ok(None),
        _ => fatal_error(first.line, list_names(&first.texts())),
    }
}

/// Refuses columns that were found by what is in them, if the user has chosen others.
fn check_selected_columns(
    first: &Record,
    columns: &Columns,
    hints: &Hints,
) -> Result<(), RowError> {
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
            let why = format!("there is no column {wanted:?}, so {}", list_names(&first.texts()));
            return fatal_error(first.line, why);
        }
    }
    Ok(())
}

impl Record {
    fn texts(&self) -> Vec<String> {
        self.cells.iter().map(|cell| cell.text.clone()).collect()
    }

    /// Whether there is nothing in it but lines, as of a Markdown table.
    fn is_blank(&self) -> bool {
        let is_line = |cell: &Cell| cell.text.chars().all(|c| "-:=`".contains(c));
        self.cells.iter().all(is_line)
    }

    /// Whether there is something in the columns of the player and the score.
    fn has_text(&self, columns: &Columns) -> bool {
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
        let mut names = self.texts();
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
        self.cells.get(at).is_some_and(|cell| number::is_number(&cell.text))
    }
}

/// The first records that are not blank.
fn first_records(head: &[u8], separator: u8) -> Vec<Record> {
    let Ok(mut text) = TextReader::open(head, Some("utf-8")) else { return Vec::new() };
    // The last record may be cut off, and what cannot be read is told later.
    let records = std::iter::from_fn(|| next_record(&mut text, separator).ok()?);
    records.filter(|record| !record.is_blank()).take(LOOK_AT).collect()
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
