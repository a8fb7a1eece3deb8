//! Writing one snapshot, on a thread of the pool.
//!
//! Usually the file gets a *copy* of the state. A state machine with files of its own can *sync*
//! them instead, and the snapshot file then gets only the bytes of `MARKER`.

use std::io::{self, BufWriter, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use metrics::Histogram;
use raft_core::{LogBase, NodeId, Snapshot};
use raft_state_machine::Capture;
use raft_wal::{SnapshotStore, SnapshotWriter, WalError};
use tokio::time::Instant;

use super::pacing::WritePacer;
use crate::common::saved_state::{MARKER, SnapshotSource};
use crate::common::traffic::Traffic;
use crate::error::Fatal;
use crate::inbox::worker_result::WorkerResult;
use crate::snapshot_failure::SnapshotFailure;

pub(super) type SnapshotResult = Result<Snapshot, SnapshotFailure>;

/// The error of a cancelled snapshot. The driver has ended by then, and does not report it.
const STOPPING: &str = "the node stops";

/// The size of the buffer before the snapshot file.
const BUFFER_BYTES: usize = 256 << 10;

/// The job of writing one snapshot.
pub(super) struct SnapshotJob {
    pub(super) id: NodeId,
    pub(super) store: SnapshotStore,
    pub(super) base: LogBase,
    pub(super) cancelled: Arc<AtomicBool>,
    pub(super) traffic: Traffic,
    pub(super) seconds: Histogram,
}

impl SnapshotJob {
    /// Writes the snapshot, and returns the result for the driver. An error stops the node.
    pub(super) fn run(self, captured: SnapshotSource) -> Result<WorkerResult, Fatal> {
        let started = Instant::now();
        let position = self.base.position;
        let is_copy = captured.is_copy();

        match captured.into_content(position.index) {
            Ok(Some(content)) => {
                self.write(content, is_copy, started).map(WorkerResult::SnapshotTaken)
            }
            // The synced files end before the snapshot's index. The driver then asks for a copy.
            Ok(None) => Ok(WorkerResult::SyncFellShort),
            // The state machine has found the disk of its own files full.
            Err(error) if error.is_disk_full() => {
                tracing::warn!(node = %self.id, "no snapshot as of {position}, and the log grows: {error}");
                Ok(WorkerResult::SnapshotTaken(Err(SnapshotFailure::disk(error))))
            }
            Err(error) => Err(error),
        }
    }

    /// Writes the file. `Err` stops the node. After `Ok(Err(_))` the node keeps its log, and tries
    /// again later.
    fn write(
        self,
        capture: Capture,
        is_copy: bool,
        started: Instant,
    ) -> Result<SnapshotResult, Fatal> {
        let Self { id, store, base, cancelled, traffic, seconds } = self;
        let position = base.position;

        let written = store
            .create(base)
            .and_then(|writer| write_capture(id, capture, is_copy, writer, &cancelled, &traffic));

        match written {
            Ok(Ok(snapshot)) => {
                let length = snapshot.length;
                let took = started.elapsed();
                seconds.record(took);
                tracing::info!(node = %id, "took a snapshot as \
                    of {position}: {length} bytes in {took:.1?}");
                Ok(Ok(snapshot))
            }
            Ok(Err(failure)) => Ok(Err(failure)),
            // The store lacks disk space or file descriptors, which may pass.
            Err(error) if error.is_shortage() => {
                tracing::warn!(node = %id, "no snapshot as of {position}, and the log grows: {error}");
                Ok(Err(SnapshotFailure::disk(error)))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Writes the capture to the file, and finishes the file. `Err` is a failure of the store.
/// `Ok(Err(_))` is a failure of the state machine, or a cancellation.
fn write_capture(
    id: NodeId,
    capture: Capture,
    is_copy: bool,
    writer: SnapshotWriter,
    cancelled: &AtomicBool,
    traffic: &Traffic,
) -> Result<SnapshotResult, WalError> {
    let mut out = CancellableWriter {
        writer,
        store_error: None,
        first_bytes: Vec::new(),
        cancelled,
        pacer: WritePacer::new(traffic),
    };
    let mut buffered = BufWriter::with_capacity(BUFFER_BYTES, &mut out);
    let outcome = capture.write(&mut buffered).and_then(|()| buffered.flush());
    // A dropped `BufWriter` writes what it still holds, which must not happen after an
    // error. Taking it apart avoids that.
    let _unwanted = buffered.into_parts();

    // A failure of the store or a cancellation also makes the capture fail, so these two
    // causes come first.
    let CancellableWriter { writer, store_error, first_bytes, .. } = out;
    match (store_error, outcome) {
        (Some(error), _) => Err(error),
        (None, _) if cancelled.load(Ordering::Relaxed) => {
            Ok(Err(SnapshotFailure::state_machine(STOPPING)))
        }
        // A file with only `MARKER` means that the state is on the state machine's own
        // disk. A copy with these very bytes would be taken for that, and never restored.
        (None, Ok(())) if is_copy && first_bytes == MARKER => {
            let error = "the state machine wrote what only this library may write";
            tracing::error!(node = %id, "no snapshot: {error}");
            Ok(Err(SnapshotFailure::state_machine(error)))
        }
        (None, Ok(())) => writer.finish().map(Ok),
        (None, Err(error)) => {
            tracing::error!(node = %id, "the state machine cannot write a snapshot: {error}");
            Ok(Err(SnapshotFailure::of_capture(&error)))
        }
    }
}

/// The writer of a snapshot, which can be cancelled.
struct CancellableWriter<'a> {
    writer: SnapshotWriter,
    /// The store's error, which has more detail than an [`io::Error`].
    store_error: Option<WalError>,
    /// Up to one byte more than [`MARKER`] has, so that content which only begins like it differs.
    first_bytes: Vec<u8>,
    cancelled: &'a AtomicBool,
    pacer: WritePacer,
}

impl io::Write for CancellableWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.cancelled.load(Ordering::Relaxed) {
            return Err(io::Error::other(STOPPING));
        }

        let room = MARKER.len() + 1 - self.first_bytes.len();
        self.first_bytes.extend(bytes.iter().take(room));

        match self.writer.write(bytes) {
            Ok(()) => {
                self.pacer.throttle(self.cancelled);
                Ok(bytes.len())
            }
            Err(error) => {
                let io_error = io::Error::other(error.to_string());
                self.store_error = Some(error);
                Err(io_error)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
