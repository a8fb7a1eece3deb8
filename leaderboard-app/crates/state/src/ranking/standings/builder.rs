//! Restores a ranking from its lines, or only checks them.

use std::sync::Arc;

use super::{RankingScope, Row, Standings};
use crate::encoding::codec::DecodeError;
use crate::encoding::digest::Digest;
use crate::ranking::ordered_index::{Builder, Key, OrderedIndex};
use crate::ranking::place::Slot;
use crate::ranking::{arc_allocation_size, is_worth_storing};
use crate::rules::{Ranking, Rules};

/// More changes than any log can make.
const CHANGES_MAX: u64 = 1 << 63;

const NOT_ONE_CHANGE: DecodeError =
    DecodeError::Damaged("a line of a board comes from none of its changes, or not alone");

/// A ranking whose lines are still being read, the best first.
pub(crate) struct StandingsBuilder {
    standings: Standings,
    /// The key of the last line, without the player.
    last: Option<Key>,
    index: Builder,
    rows: usize,
    /// The places and the metadata of the last lines, which `standings` lacks so far.
    places: Vec<(u32, Slot)>,
    metadata: Vec<(u32, Option<Arc<str>>)>,
}

impl StandingsBuilder {
    /// Begins a ranking that has had this many changes.
    pub(crate) fn new(
        scope: RankingScope,
        rules: &Rules,
        changes: u64,
    ) -> Result<Self, DecodeError> {
        if changes > CHANGES_MAX {
            return Err(DecodeError::Damaged("a board has had more changes than a log can hold"));
        }
        let standings = Standings::empty_with_change_count(scope, rules, changes);
        let (places, metadata) = Default::default();
        Ok(Self { standings, last: None, index: Builder::default(), rows: 0, places, metadata })
    }

    /// Checks the next line, and adds it to the digest only. Ignores its rank.
    pub(crate) fn check_row(&mut self, row: &Row<'_>) -> Result<(), DecodeError> {
        let Row { player: name, place, metadata, .. } = *row;
        if place.seq == 0 || place.seq > self.standings.seq {
            return Err(NOT_ONE_CHANGE);
        }
        let key = place.index_key(self.standings.order, 0);
        if self.last.replace(key).is_some_and(|last| last >= key) {
            return Err(DecodeError::Damaged("the lines of a board are not in order"));
        }
        let is_hidden = row.hidden_by.any();
        if is_hidden {
            self.standings.update_causes_digest(Digest::add, name, &row.hidden_by);
        }
        self.standings.update_player_digest(Digest::add, is_hidden, name, row.slot());
        if let Some(metadata) = metadata {
            self.standings.update_metadata_digest(Digest::add, is_hidden, name, metadata);
        }
        Ok(())
    }

    /// Adds the next lines, of the players with these numbers.
    pub(crate) fn add_rows(
        &mut self,
        rows: &[Row<'_>],
        players: &[u32],
    ) -> Result<(), DecodeError> {
        for (row, &player) in rows.iter().zip(players) {
            self.check_row(row)?;
            self.places.push((player, row.slot()));
            if let Some(metadata) = row.metadata {
                self.standings.text_bytes += arc_allocation_size(metadata.len());
                self.metadata.push((player, Some(metadata.into())));
            }
            if row.hidden_by.any() {
                self.standings.insert_causes(player, row.hidden_by.clone());
            } else {
                self.index.push(row.place.index_key(self.standings.order, player)).expect(ASCEND);
            }
        }
        self.rows += rows.len();
        // New players ascend, and gain nothing by waiting.
        if is_worth_storing(self.places.len(), self.standings.places.len())
            || self.places.is_sorted_by_key(|it| it.0)
        {
            self.store_gathered()?;
        }
        Ok(())
    }

    fn store_gathered(&mut self) -> Result<(), DecodeError> {
        const TWICE: DecodeError = DecodeError::Damaged("a board has a player twice");
        self.places.sort_unstable_by_key(|it| it.0);
        if !self.places.is_sorted_by(|left, right| left.0 < right.0) {
            return Err(TWICE);
        }
        self.metadata.sort_unstable_by_key(|it| it.0);
        self.standings.places.insert_ascending(&self.places);
        self.standings.metadata.insert_ascending(&self.metadata);
        self.places.clear();
        self.metadata.clear();
        if self.standings.places.len() == self.rows { Ok(()) } else { Err(TWICE) }
    }

    /// An estimate of the memory of the lines so far.
    pub(crate) fn memory_bytes(&self) -> usize {
        let ranked = self.rows - self.standings.hidden.len();
        let gathered = size_of_val(&self.places[..]) + size_of_val(&self.metadata[..]);
        self.standings.memory_bytes() + ranked * OrderedIndex::KEY_BYTES + gathered
    }

    /// The ranking with the lines that were added.
    ///
    /// # Errors
    /// If no log could have led to this ranking.
    pub(crate) fn finish(mut self) -> Result<Standings, DecodeError> {
        self.store_gathered()?;
        let Self { mut standings, index, rows, .. } = self;
        let index = index.finish();
        let keys = index.iter_from(0).chain(standings.hidden_keys());
        if !has_unique_sequence_numbers(keys, rows, standings.seq) {
            return Err(NOT_ONE_CHANGE);
        }
        if standings.ranking == Ranking::Dense {
            let scores = index.iter_from(0).map(|key| Key::first_with(key.score));
            let mut levels: Vec<_> = scores.collect();
            levels.dedup();
            standings.levels = OrderedIndex::from_ascending(levels).expect(ASCEND);
        }
        standings.index = index;
        Ok(standings)
    }
}

const ASCEND: &str = "each line was compared with the one before";

/// Whether each key comes from another one of `changes` changes.
fn has_unique_sequence_numbers(
    mut keys: impl Iterator<Item = Key>,
    count: usize,
    changes: u64,
) -> bool {
    // A bit for each change is faster than sorting, but it must not take more memory than the keys.
    let words = usize::try_from(changes / 64).map_or(usize::MAX, |words| words + 1);
    if words <= 1 + count {
        let mut taken = vec![0_u64; words];
        return keys.all(|key| {
            // It is at most `changes`.
            let (word, bit) = (&mut taken[(key.seq / 64) as usize], 1 << (key.seq % 64));
            let is_free = *word & bit == 0;
            *word |= bit;
            is_free
        });
    }
    let mut changes: Vec<u64> = keys.map(|key| key.seq).collect();
    changes.sort_unstable();
    changes.windows(2).all(|pair| pair[0] != pair[1])
}
