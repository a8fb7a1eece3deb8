//! Writing snapshot files, for snapshots taken here or received from another node.

use std::io;

use raft_core::{LogBase, Snapshot};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::SnapshotStore;
use crate::disk::{Disk, NamedFile, random_u64, remove_best_effort};
use crate::error::{DiskError, WalError};
use crate::format::snapshot::{
    CHUNK_BYTES, chunk_crc, chunk_offset, encode_footer, encode_header, footer_offset,
};

/// The number of bytes after which a growing snapshot is synced. A sync of the log waits for
/// everything that the disk has to write, and must not wait for the whole of a large snapshot.
const SYNC_BYTES: usize = 1 << 20;

/// A snapshot file that is being written.
pub(super) struct TempSnapshotFile {
    pub(super) file: NamedFile,
    salt: u64,
    /// The beginning of the next chunk.
    rest: Vec<u8>,
    /// Bytes of content, `rest` included.
    pub(super) length: u64,
    digest: Xxh3,
    /// Bytes written since the last sync.
    unsynced: usize,
    /// With this many, the next sync is due.
    pub(super) sync_bytes: usize,
}

impl TempSnapshotFile {
    pub(super) fn create(
        disk: &dyn Disk,
        directory: u128,
        name: String,
    ) -> Result<Self, DiskError> {
        let salt = random_u64(disk)?;
        let file = NamedFile::create(disk, name)?;
        let (rest, digest) = (Vec::new(), Xxh3::new());
        let growing =
            Self { file, salt, rest, length: 0, digest, unsynced: 0, sync_bytes: SYNC_BYTES };
        match growing.file.write(&encode_header(salt, directory), 0) {
            Ok(()) => Ok(growing),
            Err(error) => {
                remove_best_effort(disk, &growing.file.name);
                Err(error)
            }
        }
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) -> Result<(), DiskError> {
        self.digest.update(bytes);
        while !bytes.is_empty() {
            let room = CHUNK_BYTES - self.rest.len();
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.rest.extend_from_slice(now);
            self.length += now.len() as u64;
            bytes = later;
            if self.rest.len() == CHUNK_BYTES {
                self.flush()?;
            }
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), DiskError> {
        let content = self.length - self.rest.len() as u64;
        let crc = chunk_crc(self.salt, content, &self.rest);
        self.rest.extend_from_slice(&crc.to_le_bytes());
        self.file.write(&self.rest, chunk_offset(content))?;
        self.unsynced += self.rest.len();
        self.rest.clear();
        if self.unsynced >= self.sync_bytes {
            self.file.sync()?;
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Completes and syncs the file, and returns it with its description.
    pub(super) fn finish(mut self, base: LogBase) -> Result<(NamedFile, Snapshot), DiskError> {
        if !self.rest.is_empty() {
            self.flush()?;
        }
        let snapshot = Snapshot { base, length: self.length, digest: self.digest.digest128() };
        self.file.write(&encode_footer(self.salt, &snapshot), footer_offset(self.length))?;
        self.file.sync()?;
        Ok((self.file, snapshot))
    }
}

/// The digest of a snapshot with this content, as in [`Snapshot::digest`].
#[must_use]
pub fn snapshot_digest(content: &[u8]) -> u128 {
    xxh3_128(content)
}

/// Writes a snapshot of the state machine. If it is dropped before [`SnapshotWriter::finish`], it
/// removes its file.
pub struct SnapshotWriter {
    pub(super) store: SnapshotStore,
    pub(super) base: LogBase,
    /// `None` once the snapshot is finished or has failed.
    pub(super) file: Option<TempSnapshotFile>,
}

impl SnapshotWriter {
    /// Appends to the content.
    ///
    /// # Errors
    /// [`WalError::NoSpace`] or [`WalError::Disk`]. The snapshot is then discarded.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), WalError> {
        let Some(file) = &mut self.file else { return Err(WalError::Poisoned) };
        file.write(bytes).map_err(|error| {
            self.abort();
            self.store.diagnose_missing_file(WalError::from_allocation_error(error))
        })
    }

    /// Changes the base, for a snapshot whose base depends on the digest of its content so far.
    pub fn update_base(&mut self, update: impl FnOnce(&mut LogBase, u128)) {
        if let Some(file) = &self.file {
            update(&mut self.base, file.digest.digest128());
        }
    }

    /// Makes the snapshot durable under its name. Report it to the node as
    /// [`Input::SnapshotCut`](raft_core::Input).
    ///
    /// # Errors
    /// [`WalError::NoSpace`]: the snapshot is discarded, and the log is unchanged.
    /// [`WalError::Disk`]: end the process.
    pub fn finish(mut self) -> Result<Snapshot, WalError> {
        let Some(growing) = self.file.take() else { return Err(WalError::Poisoned) };
        let name = growing.file.name.clone();
        let finished = growing.finish(self.base.clone()).map_err(WalError::from_allocation_error);
        let kept = finished.and_then(|(mut file, snapshot)| {
            let names = self.store.lock_names_for(&snapshot);
            self.store.commit_file(&names, &mut file, snapshot.clone())?;
            drop(names);
            self.store.remove_obsolete();
            Ok(snapshot)
        });
        let kept = kept.map_err(|error| self.store.diagnose_missing_file(error));
        kept.inspect_err(|_| remove_best_effort(self.store.disk(), &name))
    }

    fn abort(&mut self) {
        if let Some(growing) = self.file.take() {
            remove_best_effort(self.store.disk(), &growing.file.name);
        }
    }
}

impl Drop for SnapshotWriter {
    fn drop(&mut self) {
        self.abort();
    }
}

impl io::Write for SnapshotWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        SnapshotWriter::write(self, bytes).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
