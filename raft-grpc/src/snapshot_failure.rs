//! The cause of a failed snapshot, as the status reports it.

use std::{fmt, io};

use crate::error::{bounded_text, is_disk_full_error};

/// Why a node could not write its last snapshot. It keeps its log, so
/// [no data is lost](crate::guide::operations#when-snapshots-fail).
///
/// The node retries when the next snapshot is due, after a backoff that doubles from 0.1 s. The
/// backoff reaches 30 s for a full disk, and five minutes for a state machine. After a repair, call
/// [`snapshot`](crate::RaftHandle::snapshot): a node with few writes would otherwise report the
/// failure for long.
///
/// While the state machine keeps failing:
///
/// - Writes go on with [`start`](crate::start), and nothing but a full disk limits the log. So the
///   process can run out of memory.
/// - On a [`Host`](crate::Host), the [log budget](crate::guide::groups#the-log-budget) holds the
///   group back once all logs exceed twice the budget, and its own exceeds its share. It then
///   serves reads, and refuses every command with `Busy`, also one that would remove a bad value.
///   Other large groups are held back until their own snapshots are done.
/// - No backup can be written, not even after a [rescue](crate::rescue_backup) with the same
///   release.
/// - A new or lagging node gets the last good snapshot, and all entries after it. With
///   [`sync`](crate::StateMachine::sync) there may be no such copy, and that node then waits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "serde", serde(tag = "cause", rename_all = "snake_case"))]
#[non_exhaustive]
pub enum SnapshotFailure {
    /// The disk of the log or of the state machine is full, or the process has no file descriptors left.
    #[non_exhaustive]
    Disk {
        /// The text of the error, cut to 1 KiB.
        error: String,
    },
    /// The state machine's [`Capture`](crate::Capture) has failed for another reason.
    #[non_exhaustive]
    StateMachine {
        /// The text of the error, cut to 1 KiB.
        error: String,
    },
}

impl SnapshotFailure {
    pub(crate) fn disk(error: impl fmt::Display) -> Self {
        Self::Disk { error: bounded_text(error) }
    }

    pub(crate) fn state_machine(error: impl fmt::Display) -> Self {
        Self::StateMachine { error: bounded_text(error) }
    }

    /// A capture may need room of its own, as for a temporary file.
    pub(crate) fn of_capture(error: &io::Error) -> Self {
        if is_disk_full_error(error) || error.kind() == io::ErrorKind::StorageFull {
            return Self::disk(error);
        }
        Self::state_machine(error)
    }

    /// The text of [`OrderError::NoSnapshot`](crate::OrderError::NoSnapshot), which holds only a constant.
    pub(crate) const fn summary(&self) -> &'static str {
        match self {
            Self::Disk { .. } => "there is no room on the disk",
            Self::StateMachine { .. } => {
                "the state machine cannot write it; the node's log has the error, and so has \
                 `NodeStatus::snapshot_failure`"
            }
        }
    }
}

impl fmt::Display for SnapshotFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk { error } => write!(f, "the disk cannot take a snapshot: {error}"),
            Self::StateMachine { error } => {
                write!(f, "the state machine cannot write a snapshot: {error}")
            }
        }
    }
}
