//! Reads the batches of a segment in order, and decides why they end.
//!
//! This is where *torn* is distinguished from *corrupt*. Only bytes after the last sync that
//! returned can be torn. A torn write leaves sectors as they were: zeros, because segments are
//! filled with zeros before use, and no written sector reads as zeros. Any other bytes that do not
//! match their checksum were damaged after they were written, and are never dropped.

use raft_core::{GroupId, Membership};

use super::batch::{BATCH_HEADER_BYTES, BatchHeader, EndState, TRAILER_BYTES, read_trailer};
use super::record::Record;
use super::{SECTOR_BYTES, is_unwritten};

/// A batch as it was written.
#[derive(Debug)]
pub(crate) struct WrittenBatch {
    pub(crate) header: BatchHeader,
    pub(crate) records: Vec<(GroupId, Record)>,
}

/// The next item in a segment.
#[derive(Debug)]
pub(crate) enum WalkStep {
    Batch(WrittenBatch),
    End(WalkEnd),
}

/// Why no batch follows.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum WalkEnd {
    /// Nothing was ever written after this point.
    Clean,
    /// A write did not arrive completely. None of it was acknowledged.
    Torn {
        /// Bytes from here to the last one that did arrive.
        bytes: u64,
    },
    /// Written data has changed.
    Damaged {
        /// The damage, for the person who has to repair it.
        what: String,
    },
}

/// A position in the bytes of a segment.
pub(crate) struct Walker<'a> {
    bytes: &'a [u8],
    salt: u64,
    segment: u64,
    at: usize,
    sequence: u64,
    chain: u32,
}

impl<'a> Walker<'a> {
    /// Starts before the first batch of a segment, which follows its header.
    pub(crate) fn new(bytes: &'a [u8], salt: u64, segment: u64, start: usize, chain: u32) -> Self {
        Self { bytes, salt, segment, at: start.min(bytes.len()), sequence: 0, chain }
    }

    /// The offset of the next batch.
    pub(crate) fn offset(&self) -> u64 {
        self.at as u64
    }

    /// The chain value of the last batch.
    pub(crate) fn chain_checksum(&self) -> u32 {
        self.chain
    }

    /// Whether everything from here on is still the zeros of preallocation.
    pub(crate) fn is_rest_unwritten(&self) -> bool {
        is_unwritten(&self.bytes[self.at..])
    }

    /// Reads the next batch, or decides why there is none. After the end it stays there.
    pub(crate) fn next_batch(&mut self) -> WalkStep {
        let rest = &self.bytes[self.at..];
        let first_sector = &rest[..rest.len().min(SECTOR_BYTES)];
        if is_unwritten(first_sector) {
            return WalkStep::End(self.classify_missing_header());
        }
        let Some(header) = BatchHeader::read(rest, self.salt, self.segment, self.offset()) else {
            // A sector arrives whole or not at all, and this one arrived: case 4 of `FORMAT.md`.
            return corruption_result("a batch header does not match its checksum");
        };
        let frame = header.frame;
        if frame.previous_chain != self.chain || frame.sequence != self.sequence {
            return corruption_result("a batch does not continue the one before it");
        }
        let length =
            usize::try_from(header.length).ok().filter(|_| header.has_consistent_lengths());
        let Some(bytes) = length.and_then(|length| rest.get(..length)) else {
            return corruption_result(
                "a batch header has a valid checksum and an impossible length",
            );
        };
        let Some(chain) = header.verify_checksum(bytes) else {
            return WalkStep::End(self.classify_bad_body(&header, bytes));
        };
        match header.decode_records(bytes) {
            Ok(records) => {
                self.at += bytes.len();
                self.sequence += 1;
                self.chain = chain;
                WalkStep::Batch(WrittenBatch { header, records })
            }
            Err(what) => corruption_result(&format!("the batch's checksum is valid, but {what}")),
        }
    }

    /// Classifies a header sector of zeros: a clean end, a torn write or corruption.
    fn classify_missing_header(&self) -> WalkEnd {
        if self.is_rest_unwritten() {
            return WalkEnd::Clean;
        }
        match self.find_durability_proof(SECTOR_BYTES) {
            Some(proof) => WalkEnd::Damaged { what: format!("a batch header is gone; {proof}") },
            None => self.torn_write_result(),
        }
    }

    /// Classifies a batch with a valid header and a bad body: a torn write or corruption.
    fn classify_bad_body(&self, header: &BatchHeader, bytes: &[u8]) -> WalkEnd {
        let diagnosis = header.decode_records(bytes).err();
        let diagnosis = diagnosis.unwrap_or_else(|| "its padding or trailer changed".to_owned());
        if let Some(proof) = self.find_durability_proof(bytes.len()) {
            return WalkEnd::Damaged { what: format!("a batch is damaged: {diagnosis}; {proof}") };
        }
        if bytes.chunks(SECTOR_BYTES).any(is_unwritten) {
            return self.torn_write_result();
        }
        let what = format!(
            "the last batch is damaged: {diagnosis}; all of its sectors were written, so this is \
             no torn write"
        );
        WalkEnd::Damaged { what }
    }

    /// The outcome of the last batch of the segment, if it is still known although the batch here
    /// is damaged. It comes from the header or the trailer of the last batch, and counts only if no
    /// batch after them could have lost both.
    pub(crate) fn salvage_vote_and_last_entry(&self) -> Option<EndState> {
        let mut last: Option<(u64, EndState)> = None;
        let mut told = self.at;
        for (n, sector) in self.bytes[self.at..].as_chunks::<SECTOR_BYTES>().0.iter().enumerate() {
            let at = self.at + n * SECTOR_BYTES;
            let header = BatchHeader::read(sector, self.salt, self.segment, at as u64);
            let header = header.and_then(|header| {
                let end = at.checked_add(usize::try_from(header.length).ok()?)?;
                let fits = header.has_consistent_lengths() && end <= self.bytes.len();
                fits.then_some((header.frame.sequence, header.outcome, end))
            });
            let end = at + SECTOR_BYTES;
            let trailer = sector.last_chunk().and_then(|trailer| {
                let start = end - TRAILER_BYTES;
                let (sequence, outcome) = read_trailer(trailer, self.salt, start as u64)?;
                Some((sequence, outcome, end))
            });
            for (sequence, outcome, end) in header.into_iter().chain(trailer) {
                told = told.max(end);
                if last.is_none_or(|(known, _)| known <= sequence) {
                    last = Some((sequence, outcome));
                }
            }
        }
        let (_, outcome) = last?;
        is_unwritten(&self.bytes[told..]).then_some(outcome)
    }

    /// Salvages the last membership change after the damage, as far as batches are readable there.
    pub(crate) fn salvage_membership(&self) -> Option<Membership> {
        let (mut at, mut members) = (self.at, None);
        while let Some(rest) = self.bytes.get(at..).filter(|rest| rest.len() >= SECTOR_BYTES) {
            let header = BatchHeader::read(rest, self.salt, self.segment, at as u64);
            let batch = header.filter(BatchHeader::has_consistent_lengths).and_then(|header| {
                let bytes = rest.get(..usize::try_from(header.length).ok()?)?;
                header.verify_checksum(bytes)?;
                Some((bytes.len(), header.decode_records(bytes).ok()?))
            });
            let (length, records) = batch.unwrap_or((SECTOR_BYTES, Vec::new()));
            members = records
                .iter()
                .filter_map(|(_, it)| it.membership_change())
                .next_back()
                .cloned()
                .or(members);
            at += length.max(SECTOR_BYTES);
        }
        members
    }

    /// Salvages the successor's id from the seal, if that is readable after the damage.
    pub(crate) fn salvage_next_segment_id(&self) -> Option<u64> {
        let rest = &self.bytes[self.at..];
        rest.as_chunks::<SECTOR_BYTES>().0.iter().enumerate().find_map(|(n, sector)| {
            let at = (self.at + n * SECTOR_BYTES) as u64;
            let header = BatchHeader::read(sector, self.salt, self.segment, at)?;
            match header.decode_records(sector).ok()?.as_slice() {
                [(_, Record::Seal(next))] => Some(*next),
                _ => None,
            }
        })
    }

    /// Searches after the next `skip` bytes for a batch that was written when the bytes here were
    /// durable.
    fn find_durability_proof(&self, skip: usize) -> Option<String> {
        let mut at = self.at + skip;
        while let Some(sector) = self.bytes.get(at..at + BATCH_HEADER_BYTES) {
            let header = BatchHeader::read(sector, self.salt, self.segment, at as u64);
            if header.is_some_and(|header| header.frame.durable_offset > self.offset()) {
                return Some(format!("the batch at offset {at} shows that it was durable once"));
            }
            at += SECTOR_BYTES;
        }
        None
    }

    fn torn_write_result(&self) -> WalkEnd {
        let rest = &self.bytes[self.at..];
        let mut sectors = rest.chunks(SECTOR_BYTES);
        let written = sectors.rposition(|sector| !is_unwritten(sector)).map_or(0, |n| n + 1);
        WalkEnd::Torn { bytes: (written * SECTOR_BYTES).min(rest.len()) as u64 }
    }
}

fn corruption_result(what: &str) -> WalkStep {
    WalkStep::End(WalkEnd::Damaged { what: what.to_owned() })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use raft_core::{HardState, LogIndex, LogPosition, Term};

    use super::super::batch::{BatchPlacement, Encoder};
    use super::*;

    const SALT: u64 = 0x5EED;
    const START: usize = 4096;

    /// A segment of three batches, the middle one of four sectors. `durable` returns the durable
    /// offset in each batch, given the offset of the batch.
    fn build_segment(durable: impl Fn(u64) -> u64) -> Vec<u8> {
        let mut bytes = vec![0; START + 8 * SECTOR_BYTES];
        let (mut at, mut chain) = (START, 9);
        for (sequence, records) in [3, 15, 3].into_iter().enumerate() {
            let mut out = Vec::new();
            let frame = BatchPlacement {
                salt: SALT,
                segment: 1,
                offset: at as u64,
                sequence: sequence as u64,
                previous_chain: chain,
                durable_offset: durable(at as u64),
            };
            let mut encoder = Encoder::new(&mut out, frame);
            for n in 0..records {
                let term = Term(n + 1);
                encoder.put_hard_state(GroupId(0), HardState { term, voted_for: None });
                encoder.put_truncate(GroupId(0), LogIndex(n));
            }
            chain = encoder.finish(sample_end_state(sequence as u64));
            bytes[at..at + out.len()].copy_from_slice(&out);
            at += out.len();
        }
        bytes
    }

    fn sample_end_state(sequence: u64) -> EndState {
        EndState { last: LogPosition::new(Term(1), LogIndex(sequence)), ..EndState::default() }
    }

    fn scan_batches(bytes: &[u8]) -> (usize, u64, WalkEnd) {
        let mut walker = Walker::new(bytes, SALT, 1, START, 9);
        for batches in 0.. {
            match walker.next_batch() {
                WalkStep::Batch(_) => {}
                WalkStep::End(end) => return (batches, walker.offset(), end),
            }
        }
        unreachable!("a walk ends")
    }

    fn zero_sector(bytes: &mut [u8], sector: usize) {
        bytes[START + sector * SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
    }

    // The first batch is sector 0, the second the sectors 1 to 4, the third sector 5.
    #[test]
    fn intact_segment_scans_without_error() {
        assert_eq!(
            scan_batches(&build_segment(|own| own)),
            (3, (START + 6 * SECTOR_BYTES) as u64, WalkEnd::Clean)
        );
    }

    #[test]
    fn missing_sector_in_last_batch_is_torn_write() {
        for sector in 1..5 {
            let mut bytes = build_segment(|own| own);
            zero_sector(&mut bytes, 5);
            zero_sector(&mut bytes, sector);
            let (batches, _, end) = scan_batches(&bytes);
            assert_eq!(batches, 1);
            assert_matches!(end, WalkEnd::Torn { .. }, "{sector}");
        }
    }

    #[test]
    fn missing_sector_in_synced_batch_is_corruption() {
        for sector in 0..5 {
            let mut bytes = build_segment(|own| own);
            zero_sector(&mut bytes, sector);
            let (_, _, end) = scan_batches(&bytes);
            assert_matches!(end, WalkEnd::Damaged { .. }, "{sector}");
        }
    }

    #[test]
    fn missing_sector_in_unsynced_batches_is_torn_write() {
        for sector in 0..5 {
            let mut bytes = build_segment(|_| START as u64);
            zero_sector(&mut bytes, sector);
            let (_, _, end) = scan_batches(&bytes);
            assert_matches!(end, WalkEnd::Torn { .. }, "{sector}");
        }
    }

    #[test]
    fn bit_flip_in_any_batch_is_corruption() {
        for at in (START..START + 6 * SECTOR_BYTES).step_by(3) {
            let mut bytes = build_segment(|_| START as u64);
            bytes[at] ^= 0x10;
            let (_, _, end) = scan_batches(&bytes);
            assert_matches!(end, WalkEnd::Damaged { .. }, "{at}");
        }
    }

    /// The outcome of the last batch survives damage to any single place, because only the loss of
    /// both header and trailer destroys it. Only a last batch of a single sector can lose both in
    /// one sector.
    #[test]
    fn vote_and_last_entry_survive_single_byte_corruption() {
        let survivor = |bytes: &[u8]| {
            let mut walker = Walker::new(bytes, SALT, 1, START, 9);
            while matches!(walker.next_batch(), WalkStep::Batch(_)) {}
            walker.salvage_vote_and_last_entry()
        };
        let whole = build_segment(|own| own);
        for at in START..START + 6 * SECTOR_BYTES {
            let mut bytes = whole.clone();
            bytes[at] ^= 4;
            assert_eq!(survivor(&bytes), Some(sample_end_state(2)), "{at}");
        }
        let mut bytes = whole.clone();
        bytes[START + 5 * SECTOR_BYTES..][..SECTOR_BYTES].fill(0xA5);
        assert_eq!(survivor(&bytes), None, "the last batch is gone, and was written");
        let mut bytes = whole;
        bytes[START + 5 * SECTOR_BYTES..][..SECTOR_BYTES].fill(0);
        bytes[START + SECTOR_BYTES + 7] ^= 1;
        assert_eq!(survivor(&bytes), Some(sample_end_state(1)), "the last batch never arrived");
    }

    /// The outcome counts up to the last byte of the file, but not if its batch is truncated.
    #[test]
    fn batch_trailer_is_salvaged_unless_truncated() {
        let survivor =
            |bytes: &[u8]| Walker::new(bytes, SALT, 1, START, 9).salvage_vote_and_last_entry();
        let mut full = build_segment(|own| own);
        full.truncate(START + 6 * SECTOR_BYTES);
        full[START + 5 * SECTOR_BYTES + 10] ^= 1;
        assert_eq!(survivor(&full), Some(sample_end_state(2)), "the trailer tells");
        for sectors in 2..5 {
            let mut cut_off = build_segment(|own| own);
            cut_off.truncate(START + sectors * SECTOR_BYTES);
            assert_eq!(survivor(&cut_off), None, "something follows that is not all there");
        }
    }

    #[test]
    fn stale_or_misplaced_batch_is_rejected() {
        let bytes = build_segment(|own| own);
        let mut other_salt = Walker::new(&bytes, SALT + 1, 1, START, 9);
        assert_matches!(other_salt.next_batch(), WalkStep::End(WalkEnd::Damaged { .. }));
        let mut other_segment = Walker::new(&bytes, SALT, 2, START, 9);
        assert_matches!(other_segment.next_batch(), WalkStep::End(WalkEnd::Damaged { .. }));
        let mut other_past = Walker::new(&bytes, SALT, 1, START, 8);
        assert_matches!(other_past.next_batch(), WalkStep::End(WalkEnd::Damaged { .. }));
    }
}
