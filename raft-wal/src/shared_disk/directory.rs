//! The directory that the groups share: its names, and its failure.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use raft_env::sync::lock;

use crate::disk::Disk;
use crate::error::{DiskError, is_disk_full, is_out_of_descriptors};

pub(crate) struct SharedDirectory {
    pub(crate) disk: Arc<dyn Disk>,
    /// All names, so that a group finds its own without listing those of all.
    names: Mutex<BTreeSet<String>>,
    /// After the first failure no group writes or syncs anything, because nobody knows what the system lost.
    failure: OnceLock<String>,
    listener: OnceLock<Box<dyn Fn() + Send + Sync>>,
    /// The system reports a failure to only one caller, and a sync that succeeds after a failure must not
    /// have begun before it.
    syncing: Mutex<()>,
    syncs: AtomicU64,
}

impl SharedDirectory {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Result<Self, DiskError> {
        let names = disk.list().map_err(DiskError::context("list", "the directory"))?;
        let (failure, listener, syncing, syncs) = Default::default();
        let names = Mutex::new(names.into_iter().collect());
        Ok(Self { disk, names, failure, listener, syncing, syncs })
    }

    pub(crate) fn names(&self) -> MutexGuard<'_, BTreeSet<String>> {
        lock(&self.names)
    }

    /// Has `tell` called when the disk fails, on whichever thread notices that.
    pub(crate) fn on_failure(&self, tell: impl Fn() + Send + Sync + 'static) {
        self.listener.get_or_init(|| Box::new(tell));
    }

    pub(crate) fn check_not_failed(&self) -> io::Result<()> {
        let failed =
            |why| Err(io::Error::other(format!("the disk of all groups has failed: {why}")));
        self.failure.get().map_or(Ok(()), failed)
    }

    pub(crate) fn poison(&self, why: &dyn std::error::Error) {
        if self.failure.set(why.to_string()).is_ok() {
            self.listener.get().iter().for_each(|tell| tell());
        }
    }

    /// Changes the disk, unless it has failed. An error that concerns only this file or name goes only to
    /// the caller.
    pub(super) fn change<T>(&self, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.guard(act, changes_nothing)
    }

    fn guard<T>(
        &self,
        act: impl FnOnce() -> io::Result<T>,
        is_harmless: fn(&io::Error) -> bool,
    ) -> io::Result<T> {
        self.check_not_failed()?;
        act().inspect_err(|error| {
            if !is_harmless(error) {
                self.poison(error);
            }
        })
    }

    /// A disk that cannot allocate has not failed.
    pub(super) fn allocate(&self, allocate: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.guard(allocate, |it| it.kind() == io::ErrorKind::Unsupported || changes_nothing(it))
    }

    /// Some systems allocate space only now. If there is none, only the writer of the file gets the error.
    pub(super) fn sync_file(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.guard(sync, is_disk_full)
    }

    pub(super) fn sync_names(&self) -> io::Result<()> {
        let _one_at_a_time = lock(&self.syncing);
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.guard(|| self.disk.sync_directory(), |_| false)
    }

    pub(crate) fn sync_count(&self) -> u64 {
        self.syncs.load(Ordering::Relaxed)
    }
}

fn changes_nothing(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    let is_about_name = matches!(
        error.kind(),
        Kind::AlreadyExists
            | Kind::DirectoryNotEmpty
            | Kind::IsADirectory
            | Kind::NotADirectory
            | Kind::NotFound
            | Kind::PermissionDenied
    );
    is_about_name
        || error.kind() == Kind::Interrupted
        || is_out_of_descriptors(error)
        || is_disk_full(error)
}
