//! A row of a table before its columns are chosen, with all that the file knows about its cells.

use super::number::is_number;

/// How many records are looked at to find the header and the separator.
const LOOK_AT: usize = 50;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub line: u64,
    pub cells: Vec<Cell>,
    pub is_hidden: bool,
    /// It stands for a header of several rows.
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
    /// The text has a decimal point, if any. As a name it may differ: `0007`.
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

/// The first records of a table that are not blank. If `header_lines` include earlier tables, their
/// records are left out, so that their headings are not taken for this table's.
pub(crate) fn first_of_table(
    records: impl Iterator<Item = Record>,
    header_lines: Option<u64>,
) -> Vec<Record> {
    let mut first: Vec<Record> = Vec::new();
    // What has come since the table in `first` began.
    let mut has_gap = false;
    let mut has_rows = false;

    for record in records {
        let is_in_header = header_lines.is_some_and(|lines| record.line <= lines);
        if record.is_blank() {
            has_gap = true;
            continue;
        }

        // A table begins with several cells: after a blank line, or with words below rows of numbers.
        let begins_table = record.filled() > 1 && (has_gap || has_rows && !record.has_numbers());
        // A table without headings begins below the header. Only rows show that the lines above the
        // gap were another table, because headings too may have a blank line below them.
        let follows_table = !is_in_header && has_rows && has_gap;
        if is_in_header && begins_table || follows_table {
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

/// Whether a text is what CSV keeps of an error, such as `#N/A`, `#REF!` or `#BEZUG!`.
pub(crate) fn is_error_text(text: &str) -> bool {
    text.strip_prefix('#').is_some_and(|it| !it.starts_with(char::is_numeric))
        && !text.contains(char::is_lowercase)
        && (text.ends_with(['!', '?']) || text.chars().nth(2) == Some('/') || text == "#NV")
}

impl Cell {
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

    pub(crate) fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.text.is_empty()).count()
    }

    /// Whether there is nothing in it but lines, as of a Markdown table.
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
