//! What a sheet has besides its values: number formats, formulas, the totals rows of tables, and
//! hidden and merged cells. It is read from the XML files (*parts*) in the workbook's zip file,
//! whose elements ECMA-376 defines. Links lead from the workbook's part to its sheets and styles,
//! and from a sheet to its tables.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek};

use super::package::{Package, PackageFault, XmlNode};

/// Excel's limits for the size of a sheet, and for the length of a number format.
pub(super) const ROWS_MAX: u32 = 1 << 20;
pub(super) const COLUMNS_MAX: u32 = 1 << 14;
const FORMAT_BYTES_MAX: usize = 255;

/// Row and column, from 0.
pub(super) type CellPosition = (u32, u32);

#[derive(Debug, Default)]
pub(super) struct Structure {
    /// The program that wrote the workbook says that it has not calculated the formulas.
    pub needs_calculation: bool,
    pub hidden_rows: BTreeSet<u32>,
    pub hidden_columns: Vec<bool>,
    /// For each cell with a formula, whether the formula sums up other rows. See `aggregates`.
    formulas: BTreeMap<CellPosition, bool>,
    /// The last row of each merged range, by its first cell.
    merged: BTreeMap<CellPosition, u32>,
    /// The last column of each table's totals row, by its first cell.
    totals: BTreeMap<CellPosition, u32>,
    /// The id of the number format of each style.
    styles: Vec<u32>,
    /// The number formats that are not built in, by their ids.
    formats: BTreeMap<u32, String>,
}

impl Structure {
    pub(super) fn read(
        package: &mut Package<impl Read + Seek>,
        sheet: &str,
    ) -> Result<Self, PackageFault> {
        let (mut this, mut id) = (Self::default(), None);

        // The workbook's part has the settings for calculation, and the id of the link to the
        // sheet.
        let root = "";
        let (_, workbook) =
            package.links(root, "officeDocument")?.pop_first().ok_or("it has no sheets")?;
        package.scan(&workbook, &mut |node| match node {
            XmlNode::Start("calcPr", _) => {
                let is_stale = node.attribute("calcOnSave").is_some() && !node.is_set("calcOnSave");
                this.needs_calculation = is_stale || node.is_set("fullCalcOnLoad");
            }
            XmlNode::Start("sheet", _) if node.attribute("name").as_deref() == Some(sheet) => {
                id = node.attribute("id");
            }
            _ => {}
        })?;
        let mut sheets = package.links(&workbook, "worksheet")?;
        let sheet = id.and_then(|id| sheets.remove(&id)).ok_or("its sheet is missing")?;
        this.read_sheet(package, &sheet)?;

        // If a table has a totals row, that is the last row of its range.
        for table in package.links(&sheet, "table")?.into_values().collect::<BTreeSet<_>>() {
            package.scan(&table, &mut |node| {
                if let Some(((_, first_column), (last_row, last_column))) = range(node)
                    && node.is_set("totalsRowCount")
                {
                    this.totals.insert((last_row, first_column), last_column);
                }
            })?;
        }

        // `xf` is a style, and `numFmt` a number format. Both also occur in other lists, which are
        // not those of the cells.
        let (_, styles) = package.links(&workbook, "styles")?.pop_first().unwrap_or_default();
        let mut is_of_cells = false;
        package.scan(&styles, &mut |node| match node {
            XmlNode::Start("cellXfs" | "numFmts", _) => is_of_cells = true,
            XmlNode::End("cellXfs" | "numFmts") => is_of_cells = false,
            XmlNode::Start("xf", _) if is_of_cells => {
                this.styles.push(node.number("numFmtId").unwrap_or(0));
            }
            XmlNode::Start("numFmt", _) if is_of_cells => {
                let code = node.attribute("formatCode").filter(|it| it.len() <= FORMAT_BYTES_MAX);
                this.formats.extend(node.number("numFmtId").zip(code));
            }
            _ => {}
        })?;
        Ok(this)
    }

    fn read_sheet(
        &mut self,
        package: &mut Package<impl Read + Seek>,
        part: &str,
    ) -> Result<(), PackageFault> {
        // The position of the current cell. A `row`, or a cell `c`, may state its position in the
        // attribute `r`. If it does not, it follows the one before it.
        let (mut row, mut column) = (0_u32, 0_u32);
        // `formula` is the element `f` that is being read: the id under which cells share it, if
        // any, and its text. Of the cells that share a formula, only the first has the text. So
        // `shared` remembers for each id whether the formula aggregates.
        let (mut formula, mut shared) = (None::<(Option<u32>, String)>, BTreeMap::new());
        package.scan(part, &mut |node| match node {
            XmlNode::Start("col", _)
                if node.is_set("hidden") || node.number("width") == Some(0) =>
            {
                // The element covers a range of columns, which are numbered from 1.
                let [min, max] = ["min", "max"]
                    .map(|it| node.number(it).unwrap_or(1).clamp(1, COLUMNS_MAX) as usize);
                self.hidden_columns.resize(COLUMNS_MAX as usize, false);
                self.hidden_columns[min - 1..max.max(min)].fill(true);
            }
            XmlNode::Start("row", _) => {
                if let Some(number) = node.number("r") {
                    row = number.saturating_sub(1);
                }
                column = 0;
                let has_no_height = node.number("ht") == Some(0) && node.is_set("customHeight");
                if node.is_set("hidden") || has_no_height {
                    self.hidden_rows.insert(row);
                }
            }
            XmlNode::End("row") => row = row.saturating_add(1),
            XmlNode::Start("c", _) => {
                if let Some(stated) = node.attribute("r").and_then(|it| position(&it)) {
                    (row, column) = stated;
                }
            }
            XmlNode::End("c") => column += 1,
            XmlNode::Start("f", _) => formula = Some((node.number("si"), String::new())),
            XmlNode::Text(more) => {
                if let Some((_, text)) = &mut formula {
                    text.extend([more, " "]);
                }
            }
            XmlNode::End("f") => {
                let (shared_id, text) = formula.take().unwrap_or_default();
                let text_aggregates = self.aggregates(&text, (row, column));
                let aggregates = match shared_id {
                    Some(id) => *shared.entry(id).or_insert(text_aggregates),
                    None => text_aggregates,
                };
                self.formulas.insert((row, column), aggregates);
            }
            XmlNode::Start("mergeCell", _) => {
                self.merged.extend(range(node).map(|(first, (last_row, _))| (first, last_row)));
            }
            _ => {}
        })
    }

    /// Whether the formula in this cell sums up other rows. It does if it refers to several cells,
    /// all in its own column, as `SUM(B2:B9)` does. It also does if it refers only to such totals
    /// in its own row. A formula with `!` refers to another sheet, and never counts.
    fn aggregates(&self, formula: &str, (row, column): CellPosition) -> bool {
        let words = formula.split(|c: char| !c.is_ascii_alphanumeric() && c != '$');
        let cells: BTreeSet<_> = words.filter_map(position).collect();
        let of_column =
            cells.len() > 1 && cells.iter().all(|(_, its_column)| *its_column == column);
        let of_totals = cells.iter().all(|&(its_row, its_column)| {
            its_row == row && self.is_aggregate((its_row, its_column))
        });
        !formula.contains('!') && !cells.is_empty() && (of_column || of_totals)
    }

    /// The number format of a style. A built-in format has only an id in the file. For it, this
    /// returns a stand-in that tells only whether it shows decimals, or which parts of a time.
    pub(super) fn format(&self, style: usize) -> &str {
        let id = self.styles.get(style).unwrap_or(&0);
        let built_in = match id {
            2 | 4 | 39 | 40 | 43 | 44 => "0.00",
            18 | 20 => "h:mm",
            19 | 21 | 45..=47 => "h:mm:ss",
            _ => "",
        };
        self.formats.get(id).map_or(built_in, String::as_str)
    }

    pub(super) fn has_formula(&self, at: CellPosition) -> bool {
        self.formulas.contains_key(&at)
    }

    /// Whether the cell has a formula that sums up other rows, or is in the totals row of a table.
    pub(super) fn is_aggregate(&self, at: CellPosition) -> bool {
        let (row, column) = at;
        let nearest_totals = self.totals.range((row, 0)..=at).next_back();
        let is_in_totals_row =
            nearest_totals.is_some_and(|(_, last_column)| column <= *last_column);
        self.formulas.get(&at) == Some(&true) || is_in_totals_row
    }

    pub(super) fn last_merged_row(&self, at: CellPosition) -> u32 {
        let (row, _) = at;
        self.merged.get(&at).copied().unwrap_or(row)
    }
}

/// The first and the last cell of an element's range, such as `ref="A1:C9"`.
fn range(node: XmlNode<'_>) -> Option<(CellPosition, CellPosition)> {
    let range = node.attribute("ref")?;
    range.split_once(':').and_then(|(first, last)| position(first).zip(position(last)))
}

/// The position of `B7` or `$B$7`.
fn position(name: &str) -> Option<CellPosition> {
    let (letters, digits) = name.split_at(name.find(|c: char| c.is_ascii_digit())?);
    // The letters are a number in base 26, with A as 1. `to_digit` gives 10 for A.
    let column = letters.trim_matches('$').chars().try_fold(0, |column, letter| {
        Some(26 * column + letter.to_digit(36)? - 9).filter(|it| *it <= COLUMNS_MAX)
    })?;
    let row = digits.parse::<u32>().ok().filter(|it| *it <= ROWS_MAX)?;
    // A name counts from 1, and a position from 0.
    Some((row.checked_sub(1)?, column.checked_sub(1)?))
}
