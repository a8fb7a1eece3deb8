//! The cost of operations on a simulated disk, in simulated time.

use super::fault::Operation;

/// The cost of one operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Nanoseconds for each operation, independent of its size.
    pub operation_ns: u64,
    /// Additional nanoseconds for each KiB, in proportion for a part of one.
    pub kib_ns: u64,
}

impl Cost {
    pub(super) fn transfer_time_ns(self, bytes: usize) -> u64 {
        self.kib_ns.saturating_mul(bytes as u64) / 1024
    }
}

/// The latency of a disk. The disk has no clock: it adds up the costs, and the simulation adds the
/// result of [`SimDisk::take_cost`](super::SimDisk::take_cost) to its own time.
///
/// By default, operations cost nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The cost of reads.
    pub read: Cost,
    /// The cost of writes, which only go to the cache of the system; per byte written.
    pub write: Cost,
    /// The cost of syncing a file; per byte that had to be written, in whole sectors.
    pub sync: Cost,
    /// Metadata latency: the cost of listing, creating, opening, renaming and removing files.
    pub metadata_ns: u64,
    /// The cost of syncing the directory.
    pub sync_directory_ns: u64,
}

impl Latency {
    /// The cost of an operation, without the cost of its bytes.
    pub(super) fn base_latency_ns(&self, operation: Operation) -> u64 {
        match operation {
            Operation::Read => self.read.operation_ns,
            Operation::Write => self.write.operation_ns,
            Operation::Sync => self.sync.operation_ns,
            Operation::SyncDirectory => self.sync_directory_ns,
            Operation::List
            | Operation::Create
            | Operation::Open
            | Operation::Rename
            | Operation::Remove => self.metadata_ns,
        }
    }
}
