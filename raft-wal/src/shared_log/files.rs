//! Gets the changes of all groups onto the disk, and knows how many more would fit.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_env::now;
use raft_env::pool::{JobQueue, Pool};

use super::queue::{Shared, Task};
use super::segments::{Segments, usual_segment_bytes};
use crate::error::WalError;
use crate::format::shared::Batch;
use crate::spare::{Spare, SpareJob};

/// The pause after an attempt that has found no space, or no descriptor.
pub(super) const SHORTAGE_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Files {
    shared: Arc<Shared>,
    pub(super) segments: Segments,
    configured_bytes: u64,
    preallocations: JobQueue<SpareJob>,
    is_spare_ordered: bool,
    /// Why the last preallocation has failed, and when the next one may begin.
    shortage: Option<(String, Instant)>,
    /// An upper bound on the bytes of the changes that are not written yet.
    pub(super) pending_bytes: u64,
}

impl Files {
    pub(super) fn new(
        shared: &Arc<Shared>,
        segments: Segments,
        configured_bytes: u64,
        pool: &Pool,
    ) -> Self {
        let to = Arc::clone(shared);
        let preallocations = pool.queue(move |job: SpareJob| {
            to.push(Task::Spare(job.run_in_steps(|| to.queue().is_closed)));
            ControlFlow::Continue(())
        });
        let shared = Arc::clone(shared);
        Self {
            shared,
            segments,
            configured_bytes,
            preallocations,
            is_spare_ordered: false,
            shortage: None,
            pending_bytes: 0,
        }
    }

    /// The space of a segment's first batch, and the length of segments that follows from it.
    fn sizes(&self) -> (u64, u64) {
        let checkpoint = self.shared.groups().checkpoint_bytes();
        (checkpoint, usual_segment_bytes(self.configured_bytes, checkpoint))
    }

    /// Reserves room in the next batch for a change of so many bytes, if there is any.
    pub(super) fn admit(&mut self, bytes: u64, is_urgent: bool) -> Result<bool, WalError> {
        let pending = self.pending_bytes + bytes;
        let fits = Batch::space_for(pending) <= self.segments.current.room(is_urgent)
            || self.can_roll(pending)?;
        if fits {
            self.pending_bytes = pending;
        }
        Ok(fits)
    }

    /// Whether there is a spare for a first batch with so many bytes of changes, if need be by making one.
    pub(super) fn can_roll(&mut self, bytes: u64) -> Result<bool, WalError> {
        let (checkpoint, usual) = self.sizes();
        if self.segments.spare_room() >= checkpoint + bytes {
            return Ok(true);
        }
        if self.is_pausing() {
            return Ok(false);
        }
        let outcome = self.segments.ensure_spare(checkpoint + bytes, usual);
        self.note_preallocation(outcome)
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

    pub(super) fn on_spare(&mut self, spare: Result<Spare, WalError>) -> Result<(), WalError> {
        self.is_spare_ordered = false;
        let outcome = spare.map(|spare| self.segments.offer_spare(spare));
        self.note_preallocation(outcome).map(drop)
    }

    /// Makes all changes durable, in a new segment if this one has no room or `must_roll`. Returns the
    /// bytes that they took.
    pub(super) fn write(&mut self, must_roll: bool) -> Result<u64, WalError> {
        let (checkpoint, usual) = self.sizes();
        let batch = self.shared.groups().batch();
        let (space, segments) = (batch.space(), &mut self.segments);
        let has_spare = segments.spare_room() >= checkpoint + space;
        let mut wait = |error| wait_out_shortage(&self.shared, error);
        if !must_roll && space <= segments.current.room(!has_spare) {
            segments.current.append(&batch, &mut wait)?;
        } else {
            let batch = self.shared.groups().checkpoint();
            segments.roll(&batch, usual, &mut wait)?;
        }
        segments.check_present()?;
        self.shared.groups().on_written(segments.current.next_batch());
        self.pending_bytes = 0;
        Ok(space)
    }

    /// Writes a sync marker, unless it would take room from votes.
    pub(super) fn mark(&mut self) -> Result<(), WalError> {
        if self.segments.current.room(false) == 0 {
            return Ok(());
        }
        self.segments.current.mark(&mut |error| wait_out_shortage(&self.shared, error))
    }

    /// Orders a spare if there is none, and shows the groups how much room there is. `is_short` says
    /// that a job waits for some.
    pub(super) fn publish(&mut self, is_short: bool) {
        let (checkpoint, usual) = self.sizes();
        if !self.segments.has_spare(usual) && !self.is_spare_ordered && !self.is_pausing() {
            self.is_spare_ordered = true;
            self.preallocations.push(self.segments.spare_job(usual, self.shortage.is_some()));
        }
        let Self { shared, segments, .. } = self;
        let room =
            segments.current.room(false).max(segments.spare_room().saturating_sub(checkpoint));
        shared.segment.store(segments.current.header.id, Ordering::Relaxed);
        shared.segment_bytes.store(usual, Ordering::Release);
        shared.room.store(room, Ordering::Release);
        let shortage = self.shortage.as_ref().filter(|_| is_short || room < usual / 3);
        shared.set_space(shortage.map(|it| it.0.as_str()));
    }

    /// Blocks until no preallocation runs.
    pub(super) fn stop(&self) {
        self.preallocations.cancel();
    }
}

/// All groups wait here, which only a file system that copies on write should bring about.
fn wait_out_shortage(shared: &Shared, error: WalError) -> Result<(), WalError> {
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
