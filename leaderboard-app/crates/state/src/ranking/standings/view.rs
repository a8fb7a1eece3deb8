//! Read-only views of a ranking.

use std::sync::Arc;

use raft_state_machine::LogIndex;

use super::row::ERASED;
use super::{Place, RankCounter, Row, Standings};
use crate::encoding::digest::Digest;
use crate::ranking::names::{Matches, NameStore, Names};
use crate::ranking::ordered_index::Key;
use crate::ranking::sparse_array::SparseArray;
use crate::rules::Ranking;
use crate::types::{Player, Score};

/// A read-only view of a ranking, with the names of its players.
#[derive(Clone, Copy, Debug)]
pub struct Scores<'a> {
    standings: &'a Standings,
    names: &'a Names,
}

impl<'a> Scores<'a> {
    pub(crate) const fn new(standings: &'a Standings, names: &'a Names) -> Self {
        Self { standings, names }
    }

    /// The number of changes so far; the next change gets the next number as its `seq`.
    #[must_use]
    pub const fn changes(self) -> u64 {
        self.standings.seq
    }

    /// How equal scores are ranked. A sealed season may differ from its board.
    #[must_use]
    pub const fn ranking(self) -> Ranking {
        self.standings.ranking
    }

    /// The number of players.
    #[must_use]
    pub const fn len(self) -> u64 {
        self.standings.len()
    }

    /// Whether there are no players.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The line of a player, if there is one. O(log n).
    #[must_use]
    pub fn row_of(self, player: &Player) -> Option<Row<'a>> {
        self.any_row_of(player.as_str()).filter(|it| !it.hidden_by.any())
    }

    /// The row of a player, even a hidden one. O(log n).
    #[must_use]
    pub fn any_row_of(self, player: &str) -> Option<Row<'a>> {
        self.row_by_number(self.names.number_of(player)?)
    }

    pub(crate) fn row_by_number(self, player: u32) -> Option<Row<'a>> {
        self.standings.any_row_of(self.names.name_store(), player)
    }

    /// The score of a player, even a hidden one. O(1).
    #[must_use]
    pub fn score_of(self, player: &str) -> Option<Score> {
        Some(self.standings.player_place(self.names.number_of(player)?)?.score)
    }

    /// Whether the player has a row that is not hidden. O(1).
    #[must_use]
    pub fn ranks(self, player: &str) -> bool {
        let is_ranked =
            |it| self.standings.player_place(it).is_some() && !self.standings.is_hidden(it);
        self.names.number_of(player).is_some_and(is_ranked)
    }

    /// The ranked and the hidden rows, in the order of their places.
    pub fn all_rows(self) -> impl Iterator<Item = Row<'a>> {
        self.standings.all_rows(self.names.name_store())
    }

    /// The hidden rows, the best first.
    pub fn hidden_rows(self) -> impl Iterator<Item = Row<'a>> {
        self.standings.hidden_rows(self.names.name_store())
    }

    /// The number of hidden rows.
    #[must_use]
    pub fn hidden_len(self) -> u64 {
        self.standings.row_count() - self.len()
    }

    /// The ranked players with this id, or with a display name that begins so, the best match first.
    #[must_use]
    pub fn find_players(self, text: &str) -> Matches<'a> {
        let Self { standings, names } = self;
        names.search(text, |player| {
            let place = standings.player_place(player).filter(|_| !standings.is_hidden(player))?;
            Some(place.index_key(standings.order, 0))
        })
    }

    /// The digest of one player's score, or of its absence, for a conditional correction.
    #[must_use]
    pub fn score_digest(self, player: &str) -> Digest {
        self.standings.score_digest(self.names.number_of(player), player)
    }

    /// All lines in order, without the first `position` ones. O(log n) to start.
    pub fn rows_at(self, position: u64) -> impl Iterator<Item = Row<'a>> {
        self.standings.rows_after(self.names.name_store(), position)
    }

    /// All lines in order that stand strictly after a place, even if no player stands there now. A
    /// cursor needs this, because the player may leave that place. O(log n) to start.
    #[cfg(test)]
    pub(crate) fn rows_after(self, place: Place) -> impl Iterator<Item = Row<'a>> {
        self.rows_at(self.position_of(place).1)
    }

    /// How many players have a better rank than this one. O(log n).
    #[must_use]
    pub fn count_before_rank(self, rank: u64) -> u64 {
        let Standings { index, levels, ranking, .. } = self.standings;
        // The last key, or level, that is before the rank whatever the ties are.
        let Some(last) = rank.checked_sub(2) else { return 0 };
        let keys = if *ranking == Ranking::Dense { levels } else { index };
        match usize::try_from(last).ok().and_then(|last| keys.at_rank(last)) {
            None => self.len(),
            Some(_) if *ranking == Ranking::Ordinal => last + 1,
            Some(key) => index.count_before(Key::first_with(key.score + 1)) as u64,
        }
    }

    /// How many players stand before a place, and how many stand before or at it. O(log n).
    #[must_use]
    pub fn position_of(self, place: Place) -> (u64, u64) {
        let Standings { index, order, .. } = self.standings;
        // No two players share a place, so the highest possible player number comes after the one
        // that stands there.
        let [before, after] =
            [0, u32::MAX].map(|player| index.count_before(place.index_key(*order, player)));
        (before as u64, after as u64)
    }

    /// How many players have a better score. O(log n). Sums of it over several boards give the rank
    /// among all their players, which makes a sharded board possible.
    #[must_use]
    pub fn count_better_than(self, score: Score) -> u64 {
        self.standings.count_better_than(score)
    }

    /// How many players have that score or a better one. O(log n).
    #[must_use]
    pub fn count_not_worse_than(self, score: Score) -> u64 {
        self.standings.count_not_worse_than(score)
    }

    /// The first lines right after the entry at `index`: names and places in order. `None` if the
    /// history no longer reaches back to it.
    #[must_use]
    pub fn top_at(self, index: LogIndex, rows: usize) -> Option<Vec<(&'a str, Place)>> {
        let row = |key: Key| {
            (
                self.names.name_store().get(key.player),
                Place::from_index_key(key, self.standings.order),
            )
        };
        Some(self.standings.top_as_of_index(index, rows)?.into_iter().map(row).collect())
    }

    /// The digest of the ranking's rows.
    #[must_use]
    pub const fn digest(self) -> Digest {
        self.standings.ranked_digest()
    }

    /// The ranking as it is now, for a long read. O(1).
    #[must_use]
    pub fn capture(self) -> CapturedScores {
        let mut standings = self.standings.clone();
        standings.drop_history();
        CapturedScores { standings, names: self.names.name_store().clone() }
    }
}

/// A ranking at one moment. It does not change with the leaderboard, and shares the unchanged parts
/// with it.
#[derive(Debug)]
pub struct CapturedScores {
    standings: Standings,
    names: NameStore,
}

impl CapturedScores {
    /// All lines in order.
    pub fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.standings.rows_after(&self.names, 0)
    }

    /// The lines alone. O(n).
    #[must_use]
    pub fn into_lines(self) -> Lines {
        let Standings { index, order, ranking, metadata, .. } = self.standings;
        let mut lines = (Vec::with_capacity(index.len()), Vec::with_capacity(index.len()));
        lines.extend(
            index.iter_from(0).map(|key| (key.player, Place::from_index_key(key, order).score)),
        );
        Lines { players: lines.0, scores: lines.1, ranking, metadata, names: self.names }
    }
}

/// The lines of a ranking at one moment, for a slow reader. They take 12 bytes each, where a
/// [`CapturedScores`] comes to hold a whole ranking as scores change.
#[derive(Debug)]
pub struct Lines {
    players: Vec<u32>,
    scores: Vec<Score>,
    ranking: Ranking,
    metadata: SparseArray<Option<Arc<str>>>,
    names: NameStore,
}

/// One of the [`Lines`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Line<'a> {
    /// 1 is the best.
    pub rank: u64,
    /// Empty for an erased player.
    pub player: &'a str,
    /// The name to show.
    pub display_name: Option<&'a str>,
    /// In stored units.
    pub score: Score,
    /// JSON.
    pub metadata: Option<&'a str>,
}

impl Lines {
    /// The lines, best first.
    pub fn iter(&self) -> impl Iterator<Item = Line<'_>> {
        let mut ranks = RankCounter { ranking: self.ranking, last: None };
        self.players.iter().zip(&self.scores).zip(0..).map(move |((&player, &score), position)| {
            let name = Some(self.names.get(player)).filter(|name| !name.starts_with(ERASED));
            Line {
                rank: ranks.next_rank(position, score, || 1),
                player: name.unwrap_or_default(),
                display_name: self.names.display_name(player).map(|name| name.text),
                score,
                metadata: self.metadata.get(player).and_then(Option::as_deref),
            }
        })
    }
}
