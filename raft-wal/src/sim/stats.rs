//! The counts of a simulated disk.

/// The counts of a disk since its creation. A test campaign uses them to prove that its faults
/// occurred, so they count the faults that happened, not those that were requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SimStats {
    /// Operations that change something: create, write, sync, rename, remove, sync of the
    /// directory.
    pub operations: u64,
    /// Successful [allocations](crate::DiskFile::allocate).
    pub allocations: u64,
    /// Syncs of a file after one of its syncs had failed: a correct log does none.
    pub syncs_after_failure: u64,
    /// Writes that were cut short: [by request](super::SimDisk::shorten_writes), or for lack of
    /// space.
    pub short_writes: u64,
    /// Reads that were cut short by request.
    pub short_reads: u64,
    /// Injected errors of listing, opening and reading.
    pub read_errors: u64,
    /// Injected errors of writing.
    pub write_errors: u64,
    /// Injected errors of syncing a file.
    pub sync_errors: u64,
    /// Injected errors of creating, renaming and removing files and of syncing the directory.
    pub name_errors: u64,
    /// Operations that were interrupted.
    pub interruptions: u64,
    /// Operations that were made slower.
    pub slow_operations: u64,
    /// Operations that failed with a full disk.
    #[doc(alias = "ENOSPC")]
    pub space_refusals: u64,
    /// Writes that lost something without an error.
    pub lost_writes: u64,
    /// Writes with a sector that went to another place without an error.
    pub misplaced_writes: u64,
    /// Reads and writes that hit an [unreadable](super::Corruption::Unreadable) sector.
    pub unreadable_hits: u64,
    /// Damages at rest that changed what reads return.
    pub damages: u64,
    /// Operations at which the power failed.
    pub operations_cut: u64,
    /// Power cuts, at an operation or between operations.
    pub power_cuts: u64,
    /// Unsynced sectors that survived power cuts.
    pub sectors_kept: u64,
    /// Unsynced sectors that power cuts lost.
    pub sectors_lost: u64,
    /// Files that kept some unsynced sectors in a power cut, and lost others.
    pub files_torn: u64,
    /// The torn files whose space was allocated.
    pub allocated_files_torn: u64,
    /// Unsynced name changes that survived power cuts.
    pub names_kept: u64,
    /// Unsynced name changes that power cuts lost.
    pub names_lost: u64,
}
