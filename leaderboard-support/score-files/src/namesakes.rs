//! People who share a name, and whom another column tells apart: an id, the rest of the name, or any
//! column of a file in which nearly every name occurs once.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use xxhash_rust::xxh3::xxh3_64;

use super::columns::Columns;
use super::headings::is_rank;
use super::{Cells, RowError, fatal_error, quoted};

/// Maximum number of names that are compared.
const NAMES_MAX: usize = 1 << 22;

/// The number of different rows by which a neighbouring column is judged.
const PAIRS_MAX: usize = 1 << 17;

/// The rows and columns among which one is sought that tells people apart.
const SAMPLE_ROWS: u64 = 1000;
const SAMPLE_COLUMNS: usize = 40;

/// In a list of results, at most one in so many rows repeats a name. In a log of games, far more do.
const ROWS_PER_REPEAT_MIN: u64 = 8;

/// Counts the different names among rows.
#[derive(Debug, Default)]
pub(crate) struct NameTally {
    names: HashSet<u64>,
    rows: u64,
    repeats: u64,
    /// Its line, and the name.
    first_repeat: Option<(u64, String)>,
}

impl NameTally {
    pub(crate) fn add(&mut self, line: u64, player: &str) {
        self.rows += 1;
        let is_new = match self.names.len() {
            NAMES_MAX => !self.names.contains(&hash(player)),
            _ => self.names.insert(hash(player)),
        };
        if !is_new {
            self.repeats += 1;
            self.first_repeat.get_or_insert_with(|| (line, quoted(player)));
        }
    }

    /// Too many, if some repeat beyond the first [`NAMES_MAX`].
    pub(crate) const fn players(&self) -> u64 {
        self.rows - self.repeats
    }

    /// The first name that repeats, if nearly all occur once.
    pub(crate) fn rare_repeat(&self) -> Option<&(u64, String)> {
        let is_rare =
            self.repeats * ROWS_PER_REPEAT_MIN <= self.rows || self.repeats == 1 && self.rows > 3;
        if is_rare { self.first_repeat.as_ref() } else { None }
    }
}

/// The search for namesakes in one file. It keeps texts as hashes.
#[derive(Default)]
pub(crate) struct Namesakes {
    tally: NameTally,
    ids: BTreeMap<u64, u64>,
    /// The first name that is above with another id, or the reason why that is unknown.
    id_conflict: Option<(u64, String)>,
    /// In the order of [`Columns::neighbours`]: the cells that look like a name.
    neighbours: Vec<Neighbour>,
    /// The values of each column in the first rows.
    sample: Vec<BTreeSet<u64>>,
}

#[derive(Default)]
struct Neighbour {
    names: BTreeSet<u64>,
    values: BTreeSet<u64>,
    pairs: BTreeSet<(u64, u64)>,
    /// The first line, and its name, that is above with another value.
    conflict: Option<(u64, String)>,
}

impl Neighbour {
    fn add(&mut self, line: u64, player: &str, value: &str) {
        if self.pairs.len() < PAIRS_MAX {
            let (name, value) = (hash(player), hash(value));
            self.values.insert(value);
            if self.pairs.insert((name, value)) && !self.names.insert(name) {
                self.conflict.get_or_insert_with(|| (line, quoted(player)));
            }
        }
    }
}

impl Namesakes {
    pub(crate) fn observe(&mut self, Cells { row, record, .. }: &Cells, columns: &Columns) {
        if !columns.may_have_namesakes || record.cells.len() < 3 {
            return;
        }
        let (line, player) = (row.line, &*row.player);
        self.tally.add(line, player);
        self.neighbours.resize_with(columns.neighbours.len(), Default::default);
        for (neighbour, at) in self.neighbours.iter_mut().zip(&columns.neighbours) {
            if may_complete_name(player, record.text(*at)) {
                neighbour.add(line, player, record.text(*at));
            }
        }
        if self.tally.rows <= SAMPLE_ROWS {
            self.sample.resize_with(SAMPLE_COLUMNS, Default::default);
            for (values, cell) in self.sample.iter_mut().zip(&record.cells) {
                values.insert(hash(&cell.text));
            }
        }
        let id = columns.id.map_or("", |at| record.text(at));
        if id.is_empty() || self.id_conflict.is_some() {
            return;
        }
        if *self.ids.entry(hash(player)).or_insert(hash(id)) != hash(id) {
            self.id_conflict = Some((line, format!("{} is above with another id", quoted(player))));
        } else if self.ids.len() > NAMES_MAX {
            let what =
                format!("there are more than {NAMES_MAX} names, whose ids cannot be compared");
            self.id_conflict = Some((line, what));
        }
    }

    pub(crate) const fn has_repeats(&self) -> bool {
        self.tally.repeats > 0
    }

    /// Asks if rows with one name may be several people.
    pub(crate) fn check(&self, columns: &Columns, is_sorted: bool) -> Result<(), RowError> {
        let own = columns.name(columns.player);
        // An id may number people, or rows.
        if let Some(((line, what), id)) = self.id_conflict.as_ref().zip(columns.id) {
            let why = format!(
                "{what}: use --player-column {} if each id is a player, or --player-column {own} if \
                 each name is",
                columns.name(id)
            );
            return fatal_error(*line, why);
        }
        let Some((line, what, parts)) =
            self.by_neighbours(columns).or_else(|| self.by_rarity(columns, is_sorted))
        else {
            return Ok(());
        };
        let joined: Vec<_> =
            parts.iter().map(|it| format!("--player-column {}", columns.joined_name(it))).collect();
        let why = format!(
            "{what}: use {} if these are different players, or --player-column {own} if they are one",
            joined.join(" or "),
        );
        fatal_error(line, why)
    }

    /// The line, the finding, and the columns to join, if a neighbouring column has the rest of the names.
    fn by_neighbours(&self, columns: &Columns) -> Option<(u64, String, Vec<[usize; 2]>)> {
        let telling = self.neighbours.iter().zip(&columns.neighbours).filter_map(|(seen, at)| {
            // In a log of games, both players and tracks recur, in many combinations.
            let is_log = 3 * seen.names.len().max(seen.values.len()) <= 2 * seen.pairs.len();
            let counts = !is_log || columns.is_name_part(*at);
            counts.then_some((seen.conflict.as_ref()?, *at))
        });
        let ((line, name), other) = telling.clone().next()?;
        let what = format!("{name} is above with another value in column {}", columns.name(other));
        let orders = telling.flat_map(|(_, at)| [[at, columns.player], [columns.player, at]]);
        let mut parts: Vec<_> = orders.collect();
        parts.extend(self.telling_columns(columns).next().filter(|it| !parts.contains(it)));
        Some((*line, what, parts))
    }

    /// The same if few names repeat. Equal ids show one person, and the heading `player` is ours for ids.
    fn by_rarity(
        &self,
        columns: &Columns,
        is_sorted: bool,
    ) -> Option<(u64, String, Vec<[usize; 2]>)> {
        // A ranking has each player once.
        let is_ranking = is_sorted && columns.names.first().is_some_and(|it| is_rank(it));
        let repeat =
            if is_ranking { self.tally.first_repeat.as_ref() } else { self.tally.rare_repeat() };
        let (line, name) = repeat?;
        let has_ids = !self.ids.is_empty()
            || columns.names.get(columns.player).is_some_and(|it| it == "player");
        let parts: Vec<_> = self.telling_columns(columns).take(2).collect();
        let NameTally { rows, .. } = self.tally;
        let what =
            format!("{name} is above too, and the {rows} rows have {} names", self.tally.players());
        (!has_ids && !parts.is_empty()).then_some((*line, what, parts))
    }

    /// The player's column with each other one, first with that of the most values. A rank is the last resort.
    fn telling_columns(&self, columns: &Columns) -> impl Iterator<Item = [usize; 2]> {
        let taken = [Some(columns.player), Some(columns.score), columns.metadata];
        let varies = |at: &usize| self.sample[*at].len() > 1 && !taken.contains(&Some(*at));
        let mut others: Vec<_> = (0..self.sample.len()).filter(varies).collect();
        let has_ranks = |at: usize| columns.names.get(at).is_some_and(|it| is_rank(it));
        others.sort_by_key(|at| (has_ranks(*at), Reverse(self.sample[*at].len())));
        others.into_iter().map(|at| [columns.player, at])
    }
}

/// Whether a text is written as the name is, unlike a date, a level or a remark.
fn may_complete_name(name: &str, text: &str) -> bool {
    text.starts_with(char::is_alphabetic)
        && !text.contains(char::is_numeric)
        && text.contains(char::is_uppercase) == name.contains(char::is_uppercase)
}

fn hash(text: &str) -> u64 {
    xxh3_64(text.as_bytes())
}
