//! raft-wal: the log alone, and the log with its writer thread.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread::sleep;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Entry, LogIndex, Membership, NodeId, Payload, Term, Timestamp, Write};
use raft_wal::internal::Log;
use raft_wal::{Completion, Opened, Wal, WalConfig};
use tempfile::TempDir;

use crate::counting::{CountingDisk, Syncs};
use crate::{Cost, Side, directory, measure};

/// A log with the default sizes in this directory.
pub fn config(directory: &Path) -> WalConfig {
    let node = NodeId::new(1).expect("not zero");
    let members = Membership::new([node]).expect("one member");
    WalConfig::new(directory, "bench", node, members)
}

/// Entries at growing indexes, which repeat the same commands.
pub struct Entries {
    commands: Vec<Bytes>,
    last: u64,
}

impl Entries {
    /// Entries for an empty log.
    pub fn new(commands: Vec<Bytes>) -> Self {
        Self { commands, last: 0 }
    }

    /// The next entry.
    pub fn next_entry(&mut self) -> Entry {
        let command = self.commands[self.last as usize % self.commands.len()].clone();
        self.last += 1;
        Entry {
            index: LogIndex(self.last),
            term: Term(1),
            timestamp: Timestamp(self.last),
            payload: Payload::Command(command),
        }
    }

    /// This many writes of one entry each.
    pub fn writes(&mut self, count: usize) -> Vec<Write> {
        (0..count).map(|_| Write::detached(None, None, vec![self.next_entry()])).collect()
    }

    /// One write with this many entries, as a node hands it out.
    pub fn one_write(&mut self, count: usize) -> Vec<Write> {
        vec![Write::detached(None, None, (0..count).map(|_| self.next_entry()).collect())]
    }
}

/// [`Log`] on one thread.
pub struct Synchronous {
    log: Log,
    syncs: Syncs,
    entries: Entries,
    _directory: TempDir,
}

impl Synchronous {
    /// Opens an empty log.
    pub fn new(commands: Vec<Bytes>) -> Self {
        let directory = directory();
        let (disk, syncs) = CountingDisk::open(directory.path());
        let opened = Log::open(Arc::new(disk), &config(directory.path()));
        let log = opened.expect("the directory is new").log;
        Self { log, syncs, entries: Entries::new(commands), _directory: directory }
    }
}

impl Side for Synchronous {
    fn run(&mut self, batches: usize, records: usize) -> Cost {
        // In a `Wal` a separate thread does this.
        if let Some(job) = self.log.preallocation_wanted() {
            self.log.offer_preallocated(job.run().expect("there is room"));
        }
        let batches: Vec<_> = (0..batches).map(|_| self.entries.one_write(records)).collect();
        measure(
            &batches,
            || self.syncs.count(),
            |batch| {
                self.log.append(batch).expect("the disk works");
                self.log.sync().expect("the disk works");
            },
            || {},
        )
    }
}

/// The way in which the commands of a batch reach the writer thread.
#[derive(Clone, Copy)]
pub enum Handover {
    /// Each command has its own write.
    Each,
    /// One write has all commands.
    Together,
}

/// [`Wal`]: submits a batch and waits for all its receipts.
pub struct Threaded {
    wal: Wal,
    /// The number of receipts to wait for.
    wanted: Arc<AtomicU64>,
    /// Signals that the last of them has arrived.
    done: Receiver<()>,
    handover: Handover,
    syncs: Syncs,
    entries: Entries,
    _directory: TempDir,
}

impl Threaded {
    /// Opens an empty log.
    pub fn new(commands: Vec<Bytes>, handover: Handover) -> Self {
        let directory = directory();
        let (disk, syncs) = CountingDisk::open(directory.path());
        let (tell, done) = channel();
        let wanted = Arc::new(AtomicU64::new(0));
        let (all, mut came) = (Arc::clone(&wanted), 0);
        // Receipts arrive in order, so the last one covers the whole batch.
        let on_completion = move |completion| match completion {
            Completion::Durable(_) => {
                came += 1;
                if came == all.load(Ordering::Relaxed) {
                    tell.send(()).expect("the benchmark waits for it");
                }
            }
            other => panic!("the disk works, but: {other:?}"),
        };
        let opened = Wal::open_on(Arc::new(disk), config(directory.path()), on_completion);
        let Opened { wal, .. } = opened.expect("the directory is new");
        let entries = Entries::new(commands);
        Self { wal, wanted, done, handover, syncs, entries, _directory: directory }
    }
}

impl Side for Threaded {
    fn run(&mut self, batches: usize, records: usize) -> Cost {
        let batch = |_| match self.handover {
            Handover::Each => self.entries.writes(records),
            Handover::Together => self.entries.one_write(records),
        };
        let batches: Vec<_> = (0..batches).map(batch).collect();
        measure(
            batches,
            || self.syncs.count(),
            |batch| {
                self.wanted.fetch_add(batch.len() as u64, Ordering::Relaxed);
                batch.into_iter().for_each(|write| self.wal.submit(write));
                self.done.recv().expect("the writer lives");
            },
            // Wait for the log's sync marker, and for a segment that it may be preparing.
            || sleep(Duration::from_millis(60)),
        )
    }
}
