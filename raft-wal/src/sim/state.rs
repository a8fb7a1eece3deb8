//! The state of a simulated disk: its files and names, and what of them would survive a power cut.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use rustix::io::Errno;

use super::fault::{Fault, FaultRule, Operation, Target};
use super::file::{FILE_BYTES_MAX, FileState};
use super::latency::Latency;
use super::stats::SimStats;
use crate::format::{SECTOR_BYTES, splitmix64};

#[derive(Default)]
pub(super) struct DiskState {
    pub(super) random: u64,
    pub(super) boot: u64,
    pub(super) stats: SimStats,
    pub(super) rules: Vec<FaultRule>,
    pub(super) powerless: bool,
    pub(super) full: bool,
    pub(super) short_writes: bool,
    pub(super) short_reads: bool,
    /// Writes inside a file need new space too.
    pub(super) copies: bool,
    pub(super) refuses_allocation: bool,
    pub(super) capacity: Option<u64>,
    pub(super) latency: Latency,
    /// The nanoseconds since the last [`SimDisk::take_cost`](super::SimDisk::take_cost).
    pub(super) cost_ns: u64,
    /// Shared with forks, and copied when changed.
    pub(super) files: BTreeMap<u64, Arc<FileState>>,
    pub(super) next_file: u64,
    /// The number of open handles of each file in this boot.
    pub(super) handles: BTreeMap<u64, usize>,
    /// The names as the running system sees them, and those that are durable.
    pub(super) names: BTreeMap<String, u64>,
    pub(super) durable_names: BTreeMap<String, u64>,
    /// The name changes that a sync of the directory would add to the durable names, in order.
    pub(super) name_changes: Vec<NameChange>,
}

#[derive(Clone)]
pub(super) enum NameChange {
    Create { name: String, file: u64 },
    Rename { from: String, to: String, file: u64 },
    Remove { name: String },
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OpOutcome {
    Succeeds,
    /// It returns an error, or the power fails. It may have happened in part.
    Fails,
    /// It returns success, but the device has this fault.
    Lies(Fault),
}

impl DiskState {
    pub(super) fn check_powered_on(&self, boot: Option<u64>) -> io::Result<()> {
        if self.powerless || boot.is_some_and(|boot| boot != self.boot) {
            return Err(io::Error::other("the simulated machine is off"));
        }
        Ok(())
    }

    /// An independent copy, without faults and with its own random numbers.
    pub(super) fn fork(&self, seed: u64) -> Self {
        Self {
            random: splitmix64(seed ^ 0xF02C),
            capacity: self.capacity,
            copies: self.copies,
            refuses_allocation: self.refuses_allocation,
            latency: self.latency,
            files: self.files.clone(),
            next_file: self.next_file,
            names: self.names.clone(),
            durable_names: self.durable_names.clone(),
            name_changes: self.name_changes.clone(),
            ..Self::default()
        }
    }

    pub(super) fn reboot(&mut self) {
        self.handles.clear();
        self.drop_unreachable_files();
        self.boot += 1;
        self.rules.clear();
        self.powerless = false;
        self.full = false;
    }

    /// Removes files that are not open and that no name leads to, now or after a power cut.
    pub(super) fn drop_unreachable_files(&mut self) {
        let mut used: BTreeSet<u64> = self.handles.keys().copied().collect();
        used.extend(self.names.values());
        used.extend(self.durable_names.values());
        used.extend(self.name_changes.iter().filter_map(NameChange::file));
        self.files.retain(|file, _| used.contains(file));
    }

    /// The fault that hits this operation, from the first rule that applies.
    pub(super) fn next_fault(&mut self, operation: Operation, target: Target<'_>) -> Option<Fault> {
        if self.rules.is_empty() {
            return None;
        }
        let mut rules = std::mem::take(&mut self.rules);
        let mut due = None;
        for rule in &mut rules {
            if due.is_none() && rule.matches(operation, target, &self.names) {
                due = rule.maybe_trigger(|| self.next_random());
            }
        }
        rules.retain(FaultRule::is_active);
        self.rules = rules;
        due
    }

    pub(super) fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        splitmix64(self.random)
    }

    pub(super) fn random_below(&mut self, bound: usize) -> usize {
        // The bias of the remainder does not matter here.
        (self.next_random() % bound.max(1) as u64) as usize
    }

    /// Counts an injected error.
    pub(super) fn count_error(&mut self, operation: Operation) {
        let stats = &mut self.stats;
        *match operation {
            Operation::List | Operation::Open | Operation::Read => &mut stats.read_errors,
            Operation::Write => &mut stats.write_errors,
            Operation::Sync => &mut stats.sync_errors,
            Operation::Create
            | Operation::Rename
            | Operation::Remove
            | Operation::SyncDirectory => &mut stats.name_errors,
        } += 1;
    }

    pub(super) fn add_operation_latency(&mut self, operation: Operation) {
        self.add_latency(self.latency.base_latency_ns(operation));
    }

    pub(super) fn add_latency(&mut self, nanoseconds: u64) {
        self.cost_ns = self.cost_ns.saturating_add(nanoseconds);
    }

    /// Adds a file, which has no name yet.
    pub(super) fn add_file(&mut self, file: FileState) -> u64 {
        let number = self.next_file;
        self.next_file += 1;
        self.files.insert(number, Arc::new(file));
        number
    }

    pub(super) fn file(&self, file: u64) -> io::Result<&FileState> {
        self.files.get(&file).map(AsRef::as_ref).ok_or_else(file_gone_error)
    }

    pub(super) fn file_mut(&mut self, file: u64) -> io::Result<&mut FileState> {
        self.files.get_mut(&file).map(Arc::make_mut).ok_or_else(file_gone_error)
    }
}

fn file_gone_error() -> io::Error {
    io::Error::other("the simulated file is gone")
}

/// Operations on names.
impl DiskState {
    /// Counts a new handle of this file in this boot, unless the operation fails.
    pub(super) fn open_handle(&mut self, file: u64, fate: OpOutcome) -> (u64, u64) {
        if fate == OpOutcome::Succeeds {
            *self.handles.entry(file).or_default() += 1;
        }
        (file, self.boot)
    }

    /// Counts a closed handle.
    pub(super) fn close_handle(&mut self, file: u64) {
        if let Some(handles) = self.handles.get_mut(&file) {
            *handles -= 1;
            if *handles == 0 {
                self.handles.remove(&file);
            }
        }
    }

    pub(super) fn lookup(&self, name: &str) -> io::Result<u64> {
        self.names.get(name).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn create(&mut self, name: &str, fate: OpOutcome) -> io::Result<u64> {
        if self.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        if self.free_bytes() == 0 {
            self.stats.space_refusals += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = self.add_file(FileState::default());
        self.apply_directory_change(NameChange::Create { name: name.to_owned(), file }, fate);
        Ok(file)
    }

    pub(super) fn apply_directory_change(&mut self, change: NameChange, fate: OpOutcome) {
        if fate == OpOutcome::Succeeds || self.random_below(2) == 0 {
            change.apply(&mut self.names);
            self.name_changes.push(change);
        }
    }

    pub(super) fn sync_directory(&mut self, fate: OpOutcome) {
        if fate == OpOutcome::Succeeds {
            for change in std::mem::take(&mut self.name_changes) {
                change.apply(&mut self.durable_names);
            }
        } else if !self.powerless {
            // As with data, the changes that were not written stay visible, but are no longer
            // unsynced.
            for change in std::mem::take(&mut self.name_changes) {
                if self.random_below(2) == 0 {
                    change.apply(&mut self.durable_names);
                }
            }
        }
        self.drop_unreachable_files();
    }
}

impl NameChange {
    pub(super) fn file(&self) -> Option<u64> {
        match self {
            Self::Create { file, .. } | Self::Rename { file, .. } => Some(*file),
            Self::Remove { .. } => None,
        }
    }

    pub(super) fn affects_name(&self, of: &str) -> bool {
        match self {
            Self::Create { name, .. } | Self::Remove { name } => name == of,
            Self::Rename { from, to, .. } => from == of || to == of,
        }
    }

    pub(super) fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Self::Create { name, file } => {
                names.insert(name.clone(), *file);
            }
            Self::Rename { from, to, file } => {
                names.remove(from);
                names.insert(to.clone(), *file);
            }
            Self::Remove { name } => {
                names.remove(name);
            }
        }
    }
}

/// Operations on data and space.
impl DiskState {
    /// The length of all files that have a name or are open.
    pub(super) fn used_bytes(&self) -> u64 {
        let named: BTreeSet<u64> = self.names.values().copied().collect();
        let counts = |file| named.contains(file) || self.handles.contains_key(file);
        let files = self.files.iter().filter(|(file, _)| counts(*file));
        files.map(|(_, file)| file.byte_len() as u64).sum()
    }

    fn free_bytes(&self) -> u64 {
        match self.capacity {
            _ if self.full => 0,
            None => u64::MAX,
            Some(capacity) => capacity.saturating_sub(self.used_bytes()),
        }
    }

    pub(super) fn read(&mut self, file: u64, into: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut into = into;
        if self.short_reads && into.len() > 1 {
            let count = 1 + self.random_below(into.len());
            self.stats.short_reads += u64::from(count < into.len());
            into = &mut into[..count];
        }
        let offset = usize::try_from(offset).unwrap_or(usize::MAX);
        let Some(count) = self.file(file)?.read(into, offset) else {
            return Err(self.unreadable_error());
        };
        self.add_latency(self.latency.read.transfer_time_ns(count));
        Ok(count)
    }

    fn unreadable_error(&mut self) -> io::Error {
        self.stats.unreadable_hits += 1;
        Errno::IO.into()
    }

    pub(super) fn write(
        &mut self,
        file: u64,
        bytes: &[u8],
        offset: u64,
        fate: OpOutcome,
    ) -> io::Result<usize> {
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let mut count = bytes.len();
        if offset.checked_add(count).is_none_or(|end| end > FILE_BYTES_MAX) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        if fate == OpOutcome::Fails {
            count = self.short_write_len(offset, count);
        } else if self.short_writes {
            // Write at least one byte, because writing none would be an error.
            count = match self.short_write_len(offset, count) {
                0 => count,
                cut => cut,
            };
        }
        count = self.write_len_within_capacity(file, offset, count)?;
        if self.file(file)?.write_needs_unreadable_sector(offset, count) {
            return Err(self.unreadable_error());
        }
        self.stats.short_writes += u64::from(fate != OpOutcome::Fails && count < bytes.len());
        self.file_mut(file)?.write(&bytes[..count], offset);
        self.add_latency(self.latency.write.transfer_time_ns(count));
        if let OpOutcome::Lies(fault) = fate {
            self.inject_silent_write_fault(file, offset, count, fault)?;
        }
        Ok(count)
    }

    /// An allocation that fails keeps the space that it has found, as on ext4.
    pub(super) fn allocate(&mut self, file: u64, bytes: u64, fate: OpOutcome) -> io::Result<()> {
        let bytes = usize::try_from(bytes).ok().filter(|bytes| *bytes <= FILE_BYTES_MAX);
        let mut bytes = bytes.ok_or(io::ErrorKind::FileTooLarge)?;
        if fate == OpOutcome::Fails {
            bytes = self.short_write_len(0, bytes);
        }
        let found = self.write_len_within_capacity(file, 0, bytes)?;
        self.file_mut(file)?.allocate(found);
        if found < bytes {
            self.stats.space_refusals += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.stats.allocations += u64::from(fate != OpOutcome::Fails);
        Ok(())
    }

    /// The length of a short write of `count` bytes, possibly all: it ends at a sector boundary of
    /// the file. Systems copy into their cache in whole pages, so no sector is ever half written.
    fn short_write_len(&mut self, offset: usize, count: usize) -> usize {
        let sectors = (offset + count).div_ceil(SECTOR_BYTES) - offset / SECTOR_BYTES;
        let end = (offset / SECTOR_BYTES + self.random_below(sectors + 1)) * SECTOR_BYTES;
        end.clamp(offset, offset + count) - offset
    }

    /// The number of bytes of a write that find room. Writes that do not make the file longer
    /// always do, except on a copy-on-write disk.
    fn write_len_within_capacity(
        &mut self,
        file: u64,
        offset: usize,
        count: usize,
    ) -> io::Result<usize> {
        let bytes = self.file(file)?.byte_len();
        if count == 0 || offset + count <= bytes {
            if count == 0 || !self.copies || self.free_bytes() > 0 {
                return Ok(count);
            }
            let half = count / SECTOR_BYTES / 2 * SECTOR_BYTES;
            self.stats.space_refusals += u64::from(half == 0);
            return if half == 0 { Err(io::ErrorKind::StorageFull.into()) } else { Ok(half) };
        }
        let longest =
            usize::try_from(self.free_bytes()).unwrap_or(usize::MAX).saturating_add(bytes);
        if longest >= offset + count {
            return Ok(count);
        }
        let whole_sectors = (longest / SECTOR_BYTES * SECTOR_BYTES).max(bytes);
        if whole_sectors <= offset {
            self.stats.space_refusals += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(whole_sectors - offset)
    }

    /// Loses or misplaces a write that reports success.
    fn inject_silent_write_fault(
        &mut self,
        file: u64,
        offset: usize,
        count: usize,
        fault: Fault,
    ) -> io::Result<()> {
        if count == 0 {
            return Ok(());
        }
        let mut sectors = offset / SECTOR_BYTES..(offset + count).div_ceil(SECTOR_BYTES);
        if fault != Fault::LostWrite {
            let chosen = sectors.start + self.random_below(sectors.len());
            sectors = chosen..chosen + 1;
        }
        let target = match fault {
            Fault::MisdirectedInFile => self.random_sector_in_same_file(file, sectors.start)?,
            Fault::MisdirectedInOther => self.random_sector_in_other_file(file),
            _ => None,
        };
        let content = self.file(file)?.cached_sector(sectors.start).flatten();
        self.file_mut(file)?.drop_write_silently(sectors);
        if let Some((other, sector)) = target {
            self.file_mut(other)?.apply_misdirected_write(sector, content);
            self.stats.misplaced_writes += 1;
        } else {
            self.stats.lost_writes += 1;
        }
        Ok(())
    }

    fn random_sector_in_same_file(
        &mut self,
        file: u64,
        but: usize,
    ) -> io::Result<Option<(u64, usize)>> {
        let sectors = self.file(file)?.durable_sector_count();
        let others = sectors - usize::from(but < sectors);
        if others == 0 {
            return Ok(None);
        }
        let chosen = self.random_below(others);
        Ok(Some((file, chosen + usize::from(chosen >= but))))
    }

    fn random_sector_in_other_file(&mut self, file: u64) -> Option<(u64, usize)> {
        let named = self.names.values().filter(|other| **other != file);
        let sizes = named.map(|other| (*other, self.files[other].durable_sector_count()));
        let others: Vec<(u64, usize)> = sizes.filter(|(_, sectors)| *sectors > 0).collect();
        let (other, sectors) = *others.get(self.random_below(others.len()))?;
        Some((other, self.random_below(sectors)))
    }

    pub(super) fn sync(&mut self, file: u64, fate: OpOutcome) -> io::Result<()> {
        let again = self.file(file)?.sync_failed;
        self.stats.syncs_after_failure += u64::from(again);
        if fate == OpOutcome::Succeeds {
            let sectors = self.file_mut(file)?.sync();
            self.add_latency(self.latency.sync.transfer_time_ns(sectors * SECTOR_BYTES));
        } else if !self.powerless {
            let keep_in_eight = self.random_survival_rate();
            let mut random = self.next_random();
            self.file_mut(file)?.simulate_failed_sync(|| {
                random = splitmix64(random.wrapping_add(1));
                random % 8 < keep_in_eight
            });
        }
        Ok(())
    }

    /// Draws how many eighths of the unsynced changes survive: none, few, half, most or all.
    pub(super) fn random_survival_rate(&mut self) -> u64 {
        [0, 1, 4, 7, 8][self.random_below(5)]
    }
}
