//! Reads one sheet of an Excel workbook into memory, and hands out its rows as *records* of typed
//! cells. The crate `calamine` gives the values. `Structure` reads the rest from the XML: number
//! formats, formulas, and hidden and merged cells.
//!
//! A small workbook can unpack to a huge sheet, so each step checks a limit on its size.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek};

use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Xlsx};

use super::number::DecimalMark;
use super::options::{Inclusion, Options};
use super::record::{Cell, CellKind, Record, first_of_table};
use crate::offer;

mod cell;
mod fingerprint;
mod package;
mod structure;
#[cfg(test)]
mod tests;
use fingerprint::Fingerprint;
use package::{Package, PackageFault, too_large};
use structure::{COLUMNS_MAX, CellPosition, ROWS_MAX, Structure};

/// Maximum bytes of the unpacked parts of a workbook, and also of the text of its sheet. The typed
/// cells in memory may take three times as much.
const UNPACKED_BYTES_MAX: usize = 256 << 20;
/// How many sheets are searched for cells, and are offered to the user.
const SHEETS_MAX: usize = 64;

/// A sheet of an `.xlsx` workbook, in memory.
#[derive(Debug)]
#[non_exhaustive]
pub struct Sheet {
    pub(crate) name: String,
    /// The cells, by row and then by column. The empty ones are left out: they may be billions.
    cells: Vec<(CellPosition, Cell)>,
    /// The cells that are merged with those below them: column → first row → (last row, cell).
    merged: BTreeMap<u32, BTreeMap<u32, (u32, Cell)>>,
    structure: Structure,
    fingerprint: Fingerprint,
}

/// Finds the formulas that were never calculated.
///
/// A library that cannot calculate stores 0 as the result of each formula. It also sets the flag
/// `needs_calculation`, but LibreOffice saves these zeros again without that flag. So a result of 0
/// is believed only in a column that shows other signs of real values.
#[derive(Default)]
struct FormulaResults {
    /// The columns with such signs.
    calculated_columns: BTreeSet<u32>,
    /// The formulas with a result of 0, as indexes into `Sheet::cells`.
    zeros: Vec<usize>,
}

impl FormulaResults {
    /// Notes a cell, and marks it at once if it is a formula without any result. `index` is the
    /// place that the cell is about to get in `Sheet::cells`.
    fn observe(
        &mut self,
        structure: &Structure,
        at: CellPosition,
        value: &DataRef<'_>,
        cell: &mut Cell,
        index: usize,
    ) {
        let (_, column) = at;
        if !structure.has_formula(at) {
            // Beside numbers that were typed in, a result of 0 is plausible.
            let is_number = matches!(value, DataRef::Float(_) | DataRef::DateTime(_));
            if is_number && !structure.needs_calculation {
                self.calculated_columns.insert(column);
            }
            return;
        }
        match value {
            // A formula without a result. It gets the text of a number, so that the search for the
            // header does not take its row for headings.
            DataRef::Empty => {
                cell.text = "0".to_owned();
                cell.kind = CellKind::Uncalculated;
            }
            DataRef::Float(0.0) => self.zeros.push(index),
            DataRef::DateTime(time) if time.as_f64() == 0.0 => self.zeros.push(index),
            // Any other result shows that its column was calculated, unless it is a total.
            _ if cell.is_aggregate => {}
            _ => {
                self.calculated_columns.insert(column);
            }
        }
    }

    /// Marks the results of 0 that are not believed.
    fn mark_placeholders(&self, cells: &mut [(CellPosition, Cell)]) {
        for &index in &self.zeros {
            let ((_, column), cell) = &mut cells[index];
            if !self.calculated_columns.contains(column) {
                cell.kind = CellKind::Uncalculated;
            }
        }
    }
}

impl Sheet {
    /// The first bytes of a workbook, which is a zip file.
    pub const MAGIC: [u8; 4] = *b"PK\x03\x04";

    /// Reads the `wanted` sheet, or the only visible one with cells.
    pub fn read(file: impl Read + Seek, wanted: Option<&str>) -> io::Result<Self> {
        Self::read_within(UNPACKED_BYTES_MAX, file, wanted).map_err(io::Error::other)
    }

    /// The values as TSV, by which an import recognises the sheet. The bytes are the same in every
    /// release, and after the workbook has been saved again.
    pub fn fingerprint(&self, mark: DecimalMark) -> Vec<u8> {
        self.fingerprint.text(mark)
    }

    fn read_within(
        limit: usize,
        mut file: impl Read + Seek,
        wanted: Option<&str>,
    ) -> Result<Self, PackageFault> {
        Package::open(&mut file)?.check_unpacked_size(limit)?;
        let (name, width) = choose_sheet(&mut Xlsx::new(&mut file)?, wanted)?;
        let structure = Structure::read(&mut Package::open(&mut file)?, &name)?;

        let mut workbook = Xlsx::new(file)?;
        let mut reader = workbook.worksheet_cells_reader(&name)?;
        let (mut cells, mut fingerprint) = (Vec::new(), Fingerprint::new(width, limit));
        let mut bytes_left = 3 * limit;
        let mut formulas = FormulaResults::default();
        let mut merged = BTreeMap::<_, BTreeMap<_, _>>::new();
        while let Some((found, style)) = reader.next_cell_with_style_id()? {
            let (at @ (row, column), value) = (found.get_position(), found.get_value());
            fingerprint.add(at, value)?;
            let mut cell = cell::typed(value, structure.format(style));
            cell.is_aggregate = structure.is_aggregate(at);
            formulas.observe(&structure, at, value, &mut cell, cells.len());
            if cell.text.is_empty() {
                continue;
            }

            // A merged cell is kept twice, in `cells` and in `merged`.
            let last_row = structure.last_merged_row(at);
            let copies = 1 + usize::from(last_row > row);
            let bytes = copies * (size_of::<(CellPosition, Cell)>() + cell.text.len());
            bytes_left = bytes_left.checked_sub(bytes).ok_or_else(|| too_large(limit))?;
            if last_row > row {
                merged.entry(column).or_default().insert(row, (last_row, cell.clone()));
            }
            cells.push((at, cell));
        }

        formulas.mark_placeholders(&mut cells);
        cells.sort_by_key(|(at, _)| *at);
        cells.dedup_by_key(|(at, _)| *at);
        let sheet = Self { name, cells, merged, structure, fingerprint };
        if sheet.size_as_records() > limit as u64 {
            return Err(too_large(limit));
        }
        Ok(sheet)
    }

    /// An estimate of the size of all records: their cells, plus the bytes of merged cells that
    /// they copy. It can be far above the size of `cells`, because a record has its empty cells
    /// too.
    fn size_as_records(&self) -> u64 {
        // A record has all cells up to its last one.
        let rows = self.cells.chunk_by(|((row, _), _), ((next_row, _), _)| row == next_row);
        let last_columns = rows.filter_map(<[_]>::last).map(|((_, column), _)| *column);
        let last_merged = self.merged.keys().next_back().copied().unwrap_or(0);
        // Each row also copies the merged cells above it.
        let longest = |column: &BTreeMap<u32, (u32, Cell)>| {
            column.values().map(|(_, cell)| cell.text.len()).max()
        };
        let copied = self.merged.values().filter_map(longest).sum::<usize>() as u64;
        last_columns.map(|column| u64::from(last_merged.max(column)) + copied).sum()
    }

    pub(crate) fn hides_column(&self, at: usize) -> bool {
        self.structure.hidden_columns.get(at) == Some(&true)
    }

    /// The first records, in which the header is looked for. All are padded to the sheet's width,
    /// so that a row with a note beside the table does not seem to have more cells than the header.
    pub(crate) fn first_records(
        &self,
        hidden_columns: Inclusion,
        options: &Options,
    ) -> Vec<Record> {
        let width = self.cells.iter().map(|((_, column), _)| *column as usize + 1).max();
        let mut next_cell = 0;
        let mut records = first_of_table(self.records_from(&mut next_cell), options.header_lines);
        for record in &mut records {
            record.cells.resize(width.unwrap_or_default(), Cell::default());
            for (at, cell) in record.cells.iter_mut().enumerate() {
                if hidden_columns == Inclusion::Skip && self.hides_column(at) {
                    *cell = Cell::default();
                }
            }
        }
        records
    }

    /// The records from the index `next` of `cells` on. The iterator advances `next`, so that a
    /// later call goes on where this one stopped. One blank record stands for any run of empty
    /// rows.
    pub(crate) fn records_from(&self, next: &mut usize) -> impl Iterator<Item = Record> {
        let mut expected_row = if *next == 0 {
            0
        } else {
            let ((previous_row, _), _) = self.cells[*next - 1];
            previous_row + 1
        };
        std::iter::from_fn(move || {
            let ((row, _), _) = *self.cells.get(*next)?;
            // Empty rows come first. Rows count from 0 and lines from 1, so the line with the
            // number `row` is the last empty one.
            if expected_row < row {
                expected_row = row;
                return Some(Record { line: row.into(), ..Record::default() });
            }
            expected_row = row + 1;
            let mut cells = Vec::new();
            for ((_, column), cell) in self.cells[*next..].iter().take_while(|(at, _)| at.0 == row)
            {
                cells.resize(*column as usize, Cell::default());
                cells.push(cell.clone());
                *next += 1;
            }
            self.add_merged_cells(row, &mut cells);
            let is_hidden = self.structure.hidden_rows.contains(&row);
            Some(Record { line: u64::from(row) + 1, cells, is_hidden, is_joined: false })
        })
    }

    /// Fills the empty cells of a row that are merged with one above.
    fn add_merged_cells(&self, row: u32, cells: &mut Vec<Cell>) {
        for (column, ranges) in &self.merged {
            let Some((_, (last_row, above))) = ranges.range(..row).next_back() else { continue };
            let at = *column as usize;
            if row <= *last_row && cells.get(at).is_none_or(|cell| cell.text.is_empty()) {
                cells.resize(cells.len().max(at + 1), Cell::default());
                cells[at].kind = CellKind::Merged(Box::new(above.clone()));
            }
        }
    }
}

/// Chooses the `wanted` sheet, or else the only one with values. Hidden sheets count only if no
/// visible one has values. Returns the sheet's name, and its width up to the last column with a
/// value.
fn choose_sheet(
    workbook: &mut Xlsx<impl Read + Seek>,
    wanted: Option<&str>,
) -> Result<(String, u32), PackageFault> {
    let mut sheets = workbook.sheets_metadata().to_vec();
    sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    // The visible sheets come first.
    sheets.sort_by_key(|sheet| sheet.visible != SheetVisible::Visible);

    // The sheets that have values, with their widths.
    let mut filled: Vec<(&calamine::Sheet, u32)> = Vec::new();
    let candidates = sheets.iter().filter(|sheet| wanted.is_none_or(|it| it == sheet.name));
    for (at, sheet) in candidates.enumerate() {
        // Two such sheets already mean that the user must choose. And once a visible sheet has
        // values, the hidden ones do not matter.
        if filled.len() > 1
            || filled.first().is_some_and(|(first, _)| first.visible != sheet.visible)
        {
            break;
        }
        if at == SHEETS_MAX {
            // A sheet that was not searched may have values too, so the user must choose.
            filled.clear();
            break;
        }
        let (mut cells, mut width) = (workbook.worksheet_cells_reader(&sheet.name)?, 0);
        while let Some(cell) = cells.next_cell()? {
            let (row, column) = cell.get_position();
            if row >= ROWS_MAX || column >= COLUMNS_MAX {
                return Err("it has a cell outside of the sheet".into());
            }
            if *cell.get_value() != DataRef::Empty {
                width = width.max(column + 1);
            }
        }
        if width > 0 {
            filled.push((sheet, width));
        }
    }

    if let [(sheet, width)] = *filled {
        return Ok((sheet.name.clone(), width));
    }
    let options: Vec<_> = sheets
        .iter()
        .take(SHEETS_MAX)
        .map(|it| offer::Quoting::Shell.option("--sheet", &it.name))
        .collect();
    Err(format!("choose a sheet with scores, with {}", options.join(" or ")).into())
}
