//! The search by display name: by a beginning of any length, or by the beginning of a later word.
//!
//! A key of the index has a *tag* and 12 bytes of a folded name. A name has one key for each 12 bytes, whose
//! tag stands for all bytes before them. So the names with any beginning are one range of keys. Each later
//! word has one more key, with its first 12 bytes.
//!
//! Case, width and accents don't matter: `rodriguez` finds `[XYZ] Rodríguez`. Punctuation and the order
//! of words do. Metadata is not searched.

use xxhash_rust::xxh3::xxh3_64;

use super::Names;
use super::fold::{fold_name, is_alphanumeric};
use crate::ranking::ordered_index::{Key, OrderedIndex};

const CHUNK_BYTES: usize = 12;

/// Folding can make a name longer. Beyond this, a beginning narrows a search no further.
const INDEXED_BYTES_MAX: usize = 11 * CHUNK_BYTES;

/// So many words after the first have keys.
const LATER_WORDS_MAX: usize = 7;

/// How many names a search looks at, by their beginning and by a word each. Anybody may search.
const CANDIDATES_MAX: usize = 2000;

/// How many players with one name are looked at.
const NAMESAKES_MAX: usize = 8;

/// The tags of the first bytes of a name, and of a later word. All others are hashes.
const FIRST: u32 = 0;
const WORD: u32 = 1;

/// The result of a search.
#[derive(Debug)]
#[non_exhaustive]
pub struct Matches<'a> {
    /// In the order of how well they match.
    pub players: Vec<&'a str>,
    /// Whether there were too many names to look at all of them.
    pub is_partial: bool,
}

/// How a player matches, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Match {
    Id,
    Name,
    Beginning,
    Word,
}

impl Match {
    fn of(name: &str, wanted: &str) -> Option<Self> {
        match name.strip_prefix(wanted) {
            Some("") => Some(Self::Name),
            Some(_) => Some(Self::Beginning),
            None => {
                let (signs, word) = split_signs(wanted);
                let fits = |rest: &str| {
                    rest.starts_with(word) && name[..name.len() - rest.len()].ends_with(signs)
                };
                from_later_words(name).any(fits).then_some(Self::Word)
            }
        }
    }
}

impl Names {
    /// Searches among the players for whom `order` has a value, by which equal matches are sorted.
    pub(crate) fn search<T: Ord>(
        &self,
        text: &str,
        order: impl Fn(u32) -> Option<T>,
    ) -> Matches<'_> {
        let (wanted, by_id) = (fold_name(text), self.number_of(text));
        let (mut candidates, mut is_partial) = (Vec::from_iter(by_id), false);
        let word = (!wanted.is_empty()).then_some((WORD, split_signs(&wanted).1.as_bytes()));
        for (tag, bytes) in chunks(&wanted).last().into_iter().chain(word) {
            let [first, end] = [key(tag, bytes, 0, 0), key(tag, bytes, u8::MAX, u32::MAX)]
                .map(|key| self.display_index.count_before(key));
            is_partial |= end - first > CANDIDATES_MAX;
            let keys = self.display_index.iter_from(first).take(CANDIDATES_MAX.min(end - first));
            candidates.extend(keys.map(|key| key.player));
        }
        candidates.sort_unstable();
        candidates.dedup();
        let judge = |player| {
            let order = order(player)?;
            let by_name = || Match::of(&fold_name(self.texts.display_name(player)?.text), &wanted);
            Some((if Some(player) == by_id { Match::Id } else { by_name()? }, order, player))
        };
        let mut found: Vec<_> = candidates.into_iter().filter_map(judge).collect();
        found.sort_unstable();
        Matches { players: found.into_iter().map(|it| self.texts.get(it.2)).collect(), is_partial }
    }

    /// Some of the players whose display name is this text, in any case. O(log n).
    pub(crate) fn namesakes(&self, text: &str) -> Vec<&str> {
        let folded = fold_name(text);
        let Some((tag, rest)) = chunks(&folded).last() else { return Vec::new() };
        // A name sorts before all longer ones that begin with it.
        let first = self.display_index.count_before(key(tag, rest, 0, 0));
        let last = key(tag, rest, 0, u32::MAX);
        let count = (self.display_index.count_before(last) - first).min(NAMESAKES_MAX);

        let wanted = text.to_lowercase();
        let has_name = |player: &u32| {
            self.texts.display_name(*player).is_some_and(|name| name.text.to_lowercase() == wanted)
        };
        let players = self.display_index.iter_from(first).take(count).map(|key| key.player);
        players.filter(has_name).map(|player| self.texts.get(player)).collect()
    }
}

/// The keys of a player's name. A word that occurs twice gives its key twice.
pub(super) fn index_keys(name: &str, player: u32) -> Vec<Key> {
    let folded = fold_name(name);
    let words = from_later_words(&folded).map(|it| (WORD, it.as_bytes()));
    chunks(&folded).chain(words).map(|(tag, bytes)| key(tag, bytes, 0, player)).collect()
}

/// Each player of the index once.
pub(super) fn named_players(index: &OrderedIndex) -> impl Iterator<Item = u32> {
    index.iter_from(0).take(index.count_before(key(WORD, &[], 0, 0))).map(|key| key.player)
}

/// The rest of a name from each 12th byte on, with its tag. The last may be empty, so that a name sorts
/// before the longer ones.
fn chunks(folded: &str) -> impl Iterator<Item = (u32, &[u8])> {
    (0..=folded.len().min(INDEXED_BYTES_MAX)).step_by(CHUNK_BYTES).map(|at| {
        let (before, rest) = folded.as_bytes().split_at(at);
        (if at == 0 { FIRST } else { (xxh3_64(before) as u32).max(WORD + 1) }, rest)
    })
}

/// The signs before the first letter or digit, where a word has its key, and the rest. Signs alone stay whole.
fn split_signs(text: &str) -> (&str, &str) {
    text.split_at(text.find(is_alphanumeric).unwrap_or(0))
}

/// The rest of a name from each later word on. In scripts without spaces, each character begins one.
fn from_later_words(folded: &str) -> impl Iterator<Item = &str> {
    let begins_word = |before: char, letter: char| {
        let is_east_asian = before.max(letter) >= '\u{2e80}';
        (is_east_asian || !is_alphanumeric(before)) && is_alphanumeric(letter)
    };
    let pairs = folded.chars().zip(folded.char_indices().skip(1));
    let starts = pairs.clone().filter(move |&(before, (_, letter))| begins_word(before, letter));
    // For a search by signs alone, such as an emoji.
    let signs = pairs.filter(|&(before, (_, sign))| before == ' ' && !is_alphanumeric(sign));
    starts.chain(signs).map(|(_, (at, _))| &folded[at..]).take(LATER_WORDS_MAX)
}

/// A key that sorts by the tag, and then as the first bytes do, followed by `padding`.
fn key(tag: u32, bytes: &[u8], padding: u8, player: u32) -> Key {
    let mut all = [padding; 16];
    all.iter_mut().zip(tag.to_be_bytes().iter().chain(bytes)).for_each(|(to, byte)| *to = *byte);
    let number = u128::from_be_bytes(all);
    Key { score: (number >> 64) as i64 ^ i64::MIN, seq: number as u64, player }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::ranking::names::{DisplayName, NameSource};

    fn set(names: &mut Names, player: usize, text: Option<&str>) {
        let name = text.map(|text| DisplayName { text, source: NameSource::Request });
        names.set_display_name(&format!("p{player}"), name);
    }

    #[test]
    fn name_is_found_as_a_report_spells_it() {
        for (name, typed) in [
            ("Rodríguez", "rodriguez"),
            ("[XYZ] Kenji", "kenji"),
            ("xX_Blitz_Xx", "blitz"),
            ("Ｍｉｋａ", "mika"),
            ("ｶﾞｲ", "ガイ"),
            ("Søren Łukasz", "soren  lukasz"),
            ("Kenji [XYZ]", "[xyz]"),
            ("Mika#1234", "#12"),
            ("Mika ★", "★"),
            ("\u{623}\u{62d}\u{640}\u{645}\u{62f}", "\u{627}\u{62d}\u{645}\u{62f}"),
            ("\u{5e9}\u{5b8}\u{5c2}\u{5e8}\u{5d4}", "\u{5e9}\u{5e8}\u{5d4}"),
            ("İpek", "ıpek"),
            ("田中太郎", "太郎"),
            ("Ann❤\u{fe0f}Lee", "ann❤lee"),
        ] {
            let mut names = Names::default();
            set(&mut names, 0, Some(name));
            set(&mut names, 1, Some("Somebody else"));
            assert_eq!(names.search(typed, Some).players, ["p0"], "{name}");
        }
    }

    /// The index has a word without its signs, so all three names are candidates.
    #[test]
    fn search_with_sign_before_word_finds_only_names_with_that_sign() {
        let mut names = Names::default();
        for (player, name) in ["Mika#1234", "Mika 1234", "#Mika-1234"].into_iter().enumerate() {
            set(&mut names, player, Some(name));
        }
        assert_eq!(names.search("12", Some).players, ["p0", "p1", "p2"]);
        assert_eq!(names.search("#12", Some).players, ["p0"]);
    }

    #[test]
    fn long_beginning_narrows_more_names_than_a_search_looks_at() {
        let mut names = Names::default();
        (0..6000).for_each(|at| set(&mut names, at, Some(&format!("Guest Player {at}"))));
        set(&mut names, 6000, Some("Guest Player"));
        let found = names.search("guest player 123", Some);
        assert_eq!((found.players.len(), found.players[0], found.is_partial), (11, "p123", false));
        let found = names.search("guest player", Some);
        assert_eq!((found.players[0], found.is_partial), ("p6000", true));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn index_after_any_changes_finds_what_a_scan_finds(
            changes in prop::collection::vec((0..9_usize, prop::option::of("(aaaaaaaaaaa|[aá #]){1,6}")), 0..30),
            typed in "(aaaaaaaaaaa|[a #]){0,4}",
        ) {
            let (mut names, mut model) = (Names::default(), BTreeMap::new());
            for (player, name) in changes {
                set(&mut names, player, name.as_deref());
                model.insert(format!("p{player}"), name);
            }
            model.retain(|_, name| name.is_some());
            prop_assert_eq!(named_players(&names.display_index).count(), model.len());
            let wanted = fold_name(&typed);
            model.retain(|_, name| name.iter().any(|it| Match::of(&fold_name(it), &wanted).is_some()));
            let mut found = names.search(&typed, Some).players;
            found.sort_unstable();
            prop_assert_eq!(found, Vec::from_iter(model.keys()));
        }
    }
}
