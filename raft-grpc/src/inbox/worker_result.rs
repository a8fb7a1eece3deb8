//! Results that the driver gets from its worker threads: the apply thread and the snapshot threads.

use bytes::Bytes;
use raft_core::{ChunkOrder, LogIndex, Snapshot, SnapshotId};
use tokio::sync::mpsc;

use crate::error::Fatal;
use crate::support::saved_state::Captured;

/// The capacity of the queue. Few results are ever in it: one new snapshot, one chunk for each
/// peer, and the results of storing chunks that this node requested.
const NEWS_MAX: usize = 1024;

/// A result of a worker thread.
pub(crate) enum WorkerResult {
    /// The captured state machine, as of this index.
    Captured(LogIndex, Captured),
    /// A new snapshot is durable. `None` if it could not be written; the log grows on.
    SnapshotTaken(Option<Snapshot>),
    /// A chunk of a snapshot that a peer requested.
    ChunkRead(ChunkOrder, Option<Bytes>),
    /// So many bytes of an incoming snapshot are stored.
    ChunkStored(SnapshotId, u64),
    /// The node must stop.
    Failed(Fatal),
}

/// The sender of the queue.
pub(crate) type ResultSender = mpsc::Sender<WorkerResult>;

/// Creates the queue.
pub(crate) fn result_channel() -> (ResultSender, mpsc::Receiver<WorkerResult>) {
    mpsc::channel(NEWS_MAX)
}

/// The first failure among the queued results.
pub(crate) fn first_failure(mut results: mpsc::Receiver<WorkerResult>) -> Result<(), Fatal> {
    while let Ok(result) = results.try_recv() {
        if let WorkerResult::Failed(fatal) = result {
            return Err(fatal);
        }
    }
    Ok(())
}
