//! Results that the driver gets from its worker threads: the apply thread and the snapshot threads.

use bytes::Bytes;
use raft_core::{ChunkOrder, LogIndex, Snapshot, SnapshotId};

use crate::common::saved_state::SnapshotSource;
use crate::error::Fatal;
use crate::snapshot_failure::SnapshotFailure;

/// A result of a worker thread.
pub(crate) enum WorkerResult {
    /// The captured state machine, as of this index.
    Captured(LogIndex, SnapshotSource),
    /// The state machine's sync has not reached the index of the snapshot.
    SyncFellShort,
    /// A new snapshot is durable. After a failure, the log grows on.
    SnapshotTaken(Result<Snapshot, SnapshotFailure>),
    /// A chunk of a snapshot that a peer requested.
    ChunkRead(ChunkOrder, Option<Bytes>),
    /// So many bytes of an incoming snapshot are stored.
    ChunkStored(SnapshotId, u64),
    /// The node must stop.
    Failed(Fatal),
}
