//! The production write-ahead log (WAL) over a simulated disk. It works like `raft_wal::Wal` and a
//! node's driver, but one step at a time: the disk does nothing unless the simulation calls it.
//!
//! A [`Durable`] mirrors the durable data. It changes when a sync has returned, and every start is
//! compared with it.

mod as_storage;
mod benign_faults;
mod bit_rot;
mod file_faults;
mod recovery_check;

use std::collections::VecDeque;

use benign_faults::BenignDamage;
use raft_core::{
    Entry, HardState, LogBase, LogIndex, Membership, NodeId, Payload, Receipt, Snapshot,
    SnapshotId, Write,
};
use raft_wal::internal::{Log, PreallocationJob, ScrubJob};
use raft_wal::sim::SimDisk;
use raft_wal::{OpenError, RecoveryReport, Repair, WalConfig, WalError};

use super::durable::Durable;

/// The log, the snapshots and the disk of a member.
pub struct WalStore {
    /// The disk, which can be made to fail.
    pub sim: SimDisk,
    config: WalConfig,
    random: fastrand::Rng,
    /// The open log while the node runs.
    log: Option<Log>,
    durable: Durable,
    /// Operations that were queued and not begun.
    queue: VecDeque<QueuedOperation>,
    /// Receipts for durable writes that the node has not received yet.
    receipts: VecDeque<Receipt>,
    /// The operation that was under way when the last boot ended: the disk may have it or not.
    unsure: Option<InDoubt>,
    /// All snapshots that were ever complete here, or nearly: an older copy of the file may come
    /// back.
    made: Vec<Snapshot>,
    /// The base and length of snapshots that failed while they were taken: their files may be
    /// complete.
    half_made: Vec<(LogBase, u64)>,
    /// Whether something was damaged and no start has read all of it since.
    suspect: bool,
    /// Damage that must not harm the next start.
    harmless: BenignDamage,
    /// Whether the newest snapshot may lose its name in a power failure, because a later sync has
    /// failed.
    newest_unsure: bool,
    /// Whether a damaged snapshot may come back. A failed start may have put it aside, and after a
    /// failed sync that may never be durable. Only a start after the next power failure shows which
    /// files are durable.
    may_resurface: bool,
    /// Whether the power failed when the last boot ended. If so, the next start sees exactly the
    /// durable data.
    settled: bool,
    /// Whether some of the data cannot be read.
    unreadable: bool,
    /// Whether the end of the log was damaged so that it may look as if it had never been written.
    tail_rotten: bool,
    /// Whether a sync marker stood after the end of the log when the last boot ended.
    ended_with_sync_marker: bool,
    /// Copies of files from the ends of earlier boots.
    copies: Vec<(String, Vec<u8>)>,
    preallocated: Option<PreallocationJob>,
    scrub: Option<ScrubJob>,
    /// Power cuts in the middle of an operation, in earlier boots.
    cuts_seen: u64,
    /// The number of the newest segment at the last look.
    newest_segment: u64,
    /// How many starts have found all the data.
    starts: u64,
    /// Recovery report of the last start.
    pub recovery_report: RecoveryReport,
    /// The counts of what happened to this store.
    pub tally: StoreStats,
}

/// Statistics of a store, besides those of its disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreStats {
    /// Batches made durable.
    pub batches: u64,
    /// Segments created.
    pub rolls: u64,
    /// Segments dropped because a snapshot covers them.
    pub segments_dropped: u64,
    /// Damage that must not harm a start.
    pub harmless: u64,
    /// Files read again.
    pub scrubs: u64,
    /// Scrubs that found damage.
    pub damage_scrubbed: u64,
    /// Damaged segments written again.
    pub rewritten: u64,
    /// Requests to write a segment again that were refused because the log had changed meanwhile.
    pub rewrites_refused: u64,
    /// Sync markers written after the end of an idle log.
    pub sync_markers: u64,
}

/// A queued operation. Operations run in order.
enum QueuedOperation {
    Write(Write),
    /// The writes in doubt are appended, but their sync has found no room.
    Sync,
    Compact(LogBase),
    Rewrite(Vec<Entry>),
}

/// An operation that was begun and may be on the disk or not.
enum InDoubt {
    Writes(Vec<Write>),
    /// The part of a snapshot's write that comes before the snapshot, which waits for room: the
    /// vote, and that the log ends before this index.
    BeforeSnapshot(Option<HardState>, LogIndex),
    Compaction(LogBase),
}

/// The result of an operation of the log.
pub enum StoreProgress {
    /// Some of the data is durable.
    Done,
    /// All of it must wait for free space on the disk.
    NoSpace,
}

impl WalStore {
    /// Creates the store of a node that is configured with these members, on an empty disk.
    pub fn empty(id: NodeId, seed: u64, membership: Membership, segment_bytes: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut config = WalConfig::new("simulated", "simulation", id, membership.clone());
        config.segment_bytes = segment_bytes;
        config.batch_bytes = [1, 2_000, 1 << 20][random.usize(..3)];
        // Segments are allocated always, at times, or hardly ever.
        config.long_batch_bytes = [0, 600, 128 << 10][(seed % 3) as usize];
        Self {
            sim: SimDisk::new(seed),
            config,
            random,
            log: None,
            durable: Durable::empty(membership),
            queue: VecDeque::new(),
            receipts: VecDeque::new(),
            unsure: None,
            made: Vec::new(),
            half_made: Vec::new(),
            suspect: false,
            harmless: BenignDamage::default(),
            newest_unsure: false,
            may_resurface: false,
            settled: true,
            unreadable: false,
            tail_rotten: false,
            ended_with_sync_marker: false,
            copies: Vec::new(),
            preallocated: None,
            scrub: None,
            cuts_seen: 0,
            newest_segment: 0,
            starts: 0,
            recovery_report: RecoveryReport::default(),
            tally: StoreStats::default(),
        }
    }

    fn log(&mut self) -> &mut Log {
        self.log.as_mut().expect("a node that runs has its log open")
    }

    /// The number of queued operations.
    pub fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// Whether the next operation is a snapshot that replaces the log.
    pub fn installs_next(&self) -> bool {
        matches!(self.queue.front(), Some(QueuedOperation::Write(write)) if write.snapshot().is_some())
    }

    /// Undetected damage: whether something was damaged that may be needed, and no start has read
    /// it since.
    pub fn has_undetected_damage(&self) -> bool {
        self.suspect
    }

    /// Whether anything was damaged that no start has read since.
    pub fn is_damaged(&self) -> bool {
        self.suspect || self.harmless.unseen
    }

    /// Permanent failure: whether the error comes from unreadable data. Then no start will succeed.
    pub fn is_permanent(&self, error: &OpenError) -> bool {
        self.unreadable && matches!(error, OpenError::Io { doing: "read", .. })
    }

    /// Fault count: how many operations have failed because of an injected fault or a full disk.
    pub fn fault_count(&self) -> u64 {
        let stats = self.sim.stats();
        stats.read_errors
            + stats.write_errors
            + stats.sync_errors
            + stats.name_errors
            + stats.operations_cut
            + stats.space_refusals
    }

    /// Whether this snapshot is stored, as far as the store knows.
    pub fn holds_snapshot(&self, id: SnapshotId) -> bool {
        let held = self.log.as_ref().map(|log| log.snapshots().held());
        held.is_some_and(|held| held.iter().any(|snapshot| snapshot.id() == id))
    }

    /// Takes the receipts for durable writes, in order.
    pub fn take_receipts(&mut self) -> impl Iterator<Item = Receipt> + use<> {
        std::mem::take(&mut self.receipts).into_iter()
    }

    /// Runs the next operation: up to `writes_max` writes as one batch with one sync, or one other
    /// operation.
    pub fn work(&mut self, writes_max: usize) -> Result<StoreProgress, WalError> {
        let progress = match self.queue.pop_front() {
            None => Ok(StoreProgress::Done),
            Some(QueuedOperation::Write(first)) => {
                let batch = self.take_batch(first, writes_max);
                self.write_or_requeue(batch)
            }
            Some(QueuedOperation::Sync) => self.sync_batch(),
            Some(QueuedOperation::Compact(base)) => self.compact_log(base),
            Some(QueuedOperation::Rewrite(entries)) => self.rewrite_entries(&entries),
        };
        self.preallocate_segment();
        self.fail_if_power_lost(progress)
    }

    /// Builds a batch: writes that are queued together share a sync. A snapshot begins a batch.
    fn take_batch(&mut self, first: Write, writes_max: usize) -> Vec<Write> {
        let mut batch = vec![first];
        while batch.len() < writes_max {
            match self.queue.pop_front() {
                Some(QueuedOperation::Write(write)) if write.snapshot().is_none() => {
                    batch.push(write);
                }
                other => {
                    other.into_iter().for_each(|job| self.queue.push_front(job));
                    break;
                }
            }
        }
        batch
    }

    /// Writes a batch. On a full disk the writes wait, except those before the first that needs
    /// room.
    fn write_or_requeue(&mut self, mut batch: Vec<Write>) -> Result<StoreProgress, WalError> {
        let appended = self.log().append(&batch);
        if !appended.as_ref().is_err_and(WalError::is_no_space) {
            self.made.extend(batch[0].snapshot().cloned());
            self.unsure = Some(InDoubt::Writes(batch));
            appended?;
            return self.sync_batch();
        }
        if let Some(snapshot) = batch[0].snapshot() {
            self.unsure = Some(InDoubt::BeforeSnapshot(batch[0].hard_state(), snapshot.index()));
        }
        let modest = batch.iter().position(has_commands_or_snapshot).unwrap_or_default();
        for write in batch.drain(modest..).rev() {
            self.queue.push_front(QueuedOperation::Write(write));
        }
        if batch.is_empty() { Ok(StoreProgress::NoSpace) } else { self.write_or_requeue(batch) }
    }

    /// Makes the appended batch durable.
    fn sync_batch(&mut self) -> Result<StoreProgress, WalError> {
        let replaces_log =
            matches!(&self.unsure, Some(InDoubt::Writes(batch)) if batch[0].snapshot().is_some());
        let segments = if replaces_log { self.segment_count() } else { 0 };
        match self.log().sync() {
            Err(error) if error.is_no_space() => {
                self.queue.push_front(QueuedOperation::Sync);
                return Ok(StoreProgress::NoSpace);
            }
            synced => synced?,
        }
        let Some(InDoubt::Writes(batch)) = self.unsure.take() else {
            unreachable!("a sync follows its append");
        };
        self.tally.batches += 1;
        for write in batch {
            self.durable.write(&write);
            self.receipts.push_back(write.into_receipt());
        }
        if replaces_log {
            self.newest_unsure = false;
            self.count_dropped_segments(segments);
        }
        Ok(StoreProgress::Done)
    }

    fn compact_log(&mut self, base: LogBase) -> Result<StoreProgress, WalError> {
        let segments = self.segment_count();
        match self.log().compact(&base) {
            Ok(()) => {
                self.durable.compact(base);
                self.count_dropped_segments(segments);
                Ok(StoreProgress::Done)
            }
            Err(error) => {
                self.unsure = Some(InDoubt::Compaction(base));
                Err(error)
            }
        }
    }

    /// Writes damaged entries again. If there is no room or the log has changed meanwhile, the next
    /// scrub finds the damage again.
    fn rewrite_entries(&mut self, entries: &[Entry]) -> Result<StoreProgress, WalError> {
        match self.log().rewrite(entries) {
            Ok(()) => self.tally.rewritten += 1,
            Err(WalError::Refused { .. }) => self.tally.rewrites_refused += 1,
            Err(error) if error.is_no_space() => {}
            Err(error) => return Err(error),
        }
        Ok(StoreProgress::Done)
    }

    /// Preallocates the log's next segment, as a background thread would.
    fn preallocate_segment(&mut self) {
        let Some(log) = &mut self.log else { return };
        match self.preallocated.take().map(PreallocationJob::run) {
            Some(Ok(preallocated)) => log.offer_preallocated(preallocated),
            Some(Err(_)) => log.on_preallocation_failure(),
            None => self.preallocated = log.preallocation_wanted(),
        }
    }

    /// Writes a sync marker after the end of the log, which was idle for a while.
    pub fn write_sync_marker(&mut self) -> Result<(), WalError> {
        self.tally.sync_markers += 1;
        let marked = self.log().write_sync_marker();
        self.fail_if_power_lost(marked)
    }

    /// Takes one step of a scrub: finds the next file to read, or reads it and reports the repair.
    pub fn scrub(&mut self) -> Result<Repair, WalError> {
        let Some(job) = self.scrub.take() else {
            self.scrub = self.log().next_scrub();
            return Ok(Repair::None);
        };
        let Some(scrubbed) = job.run(|_| true) else { return Ok(Repair::None) };
        self.tally.scrubs += 1;
        self.tally.damage_scrubbed += u64::from(scrubbed.damage().is_some());
        let repair = self.log().on_scrub_result(&scrubbed);
        self.fail_if_power_lost(repair)
    }

    /// Fails every operation after a power failure, whatever the operation itself returned.
    fn fail_if_power_lost<T>(&mut self, outcome: Result<T, WalError>) -> Result<T, WalError> {
        if self.has_lost_power() { outcome.and(Err(WalError::Poisoned)) } else { outcome }
    }

    /// Power loss: whether the power has failed in this boot.
    pub fn has_lost_power(&self) -> bool {
        self.sim.stats().operations_cut > self.cuts_seen
    }

    fn segment_numbers(&self) -> impl Iterator<Item = u64> {
        let number = |name: String| {
            name.strip_prefix("segment-").and_then(|rest| rest.split_once('-')?.1.parse().ok())
        };
        self.sim.names().into_iter().filter_map(number)
    }

    fn segment_count(&self) -> u64 {
        self.segment_numbers().count() as u64
    }

    fn count_dropped_segments(&mut self, before: u64) {
        self.tally.segments_dropped += before.saturating_sub(self.segment_count());
    }

    /// Counts the segments that were created since the last call.
    pub fn note_rolls(&mut self) {
        let newest = self.segment_numbers().max().unwrap_or(0);
        self.tally.rolls += newest.saturating_sub(self.newest_segment);
        self.newest_segment = newest;
    }
}

/// Whether the log counts this write as bulk, which may not use the room that is reserved for
/// votes.
fn has_commands_or_snapshot(write: &Write) -> bool {
    let is_command = |entry: &Entry| matches!(entry.payload, Payload::Command(_));
    write.snapshot().is_some() || write.entries().iter().any(is_command)
}
