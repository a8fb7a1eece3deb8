//! A file of a group, open for writing.

use std::cell::{OnceCell, RefCell};
use std::io;
use std::sync::{Arc, Mutex};

use super::commit::SyncRequest;
use super::{GroupClaim, Shared, SyncHandle, lock};
use crate::disk::DiskFile;
use crate::format::SECTOR_BYTES;
use crate::format::journal::JournalRecord;

/// The current name of an open file.
pub(super) struct CurrentName(Mutex<NameState>);

struct NameState {
    /// `None` if the file was removed, or another one replaced it.
    name: Option<String>,
    /// The number of directory syncs that had begun when the file got its name.
    since: u64,
}

impl CurrentName {
    pub(super) fn new(name: String, since: u64) -> Self {
        Self(Mutex::new(NameState { name: Some(name), since }))
    }

    pub(super) fn set(&self, name: Option<String>, since: u64) {
        *lock(&self.0) = NameState { name, since };
    }

    fn name(&self) -> Option<String> {
        lock(&self.0).name.clone()
    }

    /// The name, if it is durable, so that a replay would find the file under it.
    fn durable_name(&self, shared: &Shared) -> Option<String> {
        let synced = shared.lock_files().directory_synced;
        let named = lock(&self.0);
        named.name.as_ref().filter(|_| named.since < synced).cloned()
    }
}

/// An open file of a group. Its writes go to the file, and its syncs to the journal if possible.
pub(super) struct GroupFile {
    shared: Arc<Shared>,
    file: Box<dyn DiskFile>,
    place: Arc<CurrentName>,
    second: OnceCell<Arc<SyncHandle>>,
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
        file: Box<dyn DiskFile>,
        place: Arc<CurrentName>,
        claim: &Arc<GroupClaim>,
    ) -> Self {
        let (shared, claim) = (Arc::clone(shared), Arc::clone(claim));
        let (second, unsynced) = (OnceCell::new(), RefCell::default());
        Self { shared, file, place, second, unsynced, _claim: claim }
    }

    /// A second handle of the file, for the thread that checkpoints it.
    fn checkpoint_handle(&self, name: &str) -> io::Result<Arc<SyncHandle>> {
        if let Some(second) = self.second.get() {
            return Ok(Arc::clone(second));
        }
        let file = self.shared.with_poison_guard(|| self.shared.disk.open(name))?;
        Ok(Arc::clone(self.second.get_or_init(|| Arc::new(Mutex::new(file)))))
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
        self.file.bytes()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let written = self.shared.with_poison_guard(|| self.file.write_at(bytes, offset))?;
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
        let name = self.place.durable_name(&self.shared).filter(|_| !for_real);
        let Some(name) = name.filter(|name| name.len() <= JournalRecord::NAME_BYTES_MAX) else {
            return self.sync_bypassing_journal(self.place.name().as_deref());
        };
        if pieces.is_empty() {
            return self.shared.commit.check_not_failed();
        }
        let Ok(handle) = self.checkpoint_handle(&name) else {
            // There may be too many open files. If the disk has failed, this reports it.
            return self.sync_bypassing_journal(Some(&name));
        };
        self.shared.commit_to_journal(SyncRequest::Written { file: name, pieces, handle })
    }
}

impl Drop for GroupFile {
    fn drop(&mut self) {
        let open = &mut self.shared.lock_files().open;
        if let Some(name) = self.place.name() {
            open.remove(&name);
        }
    }
}
