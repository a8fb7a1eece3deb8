//! The recovered log, which [`Log`](super::Log) resumes.
//!
//! It consists of sealed segments, which stay as they are, and a *tail*, which is written again as
//! a new segment. After a failed sync, recovery may have read data of the tail that never reached
//! the disk.

use raft_core::GroupId;

use crate::format::batch::EndState;
use crate::format::header::SegmentHeader;
use crate::format::record::Record;
use crate::state::LogState;

/// The last part of the log, which must be written again before anything new.
pub(crate) struct RecoveredTail {
    /// The header of its segment, with the number of the segment that replaces it.
    pub(crate) header: SegmentHeader,
    /// The batches with votes or entries. Those that only seal the segment or mark a sync are left
    /// out.
    pub(crate) batches: Vec<TailBatch>,
}

/// A batch to write again.
pub(crate) struct TailBatch {
    /// The vote and the last entry after the batch.
    pub(crate) outcome: EndState,
    pub(crate) records: Vec<(GroupId, Record)>,
}

/// A segment that is complete, and no longer written to.
#[derive(Debug)]
pub(crate) struct SealedSegment {
    pub(crate) name: String,
    pub(crate) header: SegmentHeader,
    /// Whether the log could begin with this segment, once older ones are removed. It could not if
    /// the header's base (the last entry before the segment) was truncated later, or if a snapshot
    /// replaced the log.
    pub(crate) is_beginning: bool,
}

/// The recovered log.
pub(crate) struct RecoveredLog {
    /// The state at the end of the log.
    pub(crate) state: LogState,
    pub(crate) tail: RecoveredTail,
    /// The same as `SealedSegment::is_beginning`, for the tail.
    pub(crate) tail_is_beginning: bool,
    /// The segments before the tail, in order.
    pub(crate) sealed: Vec<SealedSegment>,
}

impl RecoveredLog {
    /// An empty log that begins with this header.
    pub(crate) fn from_header(header: SegmentHeader) -> Self {
        Self {
            state: LogState::at_start_of(&header),
            tail: RecoveredTail { header, batches: Vec::new() },
            tail_is_beginning: true,
            sealed: Vec::new(),
        }
    }
}
