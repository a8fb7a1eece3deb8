//! Tables for people: columns as wide as they need to be.

use time::OffsetDateTime;
use unicode_width::UnicodeWidthStr as _;

use crate::output::escape::sanitize;

/// The head and the rows, in lines. The last cell of a short row spans the remaining columns.
pub(crate) fn format_table(head: &[&str], rows: &[Vec<String>]) -> String {
    let head: Vec<String> = head.iter().map(|&title| title.to_owned()).collect();
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| sanitize(cell)).collect()).collect();
    let width = |column: usize| {
        let is_in_column = |row: &&Vec<String>| row.len() >= head.len() || column + 1 < row.len();
        let cells =
            std::iter::once(&head).chain(&rows).filter(is_in_column).map(|row| &row[column]);
        cells.map(|cell| cell.width()).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths);
        let cells = cells
            .map(|(cell, &width)| cell.clone() + &" ".repeat(width.saturating_sub(cell.width())));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    std::iter::once(&head).chain(&rows).map(line).collect::<Vec<_>>().join("\n")
}

/// A value that may not be known.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Milliseconds since 1970 as `2026-11-27T08:07:05.123Z`; as a number if no calendar goes that far.
pub(crate) fn format_timestamp(milliseconds: u64) -> String {
    let Ok(time) = OffsetDateTime::from_unix_timestamp_nanos(i128::from(milliseconds) * 1_000_000)
    else {
        return format!("{milliseconds}ms");
    };
    let ((year, month, day), (hour, minute, second)) = (time.to_calendar_date(), time.to_hms());
    let (month, millisecond) = (u8::from(month), time.millisecond());
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millisecond:03}Z")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_width_fits_widest_cell() {
        let rows =
            [vec!["1".to_owned(), "a\nb".to_owned()], vec!["1234".to_owned(), String::new()]];
        assert_eq!(format_table(&["ID", "NAME"], &rows), "ID    NAME\n1     a\u{fffd}b\n1234");
        let rows = [["李雷", "1"], ["ab", "2"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(format_table(&["NAME", "N"], &rows), "NAME  N\n李雷  1\nab    2");
        assert_eq!((or_dash(Some(7)), or_dash(None::<u64>)), ("7".into(), "-".into()));
    }

    #[test]
    fn last_cell_of_short_row_widens_no_column() {
        let rows = [vec!["12".to_owned(), "a long error".to_owned()]];
        assert_eq!(format_table(&["A", "B", "C"], &rows), "A   B  C\n12  a long error");
    }

    #[test]
    fn timestamps_format_as_rfc3339() {
        for (milliseconds, shown) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_709_251_199_999, "2024-02-29T23:59:59.999Z"),
            (1_735_689_599_001, "2024-12-31T23:59:59.001Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59.999Z"),
            (u64::MAX, "18446744073709551615ms"),
        ] {
            assert_eq!(format_timestamp(milliseconds), shown);
        }
    }
}
