//! Exactly-once writes: replicated idempotency keys identify a repeated command, on any node, after
//! any failover.
//!
//! The table is part of the replicated state. Only the log decides when a key is dropped: the order
//! of entries and the leader's timestamps in them, never a node's own clock.
//!
//! **How long a key is kept.** For at least ten minutes *and* until a million newer keys have come,
//! whichever is later; but the table never has more than two million. So a key lasts for ten
//! minutes at up to about 3,300 keyed writes per second; above that the newest two million are
//! kept. Each new record drops at most [`Limits::dropped_at_once`] old ones, so that no single
//! write pays for millions.
//!
//! A request with several scores has one key, and one record for all of its results. These
//! `batches` have rooms of their own, so that an import pushes out no other keys. There, only the
//! room decides when a key is dropped.
//!
//! The table remembers up to which entry it has dropped keys, in its `watermarks`. So it refuses a
//! copy that arrives after its key has gone.
//!
//! When memory is short, the leader has keys that are older than ten minutes dropped with
//! `TrimKeys`. Those of large requests and of imports stay: an import may be resumed much later.
//!
//! **The memory of a key.** About 65 bytes if the balancer made it or if it is a UUID; otherwise a
//! byte more for each character beyond 16. The `records` are packed, and the index that finds them
//! by key holds only their numbers. Two million keys are about 130 MB, and the `batches` take up to
//! 200 MB besides.

use std::borrow::Cow;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use bytes::BufMut as _;
use raft_env::sim;
use raft_state_machine::{LogIndex, LogPosition, Timestamp};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::encoding::codec;
use crate::encoding::digest::Digest;
use crate::hash_index::HashIndex;
use crate::reply::Outcome;
use crate::types::is_printable_ascii;

mod batches;
mod packed_key;
mod records;
mod timeline;
pub mod watermarks;

use batches::Batches;
pub(crate) use batches::{Batch, BatchRecords};
use packed_key::PackedKey;
use records::{RECORDS_MAX, encode_record_value};
pub(crate) use records::{Record, Records};
pub(crate) use timeline::Timeline;
use watermarks::Since;

/// The maximum number of scores of a small request.
pub const SMALL_MAX: usize = 20;
pub(crate) use watermarks::Watermark;

/// The maximum length of a key, in characters of one byte each.
pub const KEY_CHARACTERS_MAX: usize = 128;

/// An idempotency key: a client's name for one request. It has 1 to [`KEY_CHARACTERS_MAX`]
/// printable ASCII characters, so that a header can carry it. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IdempotencyKey(Arc<str>);

/// Why a text cannot be an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// Empty, or longer than [`KEY_CHARACTERS_MAX`].
    #[error("has {0} characters; 1 to {KEY_CHARACTERS_MAX} are allowed")]
    Length(usize),
    /// The text has a character that is not printable ASCII.
    #[error("has a character that is not printable ASCII")]
    Character,
}

impl IdempotencyKey {
    /// Creates the key with this text.
    ///
    /// # Errors
    /// If the text breaks the rules of [`IdempotencyKey`].
    pub fn new(key: &str) -> Result<Self, KeyError> {
        Self::validate(key).map(|()| Self(Arc::from(key)))
    }

    /// Checks whether the text can be a key.
    pub(crate) fn validate(key: &str) -> Result<(), KeyError> {
        if !is_printable_ascii(key) {
            return Err(KeyError::Character);
        }
        match key.len() {
            1..=KEY_CHARACTERS_MAX => Ok(()),
            characters => Err(KeyError::Length(characters)),
        }
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The idempotency key and fingerprint of a command, which identify its repetitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Idempotency {
    /// The client's name for the request.
    pub key: IdempotencyKey,
    /// The fingerprint of the request. A different one under the same key is a mistake of the
    /// client.
    pub fingerprint: u128,
}

impl Idempotency {
    /// The same, borrowed.
    #[must_use]
    pub fn asked(&self) -> Asked<'_> {
        Asked { key: self.key.as_str(), fingerprint: self.fingerprint }
    }
}

/// A borrowed [`Idempotency`]. One that was read from bytes has been checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asked<'a> {
    /// The text of the key.
    pub key: &'a str,
    pub(crate) fingerprint: u128,
}

/// The key for one score of a command with several. The first score has the command's key; the
/// others have keys derived from it, in the form that takes the fewest bytes.
pub(crate) fn derive_per_score_key(key: &str, number: usize) -> Cow<'_, str> {
    match number {
        0 => Cow::Borrowed(key),
        _ => {
            let hash = xxh3_128_with_seed(key.as_bytes(), number as u64);
            Cow::Owned(format!("lb-{hash:032x}"))
        }
    }
}

/// Whether `leaderboard import` may have made this key. Its last batch can have any size, and it
/// takes the keys of its other batches as proof that this one is still known.
fn is_import_key(key: &str) -> bool {
    let hash = key.strip_prefix("import-of-").or_else(|| key.strip_prefix("import-"));
    hash.is_some_and(|hash| hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// The decision under a key, and the entry that made it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The entry.
    pub position: LogPosition,
    /// The outcome of the command.
    pub outcome: Outcome,
}

/// The result of looking up a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
    /// The key is new: apply the command, then [`remember`](IdempotencyTable::remember) it.
    No,
    /// The same request was decided before: answer the same.
    Decided(Decision),
    /// A different request used the key.
    ForAnother,
}

/// The limits of the table. They are part of the replicated behaviour: the same on every node of a
/// cluster.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of the newest keys that are kept at any age.
    pub kept_at_least: usize,
    /// The maximum number of keys, at any age; never more than nineteen million.
    pub kept_at_most: usize,
    /// Between the two numbers, a key is dropped when it is older than this.
    pub age: Duration,
    /// How many old records one new key may drop.
    pub dropped_at_once: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            kept_at_least: sim::cluster_knob("keys kept at any age", 1_000_000, 2),
            kept_at_most: 2_000_000,
            age: Duration::from_secs(sim::cluster_knob("seconds that a key is kept", 600, 2) as u64),
            dropped_at_once: 8,
        }
    }
}

/// The table of known keys, with the decision under each.
///
/// Invariants: `numbers` has exactly the records of `records`, each by the hash of its key's text;
/// `digest` is that of `records`.
#[derive(Clone, Debug, Default)]
pub struct IdempotencyTable {
    limits: Limits,
    records: Records,
    numbers: HashIndex,
    batches: Batches,
    /// The watermark of `records`.
    watermark: Watermark,
    timeline: Timeline,
    /// Each table has a secret, so that clients cannot choose keys with equal hashes.
    hasher: RandomState,
    digest: Digest,
}

impl IdempotencyTable {
    /// An empty table with other limits than the default.
    #[must_use]
    pub fn with_limits(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// The limits of the table.
    pub(crate) const fn limits(&self) -> Limits {
        self.limits
    }

    /// All known records, the oldest first. A clone is cheap and does not change with the table.
    pub(crate) const fn records(&self) -> &Records {
        &self.records
    }

    /// The records of requests with several scores, the oldest first.
    pub(crate) const fn batches(&self) -> &BatchRecords {
        self.batches.records()
    }

    /// The watermark of each room.
    pub(crate) const fn watermarks(&self) -> [&Watermark; 3] {
        [&self.watermark, &self.batches.watermarks[0], &self.batches.watermarks[1]]
    }

    /// Whether the key of such a request may have been dropped.
    #[must_use]
    pub fn may_have_dropped(&self, since: Since) -> bool {
        self.watermarks()[..=since.room as usize].iter().any(|it| since.index < it.dropped)
    }

    /// Notes that the entry `at` has found this key. Other copies may be under way, with any index
    /// before that entry.
    pub(crate) fn note_reuse(&mut self, key: &str, at: LogIndex) {
        let hash = self.hasher.hash_one(key);
        if let Some(decided) = self.find(hash, key).map(|record| record.decision.position.index) {
            self.watermark.note_reuse(decided, at);
        }
        let batch = self.batches.find(hash, key).map(|it| (it.room(), it.position.index));
        if let Some((room, decided)) = batch {
            self.batches.watermarks[room].note_reuse(decided, at);
        }
    }

    pub(crate) const fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    /// Sets the watermarks and the timeline, as a snapshot has them.
    pub(crate) fn restore_history(&mut self, watermarks: [Watermark; 3], timeline: Timeline) {
        let [single, small, large] = watermarks;
        (self.watermark, self.batches.watermarks) = (single, [small, large]);
        self.timeline = timeline;
    }

    /// Derives the watermarks and the timeline from the records alone, as all nodes can: snapshots
    /// before version 6 lack them. Keys go in the order of the log, except those of imports, so none
    /// that was dropped is newer than the oldest other one, or than the entry at `now`.
    pub(crate) fn derive_history(&mut self, now: LogIndex) {
        let mut timeline = Timeline::default();
        for record in self.records.iter() {
            timeline.note(record.timestamp, record.decision.position.index, self.limits.age);
        }
        let oldest = self.records.iter().find(|record| !record.is_of_import());
        let single = oldest.map_or(now, |record| record.decision.position.index);
        let [small, large] = self.batches().last_maybe_dropped(now);
        self.restore_history([single, small, large].map(Watermark::at), timeline);
    }

    /// Notes the time of an entry, which is the age of the keys that it has decided.
    pub(crate) fn note_entry(&mut self, timestamp: Timestamp, index: LogIndex) {
        self.timeline.note(timestamp, index, self.limits.age);
    }

    /// The last entry whose keys have been kept as long as promised, by the time of the log.
    #[must_use]
    pub fn trim_horizon(&self, now: Timestamp) -> Option<LogIndex> {
        self.timeline.last_older_than(self.limits.age, now)
    }

    /// The number of known keys, without those of requests with several scores.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether no key is known.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The digest of all records.
    #[must_use]
    pub const fn digest(&self) -> Digest {
        self.digest.and(self.batches.digest())
    }

    /// An estimate of the memory of the table.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.records.memory_bytes()
            + self.len() * HashIndex::NUMBER_BYTES
            + self.batches().memory_bytes()
    }

    /// Whether anything was decided under this key, so that a command with it changes nothing.
    #[must_use]
    pub fn knows(&self, key: &IdempotencyKey) -> bool {
        let (hash, key) = (self.hasher.hash_one(key.as_str()), key.as_str());
        self.find(hash, key).is_some() || self.batches.find(hash, key).is_some()
    }

    /// The entry that decided the request with this key, if a score of it has counted.
    pub fn counted_at(&self, key: &IdempotencyKey) -> Option<LogIndex> {
        let (hash, key) = (self.hasher.hash_one(key.as_str()), key.as_str());
        let has_counted =
            |outcome: &Outcome| matches!(outcome, Outcome::Added(_) | Outcome::NotImproved(_));
        if let Some(batch) = self.batches.find(hash, key) {
            return batch.outcomes().iter().any(has_counted).then_some(batch.position().index);
        }
        let decision = self.find(hash, key)?.decision;
        has_counted(&decision.outcome).then_some(decision.position.index)
    }

    /// Looks up the record of a request with several scores.
    pub(crate) fn look_up_batch(&self, asked: Asked<'_>) -> Option<&Batch> {
        let batch = self.batches.find(self.hasher.hash_one(asked.key), asked.key)?;
        (batch.fingerprint == asked.fingerprint).then_some(batch)
    }

    /// Remembers the outcomes of a request with several scores, under a key that is not known.
    pub(crate) fn insert_batch(
        &mut self,
        asked: Asked<'_>,
        position: LogPosition,
        outcomes: &[Outcome],
    ) {
        let batch = Batch::new(asked.key, asked.fingerprint, position, outcomes);
        self.batches.push(batch, |key| self.hasher.hash_one(key));
    }

    /// Adds the record of a request with several scores, as [`IdempotencyTable::batches`] returned
    /// it. Returns false and changes nothing if the key is known.
    #[must_use]
    pub(crate) fn restore_batch(&mut self, batch: Batch) -> bool {
        // The same key may also be that of a single score: clients can compute the keys of parts.
        let key: &str = &batch.key;
        let is_new = self.batches.find(self.hasher.hash_one(key), key).is_none();
        if is_new {
            self.batches.push(batch, |key| self.hasher.hash_one(key));
        }
        is_new
    }

    /// Looks up the decision under a key.
    #[must_use]
    pub fn look_up(&self, asked: Asked<'_>) -> Known {
        let hash = self.hasher.hash_one(asked.key);
        match self.find(hash, asked.key) {
            None => match self.batches.find(hash, asked.key) {
                Some(batch) if batch.fingerprint != asked.fingerprint => Known::ForAnother,
                _ => Known::No,
            },
            Some(record) if record.fingerprint == asked.fingerprint => {
                Known::Decided(record.decision)
            }
            Some(_) => Known::ForAnother,
        }
    }

    /// Remembers the decision at `timestamp` under a key, and drops old keys. A known key stays as
    /// it is.
    pub fn remember(&mut self, asked: Asked<'_>, timestamp: Timestamp, decision: Decision) {
        if !self.restore_record(asked, timestamp, decision) {
            return;
        }
        for _ in 0..self.limits.dropped_at_once {
            if !self.can_evict_oldest(timestamp) {
                break;
            }
            self.evict_oldest();
        }
    }

    /// Adds a record without dropping old ones; call it with the oldest first. Returns false and
    /// changes nothing if the key is known.
    #[must_use]
    pub(crate) fn restore_record(
        &mut self,
        asked: Asked<'_>,
        timestamp: Timestamp,
        decision: Decision,
    ) -> bool {
        self.insert_record(self.hasher.hash_one(asked.key), asked, timestamp, decision)
    }

    /// Adds many records, which is faster than one by one. Returns false if a key was known.
    #[must_use]
    pub(crate) fn restore_records(&mut self, records: &[(Asked<'_>, Timestamp, Decision)]) -> bool {
        let hashes: Vec<u64> = records.iter().map(|it| self.hasher.hash_one(it.0.key)).collect();
        self.numbers.prefetch(&hashes);
        records.iter().zip(hashes).all(|(it, hash)| self.insert_record(hash, it.0, it.1, it.2))
    }

    /// Makes room for so many keys in all.
    pub(crate) fn reserve(&mut self, keys: usize) {
        self.numbers.reserve(keys);
    }

    fn insert_record(
        &mut self,
        hash: u64,
        asked: Asked<'_>,
        timestamp: Timestamp,
        decision: Decision,
    ) -> bool {
        if self.find(hash, asked.key).is_some() {
            return false;
        }
        self.add_to_digest(asked, timestamp, decision);
        let number = PackedKey::with_packed(asked.key, |key| {
            self.records.push(&Record { key, fingerprint: asked.fingerprint, timestamp, decision })
        });
        self.numbers.insert(hash, number);
        true
    }

    /// Adds a record to the digest only.
    pub(crate) fn add_to_digest(
        &mut self,
        asked: Asked<'_>,
        timestamp: Timestamp,
        decision: Decision,
    ) {
        with_record_digest_bytes(asked, timestamp, decision, |bytes| self.digest.add(bytes));
    }

    /// Adds the record of a request with several scores to the digest only.
    pub(crate) fn add_batch_to_digest(&mut self, batch: &Batch) {
        self.digest.add(&batch.digest_bytes());
    }

    /// Whether a trim up to this entry would find a record.
    #[must_use]
    pub fn has_any_through(&self, index: LogIndex) -> bool {
        self.oldest_if_at_or_before(index).is_some()
            || self.batches.oldest_small_if_at_or_before(index).is_some()
    }

    /// Drops old records. Those of imports go to the end of their queue, out of the way.
    pub(crate) fn trim(&mut self, through: LogIndex, count: u64) {
        for _ in 0..count.min(self.len() as u64) {
            let Some(record) = self.oldest_if_at_or_before(through) else { break };
            if !record.is_of_import() {
                self.evict_oldest();
                continue;
            }
            let Record { key, fingerprint, timestamp, decision } = record;
            let mut text = String::new();
            key.with_unpacked_text(|key| text.push_str(key));
            self.drop_oldest();
            let _ = self.restore_record(Asked { key: &text, fingerprint }, timestamp, decision);
        }
        self.batches.trim_small_batches(through, count, |key| self.hasher.hash_one(key));
    }

    fn oldest_if_at_or_before(&self, index: LogIndex) -> Option<Record<'_>> {
        let (_, oldest) = self.records.oldest()?;
        (oldest.decision.position.index <= index).then_some(oldest)
    }

    fn find(&self, hash: u64, key: &str) -> Option<Record<'_>> {
        // Most keys are new. Then no record has their hash, and they need not be packed here.
        let has_key =
            |number| PackedKey::with_packed(key, |key| self.records.has_key_at(number, key));
        self.records.get(self.numbers.find(hash, has_key)?)
    }

    fn can_evict_oldest(&self, now: Timestamp) -> bool {
        let is_old = |(_, oldest): (u32, Record<'_>)| {
            Duration::from_millis(now.0.saturating_sub(oldest.timestamp.0)) > self.limits.age
        };
        self.len() > self.limits.kept_at_most.min(RECORDS_MAX)
            || self.len() > self.limits.kept_at_least && self.records.oldest().is_some_and(is_old)
    }

    /// Drops the oldest record for good.
    fn evict_oldest(&mut self) {
        if let Some((_, record)) = self.records.oldest() {
            self.watermark.note_drop(record.decision.position.index);
        }
        self.drop_oldest();
    }

    fn drop_oldest(&mut self) {
        let Some((number, record)) = self.records.oldest() else { return };
        let Record { key, fingerprint, timestamp, decision } = record;
        key.with_unpacked_text(|key| {
            let asked = Asked { key, fingerprint };
            with_record_digest_bytes(asked, timestamp, decision, |bytes| self.digest.remove(bytes));
            self.numbers.remove(self.hasher.hash_one(key), number);
        });
        self.records.drop_oldest();
    }
}

/// Passes the bytes of a record in the digest to `take`: `k`, and then those of [`Record::encode_into`].
fn with_record_digest_bytes(
    asked: Asked<'_>,
    timestamp: Timestamp,
    decision: Decision,
    take: impl FnOnce(&[u8]),
) {
    let put = |bytes: &mut &mut [u8]| {
        bytes.put_u8(b'k');
        codec::put_short_string(bytes, asked.key);
        encode_record_value(bytes, asked.fingerprint, timestamp, decision);
    };
    codec::with_stack_buffer(put, take);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use raft_state_machine::Term;

    use super::*;

    const LIMITS: Limits = Limits {
        kept_at_least: 5,
        kept_at_most: 12,
        age: Duration::from_millis(100),
        dropped_at_once: 2,
    };

    fn sample_idempotency(key: u64, fingerprint: u128) -> Idempotency {
        Idempotency { key: IdempotencyKey::new(&format!("k{key}")).unwrap(), fingerprint }
    }

    fn decision_at(index: u64) -> Decision {
        let position = LogPosition::new(Term(1), LogIndex(index));
        Decision { position, outcome: Outcome::UnknownBoard }
    }

    #[test]
    fn idempotency_key_must_be_short_printable_ascii() {
        assert!(IdempotencyKey::new(&"k".repeat(128)).is_ok());
        assert_eq!(IdempotencyKey::new(&"k".repeat(129)), Err(KeyError::Length(129)));
        assert_eq!(IdempotencyKey::new(""), Err(KeyError::Length(0)));
        assert_eq!(IdempotencyKey::new("a\tb"), Err(KeyError::Character));
        assert_eq!(IdempotencyKey::new("ä"), Err(KeyError::Character));
    }

    #[test]
    fn idempotency_key_replays_only_identical_request() {
        let mut table = IdempotencyTable::default();
        assert_eq!(table.look_up(sample_idempotency(1, 7).asked()), Known::No);
        table.remember(sample_idempotency(1, 7).asked(), Timestamp(5), decision_at(3));
        assert_eq!(table.look_up(sample_idempotency(1, 7).asked()), Known::Decided(decision_at(3)));
        assert_eq!(table.look_up(sample_idempotency(1, 8).asked()), Known::ForAnother);
        assert_eq!(table.look_up(sample_idempotency(2, 7).asked()), Known::No);
    }

    #[test]
    fn default_idempotency_limits_match_documentation() {
        let Limits { kept_at_least, kept_at_most, age, .. } = Limits::default();
        assert!(kept_at_least >= 1_000_000 && kept_at_most > kept_at_least);
        assert_eq!(age, Duration::from_mins(10));
    }

    #[test]
    fn idempotency_key_may_exist_in_single_and_batch_tables() {
        let (mut table, both) = (IdempotencyTable::default(), sample_idempotency(1, 7));
        let (position, outcomes) = (decision_at(3).position, [Outcome::UnknownBoard; 2]);
        let batch = || Batch::new(both.key.as_str(), both.fingerprint, position, &outcomes);
        assert!(table.restore_record(both.asked(), Timestamp(5), decision_at(4)));
        assert!(table.restore_batch(batch()));
        assert!(!table.restore_batch(batch()), "it is known now");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

        /// Compares the table with the rule in its plainest form: a list of all records ever, of
        /// which a suffix is kept.
        #[test]
        fn idempotency_keys_are_evicted_by_count_and_age(steps in prop::collection::vec(0_u64..60, 1..80)) {
            let mut table = IdempotencyTable::with_limits(LIMITS);
            let mut times: Vec<u64> = Vec::new();
            let mut first = 0;
            let mut now = 0;
            for (number, step) in (0..).zip(steps) {
                now += step;
                times.push(now);
                table.remember(sample_idempotency(number, 1).asked(), Timestamp(now), decision_at(number));
                for _ in 0..LIMITS.dropped_at_once {
                    let kept = times.len() - first;
                    let old = now - times[first] > 100;
                    if kept > LIMITS.kept_at_most || (kept > LIMITS.kept_at_least && old) {
                        first += 1;
                    }
                }
                prop_assert_eq!(table.len(), times.len() - first);
                prop_assert!(table.len() <= LIMITS.kept_at_most);
                for (number, _) in (0_u64..).zip(&times) {
                    let known = table.look_up(sample_idempotency(number, 1).asked()) != Known::No;
                    prop_assert_eq!(known, number >= first as u64);
                }
            }
            while !table.is_empty() {
                table.drop_oldest();
            }
            prop_assert_eq!(table.digest(), Digest::default());
        }
    }
}
