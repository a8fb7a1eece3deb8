//! The rows of a table whose header is known, from CSV or from a sheet.
//!
//! A bad row is *refused*: the import goes on, and writes the row to a list of refused rows that
//! the user can correct and import again. `fatal_error` stops the whole import instead.

use std::collections::BTreeSet;

use super::columns::split_joined;
use super::display_name::DisplayName;
use super::formula::unescape;
use super::header::Header;
use super::headings::{
    is_attribute, is_known_column, is_part_of_name, may_name_players, normalize_name,
};
use super::number::DecimalMark;
use super::options::{Inclusion, Options};
use super::record::{Cell, CellKind, Record, is_error_text, is_rounded_id};
use super::totals::{TOTAL, is_total_label};
use super::{BadRow, Cells, RowError, fatal_error, quoted};

/// The index of the column `reason` in a list of refused rows.
const REASON_COLUMN: usize = 1;

#[derive(Debug)]
pub(crate) struct Table {
    pub header: Header,
    /// The column with display names.
    pub name_column: Option<usize>,
    /// How many cells a row may have. It exceeds the header's width if all of the first rows do, as
    /// when each ends in a separator.
    padded_width: usize,
    /// Whether spaces around names are dropped. They stay in the files that we write, because a
    /// board may still hold such a name, although nodes refuse it for a new player.
    trims_names: bool,
    /// The header's last line, if it has a number above the scores, as `Drivers,2024` has. A long
    /// list may repeat its header, and that line would pass for a row.
    numbered_header: Option<Vec<String>>,
}

impl Table {
    /// `records` are the first records of the table, in which `header` was found.
    pub(crate) fn new(
        mut header: Header,
        records: &[Record],
        options: &Options,
    ) -> Result<Self, RowError> {
        match options.header_lines {
            Some(lines) if header.refused_list.is_none() => {
                header.line = lines;
                // No heading proves that the skipped lines have no scores.
                header.is_guess = lines > 0;
            }
            // Fails if the header's end is a guess, and one of the first rows looks like headings.
            _ => header.check_end(records)?,
        }
        if options.player_column.is_none() {
            // The columns beside the player's may have the rest of the name.
            header.columns.add_adjacent_neighbours();
        }
        // `is_legacy` asks for the rows as release 0.1.1 read them.
        if options.score_column.is_none() && !options.is_legacy {
            header.find_rival_scores(records, options.expects_times);
        }

        let widths = records.iter().filter(|it| it.line > header.line).map(|it| it.cells.len());
        let narrowest_row = widths.filter(|width| *width > 1).min().unwrap_or_default();
        let padded_width = narrowest_row.max(header.width);
        let is_ours = header.columns.are_of_export() || header.refused_list.is_some();
        let numbered_header = match records.iter().find(|it| it.line == header.line) {
            Some(last) if last.has_number(header.columns.score) && !options.is_legacy => {
                Some(last.texts())
            }
            _ => None,
        };
        let trims_names = !is_ours && !options.is_legacy;
        Ok(Self { header, name_column: None, padded_width, trims_names, numbered_header })
    }

    /// Whether the first row may really have the headings, because the header that was found may
    /// be only a title. It is no title if it has a known or chosen heading above the players, or
    /// any two known headings.
    pub(crate) fn may_have_more_header(&self, options: &Options) -> bool {
        let Header { columns, .. } = &self.header;
        let chosen = options.player_column.iter().flat_map(|it| split_joined(it));
        let chosen: Vec<_> = chosen.map(normalize_name).collect();
        let is_heading = |it: &String| {
            may_name_players(it) || is_part_of_name(it) || chosen.contains(&normalize_name(it))
        };
        // `--header-lines` alone is no proof, because the user may have counted only a title. It
        // settles the matter if it says that there is no header, or ends at a `numbered_header`.
        let is_answered =
            options.header_lines.is_some_and(|it| it == 0 || self.numbered_header.is_some());
        let known = columns.names.iter().filter(|it| is_known_column(it) || is_attribute(it));
        !is_answered
            && BTreeSet::from_iter(known).len() < 2
            && !columns.names.get(columns.player).is_some_and(is_heading)
    }

    /// The end of the sentence that tells people how the file is read.
    pub(crate) fn reading(&self) -> String {
        let Header { is_guess, line, columns, .. } = &self.header;
        if *is_guess {
            format!(", the rows after line {line}{}", columns.reading())
        } else {
            columns.reading()
        }
    }

    pub(crate) fn next_row(
        &self,
        mut next_record: impl FnMut() -> Result<Option<Record>, RowError>,
        options: &Options,
    ) -> Result<Option<Cells>, RowError> {
        let Header { columns, line: header_end, .. } = &self.header;
        let mut is_after_gap = false;
        while let Some(record) = next_record()? {
            if record.line <= *header_end || record.is_blank() {
                is_after_gap = record.line > *header_end;
                continue;
            }

            // In a sheet, a name may be merged over several rows. The lower rows have a `Merged`
            // cell, and are skipped unless they have a score.
            let name = record.cells.get(columns.player).map(|cell| &cell.kind);
            let is_second_line =
                matches!(name, Some(CellKind::Merged(_))) && record.text(columns.score).is_empty();
            if is_second_line || record.is_hidden && options.hidden == Some(Inclusion::Skip) {
                continue;
            }
            if record.is_hidden && options.hidden.is_none() && record.has_number(columns.score) {
                let why = "the row is hidden or filtered out: use --hidden skip to read only what \
                           the sheet shows, or --hidden keep to read all";
                return fatal_error(record.line, why);
            }
            return self.choose_cells(record, is_after_gap, options).map(Some);
        }
        Ok(None)
    }

    fn repeats_numbered_header(&self, record: &Record) -> bool {
        let Some(headings) = &self.numbered_header else { return false };
        record.cells.iter().map(|cell| &cell.text).eq(headings)
    }

    /// Whether a row has more cells than the table has columns, as when a separator within a name
    /// has shifted the later cells to the right.
    fn has_surplus_cells(&self, cells: &[Cell]) -> bool {
        let width = self.header.width;
        // With more than two columns, the shifted last cell may be empty, so empty cells count too.
        let is_shifted = width > 2 && cells.len() > self.padded_width;
        is_shifted || cells.iter().skip(width).any(|cell| !cell.text.is_empty())
    }

    /// Takes the player, the score and the metadata from a record. `is_after_gap` says that a blank
    /// line is above it.
    fn choose_cells(
        &self,
        record: Record,
        is_after_gap: bool,
        options: &Options,
    ) -> Result<Cells, RowError> {
        let Header { columns, refused_list, .. } = &self.header;
        let (line, cells, empty) = (record.line, &record.cells, Cell::default());
        if columns.is_other_header(&record, is_after_gap) {
            return fatal_error(line, "another table begins here: give each a file of its own");
        }

        let score = record.cells.get(columns.score).unwrap_or(&empty);
        let name_cell = |at: usize| match record.cells.get(at) {
            Some(Cell { kind: CellKind::Merged(above), .. }) => &**above,
            cell => cell.unwrap_or(&empty),
        };
        // `unescape` undoes what protects a text from a spreadsheet, such as a leading apostrophe.
        let row = BadRow {
            line,
            player: columns.join_player(self.trims_names, |at| unescape(name_cell(at).as_name())),
            score: unescape(&score.text),
            metadata: columns
                .metadata
                .map(|at| unescape(record.text(at)))
                .filter(|it| !it.is_empty()),
            display_name: self.name_column.and_then(|at| DisplayName::from_cell(name_cell(at))),
            why: String::new(),
        };

        if self.repeats_numbered_header(&record) {
            // The question mark makes the score no number, so that the row does not count when the
            // list of refused rows is imported, unless it was corrected.
            let score = format!("{} ?", row.score);
            return BadRow { score, ..row }.reject("it repeats the header");
        }
        if self.has_surplus_cells(cells) {
            // Any of these cells may be the score. Joined, they are no number, so the row must
            // be corrected before it counts.
            let score = record.texts().get(columns.score..).unwrap_or_default().join(" / ");
            let why = "it has more cells than the table has columns: put quotes around a name or \
                       a number that contains the separator, or correct the header";
            return BadRow { score, metadata: None, display_name: None, ..row }.reject(why);
        }

        // A total sums up other rows. A sheet marks it by a formula or a table's totals row, and a
        // list of refused rows by its reason. `--totals keep` overrides both.
        let is_total = options.totals != Some(Inclusion::Keep)
            && (score.is_aggregate
                || refused_list.is_some() && record.text(REASON_COLUMN) == TOTAL);
        // The cells of the name, without those in quotes: `"#N/A"` is taken literally.
        let names =
            || columns.player_parts().map(name_cell).filter(|it| it.kind != CellKind::Quoted);
        if !is_total && score.kind == CellKind::Uncalculated {
            let why = "it has a formula that was never calculated: open the workbook in a \
                       spreadsheet, recalculate all cells (Ctrl+Shift+F9 in LibreOffice), and save \
                       it. If the result is really 0, save the sheet as CSV";
            return fatal_error(line, why);
        }
        if let Some(id) = names().map(Cell::as_name).find(|name| is_rounded_id(name)) {
            let why = format!("{id} is a long id that a spreadsheet has rounded");
            return BadRow { player: String::new(), ..row }.reject(&why);
        }
        // A cell of the name in which a spreadsheet has put an error, a date or the like.
        let no_name = names().find(|cell| match cell.kind {
            CellKind::Text => is_error_text(&cell.text) && !columns.are_of_export(),
            CellKind::Number { .. } => false,
            _ => true,
        });

        // A sheet's numbers and times always have a point. Only a text may have a decimal comma.
        let is_text = matches!(score.kind, CellKind::Text | CellKind::Quoted);
        Ok(Cells {
            mark: if is_text { options.decimal_mark } else { Some(DecimalMark::Point) },
            kind: score.kind.clone(),
            no_name: no_name.map(|cell| match cell.kind {
                CellKind::Uncalculated => "a formula that was never calculated".to_owned(),
                _ => quoted(&cell.text),
            }),
            is_total,
            has_total_label: names().next().is_some() && is_total_label(&row.player),
            has_more_fields: false,
            filled: filled_bits(cells, is_after_gap),
            row,
            record,
        })
    }
}

/// Bit 0 is set if no blank line is above the row, and bit n if its nth cell is filled.
fn filled_bits(cells: &[Cell], is_after_gap: bool) -> u64 {
    let filled = cells.iter().zip(1..u64::BITS).filter(|(cell, _)| !cell.text.is_empty());
    filled.fold(u64::from(!is_after_gap), |bits, (_, at)| bits | 1 << at)
}
