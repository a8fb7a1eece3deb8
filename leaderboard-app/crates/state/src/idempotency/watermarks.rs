//! The watermarks of dropped keys.
//!
//! Invariant: a request takes effect only while the table would recognise its repetition. Its
//! sender attaches a log index that it saw before it first sent the request, so every copy is
//! decided after that index. If no key from after that index was dropped, an unknown key is new.
//!
//! A balancer cannot know when a client first sent its own key, and attaches the index of now. So a
//! key that is found again counts as decided at that later entry too. A watermark may run ahead of the
//! dropped keys, never behind them: too high, it only costs a renewal or an `unknown`.

use std::collections::BTreeMap;

use bytes::BufMut;
use raft_state_machine::LogIndex;

use super::SMALL_MAX;
use crate::encoding::codec::{DecodeError, Reader};

/// The most entries for which a watermark notes a later use of their key.
const REUSES_MAX: usize = 64;

/// The queues of records. Each has its own watermark, so that an import expires no other request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Room {
    /// One outcome, which may be the refusal of a whole batch.
    Single,
    Small,
    Large,
}

impl Room {
    pub(crate) const ALL: [Self; 3] = [Self::Single, Self::Small, Self::Large];
}

/// The sender's promise that no copy of a request was decided up to an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Since {
    /// The index.
    pub index: LogIndex,
    /// The last room in which a copy may be recorded.
    pub(crate) room: Room,
}

impl Since {
    /// The promise for a request of which no copy has more than so many scores. A copy may have
    /// fewer: nodes leave out the rows that they refuse.
    #[must_use]
    pub const fn new(index: LogIndex, scores: usize) -> Self {
        let room = match scores {
            ..=1 => Room::Single,
            2..=SMALL_MAX => Room::Small,
            _ => Room::Large,
        };
        Self { index, room }
    }
}

/// The watermark of one room.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watermark {
    /// The last entry that may have decided or found a dropped key.
    pub(crate) dropped: LogIndex,
    /// For an entry whose key is still there, the last entry that has found it.
    reuses: BTreeMap<LogIndex, LogIndex>,
}

impl Watermark {
    pub(super) fn at(dropped: LogIndex) -> Self {
        Self { dropped, reuses: BTreeMap::new() }
    }

    /// Notes that the entry `at` has found the key that was `decided` earlier.
    pub(super) fn note_reuse(&mut self, decided: LogIndex, at: LogIndex) {
        self.reuses.insert(decided, at);
        if self.reuses.len() <= REUSES_MAX {
            return;
        }
        // It is safe to raise the watermark early. Merge the neighbours for which that costs least.
        let pairs = self.reuses.iter().zip(self.reuses.iter().skip(1));
        let cheapest = pairs.min_by_key(|((first, _), (_, at))| at.0.saturating_sub(first.0));
        if let Some(((&first, &one), (&second, &other))) = cheapest {
            self.reuses.remove(&second);
            self.reuses.insert(first, one.max(other));
        }
    }

    /// Notes that the key which this entry has decided is dropped.
    pub(super) fn note_drop(&mut self, decided: LogIndex) {
        self.dropped = self.dropped.max(decided);
        while let Some(reuse) = self.reuses.first_entry().filter(|it| *it.key() <= decided) {
            self.dropped = self.dropped.max(reuse.remove());
        }
    }

    pub(crate) fn encode_into(&self, bytes: &mut impl BufMut) {
        bytes.put_u64_le(self.dropped.0);
        bytes.put_u8(self.reuses.len() as u8);
        for (decided, at) in &self.reuses {
            bytes.put_u64_le(decided.0);
            bytes.put_u64_le(at.0);
        }
    }

    /// Reads what [`Self::encode_into`] wrote.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut watermark = Self::at(LogIndex(reader.u64()?));
        for _ in 0..reader.u8()? {
            let (decided, at) = (LogIndex(reader.u64()?), LogIndex(reader.u64()?));
            let is_next = watermark.reuses.last_key_value().is_none_or(|(last, _)| *last < decided);
            if !is_next || watermark.reuses.len() == REUSES_MAX {
                return Err(DecodeError::Damaged("a watermark is not valid"));
            }
            watermark.reuses.insert(decided, at);
        }
        Ok(watermark)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn few_reuses_raise_the_watermark_no_earlier_than_needed() {
        let mut watermark = Watermark::default();
        watermark.note_reuse(LogIndex(1), LogIndex(10));
        watermark.note_reuse(LogIndex(2), LogIndex(20));
        watermark.note_drop(LogIndex(1));
        assert_eq!(watermark.dropped, LogIndex(10));
    }

    #[test]
    fn reuses_that_repeat_or_are_too_many_are_damage() {
        let is_valid = |decided: &[u64]| {
            let mut bytes = vec![0; 8];
            bytes.put_u8(decided.len() as u8);
            bytes.extend(decided.iter().flat_map(|it| [*it, 99]).flat_map(u64::to_le_bytes));
            Watermark::read(&mut Reader(&bytes)).is_ok()
        };
        assert!(is_valid(&Vec::from_iter(1..=64)));
        assert!(!is_valid(&Vec::from_iter(1..=65)) && !is_valid(&[1, 1]) && !is_valid(&[2, 1]));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        #[test]
        fn watermark_covers_last_use_of_every_dropped_key(
            reused in prop::collection::vec(1_u64..200, 0..300),
        ) {
            let (mut watermark, mut last_use) = (Watermark::default(), BTreeMap::new());
            for (at, decided) in (200..).zip(reused) {
                watermark.note_reuse(LogIndex(decided), LogIndex(at));
                last_use.insert(decided, at);
                prop_assert!(watermark.reuses.len() <= REUSES_MAX);
            }
            for decided in 1..200 {
                watermark.note_drop(LogIndex(decided));
                prop_assert!(watermark.dropped.0 >= *last_use.get(&decided).unwrap_or(&decided));
            }
        }
    }
}
