//! A disk that records the calls of one process, and fails one of them.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use raft_wal::sim::{self, FaultRule, Operation, SimDisk};
use raft_wal::{Disk, DiskFile};
use wal_tests::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    /// The process ends before the call.
    Kill,
    /// The call fails, and may have happened in part.
    Error,
    /// The call finds no room. Only a sync may have happened in part.
    NoSpace,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    pub(super) kind: FaultKind,
    /// How many calls come before it.
    pub(super) call: usize,
    /// Decides what the failed call leaves.
    pub(super) seed: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) operation: Operation,
    /// For a sync of the directory, the file that was last renamed or removed, by its former name.
    pub(super) file: String,
}

struct State {
    fault: Option<Fault>,
    calls: Vec<Call>,
    last_name_gone: String,
    is_killed: bool,
    random: Random,
}

#[derive(Clone)]
pub(super) struct FaultyDisk {
    disk: SimDisk,
    state: Arc<Mutex<State>>,
}

impl FaultyDisk {
    /// The ids and salts come from `random`. They don't depend on the fault, so that different faults
    /// can leave equal files.
    pub(super) fn new(disk: &SimDisk, fault: Option<Fault>, random: Random) -> Self {
        let (calls, last_name_gone, is_killed) = Default::default();
        let state = State { fault, calls, last_name_gone, is_killed, random };
        Self { disk: disk.for_this_boot(), state: Arc::new(Mutex::new(state)) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(super) fn set_full(&self, is_full: bool) {
        self.disk.set_capacity(is_full.then_some(0));
    }

    pub(super) fn has_failed(&self) -> bool {
        let state = self.state();
        state.fault.is_some_and(|fault| fault.call < state.calls.len())
    }

    /// No later call reaches the disk, or is recorded.
    pub(super) fn kill(&self) {
        self.state().is_killed = true;
    }

    pub(super) fn take_calls(&self) -> Vec<Call> {
        std::mem::take(&mut self.state().calls)
    }

    fn call<T>(
        &self,
        operation: Operation,
        file: &str,
        act: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        raft_env::thread::sleep(Duration::ZERO); // Another thread may come first.
        let mut state = self.state();
        if state.is_killed {
            return Err(io::Error::other("killed"));
        }
        if matches!(operation, Operation::Rename | Operation::Remove) {
            file.clone_into(&mut state.last_name_gone);
        }
        let file = if operation == Operation::SyncDirectory { &state.last_name_gone } else { file };
        let call = Call { operation, file: file.to_owned() };
        let fault = state.fault.filter(|it| it.call == state.calls.len());
        state.calls.push(call);
        let Some(Fault { kind, .. }) = fault else { return act() };
        let is_sync = matches!(operation, Operation::Sync | Operation::SyncDirectory);
        if kind == FaultKind::Error || kind == FaultKind::NoSpace && is_sync {
            self.disk.add_fault(FaultRule::new(sim::Fault::Error).on(&[operation]));
            drop(act());
        }
        state.is_killed = kind == FaultKind::Kill;
        Err(match kind {
            FaultKind::NoSpace => io::ErrorKind::StorageFull.into(),
            FaultKind::Kill | FaultKind::Error => io::Error::other("injected"),
        })
    }

    fn wrap(&self, name: &str, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(FaultyFile { disk: self.clone(), name: name.to_owned(), file })
    }
}

impl Disk for FaultyDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        self.call(Operation::List, "", || self.disk.list())
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap(name, self.call(Operation::Create, name, || self.disk.create(name))?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap(name, self.call(Operation::Open, name, || self.disk.open(name))?))
    }

    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.call(Operation::Rename, from, || self.disk.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.call(Operation::Remove, name, || self.disk.remove(name))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.call(Operation::SyncDirectory, "", || self.disk.sync_directory())
    }

    fn random(&self) -> io::Result<u64> {
        Ok(self.state().random.next())
    }
}

struct FaultyFile {
    disk: FaultyDisk,
    name: String,
    file: Box<dyn DiskFile>,
}

impl DiskFile for FaultyFile {
    fn bytes(&self) -> io::Result<u64> {
        self.file.bytes()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.disk.call(Operation::Read, &self.name, || self.file.read_at(into, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.disk.call(Operation::Write, &self.name, || self.file.write_at(bytes, offset))
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.disk.call(Operation::Write, &self.name, || self.file.allocate(bytes))
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.call(Operation::Sync, &self.name, || self.file.sync())
    }
}
