//! The display names of players.
//!
//! A name belongs to the player, not to a row, so changing it touches no score and no seal.

use bytes::BufMut;

use super::search::{index_keys, named_players};
use super::{InlineName, NameStore, Names};
use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;
use crate::ranking::is_worth_storing;
use crate::ranking::ordered_index::{Key, OrderedIndex};
use crate::spelling::DISPLAY_NAME_BYTES_MAX;

/// A display name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DisplayName<'a> {
    pub(crate) text: &'a str,
    pub(crate) source: NameSource,
}

/// Where a display name comes from, which decides what may replace it. Snapshots have the numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameSource {
    /// A request has set it, and any other may replace it.
    Request = 0,
    /// The claim of a token. Only this kind gives way to a claim: an old token must not bring back a
    /// name that a request has changed.
    Claim = 1,
    /// A moderator has locked it, so it gives way only to another moderator. From version 11 on.
    Locked = 2,
}

impl NameSource {
    const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Request),
            1 => Some(Self::Claim),
            2 => Some(Self::Locked),
            _ => None,
        }
    }
}

impl<'a> DisplayName<'a> {
    pub(crate) fn encode_into(self, player: &str, bytes: &mut impl BufMut) {
        codec::put_short_string(bytes, player);
        codec::put_short_string(bytes, self.text);
        bytes.put_u8(self.source as u8);
    }

    /// Reads the bytes after the player.
    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let text = reader.read_line(DISPLAY_NAME_BYTES_MAX)?;
        let source = NameSource::from_number(reader.u8()?)
            .ok_or(DecodeError::Damaged("a display name has no such source"))?;
        Ok(Self { text, source })
    }

    /// The text after one digit, which is the number of the source.
    fn stored_text(self) -> String {
        format!("{}{}", self.source as u8, self.text)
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
    pub(crate) fn display_name(&self, number: u32) -> Option<DisplayName<'_>> {
        let (source, text) = self.display.name_bytes(number)?.split_first()?;
        let text = str::from_utf8(text).expect("a name was text when it came");
        let source = NameSource::from_number(source - b'0').expect("it was stored as its number");
        Some(DisplayName { text, source })
    }

    /// The players of [`Names::display_index`] in the order of their ids, with their display names.
    pub(crate) fn display_names(
        &self,
        index: &OrderedIndex,
    ) -> impl ExactSizeIterator<Item = (&str, DisplayName<'_>)> {
        let mut players: Vec<u32> = named_players(index).collect();
        players.sort_unstable();
        // With the beginning of each id beside it, few comparisons read the ids.
        let mut players: Vec<_> = players.into_iter().map(|it| (self.head_of(it), it)).collect();
        players.sort_unstable_by(|(left_head, left), (right_head, right)| {
            let by_head = u128::from_be_bytes(*left_head).cmp(&u128::from_be_bytes(*right_head));
            by_head.then_with(|| self.name_bytes(*left).cmp(&self.name_bytes(*right)))
        });
        let name = |player| self.display_name(player).expect("the index has only named players");
        players.into_iter().map(move |(_, player)| (self.get(player), name(player)))
    }

    /// The first bytes of a name, padded with zeros.
    fn head_of(&self, number: u32) -> InlineName {
        let mut head = InlineName::default();
        head.iter_mut().zip(self.get(number).bytes()).for_each(|(to, byte)| *to = byte);
        head
    }
}

/// Sets the display names of a snapshot. It gathers some, and stores them in the order of the memory.
#[derive(Default)]
pub(crate) struct DisplayNameLoader {
    texts: Vec<(u32, String)>,
    keys: Vec<Key>,
    stored: usize,
}

impl DisplayNameLoader {
    /// Adds the names of players who have none.
    pub(crate) fn add(&mut self, names: &mut Names, records: &[(&str, DisplayName<'_>)]) {
        let players: Vec<&str> = records.iter().map(|it| it.0).collect();
        for (&(player, name), number) in records.iter().zip(names.intern_many(&players)) {
            names.add_to_display_digest(player, name);
            self.keys.extend(index_keys(name.text, number));
            self.texts.push((number, name.stored_text()));
        }
        if is_worth_storing(self.texts.len(), self.stored) {
            self.store(names);
        }
    }

    /// Call this after the last [`add`](Self::add).
    pub(crate) fn store(&mut self, names: &mut Names) {
        self.texts.sort_unstable_by_key(|it| it.0);
        names.texts.display.replace_ascending(&self.texts);
        self.stored += self.texts.len();
        self.texts.clear();
        self.keys.sort_unstable();
        for key in self.keys.drain(..) {
            names.display_index.insert(key);
        }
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
            stored = name.stored_text();
        }
        self.texts.display.replace(number, &stored);
        true
    }

    pub(crate) fn add_to_display_digest(&mut self, player: &str, name: DisplayName<'_>) {
        name.hash(player, |bytes| self.display_digest.add(bytes));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(64)))]

        #[test]
        fn loaded_display_names_match_those_set_one_by_one(
            named in prop::collection::btree_map(
                prop::string::string_regex("(a{15})?[ab]{1,7}").unwrap(),
                (prop::string::string_regex("[aB][aB ]{0,30}").unwrap(), 0..3_u8),
                0..150,
            ),
        ) {
            let records = named.iter().map(|(player, (text, source))| {
                (player.as_str(), DisplayName { text, source: NameSource::from_number(*source).unwrap() })
            });
            let records: Vec<_> = records.collect();
            let (mut loaded, mut plain) = (Names::default(), Names::default());
            // So that numbers are not in the order of the ids.
            for (player, _) in records.iter().rev().step_by(2) {
                prop_assert_eq!(loaded.intern(player), plain.intern(player));
            }
            let mut loader = DisplayNameLoader::default();
            records.chunks(3).for_each(|some| loader.add(&mut loaded, some));
            loader.store(&mut loaded);
            for (player, name) in &records {
                plain.set_display_name(player, Some(*name));
            }
            prop_assert!(loaded.display_index.iter_from(0).eq(plain.display_index.iter_from(0)));
            prop_assert_eq!(loaded.display_digest, plain.display_digest);
            prop_assert_eq!(loaded.memory_bytes(), plain.memory_bytes());
            prop_assert!(loaded.texts.display_names(&loaded.display_index).eq(records));
        }
    }
}
