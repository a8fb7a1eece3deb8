//! A file of a group, open for writing.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use super::commit::SyncRequest;
use super::{Descriptor, GroupClaim, Shared};
use crate::disk::DiskFile;
use crate::format::SECTOR_BYTES;
use crate::format::journal::JournalRecord;

/// An open file of a group. Its writes go to the file, and its syncs to the journal if possible.
pub(super) struct GroupFile {
    shared: Arc<Shared>,
    file: Arc<Descriptor>,
    unsynced: RefCell<UnsyncedWrites>,
    /// Keeps other logs away from the files of the group.
    _claim: Arc<GroupClaim>,
}

/// The writes since the last sync.
#[derive(Default)]
struct UnsyncedWrites {
    /// The length of the file, now and at the last sync.
    length: u64,
    synced_length: u64,
    /// The written bytes with their offsets, in the order of the writes.
    pieces: Vec<(u64, Vec<u8>)>,
    bytes: u64,
    /// The next sync must sync the file itself; `pieces` is then empty.
    for_real: bool,
}

impl UnsyncedWrites {
    fn record_write(&mut self, bytes: &[u8], offset: u64, bytes_max: u64) {
        let end = offset + bytes.len() as u64;
        self.length = self.length.max(end);
        self.bytes += bytes.len() as u64;
        // A replay of a partial sector would lose the rest of it, if that was written later and not
        // synced.
        let is_whole = [offset, end].iter().all(|at| at.is_multiple_of(SECTOR_BYTES as u64));
        if !is_whole || end > self.synced_length || self.bytes > bytes_max {
            self.for_real = true;
            self.pieces = Vec::new();
        }
        if !self.for_real {
            self.pieces.push((offset, bytes.to_vec()));
        }
    }

    fn take(&mut self) -> Self {
        let length = self.length;
        std::mem::replace(self, Self { length, synced_length: length, ..Self::default() })
    }
}

impl GroupFile {
    pub(super) fn new(
        shared: &Arc<Shared>,
        file: Arc<Descriptor>,
        claim: &Arc<GroupClaim>,
    ) -> Self {
        let (shared, claim) = (Arc::clone(shared), Arc::clone(claim));
        Self { shared, file, unsynced: RefCell::default(), _claim: claim }
    }

    fn sync_bypassing_journal(&self, name: Option<&str>) -> io::Result<()> {
        let is_mentioned = |name: &&str| self.shared.lock_files().mentioned.contains_key(*name);
        let Some(name) = name.filter(is_mentioned) else {
            return self.shared.sync_new_file(|| self.file.sync());
        };
        self.shared.sync_file(|| self.file.sync())?;
        // The records in the journal about this file are older.
        self.shared.commit_to_journal(SyncRequest::Settled { file: name.to_owned() })
    }
}

impl DiskFile for GroupFile {
    fn bytes(&self) -> io::Result<u64> {
        self.file.read(&self.shared, |file| file.bytes())
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read(&self.shared, |file| file.read_at(into, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let write = || self.file.write_at(&self.shared, bytes, offset);
        let written = self.shared.with_poison_guard(write)?;
        let bytes_max = self.shared.commit.max_journaled_write_bytes();
        self.unsynced.borrow_mut().record_write(
            &bytes[..written.min(bytes.len())],
            offset,
            bytes_max,
        );
        Ok(written)
    }

    fn sync(&self) -> io::Result<()> {
        let UnsyncedWrites { pieces, for_real, .. } = self.unsynced.borrow_mut().take();
        let synced = self.shared.lock_files().directory_synced;
        let name = self.file.durable_name(synced).filter(|_| !for_real);
        let Some(name) = name.filter(|name| name.len() <= JournalRecord::NAME_BYTES_MAX) else {
            return self.sync_bypassing_journal(self.file.name().as_deref());
        };
        if pieces.is_empty() {
            return self.shared.commit.check_not_failed();
        }
        let handle = Arc::clone(&self.file);
        self.shared.commit_to_journal(SyncRequest::Written { file: name, pieces, handle })
    }
}

impl Drop for GroupFile {
    fn drop(&mut self) {
        let open = &mut self.shared.lock_files().open;
        if let Some(name) = self.file.name() {
            open.remove(&name);
        }
    }
}
