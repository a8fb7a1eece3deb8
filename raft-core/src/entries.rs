//! Shared runs of entries. A *run* is an immutable batch of consecutive log entries. The log, the
//! messages to all followers, the write to the disk and the state machine use the same copy of it.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::ops::{Deref, Range};

use crate::entry::Entry;

/// A run of consecutive entries. Cloning or slicing it costs a reference count, not a copy; the
/// whole run stays in memory as long as any part of it is in use.
#[derive(Clone, Default)]
pub struct Entries {
    /// The shared allocation. This run is its part `start..end`. An empty run, as in a heartbeat,
    /// may have `None` here, so that heartbeats touch no reference count.
    shared: Option<Arc<[Entry]>>,
    start: usize,
    end: usize,
}

impl Entries {
    /// A part of the run. `range` has places in the run, counted from 0 as in a slice, and not log
    /// indexes.
    ///
    /// # Panics
    /// If `range` is reversed, or ends beyond the run.
    #[must_use]
    pub fn slice(&self, range: Range<usize>) -> Self {
        assert!(range.start <= range.end && range.end <= self.len(), "a part of the run");
        let shared = self.shared.clone();
        Self { shared, start: self.start + range.start, end: self.start + range.end }
    }

    /// The run without its first `count` entries.
    pub(crate) fn skip(self, count: usize) -> Self {
        Self { start: self.end.min(self.start + count), ..self }
    }
}

impl Deref for Entries {
    type Target = [Entry];

    #[inline]
    fn deref(&self) -> &[Entry] {
        self.shared.as_ref().map_or(&[], |shared| &shared[self.start..self.end])
    }
}

impl From<Arc<[Entry]>> for Entries {
    fn from(shared: Arc<[Entry]>) -> Self {
        let end = shared.len();
        Self { shared: Some(shared), start: 0, end }
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(entries: Vec<Entry>) -> Self {
        if entries.is_empty() { Self::default() } else { Self::from(Arc::from(entries)) }
    }
}

impl FromIterator<Entry> for Entries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        Self::from(entries.into_iter().collect::<Arc<[Entry]>>())
    }
}

impl<'a> IntoIterator for &'a Entries {
    type Item = &'a Entry;
    type IntoIter = core::slice::Iter<'a, Entry>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl core::fmt::Debug for Entries {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self[..].fmt(f)
    }
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self[..] == other[..]
    }
}

impl Eq for Entries {}

impl Hash for Entries {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self[..].hash(state);
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for Entries {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Entries {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<Entry>::deserialize(deserializer).map(Self::from)
    }
}

/// Committed entries, in order: shared runs, one after the other.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Committed {
    /// No run is empty, which `is_empty` and `last` rely on.
    runs: Vec<Entries>,
}

impl Committed {
    /// Whether there are no entries.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Iterates over the entries without copying them.
    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.runs.iter().flat_map(|run| run.iter())
    }

    /// The last entry.
    #[must_use]
    pub fn last(&self) -> Option<&Entry> {
        self.runs.last().and_then(|run| run.last())
    }

    /// Removes and returns the entries one by one; the buffer keeps its capacity.
    pub fn drain_entries(&mut self) -> impl Iterator<Item = Entry> {
        // A run is shared, so its entries cannot be moved out and must be cloned.
        let clone_each = |run: Entries| (0..run.len()).map(move |place| run[place].clone());
        self.runs.drain(..).flat_map(clone_each)
    }

    /// Removes all entries; the buffer keeps its capacity.
    pub fn clear(&mut self) {
        self.runs.clear();
    }

    pub(crate) fn push(&mut self, run: Entries) {
        debug_assert!(!run.is_empty());
        self.runs.push(run);
    }
}

impl core::fmt::Debug for Committed {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Payload;
    use crate::types::{LogIndex, Term, Timestamp};

    fn entries_of_terms(terms: &[u64]) -> Entries {
        let entry = |(index, &term)| Entry {
            index: LogIndex(index),
            term: Term(term),
            timestamp: Timestamp(0),
            payload: Payload::Noop,
        };
        (1..).zip(terms).map(entry).collect()
    }

    #[test]
    fn slices_compare_and_hash_by_content() {
        assert_eq!(entries_of_terms(&[1, 1, 2]).slice(0..2), entries_of_terms(&[1, 1]));
        assert_ne!(entries_of_terms(&[1, 1, 2]).slice(0..2), entries_of_terms(&[1, 2]));
        assert_ne!(entries_of_terms(&[1, 1]), entries_of_terms(&[1, 1, 2]));
        assert_eq!(
            digest(&entries_of_terms(&[1, 1, 2]).slice(0..2)),
            digest(&entries_of_terms(&[1, 1]))
        );
        assert_ne!(digest(&entries_of_terms(&[1, 2])), digest(&entries_of_terms(&[1, 1])));
    }

    /// FNV-1a.
    struct Digest(u64);

    impl Hasher for Digest {
        fn write(&mut self, bytes: &[u8]) {
            for byte in bytes {
                self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
            }
        }

        fn finish(&self) -> u64 {
            self.0
        }
    }

    fn digest(entries: &Entries) -> u64 {
        let mut digest = Digest(0xcbf2_9ce4_8422_2325);
        entries.hash(&mut digest);
        digest.finish()
    }

    #[test]
    fn committed_buffer_iterates_drains_and_clears() {
        let mut committed = Committed::default();
        assert!(committed.is_empty());
        assert_eq!(committed.last(), None);
        let (long, short) = (entries_of_terms(&[1, 1, 2]), entries_of_terms(&[3]));
        committed.push(long.clone());
        committed.push(short.clone());
        assert!(!committed.is_empty());
        assert!(committed.iter().eq([&long[0], &long[1], &long[2], &short[0]]));
        assert_eq!(committed.last(), Some(&short[0]));
        assert_eq!(committed.clone().drain_entries().count(), 4);
        committed.clear();
        assert_eq!(committed, Committed::default());
    }
}
