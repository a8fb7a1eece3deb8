//! The faults of a simulated disk: what fails, when, and where.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

/// An operation of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Listing the names.
    List,
    /// Creating a file.
    Create,
    /// Opening a file that exists.
    Open,
    /// Reading from a file.
    Read,
    /// Writing into a file, or allocating its space.
    Write,
    /// Making a file durable.
    Sync,
    /// Renaming a file.
    Rename,
    /// Removing a file.
    Remove,
    /// Making the names durable.
    SyncDirectory,
}

impl Operation {
    /// Mutating operations, which [`SimStats::operations`](super::SimStats::operations) counts.
    pub const MUTATING: &[Self] =
        &[Self::Create, Self::Write, Self::Sync, Self::Rename, Self::Remove, Self::SyncDirectory];

    /// Read-only operations.
    pub const READ_ONLY: &[Self] = &[Self::List, Self::Open, Self::Read];

    pub(super) fn is_mutation(self) -> bool {
        Self::MUTATING.contains(&self)
    }
}

/// A fault of a simulated disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// Power loss at this operation. The operation may have happened in part, and every later one
    /// fails until [`SimDisk::crash`](super::SimDisk::crash).
    PowerCut,
    /// This operation, of whatever kind, fails with an I/O error. A write or a name change may have
    /// happened in part. A failed sync writes some of the data, drops the rest and keeps it
    /// readable, as Linux does: a second sync succeeds and proves nothing.
    Error,
    /// This operation fails with [`Interrupted`](std::io::ErrorKind::Interrupted), and does
    /// nothing.
    Interrupted,
    /// Disk full from this operation on, until the boot ends or the test [frees
    /// space](super::SimDisk::free_space): every operation that needs space fails. For a disk of a
    /// fixed size use [`SimDisk::set_capacity`](super::SimDisk::set_capacity).
    #[doc(alias = "ENOSPC")]
    Full,
    /// This operation takes this much longer, and succeeds.
    /// [`SimDisk::take_cost`](super::SimDisk::take_cost) includes the time.
    Slow(Duration),
    /// The device loses this write without an error. Write and sync succeed, and reads return the
    /// data from the cache of the system until that is emptied, but the sectors on disk keep their
    /// old content. Writing them again repairs them. Other operations are not affected, and not
    /// counted.
    LostWrite,
    /// Like [`LostWrite`](Self::LostWrite), but for only one sector of the write, chosen at random.
    LostSector,
    /// Misdirected write: like [`LostSector`](Self::LostSector), but the sector overwrites another
    /// place of the same file at once. In a file of one sector it is only lost.
    MisdirectedInFile,
    /// Misdirected write into another file that has a name; otherwise like
    /// [`MisdirectedInFile`](Self::MisdirectedInFile). If no such file has durable data, the sector is
    /// only lost.
    MisdirectedInOther,
}

impl Fault {
    fn applies_to(self, operation: Operation) -> bool {
        match self {
            Self::LostWrite
            | Self::LostSector
            | Self::MisdirectedInFile
            | Self::MisdirectedInOther => operation == Operation::Write,
            _ => true,
        }
    }
}

/// A rule for which operations a fault hits. Pass it to
/// [`SimDisk::add_fault`](super::SimDisk::add_fault).
///
/// ```
/// use raft_wal::sim::{Fault, FaultRule, Operation, SimDisk};
///
/// let disk = SimDisk::new(7);
/// // The third sync of a segment fails, and one in a thousand writes of anything is lost.
/// disk.add_fault(FaultRule::new(Fault::Error).on(&[Operation::Sync]).files("segment-").after(2));
/// disk.add_fault(FaultRule::new(Fault::LostWrite).always().one_in(1000));
/// ```
#[derive(Clone, Debug)]
pub struct FaultRule {
    fault: Fault,
    operations: Vec<Operation>,
    prefix: String,
    after: u64,
    times: u64,
    one_in: u64,
    /// Whether [`SimDisk::inject`](super::SimDisk::inject) made the rule. Only the last such rule
    /// counts.
    pub(super) injected: bool,
}

impl FaultRule {
    /// A rule that hits the next operation that changes something, once.
    #[must_use]
    pub fn new(fault: Fault) -> Self {
        Self {
            fault,
            operations: Operation::MUTATING.to_vec(),
            prefix: String::new(),
            after: 0,
            times: 1,
            one_in: 1,
            injected: false,
        }
    }

    /// Hits only operations of these kinds, even kinds that change nothing.
    #[must_use]
    pub fn on(mut self, operations: &[Operation]) -> Self {
        self.operations = operations.to_vec();
        self
    }

    /// Hits only files whose name begins with this prefix at that moment; for a rename, either
    /// name. Listing or syncing the directory has no file, and a file without a name does not
    /// match.
    #[must_use]
    pub fn files(mut self, prefix: &str) -> Self {
        prefix.clone_into(&mut self.prefix);
        self
    }

    /// Lets this many matching operations succeed first. It does not count operations that another
    /// rule hits.
    #[must_use]
    pub fn after(mut self, operations: u64) -> Self {
        self.after = operations;
        self
    }

    /// Hits this many times instead of once.
    #[must_use]
    pub fn times(mut self, times: u64) -> Self {
        self.times = times;
        self
    }

    /// Hits until the faults end.
    #[must_use]
    pub fn always(self) -> Self {
        self.times(u64::MAX)
    }

    /// Hits each matching operation with a probability of one in `n` (0 counts as 1).
    #[must_use]
    pub fn one_in(mut self, n: u64) -> Self {
        self.one_in = n.max(1);
        self
    }

    /// The fault, if the rule hits this time. `random` draws a number.
    pub(super) fn maybe_trigger(&mut self, random: impl FnOnce() -> u64) -> Option<Fault> {
        if self.after > 0 {
            self.after -= 1;
            return None;
        }
        let hits = self.one_in == 1 || random().is_multiple_of(self.one_in);
        self.times -= u64::from(hits);
        hits.then_some(self.fault)
    }

    pub(super) fn is_active(&self) -> bool {
        self.times > 0
    }

    /// Whether the rule is about this operation. `names` are the names of the files.
    pub(super) fn matches(
        &self,
        operation: Operation,
        target: Target<'_>,
        names: &BTreeMap<String, u64>,
    ) -> bool {
        self.fault.applies_to(operation)
            && self.operations.contains(&operation)
            && (self.prefix.is_empty()
                || match target {
                    Target::Directory => false,
                    Target::Name(name) => name.starts_with(&self.prefix),
                    Target::Names(from, to) => {
                        from.starts_with(&self.prefix) || to.starts_with(&self.prefix)
                    }
                    Target::File(file) => {
                        let from_prefix = (Bound::Included(self.prefix.as_str()), Bound::Unbounded);
                        let names = names.range::<str, _>(from_prefix);
                        let mut hit = names.take_while(|(name, _)| name.starts_with(&self.prefix));
                        hit.any(|(_, named)| *named == file)
                    }
                })
    }
}

/// The target of an operation.
#[derive(Clone, Copy)]
pub(super) enum Target<'a> {
    Directory,
    Name(&'a str),
    /// Both names of a rename.
    Names(&'a str, &'a str),
    File(u64),
}
