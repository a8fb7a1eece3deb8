//! The display names of players, and the search by them.

use bytes::BufMut;
use xxhash_rust::xxh3::xxh3_64;

use super::{NameStore, Names};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::ranking::ordered_index::{Key, OrderedIndex};

/// The longest display name: 32 characters of any script.
pub const DISPLAY_NAME_BYTES_MAX: usize = 128;

/// How many bytes of a name are in its search key. A hash of the whole name fills the rest.
const PREFIX_BYTES: usize = 12;

/// How many names a search looks at, of equal and of longer ones each. Anybody may search.
const CANDIDATES_MAX: usize = 2000;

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

/// The result of a search.
#[derive(Debug)]
#[non_exhaustive]
pub struct Matches<'a> {
    /// The player with that id, then those with that display name, then those whose name begins so.
    pub players: Vec<&'a str>,
    /// Whether there were too many names to look at all of them.
    pub is_partial: bool,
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
    ) -> impl Iterator<Item = (&str, DisplayName<'_>)> {
        let mut players: Vec<u32> = index.iter_from(0).map(|key| key.player).collect();
        players.sort_unstable_by_key(|player| self.name_bytes(*player));
        players
            .into_iter()
            .filter_map(|player| Some((self.get(player), self.display_name(player)?)))
    }
}

impl Names {
    pub(crate) fn display_name(&self, player: &str) -> Option<DisplayName<'_>> {
        self.texts.display_name(self.number_of(player)?)
    }

    /// Has a key for each player with a display name.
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
            self.display_index.remove(search_key(&fold_name(old.text), number));
        }
        let mut stored = String::new();
        if let Some(name) = name {
            self.add_to_display_digest(player, name);
            self.display_index.insert(search_key(&fold_name(name.text), number));
            stored = [if name.is_claim { "c" } else { "s" }, name.text].concat();
        }
        self.texts.display.replace(number, &stored);
        true
    }

    pub(crate) fn add_to_display_digest(&mut self, player: &str, name: DisplayName<'_>) {
        name.hash(player, |bytes| self.display_digest.add(bytes));
    }

    /// Searches among the players for whom `order` has a value, by which equal matches are sorted.
    pub(crate) fn search<T: Ord>(
        &self,
        text: &str,
        order: impl Fn(u32) -> Option<T>,
    ) -> Matches<'_> {
        let (wanted, by_id) = (fold_name(text), self.number_of(text));
        let mut found = Vec::from_iter(by_id.and_then(|player| Some((0, order(player)?, player))));
        let equal = [search_key(&wanted, 0), search_key(&wanted, u32::MAX)];
        let longer = [padded_key(&wanted, 0), padded_key(&wanted, u8::MAX)];
        let mut is_partial = false;
        for (class, keys) in [(1, equal), (2, longer)] {
            let [first, end] = keys.map(|key| self.display_index.count_before(key));
            is_partial |= end - first > CANDIDATES_MAX;
            let candidates =
                self.display_index.iter_from(first).take(CANDIDATES_MAX.min(end - first));
            found.extend(candidates.filter(|key| Some(key.player) != by_id).filter_map(
                |Key { player, .. }| {
                    let (order, name) =
                        (order(player)?, fold_name(self.texts.display_name(player)?.text));
                    (name.strip_prefix(&wanted)?.is_empty() == (class == 1))
                        .then_some((class, order, player))
                },
            ));
        }
        found.sort_unstable();
        Matches { players: found.into_iter().map(|it| self.texts.get(it.2)).collect(), is_partial }
    }
}

/// A name as searches compare it. Only the index holds this, and no digest or snapshot does.
#[must_use]
pub fn fold_name(name: &str) -> String {
    let mut folded = String::with_capacity(name.len());
    // By way of capitals, so that `ß` finds `SS`, `σ` finds `ς`, and `i` finds `ı`.
    for letter in name.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase) {
        let letter = if letter.is_whitespace() { ' ' } else { letter };
        // The lower case of `İ` is `i` and a combining dot.
        if !matches!(
            (folded.chars().next_back(), letter),
            (Some(' '), ' ') | (Some('i'), '\u{307}')
        ) {
            folded.push(letter);
        }
    }
    folded
}

/// A key that sorts as the first bytes of the name do, followed by `padding`.
fn padded_key(folded: &str, padding: u8) -> Key {
    let mut bytes = [padding; 16];
    bytes.iter_mut().zip(folded.bytes().take(PREFIX_BYTES)).for_each(|(to, byte)| *to = byte);
    let number = u128::from_be_bytes(bytes);
    Key {
        score: (number >> 64) as i64 ^ i64::MIN,
        seq: number as u64,
        player: u32::from_be_bytes([padding; 4]),
    }
}

fn search_key(folded: &str, player: u32) -> Key {
    let key = padded_key(folded, 0);
    Key { seq: key.seq | xxh3_64(folded.as_bytes()) >> 32, player, ..key }
}
