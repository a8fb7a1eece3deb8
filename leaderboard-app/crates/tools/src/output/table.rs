//! Tables for people, whose cells may come from players.

use raft_grpc::cli::table;
pub(crate) use raft_grpc::cli::table::or_dash;

use crate::output::escape::sanitize;

/// The head and the rows, in lines. The last cell of a short row spans the remaining columns.
pub(crate) fn format_table(head: &[&str], rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<String>> =
        rows.iter().map(|row| row.iter().map(|cell| sanitize(cell)).collect()).collect();
    table::format_table(head, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_character_in_cell_is_replaced() {
        assert_eq!(format_table(&["NAME"], &[vec!["a\nb".to_owned()]]), "NAME\na\u{fffd}b");
    }
}
