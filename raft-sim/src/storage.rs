//! The storage of a member in the test cluster, which survives its crashes.
//!
//! There are two kinds of storage. [`memory::Disk`] is for golden scripts: each write completes
//! when the script says so, in any order. [`shipping::Store`] is for the simulation: the production
//! `raft_wal::internal::Log` over a simulated disk. For both, [`durable::Durable`] is the data that would
//! survive a crash now.

pub mod durable;
pub mod memory;
pub mod shipping;

use bytes::Bytes;
use raft_core::{ChunkOrder, Entry, Incoming, LogBase, Restored, Snapshot, SnapshotId, Write};
use raft_wal::{OpenError, WalError};

use durable::Durable;

/// The storage of a member, as the driver of a node uses it.
pub trait Storage {
    /// The data that would survive a crash at this moment: everything that was acknowledged, and
    /// nothing that was not begun.
    fn durable(&self) -> &Durable;

    /// Entries that were queued and may or may not be durable yet.
    fn pending(&self) -> impl Iterator<Item = &Entry>;

    /// Boots the node: opens the storage, and recovers its data.
    fn start(&mut self) -> Result<Restored, OpenError>;

    /// Stops the node, as a crash does. Data that was not durable is lost, or the next start may
    /// find it.
    fn stop(&mut self);

    /// Queues a write, to be made durable later.
    fn enqueue(&mut self, write: Write);

    /// Queues the compaction of the log up to this base.
    fn compact(&mut self, base: LogBase);

    /// Queues all entries after the index that a repair named, to be written again, in the order of
    /// the writes.
    fn rewrite(&mut self, entries: Vec<Entry>);

    /// Saves a snapshot of the state machine durably.
    fn keep(&mut self, base: LogBase, bytes: &Bytes) -> Result<Snapshot, WalError>;

    /// Reads a chunk of a snapshot for a peer.
    fn read_chunk(&mut self, order: &ChunkOrder) -> Result<Option<Bytes>, WalError>;

    /// Carries out an operation on an arriving snapshot, and returns how much of it is stored.
    fn store(&mut self, incoming: Incoming) -> Result<Option<(SnapshotId, u64)>, WalError>;

    /// The content of a snapshot that is held or has arrived.
    fn content(&mut self, snapshot: &Snapshot) -> Result<Vec<u8>, WalError>;
}
