//! The writer of a shared log. It applies the tasks of all Raft groups in memory, makes them
//! durable as one batch with one sync, and only then answers.
//!
//! A *job* is a task that a group submits through its `Wal`, such as a write. A change must first
//! be *admitted*, which reserves room for it on the disk. A job that finds no room waits. Its group
//! is then *stalled*: the later jobs of that group wait too, and other groups go on. Changes with
//! `Priority::Vote` may also use a reserve, which commands leave free.
//!
//! A batch has a *row* for each group that it changes, and stores each row twice. The *details* of
//! a row are what changes rarely, such as the base of the log.
//!
//! Entries leave a log in a compaction, which a durable snapshot must cover. A *trim* is a
//! compaction that the size budget of all logs has asked for. A *purge* is one that must also erase
//! the entries from the disk. The *cleaner* frees a segment (a file of the log) by writing its
//! needed entries again.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_core::{GroupId, HardState, LogIndex, NodeId, Write};
use raft_env::now;
use raft_env::pool::Pool;
use raft_env::sync::lock;

use super::budget::Budget;
use super::cleaner::{Cleaner, no_room};
use super::files::{Priority, SHORTAGE_PAUSE, SegmentFiles};
use super::queue::{
    CompactionCause, CompactionTask, OpenGroup, SharedLogState, TaskReply, WriterTask,
};
use super::recovery;
use super::segments::segment_name;
use super::snapshot_work::SnapshotWork;
use crate::config::WalConfig;
use crate::error::{WalError, ignore_no_space};
use crate::format::record::{entry_encoded_len, log_base_encoded_len};
use crate::format::shared::ROW_BYTES;
use crate::log::Log;
use crate::recovery::group::StoredLog;
use crate::report::Damage;
use crate::shared_disk::tombstone::Tombstone;
use crate::wal::{Completion, OnRewritten, WriterJob};

/// The room that is admitted for both copies of a row's details. Longer details take some of the
/// reserve.
const DETAILS_BYTES: u64 = 2 * 512;

/// One in so many file checks looks for the snapshots of a given group: twice a minute.
const SNAPSHOT_CHECK_PERIOD: u64 = 60;

/// An upper bound on the bytes that a write adds to a batch.
pub(super) fn write_bytes(write: &Write) -> u64 {
    let has_details = write.snapshot().is_some() || write.truncate_from().is_some();
    2 * ROW_BYTES + Log::write_encoded_len(write) + if has_details { DETAILS_BYTES } else { 0 }
}

/// A write that may wait for room, as commands do, must leave the reserve free.
const fn priority(may_wait: bool) -> Priority {
    if may_wait { Priority::Command } else { Priority::Vote }
}

fn no_snapshot() -> WalError {
    WalError::Refused { reason: "entries behind a snapshot that is not there".to_owned() }
}

/// The answers that wait for the next sync.
#[derive(Default)]
struct Answers {
    writes: Vec<(Arc<OpenGroup>, Write)>,
    /// The callers that close or replace the log of a group.
    replies: Vec<TaskReply>,
    /// After the sync these go to the cleaner, which answers once the old segments are gone.
    purges: Vec<OnRewritten>,
}

pub(super) struct SharedWriter {
    shared: Arc<SharedLogState>,
    files: SegmentFiles,
    cleaner: Cleaner,
    /// Copies and removes snapshots on another thread.
    snapshot_work: SnapshotWork,
    node: NodeId,
    budget: Budget,
    batch_bytes: u64,
    sync_marker_after: Duration,
    answers: Answers,
    /// The jobs that wait for room. Each pass of the loop tries them again.
    waiting: Vec<WriterTask>,
    /// The groups of the waiting jobs.
    stalled: BTreeSet<GroupId>,
    /// Whether the cleaner has work and room for it, so that the writer must not sleep.
    is_cleaning: bool,
    /// When to write a sync marker: an empty batch that proves the batch before it durable.
    sync_marker_due: Option<Instant>,
    /// When to check next that no file is missing.
    check_due: Instant,
    /// The number of those checks so far.
    checks: u64,
}

impl SharedWriter {
    pub(super) fn new(
        shared: &Arc<SharedLogState>,
        mut files: SegmentFiles,
        config: &WalConfig,
        budget: u64,
        pool: &Pool,
    ) -> Self {
        // Show the groups how much room there is. No job waits for room yet.
        files.publish(false);
        let mut cleaner = Cleaner::default();
        cleaner.on_change(&files);
        Self {
            shared: Arc::clone(shared),
            files,
            cleaner,
            snapshot_work: SnapshotWork::new(shared, pool),
            node: config.node,
            budget: Budget::new(budget, now()),
            batch_bytes: config.batch_bytes,
            sync_marker_after: config.sync_marker_after,
            answers: Answers::default(),
            waiting: Vec::new(),
            stalled: BTreeSet::new(),
            is_cleaning: true,
            sync_marker_due: None,
            check_due: now() + SHORTAGE_PAUSE,
            checks: 0,
        }
    }

    /// Runs until the queue is closed, or the disk fails. Either ends all groups at once, idle ones
    /// too.
    pub(super) fn run(mut self) -> Result<(), WalError> {
        // A panic is a bug, but the waiting callers must still learn of it.
        let end = catch_unwind(AssertUnwindSafe(|| self.write_until_closed()));
        let end = end.unwrap_or(Err(WalError::WriterPanicked));
        let end = end
            .map_err(|error| error.diagnose_missing_file(|| self.files.segments.check_present()));
        if let Err(error) = &end {
            tracing::error!(%error, "the log failed");
            self.shared.directory.poison(error);
        }

        let mut queue = self.shared.queue();
        queue.is_closed = true;
        let unanswered = std::mem::take(&mut queue.tasks);
        drop(queue);
        for group in self.shared.open_groups() {
            group.end(Some(match &end {
                Err(WalError::Missing { file }) => WalError::Missing { file: file.clone() },
                _ => self.shared.failure(),
            }));
        }
        // Dropping a task releases the caller that waits for it. By then every group has ended.
        drop(unanswered);
        self.files.stop();
        self.snapshot_work.stop();
        end
    }

    fn write_until_closed(&mut self) -> Result<(), WalError> {
        loop {
            let due = self.sync_marker_due.map_or(self.check_due, |it| it.min(self.check_due));
            let due = self.budget.release_due().map_or(due, |it| it.min(due));
            let timeout = if self.is_cleaning {
                Duration::ZERO
            } else {
                due.saturating_duration_since(now())
            };
            let mut queue = self.shared.sleep(timeout);
            let new = std::mem::take(&mut queue.tasks);
            let is_closed = queue.is_closed;
            drop(queue);
            self.shared.directory.check_not_failed().map_err(|_| self.shared.failure())?;

            // The waiting jobs run before the new tasks, and stall their groups again if they must.
            let stalled_before = std::mem::take(&mut self.stalled);
            // Any task but a finished preallocation may change what the cleaner can free.
            if new.iter().any(|it| !matches!(it, WriterTask::PreallocatedSegment(_))) {
                self.cleaner.on_change(&self.files);
            }
            for task in std::mem::take(&mut self.waiting).into_iter().chain(new) {
                self.handle_task(task)?;
                if self.files.pending_bytes >= self.batch_bytes {
                    self.commit()?;
                }
            }
            for id in self.stalled.difference(&stalled_before) {
                if let Some(group) = self.shared.queue().open.get(id) {
                    lock(&group.stats).waits_for_space += 1;
                }
            }

            // The cleaner adds some entries of old segments to the same batch.
            let has_room =
                self.cleaner.relocate(&self.shared, &mut self.files, self.batch_bytes)?;
            self.commit()?;
            if is_closed {
                // The log ends with a sync marker, if there is room for one.
                return ignore_no_space(self.files.mark());
            }

            self.maintain()?;
            self.is_cleaning = has_room && self.cleaner.plan(&self.shared, &mut self.files)?;
        }
    }

    fn handle_task(&mut self, task: WriterTask) -> Result<(), WalError> {
        match task {
            WriterTask::Job(group, job) => {
                if let Some(job) = self.try_job(&group, job)? {
                    self.stalled.insert(group.id);
                    self.waiting.push(WriterTask::Job(group, job));
                }
            }
            // The entries are gone already, so only the budget needs to know.
            WriterTask::Trim(group, base)
                if !self.shared.has_entries_up_to(group.id, base.index) =>
            {
                self.budget.on_trimmed(&group, now());
            }
            WriterTask::Trim(group, base) => {
                let trim = CompactionTask {
                    known: base,
                    through: base.index,
                    cause: CompactionCause::Trim,
                };
                self.begin_compaction(&group, trim)?;
            }
            // The snapshot work that this compaction waited for is done.
            WriterTask::Prepared(id, group, compaction) => {
                if let Some(group) = self.shared.if_open(id, &group) {
                    self.finish_compaction(&group, compaction)?;
                }
            }
            // Closing does not wait for room: the waiting jobs are dropped, and the caller gets an
            // error.
            WriterTask::Close(id, reply) if self.stalled.contains(&id) => {
                self.waiting
                    .retain(|task| !matches!(task, WriterTask::Job(group, _) if group.id == id));
                self.stalled.remove(&id);
                self.commit()?;
                // The send fails only if the process of the caller has ended.
                let _ = reply.send(Err(no_room()));
            }
            WriterTask::Close(_, reply) => self.answers.replies.push(reply),
            WriterTask::Replace(id, content, reply) => {
                let has_room = self.replace(id, *content)?;
                if has_room {
                    self.answers.replies.push(reply);
                } else {
                    drop(reply.send(Err(no_room())));
                }
            }
            WriterTask::PreallocatedSegment(preallocated) => {
                self.files.on_preallocated(preallocated)?;
            }
            WriterTask::Repair(segment, damage) => self.repair(segment, &damage),
        }
        Ok(())
    }

    /// Runs a job, or returns it if it must wait for room. A compaction makes room, so it never
    /// waits.
    fn try_job(
        &mut self,
        group: &Arc<OpenGroup>,
        job: WriterJob,
    ) -> Result<Option<WriterJob>, WalError> {
        match job {
            _ if group.has_ended() => {}
            WriterJob::Compact(base) => {
                // Keep the entries since the previous snapshot. With them, that snapshot can stand
                // in if the newest one is damaged.
                let through = base.position.index.min(group.snapshots.previous_snapshot_index());
                let compaction = CompactionTask {
                    known: base.position,
                    through,
                    cause: CompactionCause::Routine,
                };
                self.begin_compaction(group, compaction)?;
            }
            WriterJob::Rewrite(_, then) if self.stalled.contains(&group.id) => then(Err(no_room())),
            // A shared log has these entries in memory. It only needs to know where they begin.
            WriterJob::Rewrite(entries, then) => {
                self.purge(group, entries.first().map(|it| it.index), then)?;
            }
            job if self.stalled.contains(&group.id) => return Ok(Some(job)),
            WriterJob::Write(write) => {
                return Ok(self.try_write(group, write)?.map(WriterJob::Write));
            }
            WriterJob::MarkJoined => {
                if !self.files.admit(DETAILS_BYTES, Priority::Vote)? {
                    return Ok(Some(WriterJob::MarkJoined));
                }
                self.shared.groups().change(group.id, |group, _| {
                    if let Some(head) = &mut group.head {
                        head.joined = true;
                    }
                    group.refresh_details();
                });
            }
        }
        Ok(None)
    }

    /// Adds a write to the next batch, or returns it if it must wait for room.
    fn try_write(
        &mut self,
        group: &Arc<OpenGroup>,
        write: Write,
    ) -> Result<Option<Write>, WalError> {
        if let Some(snapshot) = write.snapshot() {
            // The snapshot gets its file name before the batch is written, and a start after a
            // crash takes it for the log. But a start refuses a snapshot of a later term than the
            // vote, so the vote must be durable first.
            let is_vote_durable = self.try_vote(group, write.hard_state())?;
            if !is_vote_durable || !self.files.admit(write_bytes(&write), Priority::Command)? {
                return Ok(Some(write));
            }
            match group.snapshots.commit_received_keeping_obsolete(snapshot) {
                Ok(()) if group.snapshots.has_obsolete() => self.snapshot_work.push(group, None),
                Ok(()) => {}
                Err(error) if error.is_shortage() => return Ok(Some(write)),
                Err(error) => {
                    group.end(Some(error));
                    return Ok(None);
                }
            }
        } else {
            let may_wait = Log::must_wait_on_full_disk(&write);
            if !self.files.admit(write_bytes(&write), priority(may_wait))? {
                return Ok(Some(write));
            }
        }

        let is_applied = self.apply_in_memory(group, &write);
        if is_applied {
            self.answers.writes.push((Arc::clone(group), write));
        }
        Ok(None)
    }

    /// Makes the vote durable, together with all earlier changes. Returns false if the vote found
    /// no room, or was refused. A vote that an earlier attempt has stored is not written again.
    fn try_vote(&mut self, group: &OpenGroup, vote: Option<HardState>) -> Result<bool, WalError> {
        let stored = self
            .shared
            .groups()
            .by_id
            .get(&group.id)
            .and_then(|it| Some(it.head.as_ref()?.hard_state));
        let mut is_applied = vote.is_none() || vote == stored;
        if !is_applied && self.files.admit(2 * ROW_BYTES, Priority::Vote)? {
            is_applied = self.apply_in_memory(group, &Write::detached(vote, None, Vec::new()));
        }
        self.commit()?;
        Ok(is_applied)
    }

    /// Applies a write to the log of its group, and returns whether it was accepted. A write that
    /// does not continue the log ends that group, and no other.
    fn apply_in_memory(&self, open: &OpenGroup, write: &Write) -> bool {
        let at = (self.node, self.files.segments.current.next_batch());
        let outcome =
            self.shared.groups().change(open.id, |group, usage| group.write(write, at, usage));
        if let Err(reason) = outcome {
            open.end(Some(WalError::Refused { reason }));
            return false;
        }
        true
    }

    /// Compacts at once, or first has the snapshots prepared on another thread. Later writes of the
    /// group may then overtake the compaction, which is safe because it drops only committed
    /// entries.
    fn begin_compaction(
        &mut self,
        open: &Arc<OpenGroup>,
        compaction: CompactionTask,
    ) -> Result<(), WalError> {
        // A snapshot from before the last start may not be durable. It is copied before entries are
        // dropped for it.
        let needs_copy = self.shared.has_entries_up_to(open.id, compaction.through)
            && open.snapshots.needs_rewrite(compaction.through);
        // An obsolete snapshot may hold the data that a purge must erase, and so may a copy in
        // progress. The lock is held during such a copy.
        let has_old_files =
            || open.snapshots.has_obsolete() || open.snapshot_work.try_lock().is_err();
        let is_purge = matches!(compaction.cause, CompactionCause::Purge(_));
        if needs_copy || (is_purge && has_old_files()) {
            self.snapshot_work.push(open, Some(compaction));
            return Ok(());
        }
        self.finish_compaction(open, compaction)
    }

    /// Drops the entries, and passes the outcome to whatever has asked for the compaction.
    fn finish_compaction(
        &mut self,
        open: &OpenGroup,
        compaction: CompactionTask,
    ) -> Result<(), WalError> {
        let are_gone = self.compact(open, &compaction)?;
        match compaction.cause {
            CompactionCause::Routine => {}
            CompactionCause::Trim => self.budget.on_trimmed(open, now()),
            CompactionCause::Purge(then) if are_gone => self.answers.purges.push(then),
            CompactionCause::Purge(then) => then(Err(no_snapshot())),
        }
        Ok(())
    }

    /// Drops the entries up to `through` in memory, if that is safe and there is room to record it.
    /// Returns whether the entries are gone.
    fn compact(&mut self, open: &OpenGroup, compaction: &CompactionTask) -> Result<bool, WalError> {
        let CompactionTask { known, through, .. } = *compaction;
        let groups = self.shared.groups();
        let Some(group) = groups.by_id.get(&open.id) else { return Ok(false) };
        if group.head.as_ref().is_some_and(|it| it.base.position.index >= through) {
            return Ok(true);
        }
        // The log lacks the entry `known` while a snapshot that replaces the log still waits for
        // room.
        let is_known = group.position_at(known.index) == Some(known);
        drop(groups);
        if !is_known || open.has_ended() || !self.files.admit(DETAILS_BYTES, Priority::Vote)? {
            return Ok(false);
        }

        let is_durable = open.snapshots.has_durable(through);
        if is_durable {
            self.shared.groups().change(open.id, |group, usage| group.compact(through, usage));
        }
        Ok(is_durable)
    }

    /// Drops the entries before `first`, or all entries if it is `None`. Calls `then` when the
    /// cleaner has replaced every segment that may hold them.
    fn purge(
        &mut self,
        open: &Arc<OpenGroup>,
        first: Option<LogIndex>,
        then: OnRewritten,
    ) -> Result<(), WalError> {
        let groups = self.shared.groups();
        let base = groups.by_id.get(&open.id).and_then(|group| {
            let head = group.head.as_ref()?;
            let last_dropped = first.map_or(head.last.index, LogIndex::prev);
            group.position_at(last_dropped.max(head.base.position.index))
        });
        drop(groups);
        let Some(base) = base else {
            then(Err(no_snapshot()));
            return Ok(());
        };
        self.begin_compaction(
            open,
            CompactionTask {
                known: base,
                through: base.index,
                cause: CompactionCause::Purge(then),
            },
        )
    }

    /// Gives a group another log, or deletes its log if `log` is `None`. A tombstone keeps what the
    /// node has promised with a deleted log. Returns false if there is no room.
    fn replace(
        &mut self,
        id: GroupId,
        (log, tombstone): (Option<StoredLog>, Option<Tombstone>),
    ) -> Result<bool, WalError> {
        // After a failed allocation the log pauses before the next one. Skip that pause: this task
        // fails if there is no room, and the caller may just have freed some.
        self.files.end_pause();
        let log_bytes = |log: &StoredLog| {
            2 * log_base_encoded_len(&log.head.base)
                + log.entries.iter().map(entry_encoded_len).sum::<u64>()
        };
        let bytes = DETAILS_BYTES + log.as_ref().map_or(0, log_bytes);
        // A deletion may use the reserve, because it frees room.
        let priority = if log.is_some() { Priority::Command } else { Priority::Vote };
        if !self.files.admit(bytes, priority)? {
            return Ok(false);
        }

        let next_batch = self.files.segments.current.next_batch();
        self.shared.groups().change(id, |group, usage| {
            group.set_tombstone(tombstone);
            group.replace(log, next_batch, usage);
        });
        // Damaged segments are kept for groups that lack entries. The old entries of this group are
        // void.
        self.files.segments.damaged.needed_by.remove(&id);
        Ok(true)
    }

    /// Has the cleaner replace (*doom*) a damaged or missing segment, from the entries in memory.
    fn repair(&mut self, segment: u64, damage: &Damage) {
        if !self.files.segments.sealed.contains_key(&segment) {
            return;
        }
        let is_new_damage = self.cleaner.doom(segment);
        if is_new_damage {
            tracing::error!(%damage, "a segment was damaged at rest: its entries are written again");
            self.shared.meters.record_scrub(0, true);
            self.shared.meters.record_repair();
            for group in self.shared.open_groups() {
                let mut stats = lock(&group.stats);
                stats.damages += 1;
                stats.repairs += 1;
            }
        }
    }

    /// Makes all changes durable, and only then answers.
    fn commit(&mut self) -> Result<(), WalError> {
        let Answers { mut writes, replies, mut purges } = std::mem::take(&mut self.answers);
        // The cleaner removes only sealed segments, and the current one may hold purged entries
        // too. So a purge needs this batch to begin a new segment.
        if !purges.is_empty() && !self.files.plan_roll(0, Priority::Command)? {
            for then in purges.drain(..) {
                then(Err(no_room()));
            }
        }

        let started = now();
        let synced = self.files.write().inspect_err(|error| self.shared.directory.poison(error))?;
        if let Some(bytes) = synced {
            let finished = now();
            self.sync_marker_due = Some(finished + self.sync_marker_after);
            self.record_stats(&writes, bytes, finished - started);
        }
        if !purges.is_empty() {
            self.cleaner.purge(&self.files, purges);
        }

        self.files.publish(!self.waiting.is_empty());
        for (group, write) in writes.drain(..) {
            group.backlog.fetch_sub(write_bytes(&write), Ordering::AcqRel);
            group.complete(Completion::Durable(write.into_receipt()));
        }
        // The emptied vector keeps its capacity for the next batch.
        self.answers.writes = writes;

        // Segments may be removed or quarantined only now that all changes are durable.
        self.cleaner.remove_unused(&self.shared, &mut self.files)?;
        let segments = &mut self.files.segments;
        segments.damaged.set_aside_if_unneeded(segments.disk.as_ref())?;
        for reply in &replies {
            drop(reply.send(Ok(())));
        }
        Ok(())
    }

    fn record_stats(&self, writes: &[(Arc<OpenGroup>, Write)], bytes: u64, took: Duration) {
        let mut entries = 0;
        for (group, write) in writes {
            entries += write.entries().len() as u64;
            let mut stats = lock(&group.stats);
            stats.batches += 1;
            stats.writes += 1;
            stats.entries += write.entries().len() as u64;
            stats.bytes += Log::write_encoded_len(write);
            stats.last_sync = took;
            stats.longest_sync = stats.longest_sync.max(took);
            stats.total_sync += took;
        }
        let mut stats = lock(&self.shared.stats);
        stats.syncs += 1;
        stats.requests += writes.len() as u64;
        stats.bytes += bytes;
        drop(stats);
        self.shared.meters.record_sync(took, entries);
    }

    /// Does what is due by the clock.
    fn maintain(&mut self) -> Result<(), WalError> {
        let now = now();
        // The batch of a waiting task proves as much as a marker would. A marker must also leave
        // the reserve to votes.
        let is_marker_due = self.sync_marker_due.is_some_and(|due| due <= now);
        if is_marker_due && self.shared.queue().tasks.is_empty() {
            self.sync_marker_due = None;
            let room_without_reserve = self.files.segments.current.room(false);
            if room_without_reserve > 0 {
                self.files.mark()?;
            }
        }

        self.budget.enforce(&self.shared, now);
        if self.check_due <= now {
            self.check_due = now + SHORTAGE_PAUSE;
            self.checks += 1;
            self.check_files()?;
        }
        Ok(())
    }

    /// Checks that the files which the next start needs still exist. A missing sealed segment is
    /// repaired, and a missing snapshot ends only its group.
    fn check_files(&mut self) -> Result<(), WalError> {
        let segments = &self.files.segments;
        segments.check_present()?;
        let is_missing = |id: &u64| !segments.disk.is_in_place(&segment_name(*id));
        for id in Vec::from_iter(segments.sealed.keys().copied().filter(is_missing)) {
            self.repair(
                id,
                &Damage { what: "it is missing".to_owned(), ..recovery::damage(id, 0) },
            );
        }

        let queue = self.shared.queue();
        let is_due = |it: &&Arc<OpenGroup>| {
            it.id.0 % SNAPSHOT_CHECK_PERIOD == self.checks % SNAPSHOT_CHECK_PERIOD
        };
        let due: Vec<_> = queue.open.values().filter(is_due).cloned().collect();
        drop(queue);
        for group in due {
            if let Err(error) = group.snapshots.check_files_present() {
                group.end(Some(error));
            }
        }
        Ok(())
    }
}
