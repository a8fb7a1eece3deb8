//! The queue of tasks, and the state that the groups, the writer and the scrub share.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, Weak, mpsc};
use std::time::{Duration, Instant};

use raft_core::{GroupId, LogIndex, LogPosition};
use raft_env::sync::{lock, recv, wait_while};

use super::groups::GroupLogs;
use crate::error::WalError;
use crate::meters::Meters;
use crate::preallocation::PreallocatedSegment;
use crate::recovery::group::StoredLog;
use crate::report::Damage;
use crate::room::PreallocatedRoom;
use crate::shared_disk::SharedDiskStats;
use crate::shared_disk::directory::SharedDirectory;
use crate::shared_disk::tombstone::Tombstone;
use crate::snapshots::SnapshotStore;
use crate::wal::{Completion, OnCompletion, OnRewritten, WalStats, WriterJob};

pub(super) type TaskReply = mpsc::Sender<Result<(), WalError>>;

/// Work for the writer. The tasks of a group keep their order, but others may overtake them.
pub(super) enum WriterTask {
    Job(Arc<OpenGroup>, WriterJob),
    Trim(Arc<OpenGroup>, LogPosition),
    /// A compaction that has waited for work on its snapshots.
    Prepared(GroupId, Weak<OpenGroup>, CompactionTask),
    /// Replies when all earlier jobs of the group are durable.
    Close(GroupId, TaskReply),
    /// Gives a group that is not open another log, or none, and this tombstone.
    Replace(GroupId, Box<(Option<StoredLog>, Option<Tombstone>)>, TaskReply),
    PreallocatedSegment(Result<PreallocatedSegment, WalError>),
    /// A sealed segment is damaged.
    Repair(u64, Damage),
}

/// Drops the entries up to `through` from a log that has the entry `known`.
pub(super) struct CompactionTask {
    pub(super) known: LogPosition,
    pub(super) through: LogIndex,
    pub(super) cause: CompactionCause,
}

/// What waits for the outcome of a compaction.
pub(super) enum CompactionCause {
    /// Nothing: the next compaction makes up for a failure.
    Routine,
    /// The budget.
    Trim,
    /// A caller, until the entries have left the disk.
    Purge(OnRewritten),
}

/// A group whose log is open.
pub(super) struct OpenGroup {
    pub(super) id: GroupId,
    pub(super) snapshots: SnapshotStore,
    pub(super) backlog: AtomicU64,
    pub(super) stats: Mutex<WalStats>,
    /// See [`Wal::trim_request`](crate::Wal::trim_request); 0 for none.
    pub(super) trim_to: AtomicU64,
    pub(super) trim: Mutex<TrimState>,
    /// See [`Wal::exempt_from_budget`](crate::Wal::exempt_from_budget).
    pub(super) exempt_bytes: AtomicU64,
    /// Whether it takes no commands until its log has shrunk.
    pub(super) is_throttled: AtomicBool,
    /// Held while a snapshot is copied or removed, which must not outlast the closing of the log.
    pub(super) snapshot_work: Arc<Mutex<()>>,
    /// `None` once it has failed, or is closed.
    on_completion: Mutex<Option<OnCompletion>>,
}

/// Whether the budget may ask a group for a trim.
#[derive(Default)]
pub(super) struct TrimState {
    /// From the request until the writer has carried out the answer.
    pub(super) is_asked: bool,
    pub(super) pause: Duration,
    pub(super) not_before: Option<Instant>,
    /// Where the log began when the budget last wanted a trim.
    pub(super) base: Option<LogIndex>,
}

impl OpenGroup {
    pub(super) fn new(
        id: GroupId,
        snapshots: SnapshotStore,
        damages: u64,
        on_completion: OnCompletion,
    ) -> Self {
        let (backlog, trim_to, trim, exempt_bytes, is_throttled, snapshot_work) =
            Default::default();
        let stats = Mutex::new(WalStats { damages, repairs: damages, ..WalStats::default() });
        let on_completion = Mutex::new(Some(on_completion));
        Self {
            id,
            snapshots,
            backlog,
            stats,
            trim_to,
            trim,
            exempt_bytes,
            is_throttled,
            snapshot_work,
            on_completion,
        }
    }

    pub(super) fn complete(&self, completion: Completion) {
        if let Some(tell) = lock(&self.on_completion).as_mut() {
            tell(completion);
        }
    }

    /// Ends the completions, and returns whether they had not ended before.
    pub(super) fn end(&self, error: Option<WalError>) -> bool {
        let Some(mut tell) = lock(&self.on_completion).take() else { return false };
        if let Some(error) = error {
            tell(Completion::Failed(error));
        }
        true
    }

    pub(super) fn has_ended(&self) -> bool {
        lock(&self.on_completion).is_none()
    }
}

#[derive(Default)]
pub(super) struct TaskQueue {
    pub(super) tasks: Vec<WriterTask>,
    /// The writer waits on the condition variable. Waking it takes a system call.
    is_asleep: bool,
    /// Whether the writer should look at the queue.
    is_woken: bool,
    /// While there are any, the jobs of groups do not wake the writer.
    pub(super) plugs: usize,
    /// No more tasks are taken.
    pub(super) is_closed: bool,
    pub(super) open: BTreeMap<GroupId, Arc<OpenGroup>>,
}

pub(super) struct SharedLogState {
    queue: Mutex<TaskQueue>,
    wake: Condvar,
    /// Only the writer changes them, and never waits for the disk with this lock.
    pub(super) groups: Mutex<GroupLogs>,
    pub(super) directory: Arc<SharedDirectory>,
    /// The id of the segment that takes batches.
    pub(super) segment: AtomicU64,
    pub(super) room: PreallocatedRoom,
    pub(super) stats: Mutex<SharedDiskStats>,
    pub(super) meters: Meters,
    pub(super) on_trim_request: OnceLock<Box<dyn Fn(GroupId) + Send + Sync>>,
    pub(super) on_space_change: OnceLock<Box<dyn Fn() + Send + Sync>>,
}

impl SharedLogState {
    pub(super) fn new(groups: GroupLogs, directory: Arc<SharedDirectory>, meters: Meters) -> Self {
        let (queue, wake, stats, on_trim_request) = Default::default();
        let (segment, room) = Default::default();
        let groups = Mutex::new(groups);
        Self {
            queue,
            wake,
            groups,
            directory,
            segment,
            room,
            stats,
            meters,
            on_trim_request,
            on_space_change: OnceLock::new(),
        }
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, TaskQueue> {
        lock(&self.queue)
    }

    pub(super) fn groups(&self) -> MutexGuard<'_, GroupLogs> {
        lock(&self.groups)
    }

    /// Whether a compaction up to this index would free anything.
    pub(super) fn has_entries_up_to(&self, id: GroupId, index: LogIndex) -> bool {
        self.base_index(id).is_some_and(|base| base < index)
    }

    pub(super) fn base_index(&self, id: GroupId) -> Option<LogIndex> {
        Some(self.groups().by_id.get(&id)?.head.as_ref()?.base.position.index)
    }

    pub(super) fn open_groups(&self) -> Vec<Arc<OpenGroup>> {
        self.queue().open.values().cloned().collect()
    }

    /// Unlike [`Weak::upgrade`], this holds no group that is being closed.
    pub(super) fn if_open(&self, id: GroupId, group: &Weak<OpenGroup>) -> Option<Arc<OpenGroup>> {
        self.queue().open.get(&id).filter(|it| Arc::as_ptr(it) == group.as_ptr()).cloned()
    }

    /// Drops the task if the log is closed.
    pub(super) fn push(&self, task: WriterTask) {
        let mut queue = self.queue();
        if queue.is_closed {
            return drop(queue);
        }
        let may_wait = queue.plugs > 0 && matches!(task, WriterTask::Job(..));
        queue.tasks.push(task);
        if !may_wait {
            self.wake_writer(queue);
        }
    }

    /// Queues a task, and waits for its reply.
    pub(super) fn request(
        &self,
        task: impl FnOnce(TaskReply) -> WriterTask,
    ) -> Result<(), WalError> {
        let (reply, replied) = mpsc::channel();
        self.push(task(reply));
        recv(&replied).unwrap_or_else(|| Err(self.failure()))
    }

    /// Why the writer has ended.
    pub(super) fn failure(&self) -> WalError {
        let failed = |source: io::Error| WalError::Disk {
            doing: "use",
            file: "the directory".to_owned(),
            source,
        };
        self.directory.check_not_failed().err().map_or(WalError::Poisoned, failed)
    }

    pub(super) fn wake_writer(&self, mut queue: MutexGuard<'_, TaskQueue>) {
        queue.is_woken = true;
        let is_asleep = std::mem::take(&mut queue.is_asleep);
        drop(queue);
        if is_asleep {
            self.wake.notify_one();
        }
    }

    /// Lets the writer sleep until it is woken, at most for this time.
    pub(super) fn sleep(&self, timeout: Duration) -> MutexGuard<'_, TaskQueue> {
        let sleeps = |queue: &mut TaskQueue| {
            queue.is_asleep = !queue.is_woken && !timeout.is_zero();
            queue.is_asleep
        };
        let mut queue = wait_while(&self.wake, &self.queue, Some(timeout), sleeps);
        queue.is_asleep = false;
        queue.is_woken = false;
        queue
    }

    /// `shortage` is why commands must wait, if they must.
    pub(super) fn set_space(&self, shortage: Option<&str>) {
        if !self.room.set_disk_full(shortage.is_some()) {
            return;
        }
        self.meters.set_space_low(shortage.is_some());
        if let Some(tell) = self.on_space_change.get() {
            tell();
        }
        match shortage {
            Some(error) => tracing::error!(error, "the disk is full: entries wait for room"),
            None => tracing::info!("there is room on the disk again"),
        }
    }
}
