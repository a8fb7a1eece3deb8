//! Cuts a ranking to a capacity. A large cut visits the rows that stay or those that go, whichever
//! are fewer, and leaves it to another thread to free the rest.

use std::sync::Arc;

use raft_state_machine::LogIndex;

use super::Standings;
use super::hidden::reason_bytes;
use crate::discard::drop_in_background;
use crate::encoding::digest::Digest;
use crate::ranking::arc_allocation_size;
use crate::ranking::names::NameStore;
use crate::ranking::ordered_index::Key;

/// Up to this many players are removed as single changes, which a stream can follow.
const REMOVED_ONE_BY_ONE: u64 = 1000;

impl Standings {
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

    /// Has the effect of removing all players after the best `capacity` ones one by one.
    pub(super) fn bulk_truncate(&mut self, capacity: u64, texts: &NameStore, by: LogIndex) {
        let kept = usize::try_from(capacity).expect("there are more players in memory");
        let removed = self.index.len() - kept;
        if kept + self.hidden.len() < removed {
            let hidden = self.hidden.numbers_from(0, self.hidden.len());
            let ranked = self.index.iter_from(0).take(kept).map(|key| key.player);
            self.keep_rows(&ascending(ranked.chain(hidden)), texts);
        } else {
            self.remove_rows(&ascending(self.index.iter_from(kept).map(|key| key.player)), texts);
        }
        self.index.truncate(kept);
        let last = kept.checked_sub(1).and_then(|rank| self.index.at_rank(rank));
        let levels = last.map(|key| self.levels.count_before(Key::first_with(key.score + 1)));
        self.levels.truncate(levels.unwrap_or(0));
        self.add_to_change_count(removed as u64);
        self.start_history_at(by);
    }

    /// Builds all but the indexes anew from the rows of these players, who include the hidden ones.
    fn keep_rows(&mut self, players: &[u32], texts: &NameStore) {
        let (places, metadata) = (self.places.subset(players), self.metadata.subset(players));
        let (mut digest, mut text_bytes) = (Digest::default(), 0);
        for &player in players {
            let text = metadata.get(player).and_then(Option::as_deref);
            text_bytes += text.map_or(0, |it| arc_allocation_size(it.len()));
            if let Some(hidden_by) = self.hidden.get(player) {
                text_bytes += reason_bytes(hidden_by);
            } else {
                let slot = *places.get(player).expect("each ranked player has a place");
                digest = digest.and(self.scope.row_digest(texts.get(player), slot, text));
            }
        }
        (self.rows_digest, self.text_bytes) = (digest, text_bytes);
        drop_in_background(std::mem::replace(&mut self.places, places));
        drop_in_background(std::mem::replace(&mut self.metadata, metadata));
    }

    /// Takes the rows of these ranked players out of all but the indexes.
    fn remove_rows(&mut self, players: &[u32], texts: &NameStore) {
        let mut metadata: Vec<Arc<str>> = Vec::new();
        for &player in players {
            let (slot, text) = (self.places.take(player), self.metadata.take(player));
            let digest = self.scope.row_digest(texts.get(player), slot, text.as_deref());
            self.rows_digest = self.rows_digest.without(digest);
            self.text_bytes -= text.as_ref().map_or(0, |it| arc_allocation_size(it.len()));
            metadata.extend(text);
        }
        drop_in_background(metadata);
    }
}

/// In the order of their numbers, the rows of players follow each other in memory.
fn ascending(players: impl Iterator<Item = u32>) -> Vec<u32> {
    let mut players: Vec<u32> = players.collect();
    players.sort_unstable();
    players
}
