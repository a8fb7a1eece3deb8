//! The cause of a failed snapshot, as the status reports it.

use std::{fmt, io};

use crate::error::{bounded_text, is_disk_full_error};

/// Why a node could not write its last snapshot. It keeps its log, so
/// [no data is lost](crate::guide::operations#when-snapshots-fail).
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
