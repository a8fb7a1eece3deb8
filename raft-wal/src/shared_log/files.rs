//! Gets the changes of all groups onto the disk, and knows how many more would fit.
//!
//! Commands never take the last preallocated segment. So on a full disk the cleaner has room to free a segment, and a
//! start has room for its new one.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_env::now;
use raft_env::pool::{JobQueue, Pool};

use super::queue::{SharedLogState, WriterTask};
use super::segments::{PREALLOCATIONS, SharedSegments, usual_segment_bytes};
use crate::error::WalError;
use crate::format::shared::SharedBatch;
use crate::preallocation::{PreallocatedSegment, PreallocationJob};

/// The pause after an attempt that has found no space, or no descriptor.
pub(super) const SHORTAGE_PAUSE: Duration = Duration::from_millis(500);

/// Which room a change may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Priority {
    /// Neither the reserve of a segment, nor the last preallocated segment.
    Command,
    /// Also the last preallocated segment, because it frees a segment.
    Reclaim,
    /// Any.
    Vote,
}

pub(super) struct SegmentFiles {
    shared: Arc<SharedLogState>,
    pub(super) segments: SharedSegments,
    configured_bytes: u64,
    preallocations: JobQueue<PreallocationJob>,
    is_preallocation_ordered: bool,
    /// Why the last preallocation has failed, and when the next one may begin.
    shortage: Option<(String, Instant)>,
    /// An upper bound on the bytes of the changes that are not written yet.
    pub(super) pending_bytes: u64,
    /// Whether they go into a new segment.
    must_roll: bool,
}

impl SegmentFiles {
    pub(super) fn new(
        shared: &Arc<SharedLogState>,
        segments: SharedSegments,
        configured_bytes: u64,
        pool: &Pool,
    ) -> Self {
        let to = Arc::clone(shared);
        let preallocations = pool.queue(move |job: PreallocationJob| {
            to.push(WriterTask::PreallocatedSegment(job.run_in_steps(|| to.queue().is_closed)));
            ControlFlow::Continue(())
        });
        let shared = Arc::clone(shared);
        Self {
            shared,
            segments,
            configured_bytes,
            preallocations,
            is_preallocation_ordered: false,
            shortage: None,
            pending_bytes: 0,
            must_roll: false,
        }
    }

    /// The space of a segment's first batch, and the length of segments that follows from it.
    pub(super) fn sizes(&self) -> (u64, u64) {
        let checkpoint = self.shared.groups().checkpoint_bytes();
        (checkpoint, usual_segment_bytes(self.configured_bytes, checkpoint))
    }

    /// Reserves room in the next batch for a change of so many bytes, if there is any.
    pub(super) fn admit(&mut self, bytes: u64, priority: Priority) -> Result<bool, WalError> {
        let pending = self.pending_bytes + bytes;
        let fits = !self.must_roll && SharedBatch::space_for(pending) <= self.room(priority)
            || self.plan_roll(bytes, priority)?;
        if fits {
            self.pending_bytes = pending;
        }
        Ok(fits)
    }

    /// The room in the current segment. Without a preallocated segment on a full disk, that is all that the cleaner has.
    fn room(&self, priority: Priority) -> u64 {
        match priority {
            Priority::Command if self.is_short() && self.segments.preallocations_of(0) == 0 => 0,
            _ => self.segments.current.room(priority == Priority::Vote),
        }
    }

    /// Lets the next batch begin a segment, if there is a preallocated segment with room for so many more bytes, or one
    /// can be made.
    pub(super) fn plan_roll(&mut self, bytes: u64, priority: Priority) -> Result<bool, WalError> {
        let (checkpoint, usual) = self.sizes();
        let (space, count) = (
            checkpoint + self.pending_bytes + bytes,
            if priority == Priority::Command { PREALLOCATIONS } else { 1 },
        );
        let mut can_roll = self.segments.preallocated_room() >= space
            && self.segments.preallocations_of(0) >= count;
        if !can_roll && !self.is_pausing() {
            let outcome = self.segments.ensure_preallocations(count, space, usual);
            can_roll = self.note_preallocation(outcome)?;
        }
        self.must_roll |= can_roll;
        Ok(can_roll)
    }

    /// Whether the last preallocation has failed.
    pub(super) const fn is_short(&self) -> bool {
        self.shortage.is_some()
    }

    /// Lets the next preallocation begin at once.
    pub(super) fn end_pause(&mut self) {
        self.shortage.iter_mut().for_each(|(_, until)| *until = now());
    }

    fn is_pausing(&self) -> bool {
        self.shortage.as_ref().is_some_and(|(_, until)| now() < *until)
    }

    fn note_preallocation(&mut self, outcome: Result<(), WalError>) -> Result<bool, WalError> {
        self.shortage = match outcome {
            Ok(()) => None,
            Err(error) if error.is_shortage() => Some((error.to_string(), now() + SHORTAGE_PAUSE)),
            Err(error) => return Err(error),
        };
        Ok(self.shortage.is_none())
    }

    pub(super) fn on_preallocated(
        &mut self,
        preallocated: Result<PreallocatedSegment, WalError>,
    ) -> Result<(), WalError> {
        self.is_preallocation_ordered = false;
        let outcome =
            preallocated.map(|preallocated| self.segments.offer_preallocated(preallocated));
        self.note_preallocation(outcome).map(drop)
    }

    /// Makes all changes durable. Returns the bytes that they took, or `None` if there was nothing to do.
    pub(super) fn write(&mut self) -> Result<Option<u64>, WalError> {
        let must_roll = std::mem::take(&mut self.must_roll);
        self.pending_bytes = 0;
        if !must_roll && !self.shared.groups().has_changes() {
            return Ok(None);
        }
        let (usual, batch) = (self.sizes().1, self.shared.groups().batch());
        let (space, segments) = (batch.space(), &mut self.segments);
        let mut wait = |error| wait_out_shortage(&self.shared, error);
        if !must_roll && space <= segments.current.room(true) {
            segments.current.append(&batch, &mut wait)?;
        } else {
            let batch = self.shared.groups().checkpoint();
            segments.roll(&batch, usual, &mut wait)?;
        }
        segments.recent_batches.record(space);
        segments.check_present()?;
        self.shared.groups().on_written(segments.current.next_batch());
        Ok(Some(space))
    }

    pub(super) fn mark(&mut self) -> Result<(), WalError> {
        self.segments.current.mark(&mut |error| wait_out_shortage(&self.shared, error))
    }

    /// Orders a preallocated segment if one is lacking, and shows the groups how much room there is. `is_awaited` says
    /// that a job waits for some.
    pub(super) fn publish(&mut self, is_awaited: bool) {
        let (checkpoint, usual) = self.sizes();
        if self.segments.preallocations_of(usual) == PREALLOCATIONS {
            self.shortage.take_if(|(_, until)| !is_awaited && *until <= now());
        } else if !self.is_preallocation_ordered && !self.is_pausing() {
            self.is_preallocation_ordered = true;
            self.preallocations
                .push(self.segments.preallocation_job(usual, self.shortage.is_some()));
        }
        let Self { shared, segments, .. } = &*self;
        let next = if segments.preallocations_of(0) == PREALLOCATIONS {
            segments.preallocated_room()
        } else {
            0
        };
        let room = self.room(Priority::Command).max(next.saturating_sub(checkpoint));
        shared.segment.store(segments.current.header.id, Ordering::Relaxed);
        shared.room.set_segment_bytes(usual);
        shared.room.set_bytes(room);
        let shortage = self.shortage.as_ref().filter(|_| is_awaited || room < usual / 3);
        shared.set_space(shortage.map(|it| it.0.as_str()));
    }

    /// Blocks until no preallocation runs.
    pub(super) fn stop(&self) {
        self.preallocations.cancel();
    }
}

/// All groups wait here, which only a file system that copies on write should bring about.
fn wait_out_shortage(shared: &SharedLogState, error: WalError) -> Result<(), WalError> {
    if !error.is_shortage() {
        return Err(error);
    }
    shared.set_space(Some(&error.to_string()));
    let until = now() + SHORTAGE_PAUSE;
    while let Some(left) = until.checked_duration_since(now()).filter(|it| !it.is_zero()) {
        if shared.sleep(left).is_closed {
            return Err(error);
        }
    }
    shared.wake_writer(shared.queue()); // For the tasks that have come meanwhile.
    Ok(())
}
