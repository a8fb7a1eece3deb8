//! When staff last changed each player and each board. A row cannot tell such a change from the
//! player's own submissions, and a [condition](crate::leaderboard::condition) must notice only the former.
//!
//! The table knows a subject only by a hash, so it holds no id of an erased person. It is bounded: when
//! it forgets its oldest change, it can no longer vouch for the time before that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::BufMut as _;
use raft_state_machine::{LogIndex, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use crate::encoding::codec::{self, DecodeError, Reader};
use crate::encoding::digest::Digest;

/// The most subjects in the table. 100,000 renames, each of which changes two ids, leave room for boards.
const SUBJECTS_MAX: usize = 250_000;

/// The memory of a subject, in both trees.
const SUBJECT_BYTES: usize = 72;

/// What staff has changed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subject<'a> {
    /// Whoever has this id.
    Player(&'a str),
    /// The rows of any players on this board.
    Board(&'a str),
    /// The rows of any players on any board.
    AllBoards,
    /// The season with this name, which has begun. An earlier one may have had the same name.
    Season { board: &'a str, season: &'a str },
}

impl Subject<'_> {
    /// Two subjects with one hash make a condition fail without need, but never hold.
    fn hash(self) -> u64 {
        let (kind, first, second) = match self {
            Self::Player(player) => (b'p', player, ""),
            Self::Board(board) => (b'b', board, ""),
            Self::AllBoards => (b'a', "", ""),
            Self::Season { board, season } => (b's', board, season),
        };
        let mut bytes = vec![kind];
        codec::put_short_string(&mut bytes, first);
        codec::put_short_string(&mut bytes, second);
        xxh3_64(&bytes)
    }
}

/// The last change of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StaffChange {
    pub(crate) index: LogIndex,
    pub(crate) time: Timestamp,
}

/// The table, which is in use from version 11 of commands on. A clone takes O(1).
#[derive(Clone, Debug, Default)]
pub(crate) struct StaffChanges {
    by_subject: Arc<BTreeMap<u64, StaffChange>>,
    /// The same subjects, the oldest change first.
    by_age: Arc<BTreeSet<(LogIndex, u64)>>,
    /// The table has every change after this entry.
    complete_after: LogIndex,
    digest: Digest,
}

impl StaffChanges {
    /// A table that knows nothing about the entries up to this one.
    pub(crate) fn beginning_after(index: LogIndex) -> Self {
        Self { complete_after: index, ..Self::default() }
    }

    pub(crate) const fn complete_after(&self) -> LogIndex {
        self.complete_after
    }

    /// The newest entry that the table knows of. No subject has changed since.
    pub(crate) fn newest(&self) -> LogIndex {
        self.by_age.last().map_or(self.complete_after, |(index, _)| *index)
    }

    /// `None` if the subject was never changed, or so long ago that the table has forgotten it.
    pub(crate) fn last(&self, subject: Subject<'_>) -> Option<StaffChange> {
        self.by_subject.get(&subject.hash()).copied()
    }

    /// Whether it is certain that the subject has not changed since [`Self::newest`] was `seen`.
    pub(crate) fn is_unchanged_since(&self, subject: Subject<'_>, seen: LogIndex) -> bool {
        // An index beyond the newest one was not read from this log.
        let can_tell = (self.complete_after..=self.newest()).contains(&seen);
        can_tell && self.last(subject).is_none_or(|change| change.index <= seen)
    }

    pub(crate) fn note(&mut self, subject: Subject<'_>, change: StaffChange) {
        self.insert(subject.hash(), change);
        if self.by_subject.len() > SUBJECTS_MAX
            && let Some(&(index, oldest)) = self.by_age.first()
        {
            self.remove(oldest);
            self.complete_after = index;
        }
    }

    pub(crate) fn insert(&mut self, hash: u64, change: StaffChange) {
        self.remove(hash);
        Arc::make_mut(&mut self.by_subject).insert(hash, change);
        Arc::make_mut(&mut self.by_age).insert((change.index, hash));
        self.digest.add(&digest_bytes(hash, change));
    }

    fn remove(&mut self, hash: u64) {
        if let Some(change) = Arc::make_mut(&mut self.by_subject).remove(&hash) {
            Arc::make_mut(&mut self.by_age).remove(&(change.index, hash));
            self.digest.remove(&digest_bytes(hash, change));
        }
    }

    /// The changes, ascending by the hash of their subject.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (u64, StaffChange)> {
        self.by_subject.iter().map(|(hash, change)| (*hash, *change))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.by_subject.len() * SUBJECT_BYTES
    }

    pub(crate) fn digest(&self) -> Digest {
        let mut digest = self.digest;
        // The digest of a state before version 11, whose table is empty, must stay as it is.
        if self.complete_after != LogIndex(0) {
            digest.add(&[&b"F"[..], &self.complete_after.0.to_le_bytes()].concat());
        }
        digest
    }
}

pub(crate) fn put_change(bytes: &mut Vec<u8>, hash: u64, change: StaffChange) {
    bytes.put_u64_le(hash);
    bytes.put_u64_le(change.index.0);
    bytes.put_u64_le(change.time.0);
}

pub(crate) fn read_change(reader: &mut Reader<'_>) -> Result<(u64, StaffChange), DecodeError> {
    let hash = reader.u64()?;
    let change = StaffChange { index: LogIndex(reader.u64()?), time: Timestamp(reader.u64()?) };
    Ok((hash, change))
}

fn digest_bytes(hash: u64, change: StaffChange) -> Vec<u8> {
    let mut bytes = vec![b'S'];
    put_change(&mut bytes, hash, change);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: Subject<'_> = Subject::Player("ann");

    fn at(index: u64) -> StaffChange {
        StaffChange { index: LogIndex(index), time: Timestamp(index) }
    }

    #[test]
    fn index_before_table_or_beyond_newest_change_proves_nothing() {
        let mut changes = StaffChanges::beginning_after(LogIndex(5));
        changes.note(Subject::Board("ann"), at(8));
        let holding = (0..12).filter(|seen| changes.is_unchanged_since(ANN, LogIndex(*seen)));
        assert_eq!(Vec::from_iter(holding), [5, 6, 7, 8]);
    }

    #[test]
    fn full_table_forgets_oldest_change_and_fails_only_older_reads() {
        let mut changes = StaffChanges::default();
        changes.note(ANN, at(1));
        for number in 2..=SUBJECTS_MAX as u64 {
            changes.note(Subject::Player(&number.to_string()), at(number));
        }
        assert!(changes.is_unchanged_since(Subject::Player("bea"), LogIndex(0)));

        changes.note(Subject::Player("one more"), at(1_000_000));
        assert_eq!((changes.last(ANN), changes.iter().len()), (None, SUBJECTS_MAX));
        assert!(!changes.is_unchanged_since(ANN, LogIndex(0)));
        assert!(changes.is_unchanged_since(ANN, LogIndex(1)));
    }
}
