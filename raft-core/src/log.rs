//! The replicated log of one node (§5.3), and how much of it is on disk.
//!
//! The *base* is the last entry that a snapshot has replaced. All entries after it are in memory,
//! most of them in *runs*: immutable, reference-counted batches, which messages, disk writes and
//! the state machine share without a copy. Entries that are appended one by one collect in the
//! *tail*. To *seal* the tail is to turn it into a run, which must happen before it is shared.
//!
//! Several limits are in bytes. To count bytes, think of all entries since the creation of this
//! `Log` as laid end to end. An *offset* is a number of bytes into that sequence. The size of a
//! range of entries is the difference of two offsets, so a compaction need not adjust any count.
//!
//! The log does no I/O. The node takes the changes with `take_unwritten`, and hands them to its
//! storage as a *write*. When the storage confirms the write, the node calls `set_durable_index`.
//!
//! Invariants, checked by [`Log::check_invariants`]:
//! - Indexes are contiguous from `base.index + 1`, and terms never fall.
//! - `durable ≤ written ≤ last`. The entries up to `durable` are on disk, and those up to `written`
//!   have been handed out in a write.
//! - A truncation lowers `durable` at once. The disk still holds the removed entries then, but not
//!   the entries that will replace them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::ops::Range;

use crate::entries::Entries;
use crate::entry::Entry;
use crate::types::{LogIndex, LogPosition, Term, Timestamp};

/// The most entries in one run after a restart.
const RESTORED_RUN_MAX: usize = 256;

/// How many of the newest runs a lookup tries before it falls back on a binary search.
const RECENT_RUNS: usize = 4;

/// The entries after `base`: first those in `runs`, then those in `tail`.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    base: LogPosition,
    base_timestamp: Timestamp,
    /// Each run follows on the one before, and none is empty.
    runs: VecDeque<Run>,
    /// The offset at which the base ends, and the first entry begins.
    base_end: u64,
    /// The entries after the runs, which are not shared yet.
    tail: Vec<Entry>,
    tail_bytes: u64,
    last: LogPosition,
    /// Entries up to here have been handed out in a write.
    written: LogIndex,
    /// If a truncation has yet to reach the disk: the first index that the next write must remove.
    truncated: Option<LogIndex>,
    /// Entries up to here are on the disk.
    durable: LogIndex,
}

#[derive(Clone, Debug)]
struct Run {
    /// The index of the first entry, for searches.
    first: LogIndex,
    entries: Entries,
    /// The offset at which the last entry ends.
    end: u64,
}

impl Run {
    fn new(entries: Entries, end: u64) -> Self {
        Self { first: entries[0].index, entries, end }
    }

    /// The offset at which the entry at `index` begins. The run must hold that entry.
    fn begin_offset_of(&self, index: LogIndex) -> u64 {
        self.end - total_bytes(&self.entries[index_distance(self.first, index)..])
    }

    /// How many of the entries end at or before the offset `limit`.
    fn count_ending_by(&self, limit: u64) -> usize {
        let mut offset = self.begin_offset_of(self.first);
        for (place, entry) in self.entries.iter().enumerate() {
            offset += entry.size_bytes();
            if offset > limit {
                return place;
            }
        }
        self.entries.len()
    }
}

/// How a run of entries from a leader fits into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AppendMatch {
    /// How many of those entries, counted from the first, the log already has.
    pub(crate) known: usize,
    /// The first index at which the log has an entry of another term, if any.
    pub(crate) conflict: Option<LogIndex>,
}

impl Log {
    /// A log as the storage restored it, all of it durable.
    pub(crate) fn from_storage(
        base: LogPosition,
        base_timestamp: Timestamp,
        entries: Vec<Entry>,
    ) -> Self {
        let mut log = Self {
            base,
            base_timestamp,
            runs: VecDeque::new(),
            base_end: 0,
            tail: Vec::new(),
            tail_bytes: 0,
            last: base,
            written: base.index,
            truncated: None,
            durable: base.index,
        };

        // The entries are split into short runs. A compaction that ends within a run copies the
        // rest of that run, and short runs keep the copy small.
        let mut entries = entries.into_iter().peekable();
        while entries.peek().is_some() {
            log.append_batch(entries.by_ref().take(RESTORED_RUN_MAX).collect());
        }

        log.written = log.last.index;
        log.durable = log.written;
        log
    }

    /// The last entry that is no longer in the log.
    pub(crate) fn base(&self) -> LogPosition {
        self.base
    }

    /// The last entry, or the base if there is none.
    pub(crate) fn last(&self) -> LogPosition {
        self.last
    }

    fn last_entry(&self) -> Option<&Entry> {
        self.tail.last().or_else(|| self.runs.back().and_then(|run| run.entries.last()))
    }

    /// The timestamp of the last entry.
    pub(crate) fn last_timestamp(&self) -> Timestamp {
        self.last_entry().map_or(self.base_timestamp, |entry| entry.timestamp)
    }

    /// The index up to which the log is on disk.
    pub(crate) fn durable_index(&self) -> LogIndex {
        self.durable
    }

    /// The entry at `index`, if it is in memory.
    pub(crate) fn get(&self, index: LogIndex) -> Option<&Entry> {
        if index <= self.base.index || index > self.last.index {
            return None;
        }
        if index > self.last_sealed_index() {
            return self.tail.get(index_distance(self.last_sealed_index().next(), index));
        }
        let run = &self.runs[self.find_run_containing(index)];
        run.entries.get(index_distance(run.first, index))
    }

    /// The last index in a shared run.
    fn last_sealed_index(&self) -> LogIndex {
        LogIndex(self.last.index.0 - self.tail.len() as u64)
    }

    /// The place in `runs` of the run that holds `index`. There must be such a run.
    fn find_run_containing(&self, index: LogIndex) -> usize {
        // Most lookups are near the end: entries that were just appended, committed or applied.
        for place in (0..self.runs.len()).rev().take(RECENT_RUNS) {
            if self.runs[place].first <= index {
                return place;
            }
        }
        self.runs.partition_point(|run| run.first <= index) - 1
    }

    /// The term of the entry at `index`; known from the base to the last.
    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.last.index {
            return Some(self.last.term);
        }
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.get(index).map(|entry| entry.term)
    }

    /// The timestamp of the entry at `index`; known from the base to the last.
    pub(crate) fn timestamp_at(&self, index: LogIndex) -> Option<Timestamp> {
        if index == self.base.index {
            return Some(self.base_timestamp);
        }
        self.get(index).map(|entry| entry.timestamp)
    }

    /// Whether the log contains the entry with this index and this term.
    pub(crate) fn contains(&self, position: LogPosition) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// The last entry at or before `index` whose term is at most `term`, or the base if there is
    /// none.
    ///
    /// This finds where another log, which has `term` at `index`, can at best agree with this log
    /// (§5.3). Terms never fall, so the other log has no higher term before `index` either.
    pub(crate) fn find_conflict_by_term(&self, index: LogIndex, term: Term) -> LogPosition {
        let index = index.min(self.last.index);
        let found = index.min(self.last_index_up_to_term(term));
        self.get(found).map_or(self.base, Entry::position)
    }

    /// The index of the last entry whose term is at most `term`, or of the base if there is none.
    /// The entries are sorted by term, so binary searches find it.
    fn last_index_up_to_term(&self, term: Term) -> LogIndex {
        let count_in_tail = self.tail.partition_point(|entry| entry.term <= term);
        if count_in_tail > 0 {
            return self.tail[count_in_tail - 1].index;
        }

        // The entry is in the last run that begins with such a term.
        let run_count = self.runs.partition_point(|run| run.entries[0].term <= term);
        if run_count == 0 {
            return self.base.index;
        }
        let run = &self.runs[run_count - 1];
        let count_in_run = run.entries.partition_point(|entry| entry.term <= term);
        run.entries[count_in_run - 1].index
    }

    /// Appends the entry that follows on the last one.
    #[inline]
    pub(crate) fn append(&mut self, entry: Entry) {
        debug_assert_eq!(entry.index, self.last.index.next());
        debug_assert!(entry.term >= self.last.term);
        self.last = entry.position();
        self.tail_bytes += entry.size_bytes();
        self.tail.push(entry);
    }

    /// Appends the entries that follow on the last one.
    #[inline]
    pub(crate) fn append_batch(&mut self, entries: Entries) {
        self.seal_tail();
        let Some(last) = entries.last() else { return };
        debug_assert_eq!(entries[0].index, self.last.index.next());
        debug_assert!(entries[0].term >= self.last.term);
        self.last = last.position();
        let end = self.sealed_end_offset() + total_bytes(&entries);
        self.runs.push_back(Run::new(entries, end));
    }

    /// Turns the entries that were appended one by one into a shared run.
    pub(crate) fn seal_tail(&mut self) {
        if !self.tail.is_empty() {
            self.seal_nonempty_tail();
        }
    }

    /// This is never inlined, so that `seal_tail` stays small enough to be inlined itself.
    #[inline(never)]
    fn seal_nonempty_tail(&mut self) {
        let entries = self.tail.drain(..).collect();
        let end = self.sealed_end_offset() + self.tail_bytes;
        self.tail_bytes = 0;
        self.runs.push_back(Run::new(entries, end));
    }

    /// The offset at which the last run ends, and the tail begins.
    fn sealed_end_offset(&self) -> u64 {
        self.runs.back().map_or(self.base_end, |run| run.end)
    }

    /// Compares a leader's `entries` with the log. The log must contain the entry before them.
    pub(crate) fn match_entries(&self, entries: &[Entry]) -> AppendMatch {
        let known = entries.iter().take_while(|entry| self.contains(entry.position())).count();
        let conflict = match entries.get(known) {
            // The log has an entry at this index, so that entry is of another term.
            Some(unknown) if unknown.index <= self.last.index => Some(unknown.index),
            // The remaining entries, if there are any, only extend the log.
            _ => None,
        };
        AppendMatch { known, conflict }
    }

    /// Removes the entry at `from` and all after it (§5.3). They no longer count as durable, and
    /// the next write removes them from the disk.
    pub(crate) fn truncate_from(&mut self, from: LogIndex) {
        if from <= self.base.index || from > self.last.index {
            return;
        }

        self.seal_tail();
        let cut_run = self.find_run_containing(from);
        self.runs.truncate(cut_run + 1);
        // The run that holds `from` is replaced by its part before `from`.
        if let Some(run) = self.runs.pop_back() {
            let kept = run.entries.slice(0..index_distance(run.first, from));
            if !kept.is_empty() {
                let end = self.sealed_end_offset() + total_bytes(&kept);
                self.runs.push_back(Run::new(kept, end));
            }
        }
        self.last = self.last_entry().map_or(self.base, Entry::position);

        // The disk needs a truncation only for entries that a write has handed out. If an earlier
        // truncation is still pending, the lower index covers both.
        if from <= self.written {
            self.written = from.prev();
            self.truncated = Some(self.truncated.map_or(from, |earlier| earlier.min(from)));
        }
        self.durable = self.durable.min(from.prev());
    }

    /// Removes the entries up to `to`, which are on disk and in a snapshot (§7). The memory of a
    /// run is freed when no part of it is in use.
    pub(crate) fn compact(&mut self, to: LogIndex) {
        debug_assert!(to <= self.durable, "only what is durable can be compacted");
        self.seal_tail();
        let Some(entry) = self.get(to) else { return };
        let (base, timestamp) = (entry.position(), entry.timestamp);

        self.base_end = self.end_offset_of(to);
        // The runs before the one that holds `to` go entirely. That run loses its entries up to
        // `to`.
        self.runs.drain(..self.find_run_containing(to));
        if let Some(run) = self.runs.front_mut() {
            let gone = index_distance(run.first, to) + 1;
            // The rest is copied, because a slice would keep the whole run's commands in memory.
            run.entries = run.entries[gone..].to_vec().into();
            run.first = to.next();
            if run.entries.is_empty() {
                self.runs.pop_front();
            }
        }

        self.base = base;
        self.base_timestamp = timestamp;
    }

    /// Replaces the whole log by a snapshot that ends at `base` (§7), and is not on disk yet.
    ///
    /// `agreed` is the index up to which the old log agrees with the snapshot. After a crash the
    /// storage finds either the old log or the snapshot, and both cover that part. So as much of
    /// that part as was durable stays durable, and `durable` lies before the new base until the
    /// snapshot is stored.
    pub(crate) fn reset(&mut self, base: LogPosition, timestamp: Timestamp, agreed: LogIndex) {
        debug_assert!(base.index >= self.last().index || !self.contains(base));
        self.seal_tail();
        self.base_end = self.sealed_end_offset();
        self.runs.clear();
        self.base = base;
        self.base_timestamp = timestamp;
        self.last = base;
        self.written = base.index;
        self.truncated = None;
        self.durable = self.durable.min(agreed);
    }

    /// How far to compact, so that at most `bytes_max` bytes remain of the entries up to `to`.
    /// Returns the index of the last entry to remove.
    pub(crate) fn compaction_limit(&self, to: LogIndex, bytes_max: u64) -> LogIndex {
        // Every entry that begins before this offset has to go.
        let keep_from = self.end_offset_of(to).saturating_sub(bytes_max);
        if keep_from <= self.base_end {
            return self.base.index; // All entries may stay.
        }

        // The last entry to go is the one that holds the last byte before `keep_from`.
        let cut_run = self.runs.partition_point(|run| run.end < keep_from);
        let gone = match self.runs.get(cut_run) {
            Some(run) => {
                let entries_before_it = run.count_ending_by(keep_from - 1);
                LogIndex(run.first.0 + entries_before_it as u64)
            }
            // That entry is in the tail, which has not been written yet. So only the runs can go.
            None => self.last_sealed_index(),
        };
        gone.min(to)
    }

    /// Takes the changes that no write has handed out yet: the index from which the disk must
    /// remove its entries, if any, and the entries to append after that.
    pub(crate) fn take_unwritten(&mut self) -> (Option<LogIndex>, Entries) {
        self.seal_tail();
        let last = self.last().index;
        let entries = self.slice(self.written.next(), last, u64::MAX);
        self.written = last;
        (self.truncated.take(), entries)
    }

    /// Whether there are changes that no write has handed out yet.
    pub(crate) fn has_unwritten(&self) -> bool {
        self.truncated.is_some() || self.written < self.last().index
    }

    /// Notes that the log as it is now is on disk up to `index`.
    pub(crate) fn set_durable_index(&mut self, index: LogIndex) {
        debug_assert!(index <= self.written, "durable before it was written");
        self.durable = self.durable.max(index);
    }

    /// The entries from `from` to `to`, both included, as many as fit into `bytes_max`. The first
    /// entry is returned even if it alone is too large. The entries are copied only if they lie in
    /// several runs.
    #[inline]
    pub(crate) fn slice(&self, from: LogIndex, to: LogIndex, bytes_max: u64) -> Entries {
        match self.last_batch_if_exact_range(from, to, bytes_max) {
            Some(run) => run.clone(),
            None => self.concat_slices(from, to, bytes_max),
        }
    }

    fn concat_slices(&self, from: LogIndex, to: LogIndex, bytes_max: u64) -> Entries {
        let mut pieces = self.slices_in_range(from, to, bytes_max);
        let Some(first) = pieces.next() else { return Entries::default() };
        let Some(second) = pieces.next() else {
            return first; // A single piece needs no copy.
        };

        let mut all = first.to_vec();
        all.extend_from_slice(&second);
        for piece in pieces {
            all.extend_from_slice(&piece);
        }
        all.into()
    }

    /// The last run, if it has exactly the entries from `from` to `to`, and at most `bytes_max`
    /// bytes. This is the fast path: a node that keeps up asks only for its newest entries.
    pub(crate) fn last_batch_if_exact_range(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> Option<&Entries> {
        let mut newest_first = self.runs.iter().rev();
        let run = newest_first.next()?;
        if run.first != from || to != self.last_sealed_index() {
            return None;
        }
        let run_before = newest_first.next();
        let begin = run_before.map_or(self.base_end, |before| before.end);
        if run.end - begin <= bytes_max { Some(&run.entries) } else { None }
    }

    /// The same entries as `slice` returns, but as one piece of each run, without copying. The tail
    /// must be sealed.
    pub(crate) fn slices_in_range(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: u64,
    ) -> impl Iterator<Item = Entries> {
        const NO_RUNS: Range<usize> = 0..0;
        debug_assert!(self.tail.is_empty(), "shared before it was sealed");
        let to = to.min(self.last.index);

        // `runs_left` has the places in `self.runs` that are still to be visited. An entry fits
        // into `bytes_max` if it ends at or before the offset `limit`.
        let has_entries = from > self.base.index && from <= to;
        let (mut runs_left, limit) = if has_entries {
            let first_run = self.find_run_containing(from);
            let begin = self.runs[first_run].begin_offset_of(from);
            (first_run..self.runs.len(), begin.saturating_add(bytes_max))
        } else {
            (NO_RUNS, u64::MAX)
        };

        // Each call returns the piece of one run that begins with the entry at `next`.
        let mut next = from;
        core::iter::from_fn(move || {
            let place = runs_left.next()?;
            if next > to {
                return None;
            }

            let run = &self.runs[place];
            let start = index_distance(run.first, next);
            let wanted = index_distance(next, to).saturating_add(1);
            let mut count = wanted.min(run.entries.len() - start);
            if run.end > limit {
                let mut fitting = run.count_ending_by(limit).saturating_sub(start);
                if next == from {
                    // The very first entry is returned even if it is too large.
                    fitting = fitting.max(1);
                }
                count = count.min(fitting);
                runs_left = NO_RUNS; // The later runs do not fit.
            }
            if count == 0 {
                return None;
            }

            next = LogIndex(next.0 + count as u64);
            Some(run.entries.slice(start..start + count))
        })
    }

    /// Bytes of all entries.
    pub(crate) fn bytes(&self) -> u64 {
        self.sealed_end_offset() + self.tail_bytes - self.base_end
    }

    /// Bytes of the entries after `from` up to `to`.
    pub(crate) fn bytes_between(&self, from: LogIndex, to: LogIndex) -> u64 {
        if from >= to {
            return 0;
        }
        self.end_offset_of(to).saturating_sub(self.end_offset_of(from))
    }

    /// The offset at which the entry at `index` ends. An index outside of the log counts as the
    /// base or as the last entry, whichever is nearer.
    fn end_offset_of(&self, index: LogIndex) -> u64 {
        if index >= self.last.index {
            return self.sealed_end_offset() + self.tail_bytes;
        }
        if index <= self.base.index {
            return self.base_end;
        }
        if index > self.last_sealed_index() {
            let place = index_distance(self.last_sealed_index().next(), index);
            return self.sealed_end_offset() + total_bytes(&self.tail[..=place]);
        }
        let run = &self.runs[self.find_run_containing(index)];
        run.end - total_bytes(&run.entries[index_distance(run.first, index) + 1..])
    }

    /// Hashes the state that callers can observe, so that a model checker can recognize equal logs.
    /// That excludes how the entries are divided into runs. It also excludes the offsets, because
    /// only their differences are ever used.
    pub(crate) fn fingerprint(&self, hasher: &mut impl Hasher) {
        let Self {
            base,
            base_timestamp,
            runs,
            base_end: _,
            tail,
            tail_bytes: _,
            last,
            written,
            truncated,
            durable,
        } = self;
        (base, base_timestamp, last, written, truncated, durable).hash(hasher);
        let sealed = runs.iter().flat_map(|run| run.entries.iter());
        sealed.chain(tail).for_each(|entry| entry.hash(hasher));
    }

    /// Panics if an invariant of the type is broken.
    pub(crate) fn check_invariants(&self) {
        let last = self.last().index;
        assert!(self.durable <= self.written, "durable {} written {}", self.durable, self.written);
        assert!(self.written <= last, "written {} last {last}", self.written);
        assert!(self.written >= self.base.index, "written {} base {}", self.written, self.base);
        assert_eq!(self.last_entry().map_or(self.base, Entry::position), self.last);

        // Debug builds call this after every step of the node, and a step must not get slower as
        // the log grows. So the entries of a long log are not counted.
        const COUNTED_RUNS_MAX: usize = 1000;
        if self.runs.len() <= COUNTED_RUNS_MAX {
            let count: usize = self.runs.iter().map(|run| run.entries.len()).sum();
            let count = count + self.tail.len();
            assert_eq!(self.base.index.0 + count as u64, last.0, "indexes have a gap");
        }
    }
}

fn total_bytes(entries: &[Entry]) -> u64 {
    entries.iter().map(Entry::size_bytes).sum()
}

/// `to - from` as a number of entries, or 0 if `to` lies before `from`.
fn index_distance(from: LogIndex, to: LogIndex) -> usize {
    usize::try_from(to.0.saturating_sub(from.0)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Payload;
    use alloc::vec;

    fn entry(index: u64, term: u64) -> Entry {
        Entry {
            index: LogIndex(index),
            term: Term(term),
            timestamp: Timestamp(0),
            payload: Payload::Noop,
        }
    }

    fn log_of_terms(terms: &[u64]) -> Log {
        let entries = (1..).zip(terms).map(|(index, &term)| entry(index, term)).collect();
        Log::from_storage(LogPosition::default(), Timestamp(0), entries)
    }

    #[test]
    fn truncation_lowers_durable_index() {
        let mut log = log_of_terms(&[1, 1, 2]);
        assert_eq!(log.durable_index(), LogIndex(3));
        log.truncate_from(LogIndex(2));
        log.append(entry(2, 3));
        assert_eq!(log.durable_index(), LogIndex(1));
        assert_eq!(log.take_unwritten(), (Some(LogIndex(2)), vec![entry(2, 3)].into()));
        assert!(!log.has_unwritten());
    }

    #[test]
    fn truncations_before_one_write_are_merged() {
        let mut log = log_of_terms(&[1, 1, 1]);
        log.truncate_from(LogIndex(3));
        log.append(entry(3, 2));
        log.truncate_from(LogIndex(2));
        log.append(entry(2, 3));
        assert_eq!(log.take_unwritten(), (Some(LogIndex(2)), vec![entry(2, 3)].into()));
    }

    #[test]
    fn truncating_unwritten_entries_needs_no_disk_write() {
        let mut log = log_of_terms(&[1]);
        log.append(entry(2, 1));
        log.truncate_from(LogIndex(2));
        assert_eq!(log.take_unwritten(), (None, vec![].into()));
    }

    #[test]
    fn conflict_hint_skips_whole_terms() {
        let log = log_of_terms(&[1, 1, 4, 4, 4, 6]);
        assert_eq!(log.find_conflict_by_term(LogIndex(6), Term(3)).index, LogIndex(2));
        assert_eq!(log.find_conflict_by_term(LogIndex(4), Term(9)).index, LogIndex(4));
        assert_eq!(log.find_conflict_by_term(LogIndex(9), Term(0)), LogPosition::default());
    }

    #[test]
    fn slice_respects_byte_limit_but_yields_one_entry() {
        let log = log_of_terms(&[1, 1, 1]);
        let one = entry(1, 1).size_bytes();
        let count = |from, to, bytes| log.slice(LogIndex(from), LogIndex(to), bytes).len();
        assert_eq!(count(1, 3, 0), 1);
        assert_eq!(count(1, 3, one * 2), 2);
        assert_eq!(count(1, 2, u64::MAX), 2);
        assert_eq!(count(2, 3, u64::MAX), 2);
        assert_eq!(count(4, 9, u64::MAX), 0);
        assert_eq!(log.bytes_between(LogIndex(1), LogIndex(3)), one * 2);
    }

    /// However the entries are divided into runs, the log answers as if it were one list of them.
    #[test]
    fn log_matches_vec_model_for_any_batching() {
        let terms = [1, 1, 2, 2, 2, 4];
        let all: Vec<Entry> = (1..).zip(terms).map(|(index, term)| entry(index, term)).collect();
        for cuts in 0u32..1 << (terms.len() - 1) {
            for base in 0..=all.len() {
                let mut log = Log::from_storage(LogPosition::default(), Timestamp(0), Vec::new());
                for entry in &all {
                    log.append(entry.clone());
                    if cuts >> (entry.index.0 - 1) & 1 == 1 {
                        log.seal_tail();
                    }
                    assert_lookups_match(&log, &all[..entry.index.0 as usize], 0);
                }
                let _ = log.take_unwritten();
                log.set_durable_index(log.last().index);
                log.compact(LogIndex(base as u64));
                log.check_invariants();
                assert_matches_model(&log, &all, base);
            }
        }
    }

    /// Compares the answers that a log gives even while its last entries are not in a run yet.
    fn assert_lookups_match(log: &Log, all: &[Entry], base: usize) {
        let one = all[0].size_bytes();
        let kept = &all[base..];
        for index in 0..=all.len() as u64 + 1 {
            let here = kept.iter().find(|entry| entry.index.0 == index);
            assert_eq!(log.get(LogIndex(index)), here);
            for other in base as u64..=all.len() as u64 {
                if index > base as u64 {
                    let between = other.saturating_sub(index.min(all.len() as u64));
                    let bytes = log.bytes_between(LogIndex(index), LogIndex(other));
                    assert_eq!(bytes, between * one, "{index} to {other}");
                }
            }
            for term in 0..=5 {
                let found = kept.iter().rev().find(|e| e.index.0 <= index && e.term.0 <= term);
                let found = found.map_or(log.base(), Entry::position);
                assert_eq!(log.find_conflict_by_term(LogIndex(index), Term(term)), found);
            }
        }
    }

    fn assert_matches_model(log: &Log, all: &[Entry], base: usize) {
        assert_lookups_match(log, all, base);
        let one = all[0].size_bytes();
        let kept = &all[base..];
        for index in 0..=all.len() as u64 + 1 {
            for other in base as u64..=all.len() as u64 {
                let (from, to) = (LogIndex(index), LogIndex(other));
                if index > base as u64 {
                    for count in 0..=all.len() {
                        let shared = log.slice(from, to, count as u64 * one);
                        let fitting = kept.iter().filter(|entry| entry.index >= from);
                        let fitting = fitting.filter(|entry| entry.index <= to).take(count.max(1));
                        assert!(shared.iter().eq(fitting), "{from}..={to}, room for {count}");
                        let mut pieces = log.slices_in_range(from, to, count as u64 * one);
                        assert!(pieces.all(|piece| !piece.is_empty()), "{from}..={to}");
                    }
                } else {
                    let shared = log.slices_in_range(from, to, u64::MAX).count();
                    assert_eq!(shared, 0, "{from}..={to} does not begin in the log");
                }
                let few = log.compaction_limit(to, index * one).0;
                assert_eq!(few, other.saturating_sub(index).max(base as u64).min(other));
            }
        }
        for from in base..=all.len() + 1 {
            let mut log = log.clone();
            log.truncate_from(LogIndex(from as u64));
            log.check_invariants();
            let end = if from > base { (from - 1).min(all.len()) } else { all.len() };
            assert!(
                log.slice(log.base().index.next(), LogIndex(99), u64::MAX)
                    .iter()
                    .eq(&all[base..end])
            );
        }
    }

    #[test]
    fn batch_follows_unsealed_entries() {
        let mut log = log_of_terms(&[]);
        log.append(entry(1, 1));
        log.append_batch(vec![entry(2, 1)].into());
        assert_eq!(log.take_unwritten().1[..], [entry(1, 1), entry(2, 1)]);
    }

    #[test]
    fn emptied_log_keeps_timestamp_of_its_base() {
        let entries = vec![Entry { timestamp: Timestamp(7), ..entry(1, 1) }];
        let mut log = Log::from_storage(LogPosition::ZERO, Timestamp(0), entries);
        log.compact(LogIndex(1));
        assert_eq!(log.last_timestamp(), Timestamp(7));
        log.reset(entry(5, 1).position(), Timestamp(9), LogIndex(1));
        assert_eq!(log.last_timestamp(), Timestamp(9));
    }

    #[test]
    fn reset_discards_unwritten_truncation_and_entries() {
        let mut log = log_of_terms(&[1, 1]);
        log.truncate_from(LogIndex(2));
        assert!(log.has_unwritten());
        log.append(entry(2, 2));
        log.reset(entry(5, 3).position(), Timestamp(0), LogIndex(1));
        assert_eq!((log.has_unwritten(), log.bytes()), (false, 0));
    }

    #[test]
    fn bytes_beyond_end_count_as_none() {
        let log = log_of_terms(&[1, 1]);
        assert_eq!(log.bytes_between(LogIndex(0), LogIndex(9)), log.bytes());
    }
}
