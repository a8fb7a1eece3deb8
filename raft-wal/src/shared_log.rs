//! One write-ahead log for many groups: one sync for the writes of all, and one budget.
//!
//! The promise: after a crash each group has all that it has acknowledged; after damage in one place it
//! has at least its vote and knows what it has lost. The logs are in memory (`group.rs`), and the disk is
//! their redo log (`format/shared.rs`). Snapshots are files of their groups.
//!
//! One thread writes (`writer.rs`). The cleaner (`cleaner.rs`) keeps the use of the disk in
//! proportion to the entries, and the budget (`budget.rs`) bounds those.
//!
//! The log preallocates up to two empty segments. When the disk is full, it keeps the
//! last preallocated segment from commands, because the cleaner must write before it frees anything, and a
//! starting host begins a new segment. Each segment also reserves room for votes and tombstones, so
//! a full host can still vote and delete groups.

use std::collections::BTreeSet;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, RwLock};

use raft_core::{GroupId, Membership};
use raft_env::pool::Pool;
use raft_env::sync::lock;
use raft_env::thread::{self, JoinHandle};

use crate::commit_file::CommitFile;
use crate::config::WalConfig;
use crate::disk::Disk;
use crate::error::{DiskError, OpenError, WalError};
use crate::file_disk::open_directory;
use crate::meters::Meters;
use crate::shared_disk::group::{GroupDisk, GroupNames};
use crate::shared_disk::tombstone::Tombstone;
use crate::shared_disk::{GroupFiles, SharedDisk, SharedDiskStats};

mod budget;
mod claim;
mod cleaner;
mod damaged;
mod files;
mod group;
mod groups;
mod import_room;
mod inspect;
mod markers;
mod queue;
mod recovery;
mod reopen;
mod scrub;
mod segments;
mod snapshot_work;
mod start;
mod writer;

pub use claim::GroupLog;
use files::SegmentFiles;
pub use inspect::SharedLogSummary;
use queue::SharedLogState;
use writer::SharedWriter;

/// One write-ahead log for many Raft groups. Each gets a [`Wal`](crate::Wal), and the writes of all that
/// are queued share one batch and one sync. A group costs no file except its snapshots, no descriptor and
/// no thread. A failure of the disk ends all groups; damage costs only those whose entries it has hit.
///
/// The entries of all groups stay in memory. While those of the open groups exceed a budget, the largest
/// logs get a [request to shrink](crate::Wal::trim_request). The segments take at most three times as
/// much as all entries, and three segments more.
///
/// ```
/// use raft_core::{GroupId, Membership, NodeId};
/// use raft_wal::{SharedLog, WalConfig};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let dir = tempfile::tempdir()?;
/// let node = NodeId::new(1).expect("not zero");
/// let config = WalConfig::new(dir.path(), "demo", node, Membership::new([node])?);
/// let log = SharedLog::open(&config, 256 << 20)?;
/// let opened = log.claim(GroupId(7))?.open(&config, |completion| println!("{completion:?}"))?;
/// assert!(opened.restored.is_new());
/// # Ok(())
/// # }
/// ```
///
/// Clones are the same log. It closes when the last of them and of its groups is dropped.
#[doc(alias("group commit", "multi-raft"))]
#[derive(Clone)]
pub struct SharedLog(Arc<SharedLogOwner>);

struct SharedLogOwner {
    shared: Arc<SharedLogState>,
    /// Has the snapshots, and the files of groups that an earlier release has written.
    disk: SharedDisk,
    commits: CommitFile,
    /// The real names of the damaged segments that the start has left in place.
    kept_files: Vec<String>,
    /// Each import holds it, and one that lacks room holds it alone.
    imports: RwLock<()>,
    threads: Mutex<Option<SharedLogThreads>>,
}

struct SharedLogThreads {
    writer: JoinHandle<Result<(), WalError>>,
    /// The thread ends when the sender is dropped.
    scrub: Option<(JoinHandle<()>, SyncSender<()>)>,
}

/// Holds back the writes to a [`SharedLog`] until it is dropped, so that they form one batch.
#[must_use = "it ends when it is dropped"]
pub struct Plug<'a>(&'a SharedLogState);

impl SharedLog {
    /// Opens and locks the directory, and starts up to four threads. The owner and the sizes in `config` are those
    /// of all groups. `budget` is in bytes of entries: each counts as its command and 48 bytes.
    ///
    /// It takes over a directory of separate logs, or that of a single log, which then is group 0; this
    /// cannot be undone. Each of those logs is imported when it is first opened.
    ///
    /// # Errors
    /// See [`OpenError`]. [`OpenError::Corrupt`] if votes may be lost: the last segment is missing, or damaged
    /// in two places. [`OpenError::Io`] if the imports would lack room: the directory is then not taken over.
    pub fn open(config: &WalConfig, budget: u64) -> Result<Self, OpenError> {
        config.validate()?; // Before the directory is created.
        Self::open_on(open_directory(&config.dir)?, config, budget)
    }

    /// Like [`open`](Self::open), on another disk. `config.dir` appears only in messages.
    ///
    /// # Errors
    /// The same as for [`open`](Self::open).
    pub fn open_on(
        disk: Arc<dyn Disk>,
        config: &WalConfig,
        budget: u64,
    ) -> Result<Self, OpenError> {
        config.validate()?;
        let start::Started { disk, groups, segments, damages } = start::start(disk, config)?;
        let shared = Arc::new(SharedLogState::new(
            groups,
            Arc::clone(&disk.shared),
            Meters::new(None, damages),
        ));
        let names = GroupNames::of_shared_log();
        let kept_files = segments.damaged.names.iter().map(|it| names.physical(it)).collect();
        let directory = GroupDisk::unclaimed(&disk.shared, GroupNames::whole_directory());
        let commits = CommitFile::new(Arc::clone(&disk.shared.disk), Arc::new(directory));
        let weak = Arc::downgrade(&shared);
        disk.shared.on_failure(move || {
            if let Some(shared) = weak.upgrade() {
                shared.wake_writer(shared.queue());
            }
        });

        let no_thread = || DiskError::context("start", "the threads of the log");
        // One more, so that a preallocated segment never waits for work on snapshots.
        let size = snapshot_work::WORKERS_MAX + 1;
        let pool = Pool::elastic("wal-spare", size).map_err(no_thread())?;
        let files = SegmentFiles::new(&shared, segments, config.segment_bytes, &pool);
        let writer = SharedWriter::new(&shared, files, config, budget, &pool);
        let writer = thread::spawn(format!("wal-{}", config.node), move || writer.run())
            .map_err(no_thread())?;
        let threads = Mutex::new(Some(SharedLogThreads { writer, scrub: None }));
        let log = Self(Arc::new(SharedLogOwner {
            shared: Arc::clone(&shared),
            disk,
            commits,
            kept_files,
            imports: RwLock::default(),
            threads,
        }));
        let (interval, (stop, stopped)) = (config.scrub_interval, sync_channel(0));
        if !interval.is_zero() {
            let scrub = thread::spawn("wal-scrub", move || scrub::run(&shared, interval, &stopped));
            if let Some(threads) = lock(&log.0.threads).as_mut() {
                threads.scrub = Some((scrub.map_err(no_thread())?, stop));
            }
        }
        Ok(log)
    }

    /// Claims a group, to open or to delete its log.
    ///
    /// # Errors
    /// [`OpenError::GroupInUse`] while an earlier claim, or a log or snapshot that was opened with it, exists.
    pub fn claim(&self, group: GroupId) -> Result<GroupLog, OpenError> {
        Ok(GroupLog::new(self.clone(), group, self.0.disk.group(group)?))
    }

    /// The groups that have a log here, in order.
    #[must_use]
    pub fn groups(&self) -> Vec<GroupId> {
        let mut all = BTreeSet::from_iter(self.0.disk.groups());
        for (id, group) in &self.0.shared.groups().by_id {
            if group.head.is_some() {
                all.insert(*id)
            } else {
                all.remove(id)
            };
        }
        all.into_iter().collect()
    }

    /// The stored state of a group. Does not wait for the disk.
    #[must_use]
    pub fn files_of(&self, group: GroupId) -> GroupFiles {
        let of_files = self.0.disk.files_of(group); // First, because they go after their import.
        match self.0.shared.groups().by_id.get(&group) {
            Some(it) if it.head.is_some() => GroupFiles::Log,
            Some(_) => GroupFiles::Deleted,
            None => of_files,
        }
    }

    /// The latest members in the log of a group, open or not, if that has entries or a snapshot and
    /// is imported. Does not wait for the disk.
    #[must_use]
    pub fn members_of(&self, group: GroupId) -> Option<Membership> {
        self.0.shared.groups().by_id.get(&group)?.latest_members().cloned()
    }

    /// Whether the group has a [tombstone](GroupLog::tombstone). Does not wait for the disk.
    #[must_use]
    pub fn was_deleted(&self, group: GroupId) -> bool {
        self.0.disk.was_deleted(group) || self.own_tombstone(group).flatten().is_some()
    }

    /// `None` if the group is new or not imported yet.
    fn own_tombstone(&self, group: GroupId) -> Option<Option<Tombstone>> {
        self.0.shared.groups().by_id.get(&group).map(group::GroupLogState::tombstone)
    }

    /// Whether any log here has [joined](crate::RecoveryReport::joined) its group, or may have: it is deleted
    /// or damaged. Reads a file of each log that is not imported yet.
    #[must_use]
    pub fn has_joined(&self) -> bool {
        let has_joined = |it: &group::GroupLogState| {
            it.tombstone().is_some() || it.head.as_ref().is_some_and(|it| it.joined)
        };
        self.0.disk.has_joined() || self.0.shared.groups().by_id.values().any(has_joined)
    }

    /// Directory id: a random number. A different one means a different directory, which has none of the
    /// votes and entries of this one.
    #[must_use]
    pub fn directory(&self) -> u128 {
        self.0.disk.directory()
    }

    /// Counts since the log was opened.
    #[must_use]
    pub fn stats(&self) -> SharedDiskStats {
        SharedDiskStats { file_syncs: self.0.disk.sync_count(), ..*lock(&self.0.shared.stats) }
    }

    /// Has `tell` called with each group that gets a [request to shrink](crate::Wal::trim_request), is
    /// [held back](crate::Wal::is_throttled) or is released. It must not block. Only the first call of this counts.
    pub fn on_trim_request(&self, tell: impl Fn(GroupId) + Send + Sync + 'static) {
        self.0.shared.on_trim_request.get_or_init(|| Box::new(tell));
    }

    /// Has `tell` called whenever the [space](crate::Wal::space) of all groups has changed. It must not
    /// block. Only the first call of this counts.
    pub fn on_space_change(&self, tell: impl Fn() + Send + Sync + 'static) {
        self.0.shared.on_space_change.get_or_init(|| Box::new(tell));
    }

    /// Lets the writes of many groups wake the writer only once.
    pub fn plug(&self) -> Plug<'_> {
        self.0.shared.queue().plugs += 1;
        Plug(&self.0.shared)
    }

    /// Writes what is queued, and ends the threads. Groups that are still open fail.
    ///
    /// # Errors
    /// If the disk fails, or failed earlier.
    pub fn close(&self) -> Result<(), WalError> {
        self.0.close()
    }
}

impl SharedLogOwner {
    fn close(&self) -> Result<(), WalError> {
        let Some(SharedLogThreads { writer, scrub }) = lock(&self.threads).take() else {
            return Ok(());
        };
        let mut queue = self.shared.queue();
        queue.is_closed = true;
        self.shared.wake_writer(queue);
        if let Some((thread, stop)) = scrub {
            drop(stop);
            drop(thread.join()); // After a panic, its message is already printed.
        }
        self.commits.close();
        writer.join().unwrap_or(Err(WalError::WriterPanicked))
    }
}

impl Drop for SharedLogOwner {
    fn drop(&mut self) {
        let _ = self.close(); // The writer has logged its failure.
    }
}

impl Drop for Plug<'_> {
    fn drop(&mut self) {
        let mut queue = self.0.queue();
        queue.plugs -= 1;
        if !queue.tasks.is_empty() {
            self.0.wake_writer(queue);
        }
    }
}
