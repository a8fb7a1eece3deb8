//! The *places* in a JSON file, which are lists and objects, that could have the rows. Each is
//! known by its path, and `.` is the outermost. A place is chosen only if there is no doubt.
//! Otherwise the import stops with a question, which the user answers with `--list PATH`.

use super::cursor::{Container, OUTSIDE};
use crate::options::Options;
use crate::{RowError, fatal_error};

/// How many places a question names.
const CANDIDATES_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Candidates {
    /// The places with a member that is clearly a row.
    pub(super) sure: Vec<String>,
    /// The places whose members might be rows. They count only if no place is sure.
    pub(super) possible: Vec<String>,
    /// A possible object has an *odd* member, which is neither a number nor a row. So it may be the
    /// error message of an API, such as `{"code": 404, "error": "not found"}`.
    has_odd: bool,
    /// Two consecutive objects have equally many members, and the same number as their first key.
    /// pandas writes a data frame so: one object for each column, with row numbers as its keys.
    has_columns: bool,
    /// The first key and the size of the place that was closed last, if that key is a number.
    last_shape: Option<(u64, u64)>,
}

/// Adds a place, unless it is known already or the list is full.
pub(super) fn note(candidates: &mut Vec<String>, path: &str) {
    if candidates.len() < CANDIDATES_MAX && !candidates.iter().any(|it| it == path) {
        candidates.push(path.to_owned());
    }
}

impl Candidates {
    /// Judges a list or an object whose members are all known.
    pub(super) fn close(&mut self, closed: &Container) {
        // A *map* is an object from players to scores, such as `{"ada": 41}`. Half of its members
        // must be scores. A *wrapper*, which has a possible place inside, needs more than half: in
        // `{"total": 2, "scores": {…}}` the outer object should not compete with the inner one.
        let is_inside = |place: &String| closed.path == "." || place.starts_with(&closed.path);
        let is_wrapper = self.possible.iter().any(is_inside);
        let has_enough_scores = if is_wrapper {
            2 * closed.scores > closed.members
        } else {
            2 * closed.scores >= closed.members
        };
        let is_map = !closed.is_in_list && closed.members > 0 && has_enough_scores;
        let is_empty_list = closed.is_list && closed.members == 0;
        if is_map || is_empty_list {
            note(&mut self.possible, &closed.path);
        }

        if closed.is_odd && !closed.is_list && self.possible.contains(&closed.path) {
            self.has_odd = true;
        }
        let shape = closed.first_index.map(|index| (index, closed.members));
        if shape.is_some() && shape == self.last_shape {
            self.has_columns = true;
        }
        self.last_shape = shape;
    }

    /// The path of the rows, or the question. `documents` is the number of top-level values in the
    /// file, and `given` has the user's options.
    pub(super) fn choose(self, documents: u64, given: &Options) -> Result<String, RowError> {
        let is_guess = self.sure.is_empty() && documents == 1 && !self.possible.is_empty();
        let mut candidates = if is_guess { self.possible } else { self.sure };
        let options: Vec<_> =
            candidates.iter().map(|path| given.quoting.option("--list", path)).collect();
        let options = options.join(" or ");
        let why = if is_guess && self.has_columns {
            format!(
                "it seems to have an object for each column: save one for each row, in pandas with \
                 orient=\"records\". If the numbers in the keys are the players, use {options}"
            )
        } else if candidates.len() > 1 {
            let field = ", or name their field with --score-column NAME";
            let field = if given.score_column.is_none() { field } else { "" };
            format!("the rows could be in several places: choose one with {options}{field}")
        } else if is_guess && self.has_odd {
            format!(
                "it has values that are no scores, and may be an error message: if its keys are \
                 players, use {options}"
            )
        } else {
            // Without any candidate, the top-level values themselves are taken for the rows.
            return Ok(candidates.pop().unwrap_or_else(|| OUTSIDE.to_owned()));
        };
        fatal_error(1, why)
    }
}
