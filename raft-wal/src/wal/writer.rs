//! The writer of a single log. It takes jobs from the queue, appends the waiting writes as one
//! batch, syncs once, and only then acknowledges them (group commit).
//!
//! The log is a series of files, the *segments*. To *roll* is to begin the next segment. Between
//! jobs the writer does maintenance:
//!
//! - A background thread *preallocates* the next segment, so a full disk usually shows there first.
//! - A background thread *scrubs* old files: it reads them to find damage.
//! - When idle, the writer appends a *sync marker*. This empty batch proves that the batch before
//!   it was durable, so recovery does not take damage there for a torn write.
//! - The writer checks that nobody has deleted the files, or replaced their directory.
//!
//! On a full disk, *bulk* writes (commands and snapshots) wait for space. Other writes, such as
//! votes, may use a reserve at the end of the segment. Any other disk error ends the log.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::{Entry, LogBase, Write};
use raft_env::now;
use raft_env::pool::{Pool, Step, Worker};

use super::timers::{Timers, clear_if_expired};
use super::{Completion, OnCompletion, OnRewritten, WalShared, WriterJob, WriterQueue, lock};
use crate::background::{Background, BackgroundResult};
use crate::config::WalConfig;
use crate::error::{WalError, ignore_no_space};
use crate::format::batch::batch_encoded_len;
use crate::identity::StoredIdentity;
use crate::log::{Log, Repair};
use crate::meters::Meters;

/// Besides its entries, a write may have three records: a vote, a truncation and a snapshot.
const OTHER_RECORDS_MAX: usize = 3;

/// The log failed, and the failure was reported.
struct Failed;

/// The writer, which owns the log.
pub(super) struct Writer {
    shared: Arc<WalShared>,
    log: Log,
    /// The threads that preallocate and scrub.
    background: Background,
    timers: Timers,
    meters: Meters,
    /// The limits of a batch. A single write may exceed them.
    batch_bytes: u64,
    batch_records: usize,
    /// Whether a scrub has found a damaged segment since the last rewrite. If so, the next rewrite
    /// counts as a repair.
    has_damaged_segment: bool,
    on_completion: OnCompletion,
}

/// The next work of the writer.
enum WriterWork {
    Writes(Vec<Write>),
    Compact(LogBase),
    /// Writes these entries again, in place of the segments that hold them. That repairs a damaged
    /// segment, or erases the compacted entries that share a segment with these.
    Rewrite(Vec<Entry>, OnRewritten),
    /// Records that the node joins an existing cluster, and is no initial member.
    MarkJoined,
    /// No job waits, but a timer may be due, or a background thread may have a result.
    Maintenance,
    /// The queue is closed and empty.
    End,
}

impl Writer {
    pub(super) fn new(
        shared: &Arc<WalShared>,
        log: Log,
        background: Background,
        mut timers: Timers,
        config: &WalConfig,
        on_completion: OnCompletion,
    ) -> Self {
        timers.schedule_missing_file_check(now());
        Self {
            shared: Arc::clone(shared),
            timers,
            meters: Meters::new(config.metrics_label.as_deref(), lock(&shared.stats).damages),
            log,
            background,
            batch_bytes: config.batch_bytes,
            batch_records: config.batch_records,
            has_damaged_segment: false,
            on_completion,
        }
    }

    /// Runs the writer until the queue is closed and empty, or the log fails. The pool calls the
    /// closure repeatedly, and each `Step` tells it when to call next.
    pub(super) fn spawn(self, pool: &Pool) -> Worker {
        let mut running = Some(self);
        pool.worker(move || {
            let Some(writer) = &mut running else { return Step::Done };
            // A panic is a bug, but the waiting callers must still learn of it.
            let step = catch_unwind(AssertUnwindSafe(|| writer.step())).unwrap_or_else(|_| {
                writer.report_fatal_error(WalError::WriterPanicked);
                Err(Failed)
            });

            let has_ended = matches!(step, Ok(Step::Done) | Err(Failed));
            if has_ended && let Some(writer) = running.take() {
                let is_orderly = step.is_ok();
                writer.close(is_orderly);
            }
            step.unwrap_or(Step::Done)
        })
    }

    /// Stops the background threads, and leaves the outcome for the caller that closes the log.
    /// `is_orderly` is false if the log has failed, and the outcome is then `Poisoned`.
    fn close(mut self, is_orderly: bool) {
        self.background.stop();
        // In an orderly end all writes are durable. `Log::close` only adds a sync marker, and the
        // log can do without that on a full disk.
        let outcome =
            if is_orderly { ignore_no_space(self.log.close()) } else { Err(WalError::Poisoned) };
        *lock(&self.shared.outcome) = Some(outcome);
    }

    /// Does the next job or batch of writes, and then the maintenance that is due.
    fn step(&mut self) -> Result<Step, Failed> {
        let done = match self.take_work() {
            WriterWork::Writes(mut batch) => self.write_retrying_on_full_disk(&mut batch),
            WriterWork::Compact(base) => self.compact(&base),
            WriterWork::Rewrite(entries, then) => self.rewrite_entries(&entries, then),
            WriterWork::MarkJoined => {
                StoredIdentity::persist_joined_flag(self.log.disk()).map_err(WalError::from)
            }
            WriterWork::Maintenance => Ok(()),
            WriterWork::End => return Ok(Step::Done),
        };
        if let Err(error) = done.and_then(|()| self.run_maintenance()) {
            // If a file of the log is missing, report that as the cause.
            let error = error.diagnose_missing_file(|| self.log.check_files_present());
            self.report_fatal_error(error);
            return Err(Failed);
        }

        // `findings` are the results of the background threads.
        let queue = self.shared.lock_queue();
        let has_work = queue.closed || !queue.jobs.is_empty() || !queue.findings.is_empty();
        Ok(if has_work { Step::Again } else { Step::Wait(self.timers.next_deadline()) })
    }

    /// Ends the log and reports the failure. No later write becomes durable.
    fn report_fatal_error(&mut self, error: WalError) {
        let mut queue = self.shared.lock_queue();
        queue.failed = true;
        queue.jobs = VecDeque::new();
        drop(queue);
        tracing::error!(%error, "the log failed");
        (self.on_completion)(Completion::Failed(error));
    }

    /// Group commit: takes queued writes together, so that they share the next sync.
    fn take_work(&self) -> WriterWork {
        let mut queue = self.shared.lock_queue();
        let (mut batch, mut bytes, mut records) = (Vec::new(), 0, 0);
        // Skipped jobs stay at the front of the queue, so this is also the index of the next job.
        let mut skipped_compactions = 0;
        while let Some(job) = queue.jobs.get(skipped_compactions) {
            let write = match job {
                WriterJob::Write(write) => write,
                // A compaction drops only committed entries, so it can wait until after this batch.
                WriterJob::Compact(_) if !batch.is_empty() => {
                    skipped_compactions += 1;
                    continue;
                }
                WriterJob::Compact(_) | WriterJob::Rewrite(..) | WriterJob::MarkJoined => break,
            };

            bytes += Log::write_encoded_len(write);
            records += write.entries().len() + OTHER_RECORDS_MAX;
            let needs_next_batch = bytes > self.batch_bytes
                || records > self.batch_records
                // A write with a snapshot begins a new segment.
                || write.snapshot().is_some();
            if needs_next_batch && !batch.is_empty() {
                break;
            }
            if let Some(WriterJob::Write(write)) = queue.jobs.remove(skipped_compactions) {
                batch.push(write);
            }
        }

        if !batch.is_empty() {
            return WriterWork::Writes(batch);
        }
        match queue.jobs.pop_front() {
            Some(WriterJob::Write(write)) => WriterWork::Writes(vec![write]),
            Some(WriterJob::Compact(base)) => WriterWork::Compact(base),
            Some(WriterJob::Rewrite(entries, then)) => WriterWork::Rewrite(entries, then),
            Some(WriterJob::MarkJoined) => WriterWork::MarkJoined,
            None if queue.closed => WriterWork::End,
            None => WriterWork::Maintenance,
        }
    }

    /// Writes a batch. On a full disk, the first bulk write and all after it wait for space.
    fn write_retrying_on_full_disk(&mut self, batch: &mut Vec<Write>) -> Result<(), WalError> {
        let mut has_waited = false;
        while let Err(error) = self.write_until_disk_full(batch) {
            self.wait_for_space(error, &mut has_waited, batch)?;
        }
        Ok(())
    }

    /// Waits a while after a write has found the disk full. The caller then tries `batch` again.
    /// Returns the error if it has another cause, or if the queue is closed.
    ///
    /// `has_waited` lets the statistics count repeated waits of one attempt only once.
    fn wait_for_space(
        &mut self,
        error: WalError,
        has_waited: &mut bool,
        batch: &[Write],
    ) -> Result<(), WalError> {
        if !error.is_no_space() {
            return Err(error);
        }

        let is_first_wait = !*has_waited;
        *has_waited = true;
        lock(&self.shared.stats).waits_for_space += u64::from(is_first_wait);
        self.set_disk_full(&error);

        let ends_wait = |queue: &WriterQueue| queue.closed || !queue.findings.is_empty();
        let mut queue = self.shared.wait_for_queue(self.timers.space_retry, ends_wait);
        if queue.closed {
            return Err(error);
        }

        // A compaction frees space, so it may overtake the writes that wait.
        let compaction = queue.dequeue_compaction_out_of_order(batch);
        drop(queue);
        if let Some(base) = compaction {
            self.compact(&base)?;
        }
        self.check_files_if_due()?;
        self.take_background_results()
    }

    fn compact(&mut self, base: &LogBase) -> Result<(), WalError> {
        // A compaction removes files by name. If another directory has replaced ours under the same
        // path, those would be the files of another log.
        self.log.check_segment_present()?;
        self.log.compact_lazily(base)
    }

    fn check_files_if_due(&mut self) -> Result<(), WalError> {
        let now = raft_env::now();
        if !clear_if_expired(&mut self.timers.file_check, now) {
            return Ok(());
        }
        self.timers.schedule_missing_file_check(now);
        self.log.check_files_present()
    }

    /// Commits the batch, or on a full disk at least the writes before the first bulk write.
    /// Removes the committed writes from `batch`.
    fn write_until_disk_full(&mut self, batch: &mut Vec<Write>) -> Result<(), WalError> {
        let error = match self.commit_batch(batch) {
            Err(error) if error.is_no_space() => error,
            done => return done,
        };

        // Without the bulk write, the writes before it may use the reserve.
        let first_bulk = match batch.iter().position(Log::must_wait_on_full_disk) {
            // There is no bulk write, or nothing before it, so splitting the batch does not help.
            None | Some(0) => return Err(error),
            Some(index) => index,
        };
        let mut rest = batch.split_off(first_bulk);
        let outcome = self.commit_batch(batch);
        batch.append(&mut rest);
        outcome?;
        self.commit_batch(batch)
    }

    /// Makes the whole batch durable, and only then acknowledges its writes and empties it.
    fn commit_batch(&mut self, batch: &mut Vec<Write>) -> Result<(), WalError> {
        let mut started = now();
        let segment = self.log.segment_id();
        // The append may roll, and must not create a segment in a directory that has replaced ours.
        self.log.check_segment_present()?;
        self.log.append(batch)?;
        let mut has_waited = false;
        while let Err(error) = self.log.sync() {
            self.wait_for_space(error, &mut has_waited, batch)?;
            started = now(); // The time of a sync does not include the wait for space.
        }
        let took = now() - started;

        // A sync also succeeds if the file was deleted, so check that a restart would find the
        // batch. After a roll, a restart needs the previous segment too.
        let has_rolled = self.log.segment_id() != segment;
        if has_rolled {
            self.log.check_files_present()?;
        } else {
            self.log.check_segment_present()?;
        }
        // A new segment shows that there is space. So does a sync that succeeded after a wait,
        // unless space for the next segment is still lacking.
        let has_found_space = has_rolled || (has_waited && !self.log.preallocation_failed());
        if has_found_space {
            self.clear_disk_full();
        }

        self.timers.schedule_sync_marker(now());
        // Callers subtract the backlog (the submitted bytes that are not durable yet) from the free
        // bytes. The free bytes shrink first, so that no caller sees too much space.
        self.publish_free_bytes();
        let backlog_bytes =
            batch.iter().map(|write| batch_encoded_len(Log::write_encoded_len(write))).sum();
        self.shared.backlog.fetch_sub(backlog_bytes, Ordering::AcqRel);
        self.record_stats(batch, took);

        for write in batch.drain(..) {
            (self.on_completion)(Completion::Durable(write.into_receipt()));
        }
        Ok(())
    }

    fn record_stats(&self, batch: &[Write], took: Duration) {
        let bytes: u64 = batch.iter().map(Log::write_encoded_len).sum();
        let mut stats = lock(&self.shared.stats);
        stats.batches += 1;
        stats.writes += batch.len() as u64;
        let entries = batch.iter().map(|write| write.entries().len() as u64).sum::<u64>();
        stats.entries += entries;
        stats.bytes += bytes;
        stats.last_sync = took;
        stats.longest_sync = stats.longest_sync.max(took);
        stats.total_sync += took;
        drop(stats);
        self.meters.record_sync(took, entries);
    }

    /// Tells the callers how many bytes fit even on a full disk, for their backpressure.
    pub(super) fn publish_free_bytes(&self) {
        self.shared.room.set_segment_bytes(self.log.current_segment_bytes());
        self.shared.room.set_bytes(self.log.writable_bytes_on_full_disk());
    }

    /// Writes these entries again, and passes the outcome to `then`. A refusal or a full disk
    /// leaves the log as it was. Any other error ends the log, and is returned instead.
    fn rewrite_entries(&mut self, entries: &[Entry], then: OnRewritten) -> Result<(), WalError> {
        self.log.check_segment_present()?; // A rewrite removes files by name, as `compact` does.
        let is_repair = self.has_damaged_segment;
        self.has_damaged_segment = false;
        let outcome = match self.log.rewrite(entries) {
            Err(error @ (WalError::NoSpace { .. } | WalError::Refused { .. })) => {
                // The damaged part was truncated or removed meanwhile, or there is no room. If the
                // damage is still there, the next scrub finds it again.
                tracing::warn!(%error, "the log cannot be rewritten yet");
                Err(error)
            }
            Err(fatal) => return Err(fatal),
            Ok(()) if is_repair => {
                lock(&self.shared.stats).repairs += 1;
                self.meters.record_repair();
                tracing::info!("a damaged segment was rewritten");
                Ok(())
            }
            Ok(()) => {
                tracing::debug!("the log was rewritten from the older snapshot on");
                Ok(())
            }
        };
        then(outcome);
        Ok(())
    }

    /// Does the work that is due besides the jobs: file checks, sync markers, scrubs, and requests
    /// to preallocate.
    fn run_maintenance(&mut self) -> Result<(), WalError> {
        self.check_files_if_due()?;
        self.take_background_results()?;
        let now = raft_env::now();

        // No marker is needed while a write waits, because its batch proves the same. And none is
        // written on a full disk, where the remaining space is for votes.
        let is_idle = self.shared.lock_queue().jobs.is_empty();
        let is_marker_due = is_idle && clear_if_expired(&mut self.timers.sync_marker, now);
        if is_marker_due && !self.shared.room.is_disk_full() {
            ignore_no_space(self.log.write_sync_marker())?;
        }

        if clear_if_expired(&mut self.timers.scrub, now) {
            // If there is no file to check, try again later.
            self.timers.schedule_scrub(now);
            if let Some(job) = self.log.next_scrub() {
                self.background.start_scrub(job);
                // The result of this scrub sets the timer again.
                self.timers.scrub = None;
            }
        }

        if self.timers.may_preallocate(now)
            && let Some(job) = self.log.preallocation_wanted()
        {
            self.timers.preallocation_retry = None;
            self.background.start_preallocation(job);
        }
        self.publish_free_bytes();
        Ok(())
    }

    fn take_background_results(&mut self) -> Result<(), WalError> {
        let findings = std::mem::take(&mut self.shared.lock_queue().findings);
        for finding in findings {
            match finding {
                BackgroundResult::PreallocatedSegment(Ok(preallocated)) => {
                    self.log.offer_preallocated(preallocated);
                    self.clear_disk_full();
                }
                BackgroundResult::PreallocatedSegment(Err(error)) if error.is_no_space() => {
                    self.log.on_preallocation_failure();
                    self.timers.schedule_disk_full_retry(now());
                    self.set_disk_full(&error);
                }
                // Any other failure ends the log. Otherwise a caller that holds its writes back
                // until there are free bytes would wait forever.
                BackgroundResult::PreallocatedSegment(Err(error)) => return Err(error),
                BackgroundResult::Scrubbed(scrubbed) => {
                    self.timers.schedule_scrub(now());
                    let mut stats = lock(&self.shared.stats);
                    stats.scrubbed_bytes += scrubbed.bytes();
                    stats.damages += u64::from(scrubbed.damage().is_some());
                    drop(stats);
                    self.meters.record_scrub(scrubbed.bytes(), scrubbed.damage().is_some());

                    // What the node must write again: nothing, its entries, or its snapshot.
                    let repair = self.log.on_scrub_result(&scrubbed)?;
                    if let Repair::Entries { .. } = repair {
                        self.has_damaged_segment = true;
                    }
                    if repair != Repair::None {
                        (self.on_completion)(Completion::Damaged(repair));
                    }
                }
            }
        }
        Ok(())
    }

    /// Notes that the disk is full. `room.set_disk_full` returns whether that is a change, so each
    /// change is logged once.
    fn set_disk_full(&self, error: &WalError) {
        if self.shared.room.set_disk_full(true) {
            self.meters.set_space_low(true);
            tracing::error!(%error, "the disk is full: entries wait for room");
        }
    }

    fn clear_disk_full(&mut self) {
        self.timers.preallocation_retry = None;
        if self.shared.room.set_disk_full(false) {
            self.meters.set_space_low(false);
            tracing::info!("there is room on the disk again");
        }
    }
}
