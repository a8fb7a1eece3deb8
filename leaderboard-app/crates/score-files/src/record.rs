//! A row of a table before its columns are chosen, with all that the file knows about its cells.

use super::number::is_number;

/// How many records are looked at to find the header and the separator.
const LOOK_AT: usize = 50;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub line: u64,
    pub cells: Vec<Cell>,
    pub is_hidden: bool,
    /// The record was made by joining the rows of a header that has several.
    pub is_joined: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cell {
    pub text: String,
    pub kind: CellKind,
    /// A formula over its own column, or a cell in the totals row of a table.
    pub is_aggregate: bool,
}

/// The type of a cell. CSV has only the first two.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum CellKind {
    #[default]
    Text,
    Quoted,
    /// The cell's text has a point as its decimal mark. `as_name` is the number as the sheet shows
    /// it, if that differs: the id 7 may be shown as `0007`.
    Number {
        as_name: Option<Box<str>>,
    },
    /// The text is `h:mm:ss`, perhaps with a fraction.
    Time,
    /// A time whose format shows no seconds.
    HoursAndMinutes,
    /// A date, a truth value or an error: neither a name nor a score.
    Other,
    /// A formula without a result.
    Uncalculated,
    /// An empty cell that is merged with this cell above it.
    Merged(Box<Cell>),
}

/// The first records of the table that is to be read, without the blank ones.
///
/// `header_lines` is the user's number of lines above the first row. Those lines may hold whole
/// earlier tables, whose records are left out, so that their headings are not taken for this
/// table's. Without `header_lines`, the result is simply the beginning of the file.
pub(crate) fn first_of_table(
    records: impl Iterator<Item = Record>,
    header_lines: Option<u64>,
) -> Vec<Record> {
    let mut first: Vec<Record> = Vec::new();
    // Whether a blank line has come since the table in `first` began.
    let mut has_gap = false;
    // Whether that table has rows of scores within the header lines, as an earlier table would.
    let mut has_rows = false;

    for record in records {
        let is_in_header = header_lines.is_some_and(|lines| record.line <= lines);
        if record.is_blank() {
            has_gap = true;
            continue;
        }

        // A new table begins with a record of several cells. It follows a blank line, or it has
        // only words and follows rows with numbers.
        let begins_table = record.filled() > 1 && (has_gap || has_rows && !record.has_numbers());
        // A wanted table without headings begins below the header lines, after an earlier table's
        // rows and a blank line. A blank line alone is no proof: one may follow headings too.
        let follows_table = !is_in_header && has_rows && has_gap;
        if (is_in_header && begins_table) || follows_table {
            first.clear();
            has_gap = false;
            has_rows = false;
        }
        if !is_in_header {
            // A gap further down is within this table.
            has_rows = false;
        } else if record.has_numbers() && first.iter().any(|above| above.filled() > 1) {
            has_rows = true;
        }

        if first.len() < LOOK_AT {
            first.push(record);
        }
        if first.len() == LOOK_AT && !is_in_header {
            break;
        }
    }
    first
}

/// Whether a name is what a spreadsheet leaves of a long id, such as `7.65E+16`.
pub(crate) fn is_rounded_id(name: &str) -> bool {
    name.contains('+') && name.contains("E+") && is_number(name)
}

/// Whether a text is a spreadsheet's error as it is saved in CSV, such as `#N/A`, `#REF!`, or the
/// German `#BEZUG!` and `#NV`.
pub(crate) fn is_error_text(text: &str) -> bool {
    let Some(code) = text.strip_prefix('#') else { return false };
    if code.starts_with(char::is_numeric) || code.contains(char::is_lowercase) {
        return false;
    }
    let is_like_n_a = code.chars().nth(1) == Some('/');
    code.ends_with(['!', '?']) || is_like_n_a || code == "NV"
}

impl Cell {
    /// The text of the cell when it is read as a player's name.
    pub(crate) fn as_name(&self) -> &str {
        match &self.kind {
            CellKind::Number { as_name: Some(name) } => name,
            CellKind::Merged(above) => above.as_name(),
            _ => &self.text,
        }
    }
}

impl Record {
    pub(crate) fn text(&self, at: usize) -> &str {
        self.cells.get(at).map_or("", |cell| &cell.text)
    }

    pub(crate) fn texts(&self) -> Vec<String> {
        self.cells.iter().map(|cell| cell.text.clone()).collect()
    }

    /// The number of cells that are not empty.
    pub(crate) fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.text.is_empty()).count()
    }

    /// Whether the record is empty or only draws a line, as `---|:--` does in a Markdown table.
    pub(crate) fn is_blank(&self) -> bool {
        self.cells.iter().all(|cell| cell.text.chars().all(|c| "-:=`".contains(c)))
    }

    pub(crate) fn has_number(&self, at: usize) -> bool {
        is_number(self.text(at))
    }

    pub(crate) fn has_word(&self, at: usize) -> bool {
        self.text(at).contains(char::is_alphabetic) && !self.has_number(at)
    }

    pub(crate) fn has_numbers(&self) -> bool {
        (0..self.cells.len()).any(|at| self.has_number(at))
    }
}
