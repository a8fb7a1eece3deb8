//! Records with a separator between their cells, as spreadsheets save them.

use std::io::Read;

use super::options::Options;
use super::record::{Cell, CellKind, Record, first_of_table};
use super::text::{ITEM_BYTES_MAX, TextReader, decode_utf8};
use super::{Format, RowError, fatal_error};

/// The most columns of a record, as in a spreadsheet. The limit on its bytes is not enough, because
/// a cell takes far more memory than the separator that makes it.
const COLUMNS_MAX: usize = 1 << 14;

pub(crate) fn format_name(separator: u8) -> String {
    match separator {
        b',' => "CSV".to_owned(),
        b'\t' => "TSV".to_owned(),
        other => format!("CSV with {:?}", char::from(other)),
    }
}

/// The beginning of a file, cut into cells at one of the separators that it may have.
pub(crate) struct Split {
    pub separator: u8,
    pub records: Vec<Record>,
}

impl Split {
    pub(crate) fn splits_most_lines(&self) -> bool {
        2 * self.records.iter().filter(|it| it.cells.len() > 1).count() > self.records.len()
    }
}

/// Splits `head`, the beginning of a file, at each separator that the file may have. The likeliest
/// separator comes first.
pub(crate) fn separator_candidates(head: &[u8], options: &Options) -> Vec<Split> {
    let separators = if let Some(given) = options.separator {
        given.text().bytes().filter(|byte| b",;\t|".contains(byte)).collect()
    } else if let Some(declared) = declared_separator(head) {
        vec![declared]
    } else if options.format == Some(Format::Tsv) {
        vec![b'\t']
    } else {
        vec![b',', b';', b'\t', b'|']
    };
    let split = |separator| Split { separator, records: first_records(head, separator, options) };
    let mut candidates: Vec<_> = separators.into_iter().map(split).collect();
    // A comma is weak evidence even if it splits most lines, because names and numbers contain it.
    let comes_later = |split: &Split| split.separator == b',' || !split.splits_most_lines();
    candidates.sort_by_key(comes_later);
    candidates
}

/// The separator in a first line `sep=;`, which Excel writes and reads.
fn declared_separator(head: &[u8]) -> Option<u8> {
    let (begin, rest) = head.split_at_checked(4)?;
    let separator = *rest.first()?;
    let is_declared = begin.eq_ignore_ascii_case(b"sep=") && b",;\t|: ".contains(&separator);
    if is_declared { Some(separator) } else { None }
}

/// The first records that are not blank.
fn first_records(head: &[u8], separator: u8, options: &Options) -> Vec<Record> {
    let Ok(mut text) = TextReader::open(head, Some("utf-8")) else { return Vec::new() };
    // An error only ends the sample. The head may cut off its last record, and a real fault is
    // reported when the rows are read.
    let records = std::iter::from_fn(|| next_record(&mut text, separator).ok()?);
    first_of_table(records, options.header_lines)
}

/// Reads the cells of a record, which may have line breaks in quotes.
pub(crate) fn next_record<R: Read>(
    text: &mut TextReader<R>,
    separator: u8,
) -> Result<Option<Record>, RowError> {
    if text.line_number() == 1 && declared_separator(text.buffered()).is_some() {
        text.next_line()?;
    }
    let line = text.line_number();
    if text.peek()?.is_none() {
        return Ok(None);
    }

    // The fast path, for a line without quotes. It takes one cell more than is allowed, so that
    // `to_record` can refuse a line with too many.
    if let Some(whole) = text.take_line_without(b'"') {
        let cell = |text: &str| Cell { text: trim_bare(text).to_owned(), ..Cell::default() };
        let cells = whole.split(char::from(separator)).map(cell).take(COLUMNS_MAX + 1).collect();
        return to_record(line, cells);
    }
    record_byte_by_byte(text, separator, line)
}

/// Reads the record that begins in `line`. Unlike the fast path above, this understands quotes.
fn record_byte_by_byte<R: Read>(
    text: &mut TextReader<R>,
    separator: u8,
    line: u64,
) -> Result<Option<Record>, RowError> {
    let mut cells = Vec::new();
    let mut bytes_left = ITEM_BYTES_MAX;
    // The state of the current cell: its text so far, whether it began with a quote, whether that
    // quote is still open, and the length of the text when it was closed.
    let mut bytes = Vec::new();
    let mut is_quoted = false;
    let mut is_in_quotes = false;
    let mut closed_at = 0;
    // Whether the cell has only spaces so far, so that a quote may still open it.
    let mut may_open = true;
    loop {
        let next = text.next_byte()?;
        bytes_left -= 1;
        if bytes_left == 0 || next.is_none() && is_in_quotes {
            let why = if is_in_quotes {
                "a quotation mark in it is not closed"
            } else {
                "it is too long"
            };
            return fatal_error(line, why);
        }
        match next {
            // Within quotes, two quotation marks stand for one, and a single one closes them.
            Some(b'"') if is_in_quotes => match text.peek()? {
                Some(b'"') => bytes.extend(text.next_byte()?),
                _ => {
                    is_in_quotes = false;
                    closed_at = bytes.len();
                }
            },
            Some(byte) if is_in_quotes => bytes.push(byte),
            Some(b'"') if may_open => {
                bytes.clear();
                is_quoted = true;
                is_in_quotes = true;
                may_open = false;
            }
            Some(byte) if byte != separator && byte != b'\n' && byte != b'\r' => {
                may_open &= byte == b' ';
                bytes.push(byte);
            }
            // A separator, the end of the line or the end of the file ends the cell.
            end => {
                // Split before decoding: in a bad file, the closing quote may be in the middle of a
                // character, where a string could not be cut.
                let after_quote = if is_quoted { bytes.split_off(closed_at) } else { Vec::new() };
                let cell = decode_utf8(line, std::mem::take(&mut bytes))?;
                let after_quote = decode_utf8(line, after_quote)?;
                // Spaces at the ends of a cell are kept only within its quotes.
                let cell = match is_quoted {
                    true => cell + after_quote.trim_end(),
                    false => trim_bare(&cell).to_owned(),
                };
                let kind = if is_quoted { CellKind::Quoted } else { CellKind::Text };
                cells.push(Cell { text: cell, kind, is_aggregate: false });
                is_quoted = false;
                may_open = true;

                if end == Some(b'\r') && text.peek()? == Some(b'\n') {
                    text.next_byte()?;
                }
                if end != Some(separator) || cells.len() > COLUMNS_MAX {
                    return to_record(line, cells);
                }
            }
        }
    }
}

fn to_record(line: u64, cells: Vec<Cell>) -> Result<Option<Record>, RowError> {
    if cells.len() > COLUMNS_MAX {
        return fatal_error(line, format!("it has more than {COLUMNS_MAX} columns"));
    }
    Ok(Some(Record { line, cells, ..Record::default() }))
}

/// Trims a cell without quotes. Some programs pad their cells with NUL.
fn trim_bare(cell: &str) -> &str {
    cell.trim_matches(|c: char| c.is_whitespace() || c == '\0')
}
