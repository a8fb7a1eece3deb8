//! One ranking: the score and the place of each player.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::BufMut;
use raft_state_machine::{LogIndex, Timestamp};

use super::sparse_array::SparseArray;
use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::hiding::HiddenBy;
use crate::ranking::arc_allocation_size;
use crate::ranking::names::NameStore;
use crate::ranking::ordered_index::{Key, OrderedIndex};
pub use crate::ranking::place::Place;
use crate::ranking::place::{Slot, sort_key};
use crate::ranking::recent_changes::{History, PlaceChange, RecentChanges};
use crate::rules::{Order, Ranking, Rules};
use crate::types::{BoardId, Score};

mod builder;
mod hidden;
mod row;
mod stored;
mod truncate;
mod view;
pub(crate) use builder::StandingsBuilder;
pub use row::Row;
pub(crate) use row::erased_player_name;
pub use view::{CapturedScores, Line, Lines, Scores};

/// The index of this many players, 7 MB, mostly stays in the processor's cache: a second descent to
/// prefetch its leaves costs more than it saves.
const CACHED_PLAYERS_MAX: u64 = 1 << 18;

/// The scope of a ranking: a board for all time, or one of its seasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RankingScope {
    pub(crate) board: BoardId,
    pub(crate) season: Option<Arc<str>>,
}

/// The state of a ranking. It identifies players by number; [`Names`] has their names. A clone
/// takes O(1), and does not change with the original.
///
/// Invariants: `index` has exactly the players of `places` who are not in `hidden`, each at its place;
/// every `seq` is unique and at most `self.seq`; `levels` has one key for each score in `index` if
/// ranks are dense, and none otherwise; `rows_digest` is that of the ranked rows,
/// `hidden_digest` that of the others, and `own_digest` that of `scope` and `seq`.
#[derive(Clone, Debug)]
pub(crate) struct Standings {
    scope: RankingScope,
    order: Order,
    ranking: Ranking,
    /// The number of changes so far.
    seq: u64,
    /// The places, by player.
    places: SparseArray<Slot>,
    index: OrderedIndex,
    levels: OrderedIndex,
    metadata: SparseArray<Option<Arc<str>>>,
    /// The memory of the texts in `metadata` and `hidden`.
    text_bytes: usize,
    rows_digest: Digest,
    hidden: SparseArray<HiddenBy>,
    hidden_digest: Digest,
    own_digest: Digest,
    history: History,
}

impl Standings {
    /// Creates a ranking without players.
    pub(crate) fn new(scope: RankingScope, rules: &Rules) -> Self {
        Self::empty_with_change_count(scope, rules, 0)
    }

    /// Creates a ranking without players that has had `seq` changes.
    pub(crate) fn empty_with_change_count(scope: RankingScope, rules: &Rules, seq: u64) -> Self {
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
            text_bytes: 0,
            rows_digest: Digest::default(),
            hidden: SparseArray::default(),
            hidden_digest: Digest::default(),
            history: History::default(),
        }
    }

    /// The digest of the rows, and of the ranking itself.
    pub(crate) const fn digest(&self) -> Digest {
        self.ranked_digest().and(self.hidden_digest)
    }

    /// The same without the hidden rows.
    pub(crate) const fn ranked_digest(&self) -> Digest {
        self.rows_digest.and(self.own_digest)
    }

    pub(crate) const fn ranking(&self) -> Ranking {
        self.ranking
    }

    /// Takes these ranks if they have the same index as the present ones. No row changes its place.
    pub(crate) fn switch_ranking(&mut self, ranking: Ranking) {
        if self.ranking.counterpart() == Some(ranking) {
            self.ranking = ranking;
        }
    }

    /// The number of changes so far.
    pub(crate) const fn change_count(&self) -> u64 {
        self.seq
    }

    /// The number of ranked players.
    pub(crate) const fn len(&self) -> u64 {
        self.index.len() as u64
    }

    /// An estimate of the memory that the ranking points to, without names. O(1).
    pub(crate) fn memory_bytes(&self) -> usize {
        let indexes = self.index.memory_bytes() + self.levels.memory_bytes();
        indexes
            + self.places.memory_bytes()
            + self.metadata.memory_bytes()
            + self.text_bytes
            + self.hidden.memory_bytes()
    }

    /// The places of all players.
    pub(crate) const fn player_places(&self) -> &SparseArray<Slot> {
        &self.places
    }

    /// The place of a player, even a hidden one.
    pub(crate) fn player_place(&self, player: u32) -> Option<Place> {
        self.slot_of(player).map(Slot::place)
    }

    fn slot_of(&self, player: u32) -> Option<Slot> {
        self.places.get(player).copied()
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
    pub(crate) fn set_score(
        &mut self,
        player: u32,
        name: &str,
        score: Score,
        time: Option<Timestamp>,
        by: LogIndex,
    ) -> u64 {
        let now = Slot::new(Place { score, seq: self.seq + 1 }, time);
        let before = self.places.insert(player, now);
        let before =
            if before.exists() { self.unlink(player, name, before) } else { Place::default() };
        let position = self.link(player, name, now);
        self.record_change(PlaceChange { index: by, player, before });
        self.rank_at(position as u64, score)
    }

    /// Adds a slot to its digest and, unless it is hidden, to the ranks. Returns its position.
    fn link(&mut self, player: u32, name: &str, slot: Slot) -> usize {
        let (key, is_hidden) = (slot.place().index_key(self.order, player), self.is_hidden(player));
        self.update_player_digest(Digest::add, is_hidden, name, slot);
        if is_hidden {
            return self.index.count_before(key);
        }
        if self.ranking == Ranking::Dense {
            self.levels.insert(Key::first_with(key.score));
        }
        self.index.insert(key).expect("no other place has this number")
    }

    /// The inverse of [`link`](Self::link). Returns the place in the ranks, the default if it had none.
    fn unlink(&mut self, player: u32, name: &str, slot: Slot) -> Place {
        let (place, is_hidden) = (slot.place(), self.is_hidden(player));
        self.update_player_digest(Digest::remove, is_hidden, name, slot);
        if is_hidden {
            return Place::default();
        }
        self.index.remove(place.index_key(self.order, player));
        self.prune_dense_rank_score(place.score);
        place
    }

    /// Removes a player. Returns false if there is none.
    pub(crate) fn remove(&mut self, player: u32, name: &str, by: LogIndex) -> bool {
        let Some(before) = self.take(player, name) else { return false };
        self.record_change(PlaceChange { index: by, player, before });
        true
    }

    /// Takes out all of a player's row, and returns as [`unlink`](Self::unlink) does.
    fn take(&mut self, player: u32, name: &str) -> Option<Place> {
        let before = self.unlink(player, name, self.slot_of(player)?);
        self.places.take(player);
        self.set_metadata(player, name, None);
        self.set_causes(player, name, HiddenBy::default());
        Some(before)
    }

    /// The inverse of [`take`](Self::take).
    fn put(
        &mut self,
        (player, name): (u32, &str),
        slot: Slot,
        metadata: Option<&str>,
        hidden_by: HiddenBy,
    ) {
        self.set_causes(player, name, hidden_by);
        self.places.insert(player, slot);
        self.link(player, name, slot);
        self.set_metadata(player, name, metadata);
    }

    /// Gives the row of one player to another one, who has none.
    pub(crate) fn rename(&mut self, from: (u32, &str), to: (u32, &str), by: LogIndex) {
        let Some(slot) = self.slot_of(from.0) else { return };
        let (metadata, hidden_by) =
            (self.metadata_of(from.0).map(str::to_owned), self.hidden_by(from.0));
        self.remove(from.0, from.1, by);
        self.put(to, slot, metadata.as_deref(), hidden_by);
        self.record_change(PlaceChange { index: by, player: to.0, before: Place::default() });
    }

    /// Puts a player without a place at one whose `seq` no other has. That is no change of its own.
    pub(crate) fn insert(&mut self, player: u32, row: Row<'_>) {
        self.put((player, row.player), row.slot(), row.metadata, row.hidden_by);
    }

    fn record_change(&mut self, change: PlaceChange) {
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

    /// Lets a clone go on with the history of its original, which must not change any more.
    pub(crate) fn continue_history_of(&mut self, original: &Self) {
        self.history = original.history.continued();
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
            Some(metadata) => {
                self.text_bytes += arc_allocation_size(metadata.len());
                self.metadata.insert(player, Some(Arc::from(metadata)))
            }
            None => self.metadata.take(player),
        };
        if let Some(before) = before {
            self.text_bytes -= arc_allocation_size(before.len());
            self.update_metadata_digest(Digest::remove, self.is_hidden(player), name, &before);
        }
        if let Some(metadata) = metadata {
            self.update_metadata_digest(Digest::add, self.is_hidden(player), name, metadata);
        }
    }

    pub(crate) fn metadata_of(&self, player: u32) -> Option<&str> {
        self.metadata.get(player)?.as_deref()
    }

    /// The ranked rows in order, without the first `position` ones.
    pub(crate) fn rows_after<'a>(
        &'a self,
        texts: &'a NameStore,
        position: u64,
    ) -> impl Iterator<Item = Row<'a>> {
        let start = usize::try_from(position).unwrap_or(usize::MAX);
        let mut ranks = RankCounter { ranking: self.ranking, last: None };
        self.index.iter_from(start).zip(position..).map(move |(key, position)| {
            let place = Place::from_index_key(key, self.order);
            let rank =
                ranks.next_rank(position, place.score, || self.rank_at(position, place.score));
            self.ranked_row(texts, key.player, place, rank)
        })
    }

    fn ranked_row<'a>(
        &'a self,
        texts: &'a NameStore,
        player: u32,
        place: Place,
        rank: u64,
    ) -> Row<'a> {
        Row {
            rank,
            player: texts.get(player),
            place,
            metadata: self.metadata_of(player),
            time: self.slot_of(player).and_then(Slot::time),
            display_name: texts.display_name(player).map(|it| it.text),
            hidden_by: HiddenBy::default(),
        }
    }

    /// The row of a player, even a hidden one.
    fn any_row_of<'a>(&'a self, texts: &'a NameStore, player: u32) -> Option<Row<'a>> {
        let place = self.player_place(player)?;
        let row = self.ranked_row(texts, player, place, self.rank_of(player, place));
        Some(Row { hidden_by: self.hidden_by(player), ..row })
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

    fn score_digest(&self, player: Option<u32>, name: &str) -> Digest {
        let mut digest = Digest::default();
        let slot = player.and_then(|player| self.slot_of(player)).unwrap_or_default();
        self.scope.with_player_bytes(name, slot, |bytes| digest.add(bytes));
        let metadata = player.and_then(|player| self.metadata_of(player));
        digest.add(&self.scope.metadata_bytes(name, metadata.unwrap_or_default()));
        digest
    }

    fn update_player_digest(&mut self, hash: Hash, is_hidden: bool, name: &str, slot: Slot) {
        let digest = if is_hidden { &mut self.hidden_digest } else { &mut self.rows_digest };
        self.scope.with_player_bytes(name, slot, |bytes| hash(digest, bytes));
    }

    fn update_metadata_digest(&mut self, hash: Hash, is_hidden: bool, name: &str, metadata: &str) {
        let digest = if is_hidden { &mut self.hidden_digest } else { &mut self.rows_digest };
        hash(digest, &self.scope.metadata_bytes(name, metadata));
    }
}

/// [`Digest::add`] or [`Digest::remove`].
type Hash = fn(&mut Digest, &[u8]);

impl RankingScope {
    /// The digest of a ranked row.
    fn row_digest(&self, name: &str, slot: Slot, metadata: Option<&str>) -> Digest {
        let mut digest = Digest::default();
        self.with_player_bytes(name, slot, |bytes| digest.add(bytes));
        if let Some(metadata) = metadata {
            digest.add(&self.metadata_bytes(name, metadata));
        }
        digest
    }

    /// A player for a digest: `p`, board, player, score, seq, and the time if it is known. For a
    /// season: `q`, and the season after the board.
    fn with_player_bytes(&self, name: &str, slot: Slot, take: impl FnOnce(&[u8])) {
        let put = |bytes: &mut &mut [u8]| {
            self.encode_into(bytes, b'p', b'q');
            codec::put_short_string(bytes, name);
            bytes.put_i64_le(slot.place().score.get());
            bytes.put_u64_le(slot.place().seq);
            slot.time().iter().for_each(|time| bytes.put_u64_le(time.0));
        };
        codec::with_stack_buffer(put, take);
    }

    /// Metadata for a digest: `m`, board, player, metadata. For a season: `n`, and the season after
    /// the board.
    fn metadata_bytes(&self, name: &str, metadata: &str) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(codec::SMALL_BYTES_MAX + metadata.len());
        self.encode_into(&mut bytes, b'm', b'n');
        codec::put_short_string(&mut bytes, name);
        bytes.extend_from_slice(metadata.as_bytes());
        bytes
    }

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

#[cfg(test)]
mod tests;
