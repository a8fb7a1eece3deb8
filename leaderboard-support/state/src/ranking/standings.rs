//! One ranking: the score and the place of each player.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::BufMut;
use raft_state_machine::LogIndex;

use super::sparse_array::SparseArray;
use crate::discard::drop_in_background;
use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::ranking::arc_allocation_size;
use crate::ranking::history::{Change, History, RecentChanges};
use crate::ranking::names::{NameStore, Names};
use crate::ranking::ordered_index::{Key, OrderedIndex};
pub use crate::ranking::place::Place;
use crate::ranking::place::sort_key;
use crate::rules::{Order, Ranking, Rules};
use crate::types::{BoardId, Player, Score};

mod builder;
mod row;
pub(crate) use builder::StandingsBuilder;
use row::ERASED;
pub use row::Row;
pub(crate) use row::erased_player_name;

/// With more players to remove than this, [`Standings::truncate_to_capacity`] builds a new index.
const REMOVED_ONE_BY_ONE: u64 = 1000;

/// The index of this many players, 7 MB, mostly stays in the processor's cache: a second descent to
/// prefetch its leaves costs more than it saves.
const CACHED_PLAYERS_MAX: u64 = 1 << 18;

/// The scope of a ranking: a board for all time, or one of its seasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Scope {
    pub(crate) board: BoardId,
    pub(crate) season: Option<Arc<str>>,
}

/// The state of a ranking. It identifies players by number; [`Names`] has their names. A clone
/// takes O(1), and does not change with the original.
///
/// Invariants: `index` has exactly the players of `places`, each at its place; every `seq` is
/// unique and at most `self.seq`; `levels` has one key for each existing score if ranks are dense,
/// and none otherwise; `records_digest` is that of places and metadata, and `own_digest` that of
/// `scope` and `seq`.
#[derive(Clone, Debug)]
pub(crate) struct Standings {
    scope: Scope,
    order: Order,
    ranking: Ranking,
    /// The number of changes so far.
    seq: u64,
    /// The places, by player. A player without a place has the default value, or no value.
    places: SparseArray<Place>,
    index: OrderedIndex,
    levels: OrderedIndex,
    metadata: SparseArray<Option<Arc<str>>>,
    /// The memory of the texts in `metadata`.
    metadata_bytes: usize,
    records_digest: Digest,
    own_digest: Digest,
    history: History,
}

impl Standings {
    /// Creates a ranking without players.
    pub(crate) fn new(scope: Scope, rules: &Rules) -> Self {
        Self::empty_with_change_count(scope, rules, 0)
    }

    /// Creates a ranking without players that has had `seq` changes.
    pub(crate) fn empty_with_change_count(scope: Scope, rules: &Rules, seq: u64) -> Self {
        Self {
            own_digest: scope.digest_with_change_count(seq),
            scope,
            order: rules.order,
            ranking: rules.ranking,
            seq,
            places: SparseArray::default(),
            index: OrderedIndex::default(),
            levels: OrderedIndex::default(),
            metadata: SparseArray::default(),
            metadata_bytes: 0,
            records_digest: Digest::default(),
            history: History::default(),
        }
    }

    /// The digest of the records, and of the ranking itself.
    pub(crate) const fn digest(&self) -> Digest {
        self.records_digest.and(self.own_digest)
    }

    /// The number of changes so far.
    pub(crate) const fn change_count(&self) -> u64 {
        self.seq
    }

    /// The number of players.
    pub(crate) const fn len(&self) -> u64 {
        self.index.len() as u64
    }

    /// An estimate of the memory of the ranking, without names. O(1).
    pub(crate) const fn memory_bytes(&self) -> usize {
        let indexes = self.index.memory_bytes() + self.levels.memory_bytes();
        size_of::<Self>()
            + indexes
            + self.places.memory_bytes()
            + self.metadata.memory_bytes()
            + self.metadata_bytes
    }

    /// The places of all players.
    pub(crate) const fn player_places(&self) -> &SparseArray<Place> {
        &self.places
    }

    /// The place of a player, if there is one.
    pub(crate) fn player_place(&self, player: u32) -> Option<Place> {
        self.places.get(player).copied().filter(|place| place.exists())
    }

    /// How many players would stand before a new one with this score.
    pub(crate) fn count_not_worse_than(&self, score: Score) -> u64 {
        self.index.count_before(Key::first_with(sort_key(score, self.order) + 1)) as u64
    }

    /// How many players have a better score.
    pub(crate) fn count_better_than(&self, score: Score) -> u64 {
        self.index.count_before(Key::first_with(sort_key(score, self.order))) as u64
    }

    /// Reads the places that [`set_score`](Self::set_score) will change for these scores, so that the processor
    /// waits for all of them together and not for one after the other.
    pub(crate) fn prefetch(&self, rules: &Rules, scores: &[(Option<u32>, Score)]) {
        self.places.prefetch(scores.iter().filter_map(|(player, _)| *player));
        let before: Vec<Option<Place>> =
            scores.iter().map(|(player, _)| self.player_place((*player)?)).collect();
        if self.len() <= CACHED_PLAYERS_MAX {
            std::hint::black_box(before);
            return;
        }
        let keys = scores.iter().zip(before).flat_map(|((player, score), before)| {
            let next = rules.next_score(before.map(|place| place.score), *score);
            let next = next.map(|score| Place { score, seq: self.seq + 1 });
            let key = |place: Place| place.index_key(self.order, player.unwrap_or_default());
            [before.map(key), next.map(key)].into_iter().flatten()
        });
        self.index.prefetch(&keys.collect::<Vec<_>>());
    }

    /// Changes the score of a player, and returns the rank.
    pub(crate) fn set_score(&mut self, player: u32, name: &str, score: Score, by: LogIndex) -> u64 {
        let now = Place { score, seq: self.seq + 1 };
        let before = std::mem::replace(self.places.get_mut(player), now);
        if before.exists() {
            self.index.remove(before.index_key(self.order, player));
            self.prune_dense_rank_score(before.score);
            self.update_player_digest(Digest::remove, name, before);
        }
        let key = now.index_key(self.order, player);
        let position = self.index.insert(key).expect("no change had this number before");
        if self.ranking == Ranking::Dense {
            self.levels.insert(Key::first_with(key.score));
        }
        self.update_player_digest(Digest::add, name, now);
        self.record_change(Change { index: by, player, before });
        self.rank_at(position as u64, score)
    }

    /// Removes a player. Returns false if there is none.
    pub(crate) fn remove(&mut self, player: u32, name: &str, by: LogIndex) -> bool {
        let Some(before) = self.player_place(player) else { return false };
        self.places.take(player);
        self.index.remove(before.index_key(self.order, player));
        self.prune_dense_rank_score(before.score);
        self.update_player_digest(Digest::remove, name, before);
        self.set_metadata(player, name, None);
        self.record_change(Change { index: by, player, before });
        true
    }

    /// Gives the place and the metadata of one player to another one, who has none.
    pub(crate) fn rename(&mut self, from: (u32, &str), to: (u32, &str), by: LogIndex) {
        let Some(place) = self.player_place(from.0) else { return };
        let metadata = self.metadata_of(from.0).map(str::to_owned);
        self.remove(from.0, from.1, by);
        self.insert_at(to, place, metadata.as_deref());
        self.record_change(Change { index: by, player: to.0, before: Place::default() });
    }

    /// Puts a player without a place at one whose `seq` no other has. That is no change of its own.
    pub(crate) fn insert_at(
        &mut self,
        (player, name): (u32, &str),
        place: Place,
        metadata: Option<&str>,
    ) {
        *self.places.get_mut(player) = place;
        let key = place.index_key(self.order, player);
        self.index.insert(key).expect("the place is free");
        if self.ranking == Ranking::Dense {
            self.levels.insert(Key::first_with(key.score));
        }
        self.update_player_digest(Digest::add, name, place);
        self.set_metadata(player, name, metadata);
    }

    /// Removes all players after the best `capacity` ones.
    pub(crate) fn truncate_to_capacity(&mut self, capacity: u64, texts: &NameStore, by: LogIndex) {
        if self.len().saturating_sub(capacity) > REMOVED_ONE_BY_ONE {
            return self.bulk_truncate(capacity, texts, by);
        }
        while self.len() > capacity {
            let last = self.index.at_rank(self.index.len() - 1).expect("there are some");
            self.remove(last.player, texts.get(last.player), by);
        }
    }

    /// Has the effect of removing all players after the best `capacity` ones one by one, the last
    /// one first, but takes a fraction of the time.
    fn bulk_truncate(&mut self, capacity: u64, texts: &NameStore, by: LogIndex) {
        let capacity = usize::try_from(capacity).expect("there are more players in memory");
        let kept = || self.index.iter_from(0).take(capacity);
        let ascend = "the players were in order before";
        let index = OrderedIndex::from_ascending(kept()).expect(ascend);
        if self.ranking == Ranking::Dense {
            let mut levels: Vec<_> = kept().map(|key| Key::first_with(key.score)).collect();
            levels.dedup();
            self.levels = OrderedIndex::from_ascending(levels).expect(ascend);
        }
        let before = std::mem::replace(&mut self.index, index);
        for key in before.iter_from(capacity) {
            let name = texts.get(key.player);
            let place = self.places.take(key.player);
            self.update_player_digest(Digest::remove, name, place);
            self.set_metadata(key.player, name, None);
        }
        self.add_to_change_count((before.len() - capacity) as u64);
        self.start_history_at(by);
        drop_in_background(before);
    }

    fn record_change(&mut self, change: Change) {
        self.add_to_change_count(1);
        self.history.push(change);
    }

    fn add_to_change_count(&mut self, changes: u64) {
        self.seq += changes;
        self.own_digest = self.scope.digest_with_change_count(self.seq);
    }

    /// Keeps the changes by the entry `next` and all later ones in `recent`, for
    /// [`Scores::top_at`].
    pub(crate) fn attach_history(&mut self, recent: &Arc<RecentChanges>, next: LogIndex) {
        self.history.attach_to_buffer(recent, next);
    }

    /// Records the entry that created this ranking, without players.
    pub(crate) fn start_history_at(&mut self, index: LogIndex) {
        self.history = History::beginning_at(index);
    }

    /// Drops the history: there will be no changes, so it is not needed.
    pub(crate) fn drop_history(&mut self) {
        self.history = History::default();
    }

    /// Removes the level of a score that a player has left, if no other player has that score.
    fn prune_dense_rank_score(&mut self, score: Score) {
        if self.ranking == Ranking::Dense
            && self.count_better_than(score) == self.count_not_worse_than(score)
        {
            self.levels.remove(Key::first_with(sort_key(score, self.order)));
        }
    }

    /// The rank of a player with this score and `position` players ahead.
    fn rank_at(&self, position: u64, score: Score) -> u64 {
        1 + match self.ranking {
            Ranking::Ordinal => position,
            Ranking::Competition => self.count_better_than(score),
            Ranking::Dense => {
                self.levels.count_before(Key::first_with(sort_key(score, self.order))) as u64
            }
        }
    }

    /// The rank of a player at this place.
    pub(crate) fn rank_of(&self, player: u32, place: Place) -> u64 {
        let position = match self.ranking {
            Ranking::Ordinal => self.index.count_before(place.index_key(self.order, player)) as u64,
            Ranking::Competition | Ranking::Dense => 0,
        };
        self.rank_at(position, place.score)
    }

    /// Sets the metadata of the player's score.
    pub(crate) fn set_metadata(&mut self, player: u32, name: &str, metadata: Option<&str>) {
        let before = self.metadata_of(player);
        if before == metadata {
            return;
        }
        let before = match metadata {
            Some(metadata) => self.replace_metadata(player, metadata),
            None => self.metadata.take(player),
        };
        if let Some(before) = before {
            self.metadata_bytes -= arc_allocation_size(before.len());
            self.update_metadata_digest(Digest::remove, name, &before);
        }
        if let Some(metadata) = metadata {
            self.update_metadata_digest(Digest::add, name, metadata);
        }
    }

    fn replace_metadata(&mut self, player: u32, metadata: &str) -> Option<Arc<str>> {
        self.metadata_bytes += arc_allocation_size(metadata.len());
        self.metadata.get_mut(player).replace(Arc::from(metadata))
    }

    pub(crate) fn metadata_of(&self, player: u32) -> Option<&str> {
        self.metadata.get(player)?.as_deref()
    }

    /// All lines in order, without the first `position` ones.
    pub(crate) fn rows_after<'a>(
        &'a self,
        texts: &'a NameStore,
        position: u64,
    ) -> impl Iterator<Item = Row<'a>> {
        let start = usize::try_from(position).unwrap_or(usize::MAX);
        let mut ranks = RankCounter { ranking: self.ranking, last: None };
        self.index.iter_from(start).zip(position..).map(move |(key, position)| {
            let place = Place::from_index_key(key, self.order);
            Row {
                rank: ranks
                    .next_rank(position, place.score, || self.rank_at(position, place.score)),
                player: texts.get(key.player),
                place,
                metadata: self.metadata_of(key.player),
            }
        })
    }

    /// The first places right after the entry at `index`; `None` if the history no longer reaches
    /// back to it. The time depends on the number of changes since and of `rows`, not on the number
    /// of players.
    pub(crate) fn top_as_of_index(&self, index: LogIndex, rows: usize) -> Option<Vec<Key>> {
        // Changes come from the newest to the oldest, so the oldest change of a player sets the
        // earlier place.
        let mut moved = HashMap::new();
        for change in self.history.changes_since(index)? {
            moved.insert(change.player, change.before);
        }
        let were = moved.iter().filter(|(_, before)| before.exists());
        let mut were: Vec<Key> =
            were.map(|(player, before)| before.index_key(self.order, *player)).collect();
        were.sort_unstable();
        let mut were = were.into_iter().peekable();
        let stayed = self.index.iter_from(0).filter(|key| !moved.contains_key(&key.player));
        let mut stayed = stayed.peekable();
        let next = || match (were.peek(), stayed.peek()) {
            (Some(was), Some(stays)) if was < stays => were.next(),
            (Some(_), None) => were.next(),
            _ => stayed.next(),
        };
        Some(std::iter::from_fn(next).take(rows).collect())
    }

    /// Hashes a player: `p`, board, player, score, seq. For a season: `q`, and the season after the
    /// board.
    fn update_player_digest(&mut self, hash: fn(&mut Digest, &[u8]), name: &str, place: Place) {
        let put = |bytes: &mut &mut [u8]| {
            self.scope.encode_into(bytes, b'p', b'q');
            codec::put_short_string(bytes, name);
            bytes.put_i64_le(place.score.get());
            bytes.put_u64_le(place.seq);
        };
        codec::with_stack_buffer(put, |bytes| hash(&mut self.records_digest, bytes));
    }

    /// Hashes the metadata of a score: `m`, board, player, metadata. For a season: `n`, and the
    /// season after the board.
    fn update_metadata_digest(&mut self, hash: fn(&mut Digest, &[u8]), name: &str, metadata: &str) {
        let mut bytes = Vec::new();
        self.scope.encode_into(&mut bytes, b'm', b'n');
        codec::put_short_string(&mut bytes, name);
        bytes.extend_from_slice(metadata.as_bytes());
        hash(&mut self.records_digest, &bytes);
    }
}

impl Scope {
    /// Hashes a ranking: `b`, board, number of changes. For a season: `s`, board, season, number of
    /// changes.
    fn digest_with_change_count(&self, changes: u64) -> Digest {
        let mut digest = Digest::default();
        let put = |bytes: &mut &mut [u8]| {
            self.encode_into(bytes, b'b', b's');
            bytes.put_u64_le(changes);
        };
        codec::with_stack_buffer(put, |bytes| digest.add(bytes));
        digest
    }

    fn encode_into(&self, bytes: &mut impl BufMut, of_board: u8, of_season: u8) {
        bytes.put_u8(if self.season.is_some() { of_season } else { of_board });
        codec::put_short_string(bytes, self.board.as_str());
        if let Some(season) = &self.season {
            codec::put_short_string(bytes, season);
        }
    }
}

/// Computes the ranks of consecutive lines.
struct RankCounter {
    ranking: Ranking,
    last: Option<(Score, u64)>,
}

impl RankCounter {
    /// The rank of the next line, which has `position` lines before it. `first` computes the rank
    /// of the first line.
    fn next_rank(&mut self, position: u64, score: Score, first: impl FnOnce() -> u64) -> u64 {
        if self.ranking == Ranking::Ordinal {
            return position + 1;
        }
        let rank = match self.last {
            None => first(),
            Some((last, rank)) if last == score => rank,
            Some((_, rank)) if self.ranking == Ranking::Dense => rank + 1,
            Some(_) => position + 1,
        };
        self.last = Some((score, rank));
        rank
    }
}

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
        let number = self.names.number_of(player.as_str())?;
        let place = self.standings.player_place(number)?;
        Some(Row {
            rank: self.standings.rank_of(number, place),
            player: self.names.name_store().get(number),
            place,
            metadata: self.standings.metadata_of(number),
        })
    }

    /// All lines in order, without the first `position` ones. O(log n) to start.
    pub fn rows_at(self, position: u64) -> impl Iterator<Item = Row<'a>> {
        self.standings.rows_after(self.names.name_store(), position)
    }

    /// All lines in order that stand strictly after a place, even if no player stands there now. A
    /// cursor needs this, because the player may leave that place. O(log n) to start.
    pub fn rows_after(self, place: Place) -> impl Iterator<Item = Row<'a>> {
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

    /// The digest of the ranking's records.
    #[must_use]
    pub const fn digest(self) -> Digest {
        self.standings.digest()
    }

    /// The ranking as it is now, for a long read. O(1).
    #[doc(hidden)]
    #[must_use]
    pub fn capture(self) -> CapturedScores {
        let mut standings = self.standings.clone();
        standings.drop_history();
        CapturedScores { standings, names: self.names.name_store().clone() }
    }
}

/// A ranking at one moment. It does not change with the leaderboard, and shares the unchanged parts
/// with it.
#[doc(hidden)]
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
        let Standings { index, order, metadata, .. } = self.standings;
        let mut lines = (Vec::with_capacity(index.len()), Vec::with_capacity(index.len()));
        lines.extend(
            index.iter_from(0).map(|key| (key.player, Place::from_index_key(key, order).score)),
        );
        Lines { players: lines.0, scores: lines.1, metadata, names: self.names }
    }
}

/// The lines of a ranking at one moment, for a slow reader. They take 12 bytes each, where a
/// [`CapturedScores`] comes to hold a whole ranking as scores change.
#[doc(hidden)]
#[derive(Debug)]
pub struct Lines {
    players: Vec<u32>,
    scores: Vec<Score>,
    metadata: SparseArray<Option<Arc<str>>>,
    names: NameStore,
}

impl Lines {
    /// Player, score and metadata, in order. An erased player has an empty name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Score, Option<&str>)> {
        self.players.iter().zip(&self.scores).map(|(player, score)| {
            let name = Some(self.names.get(*player)).filter(|name| !name.starts_with(ERASED));
            (
                name.unwrap_or_default(),
                *score,
                self.metadata.get(*player).and_then(Option::as_deref),
            )
        })
    }
}

#[cfg(test)]
mod tests;
