//! The store as the cluster uses it: it starts and stops with its node, and takes the node's
//! operations.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::{ChunkOrder, Entry, Incoming, LogBase, Restored, Snapshot, SnapshotId, Write};
use raft_wal::internal::{Log, OpenedLog};
use raft_wal::{OpenError, WalError};

use super::{InDoubt, QueuedOperation, WalStore};
use crate::storage::Storage;
use crate::storage::durable::Durable;

impl Storage for WalStore {
    fn durable(&self) -> &Durable {
        &self.durable
    }

    fn pending(&self) -> impl Iterator<Item = &Entry> {
        let queued = self.queue.iter().filter_map(|job| match job {
            QueuedOperation::Write(write) => Some(write),
            QueuedOperation::Sync | QueuedOperation::Compact(_) | QueuedOperation::Rewrite(_) => {
                None
            }
        });
        let unsure = match &self.unsure {
            Some(InDoubt::Writes(writes)) => writes.as_slice(),
            _ => &[],
        };
        queued.chain(unsure).flat_map(Write::entries)
    }

    fn start(&mut self) -> Result<Restored, OpenError> {
        let disk = Arc::new(self.sim.for_this_boot());
        let read_errors = self.sim.stats().read_errors;
        let opened = Log::open(disk, &self.config);
        // This temporary read error may affect the intact copy of data whose other copy can never
        // be read.
        self.suspect |= self.harmless.unreadable && self.sim.stats().read_errors > read_errors;
        let OpenedLog { log, restored, identity: _, report } = match opened {
            Ok(opened) => opened,
            Err(error) => {
                self.check_open_error(&error);
                self.may_resurface |= self.suspect || self.harmless.snapshot;
                return Err(error);
            }
        };
        self.check_recovery(&restored, &log.snapshots().held(), &report);
        self.starts += 1;
        self.recovery_report = report;
        self.log = Some(log);
        self.newest_segment = self.segment_numbers().max().unwrap_or(0);
        Ok(restored)
    }

    /// Ends the process or cuts the power.
    fn stop(&mut self) {
        self.note_rolls();
        self.save_random_file_copy();
        if let Some(log) = &self.log {
            self.ended_with_sync_marker = log.has_sync_marker();
        }
        (self.log, self.preallocated, self.scrub) = (None, None, None);
        self.queue.clear();
        self.receipts.clear();
        // After a power failure the machine must be switched off; otherwise the cache of the
        // operating system might survive.
        let power_fails = self.has_lost_power() || self.random.bool();
        self.settled = power_fails;
        if power_fails {
            self.sim.crash();
        } else {
            self.sim.restart();
        }
        self.cuts_seen = self.sim.stats().operations_cut;
    }

    fn enqueue(&mut self, write: Write) {
        self.queue.push_back(QueuedOperation::Write(write));
    }

    fn compact(&mut self, base: LogBase) {
        self.queue.push_back(QueuedOperation::Compact(base));
    }

    fn rewrite(&mut self, entries: Vec<Entry>) {
        self.queue.push_back(QueuedOperation::Rewrite(entries));
    }

    fn keep(&mut self, base: LogBase, bytes: &Bytes) -> Result<Snapshot, WalError> {
        let writer = self.log().snapshots().create(base.clone());
        let kept = writer.and_then(|mut writer| {
            writer.write(bytes)?;
            writer.finish()
        });
        match &kept {
            Ok(snapshot) => {
                self.newest_unsure = false;
                self.durable.save_snapshot(snapshot.clone());
                self.made.push(snapshot.clone());
            }
            // The file never had the name of a snapshot.
            Err(error) if error.is_no_space() => {}
            Err(_) => self.half_made.push((base, bytes.len() as u64)),
        }
        self.fail_if_power_lost(kept)
    }

    fn read_chunk(&mut self, order: &ChunkOrder) -> Result<Option<Bytes>, WalError> {
        let read = self.log().snapshots().read_chunk(order);
        self.fail_if_power_lost(read)
    }

    fn store(&mut self, incoming: Incoming) -> Result<Option<(SnapshotId, u64)>, WalError> {
        let held = self.log().snapshots().store(incoming);
        self.fail_if_power_lost(held)
    }

    fn content(&mut self, snapshot: &Snapshot) -> Result<Vec<u8>, WalError> {
        let mut bytes = Vec::new();
        let Some(mut reader) = self.log().snapshots().open(snapshot.id())? else {
            return Err(WalError::Poisoned); // The snapshot was damaged after it arrived.
        };
        match reader.read_to_end(&mut bytes) {
            Ok(_) => Ok(bytes),
            Err(source) => Err(WalError::Disk { doing: "read", file: "a snapshot".into(), source }),
        }
    }
}
