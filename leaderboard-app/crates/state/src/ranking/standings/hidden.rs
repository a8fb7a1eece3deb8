//! The hidden rows of a ranking. They keep their places, and lack only their keys in the index,
//! from which all ranks, pages, streams and exports come.
//!
//! So a hidden row goes on counting by the same rules, and returns to its place among ties.

use raft_state_machine::LogIndex;

use super::{Hash, Row, Standings};
use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::hiding::HiddenBy;
use crate::ranking::arc_allocation_size;
use crate::ranking::names::NameStore;
use crate::ranking::ordered_index::Key;
use crate::ranking::recent_changes::PlaceChange;

impl Standings {
    /// The number of rows, ranked and hidden.
    pub(crate) fn row_count(&self) -> u64 {
        self.len() + self.hidden.len() as u64
    }

    pub(crate) fn has_rows(&self) -> bool {
        self.row_count() > 0
    }

    pub(crate) fn is_hidden(&self, player: u32) -> bool {
        self.hidden.get(player).is_some()
    }

    pub(crate) fn hidden_by(&self, player: u32) -> HiddenBy {
        self.hidden.get(player).cloned().unwrap_or_default()
    }

    /// Changes the causes that hide a player's row, if there is one. That takes no `seq`, so the
    /// opposite change restores even the digest.
    pub(crate) fn change_hiding(
        &mut self,
        (player, name): (u32, &str),
        by: LogIndex,
        change: impl FnOnce(&mut HiddenBy),
    ) {
        let Some(slot) = self.slot_of(player) else { return };
        let mut hidden_by = self.hidden_by(player);
        change(&mut hidden_by);
        if hidden_by != self.hidden_by(player) {
            let metadata = self.metadata_of(player).map(str::to_owned);
            let before = self.take(player, name).unwrap_or_default();
            self.put((player, name), slot, metadata.as_deref(), hidden_by);
            self.history.push(PlaceChange { index: by, player, before });
        }
    }

    /// Only for a player who has no row at the moment.
    pub(super) fn set_causes(&mut self, player: u32, name: &str, hidden_by: HiddenBy) {
        if self.is_hidden(player) {
            let before = self.hidden.take(player);
            self.update_causes_digest(Digest::remove, name, &before);
            self.text_bytes -= reason_bytes(&before);
        }
        if hidden_by.any() {
            self.update_causes_digest(Digest::add, name, &hidden_by);
            self.insert_causes(player, hidden_by);
        }
    }

    /// Stores the causes of a player who has none, and leaves the digest to the caller.
    pub(super) fn insert_causes(&mut self, player: u32, hidden_by: HiddenBy) {
        self.text_bytes += reason_bytes(&hidden_by);
        self.hidden.insert(player, hidden_by);
    }

    /// Hashes `h`, board, player, causes. For a season: `i`, and the season after the board.
    pub(super) fn update_causes_digest(&mut self, hash: Hash, name: &str, hidden_by: &HiddenBy) {
        let mut bytes = Vec::new();
        self.scope.encode_into(&mut bytes, b'h', b'i');
        codec::put_short_string(&mut bytes, name);
        hidden_by.encode_into(&mut bytes);
        hash(&mut self.hidden_digest, &bytes);
    }

    /// The keys that the hidden rows would have, in order.
    pub(crate) fn hidden_keys(&self) -> Vec<Key> {
        let key = |&player| Some(self.player_place(player)?.index_key(self.order, player));
        let players = self.hidden.numbers_from(0, self.hidden.len());
        let mut keys: Vec<Key> = players.iter().filter_map(key).collect();
        keys.sort_unstable();
        keys
    }

    pub(super) fn hidden_rows<'a>(&'a self, texts: &'a NameStore) -> impl Iterator<Item = Row<'a>> {
        self.hidden_keys().into_iter().filter_map(|key| self.any_row_of(texts, key.player))
    }

    /// The ranked and the hidden rows, in the order of their places.
    pub(crate) fn all_rows<'a>(&'a self, texts: &'a NameStore) -> impl Iterator<Item = Row<'a>> {
        let key = |row: &Row<'_>| row.place.index_key(self.order, 0);
        let mut ranked = self.rows_after(texts, 0).peekable();
        let mut hidden = self.hidden_rows(texts).peekable();
        std::iter::from_fn(move || match hidden.peek() {
            Some(next) => ranked.next_if(|it| key(it) < key(next)).or_else(|| hidden.next()),
            None => ranked.next(),
        })
    }
}

pub(super) fn reason_bytes(hidden_by: &HiddenBy) -> usize {
    hidden_by.score.as_ref().map_or(0, |hiding| arc_allocation_size(hiding.reason.len()))
}
