//! The display names of players.
//!
//! A name belongs to the player, not to a row, so changing it touches no score and no seal.

use bytes::BufMut;

use super::search::{index_keys, named_players};
use super::{NameStore, Names};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::ranking::ordered_index::OrderedIndex;

/// The longest display name: 32 characters of any script.
pub const DISPLAY_NAME_BYTES_MAX: usize = 128;

/// A display name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DisplayName<'a> {
    pub(crate) text: &'a str,
    /// Whether it is the claim of a token. Only then may another claim replace it: an old token must
    /// not bring back a name that a moderator has changed.
    pub(crate) is_claim: bool,
}

impl<'a> DisplayName<'a> {
    pub(crate) fn encode_into(self, player: &str, bytes: &mut impl BufMut) {
        codec::put_short_string(bytes, player);
        codec::put_short_string(bytes, self.text);
        bytes.put_u8(self.is_claim.into());
    }

    /// Reads the bytes after the player.
    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        Ok(Self { text: reader.read_line(DISPLAY_NAME_BYTES_MAX)?, is_claim: reader.read_bool()? })
    }

    fn hash(self, player: &str, take: impl FnOnce(&[u8])) {
        let put = |bytes: &mut &mut [u8]| {
            bytes.put_u8(b'N');
            self.encode_into(player, bytes);
        };
        codec::with_stack_buffer(put, take);
    }
}

impl NameStore {
    /// It is stored after one byte: `c` for a claim, else `s`.
    pub(crate) fn display_name(&self, number: u32) -> Option<DisplayName<'_>> {
        let (source, text) = self.display.name_bytes(number)?.split_first()?;
        let text = str::from_utf8(text).expect("a name was text when it came");
        Some(DisplayName { text, is_claim: *source == b'c' })
    }

    /// The players of [`Names::display_index`] in the order of their ids, with their display names.
    pub(crate) fn display_names(
        &self,
        index: &OrderedIndex,
    ) -> impl ExactSizeIterator<Item = (&str, DisplayName<'_>)> {
        let mut players: Vec<u32> = named_players(index).collect();
        players.sort_unstable_by_key(|player| self.name_bytes(*player));
        let name = |player| self.display_name(player).expect("the index has only named players");
        players.into_iter().map(move |player| (self.get(player), name(player)))
    }
}

impl Names {
    pub(crate) fn display_name(&self, player: &str) -> Option<DisplayName<'_>> {
        self.texts.display_name(self.number_of(player)?)
    }

    /// Has keys for each player with a display name.
    pub(crate) const fn display_index(&self) -> &OrderedIndex {
        &self.display_index
    }

    pub(crate) const fn display_digest(&self) -> Digest {
        self.display_digest
    }

    /// Returns whether that is a change.
    pub(crate) fn set_display_name(&mut self, player: &str, name: Option<DisplayName<'_>>) -> bool {
        if self.display_name(player) == name {
            return false;
        }
        let number = self.intern(player);
        if let Some(old) = self.texts.display_name(number) {
            old.hash(player, |bytes| self.display_digest.remove(bytes));
            for key in index_keys(old.text, number) {
                self.display_index.remove(key);
            }
        }
        let mut stored = String::new();
        if let Some(name) = name {
            self.add_to_display_digest(player, name);
            for key in index_keys(name.text, number) {
                self.display_index.insert(key);
            }
            stored = [if name.is_claim { "c" } else { "s" }, name.text].concat();
        }
        self.texts.display.replace(number, &stored);
        true
    }

    pub(crate) fn add_to_display_digest(&mut self, player: &str, name: DisplayName<'_>) {
        name.hash(player, |bytes| self.display_digest.add(bytes));
    }
}
