//! The difference between two lists, which is small even if a player enters at the top.
//!
//! It names only players that are new, have another score, metadata or display name, or are gone. All others keep
//! their order, and shift. It has no ranks: a client with the whole list knows them.

use std::collections::{HashMap, HashSet};

use serde::Serialize;

use super::list::{ListedPlayer, RowJson, Shown};

/// How to change a list: first remove all named players, then insert the rows one after the other.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Delta<'a> {
    /// Players that are no longer on the list.
    pub(crate) gone: Vec<&'a str>,
    /// Players that are new on the list or have changed, from the top to the bottom.
    pub(crate) rows: Vec<InsertedRow<'a>>,
}

/// A player who takes a place.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct InsertedRow<'a> {
    /// The number of players before this one.
    pub(crate) at: usize,
    #[serde(flatten)]
    pub(crate) row: RowJson<'a>,
}

/// The difference between two lists of one ranking; `None` if they are equal.
///
/// Places have a fixed order, and are never given twice. So players with the same place on both
/// lists are in the same order on both, and there is no need to search for common parts.
pub(crate) fn diff<'a>(
    before: impl Iterator<Item = (&'a str, Shown<'a>)>,
    after: &'a [ListedPlayer],
) -> Option<Delta<'a>> {
    let mut before: Vec<_> = before.collect();
    let were: HashMap<_, _> = before.iter().copied().collect();
    let is_new =
        |(_, line): &(usize, &ListedPlayer)| were.get(&*line.player) != Some(&line.shown());
    let rows = after
        .iter()
        .enumerate()
        .filter(is_new)
        .map(|(at, line)| InsertedRow { at, row: line.to_json() });
    let rows: Vec<InsertedRow<'_>> = rows.collect();
    // Nobody is new, and the lists have the same length, so nobody is gone.
    if rows.is_empty() && before.len() == after.len() {
        return None;
    }
    let are: HashSet<&str> = after.iter().map(|line| &*line.player).collect();
    before.retain(|(player, _)| !are.contains(player));
    Some(Delta { gone: before.into_iter().map(|(player, _)| player).collect(), rows })
}

#[cfg(test)]
pub(crate) mod tests;
