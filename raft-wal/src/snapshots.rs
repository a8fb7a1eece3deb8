//! Snapshots on disk. The store writes a snapshot in pieces under a temporary name, checks and
//! syncs it, and only then gives it the name that recovery accepts. It keeps two.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use raft_core::{ChunkOrder, LogBase, LogIndex, LogPosition, Snapshot, SnapshotId};
use raft_env::sync::lock;

use crate::disk::{Disk, NamedFile, check_file_present, remove_best_effort, sync_directory};
use crate::error::{DiskError, WalError};
use crate::format::snapshot::{CHUNK_BYTES, HEADER_BYTES, decode_header};
use crate::identity::IDENTITY_FILE;

mod files;
mod reading;
mod receiving;
mod writing;

use files::verify_file;
pub(crate) use files::{CheckedSnapshot, SnapshotFiles};
pub use reading::SnapshotReader;
use receiving::IncomingSnapshot;
use writing::TempSnapshotFile;
pub use writing::{SnapshotWriter, snapshot_digest};

const SNAPSHOT_PREFIX: &str = "snapshot-";
/// The prefix of incomplete files.
const TEMPORARY_PREFIX: &str = "incomplete-";

/// The newest snapshot and the previous one. The log keeps the entries since the previous one, in
/// case the newest turns out damaged.
pub(crate) const SNAPSHOTS_KEPT: usize = 2;

/// The file name of a snapshot: term and index of its last entry, with 20 digits so that names
/// sort.
pub(crate) fn snapshot_name(position: LogPosition) -> String {
    format!("{SNAPSHOT_PREFIX}{:020}-{:020}", position.term.0, position.index.0)
}

/// Whether this is the name of a snapshot file.
pub(crate) fn is_snapshot(name: &str) -> bool {
    name.starts_with(SNAPSHOT_PREFIX)
}

/// The snapshots of a log, taken here or received from another node.
///
/// Clones share one store. Any thread may use it beside the log: writing a snapshot does not block
/// the log.
#[derive(Clone)]
pub struct SnapshotStore {
    shared: Arc<StoreShared>,
}

/// The locks are taken in the order of the fields.
struct StoreShared {
    disk: Arc<dyn Disk>,
    directory: u128,
    /// Whether its log has the file `IDENTITY`.
    has_identity: bool,
    /// Held while its file is written and synced. The writer of a log never takes it.
    arriving: Mutex<Option<IncomingSnapshot>>,
    /// Held while a complete snapshot is opened, or gets or loses its name. The size of a snapshot never
    /// decides for how long.
    names: Mutex<SnapshotNames>,
    /// Held while obsolete files are removed.
    removal: Mutex<()>,
    /// Never held while the disk works, so that an event loop may take it.
    state: Mutex<StoreState>,
}

#[derive(Default)]
struct SnapshotNames {
    /// Snapshots that are complete, checked and synced under a temporary name. Each waits for the
    /// write that replaces the log with it, while the next one may already arrive.
    arrived: Vec<(Snapshot, NamedFile)>,
}

#[derive(Default)]
struct StoreState {
    /// Complete and durable, the newest last.
    held: Vec<Snapshot>,
    /// The held snapshots that this run wrote, whose names are certainly durable. If an earlier run
    /// failed to sync the directory, the name of its snapshot may exist only in memory.
    certain: Vec<SnapshotId>,
    /// Snapshots that a reader found damaged, not reported yet.
    damaged: Vec<Snapshot>,
    /// The files that wait for their removal, which is slow if they are large.
    obsolete: Vec<String>,
    /// The number of temporary files so far.
    files: u64,
}

impl SnapshotStore {
    /// A store with these snapshots, the newest last.
    pub(crate) fn new(disk: Arc<dyn Disk>, directory: u128, held: Vec<Snapshot>) -> Self {
        Self::with_held(disk, directory, held, true)
    }

    /// The same for a group of a shared log.
    pub(crate) fn of_group(disk: Arc<dyn Disk>, directory: u128, held: Vec<Snapshot>) -> Self {
        Self::with_held(disk, directory, held, false)
    }

    pub(crate) fn disk_and_log_id(&self) -> (&Arc<dyn Disk>, u128) {
        (&self.shared.disk, self.shared.directory)
    }

    fn with_held(
        disk: Arc<dyn Disk>,
        directory: u128,
        held: Vec<Snapshot>,
        has_identity: bool,
    ) -> Self {
        let state = Mutex::new(StoreState { held, ..StoreState::default() });
        let (arriving, names, removal) = Default::default();
        Self {
            shared: Arc::new(StoreShared {
                disk,
                directory,
                has_identity,
                arriving,
                names,
                removal,
                state,
            }),
        }
    }

    fn disk(&self) -> &dyn Disk {
        self.shared.disk.as_ref()
    }

    fn lock_names(&self) -> MutexGuard<'_, SnapshotNames> {
        lock(&self.shared.names)
    }

    fn lock_state(&self) -> MutexGuard<'_, StoreState> {
        // The state is consistent after every statement, so a panic in another thread does no harm.
        lock(&self.shared.state)
    }

    /// The stored snapshots, complete and durable, the newest last. Does not wait for the disk.
    #[must_use]
    pub fn held(&self) -> Vec<Snapshot> {
        self.lock_state().held.clone()
    }

    /// Checks that the next start would find the newest snapshot. It needs no other, so a missing
    /// older one only counts as damaged.
    pub(crate) fn check_files_present(&self) -> Result<(), WalError> {
        // The lock keeps the files from being removed meanwhile. Its holder may be syncing, and the
        // log must not wait for that: it checks again soon.
        let Ok(_names) = self.shared.names.try_lock() else { return Ok(()) };
        let held = self.held();
        let Some((newest, older)) = held.split_last() else { return Ok(()) };
        check_file_present(self.disk(), &snapshot_name(newest.base.position))?;
        for snapshot in older {
            if !self.disk().is_in_place(&snapshot_name(snapshot.base.position)) {
                self.mark_damaged(snapshot.id());
            }
        }
        Ok(())
    }

    /// Replaces a disk error by a missing file, which a caller of the store may notice before the
    /// log.
    fn diagnose_missing_file(&self, error: WalError) -> WalError {
        error.diagnose_missing_file(|| {
            if self.shared.has_identity {
                check_file_present(self.disk(), IDENTITY_FILE)?;
            }
            let newest = self.held().pop().map(|newest| snapshot_name(newest.base.position));
            newest.map_or(Ok(()), |name| check_file_present(self.disk(), &name))
        })
    }

    /// The index from which the log must be kept to replace a damaged newest snapshot: that of the
    /// previous snapshot, or 0.
    pub(crate) fn previous_snapshot_index(&self) -> LogIndex {
        let state = self.lock_state();
        let before = state.held.len().checked_sub(2).and_then(|n| state.held.get(n));
        before.map_or(LogIndex(0), Snapshot::index)
    }

    /// Begins a snapshot of the state machine as of `base`, the result of
    /// [`Node::snapshot_base`](raft_core::Node::snapshot_base).
    ///
    /// # Errors
    /// [`WalError::NoSpace`] or [`WalError::Disk`].
    pub fn create(&self, base: LogBase) -> Result<SnapshotWriter, WalError> {
        let file = self.create_temp_file().map_err(|error| self.diagnose_missing_file(error))?;
        Ok(SnapshotWriter { store: self.clone(), base, file: Some(file) })
    }

    fn create_temp_file(&self) -> Result<TempSnapshotFile, WalError> {
        let number = {
            let mut state = self.lock_state();
            state.files += 1;
            state.files
        };
        let name = format!("{TEMPORARY_PREFIX}{SNAPSHOT_PREFIX}{number}.tmp");
        TempSnapshotFile::create(self.disk(), self.shared.directory, name)
            .map_err(WalError::from_allocation_error)
    }

    /// Locks the names once no file with that of this snapshot is obsolete, because its removal would
    /// take the new file. A file becomes obsolete only under this lock.
    fn lock_names_for(&self, snapshot: &Snapshot) -> MutexGuard<'_, SnapshotNames> {
        let name = snapshot_name(snapshot.base.position);
        loop {
            let names = self.lock_names();
            if !self.lock_state().obsolete.contains(&name) {
                return names;
            }
            // A removal is slow, and the writer of a shared log takes this lock.
            drop(names);
            self.remove_obsolete();
        }
    }

    /// The order is essential for safety: first the content is durable, then the name, and only
    /// then are older snapshots obsolete. The lock is from [`Self::lock_names_for`].
    fn commit_file(
        &self,
        _locked: &SnapshotNames,
        file: &mut NamedFile,
        snapshot: Snapshot,
    ) -> Result<(), WalError> {
        let name = snapshot_name(snapshot.base.position);
        let renamed = file.rename(self.disk(), name);
        renamed.map_err(WalError::from_allocation_error)?;
        sync_directory(self.disk())?;
        let mut state = self.lock_state();
        state.held.retain(|held| held.base.position != snapshot.base.position);
        state.damaged.retain(|damaged| damaged.base.position != snapshot.base.position);
        state.certain.push(snapshot.id());
        state.held.push(snapshot);
        state.held.sort_by_key(Snapshot::index);
        while state.held.len() > SNAPSHOTS_KEPT {
            let old = state.held.remove(0);
            state.certain.retain(|id| *id != old.id());
            state.obsolete.push(snapshot_name(old.base.position));
        }
        Ok(())
    }

    /// Whether a file waits for [`remove_obsolete`](Self::remove_obsolete), or is being removed.
    pub(crate) fn has_obsolete(&self) -> bool {
        !self.lock_state().obsolete.is_empty()
    }

    /// Removes the files that newer snapshots replace. No reader of the store waits for that.
    pub(crate) fn remove_obsolete(&self) {
        let _removal = lock(&self.shared.removal);
        let obsolete = self.lock_state().obsolete.clone();
        for name in obsolete {
            // If it comes back after a power cut, the next start removes it.
            remove_best_effort(self.disk(), &name);
            self.lock_state().obsolete.retain(|other| *other != name);
        }
    }

    /// Reads a piece for a peer; `None` if the snapshot is missing or damaged.
    ///
    /// # Errors
    /// [`WalError::Disk`].
    pub fn read_chunk(&self, order: &ChunkOrder) -> Result<Option<Bytes>, WalError> {
        let Some(mut reader) = self.open(order.snapshot)? else { return Ok(None) };
        let rest = order.snapshot.length.saturating_sub(order.offset);
        let wanted = rest.min(order.bytes_max);
        let wanted = usize::try_from(wanted).unwrap_or(usize::MAX).min(CHUNKS_BYTES_MAX);
        let mut bytes = vec![0; wanted];
        reader.at = order.offset;
        match io::Read::read_exact(&mut reader, &mut bytes) {
            Ok(()) => Ok((wanted > 0).then(|| bytes.into())),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::error!(%error, "a snapshot cannot be handed on");
                self.mark_damaged(order.snapshot);
                Ok(None)
            }
            Err(error) => Err(DiskError::context("read", &reader.file.name)(error).into()),
        }
    }

    /// Opens the content of a snapshot that is held or has arrived; `None` if there is none. The
    /// reader checks the content.
    ///
    /// # Errors
    /// [`WalError::Disk`].
    pub fn open(&self, id: SnapshotId) -> Result<Option<SnapshotReader>, WalError> {
        // The lock keeps the file from being removed or renamed meanwhile.
        let names = self.lock_names();
        let state = self.lock_state();
        let held = state.held.iter().find(|held| held.id() == id);
        let held = held.map(|held| snapshot_name(held.base.position));
        let arrived = names.arrived.iter().find(|(arrived, _)| arrived.id() == id);
        let Some(name) = held.or_else(|| arrived.map(|(_, file)| file.name.clone())) else {
            return Ok(None);
        };
        let is_older = state.held.iter().rev().skip(1).any(|held| held.id() == id);
        drop(state);
        let opened = NamedFile::open(self.disk(), &name);
        drop(names);
        let file = match opened {
            Err(error) if is_older && error.kind() == io::ErrorKind::NotFound => {
                tracing::error!(file = name, "the older snapshot is missing");
                self.mark_damaged(id);
                return Ok(None);
            }
            opened => opened.map_err(|error| self.diagnose_missing_file(error.into()))?,
        };
        let mut header = [0; HEADER_BYTES];
        let read = file.read_at(&mut header, 0)?;
        let Ok(salt) = decode_header(&header[..read], self.shared.directory) else {
            tracing::error!(file = file.name, "the header of a snapshot is damaged");
            self.mark_damaged(id);
            return Ok(None);
        };
        Ok(Some(SnapshotReader { file, salt, length: id.length, at: 0, chunk: None }))
    }

    /// Makes sure that a durable snapshot replaces the log up to this index, before that part of
    /// the log is removed. Returns whether there is one.
    pub(crate) fn ensure_snapshot_durable(&self, index: LogIndex) -> Result<bool, WalError> {
        match self.newest_reaching(index) {
            _ if index == LogIndex(0) => Ok(true),
            Some((_, true)) => Ok(true),
            Some((snapshot, false)) => self.rewrite_snapshot(&snapshot),
            None => Ok(false),
        }
    }

    /// Whether [`ensure_snapshot_durable`](Self::ensure_snapshot_durable) would copy a snapshot.
    pub(crate) fn needs_rewrite(&self, index: LogIndex) -> bool {
        index > LogIndex(0) && matches!(self.newest_reaching(index), Some((_, false)))
    }

    /// Whether a snapshot that reaches this index is certainly durable.
    pub(crate) fn has_durable(&self, index: LogIndex) -> bool {
        matches!(self.newest_reaching(index), Some((_, true)))
    }

    /// The newest snapshot if it reaches this index, and whether one that does is certainly durable.
    fn newest_reaching(&self, index: LogIndex) -> Option<(Snapshot, bool)> {
        let state = self.lock_state();
        let mut reaching = state.held.iter().rev().take_while(|held| held.index() >= index);
        Some((
            reaching.clone().next()?.clone(),
            reaching.any(|held| state.certain.contains(&held.id())),
        ))
    }

    /// Writes a held snapshot again, and returns false if it is damaged. The log is about to rely
    /// on it, but a file of an earlier run may exist only in memory, as with the tail of the log.
    pub(crate) fn rewrite_snapshot(&self, snapshot: &Snapshot) -> Result<bool, WalError> {
        let Some(mut reader) = self.open(snapshot.id())? else { return Ok(false) };
        let mut writer = self.create(snapshot.base.clone())?;
        let mut piece = vec![0; CHUNK_BYTES];
        loop {
            match io::Read::read(&mut reader, &mut piece) {
                Ok(0) => break,
                Ok(read) => writer.write(&piece[..read])?,
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    tracing::error!(%error, "a snapshot was damaged at rest");
                    self.mark_damaged(snapshot.id());
                    return Ok(false);
                }
                Err(error) => {
                    return Err(DiskError::context("read", &reader.file.name)(error).into());
                }
            }
        }
        Ok(writer.finish()? == *snapshot)
    }

    /// Marks a snapshot as damaged, and stops using it. Its file stays until another one takes its
    /// name. The next scrub reports it.
    pub(crate) fn mark_damaged(&self, id: SnapshotId) {
        let state = &mut *self.lock_state();
        state.damaged.extend(state.held.extract_if(.., |held| held.id() == id));
    }

    /// A damaged snapshot that was not reported yet.
    pub(crate) fn next_unreported_damaged(&self) -> Option<Snapshot> {
        self.lock_state().damaged.first().cloned()
    }

    pub(crate) fn mark_damage_reported(&self, id: SnapshotId) {
        self.mark_damaged(id);
        self.lock_state().damaged.retain(|damaged| damaged.id() != id);
    }

    /// Reads a whole held snapshot and compares it with its digest. Passes the size of each piece
    /// to `throttle`, and stops when that returns false. Returns the damage, if the snapshot is still
    /// held.
    pub(crate) fn verify(
        &self,
        snapshot: &Snapshot,
        throttle: &mut dyn FnMut(u64) -> bool,
    ) -> Option<String> {
        if self.lock_state().damaged.contains(snapshot) {
            return Some("it was found damaged or missing before".to_owned());
        }
        let name = snapshot_name(snapshot.base.position);
        let found = NamedFile::open(self.disk(), &name)
            .and_then(|file| verify_file(&file, self.shared.directory, throttle));
        let found = match found {
            Err(error) if error.is_out_of_descriptors() => return None,
            found => found.unwrap_or_else(|error| Err(error.to_string())),
        };
        let what = match found {
            Ok(found) if found == *snapshot => return None,
            Ok(_) => "it is another snapshot than it was".to_owned(),
            Err(what) => what,
        };
        self.lock_state().held.contains(snapshot).then_some(what)
    }
}

/// The most bytes that one request of a peer gets.
const CHUNKS_BYTES_MAX: usize = 64 << 20;
