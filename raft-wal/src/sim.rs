//! A simulated disk in memory, with the faults of a real one: for simulations and tests.
//!
//! [`SimDisk`] implements [`Disk`], so the real log runs on it unchanged, and so does any other
//! code that writes to a `Disk`. For every 512-byte sector it keeps the content that reads return
//! (the cache of the system) separate from the content that a power cut leaves. It also keeps names
//! separate from data.
//!
//! # Boots
//!
//! A *boot* is one run of the process under test. That code gets
//! [`SimDisk::for_this_boot`]; the test keeps the disk itself. [`SimDisk::crash`] is a power cut:
//! it keeps a random subset of the unsynced sectors and name changes. [`SimDisk::restart`] ends a
//! process: nothing is lost, but a later power cut may still lose what was never synced. Both end
//! all faults, and make all handles opened before return errors.
//!
//! ```
//! use std::sync::Arc;
//! use raft_core::{Membership, NodeId};
//! use raft_wal::{WalConfig, internal::Log, sim::SimDisk};
//!
//! let node = NodeId::new(1).expect("not zero");
//! let members = Membership::new([node])?;
//! let mut config = WalConfig::new("simulated", "demo", node, members);
//! config.segment_bytes = 64 << 10;
//! let disk = SimDisk::new(7);
//! let opened = Log::open(Arc::new(disk.for_this_boot()), &config)?;
//! assert!(opened.report.created);
//! disk.crash(); // the log of before only gets errors from now on
//! let opened = Log::open(Arc::new(disk.for_this_boot()), &config)?;
//! assert!(!opened.report.created);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Faults
//!
//! - *At every operation*: [`SimDisk::inject`] makes one fault happen after a number of operations
//!   that change something. To test every place, increase that number until a run ends before its
//!   fault.
//! - *Of a kind*: a [`FaultRule`] hits chosen [`Operation`]s of chosen files, once, several times,
//!   or with a probability: errors, interruptions, slowness, writes that the device loses or
//!   misplaces.
//! - *Space*: [`SimDisk::set_capacity`].
//! - *At rest*: [`Corruption`] to bytes, and files that are missing, renamed, duplicated.
//! - *Every power cut*: [`SimDisk::power_cuts`] forks the disk for every subset of the unsynced
//!   changes.
//!
//! ```
//! use raft_wal::{Disk, sim::SimDisk};
//!
//! let disk = SimDisk::new(7);
//! let file = disk.create("file")?;
//! file.write_at(&[1; 1024], 0)?;
//! let cuts = disk.power_cuts(100, 7);
//! // The name and each of two sectors survive or not.
//! assert!(cuts.is_exhaustive());
//! assert_eq!(cuts.len(), 8);
//! for cut in cuts {
//!     let left = cut.disk.read("file").map_or(0, |content| content.len());
//!     assert!([0, 512, 1024].contains(&left), "{:?}", cut.survived);
//! }
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! [`SimStats`] counts the faults that really happened, so that a test campaign can prove them.
//!
//! # Guarantees
//!
//! Deterministic: the same seed and the same calls give the same bytes. There are no threads and no
//! clock here; a [`Latency`] adds up the cost of operations, for the clock of the simulation.
//!
//! Cheap: cache, disk and forks share content until it changes, and zeros take no memory. The cost
//! of a power cut or a fork depends on the unsynced changes or the number of files, not on their
//! content.
//!
//! If a sector was written several times between two syncs, a power cut leaves the durable content
//! or the last one written, never one between. A sector is never half written.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::disk::{Disk, DiskFile};
use crate::format::splitmix64;

mod corruption;
mod fault;
mod file;
mod latency;
mod power;
mod state;
mod stats;
#[cfg(test)]
mod tests;

pub use corruption::Corruption;
use fault::Target;
pub use fault::{Fault, FaultRule, Operation};
pub use latency::{Cost, Latency};
pub use power::{PowerCut, PowerCuts, Unsynced};
use state::{DiskState, NameChange, OpOutcome};
pub use stats::SimStats;

/// A simulated disk. Clones are the same disk. This handle stays valid after a
/// [`crash`](SimDisk::crash) or a [`restart`](SimDisk::restart), while files opened before only
/// return errors.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
    /// The boot in which this handle is valid; `None` for the handle of the test, which is always
    /// valid.
    boot: Option<u64>,
}

impl SimDisk {
    /// An empty disk of unlimited size whose operations cost no time. The seed determines
    /// everything random.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let state = DiskState { random: splitmix64(seed ^ 0xD15C), ..DiskState::default() };
        Self { state: Arc::new(Mutex::new(state)), boot: None }
    }

    /// A handle for the current boot of the process under test. The next [`crash`](Self::crash) or
    /// [`restart`](Self::restart) invalidates it.
    #[must_use]
    pub fn for_this_boot(&self) -> Self {
        let boot = self.lock_state().boot;
        self.handle_for_boot(boot)
    }

    fn handle_for_boot(&self, boot: u64) -> Self {
        Self { state: Arc::clone(&self.state), boot: Some(boot) }
    }

    fn lock_state(&self) -> MutexGuard<'_, DiskState> {
        // Ignore poisoning: a test that panicked elsewhere has its own message.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Power loss: a random subset of the unsynced changes survives. Ends all faults.
    pub fn crash(&self) {
        let mut state = self.lock_state();
        let survives = state.random_surviving_changes();
        state.cut_power(&survives);
    }

    /// Ends the process that uses the disk, without a power cut: its writes stay. Ends all faults.
    pub fn restart(&self) {
        self.lock_state().reboot();
    }

    /// Copies the disk as it is, with its capacity and latency but without faults, to try several
    /// futures.
    #[must_use]
    pub fn fork(&self, seed: u64) -> Self {
        let fork = self.lock_state().fork(seed);
        Self { state: Arc::new(Mutex::new(fork)), boot: None }
    }

    /// Injects a fault after this many more successful operations that change something. It
    /// replaces the last injected fault if that has not happened yet. [Rules](Self::add_fault)
    /// stay.
    pub fn inject(&self, fault: Fault, after: u64) {
        let mut state = self.lock_state();
        state.rules.retain(|rule| !rule.injected);
        let mut rule = FaultRule::new(fault).after(after);
        rule.injected = true;
        state.rules.insert(0, rule);
    }

    /// Adds a rule for faults. If several rules match an operation, the first one applies.
    pub fn add_fault(&self, rule: FaultRule) {
        if rule.is_active() {
            self.lock_state().rules.push(rule);
        }
    }

    /// Ends all faults: removes the rules and injected faults, and ends [`Fault::Full`]. Their past
    /// effects stay.
    pub fn clear_faults(&self) {
        let mut state = self.lock_state();
        state.rules.clear();
        state.full = false;
    }

    /// Frees space: ends [`Fault::Full`]. A [capacity](Self::set_capacity) stays.
    pub fn free_space(&self) {
        self.lock_state().full = false;
    }

    /// Short writes: makes every write write only a part of its bytes, as a real disk may.
    pub fn shorten_writes(&self) {
        self.lock_state().short_writes = true;
    }

    /// Short reads: makes every read return only a part of the bytes, as a real disk may.
    pub fn shorten_reads(&self) {
        self.lock_state().short_reads = true;
    }

    /// Sets the capacity in bytes, for all boots; `None` means no limit. It may be less than the
    /// used space.
    ///
    /// A write that makes a file longer gets the remaining space, in whole sectors, and fails with
    /// [`StorageFull`](io::ErrorKind::StorageFull) if there is none. So does a creation when
    /// nothing is left. Writes inside a file always fit, except on a [copy-on-write
    /// disk](Self::copy_on_write). A removed file frees its space when no handle of it is open, at
    /// the latest in the next boot.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.lock_state().capacity = bytes;
    }

    /// Makes writes inside a file need new space for a moment, as on a copy-on-write file system.
    /// If there is none, half of the sectors are written, and then half of the rest, until one is
    /// left. That one fails with [`StorageFull`](io::ErrorKind::StorageFull).
    pub fn copy_on_write(&self) {
        self.lock_state().copies = true;
    }

    /// Makes [`DiskFile::allocate`] unsupported for all boots, as on a file system without `fallocate`.
    pub fn refuse_allocation(&self) {
        self.lock_state().refuses_allocation = true;
    }

    /// The used bytes: the lengths of all files that have a name or are open.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.lock_state().used_bytes()
    }

    /// Sets the cost of operations, for all boots.
    pub fn set_latency(&self, latency: Latency) {
        self.lock_state().latency = latency;
    }

    /// Simulated I/O time: returns that of the operations since the last call, including failed
    /// ones.
    #[must_use]
    pub fn take_cost(&self) -> Duration {
        Duration::from_nanos(std::mem::take(&mut self.lock_state().cost_ns))
    }

    /// The counts of what happened so far.
    #[must_use]
    pub fn stats(&self) -> SimStats {
        self.lock_state().stats
    }

    /// Runs an operation, unless a fault hits it.
    fn run_with_faults<T>(
        &self,
        operation: Operation,
        target: Target<'_>,
        act: impl FnOnce(&mut DiskState, OpOutcome) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.lock_state();
        state.check_powered_on(self.boot)?;
        state.stats.operations += u64::from(operation.is_mutation());
        state.add_operation_latency(operation);
        match state.next_fault(operation, target) {
            None => act(&mut state, OpOutcome::Succeeds),
            Some(Fault::Full) => {
                state.full = true;
                act(&mut state, OpOutcome::Succeeds)
            }
            Some(Fault::Slow(longer)) => {
                state.stats.slow_operations += 1;
                state.add_latency(u64::try_from(longer.as_nanos()).unwrap_or(u64::MAX));
                act(&mut state, OpOutcome::Succeeds)
            }
            Some(Fault::Interrupted) => {
                state.stats.interruptions += 1;
                Err(io::ErrorKind::Interrupted.into())
            }
            Some(fault @ (Fault::PowerCut | Fault::Error)) => {
                if fault == Fault::PowerCut {
                    state.powerless = true;
                    state.stats.operations_cut += 1;
                } else {
                    state.count_error(operation);
                }
                // Chance decides how far the operation went; it always fails.
                let _outcome = act(&mut state, OpOutcome::Fails);
                Err(io::Error::other("injected fault"))
            }
            Some(lie) => act(&mut state, OpOutcome::Lies(lie)),
        }
    }

    fn run_without_faults<T>(
        &self,
        act: impl FnOnce(&mut DiskState) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.lock_state();
        state.check_powered_on(self.boot)?;
        act(&mut state)
    }
}

impl Disk for SimDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.run_with_faults(Operation::List, Target::Directory, |state, _| {
            Ok(state.names.keys().cloned().collect())
        })
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.run_with_faults(Operation::Create, Target::Name(name), |state, fate| {
            let file = state.create(name, fate)?;
            Ok(state.open_handle(file, fate))
        })?;
        Ok(self.file_handle(file))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.run_with_faults(Operation::Open, Target::Name(name), |state, fate| {
            let file = state.lookup(name)?;
            Ok(state.open_handle(file, fate))
        })?;
        Ok(self.file_handle(file))
    }

    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.run_with_faults(Operation::Rename, Target::Names(from, to), |state, fate| {
            let file = state.lookup(from)?;
            let (from, to) = (from.to_owned(), to.to_owned());
            state.apply_directory_change(NameChange::Rename { from, to, file }, fate);
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.run_with_faults(Operation::Remove, Target::Name(name), |state, fate| {
            state.lookup(name)?;
            state.apply_directory_change(NameChange::Remove { name: name.to_owned() }, fate);
            Ok(())
        })
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.run_with_faults(Operation::SyncDirectory, Target::Directory, |state, fate| {
            state.sync_directory(fate);
            Ok(())
        })
    }

    fn random(&self) -> io::Result<u64> {
        self.run_without_faults(|state| Ok(state.next_random()))
    }
}

impl SimDisk {
    fn file_handle(&self, (file, boot): (u64, u64)) -> Box<dyn DiskFile> {
        Box::new(SimFile { disk: self.handle_for_boot(boot), file })
    }
}

struct SimFile {
    /// The disk in the boot in which the file was opened.
    disk: SimDisk,
    file: u64,
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = self.disk.lock_state();
        if self.disk.boot == Some(state.boot) {
            state.close_handle(self.file);
        }
    }
}

impl DiskFile for SimFile {
    fn bytes(&self) -> io::Result<u64> {
        self.disk.run_without_faults(|state| Ok(state.file(self.file)?.byte_len() as u64))
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.disk.run_with_faults(Operation::Read, Target::File(self.file), |state, _| {
            state.read(self.file, into, offset)
        })
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.disk.run_with_faults(Operation::Write, Target::File(self.file), |state, fate| {
            state.write(self.file, bytes, offset, fate)
        })
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        if self.disk.lock_state().refuses_allocation {
            return Err(io::ErrorKind::Unsupported.into());
        }
        self.disk.run_with_faults(Operation::Write, Target::File(self.file), |state, fate| {
            state.allocate(self.file, bytes, fate)
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.run_with_faults(Operation::Sync, Target::File(self.file), |state, fate| {
            state.sync(self.file, fate)
        })
    }
}
