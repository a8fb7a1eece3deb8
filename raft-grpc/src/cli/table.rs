//! Tables for people: columns as wide as they need to be.

use unicode_width::UnicodeWidthStr as _;

/// The head and the rows, in lines. The last cell of a short row spans the remaining columns.
#[must_use]
pub fn format_table(head: &[&str], rows: &[Vec<String>]) -> String {
    let head: Vec<String> = head.iter().map(|&title| title.to_owned()).collect();
    let width = |column: usize| {
        let is_in_column = |row: &&Vec<String>| row.len() >= head.len() || column + 1 < row.len();
        let cells = std::iter::once(&head).chain(rows).filter(is_in_column).map(|row| &row[column]);
        cells.map(|cell| cell.width()).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths);
        let cells = cells
            .map(|(cell, &width)| cell.clone() + &" ".repeat(width.saturating_sub(cell.width())));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    std::iter::once(&head).chain(rows).map(line).collect::<Vec<_>>().join("\n")
}

/// A value that may not be known.
pub fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_width_fits_widest_cell() {
        let rows = [["1", "a"], ["1234", ""]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(format_table(&["ID", "NAME"], &rows), "ID    NAME\n1     a\n1234");
        let rows = [["李雷", "1"], ["ab", "2"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(format_table(&["NAME", "N"], &rows), "NAME  N\n李雷  1\nab    2");
        assert_eq!((or_dash(Some(7)), or_dash(None::<u64>)), ("7".into(), "-".into()));
    }

    #[test]
    fn last_cell_of_short_row_widens_no_column() {
        let rows = [vec!["12".to_owned(), "a long error".to_owned()]];
        assert_eq!(format_table(&["A", "B", "C"], &rows), "A   B  C\n12  a long error");
    }
}
