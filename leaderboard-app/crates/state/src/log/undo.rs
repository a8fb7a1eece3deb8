//! What an undo has left out. The state does not keep it: it is in the log for the history, and for
//! later undos.
//!
//! The bytes are varints: the start; then for each item, ascending, by how much its first index
//! exceeds that of the item before, or the start, and by how much its last index exceeds its first.

use std::ops::RangeInclusive;

use crate::encoding::codec::{self, DecodeError, Reader};

/// The record of an undo. An item with one index means that entry; a longer one means the board's
/// scores in those entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UndoRecord<'a>(&'a [u8]);

impl<'a> UndoRecord<'a> {
    /// The bytes of a record, whose items come after `start`.
    #[must_use]
    pub fn encode(start: u64, items: impl Iterator<Item = RangeInclusive<u64>>) -> Vec<u8> {
        let mut items: Vec<_> = items.map(RangeInclusive::into_inner).collect();
        items.sort_unstable();
        let (mut bytes, mut before) = (Vec::new(), start);
        codec::put_varint(&mut bytes, start);
        for (first, last) in items {
            codec::put_varint(&mut bytes, first - before);
            codec::put_varint(&mut bytes, last - first);
            before = first;
        }
        bytes
    }

    /// Checks the bytes of a record.
    ///
    /// # Errors
    /// For bytes that [`UndoRecord::encode`] did not write.
    pub fn new(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader(bytes);
        let mut before = reader.varint()?;
        while !reader.0.is_empty() {
            before = *read_item(reader, before)?.start();
        }
        Ok(Self(bytes))
    }

    /// The bytes of the record.
    #[must_use]
    pub const fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// The entry after which the second run began. That was early enough for the undos before this
    /// one, too.
    #[must_use]
    pub fn start(self) -> u64 {
        Reader(self.0).varint().unwrap_or_default()
    }

    /// What the operator has named, ascending.
    pub fn items(self) -> impl Iterator<Item = RangeInclusive<u64>> + 'a {
        let mut reader = Reader(self.0);
        let mut before = reader.varint().unwrap_or_default();
        std::iter::from_fn(move || {
            read_item(&mut reader, before).ok().inspect(|item| before = *item.start())
        })
    }
}

fn read_item(reader: &mut Reader<'_>, before: u64) -> Result<RangeInclusive<u64>, DecodeError> {
    const TOO_LARGE: DecodeError = DecodeError::Damaged("no log is so long");
    let first = before.checked_add(reader.varint()?).ok_or(TOO_LARGE)?;
    Ok(first..=first.checked_add(reader.varint()?).ok_or(TOO_LARGE)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_has_stable_bytes_and_refuses_cut_or_overflowing_item() {
        let bytes = UndoRecord::encode(4, [9..=9, 5..=300].into_iter());
        assert_eq!(bytes, [4, 1, 0xa7, 2, 4, 0]);
        let record = UndoRecord::new(&bytes).unwrap();
        assert_eq!((record.start(), Vec::from_iter(record.items())), (4, vec![5..=300, 9..=9]));
        UndoRecord::new(&bytes[..5]).unwrap_err();
        UndoRecord::new(&[UndoRecord::encode(u64::MAX, [].into_iter()), vec![1, 0]].concat())
            .unwrap_err();
    }
}
