//! The log entries that an undo leaves out, as an operator names them: by indexes and ranges of
//! indexes, in `--undo` or in the file of `--undo-file`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::path::Path;

use leaderboard_app_state::text::quote_if_needed;

use crate::exit::{BAD_USAGE, Failure};
use crate::output::text::truncate;

/// An undo writes its indexes into one log entry. A file of this size has far more than fit there.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// An error message cuts a bad word off at this length.
const QUOTED_WORD_MAX: usize = 40;

/// A range of indexes that includes both ends. If the ends are equal, it is a single index.
pub(super) type Item = RangeInclusive<u64>;

pub(super) fn parse_item(text: &str) -> Result<Item, &'static str> {
    let (first, last) =
        text.split_once("..").or_else(|| text.split_once('-')).unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("give an index from `backup history`, or a range of them, such as 7000..7950"),
    }
}

/// The items in a file, or on standard input for `-`.
pub(super) fn read_items(file: &Path) -> Result<Vec<Item>, Failure> {
    let failure =
        |why| Failure { exit_code: BAD_USAGE, message: format!("{}: {why}", file.display()) };
    let read = || {
        let from: Box<dyn Read> = if file == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(File::open(file)?)
        };
        let mut bytes = Vec::new();
        from.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map(|_| bytes)
    };
    let bytes = read().map_err(|error: io::Error| failure(error.to_string()))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(failure("it is too long for one undo: split it, or give a range".to_owned()));
    }
    parse_items(&bytes).map_err(failure)
}

fn parse_items(bytes: &[u8]) -> Result<Vec<Item>, String> {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    let mut items = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        // Brackets and quotes separate words too, so that the file may be a JSON array.
        let words = line.split(|it: char| it.is_whitespace() || ",[]\"".contains(it));
        for word in words.filter(|it| !it.is_empty()) {
            let shown = || quote_if_needed(&truncate(word, QUOTED_WORD_MAX));
            items.push(
                parse_item(word).map_err(|why| format!("line {number} has {}: {why}", shown()))?,
            );
        }
    }
    if items.is_empty() {
        Err("it has no index, so there is nothing to undo".to_owned())
    } else {
        Ok(items)
    }
}

/// The single indexes and the ranges of an undo.
///
/// A single index selects its entry, whatever that is. A range selects only the entries that submit
/// scores to the board, because it must not take back what moderators have done in that time.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    /// The single indexes.
    pub(super) entries: BTreeSet<u64>,
    /// How often the file has each single index. An entry may be a batch of scores, and a list of
    /// scores has its index once for each score. So the count tells how many of them were meant.
    mentions: BTreeMap<u64, u64>,
    /// The last index of each range, by its first. No two overlap.
    ranges: BTreeMap<u64, u64>,
}

impl Selection {
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.first().into_iter().chain(self.ranges.keys().next()).min().copied()
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.entries.last().into_iter().chain(self.ranges.values().next_back()).max().copied()
    }

    /// Adds the items of a file, and counts how often it has each single index.
    pub(super) fn add_file(&mut self, items: Vec<Item>) {
        for item in items.iter().filter(|it| it.start() == it.end()) {
            *self.mentions.entry(*item.start()).or_default() += 1;
        }
        self.extend(items);
    }

    pub(super) fn mentions(&self, index: u64) -> u64 {
        self.mentions.get(&index).copied().unwrap_or_default()
    }

    pub(super) fn has_in_range(&self, index: u64) -> bool {
        let nearest_range = self.ranges.range(..=index).next_back();
        nearest_range.is_some_and(|(_, last)| index <= *last)
    }

    /// Whether the entry is selected. `has_scores` tells whether it submits scores to the board.
    pub(super) fn has(&self, index: u64, has_scores: bool) -> bool {
        self.entries.contains(&index) || (has_scores && self.has_in_range(index))
    }

    pub(super) fn items(&self) -> impl Iterator<Item = Item> {
        let ranges = self.ranges.iter().map(|(first, last)| *first..=*last);
        self.entries.iter().map(|it| *it..=*it).chain(ranges)
    }
}

impl Extend<Item> for Selection {
    fn extend<I: IntoIterator<Item = Item>>(&mut self, items: I) {
        for (mut first, mut last) in items.into_iter().map(Item::into_inner) {
            if first == last {
                self.entries.insert(first);
                continue;
            }
            // The new range absorbs each range that overlaps it.
            while let Some((&from, &to)) = self.ranges.range(..=last).next_back()
                && first <= to
            {
                self.ranges.remove(&from);
                first = first.min(from);
                last = last.max(to);
            }
            self.ranges.insert(first, last);
        }
    }
}

impl FromIterator<Item> for Selection {
    fn from_iter<I: IntoIterator<Item = Item>>(items: I) -> Self {
        let mut selection = Self::default();
        selection.extend(items);
        selection
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_of_indexes_is_read_as_programs_write_it() {
        let wide: Vec<u8> =
            "\u{feff}5\r\n7..9\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [&b"5\n7..9"[..], b"\xef\xbb\xbf5\r7-9\r", b"[\n 5,\n \"7..9\"\n]", &wide] {
            assert_eq!(parse_items(file), Ok(vec![5..=5, 7..=9]), "{file:?}");
        }
        for file in ["", "[]", "5\nnull", "0", "9..7", "5..", "-5", "1.5"] {
            parse_items(file.as_bytes()).unwrap_err();
        }
    }

    #[test]
    fn overlapping_ranges_merge_and_single_entries_stay() {
        let selection = Selection::from_iter([5..=7, 10..=12, 6..=6, 20..=30, 6..=11, 22..=23]);
        assert_eq!(Vec::from_iter(selection.items()), [6..=6, 5..=12, 20..=30]);
        assert!(selection.has(6, false) && selection.has(9, true) && !selection.has(9, false));
    }
}
