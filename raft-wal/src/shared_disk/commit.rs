//! Group commit for the journal: the first log that needs a sync does it for all that wait.

use std::collections::VecDeque;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use raft_env::sync::wait_while;

use super::{Descriptor, SharedDiskStats, lock};
use crate::format::journal::JournalRecord;

/// A request to make something durable in the journal.
pub(super) enum SyncRequest {
    /// Bytes written to a file, in pieces with their offsets.
    Written {
        file: String,
        pieces: Vec<(u64, Vec<u8>)>,
        /// To sync the file itself later.
        handle: Arc<Descriptor>,
    },
    /// Checkpoint: the file itself was synced, so all earlier records about it are obsolete.
    Settled { file: String },
}

impl SyncRequest {
    pub(super) fn journal_records<'a>(&'a self) -> impl Iterator<Item = JournalRecord<'a>> {
        let (file, pieces, settled) = match self {
            Self::Written { file, pieces, .. } => (file, pieces.as_slice(), None),
            Self::Settled { file } => (file, [].as_slice(), Some(JournalRecord::Settled { file })),
        };
        let written = move |(offset, bytes): &'a (u64, Vec<u8>)| JournalRecord::Written {
            file,
            offset: *offset,
            bytes,
        };
        pieces.iter().map(written).chain(settled)
    }

    pub(super) fn encoded_len(&self) -> u64 {
        self.journal_records().map(|record| record.encoded_len()).sum()
    }
}

/// The group commit queue of the journal.
pub(super) struct GroupCommit {
    state: Mutex<State>,
    changed: Condvar,
    batch_bytes_max: u64,
}

type Listener = Box<dyn Fn(&str) + Send + Sync>;

struct State {
    /// Why nothing is written any more, after a failure.
    failed: Option<String>,
    listener: Option<Listener>,
    queue: VecDeque<SyncRequest>,
    /// The number of requests so far, and how many of them are durable.
    queued: u64,
    durable: u64,
    /// A thread syncs, or is about to.
    syncing: bool,
    /// How many of the logs in the last sync have not sent their next request yet.
    away: usize,
    last_end: Instant,
    last_took: Duration,
    stats: SharedDiskStats,
}

impl GroupCommit {
    /// Creates a queue. At most this many bytes of records share a sync, except for a single longer
    /// one.
    pub(super) fn new(batch_bytes_max: u64) -> Self {
        let state = State {
            failed: None,
            listener: None,
            queue: VecDeque::new(),
            queued: 0,
            durable: 0,
            syncing: false,
            away: 0,
            last_end: raft_env::now(),
            last_took: Duration::ZERO,
            stats: SharedDiskStats::default(),
        };
        Self { state: Mutex::new(state), changed: Condvar::new(), batch_bytes_max }
    }

    /// The longest record worth writing twice: to the journal and to its file.
    pub(super) fn max_journaled_write_bytes(&self) -> u64 {
        self.batch_bytes_max / 2
    }

    /// Fails if any operation failed before.
    pub(super) fn check_not_failed(&self) -> io::Result<()> {
        lock(&self.state).check_not_failed()
    }

    /// Ends all writing, with the reason.
    pub(super) fn poison(&self, why: &io::Error) {
        lock(&self.state).fail(why);
        self.changed.notify_all();
    }

    pub(super) fn on_failure(&self, listener: Listener) {
        let State { failed, listener: first, .. } = &mut *lock(&self.state);
        if first.is_none() {
            failed.iter().for_each(|why| listener(why));
            *first = Some(listener);
        }
    }

    pub(super) fn count_file_sync(&self) {
        lock(&self.state).stats.file_syncs += 1;
    }

    pub(super) fn stats(&self) -> SharedDiskStats {
        lock(&self.state).stats
    }

    /// Returns when the record is durable. `sync` writes records and makes them durable. One of the
    /// waiting threads calls it for all.
    pub(super) fn commit(
        &self,
        record: SyncRequest,
        sync: impl Fn(&[SyncRequest]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut state = lock(&self.state);
        state.check_not_failed()?;
        state.queue.push_back(record);
        state.queued += 1;
        state.stats.requests += 1;
        let ticket = state.queued;
        if state.away > 0 {
            state.away -= 1;
            self.changed.notify_all();
        }
        while state.durable < ticket {
            state.check_not_failed()?;
            if state.syncing {
                drop(state);
                let waits = |state: &mut State| {
                    state.syncing && state.durable < ticket && state.failed.is_none()
                };
                state = wait_while(&self.changed, &self.state, None, waits);
                continue;
            }
            state.syncing = true;
            state = self.wait_for_stragglers(state);
            let batch = state.take_batch(self.batch_bytes_max);
            drop(state);
            let begin = raft_env::now();
            // A panic is a bug, but the waiting threads must still learn of it.
            let outcome = catch_unwind(AssertUnwindSafe(|| sync(&batch)));
            let outcome = outcome.unwrap_or_else(|_| Err(io::Error::other("a panic")));
            state = lock(&self.state);
            state.on_synced(&batch, begin, outcome);
            self.changed.notify_all();
        }
        Ok(())
    }

    /// Waits a moment for logs that shared the last sync. Under load, each log returns with its
    /// next batch just after a sync has ended, and would find that the next one has just begun
    /// without it. Waiting at most half the time of a sync saves a whole one. Logs that were not in
    /// the last sync are not waited for.
    fn wait_for_stragglers<'a>(&'a self, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        let until = state.last_end + state.last_took / 2;
        let left = until.saturating_duration_since(raft_env::now());
        if state.away == 0 || left.is_zero() {
            return state;
        }
        let are_away = |state: &mut State| state.away > 0 && state.failed.is_none();
        drop(state);
        wait_while(&self.changed, &self.state, Some(left), are_away)
    }
}

impl State {
    fn fail(&mut self, why: &io::Error) {
        if self.failed.is_none() {
            let why = self.failed.insert(why.to_string());
            self.listener.iter().for_each(|tell| tell(why));
        }
    }

    fn check_not_failed(&self) -> io::Result<()> {
        match &self.failed {
            None => Ok(()),
            Some(why) => Err(io::Error::other(format!("the disk of all groups has failed: {why}"))),
        }
    }

    fn take_batch(&mut self, bytes_max: u64) -> Vec<SyncRequest> {
        let mut bytes = 0;
        let fits = |queued: &&SyncRequest| {
            let is_first = bytes == 0;
            bytes += queued.encoded_len();
            is_first || bytes <= bytes_max
        };
        let count = self.queue.iter().take_while(fits).count();
        self.queue.drain(..count).collect()
    }

    fn on_synced(&mut self, batch: &[SyncRequest], begin: Instant, outcome: io::Result<()>) {
        self.syncing = false;
        match outcome {
            Ok(()) => {
                self.durable += batch.len() as u64;
                self.away = batch.len();
                self.last_end = raft_env::now();
                self.last_took = self.last_end - begin;
                self.stats.syncs += 1;
                self.stats.bytes += batch.iter().map(SyncRequest::encoded_len).sum::<u64>();
            }
            Err(error) => self.fail(&error),
        }
    }
}
