//! Reads one segment of a single log: its records, and where and why they end.
//!
//! A segment is a file with a header, then batches of records, then zeros. Each batch also stores
//! its *outcome*: the vote and the last entry after it. Two kinds of batch carry no data. A *sync
//! marker* is empty. A *seal* closes the segment, and names its successor.
//!
//! The batches end cleanly, at damage, or at a *torn* write: one that a crash interrupted, and that
//! was never acknowledged. Parameters named `directory` are the random id of the log's directory,
//! which every header must repeat.

use std::ops::RangeInclusive;

use raft_core::{GroupId, LogIndex, LogPosition, Membership};

use crate::config::SEGMENT_FILE_BYTES_MAX;
use crate::disk::{Disk, NamedFile};
use crate::error::OpenError;
use crate::format::batch::EndState;
use crate::format::header::{
    HeaderError, SEGMENT_PREFIX, SegmentHeader, SegmentLink, segment_name,
};
use crate::format::record::Record;
use crate::format::walk::{WalkEnd, WalkStep, Walker, WrittenBatch};
use crate::report::Damage;

/// The valid segment numbers. Segments are numbered one by one from 1. No log reaches the end of
/// this range, so there is always a next number.
const IDS: RangeInclusive<u64> = 1..=1 << 62;

/// The suffix of quarantined files: damaged files that stay for inspection.
pub(crate) const BROKEN_SUFFIX: &str = ".broken";

/// A file with the name of a segment.
#[derive(Clone, Debug)]
pub(crate) struct SegmentFile {
    pub(crate) name: String,
    /// The index of the last entry before the segment, according to the name.
    base: u64,
    /// The number of the segment, according to the name.
    pub(crate) id: u64,
}

/// A data batch of a segment.
#[derive(Clone, Debug)]
pub(crate) struct ScannedBatch {
    pub(crate) offset: u64,
    pub(crate) outcome: EndState,
    pub(crate) records: Vec<(GroupId, Record)>,
}

/// The content of a segment, as far as it is readable.
pub(crate) struct Scan {
    pub(crate) file: SegmentFile,
    /// The length of the file.
    pub(crate) bytes: u64,
    /// The header; `None` if it is damaged, and with it the whole segment.
    pub(crate) header: Option<SegmentHeader>,
    /// One of the two copies of the header is damaged.
    pub(crate) copy_damaged: bool,
    /// The batches up to the end or the damage, without seals and sync markers.
    pub(crate) batches: Vec<ScannedBatch>,
    /// Where the batches before the seal end, and the running checksum there. The header of the
    /// successor must repeat both.
    pub(crate) link: SegmentLink,
    /// The successor that the seal names, even if the seal is after the damage.
    pub(crate) sealed_for: Option<u64>,
    /// Whether nothing was ever written after the header.
    pub(crate) untouched: bool,
    /// The length of the torn write at the end, or 0.
    pub(crate) torn_bytes: u64,
    /// The damage, if any.
    pub(crate) fault: Option<Damage>,
    /// The outcome of the segment's last batch, if it is known in spite of the damage.
    pub(crate) surviving: Option<EndState>,
    /// The last membership change that is readable after the damage.
    pub(crate) surviving_members: Option<Membership>,
}

/// The segments among these names, in the order of their numbers.
pub(crate) fn segment_files(names: &[String]) -> Result<Vec<SegmentFile>, OpenError> {
    let mut files = Vec::new();
    for name in names {
        let Some(rest) = name.strip_prefix(SEGMENT_PREFIX) else { continue };
        if name.ends_with(BROKEN_SUFFIX) {
            continue;
        }
        let numbers = rest.split_once('-');
        let numbers = numbers.and_then(|(base, id)| Some((base.parse().ok()?, id.parse().ok()?)));
        match numbers {
            // Accept only the exact spelling that the log writes.
            Some((base, id)) if IDS.contains(&id) && segment_name(LogIndex(base), id) == *name => {
                files.push(SegmentFile { name: name.clone(), base, id });
            }
            _ => return Err(OpenError::invalid_segment_name(name)),
        }
    }
    files.sort_unstable_by_key(|file| (file.id, file.base));
    Ok(files)
}

/// The names of segments that a newer one supersedes. The process that wrote the newer segment
/// ended before the removal of these was durable.
#[derive(Debug, Default)]
pub(crate) struct SupersededSegments {
    /// Segments that can be removed: the newer segment has a copy of what is needed.
    pub(crate) copied: Vec<String>,
    /// Segments to quarantine: an operator has accepted the loss of their entries, which no other
    /// node has.
    pub(crate) given_up: Vec<String>,
}

/// Takes the superseded segments out of `files`. A segment supersedes all from the `first_id` in
/// its header up to itself, so this goes from the newest file to the oldest.
pub(crate) fn take_superseded_segments(
    disk: &dyn Disk,
    directory: u128,
    files: &mut Vec<SegmentFile>,
) -> Result<SupersededSegments, OpenError> {
    let mut replaced = SupersededSegments::default();
    let mut kept = Vec::new();
    // The header of the file that was kept last.
    let mut newer: Option<SegmentHeader> = None;
    for file in files.drain(..).rev() {
        let read = NamedFile::read(disk, &file.name, HEADER_BYTES_LOOKED_AT);
        let header = read.as_ref().ok().and_then(|(bytes, _)| SegmentHeader::decode(bytes).ok());
        let header = header.map(|(header, _)| header);
        let header = header.filter(|h| (h.id, h.directory) == (file.id, directory));

        if let Some(newer) = &newer
            && file.id >= newer.first_id
        {
            // A repair that loses entries raises the disk epoch. It also records the last lost
            // entry, except on the only voter. An unreadable old header leaves the epoch unknown.
            let old_epoch = header.map(|header| header.repairs.disk_epoch);
            let may_have_lost_entries = old_epoch.is_none_or(|old| old < newer.repairs.disk_epoch);
            let is_given_up = may_have_lost_entries && newer.repairs.lost == LogPosition::ZERO;
            let list = if is_given_up { &mut replaced.given_up } else { &mut replaced.copied };
            list.push(file.name);
            continue;
        }

        read?; // A failed read matters only for a file that is kept.
        // A damaged header replaces no segments here, and is reported later.
        newer = header;
        kept.push(file);
    }
    kept.reverse();
    *files = kept;
    Ok(replaced)
}

/// Enough for both copies of a header, even if it lists 8,000 members.
const HEADER_BYTES_LOOKED_AT: u64 = 160 << 10;

impl Scan {
    /// Reads a segment.
    ///
    /// # Errors
    /// If the disk fails, or another version wrote the segment. Damage is a finding, not an error.
    pub(crate) fn read(
        disk: &dyn Disk,
        file: SegmentFile,
        directory: u128,
    ) -> Result<Self, OpenError> {
        let mut content = Vec::new();
        Ok(Self::read_header(&mut content, disk, file, directory)?.parse_body(&content))
    }

    /// Reads a segment into `content`, and checks only its header. Only this part needs the disk.
    ///
    /// # Errors
    /// The same as for [`Self::read`].
    pub(crate) fn read_header(
        content: &mut Vec<u8>,
        disk: &dyn Disk,
        file: SegmentFile,
        directory: u128,
    ) -> Result<Self, OpenError> {
        // The limit cuts off no valid segment: a longer file cannot have a valid header.
        let length = NamedFile::read_into(content, disk, &file.name, SEGMENT_FILE_BYTES_MAX)?;
        let decoded = SegmentHeader::decode(content);
        let (header, intact) = match decoded {
            Ok(decoded) => decoded,
            Err(HeaderError::Version(found)) => {
                return Err(OpenError::UnsupportedVersion { file: file.name, found });
            }
            Err(HeaderError::Invalid(what)) => return Ok(Self::unreadable(file, length, what)),
        };

        let wrong = if header.directory != directory {
            Some("it belongs to another directory")
        } else if header.file_bytes != length {
            Some("its length changed")
        } else if (header.base.position.index.0, header.id) != (file.base, file.id) {
            Some("it is not the segment that its name says")
        } else {
            None
        };
        if let Some(what) = wrong {
            return Ok(Self::unreadable(file, length, what));
        }

        // The other fields start empty, as those of an unreadable segment do.
        Ok(Self {
            copy_damaged: !intact,
            link: SegmentLink {
                id: header.id,
                end: header.encoded_len(),
                chain: header.initial_chain_checksum(),
            },
            header: Some(header),
            fault: None,
            ..Self::unreadable(file, length, "")
        })
    }

    /// Reads the batches after the header, if that is valid.
    pub(crate) fn parse_body(mut self, content: &[u8]) -> Self {
        if let Some(header) = self.header.take() {
            self.scan_batches(&header, content);
            self.header = Some(header);
        }
        self
    }

    /// A segment without content, because its header is invalid for the reason `what`.
    fn unreadable(file: SegmentFile, bytes: u64, what: &str) -> Self {
        let fault = Damage { file: file.name.clone(), offset: 0, what: what.to_owned() };
        Self {
            link: SegmentLink { id: file.id, end: 0, chain: 0 },
            file,
            bytes,
            header: None,
            copy_damaged: false,
            batches: Vec::new(),
            sealed_for: None,
            untouched: false,
            torn_bytes: 0,
            fault: Some(fault),
            surviving: None,
            surviving_members: None,
        }
    }

    /// Reads the batches after the header, up to a clean or torn end or to damage.
    fn scan_batches(&mut self, header: &SegmentHeader, bytes: &[u8]) {
        let SegmentLink { end, chain, .. } = self.link;
        // The header was decoded from memory, so its length fits.
        let mut walker = Walker::new(bytes, header.salt, header.id, end as usize, chain);
        self.untouched = walker.is_rest_unwritten();
        loop {
            let (offset, what) = match walker.next_batch() {
                WalkStep::Batch(batch) => match self.add_batch(batch) {
                    // This batch was the seal. The link ends before it.
                    Ok(()) if self.sealed_for.is_some() => continue,
                    Ok(()) => {
                        let (end, chain) = (walker.offset(), walker.chain_checksum());
                        self.link = SegmentLink { end, chain, ..self.link };
                        continue;
                    }
                    Err((offset, what)) => (offset, what.to_owned()),
                },
                WalkStep::End(WalkEnd::Clean) => return,
                WalkStep::End(WalkEnd::Torn { bytes }) if self.sealed_for.is_none() => {
                    self.torn_bytes = bytes;
                    return;
                }
                WalkStep::End(WalkEnd::Torn { .. }) => {
                    (walker.offset(), "something stands behind the seal".to_owned())
                }
                WalkStep::End(WalkEnd::Damaged { what }) => (walker.offset(), what),
            };

            // The segment is damaged. Salvage what is still readable after the damage.
            self.surviving = walker.salvage_vote_and_last_entry();
            self.surviving_members = walker.salvage_membership();
            self.sealed_for = self.sealed_for.or_else(|| walker.salvage_next_segment_id());
            self.mark_corrupt_at(offset, what);
            return;
        }
    }

    /// Notes a data batch or a seal. The error is the offset of an invalid batch, and the reason.
    fn add_batch(&mut self, batch: WrittenBatch) -> Result<(), (u64, &'static str)> {
        let offset = batch.header.frame.offset;
        if self.sealed_for.is_some() {
            return Err((offset, "a batch stands behind the seal"));
        }
        match batch.records.as_slice() {
            // A sync marker.
            [] => {}
            [(_, Record::Seal(next))] => self.sealed_for = Some(*next),
            records if records.iter().any(|(_, record)| record.is_seal()) => {
                return Err((offset, "a seal stands among other records"));
            }
            _ => {
                let (outcome, records) = (batch.header.outcome, batch.records);
                self.batches.push(ScannedBatch { offset, outcome, records });
            }
        }
        Ok(())
    }

    /// The vote and the last entry after the last readable batch, or else those in the header.
    pub(crate) fn last_vote_and_entry(&self) -> EndState {
        match (self.batches.last(), &self.header) {
            (Some(batch), _) => batch.outcome,
            (None, Some(header)) => {
                EndState { hard_state: header.hard_state, last: header.base.position }
            }
            (None, None) => EndState::default(),
        }
    }

    pub(crate) fn mark_corrupt_at(&mut self, offset: u64, what: String) {
        self.fault = Some(Damage { file: self.file.name.clone(), offset, what });
    }

    /// Lowest segment id that this one supersedes.
    pub(crate) fn lowest_superseded_id(&self) -> u64 {
        self.header.as_ref().map_or(self.file.id, |header| header.first_id)
    }

    /// Returns the damage if this segment does not continue all of `previous`. `is_last` is true
    /// for the last segment of the log.
    pub(crate) fn mismatch_with_previous(&self, previous: &Self, is_last: bool) -> Option<Damage> {
        if previous.fault.is_some() {
            return previous.fault.clone();
        }
        let Some(header) = &self.header else { return self.fault.clone() };

        let at_own_start =
            |what: String| Some(Damage { file: self.file.name.clone(), offset: 0, what });
        let at_previous_end = |what: String| {
            let (file, offset) = (previous.file.name.clone(), previous.link.end);
            Some(Damage { file, offset, what })
        };

        match header.previous {
            Some(link) if link == previous.link => {}
            Some(link) if link.id == previous.link.id => {
                return at_previous_end(format!(
                    "its data do not end as the next segment, number {}, says: at offset {}",
                    header.id, link.end
                ));
            }
            _ => return at_own_start("the segment before it is missing".to_owned()),
        }

        // A seal requires its successor, and a successor with data requires a seal.
        match previous.sealed_for {
            // The seal names this segment, or an older one that this segment supersedes.
            Some(next) if (header.first_id..=header.id).contains(&next) => None,
            Some(next) => {
                at_own_start(format!("segment {next} should stand before it, and is missing"))
            }
            // The process ended after it created this segment, and before it wrote the seal.
            None if is_last && self.untouched => None,
            None => at_previous_end("its seal is gone, and a later segment holds data".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests;
