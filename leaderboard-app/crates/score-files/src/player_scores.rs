//! The score that a file gives each of its players, for an import that overwrites.

use std::collections::BTreeMap;

use leaderboard_app_state::rules::{Operator, Order};

use super::{BadRow, Row};

/// Combines the rows of each player into one score by the board's operator, such as best or sum.
/// The result is what an import into an empty board would leave.
#[derive(Debug)]
pub struct PlayerScores {
    operator: Operator,
    order: Order,
    /// For each player, the row that has reached the score, and its position among all rows. The
    /// line would not do as a position, because one line of JSON can have many rows.
    rows: BTreeMap<String, (u64, Row)>,
    /// The number of rows so far.
    added: u64,
}

impl PlayerScores {
    pub const fn new(operator: Operator, order: Order) -> Self {
        Self { operator, order, rows: BTreeMap::new(), added: 0 }
    }

    /// Takes the next row of the file. Refuses it if the player's sum would leave the range of
    /// scores.
    pub fn add(&mut self, row: Row) -> Result<(), BadRow> {
        self.added += 1;
        let Some((place, earlier)) = self.rows.get_mut(&row.player) else {
            self.rows.insert(row.player.clone(), (self.added, row));
            return Ok(());
        };
        let Some(score) = self.operator.combine(self.order, earlier.score, row.score) else {
            return Err(row.refuse("the player's sum is too large"));
        };
        if score != earlier.score {
            *place = self.added;
            *earlier = Row { score, unscaled: None, ..row };
        }
        Ok(())
    }

    pub fn players(&self) -> usize {
        self.rows.len()
    }

    /// A row for each player, with the line and the metadata of the row that has reached the score.
    /// They are in the order of those rows in the file, since that order ranks equal scores.
    pub fn into_rows(self) -> Vec<Row> {
        let mut rows = Vec::from_iter(self.rows.into_values());
        rows.sort_unstable_by_key(|(place, _)| *place);
        rows.into_iter().map(|(_, row)| row).collect()
    }
}

#[cfg(test)]
mod tests {
    use leaderboard_app_state::types::Score;

    use super::*;

    fn row(line: u64, player: &str, score: i64) -> Row {
        let (player, score) = (player.to_owned(), Score::new(score).unwrap());
        Row { line, player, score, unscaled: None, metadata: None, display_name: None }
    }

    #[test]
    fn rows_of_one_player_combine_by_the_operator() {
        for (operator, order, line, score) in [
            (Operator::Best, Order::Desc, 2, 9),
            (Operator::Best, Order::Asc, 3, 2),
            (Operator::Max, Order::Asc, 2, 9),
            (Operator::Min, Order::Desc, 3, 2),
            (Operator::First, Order::Desc, 1, 5),
            (Operator::Latest, Order::Desc, 4, 3),
            (Operator::Sum, Order::Desc, 4, 19),
        ] {
            let mut scores = PlayerScores::new(operator, order);
            for (line, score) in (1..).zip([5, 9, 2, 3]) {
                scores.add(row(line, "zoe", score)).unwrap();
            }
            scores.add(row(5, "ann", 1)).unwrap();
            assert_eq!(scores.into_rows(), [row(line, "zoe", score), row(5, "ann", 1)]);
        }
    }

    #[test]
    fn players_of_one_line_keep_their_order() {
        let mut scores = PlayerScores::new(Operator::Best, Order::Desc);
        let rows = [row(1, "zoe", 5), row(1, "ann", 5)];
        for row in rows.clone() {
            scores.add(row).unwrap();
        }
        assert_eq!(scores.into_rows(), rows);
    }

    #[test]
    fn row_beyond_the_largest_sum_is_refused() {
        let mut scores = PlayerScores::new(Operator::Sum, Order::Desc);
        scores.add(row(1, "ann", Score::MAX.get())).unwrap();
        assert_eq!(scores.add(row(2, "ann", 1)).unwrap_err().line, 2);
        assert_eq!(scores.into_rows(), [row(1, "ann", Score::MAX.get())]);
    }
}
