//! The stored commit indexes of a directory. **No write waits for this
//! file**: it has a thread of its own, and a node without its record only knows less after a restart.
//!
//! It is no part of the log, so that releases which do not know it still open the directory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_core::{DurableCommit, GroupId};
use raft_env::pool::{Pool, Step, Waker, Worker};
use raft_env::sync::lock;

use crate::disk::{Disk, NamedFile, remove, sync_directory};
use crate::error::{DiskError, OpenError};
use crate::format::commit::{CommitRecord, RECORD_BYTES};

const COMMIT_FILE: &str = "COMMITTED";
const TEMPORARY_FILE: &str = "COMMITTED.tmp";

/// Enough for a million groups. It guards against a wrong length.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The least time between two writes. A record that is written survives a crash of the process.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// The time from a write to its sync. It is longer, because a sync competes with those of the log.
const SYNC_DELAY: Duration = Duration::from_secs(1);

/// The pause after a failure, as on a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The place where one log stores its commit index.
pub struct CommitSlot {
    table: Arc<Mutex<Table>>,
    writer: Waker,
    place: usize,
    group: GroupId,
    log: u128,
}

impl CommitSlot {
    /// What this log has stored last, for [`Node::restore_commit`](raft_core::Node::restore_commit).
    /// After a repair, the log may lack that entry.
    #[must_use]
    pub fn stored(&self) -> Option<DurableCommit> {
        lock(&self.table).records[self.place].filter(|it| it.log == self.log).map(|it| it.commit)
    }

    /// Has a [`Node::durable_commit`](raft_core::Node::durable_commit) written within a tenth of a
    /// second and synced a second later, or when the log closes. Does not wait for the disk.
    pub fn store(&self, commit: DurableCommit) {
        let Self { place, group, log, .. } = *self;
        let mut table = lock(&self.table);
        table.records[place] = Some(CommitRecord { group, log, commit });
        let was_written = table.unwritten.is_none();
        table.mark_unwritten(place..place + 1);
        drop(table);
        if was_written {
            self.writer.wake();
        }
    }
}

/// The file of one directory. It is read, and gets its thread, when the first slot is wanted.
pub(crate) struct CommitFile {
    disks: Disks,
    table: Arc<Mutex<Table>>,
    writer: Mutex<Option<Worker>>,
}

#[derive(Clone)]
struct Disks {
    /// Its errors end no log.
    file: Arc<dyn Disk>,
    /// That of the log: the system reports a failed sync of the directory to only one caller.
    directory: Arc<dyn Disk>,
}

/// The content that the file is to have.
#[derive(Default)]
struct Table {
    records: Vec<Option<CommitRecord>>,
    places: BTreeMap<GroupId, usize>,
    /// It covers all records that have changed since the last write.
    unwritten: Option<Range<usize>>,
    is_closed: bool,
}

impl CommitFile {
    pub(crate) fn new(file: Arc<dyn Disk>, directory: Arc<dyn Disk>) -> Self {
        Self { disks: Disks { file, directory }, table: Arc::default(), writer: Mutex::default() }
    }

    /// The first call waits for the disk.
    pub(crate) fn slot(&self, group: GroupId, log: u128) -> Result<CommitSlot, OpenError> {
        let mut running = lock(&self.writer);
        let writer = match &mut *running {
            Some(writer) => writer,
            none => none.insert(self.start()?),
        };
        let (table, writer) = (Arc::clone(&self.table), writer.waker().clone());
        let place = lock(&table).place_of(group);
        Ok(CommitSlot { table, writer, place, group, log })
    }

    fn start(&self) -> Result<Worker, DiskError> {
        let pool = Pool::fixed("wal-commit", 1)
            .map_err(DiskError::context("start", "the threads of the log"))?;
        for record in read_records(self.disks.file.as_ref()) {
            let mut table = lock(&self.table);
            let place = table.place_of(record.group);
            table.records[place] = Some(record);
        }
        let mut writer = Writer {
            disks: self.disks.clone(),
            table: Arc::clone(&self.table),
            file: None,
            next_write: raft_env::now(),
            sync_due: None,
            has_failed: false,
        };
        Ok(pool.worker(move || writer.step()))
    }

    /// Writes and syncs what is left, and ends the thread.
    pub(crate) fn close(&self) {
        lock(&self.table).is_closed = true;
        if let Some(writer) = &*lock(&self.writer) {
            writer.join();
        }
    }
}

fn read_records(disk: &dyn Disk) -> Vec<CommitRecord> {
    match NamedFile::read(disk, COMMIT_FILE, FILE_BYTES_MAX) {
        Ok((bytes, _)) => bytes.as_chunks().0.iter().filter_map(CommitRecord::decode).collect(),
        Err(error) => {
            if !error.is_not_found() {
                tracing::warn!(%error, "starts without the stored commit index");
            }
            Vec::new()
        }
    }
}

impl Table {
    fn place_of(&mut self, group: GroupId) -> usize {
        *self.places.entry(group).or_insert_with(|| {
            self.records.push(None);
            self.records.len() - 1
        })
    }

    fn mark_unwritten(&mut self, places: Range<usize>) {
        let earlier = self.unwritten.take().unwrap_or(places.clone());
        self.unwritten = Some(earlier.start.min(places.start)..earlier.end.max(places.end));
    }
}

struct Writer {
    disks: Disks,
    table: Arc<Mutex<Table>>,
    /// `None` before the first write, and after a failure.
    file: Option<NamedFile>,
    next_write: Instant,
    sync_due: Option<Instant>,
    has_failed: bool,
}

impl Writer {
    fn step(&mut self) -> Step {
        let (now, is_closed) = (raft_env::now(), lock(&self.table).is_closed);
        let is_due = |due: Instant| is_closed || due <= now;
        let mut outcome = if is_due(self.next_write) { self.write(now) } else { Ok(()) };
        if self.sync_due.take_if(|due| is_due(*due)).is_some() {
            outcome = outcome.and_then(|()| self.file.iter().try_for_each(NamedFile::sync));
        }
        if let Err(error) = outcome {
            self.on_failure(&error);
        }
        if is_closed {
            return Step::Done;
        }
        let write_due = lock(&self.table).unwritten.is_some().then_some(self.next_write);
        Step::Wait(write_due.into_iter().chain(self.sync_due).min())
    }

    fn write(&mut self, now: Instant) -> Result<(), DiskError> {
        let mut table = lock(&self.table);
        let Some(unwritten) = table.unwritten.take() else { return Ok(()) };
        let places = if self.file.is_some() { unwritten } else { 0..table.records.len() };
        let records = table.records[places.clone()].to_vec();
        drop(table);
        let encode = |it: Option<CommitRecord>| it.map_or([0; RECORD_BYTES], CommitRecord::encode);
        let bytes = Vec::from_iter(records.into_iter().map(encode)).into_flattened();
        self.next_write = now + WRITE_INTERVAL;
        if let Some(file) = &self.file {
            self.sync_due.get_or_insert(now + SYNC_DELAY);
            return file.write(&bytes, (places.start * RECORD_BYTES) as u64);
        }
        self.file = Some(self.replace_file(&bytes)?);
        self.has_failed = false;
        Ok(())
    }

    /// A new file leaves bad sectors behind, and pages that a failed sync has dropped.
    fn replace_file(&self, bytes: &[u8]) -> Result<NamedFile, DiskError> {
        let disk = self.disks.file.as_ref();
        remove(disk, TEMPORARY_FILE)?;
        let mut file = NamedFile::create(disk, TEMPORARY_FILE.to_owned())?;
        let renamed = (file.write(bytes, 0))
            .and_then(|()| file.sync())
            .and_then(|()| file.rename(disk, COMMIT_FILE.to_owned()));
        renamed.inspect_err(|_| drop(remove(disk, TEMPORARY_FILE)))?;
        sync_directory(self.disks.directory.as_ref()).map(|()| file)
    }

    fn on_failure(&mut self, error: &DiskError) {
        if !std::mem::replace(&mut self.has_failed, true) {
            tracing::warn!(%error, "cannot store the commit index, and keeps trying");
        }
        (self.file, self.sync_due) = (None, None);
        self.next_write = raft_env::now() + RETRY_PAUSE;
        lock(&self.table).mark_unwritten(0..0);
    }
}

#[cfg(test)]
mod tests;
