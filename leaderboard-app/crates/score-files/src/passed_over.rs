//! The columns that were passed over when the player's column was guessed.
//!
//! The guess may be wrong, so an import always offers these columns. It normally does so in a
//! *notice*, and goes on. It stops with a *question* only if the guess is evidently wrong.
//!
//! Scripts rely on which files are imported without a question, so
//! [`PassedOver::speaks_against_guess`] must not gain further cases.

use super::census::Census;
use super::columns::{Columns, LISTED_MAX, OF_PLAYER};
use super::headings::{is_rank, is_start_number, is_trait, may_name_players};
use super::number::is_number;
use super::options::Options;

pub(crate) struct PassedOver<'a> {
    columns: &'a Columns,
    /// Has the first cells of each column, and counts the different players that a column gives.
    census: &'a Census,
    /// The columns that were passed over, in ascending order.
    others: Vec<usize>,
}

impl<'a> PassedOver<'a> {
    /// `players` and `scores` are the columns that can still have the player and the score. They
    /// are not passed over, with one exception: a column of start numbers that is only one of
    /// several candidates for the score.
    pub(crate) fn find(
        columns: &'a Columns,
        census: &'a Census,
        [players, scores]: &[Vec<usize>; 2],
        options: &Options,
    ) -> Self {
        let mut found = Self { columns, census, others: Vec::new() };
        if options.player_column.is_some() {
            return found;
        }
        // Unless a known heading has settled the player, columns of ids are offered too.
        let is_guess = players.len() > 1 || !may_name_players(found.heading(columns.player));
        let is_offered = |at: &usize| {
            // An earlier pass has ruled the column out, or it is a rival of the guess and has text.
            let was_candidate = options.ruled_out[OF_PLAYER].binary_search(at).is_ok()
                || columns.rivals[OF_PLAYER].binary_search(at).is_ok() && found.has_text(*at);
            let may_be_score = scores.binary_search(at).is_ok()
                && (scores.len() == 1 || !is_start_number(found.heading(*at)));
            players.binary_search(at).is_err()
                && !may_be_score
                && (was_candidate || is_guess && found.may_have_ids(*at))
        };
        found.others = (0..census.width()).filter(is_offered).take(LISTED_MAX).collect();
        found
    }

    /// The notice that offers the columns, for an import that does not ask `question`.
    pub(crate) fn notice(&self) -> Option<String> {
        let lines = self.offer(&self.others);
        if lines.is_empty() {
            return None;
        }
        Some(format!("If the player is in another column, choose it:{lines}"))
    }

    /// The question, if the only column that is left for the player is evidently wrong.
    pub(crate) fn question(&self) -> Option<String> {
        if !self.speaks_against_guess() {
            return None;
        }
        let lines = self.offer(&[&[self.columns.player], &self.others[..]].concat());
        Some(format!("several columns could have the player; choose one:{lines}"))
    }

    /// Whether the guessed column is evidently wrong. Either it has quantities of one unit, and
    /// another column has text. Or it has a heading such as `Age` or `Gender`, and another column
    /// gives more players.
    fn speaks_against_guess(&self) -> bool {
        let taken = self.columns.player;
        let heading = self.heading(taken);
        if may_name_players(heading) {
            return false;
        }
        let unit = self.census.first_cells(taken).find_map(unit_of_measure);
        let has_measures =
            unit.is_some() && self.first_cells_are(taken, |text| unit_of_measure(text) == unit);
        self.others.iter().any(|&at| {
            has_measures && self.has_text(at) || is_trait(heading) && self.gives_more_players(at)
        })
    }

    /// Whether a column has whole numbers that are no ranks, and may identify the players. Either
    /// its heading is that of start numbers, or it tells all rows apart and the guess does not.
    fn may_have_ids(&self, at: usize) -> bool {
        let is_whole = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let differs_in_each_row = || self.census.players(&[at]) == self.census.rows();
        self.first_cells_are(at, is_whole)
            && !is_rank(self.heading(at))
            && (is_start_number(self.heading(at))
                || !self.counts_rows(at) && differs_in_each_row() && self.gives_more_players(at))
    }

    fn gives_more_players(&self, at: usize) -> bool {
        self.census.players(&[at]) > self.census.players(&[self.columns.player])
    }

    /// Whether the first cells merely number the rows, from 0 or from 1.
    fn counts_rows(&self, at: usize) -> bool {
        let counts_from = |first: u64| {
            self.census.first_cells(at).zip(first..).all(|(it, n)| it.parse() == Ok(n))
        };
        counts_from(0) || counts_from(1)
    }

    fn has_text(&self, at: usize) -> bool {
        self.census.first_cells(at).any(|text| !text.is_empty() && !is_number(text))
    }

    /// Whether some of the first cells are filled, and all of those pass the test.
    fn first_cells_are(&self, at: usize, test: impl Fn(&str) -> bool) -> bool {
        let mut filled = self.census.first_cells(at).filter(|text| !text.is_empty()).peekable();
        filled.peek().is_some() && filled.all(test)
    }

    fn heading(&self, at: usize) -> &str {
        self.columns.names.get(at).map_or("", String::as_str)
    }

    fn offer(&self, columns: &[usize]) -> String {
        self.census.offer_players(self.columns, &Vec::from_iter(columns.iter().map(|at| vec![*at])))
    }
}

/// The unit of a quantity, such as `51%`, `10.5 km` or `4:38/km`. Apart from a percentage, a whole
/// number with a suffix is not taken for a quantity, because it may be an id.
fn unit_of_measure(text: &str) -> Option<&str> {
    let unit_start = text.find(|c: char| !c.is_ascii_digit() && !"+-.,:".contains(c))?;
    let (number, unit) = text.split_at(unit_start);
    let has_parts = number.trim_end_matches(['.', ',', ':']).contains(['.', ',', ':']);
    let unit = unit.trim();
    if is_number(number) && (has_parts || unit == "%") { Some(unit) } else { None }
}
