//! Which format a file has, and the cells of its rows, before they are interpreted.
//!
//! The format of a text is detected from its *head*, the first `ITEM_BYTES_MAX` bytes or so. If the
//! head can be read in several ways, the result is a *question*: an error whose message names the
//! options that would decide. A *notice* tells the user something without stopping the import.
//! A *list of refused rows* is a table with fixed columns, which an earlier import has written.

use std::io::{Read, Seek, SeekFrom};
use std::sync::Arc;

use super::columns::Columns;
use super::csv::Split;
use super::diagnosis::{first_line, no_columns, why_no_layout};
use super::display_name::NameColumn;
use super::header::{Header, heading, join_header_rows};
use super::json::{self, Json};
use super::lines::Lines;
use super::options::{Inclusion, Options};
use super::redis::RedisLayout;
use super::table::Table;
use super::text::{ITEM_BYTES_MAX, TextReader};
use super::workbook::Sheet;
use super::{Cells, Format, RowError, Separator, csv, fatal_error, quoted, with_notices};

/// The source of the scores.
#[derive(Debug)]
#[non_exhaustive]
pub enum Input<R> {
    Text(R),
    Sheet(Arc<Sheet>),
}

#[allow(clippy::large_enum_variant, reason = "there is one for each file")]
pub(crate) enum Rows<R> {
    Text(TextReader<R>, Layout),
    Sheet { sheet: Arc<Sheet>, next_cell: usize, table: Table },
}

/// The format of a text, with the state of its reader.
#[allow(clippy::large_enum_variant, reason = "there is one for each file")]
pub(crate) enum Layout {
    /// CSV or the like, with the byte that separates its cells.
    Table(u8, Table),
    Json(Json),
    Redis(RedisLayout),
    /// Plain lines such as `ada: 41`.
    Lines(Lines),
}

impl<R: Read + Seek> Rows<R> {
    pub(crate) fn open(input: Input<R>, options: &Options) -> Result<Self, RowError> {
        let mut from = match input {
            Input::Text(from) => from,
            Input::Sheet(sheet) => {
                let table = detect_in_sheet(&sheet, options)?;
                return Ok(Self::Sheet { sheet, next_cell: 0, table });
            }
        };

        let (start, encoding) = (from.stream_position()?, options.encoding.as_deref());
        let mut text = TextReader::open(&mut from, encoding)?;
        let first_line = first_line(text.buffered());
        let layout = match json::detect(text.buffered(), options) {
            true => Json::open(&mut text, options).map(Layout::Json),
            false => detect_in_text(text.buffered(), options),
        };
        let layout = layout.map_err(|question| with_notices(question, first_line.as_slice()))?;

        // Detection may have consumed some of the text, so the rows are read from the start again.
        from.seek(SeekFrom::Start(start))?;
        Ok(Self::Text(TextReader::open(from, encoding)?, layout))
    }
}

impl<R> Rows<R> {
    pub(crate) fn next_row(&mut self, options: &Options) -> Result<Option<Cells>, RowError>
    where
        R: Read,
    {
        match self {
            Self::Sheet { sheet, next_cell, table } => {
                let mut records = sheet.records_from(next_cell);
                table.next_row(|| Ok(records.next()), options)
            }
            Self::Text(text, Layout::Table(separator, table)) => {
                table.next_row(|| csv::next_record(text, *separator), options)
            }
            Self::Text(text, Layout::Json(json)) => json.next_row(text, options),
            Self::Text(text, Layout::Redis(redis)) => redis.next_row(text),
            Self::Text(text, Layout::Lines(lines)) => lines.next_row(text, options),
        }
    }

    /// Lets the rows have display names. The columns of players and scores must be settled.
    pub(crate) fn choose_name_column(
        &mut self,
        wanted: &str,
        options: &Options,
    ) -> Result<(), RowError> {
        let column = NameColumn::new(wanted);
        match self {
            Self::Sheet { table, .. } | Self::Text(_, Layout::Table(_, table)) => {
                table.name_column = Some(column.find_in_header(&table.header, options)?);
            }
            Self::Text(_, Layout::Json(json)) => json.name_column = Some(column),
            Self::Text(_, Layout::Redis(_) | Layout::Lines(_)) => {
                let why =
                    "the file has only players and scores: --name-column needs a table or JSON";
                return fatal_error(1, why);
            }
        }
        Ok(())
    }

    pub(crate) const fn header(&self) -> Option<&Header> {
        match self {
            Self::Sheet { table, .. } | Self::Text(_, Layout::Table(_, table)) => {
                Some(&table.header)
            }
            Self::Text(..) => None,
        }
    }

    pub(crate) fn columns(&self) -> Option<&Columns> {
        match self {
            Self::Text(_, Layout::Json(json)) => json.columns.as_ref(),
            _ => self.header().map(|header| &header.columns),
        }
    }

    /// Whether `--player-column` may have anything to choose from. A list of refused rows has fixed
    /// columns. In a table of two columns, the only choice is which of them is which.
    pub(crate) fn has_choice_of_columns(&self) -> bool {
        let Some(header) = self.header() else { return true };
        let has_further_columns = header.width > 2;
        header.refused_list.is_none() && (has_further_columns || header.has_open_choice())
    }

    /// A notice that the first row counts as a player, since no cell can tell a heading such as
    /// `Drivers,2024` from a player and a score. `None` if the format, the headings or an option
    /// show that the row is no heading.
    pub(crate) fn first_row_notice(
        &self,
        line: u64,
        player: &str,
        options: &Options,
    ) -> Option<String> {
        let remedy = match self {
            Self::Sheet { table, .. } | Self::Text(_, Layout::Table(_, table)) => {
                if !table.may_have_more_header(options) {
                    return None;
                }
                format!("if it is a heading, add --header-lines {line}")
            }
            Self::Text(_, Layout::Json(json)) if json.has_keys() => return None,
            Self::Text(_, Layout::Redis(_)) => return None,
            Self::Text(..) => "if it is a heading, delete it".to_owned(),
        };
        Some(format!("In line {line}, {} counts as a player; {remedy}", quoted(player)))
    }

    /// The separator of a table, if it is only a guess: no option has given it, and the table has
    /// no headings that would confirm it.
    pub(crate) fn unconfirmed_separator(&self, options: &Options) -> Option<Separator> {
        let Self::Text(_, Layout::Table(byte, table)) = self else { return None };
        let is_given = options.separator.is_some() || options.format == Some(Format::Tsv);
        if is_given || !table.header.columns.names.is_empty() {
            return None;
        }
        let of_tables = [Separator::Comma, Separator::Semicolon, Separator::Tab, Separator::Bar];
        of_tables.into_iter().find(|separator| separator.text().as_bytes() == [*byte])
    }

    pub(crate) const fn is_json(&self) -> bool {
        matches!(self, Self::Text(_, Layout::Json(_)))
    }

    pub(crate) const fn is_comma_separated(&self) -> bool {
        matches!(self, Self::Text(_, Layout::Table(b',', _)))
    }

    /// Whether some rows may sum up others. Formats that are meant for programs have no such rows.
    pub(crate) const fn may_have_totals(&self) -> bool {
        !matches!(self, Self::Text(_, Layout::Json(_) | Layout::Redis(_)))
    }

    /// Describes the format and the columns for people.
    pub(crate) fn reading(&self) -> String {
        match self {
            Self::Sheet { sheet, table, .. } => {
                format!("the sheet {}{}", quoted(&sheet.name), table.reading())
            }
            Self::Text(_, Layout::Table(separator, table)) => {
                csv::format_name(*separator) + &table.reading()
            }
            Self::Text(_, Layout::Json(json)) => json.reading(),
            Self::Text(_, Layout::Redis(_)) => "the output of redis-cli".to_owned(),
            Self::Text(_, Layout::Lines(lines)) => lines.reading(),
        }
    }
}

/// Finds the table in a sheet. The first attempt keeps the hidden columns. If that attempt guesses
/// a hidden column, `--hidden` decides whether a second attempt skips them. With `--hidden skip`,
/// a failed first attempt is also followed by a second.
fn detect_in_sheet(sheet: &Sheet, options: &Options) -> Result<Table, RowError> {
    let detect = |hidden| {
        let records = join_header_rows(sheet.first_records(hidden, options), options);
        let header = match Header::by_names(&records, options)? {
            None => Header::by_content(&records, options)?,
            found => found,
        };
        let Some(header) = header else { return fatal_error(1, no_columns(&records, options)) };
        Table::new(header, &records, options)
    };

    let table = match detect(Inclusion::Keep) {
        Ok(table) => table,
        Err(_) if options.hidden == Some(Inclusion::Skip) => return detect(Inclusion::Skip),
        Err(error) => return Err(error),
    };
    let Header { columns, line, .. } = &table.header;
    let hidden_guess = if options.player_column.is_none() && sheet.hides_column(columns.player) {
        columns.player
    } else if options.score_column.is_none() && sheet.hides_column(columns.score) {
        columns.score
    } else {
        return Ok(table);
    };
    match options.hidden {
        Some(Inclusion::Keep) => Ok(table),
        Some(Inclusion::Skip) => detect(Inclusion::Skip),
        None => {
            let why = format!(
                "the column {} is hidden: use --hidden skip to read only what the sheet shows, or \
                 --hidden keep to read all",
                columns.name(hidden_guess)
            );
            fatal_error((*line).max(1), why)
        }
    }
}

/// Finds the format of a text that is not JSON. It tries, in this order: a table with known or
/// chosen headings, the output of Redis, and then a table without such headings or plain lines.
fn detect_in_text(head: &[u8], options: &Options) -> Result<Layout, RowError> {
    if head.trim_ascii().is_empty() {
        return fatal_error(1, "the file is empty");
    }
    check_header_is_in_head(head, options)?;

    let allows = |formats: &[Format]| options.format.is_none_or(|it| formats.contains(&it));
    let redis = if allows(&[Format::Redis]) && options.separator.is_none() {
        let is_given = options.format == Some(Format::Redis);
        RedisLayout::detect(head, is_given)
    } else {
        None
    };
    // Text that was recognised as Redis in a terminal, such as `1) "ada"`, is not tried as a table.
    let may_be_table = allows(&[Format::Csv, Format::Tsv]) && redis != Some(RedisLayout::Terminal);
    let mut splits =
        if may_be_table { csv::separator_candidates(head, options) } else { Vec::new() };
    for split in &mut splits {
        split.records = join_header_rows(std::mem::take(&mut split.records), options);
    }

    if let Some((split, header)) = header_by_names(&splits, options) {
        return table_layout(split, header?, options);
    }
    if let Some(redis) = redis {
        if options.format.is_none() && redis.has_only_numbers(head) {
            let why = "there are scores without names; if the lines are numeric ids and scores \
                       by turns, as from `withscores`, use --format redis";
            return fatal_error(1, why);
        }
        return Ok(Layout::Redis(redis));
    }

    detect_by_content(head, &splits, options)
}

/// Decides between a table without known headings and plain lines such as `ada: 41`. `splits` has
/// the first records, once for each separator that a table may have.
fn detect_by_content(head: &[u8], splits: &[Split], options: &Options) -> Result<Layout, RowError> {
    let table = splits.iter().find_map(|split| {
        let header = Header::by_content(&split.records, options).transpose()?;
        Some((split, header))
    });
    let has_header_lines = options.header_lines.is_some_and(|lines| lines > 0);
    match (table, &*Lines::candidates(head, options)) {
        // A table wins if no plain lines fit, if its separator is no comma, or if it has a row of
        // headings. Otherwise the comma may be part of a score, as in `ada: 1,200`.
        (Some((split, header)), lines)
            if lines.is_empty() || split.separator != b',' || heading(&split.records).is_some() =>
        {
            table_layout(split, header?, options)
        }
        // No table fits, and plain lines fit in exactly one way.
        (None, [_]) if has_header_lines => fatal_error(
            1,
            "only a table has header lines: delete these lines, and omit that option",
        ),
        (None, [lines]) => Ok(Layout::Lines(*lines)),
        // Nothing fits.
        (None, []) if is_read_without_format(head, options) => fatal_error(
            1,
            "the file has another format or separator than the given one: omit that option",
        ),
        (None, []) => fatal_error(1, why_no_layout(head, splits, options)),
        // Plain lines fit with several separators, or a table with commas fits as well.
        (table, lines) => {
            let mut answers: Vec<_> = lines.iter().rev().map(|it| it.option(head)).collect();
            if table.is_some() {
                answers.push("--separator comma".into());
            }
            let why = format!(
                "the lines can be split in more than one way: name what is between player and \
                 score, as in {}",
                answers.join(" or ")
            );
            fatal_error(1, why)
        }
    }
}

/// Looks for known or chosen headings with each separator. Prefers the first separator whose
/// headings settle both columns to the first one whose headings raise a question.
fn header_by_names<'a>(
    splits: &'a [Split],
    options: &Options,
) -> Option<(&'a Split, Result<Header, RowError>)> {
    let mut first_unsettled = None;
    for split in splits {
        match Header::by_names(&split.records, options).transpose() {
            Some(Ok(header)) if !header.has_open_choice() => return Some((split, Ok(header))),
            Some(unsettled) if first_unsettled.is_none() => {
                first_unsettled = Some((split, unsettled));
            }
            _ => {}
        }
    }
    first_unsettled
}

fn table_layout(split: &Split, header: Header, options: &Options) -> Result<Layout, RowError> {
    Ok(Layout::Table(split.separator, Table::new(header, &split.records, options)?))
}

/// Fails if `--header-lines` reaches beyond the head. Headings are looked for only in the head, so
/// those of an earlier table would be found.
fn check_header_is_in_head(head: &[u8], options: &Options) -> Result<(), RowError> {
    let Some(header_lines) = options.header_lines else { return Ok(()) };
    let line_ends = |end: u8| head.split(|byte| *byte == end).count() as u64 - 1;
    let whole_lines = line_ends(b'\n').max(line_ends(b'\r'));
    // A head below the limit is the whole file.
    if head.len() < ITEM_BYTES_MAX || header_lines <= whole_lines {
        return Ok(());
    }
    let why = format!(
        "the header must end within the first {} KiB: delete the lines above the table's headings",
        ITEM_BYTES_MAX >> 10
    );
    fatal_error(header_lines, why)
}

/// Whether the file could be read if the user had given no format and no separator.
fn is_read_without_format(head: &[u8], options: &Options) -> bool {
    let without = Options { format: None, separator: None, ..options.clone() };
    (options.format.is_some() || options.separator.is_some())
        && (json::detect(head, &without) || detect_in_text(head, &without).is_ok())
}
