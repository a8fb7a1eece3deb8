//! Rows that share a name. An import always tells of them. It asks first if they look like several people:
//! by an id, by the rest of the name, or because nearly every name occurs once.
//!
//! Scripts rely on which files are a question, so these rules must not grow.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use xxhash_rust::xxh3::xxh3_64;

use super::census::Census;
use super::columns::{Columns, LISTED_MAX};
use super::headings::is_rank;
use super::{Cells, RowError, fatal_error, quoted};

/// Maximum number of names that are compared.
const NAMES_MAX: usize = 1 << 22;

/// The number of different rows by which a neighbouring column is judged.
const PAIRS_MAX: usize = 1 << 17;

/// The rows and columns among which a further column must vary.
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
    /// The first two names that repeat, each with the line where it does.
    examples: Vec<(u64, String)>,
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
            if self.examples.len() < 2
                && self.examples.iter().all(|(_, name)| *name != quoted(player))
            {
                self.examples.push((line, quoted(player)));
            }
        }
    }

    /// Too many, if some repeat beyond the first [`NAMES_MAX`].
    pub(crate) const fn players(&self) -> u64 {
        self.rows - self.repeats
    }

    /// The first name that repeats, if nearly all occur once.
    pub(crate) fn rare_repeat(&self) -> Option<&(u64, String)> {
        let is_rare =
            self.repeats * ROWS_PER_REPEAT_MIN <= self.rows || (self.repeats == 1 && self.rows > 3);
        if is_rare { self.examples.first() } else { None }
    }

    fn describe_repeats(&self) -> String {
        let Self { rows, repeats, examples, .. } = self;
        let examples: Vec<_> =
            examples.iter().map(|(line, name)| format!("{name} in line {line}")).collect();
        let verb = if *repeats == 1 { "repeats" } else { "repeat" };
        format!("{repeats} of {rows} rows {verb} a name from above ({})", examples.join(", "))
    }

    /// What an import says before rows with further columns become one player.
    pub(crate) fn notice(
        &self,
        columns: &Columns,
        census: &Census,
        accepted: u64,
    ) -> Option<String> {
        if self.repeats == 0 || !(census.has_further_columns() || columns.has_unlisted_keys) {
            return None;
        }
        let answers = census.completions(columns, &Vec::from_iter(columns.player_parts()));
        let advice = match &*census.offer_players(columns, &answers) {
            "" if columns.has_unlisted_keys || !columns.optional.is_empty() => {
                format!("No key that all rows have tells them apart in {}", census.extent())
            }
            "" => format!("No further column tells them apart in {}", census.extent()),
            lines => format!("To tell them apart:{lines}"),
        };
        let refused = if self.rows > accepted { ", counting refused rows too" } else { "" };
        Some(format!(
            "{}{refused}. Rows with the same name count as one player. {advice}",
            self.describe_repeats()
        ))
    }
}

/// The search for namesakes in one file. It keeps texts as hashes.
#[derive(Default)]
pub(crate) struct Namesakes {
    tally: NameTally,
    ids: BTreeMap<u64, u64>,
    /// The first line whose name is above with another id, or has too many names above to tell.
    id_conflict: Option<u64>,
    /// In the order of [`Columns::neighbours`]: the cells that look like a name.
    neighbours: Vec<Neighbour>,
    /// The first value of each column, and whether a further column has another.
    first_values: Vec<u64>,
    varies: bool,
}

#[derive(Default)]
struct Neighbour {
    names: BTreeSet<u64>,
    values: BTreeSet<u64>,
    pairs: BTreeSet<(u64, u64)>,
}

impl Neighbour {
    fn add(&mut self, player: &str, value: &str) {
        if self.pairs.len() < PAIRS_MAX {
            let (name, value) = (hash(player), hash(value));
            self.names.insert(name);
            self.values.insert(value);
            self.pairs.insert((name, value));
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
                neighbour.add(player, record.text(*at));
            }
        }
        if self.tally.rows <= SAMPLE_ROWS {
            let taken = [Some(columns.player), Some(columns.score), columns.metadata];
            for (at, cell) in record.cells.iter().enumerate().take(SAMPLE_COLUMNS) {
                match self.first_values.get(at) {
                    Some(first) => {
                        self.varies |= *first != hash(&cell.text) && !taken.contains(&Some(at));
                    }
                    None => self.first_values.push(hash(&cell.text)),
                }
            }
        }
        let id = columns.id.map_or("", |at| record.text(at));
        if id.is_empty() || self.id_conflict.is_some() {
            return;
        }
        let first_id = *self.ids.entry(hash(player)).or_insert(hash(id));
        if first_id != hash(id) || self.ids.len() > NAMES_MAX {
            self.id_conflict = Some(line);
        }
    }

    pub(crate) const fn has_repeats(&self) -> bool {
        self.tally.repeats > 0
    }

    /// Asks if rows with one name may be several people.
    pub(crate) fn check(
        &self,
        columns: &Columns,
        census: &Census,
        is_sorted: bool,
    ) -> Result<(), RowError> {
        let full_name = self.full_name(columns);
        let are_repeats_suspect = full_name.is_some() || self.is_result_list(columns, is_sorted);
        let first_repeat = self.tally.examples.first().map(|(line, _)| *line);
        let line = match (self.id_conflict, first_repeat) {
            (Some(line), _) => line,
            (None, Some(line)) if are_repeats_suspect => line,
            (None, _) => return Ok(()),
        };
        let mut answers = Vec::new();
        if self.id_conflict.is_some()
            && let Some(id) = columns.id
        {
            answers.push(vec![id]);
        }
        answers.extend(full_name.clone());
        answers.extend(census.completions(columns, &[columns.player]));
        if let Some(full_name) = full_name {
            answers.extend(census.completions(columns, &full_name).into_iter().next());
        }
        answers.push(vec![columns.player]);
        let what = match first_repeat {
            Some(_) => self.tally.describe_repeats(),
            None => format!("there are more than {NAMES_MAX} names, whose ids cannot be compared"),
        };
        let lines = census.offer_players(columns, &answers);
        let lacking = describe_optional_keys(columns);
        fatal_error(
            line,
            format!("{what}, and these may be different players; choose one:{lines}{lacking}"),
        )
    }

    /// The columns to join, if a neighbouring column has the rest of the names.
    fn full_name(&self, columns: &Columns) -> Option<Vec<usize>> {
        for (seen, &at) in self.neighbours.iter().zip(&columns.neighbours) {
            let tells_rows_apart = seen.pairs.len() > seen.names.len();
            if !tells_rows_apart {
                continue;
            }
            if columns.is_name_part(at) {
                return Some(vec![at, columns.player]);
            }
            // In a log of games, both players and tracks recur, in many combinations.
            let is_log = 3 * seen.names.len().max(seen.values.len()) <= 2 * seen.pairs.len();
            if !is_log {
                return Some(vec![columns.player, at]);
            }
        }
        None
    }

    /// Whether each player should have one row. Equal ids show one person, and the heading `player` is ours for ids.
    fn is_result_list(&self, columns: &Columns, is_sorted: bool) -> bool {
        let is_ranking = is_sorted && columns.names.first().is_some_and(|it| is_rank(it));
        let has_ids = !self.ids.is_empty()
            || columns.names.get(columns.player).is_some_and(|it| it == "player");
        (is_ranking || self.tally.rare_repeat().is_some()) && self.varies && !has_ids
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

/// No offer joins such a key, although it may be the only one that tells the rows apart.
fn describe_optional_keys(columns: &Columns) -> String {
    let keys = columns.optional.iter().take(LISTED_MAX).map(|&at| quoted(&columns.names[at]));
    match Vec::from_iter(keys).join(", ") {
        keys if keys.is_empty() => keys,
        keys => format!(
            "\nSome rows lack {keys}: choosing such a key refuses them, so no answer joins one."
        ),
    }
}
