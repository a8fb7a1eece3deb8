//! Repair of corruption at rest, while the node runs.
//!
//! A *scrub* reads one snapshot or one *sealed* segment (a complete file of the log), and checks it
//! for damage. This file chooses what to scrub, and decides what a damaged file requires. The node
//! still has its entries in memory, so it repairs a segment by passing them to `Log::rewrite`.
//!
//! The *base* of a segment is the last entry before it. A segment is a *beginning* if its base was
//! neither truncated nor replaced by a snapshot since, so that a log or a rewrite can start there.

use std::sync::Arc;

use raft_core::{Entry, GroupId, LogIndex};

use super::recovered::{RecoveredTail, SealedSegment, TailBatch};
use super::segment::{rewrite_tail, total_batch_bytes};
use super::{Log, WalError};
use crate::config::SEGMENT_BYTES_MAX;
use crate::disk::{remove, sync_directory};
use crate::format::header::SegmentHeader;
use crate::format::record::{Record, entry_encoded_len};
use crate::scrub::{ScrubJob, ScrubResult, ScrubTarget};
use crate::state::LogState;

impl Log {
    /// The next scrub, which checks old data for corruption: each sealed segment and each snapshot
    /// in turn. `None` if there are none.
    pub fn next_scrub(&mut self) -> Option<ScrubJob> {
        // A snapshot that another reader has found damaged comes first, so that it gets reported.
        let target = match self.snapshots.next_unreported_damaged() {
            Some(snapshot) => ScrubTarget::Snapshot(snapshot),
            None => self.next_scrub_target()?,
        };
        let (disk, directory) = (Arc::clone(&self.disk), self.header.directory);
        Some(ScrubJob { disk, directory, snapshots: self.snapshots.clone(), target })
    }

    /// Advances the cursor, which cycles through the sealed segments and then the snapshots.
    fn next_scrub_target(&mut self) -> Option<ScrubTarget> {
        let held = self.snapshots.held();
        let files = self.sealed.len() + held.len();
        if files == 0 {
            return None;
        }
        let cursor = self.scrub_cursor % files;
        self.scrub_cursor = cursor + 1;

        Some(match self.sealed.get(cursor) {
            Some(SealedSegment { name, header, .. }) => {
                // The header of the next segment says where the data of this one must end.
                let next = self.sealed.get(cursor + 1).map_or(&self.header, |it| &it.header);
                let link = next.previous?;
                ScrubTarget::Segment { name: name.clone(), id: header.id, link }
            }
            None => ScrubTarget::Snapshot(held.get(cursor - self.sealed.len())?.clone()),
        })
    }

    /// Handles the result of a scrub. It removes a damaged segment at once if nothing needs it.
    ///
    /// # Errors
    /// If the disk fails during the removal.
    pub fn on_scrub_result(&mut self, scrubbed: &ScrubResult) -> Result<Repair, WalError> {
        let Some(damage) = &scrubbed.damage else { return Ok(Repair::None) };
        let id = match &scrubbed.target {
            ScrubTarget::Snapshot(snapshot) => {
                tracing::error!(%damage, "a snapshot was damaged at rest");
                self.snapshots.mark_damage_reported(snapshot.id());
                return Ok(Repair::Snapshot);
            }
            ScrubTarget::Segment { id, .. } => *id,
        };
        let Some(place) = self.sealed.iter().position(|it| it.header.id == id) else {
            return Ok(Repair::None); // The segment has been dropped since.
        };
        tracing::error!(%damage, "a segment was damaged at rest");

        let base = self.state.base().position.index;
        if place < self.count_obsolete_segments(base) {
            // The segment has only compacted entries, so removing it is the repair.
            return match self.with_poison_guard(|log| log.remove_snapshotted_segments(base)) {
                Ok(true) => Ok(Repair::None),
                // No intact snapshot covers those entries, so the node must take one.
                Ok(false) => Ok(Repair::Snapshot),
                // The segment stays, and a later scrub finds it again.
                Err(error) if error.is_no_space() => Ok(Repair::None),
                Err(error) => Err(error),
            };
        }

        // The rewrite starts at the last beginning up to the damaged segment, but not before the
        // base of the log.
        let beginning = self.sealed.iter().take(place + 1).rev().find(|it| it.is_beginning);
        let from = beginning.map_or(base, |it| it.header.base.position.index);
        Ok(Repair::Entries { after: from.max(base) })
    }

    /// Writes all entries after the index of [`Repair::Entries`] again, into a segment that
    /// replaces those that held them. `entries` must reach to the last entry of the log.
    ///
    /// # Errors
    /// The same as for [`Log::append`], except that [`WalError::Refused`] does not poison the log:
    /// the entries are not those of the log (any more), they take more than [`SEGMENT_BYTES_MAX`],
    /// or the snapshot before them is missing. The next scrub finds the damage again.
    pub fn rewrite(&mut self, entries: &[Entry]) -> Result<(), WalError> {
        let refused = |reason: &str| Err(WalError::Refused { reason: reason.to_owned() });
        self.with_poison_guard(Self::sync_segment)?;
        let (kept, tail) = match self.plan_rewrite(entries) {
            Ok(plan) => plan,
            Err(reason) => return refused(reason),
        };

        let index = tail.header.base.position.index;
        let replaces_all_segments = tail.header.previous.is_none();
        if replaces_all_segments {
            // With all old segments gone, only a snapshot covers the entries up to `index`.
            let has_snapshot =
                self.with_poison_guard(|log| log.snapshots.ensure_snapshot_durable(index))?;
            if !has_snapshot {
                return refused("entries behind a snapshot that is not there");
            }
        }
        self.with_poison_guard(|log| log.try_rewrite_segments(kept, tail))
    }

    /// Plans the rewriting of these entries: returns how many sealed segments stay, and what
    /// follows them.
    ///
    /// # Errors
    /// The reason why these entries cannot be rewritten: they are not those of this log, the state
    /// before them is not certain, or they do not fit into a segment.
    fn plan_rewrite(&self, entries: &[Entry]) -> Result<(usize, RecoveredTail), &'static str> {
        const FOREIGN_ENTRIES: &str = "entries that are not those of this log";
        let first =
            entries.first().map_or(self.state.last_position().index.next(), |entry| entry.index);
        let after = first.prev();
        let begins_there =
            |it: &SealedSegment| it.is_beginning && it.header.base.position.index == after;
        // Entries that follow the base of the log replace all segments. Any others replace the
        // segments from the beginning at which they start.
        let (kept, header) = if self.state.base().position.index == after {
            // A header supersedes all segments from number `first_id` up to its own.
            let first_id = self.sealed.front().map_or(&self.header, |it| &it.header).first_id;
            let (base, hard_state) = (self.state.base().clone(), self.state.hard_state());
            let header = self.header.clone();
            (0, SegmentHeader { first_id, previous: None, base, hard_state, ..header })
        } else {
            let place = self.sealed.iter().position(begins_there).ok_or(FOREIGN_ENTRIES)?;
            (place, self.sealed[place].header.clone())
        };
        // The new segment keeps the record of losses, even if the old one was written before them.
        let (id, repairs) = (self.segment.id + 1, self.state.data_loss_record());
        let header = SegmentHeader { id, repairs, ..header };

        let mut state = LogState::at_start_of(&header);
        let batches = self.split_into_batches(entries, &mut state, self.state.group());
        let batches = batches.map_err(|_| FOREIGN_ENTRIES)?;
        if total_batch_bytes(&batches) > SEGMENT_BYTES_MAX {
            return Err("more than a segment can be made to hold");
        }
        // A replay of the new segment must arrive at the present state of the log.
        let ends_like_log = state.next_segment_base() == self.state.next_segment_base()
            && state.last_vote_and_entry() == self.state.last_vote_and_entry();
        if !ends_like_log {
            return Err(FOREIGN_ENTRIES);
        }
        Ok((kept, RecoveredTail { header, batches }))
    }

    /// Writes `tail` as the new current segment. Once that is durable, removes the old current
    /// segment, and all sealed segments after the first `kept`.
    fn try_rewrite_segments(&mut self, kept: usize, tail: RecoveredTail) -> Result<(), WalError> {
        let number = self.next_temp_file_number();
        let (segment, header) =
            rewrite_tail(&self.disk, self.current_segment_bytes(), tail, number, &mut self.buffer)
                .map_err(WalError::from_allocation_error)?;
        let before = std::mem::replace(&mut self.segment, segment);
        self.header = header;
        self.is_beginning = true;

        for SealedSegment { name, .. } in self.sealed.drain(kept..) {
            remove(self.disk.as_ref(), &name)?;
        }
        remove(self.disk.as_ref(), &before.file.name)?;
        Ok(sync_directory(self.disk.as_ref())?)
    }

    /// Splits entries into batches of the usual size, and applies them to `state`. The first batch
    /// also gets the present vote if `state` lacks it. Fails if the entries do not continue
    /// `state`.
    fn split_into_batches(
        &self,
        entries: &[Entry],
        state: &mut LogState,
        group: GroupId,
    ) -> Result<Vec<TailBatch>, String> {
        let mut batches = Vec::new();
        let (mut batch, mut bytes) = (Vec::new(), 0);
        if state.hard_state() != self.state.hard_state() {
            batch.push((group, Record::HardState(self.state.hard_state())));
        }
        for entry in entries {
            bytes += entry_encoded_len(entry);
            batch.push((group, Record::Entry(entry.clone())));
            if bytes >= self.batch_bytes {
                batches.push(std::mem::take(&mut batch));
                bytes = 0;
            }
        }
        batches.push(batch);

        let with_outcome = |records: Vec<(GroupId, Record)>| {
            for (group, record) in &records {
                state.apply_record(*group, record)?;
            }
            Ok(TailBatch { outcome: state.last_vote_and_entry(), records })
        };
        batches.into_iter().filter(|records| !records.is_empty()).map(with_outcome).collect()
    }
}

/// The repair that a scrub requires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Repair {
    /// Nothing: there was no damage, or nothing needs the damaged file.
    #[default]
    None,
    /// The snapshot is damaged. Take another one, or the same one again if nothing was applied
    /// since.
    Snapshot,
    /// A segment must be written again: pass all entries after this index to [`Log::rewrite`].
    Entries {
        /// The index before the first entry to pass.
        after: LogIndex,
    },
}
