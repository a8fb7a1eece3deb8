//! One disk for several logs, with group commit across them.
//!
//! Each Raft group has its own log, and each log syncs its own file: one sync for each group,
//! however small the writes. A [`SharedDisk`] gives every group a normal [`Disk`]. A log's writes
//! go to its file at once. Its syncs go to one *journal* for all logs, which records the bytes
//! written since the last sync, with their file and offset. Logs that sync while a sync of the
//! journal is running share the next one.
//!
//! After a power cut the files may lack data that only the journal has. It is copied into them
//! before any log is opened ([`replay`]). The logs do not notice: the guarantee of
//! [`DiskFile::sync`] is the same.
//!
//! # Which syncs go through the journal
//!
//! The journal serves syncs of bytes inside a file: the batches of a log, which go into
//! preallocated segments. Operations that make a file longer, such as preallocating a segment or
//! writing a snapshot, sync the file itself. So do large writes, because the journal would only
//! write them twice.
//!
//! # Names
//!
//! The journal refers to files by name, so it contains only files whose names are durable. Before
//! such a file is renamed, removed or replaced, it is *checkpointed* (settled): the file itself is
//! synced, and a record in the journal cancels the earlier ones about it. This is rare, because
//! logs preallocate their files and write to them for a long time.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use raft_core::{GroupId, Incarnation, LogPosition, Term};
use raft_env::sync::lock;
use raft_env::thread::{self, JoinHandle};
use rustix::io::Errno;

use crate::config::WalConfig;
use crate::disk::Disk;
#[cfg(doc)]
use crate::disk::DiskFile;
use crate::error::{DiskError, OpenError, is_disk_full};
use crate::file_disk::open_directory;
use crate::format::{BLOCK_BYTES, round_up};
use crate::identity::{IDENTITY_FILE, JOURNAL_FILE, StoredIdentity, TEMPORARY_JOURNAL_FILE};

mod commit;
mod descriptor;
mod file;
mod group;
mod journal;
pub(crate) mod replay;
pub(crate) mod tombstone;
mod view;

use commit::{GroupCommit, SyncRequest};
use descriptor::{Descriptor, OpenDescriptors};
use group::{GroupDisk, GroupNames};
use journal::Journal;
use tombstone::Tombstone;

/// The minimum length of each half of a journal, in bytes.
pub const JOURNAL_HALF_BYTES_MIN: u64 = 16 * BLOCK_BYTES as u64;

/// The length of each half of the journal of a [`SharedDisk`] on real files: 16 MiB.
pub const JOURNAL_HALF_BYTES: u64 = 16 << 20;

/// Group commit across Raft groups: one disk for several logs, which share their syncs.
///
/// Each group gets its own [`Disk`], on which a log opens as on any other. One sync of a shared
/// journal makes everything durable that several logs sync at the same time; the next start copies
/// the journal into their files. So ten groups that write little cost hardly more than one. The
/// guarantee of [`DiskFile::sync`] is the same. A failure of the disk ends all logs.
#[doc(alias("group commit", "multi-raft"))]
pub struct SharedDisk {
    shared: Arc<Shared>,
    /// The groups whose disks were ever handed out, with their claims.
    groups: Mutex<BTreeMap<GroupId, Weak<GroupClaim>>>,
    /// The thread that checkpoints files early.
    settler: Option<JoinHandle<()>>,
}

/// Counts since the disk was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharedDiskStats {
    /// Syncs of the journal, which the logs waited for.
    pub syncs: u64,
    /// Requests of logs for a sync. The more of them share a sync, the better.
    pub requests: u64,
    /// Bytes written to the journal.
    pub bytes: u64,
    /// Syncs of single files: for preallocation, checkpoints and large writes.
    pub file_syncs: u64,
}

/// What a [`SharedDisk`] has of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum GroupFiles {
    /// Nothing: the group never had a log here.
    Never,
    /// A log, open or not.
    Log,
    /// Only a [`Tombstone`].
    Deleted,
}

/// The claim on the files of a group. Every disk and file that can write to them holds it.
struct GroupClaim;

/// State shared by all groups.
pub(crate) struct Shared {
    disk: Arc<dyn Disk>,
    journal: Mutex<Journal>,
    commit: GroupCommit,
    files: Mutex<Files>,
    descriptors: OpenDescriptors,
    /// Held while checkpointing the older half of the journal: one thread at a time.
    settling: Mutex<()>,
    /// Held while syncing the directory, one thread at a time: the system reports a failure to only
    /// one caller, and a sync that succeeds after a failure must not have begun before it.
    syncing_directory: Mutex<()>,
    /// Wakes the thread that checkpoints files early, if there is one. The thread ends when this is
    /// dropped.
    wake_settler: Mutex<Option<SyncSender<()>>>,
}

/// The files that are open or in the journal.
#[derive(Default)]
struct Files {
    /// All names in the directory, so that a group finds its own without listing those of all.
    names: BTreeSet<String>,
    /// Files open for writing, by their current names.
    open: BTreeMap<String, Arc<Descriptor>>,
    /// Files that a replay of the journal would write to.
    mentioned: BTreeMap<String, JournaledFile>,
    /// The number of the newest half of the journal.
    generation: u64,
    /// The number of directory syncs that have begun, and the last one that succeeded.
    directory_syncs: u64,
    directory_synced: u64,
}

/// The state of a file in the journal.
struct JournaledFile {
    /// The last generation that mentions the file.
    last: u64,
    /// The first generation that mentions it since the file itself was last synced.
    unsettled_since: Option<u64>,
    /// Keeps the file open after its log closed it: if the system fails to write it later, it
    /// reports that only to open handles.
    file: Arc<Descriptor>,
}

impl SharedDisk {
    /// Opens and locks the directory, and copies the journal into its files. If there is no
    /// journal, this creates one: an existing log then belongs to group 0, and
    /// [`Wal::open`](crate::Wal::open) alone can no longer open the directory.
    ///
    /// # Errors
    /// The same as for [`FileDisk::open`](crate::FileDisk::open), and [`OpenError::Corrupt`] if the
    /// journal is so damaged that a log might not notice what it has lost.
    pub fn open(dir: &Path) -> Result<Self, OpenError> {
        Self::open_disk(open_directory(dir)?)
    }

    /// Like [`open`](Self::open), on another disk.
    ///
    /// # Errors
    /// The same as for [`open`](Self::open), except for the lock.
    pub fn open_disk(disk: Arc<dyn Disk>) -> Result<Self, OpenError> {
        let half_bytes = JOURNAL_HALF_BYTES as usize;
        // A simulation spends most of a start on the zeros of a large journal.
        let half_bytes = if raft_env::is_simulated() { half_bytes / 64 } else { half_bytes };
        let mut disk = Self::on(disk, half_bytes as u64)?;
        let (wake, woken) = sync_channel(1);
        let shared: Weak<Shared> = Arc::downgrade(&disk.shared);
        let settle = move || {
            for () in raft_env::sync::iter(&woken) {
                let Some(shared) = shared.upgrade() else { return };
                // After a failure here all later operations fail too, and report the reason.
                let _ = shared.checkpoint_inactive_journal_half();
            }
        };
        let thread = thread::spawn("wal-settle", settle);
        let thread =
            thread.map_err(DiskError::context("start", "the thread that settles files"))?;
        *lock(&disk.shared.wake_settler) = Some(wake);
        disk.settler = Some(thread);
        Ok(disk)
    }

    /// Opens another disk, without a thread: a sync that needs the older half of the journal first
    /// checkpoints it, by syncing its files. Each half of the journal has this many bytes, at least
    /// [`JOURNAL_HALF_BYTES_MIN`].
    ///
    /// # Errors
    /// The same as for [`open`](Self::open), except for the lock.
    #[doc(alias = "open_on")]
    pub fn on(disk: Arc<dyn Disk>, half_bytes: u64) -> Result<Self, OpenError> {
        let half_bytes = round_up(half_bytes.max(JOURNAL_HALF_BYTES_MIN), BLOCK_BYTES);
        let journal = replay::replay_and_open_journal(disk.as_ref(), half_bytes)?;
        tombstone::finish_deletions(disk.as_ref())?;
        let names = disk.list().map_err(DiskError::context("list", "the directory"))?;
        let (names, generation) = (names.into_iter().collect(), journal.generation());
        let files = Files { names, generation, ..Files::default() };
        let shared = Shared {
            disk,
            commit: GroupCommit::new(journal.batch_bytes_max()),
            journal: Mutex::new(journal),
            files: Mutex::new(files),
            descriptors: OpenDescriptors::new(),
            settling: Mutex::default(),
            syncing_directory: Mutex::default(),
            wake_settler: Mutex::default(),
        };
        Ok(Self { shared: Arc::new(shared), groups: Mutex::default(), settler: None })
    }

    /// The disk of one group, for [`Wal::open_on`](crate::Wal::open_on). All groups share the
    /// directory. The file names of a group begin with `group-`, its number and a dot; for group 0
    /// only `IDENTITY` does.
    ///
    /// # Errors
    /// [`OpenError::GroupInUse`] while the previous disk of this group, or a file created on it,
    /// still exists: two logs would overwrite each other's files.
    pub fn group(&self, group: GroupId) -> Result<Arc<dyn Disk>, OpenError> {
        let mut in_use = lock(&self.groups);
        if in_use.get(&group).is_some_and(|it| it.strong_count() > 0) {
            return Err(OpenError::GroupInUse { group });
        }
        let claim = Arc::new(GroupClaim);
        in_use.insert(group, Arc::downgrade(&claim));
        Ok(Arc::new(GroupDisk::new(&self.shared, group, claim)))
    }

    /// The groups that have a log here, in order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        group::groups_with_logs(&self.shared.lock_files().names)
    }

    /// What this disk has of a group. Does not wait for the disk.
    #[must_use]
    pub fn files_of(&self, group: GroupId) -> GroupFiles {
        let names = &self.shared.lock_files().names;
        let has_identity = names.contains(&GroupNames::of(group).physical(IDENTITY_FILE));
        if has_identity && !tombstone::is_deleting(names, group) {
            GroupFiles::Log
        } else if tombstone::exists(names, group) {
            GroupFiles::Deleted
        } else {
            GroupFiles::Never
        }
    }

    /// Whether the group has a [tombstone](Self::tombstone). Does not wait for the disk.
    #[must_use]
    pub fn was_deleted(&self, group: GroupId) -> bool {
        tombstone::exists(&self.shared.lock_files().names, group)
    }

    /// The tombstone of a group's last deletion. It stays if the group gets a log again.
    ///
    /// # Errors
    /// If it cannot be read, or [`OpenError::GroupInUse`] while a deletion is unfinished.
    pub fn tombstone(&self, group: GroupId) -> Result<Option<Tombstone>, OpenError> {
        let files = self.shared.lock_files();
        if tombstone::is_deleting(&files.names, group) {
            return Err(OpenError::GroupInUse { group });
        }
        let exists = tombstone::exists(&files.names, group);
        drop(files);
        exists.then(|| tombstone::read(self.shared.disk.as_ref(), group)).transpose()
    }

    /// Checks that the logs here are of the node and the cluster in `config`, before any is opened.
    ///
    /// # Errors
    /// [`OpenError::ForeignDirectory`] if there are logs of another, and none of these.
    pub fn check_owner(&self, config: &WalConfig) -> Result<(), OpenError> {
        let load = |group| StoredIdentity::load(self.group_view(group).as_ref()).ok();
        let mut verdicts = self
            .groups()
            .into_iter()
            .filter_map(load)
            .map(|(it, _)| it.check_node_identity(config));
        let first = verdicts.next().unwrap_or(Ok(()));
        first.or_else(|error| verdicts.find(Result::is_ok).unwrap_or(Err(error)))
    }

    /// Whether any log here has [joined](crate::RecoveryReport::joined) its group, or may have: it
    /// is deleted or damaged. Reads a file of each log.
    #[must_use]
    pub fn has_joined(&self) -> bool {
        let is_founder = |group| {
            StoredIdentity::load(self.group_view(group).as_ref()).is_ok_and(|(it, _)| !it.joined)
        };
        let has_deleted = tombstone::any_exists(&self.shared.lock_files().names);
        has_deleted || !self.groups().into_iter().all(is_founder)
    }

    /// Deletes the files of a group, and leaves a [`Tombstone`], also if there were none. If the
    /// power fails, the next start has either the whole log or the tombstone.
    ///
    /// # Errors
    /// [`OpenError::GroupInUse`] as for [`group`](Self::group), or if the disk fails.
    pub fn delete_group(&self, group: GroupId) -> Result<(), OpenError> {
        let _claim = self.group(group)?;
        tombstone::delete(&GroupDisk::whole_directory(&self.shared), group, self.group_view(group))
    }

    /// Replaces a tombstone that [is unknown](Tombstone::is_unknown). `term` and `last` must bound all
    /// that the node has promised in this group, and `incarnation` that of the deleted log.
    ///
    /// # Errors
    /// If the disk fails.
    #[doc(hidden)]
    pub fn repair_tombstone(
        &self,
        group: GroupId,
        (term, last): (Term, LogPosition),
        incarnation: Incarnation,
    ) -> Result<(), OpenError> {
        let directory = GroupDisk::whole_directory(&self.shared);
        Ok(tombstone::repair(&directory, group, (term, last), incarnation)?)
    }

    /// Has `tell` called with the reason as soon as the disk fails, on whichever thread notices that.
    /// It must neither block nor use this disk. Only the first call of this counts.
    pub fn on_failure(&self, tell: impl Fn(&str) + Send + Sync + 'static) {
        self.shared.commit.on_failure(Box::new(tell));
    }

    /// Another view of the files of a group. Only the holder of its claim may change them.
    fn group_view(&self, group: GroupId) -> Arc<dyn Disk> {
        Arc::new(GroupDisk::new(&self.shared, group, Arc::new(GroupClaim)))
    }

    /// Syncs all files, and empties the journal. After that, damage to the journal's records loses
    /// nothing, and the directory needs no replay.
    ///
    /// # Errors
    /// If the disk fails, or failed earlier.
    pub fn checkpoint(&self) -> Result<(), OpenError> {
        let mut journal = lock(&self.shared.journal);
        let mut rotate = || self.shared.with_poison_guard(|| self.shared.rotate(&mut journal));
        // A replay reads two generations.
        let rotated = rotate().and_then(|()| rotate());
        Ok(rotated.map_err(DiskError::context("checkpoint", JOURNAL_FILE))?)
    }

    /// Directory id: a random number. A different one means a different directory, which has none
    /// of the votes and entries of this one.
    #[doc(alias = "directory id")]
    #[must_use]
    pub fn directory(&self) -> u128 {
        lock(&self.shared.journal).directory_id()
    }

    /// Counts since the disk was opened.
    #[must_use]
    pub fn stats(&self) -> SharedDiskStats {
        self.shared.commit.stats()
    }
}

impl Drop for SharedDisk {
    fn drop(&mut self) {
        if let Some(thread) = self.settler.take() {
            *lock(&self.shared.wake_settler) = None;
            // The thread panics only because of a bug, and its message is already printed.
            drop(thread.join());
        }
    }
}

impl Shared {
    /// Runs an operation unless the disk has failed. After the first failure no group writes or
    /// syncs anything, because nobody knows what the system lost. An error that concerns only this
    /// file or name goes only to the caller.
    fn with_poison_guard<T>(&self, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.commit.check_not_failed()?;
        let outcome = act();
        if let Err(error) = &outcome
            && !is_non_fatal(error)
        {
            self.commit.poison(error);
        }
        outcome
    }

    /// Makes bytes durable that were written to a file.
    fn commit_to_journal(&self, record: SyncRequest) -> io::Result<()> {
        self.commit.commit(record, |records| self.write_journal(records))
    }

    /// Writes the records of all waiting logs to the journal. One of them calls this for all.
    fn write_journal(&self, records: &[SyncRequest]) -> io::Result<()> {
        let mut journal = lock(&self.journal);
        if !journal.has_space(records) {
            self.rotate(&mut journal)?;
        }
        self.lock_files().track_dirty_files(records);
        journal.append(records)
    }

    /// Begins the next generation in the other half of the journal.
    fn rotate(&self, journal: &mut Journal) -> io::Result<()> {
        // The half that is overwritten must no longer be needed.
        self.checkpoint_inactive_journal_half()?;
        journal.rotate_generation()?;
        let mut files = self.lock_files();
        files.generation = journal.generation();
        let read = files.generation - 1;
        files.mentioned.retain(|_, mentioned| mentioned.last >= read);
        drop(files);
        if let Some(wake) = lock(&self.wake_settler).as_ref() {
            let _ = wake.try_send(()); // If this fails, the thread is already about to look.
        }
        Ok(())
    }

    /// Checkpoints the older half of the journal: syncs the files that have data only there.
    fn checkpoint_inactive_journal_half(&self) -> io::Result<()> {
        let _one_at_a_time = lock(&self.settling);
        let files = self.lock_files().take_files_to_checkpoint();
        for file in files {
            self.sync_file(|| file.sync())?;
        }
        self.commit.check_not_failed()
    }

    /// Checkpoints a file, so that a replay writes nothing into a later file with this name.
    ///
    /// Nobody may sync the file meanwhile; the logs do not.
    fn checkpoint_file(&self, name: &str) -> io::Result<()> {
        if !self.sync_if_journaled(name)? {
            return self.commit.check_not_failed();
        }
        self.commit_to_journal(SyncRequest::Settled { file: name.to_owned() })
    }

    /// Returns whether the journal mentions the file.
    fn sync_if_journaled(&self, name: &str) -> io::Result<bool> {
        let file = self.lock_files().mentioned.get(name).map(|it| Arc::clone(&it.file));
        file.map_or(Ok(false), |file| self.sync_file(|| file.sync()).map(|()| true))
    }

    fn sync_file(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.commit.count_file_sync();
        self.commit.check_not_failed()?;
        // Every error is a failure here, whatever its reason.
        sync().inspect_err(|error| self.commit.poison(error))
    }

    /// Syncs a file that is not in the journal, usually one being preallocated. Some systems
    /// allocate space only now. If there is none, only the log that wrote the file gets the error.
    fn sync_new_file(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.commit.count_file_sync();
        self.commit.check_not_failed()?;
        sync().inspect_err(|error| {
            if !is_disk_full(error) {
                self.commit.poison(error);
            }
        })
    }

    fn lock_files(&self) -> MutexGuard<'_, Files> {
        lock(&self.files)
    }
}

impl Files {
    /// Notes the files of records that are about to go into the newest half.
    fn track_dirty_files(&mut self, records: &[SyncRequest]) {
        for record in records {
            match record {
                SyncRequest::Settled { file } => drop(self.mentioned.remove(file)),
                SyncRequest::Written { file, handle, .. } => {
                    let last = self.generation;
                    let new =
                        || JournaledFile { last, unsettled_since: None, file: Arc::clone(handle) };
                    let mentioned = self.mentioned.entry(file.clone()).or_insert_with(new);
                    mentioned.last = last;
                    mentioned.unsettled_since.get_or_insert(last);
                }
            }
        }
    }

    /// Returns the files that have data only in the older half, and marks them as clean: the caller
    /// is about to sync them. Later records make them dirty again.
    fn take_files_to_checkpoint(&mut self) -> Vec<Arc<Descriptor>> {
        let newest = self.generation;
        let take = |mentioned: &mut JournaledFile| {
            mentioned.unsettled_since.take_if(|since| *since < newest)?;
            Some(Arc::clone(&mentioned.file))
        };
        self.mentioned.values_mut().filter_map(take).collect()
    }
}

/// Whether the error means that nothing was done and nothing changed.
fn is_non_fatal(error: &io::Error) -> bool {
    use io::ErrorKind::{
        AlreadyExists, DirectoryNotEmpty, Interrupted, IsADirectory, NotADirectory, NotFound,
        PermissionDenied,
    };
    let kinds = [
        AlreadyExists,
        DirectoryNotEmpty,
        Interrupted,
        IsADirectory,
        NotADirectory,
        NotFound,
        PermissionDenied,
    ];
    let too_many_open = [Errno::MFILE, Errno::NFILE].map(|it| Some(it.raw_os_error()));
    kinds.contains(&error.kind())
        || too_many_open.contains(&error.raw_os_error())
        || is_disk_full(error)
}
