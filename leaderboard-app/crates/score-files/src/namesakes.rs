//! *Namesakes* are different people whose rows in an imported file have the same name. The import
//! would merge them into one player. But a name also repeats if one person has played several
//! games.
//!
//! So an import *asks*, which means that it stops and offers columns that tell the rows apart, only
//! on one of three signs:
//!
//! - Rows with the same name have different ids, or there are too many names to compare their ids.
//! - A *neighbour*, a column that may have the rest of the name, differs between such rows.
//! - The file looks like a list of results, which has one row for each person.
//!
//! Otherwise it goes on with a notice. Scripts rely on which files go through without a question,
//! so no further sign may be added.
//!
//! A *further* column is one besides those of the player, the score and the metadata. The `Census`
//! has counted how many players each choice of columns would give.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use xxhash_rust::xxh3::xxh3_64;

use super::census::Census;
use super::columns::{Columns, LISTED_MAX};
use super::headings::is_rank;
use super::record::Record;
use super::{Cells, RowError, fatal_error, quoted};

/// Maximum number of names that are compared.
const NAMES_MAX: usize = 1 << 22;

/// A neighbour is judged by at most this many different pairs of a name and the neighbour's cell.
const PAIRS_MAX: usize = 1 << 17;

/// Only so many rows and columns are searched for a further column whose values vary.
const SAMPLE_ROWS: u64 = 1000;
const SAMPLE_COLUMNS: usize = 40;

/// In a list of results, at most one in so many rows repeats a name. In a log of games, far more
/// do.
const ROWS_PER_REPEAT_MIN: u64 = 8;

/// Counts the different names among rows.
#[derive(Debug, Default)]
pub(crate) struct NameTally {
    /// The hashes of the first `NAMES_MAX` different names.
    names: HashSet<u64>,
    rows: u64,
    /// The number of rows whose name an earlier row has.
    repeats: u64,
    /// The first two names that repeat, each with the line where it does.
    examples: Vec<(u64, String)>,
}

impl NameTally {
    pub(crate) fn add(&mut self, line: u64, player: &str) {
        self.rows += 1;
        let is_new = match self.names.len() {
            // The set is full, so the name is only looked up.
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

    /// The number of different names. It is too high if a name repeats that came after the first
    /// [`NAMES_MAX`], because such a name is not remembered.
    pub(crate) const fn players(&self) -> u64 {
        self.rows - self.repeats
    }

    /// The line and the name of the first repeat, if nearly all names occur only once.
    pub(crate) fn rare_repeat(&self) -> Option<&(u64, String)> {
        let is_only_repeat = self.repeats == 1 && self.rows > 3;
        let is_rare = self.repeats * ROWS_PER_REPEAT_MIN <= self.rows || is_only_repeat;
        if is_rare { self.examples.first() } else { None }
    }

    fn describe_repeats(&self) -> String {
        let Self { rows, repeats, examples, .. } = self;
        let examples: Vec<_> =
            examples.iter().map(|(line, name)| format!("{name} in line {line}")).collect();
        let verb = if *repeats == 1 { "repeats" } else { "repeat" };
        format!("{repeats} of {rows} rows {verb} a name from above ({})", examples.join(", "))
    }

    /// The notice that rows with the same name count as one player. `None` if no name repeats, or
    /// if the rows have nothing but a player and a score. `accepted` is the number of rows that
    /// were not refused.
    pub(crate) fn notice(
        &self,
        columns: &Columns,
        census: &Census,
        accepted: u64,
    ) -> Option<String> {
        if self.repeats == 0 || !(census.has_further_columns() || columns.has_unlisted_keys) {
            return None;
        }
        // Each answer is the player's columns with others added that tell more rows apart.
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
    /// The first id that was seen with each name.
    ids: BTreeMap<u64, u64>,
    /// The first line whose name an earlier row has with another id. Or the line at which the names
    /// became too many to compare their ids.
    id_conflict: Option<u64>,
    /// One for each of [`Columns::neighbours`], in that order.
    neighbours: Vec<Neighbour>,
    /// The first value of each column.
    first_values: Vec<u64>,
    /// Whether a further column has more than one value.
    varies: bool,
}

/// The different players' names, the different cells of one neighbour, and their different pairs.
/// Only rows in which that cell looks like a part of a name are counted.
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
        // A row with only a name and a score has nothing that could tell people apart.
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
            self.note_varying_columns(record, columns);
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

    /// Sets `varies` if a further column has another value here than in its first row.
    fn note_varying_columns(&mut self, record: &Record, columns: &Columns) {
        let taken = [Some(columns.player), Some(columns.score), columns.metadata];
        for (at, cell) in record.cells.iter().enumerate().take(SAMPLE_COLUMNS) {
            let value = hash(&cell.text);
            match self.first_values.get(at) {
                None => self.first_values.push(value),
                Some(first) if *first != value && !taken.contains(&Some(at)) => self.varies = true,
                Some(_) => {}
            }
        }
    }

    pub(crate) const fn has_repeats(&self) -> bool {
        self.tally.repeats > 0
    }

    /// Fails with the question if rows with the same name may be several people. `is_sorted` says
    /// whether the rows are in the order of their scores.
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

        // Each answer is a list of columns that together would form the player. The id is only one
        // answer among others, because it may number the rows and not the people.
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

    /// The two columns of the full name, first part first, if a neighbour has the rest of the name.
    fn full_name(&self, columns: &Columns) -> Option<Vec<usize>> {
        for (seen, &at) in self.neighbours.iter().zip(&columns.neighbours) {
            let tells_rows_apart = seen.pairs.len() > seen.names.len();
            if !tells_rows_apart {
                continue;
            }
            // The heading says so, as `Vorname` (first name) does beside `Name`.
            if columns.is_name_part(at) {
                return Some(vec![at, columns.player]);
            }
            // The neighbour may instead be the track in a log of games. There both players and
            // tracks recur in many combinations, so there are at least 1.5 times as many pairs as
            // there are players or tracks.
            let is_log = 3 * seen.names.len().max(seen.values.len()) <= 2 * seen.pairs.len();
            if !is_log {
                return Some(vec![columns.player, at]);
            }
        }
        None
    }

    /// Whether the file looks like a list of results, in which each person has one row.
    fn is_result_list(&self, columns: &Columns, is_sorted: bool) -> bool {
        let is_ranking = is_sorted && columns.names.first().is_some_and(|it| is_rank(it));
        // With ids, a repeat is the same person: a different id would be an `id_conflict`. The
        // heading `player` is what an export writes above ids.
        let has_ids = !self.ids.is_empty()
            || columns.names.get(columns.player).is_some_and(|it| it == "player");
        (is_ranking || self.tally.rare_repeat().is_some()) && self.varies && !has_ids
    }
}

/// Whether `text` could be another part of `name`: it begins with a letter, has no digits, and has
/// capitals exactly if `name` has. A date, a level or a remark mostly fails this test.
fn may_complete_name(name: &str, text: &str) -> bool {
    text.starts_with(char::is_alphabetic)
        && !text.contains(char::is_numeric)
        && text.contains(char::is_uppercase) == name.contains(char::is_uppercase)
}

fn hash(text: &str) -> u64 {
    xxh3_64(text.as_bytes())
}

/// A sentence about the keys that some rows of a JSON file lack, or nothing if there are none. No
/// answer includes such a key, although it may be the only one that tells the rows apart.
fn describe_optional_keys(columns: &Columns) -> String {
    let keys = columns.optional.iter().take(LISTED_MAX).map(|&at| quoted(&columns.names[at]));
    match Vec::from_iter(keys).join(", ") {
        keys if keys.is_empty() => keys,
        keys => format!(
            "\nSome rows lack {keys}: choosing such a key refuses them, so no answer joins one."
        ),
    }
}
