//! People who share a name, and whom another column tells apart: an id, or the rest of the name.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use super::columns::Columns;
use super::headings::is_rank;
use super::{Cells, RowError, fatal_error, quoted};

/// Maximum number of names whose ids are compared.
const NAMES_MAX: usize = 1 << 22;

/// The number of different rows by which a neighbouring column is judged.
const PAIRS_MAX: usize = 1 << 17;

/// The search for namesakes in one file. It keeps texts as hashes.
#[derive(Default)]
pub(crate) struct Namesakes {
    ids: BTreeMap<u64, u64>,
    /// In the order of [`Columns::neighbours`]: the cells that look like a name, and those that
    /// could also be a club, a class or a start number.
    neighbours: Vec<[Neighbour; 2]>,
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
    /// Stops if a name has had another id: that may number people, or rows.
    pub(crate) fn observe(&mut self, cells: &Cells, columns: &Columns) -> Result<(), RowError> {
        let (line, player) = (cells.row.line, &*cells.row.player);
        self.neighbours.resize_with(columns.neighbours.len(), Default::default);
        for ([names, labels], value) in self.neighbours.iter_mut().zip(&cells.neighbours) {
            let is_name = may_complete_name(player, value);
            if is_name {
                names.add(line, player, value);
            }
            if is_name || !value.is_empty() && value.chars().all(char::is_alphanumeric) {
                labels.add(line, player, value);
            }
        }
        let Some(id) = cells.id.as_deref().map(hash) else { return Ok(()) };
        let what = if *self.ids.entry(hash(player)).or_insert(id) != id {
            format!("{} is above with another id", quoted(player))
        } else if self.ids.len() > NAMES_MAX {
            format!("there are more than {NAMES_MAX} names, whose ids cannot be compared")
        } else {
            return Ok(());
        };
        let id = columns.id.map_or_else(|| "id".to_owned(), |at| columns.name(at));
        let why = format!(
            "{what}: use --player-column {id} if each id is a player, or --player-column {} if \
             each name is",
            columns.name(columns.player)
        );
        fatal_error(line, why)
    }

    /// Asks if a neighbouring column tells rows of one name apart.
    pub(crate) fn check(&self, columns: &Columns, is_sorted: bool) -> Result<(), RowError> {
        // A ranking has each player once.
        let is_ranking = is_sorted && columns.names.first().is_some_and(|it| is_rank(it));
        let telling =
            self.neighbours.iter().zip(&columns.neighbours).filter_map(|([seen, labels], at)| {
                if is_ranking && *at > 0 {
                    return Some((labels.conflict.as_ref()?, *at));
                }
                // In a log of games, both players and tracks recur, in many combinations.
                let is_log = 3 * seen.names.len().max(seen.values.len()) <= 2 * seen.pairs.len();
                Some((
                    seen.conflict.as_ref().filter(|_| !is_log || columns.is_name_part(*at))?,
                    *at,
                ))
            });
        let Some(((line, name), other)) = telling.clone().next() else { return Ok(()) };
        let orders = telling.flat_map(|(_, at)| [[at, columns.player], [columns.player, at]]);
        let joined: Vec<_> =
            orders.map(|it| format!("--player-column {}", columns.joined_name(&it))).collect();
        let why = format!(
            "{name} is above with another value in column {}: use {} if these are different \
             players, or --player-column {} if they are one",
            columns.name(other),
            joined.join(" or "),
            columns.name(columns.player)
        );
        fatal_error(*line, why)
    }
}

/// Whether a text is written as the name is, unlike a date, a level or a remark.
fn may_complete_name(name: &str, text: &str) -> bool {
    text.starts_with(char::is_alphabetic)
        && !text.contains(char::is_numeric)
        && text.contains(char::is_uppercase) == name.contains(char::is_uppercase)
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}
