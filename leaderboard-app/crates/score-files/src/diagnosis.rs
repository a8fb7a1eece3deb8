//! The messages that explain why no players and scores are found in a file, and what would help.
//! `head` is the beginning of the file.

use super::columns::choose_columns;
use super::csv::Split;
use super::lines::{Lines, ONLY_TWO_CELLS, SEPARATORS, filled_lines};
use super::options::Options;
use super::quoted;
use super::record::{CellKind, Record};

const NO_COLUMNS: &str = "no columns with players and scores are found";

const OR_ENCODING: &str = ". Or the file is not in UTF-8, and needs --encoding <NAME>";

/// A sentence that shows the user how the file begins. `None` if the file is empty.
pub(crate) fn first_line(head: &[u8]) -> Option<String> {
    let head = String::from_utf8_lossy(head);
    filled_lines(&head).next().map(|line| format!("The file begins with {}", quoted(line)))
}

/// The message for a text that fits no format. `splits` has its first records, once for each
/// separator that a table may have.
pub(crate) fn why_no_layout(head: &[u8], splits: &[Split], options: &Options) -> String {
    let mut first_cells =
        splits.iter().filter_map(|split| split.records.first()).map(|it| &*it.cells);
    let is_all_quoted = first_cells.any(|cells| {
        matches!(cells, [it] if it.kind == CellKind::Quoted && it.text.contains([',', ';', '\t']))
    });
    let table = splits.iter().find(|split| split.splits_most_lines());
    // The records in `splits` end before the first line that is not UTF-8, so the encoding may be
    // the real cause.
    let or_encoding = if options.encoding.is_none() { OR_ENCODING } else { "" };

    if let Some(Split { records, .. }) = table {
        no_columns(records, options) + or_encoding
    } else if is_all_quoted {
        format!("{NO_COLUMNS}, because a whole line in quotes is one cell: remove those quotes")
    } else if let Some(remedy) = Lines::remedy(&String::from_utf8_lossy(head), options) {
        format!("{NO_COLUMNS}: to read plain lines, use {remedy}")
    } else if options.separator.is_some_and(|it| SEPARATORS.contains(&it)) {
        format!("{NO_COLUMNS}: {ONLY_TWO_CELLS}")
    } else {
        format!(
            "{NO_COLUMNS}, because the lines are not a name, a known separator and a bare number: \
             write them as in alice,10 without a unit or a sign after the score{or_encoding}"
        )
    }
}

/// The message for a table or a sheet in whose first records no such columns are found.
pub(crate) fn no_columns(records: &[Record], options: &Options) -> String {
    match records.iter().any(|it| it.filled() > 1 && it.has_numbers()) {
        true => format!("{NO_COLUMNS}: {}", choose_columns(options)),
        false => format!("{NO_COLUMNS}, because no row has a name and a number without a unit"),
    }
}
