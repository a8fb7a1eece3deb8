//! The write-ahead log on its own writer thread, with group commit: writes are queued without
//! waiting, receipts come back in order.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock};
use std::task;
use std::time::Duration;

use raft_core::{Entry, GroupId, LogBase, LogPosition, Receipt, Restored, Write};
use raft_env::pool::{Waker, Worker};
use raft_env::sync::{lock, wait_while};

use crate::background::{Background, BackgroundResult, WalThreads};
use crate::commit_file::{CommitFile, CommitSlot};
use crate::config::WalConfig;
use crate::disk::Disk;
use crate::error::{DiskError, OpenError, WalError};
use crate::file_disk::open_directory;
use crate::format::batch::batch_encoded_len;
use crate::identity::Identity;
use crate::log::{Log, Repair};
use crate::marker::{Marker, MarkerKind};
use crate::recovery::{OpenedLog, RecoveryReport};
use crate::room::PreallocatedRoom;
use crate::set_aside::SetAsideFiles;
use crate::shared_disk::group::GroupNames;
use crate::snapshots::SnapshotStore;

mod timers;
mod writer;

use timers::Timers;
use writer::Writer;

/// The outcome of a write, or a change in the state of the log.
#[derive(Debug)]
pub enum Completion {
    /// The write of this receipt, and every earlier one, is durable: it would survive a power cut
    /// now.
    Durable(Receipt),
    /// The log failed. This comes at most once and is the last completion: writes that are not
    /// acknowledged yet never will be.
    Failed(WalError),
    /// Corruption of a segment or snapshot on disk. Nothing is lost while the process runs, because
    /// its memory has the data. For [`Repair::Entries`], pass the entries after that index to
    /// [`Wal::rewrite`]. For [`Repair::Snapshot`], take another snapshot.
    Damaged(Repair),
}

/// Free space: whether the disk has enough for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "kebab-case"))]
pub enum Space {
    /// Enough free space: the last allocation for the log succeeded.
    Ample,
    /// Disk full: the next segment could not be preallocated. Submitted writes still fit, or wait
    /// until there is free space. Submit only votes until then.
    Low,
}

/// A [`Wal`] that was just opened, and the state that it restored.
pub struct Opened {
    /// The open log.
    pub wal: Wal,
    /// The state that the node starts from.
    pub restored: Restored,
    /// The cluster and the node that own the log.
    pub identity: Identity,
    /// The report of recovery: what it read and dropped.
    pub report: RecoveryReport,
}

/// Counts since the log was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct WalStats {
    /// Batches written and synced, with one sync each, not counting the syncs of a roll.
    pub batches: u64,
    /// Writes in them.
    pub writes: u64,
    /// Entries in them.
    pub entries: u64,
    /// Bytes of their records.
    pub bytes: u64,
    /// The time to write and sync the last batch.
    pub last_sync: Duration,
    /// The time to write and sync the slowest batch.
    pub longest_sync: Duration,
    /// The time to write and sync all batches.
    pub total_sync: Duration,
    /// Bytes that the scrub read to check them for corruption.
    pub scrubbed_bytes: u64,
    /// How often recovery or the scrub found damage.
    pub damages: u64,
    /// How often recovery repaired damage, or a damaged segment was rewritten.
    pub repairs: u64,
    /// How often the writer had to wait for free space on the disk.
    pub waits_for_space: u64,
}

/// A write-ahead log (WAL) with a writer thread.
///
/// Group commit: the thread writes the queued writes as one batch with one sync, up to
/// [`WalConfig::batch_bytes`], so the longer a sync takes, the more writes share the next one.
/// There is no timer. Dropping a `Wal` closes it like [`Wal::close`], but only logs an error.
#[doc(alias("write-ahead log", "group commit"))]
pub struct Wal {
    /// `None` once it is closed.
    pub(crate) backend: Option<Box<dyn Backend>>,
    pub(crate) snapshots: SnapshotStore,
}

/// The backend of a [`Wal`]: a writer of its own, or that of a shared log.
pub(crate) trait Backend: Send + Sync {
    fn enqueue(&self, job: WriterJob);
    fn room(&self) -> &PreallocatedRoom;
    fn wake_on_room(&self, waker: task::Waker);
    fn backlog_bytes(&self) -> u64;
    fn stats(&self) -> WalStats;
    fn commit_slot(&self, log: u128) -> Result<CommitSlot, OpenError>;
    fn set_aside_files(&self, own: Arc<dyn Disk>) -> SetAsideFiles;
    fn close(self: Box<Self>) -> Result<(), WalError>;

    fn trim_request(&self) -> Option<u64> {
        None
    }

    fn is_throttled(&self) -> bool {
        false
    }

    fn exempt_from_budget(&self, _bytes: u64) {}

    fn trim(&self, _base: LogPosition) {}
}

/// A log with its own files and writer.
struct SingleLog {
    shared: Arc<WalShared>,
    writer: Worker,
    commits: CommitFile,
    /// See [`Log::kept_files`].
    kept_files: Vec<String>,
}

/// State shared by the [`Wal`] and its threads. It is consistent after every statement, so a
/// poisoned lock does no harm.
struct WalShared {
    queue: Mutex<WriterQueue>,
    waker: OnceLock<Waker>,
    /// Wakes a writer that waits for free space, within its step.
    wake: Condvar,
    /// How the writer has ended, unless it has panicked.
    outcome: Mutex<Option<Result<(), WalError>>>,
    /// Upper bound on the size of unsynced writes.
    backlog: AtomicU64,
    room: PreallocatedRoom,
    stats: Mutex<WalStats>,
}

/// The jobs that wait for the writer. Callers must apply backpressure, see [`Wal::backlog_bytes`].
#[derive(Default)]
struct WriterQueue {
    jobs: VecDeque<WriterJob>,
    /// Results of the background threads, at most one of each.
    findings: VecDeque<BackgroundResult>,
    /// The writer waits on the condition variable. Waking it takes a system call.
    asleep: bool,
    /// No more jobs will come.
    closed: bool,
    /// The log failed: the remaining jobs will not be done.
    failed: bool,
}

impl WriterQueue {
    /// Removes the first compaction from the queue if it can overtake every write before it,
    /// `waiting` included. It can, because the entries that it drops are durable already, unless
    /// one of those writes replaces the log with a snapshot.
    fn dequeue_compaction_out_of_order(&mut self, waiting: &[Write]) -> Option<LogBase> {
        if waiting.iter().any(|write| write.snapshot().is_some()) {
            return None;
        }
        let ordinary =
            |job: &&WriterJob| matches!(job, WriterJob::Write(write) if write.snapshot().is_none());
        let place = self.jobs.iter().take_while(ordinary).count();
        let Some(WriterJob::Compact(base)) = self.jobs.get(place) else { return None };
        let base = base.clone();
        self.jobs.remove(place);
        Some(base)
    }
}

/// A job for the writer. Jobs run in the order of their submission, except for compactions.
pub(crate) enum WriterJob {
    Write(Write),
    Compact(LogBase),
    Rewrite(Vec<Entry>, OnRewritten),
    MarkJoined,
}

/// Gets each completion. Boxed, so that the threads of the log are compiled once, not for each
/// caller.
pub(crate) type OnCompletion = Box<dyn FnMut(Completion) + Send>;

/// Gets the result of a rewrite.
pub(crate) type OnRewritten = Box<dyn FnOnce(Result<(), WalError>) + Send>;

impl Wal {
    /// Opens the log of `config` and starts its threads. The writer thread calls `on_completion` in
    /// the order of the submissions. The log writes nothing during the call, so it should only pass
    /// the completion on.
    ///
    /// # Errors
    /// See [`OpenError`]. [`OpenError::kind`] says how to handle it.
    pub fn open(
        config: WalConfig,
        on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Result<Opened, OpenError> {
        // Before the directory is created.
        config.validate()?;
        Self::open_on(open_directory(&config.dir)?, config, on_completion)
    }

    /// Opens the log on another disk; otherwise like [`Wal::open`]. `config.dir` appears only in
    /// messages.
    ///
    /// # Errors
    /// The same as for [`Wal::open`].
    #[expect(clippy::needless_pass_by_value, reason = "the same shape as `open`")]
    pub fn open_on(
        disk: Arc<dyn Disk>,
        config: WalConfig,
        on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Result<Opened, OpenError> {
        let threads = WalThreads::for_one_log(config.node);
        let threads = threads.map_err(DiskError::context("start", "the threads of the log"))?;
        Self::open_in(&threads, disk, &config, on_completion)
    }

    /// Like [`Wal::open_on`], on threads that many logs share. While such a log is idle, it looks
    /// for missing files only twice a minute.
    ///
    /// # Errors
    /// The same as for [`Wal::open`].
    pub fn open_in(
        threads: &WalThreads,
        disk: Arc<dyn Disk>,
        config: &WalConfig,
        on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Result<Opened, OpenError> {
        let OpenedLog { log, restored, identity, report } = Log::open(disk, config)?;
        let timers = Timers::new(config, threads.are_shared, raft_env::now());
        let on_completion = Box::new(on_completion);
        let wal = Self::start(threads, log, timers, config, report.damage_count(), on_completion);
        Ok(Opened { wal, restored, identity, report })
    }

    fn start(
        threads: &WalThreads,
        log: Log,
        timers: Timers,
        config: &WalConfig,
        damages: u64,
        on_completion: OnCompletion,
    ) -> Self {
        let shared = Arc::new(WalShared {
            queue: Mutex::default(),
            waker: OnceLock::new(),
            wake: Condvar::new(),
            outcome: Mutex::default(),
            backlog: AtomicU64::new(0),
            room: PreallocatedRoom::default(),
            stats: Mutex::new(WalStats { damages, repairs: damages, ..WalStats::default() }),
        });
        let snapshots = log.snapshots().clone();
        let (disk, kept_files) = (snapshots.disk_and_log_id().0, log.kept_files.clone());
        let commits = CommitFile::new(Arc::clone(disk), Arc::clone(disk));
        let to = Arc::clone(&shared);
        let helpers = Background::new(threads, move |finding| to.push_background_result(finding));
        let writer = Writer::new(&shared, log, helpers, timers, config, on_completion);
        writer.publish_free_bytes();
        let writer = writer.spawn(&threads.writers);
        shared.waker.get_or_init(|| writer.waker().clone()).wake();
        Self {
            backend: Some(Box::new(SingleLog { shared, writer, commits, kept_files })),
            snapshots,
        }
    }

    fn backend(&self) -> &dyn Backend {
        self.backend.as_deref().expect("only closing takes it")
    }

    /// Queues a write without waiting. Writes keep the order of the calls. After a failure, which
    /// was reported, this does nothing.
    pub fn submit(&self, write: Write) {
        self.backend().enqueue(WriterJob::Write(write));
    }

    /// Reports that the log up to `base`, which is durable, is no longer needed
    /// ([`Output::compacted`]). The log then removes segments that are not needed.
    ///
    /// [`Output::compacted`]: raft_core::Output
    pub fn compact(&self, base: LogBase) {
        self.backend().enqueue(WriterJob::Compact(base));
    }

    /// Rewrites the log with these entries, which reach to the last one submitted. To replace a
    /// damaged segment, pass all entries after the index of [`Repair::Entries`]. To replace all
    /// segments, pass those after the base of the log.
    pub fn rewrite(&self, entries: Vec<Entry>) {
        self.rewrite_then(entries, drop);
    }

    /// Like [`Wal::rewrite`], but then calls `on_rewritten` on the writer thread. After
    /// [`WalError::NoSpace`] and [`WalError::Refused`] the log is unchanged, and the caller may try
    /// again. If the log fails or closes first, `on_rewritten` is dropped without a call.
    pub fn rewrite_then(
        &self,
        entries: Vec<Entry>,
        on_rewritten: impl FnOnce(Result<(), WalError>) + Send + 'static,
    ) {
        self.backend().enqueue(WriterJob::Rewrite(entries, Box::new(on_rewritten)));
    }

    /// Records that the node joins a cluster although it was among the initial members
    /// ([`RecoveryReport::joined`]). That is durable before any later write.
    pub fn mark_joined(&self) {
        self.backend().enqueue(WriterJob::MarkJoined);
    }

    /// The place where this log stores its commit index. May wait for the disk. A record that is
    /// damaged or cannot be read counts as none.
    ///
    /// # Errors
    /// If the system starts no thread.
    pub fn commit_slot(&self) -> Result<CommitSlot, OpenError> {
        self.backend().commit_slot(self.snapshots.disk_and_log_id().1)
    }

    /// The damaged files that may still have entries of this log.
    #[doc(hidden)]
    #[must_use]
    pub fn set_aside_files(&self) -> SetAsideFiles {
        self.backend().set_aside_files(Arc::clone(self.snapshots.disk_and_log_id().0))
    }

    /// The marker of a log that has its directory to itself. Waits for the disk.
    ///
    /// # Errors
    /// If the directory cannot be listed.
    #[doc(hidden)]
    pub fn marker(&self, kind: MarkerKind) -> Result<Marker, OpenError> {
        let (disk, log) = self.snapshots.disk_and_log_id();
        let names = disk.list().map_err(DiskError::context("list", "the directory"))?;
        Ok(Marker::find(Arc::clone(disk), kind.prefix(log), &names))
    }

    /// Set while a [`SharedLog`](crate::SharedLog) is over its budget, and wants this group to keep only
    /// so many bytes of entries. Take a snapshot, compact the node's log, and call [`Wal::trim`].
    #[must_use]
    pub fn trim_request(&self) -> Option<u64> {
        self.backend().trim_request()
    }

    /// Whether the budget of a [`SharedLog`](crate::SharedLog) holds this group back until its log has
    /// shrunk. [`Wal::room_bytes`] is zero meanwhile.
    #[must_use]
    pub fn is_throttled(&self) -> bool {
        self.backend().is_throttled()
    }

    /// Lets so many bytes of this log not count against the budget of a [`SharedLog`](crate::SharedLog),
    /// until the next call: those that it keeps for a peer that catches up.
    pub fn exempt_from_budget(&self, bytes: u64) {
        self.backend().exempt_from_budget(bytes);
    }

    /// Answers a [request](Wal::trim_request), also if no snapshot was possible: the node's log begins
    /// after `base`. Unlike [`Wal::compact`], this keeps no entries for the older snapshot.
    pub fn trim(&self, base: LogPosition) {
        self.backend().trim(base);
    }

    /// The snapshots beside the log. Do not use them on the node's own thread, because they wait
    /// for the disk. Only [`SnapshotStore::held`] does not.
    #[must_use]
    pub fn snapshots(&self) -> &SnapshotStore {
        &self.snapshots
    }

    /// Free space: whether the disk has enough. While it is [`Space::Low`], reject new commands.
    /// That is too late for writes in flight: use [`Wal::room_bytes`] for those.
    #[must_use]
    pub fn space(&self) -> Space {
        if self.backend().room().is_disk_full() { Space::Low } else { Space::Ample }
    }

    /// Upper bound on the size of unsynced writes, in bytes on disk. Use it for backpressure: the
    /// queue has no limit, so the caller must stop taking input when this exceeds a limit of its
    /// own.
    #[must_use]
    pub fn backlog_bytes(&self) -> u64 {
        self.backend().backlog_bytes()
    }

    /// Free space that is preallocated: the bytes, as [`Wal::encoded_len`] counts them, that can be
    /// submitted without waiting, even if the disk is full by now. Use it for backpressure.
    ///
    /// Receipts come in the order of the writes, so a vote after commands that wait for space has
    /// to wait for them. Votes never wait if the caller submits at most this many bytes of other
    /// writes at a time. The number grows once the next segment is preallocated; if the disk is too
    /// full for that, [`Wal::space`] reports it.
    #[must_use]
    pub fn room_bytes(&self) -> u64 {
        if self.is_throttled() {
            return 0;
        }
        // The order matters: the writer first reduces the room, then the backlog.
        let backlog = self.backlog_bytes();
        self.backend().room().bytes().saturating_sub(backlog)
    }

    /// Wakes `waker` once, on the writer thread, when a preallocated segment adds to
    /// [`Wal::room_bytes`], or when [`Wal::space`] or [`Wal::segment_bytes`] changes. It replaces the
    /// waker of an earlier call. Read the room again after this call, because it may just have changed.
    ///
    /// Otherwise the room grows only with a [`Completion`], or when a [throttle](Wal::is_throttled) ends.
    pub fn wake_on_room(&self, waker: task::Waker) {
        self.backend().wake_on_room(waker);
    }

    /// The size that segments have reached, from [`WalConfig::first_segment_bytes`] up to
    /// [`WalConfig::segment_bytes`].
    #[must_use]
    pub fn segment_bytes(&self) -> u64 {
        self.backend().room().segment_bytes()
    }

    /// Upper bound on the encoded size of one write of these entries, with a vote and a truncation.
    /// A write larger than a segment, [`WalConfig::segment_bytes`], never fits into
    /// [`Wal::room_bytes`].
    #[must_use]
    pub fn encoded_len(entries: &[Entry]) -> u64 {
        Log::batch_encoded_len(entries)
    }

    /// Counts since the log was opened.
    #[must_use]
    pub fn stats(&self) -> WalStats {
        self.backend().stats()
    }

    /// Writes and acknowledges everything in the queue, then ends the threads and unlocks the
    /// directory. All completions are delivered before it returns.
    ///
    /// # Errors
    /// If the log fails, or failed earlier.
    pub fn close(mut self) -> Result<(), WalError> {
        self.shut_down()
    }

    fn shut_down(&mut self) -> Result<(), WalError> {
        self.backend.take().map_or(Ok(()), Backend::close)
    }
}

impl Backend for SingleLog {
    fn enqueue(&self, job: WriterJob) {
        let mut queue = self.shared.lock_queue();
        if queue.failed {
            return;
        }
        if let WriterJob::Write(write) = &job {
            let bytes = batch_encoded_len(Log::write_encoded_len(write));
            self.shared.backlog.fetch_add(bytes, Ordering::AcqRel);
        }
        queue.jobs.push_back(job);
        self.shared.wake_writer(queue);
    }

    fn room(&self) -> &PreallocatedRoom {
        &self.shared.room
    }

    fn wake_on_room(&self, waker: task::Waker) {
        self.room().register(GroupId::default(), waker);
    }

    fn backlog_bytes(&self) -> u64 {
        self.shared.backlog.load(Ordering::Acquire)
    }

    fn stats(&self) -> WalStats {
        *lock(&self.shared.stats)
    }

    fn commit_slot(&self, log: u128) -> Result<CommitSlot, OpenError> {
        self.commits.slot(GroupId::default(), log)
    }

    fn set_aside_files(&self, own: Arc<dyn Disk>) -> SetAsideFiles {
        let (directory, kept) = (Arc::clone(&own), self.kept_files.clone());
        SetAsideFiles { own, names: GroupNames::whole_directory(), directory, kept }
    }

    fn close(self: Box<Self>) -> Result<(), WalError> {
        let mut queue = self.shared.lock_queue();
        queue.closed = true;
        self.shared.wake_writer(queue);
        self.commits.close();
        self.writer.join();
        lock(&self.shared.outcome).take().unwrap_or(Err(WalError::WriterPanicked))
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        if let Err(error) = self.shut_down() {
            tracing::error!(%error, "the log did not close cleanly");
        }
    }
}

impl WalShared {
    fn lock_queue(&self) -> MutexGuard<'_, WriterQueue> {
        lock(&self.queue)
    }

    /// Queues a result of a background thread for the writer.
    fn push_background_result(&self, finding: BackgroundResult) {
        let mut queue = self.lock_queue();
        queue.findings.push_back(finding);
        self.wake_writer(queue);
    }

    /// Wakes the writer after a change, if it sleeps.
    fn wake_writer(&self, mut queue: MutexGuard<'_, WriterQueue>) {
        let asleep = std::mem::take(&mut queue.asleep);
        drop(queue);
        if asleep {
            self.wake.notify_one();
        } else if let Some(waker) = self.waker.get() {
            waker.wake();
        }
    }

    /// Waits until `ready`, but at most for `timeout`. Only the writer calls this.
    fn wait_for_queue(
        &self,
        timeout: Duration,
        ready: impl Fn(&WriterQueue) -> bool,
    ) -> MutexGuard<'_, WriterQueue> {
        let sleeps = |queue: &mut WriterQueue| {
            queue.asleep = !ready(queue);
            queue.asleep
        };
        let mut queue = wait_while(&self.wake, &self.queue, Some(timeout), sleeps);
        queue.asleep = false;
        queue
    }
}

#[cfg(test)]
mod tests;
