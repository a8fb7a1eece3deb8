//! A bound on file descriptors: beyond it, files that were not used lately are synced and closed,
//! and opened again by their next use.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use raft_env::sim;
use raft_env::sync::{lock, unless_locked};

use super::Shared;
use crate::disk::DiskFile;
use crate::error::is_disk_full;
use crate::file_disk::descriptors_max;

/// A file that is open for writing, whether or not it has a descriptor at the moment.
pub(super) struct Descriptor {
    name: Mutex<Name>,
    state: Mutex<State>,
}

struct Name {
    /// `None` if the file was removed, or another one replaced it.
    current: Option<String>,
    /// The number of directory syncs that had begun when the file got its name.
    since: u64,
}

struct State {
    /// `None` while it is closed. All that was written is durable then, unless there is a `failure`.
    file: Option<Box<dyn DiskFile>>,
    is_dirty: bool,
    /// Whether it was used since the search for a file to close last passed it.
    was_used: bool,
    /// The error of a sync, for all later ones: the system reports it only once.
    failure: Option<io::Error>,
}

impl Descriptor {
    pub(super) fn new(file: Box<dyn DiskFile>, name: String, since: u64) -> Arc<Self> {
        let state = State { file: Some(file), is_dirty: true, was_used: true, failure: None };
        Arc::new(Self { name: Name { current: Some(name), since }.into(), state: state.into() })
    }

    pub(super) fn set_name(&self, current: Option<String>, since: u64) {
        *lock(&self.name) = Name { current, since };
    }

    pub(super) fn name(&self) -> Option<String> {
        lock(&self.name).current.clone()
    }

    /// The name, if it is durable after this directory sync, so that a replay would find the file.
    pub(super) fn durable_name(&self, directory_synced: u64) -> Option<String> {
        let name = lock(&self.name);
        name.current.as_ref().filter(|_| name.since < directory_synced).cloned()
    }

    pub(super) fn read<T>(
        self: &Arc<Self>,
        shared: &Shared,
        read: impl FnOnce(&dyn DiskFile) -> io::Result<T>,
    ) -> io::Result<T> {
        self.with_open_file(shared, &mut lock(&self.state), read)
    }

    pub(super) fn write_at(
        self: &Arc<Self>,
        shared: &Shared,
        bytes: &[u8],
        offset: u64,
    ) -> io::Result<usize> {
        let mut state = lock(&self.state);
        state.is_dirty = true;
        self.with_open_file(shared, &mut state, |file| file.write_at(bytes, offset))
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        lock(&self.state).sync()
    }

    fn with_open_file<T>(
        self: &Arc<Self>,
        shared: &Shared,
        state: &mut MutexGuard<'_, State>,
        act: impl FnOnce(&dyn DiskFile) -> io::Result<T>,
    ) -> io::Result<T> {
        state.was_used = true;
        if let Some(file) = &state.file {
            return act(file.as_ref());
        }
        let name = self.name().filter(|name| shared.disk.is_in_place(name));
        let file = shared.disk.open_to_write(&name.ok_or(io::ErrorKind::NotFound)?)?;
        shared.descriptors.add(self, shared);
        act(&**state.file.insert(file))
    }

    /// Closes the file unless it was used lately, and returns whether it did.
    fn close_if_cold(&self, shared: &Shared) -> bool {
        let Some(mut state) = unless_locked(self.state.try_lock()) else { return false };
        // A file without a name could not be opened again.
        if std::mem::take(&mut state.was_used) || self.name().is_none() {
            return false;
        }
        // The system reports a later failure to write the file only to open descriptors.
        // If there was no space for a new file, only its next sync fails.
        if state.is_dirty
            && let Err(error) = state.sync()
            && !is_disk_full(&error)
        {
            shared.commit.poison(&error);
        }
        state.file = None;
        true
    }
}

impl State {
    fn sync(&mut self) -> io::Result<()> {
        self.is_dirty = false;
        if self.failure.is_none() {
            self.failure = self.file.as_ref().and_then(|file| file.sync().err());
        }
        let copy = |error: &io::Error| match error.raw_os_error() {
            Some(code) => io::Error::from_raw_os_error(code),
            None => io::Error::new(error.kind(), error.to_string()),
        };
        self.failure.as_ref().map(copy).map_or(Ok(()), Err)
    }
}

/// The files that have a descriptor, in the order of the clock algorithm.
pub(super) struct OpenDescriptors {
    files: Mutex<VecDeque<Weak<Descriptor>>>,
    count_max: usize,
}

impl OpenDescriptors {
    pub(super) fn new() -> Self {
        let count_max = sim::knob("open files of groups", descriptors_max(), 2);
        Self { files: Mutex::default(), count_max }
    }

    /// Notes a file that was just opened, and closes another one if there are too many.
    pub(super) fn add(&self, file: &Arc<Descriptor>, shared: &Shared) {
        lock(&self.files).push_back(Arc::downgrade(file));
        // The first round may only clear the marks of use.
        for _ in 0..2 * self.count_max {
            let Some(next) = self.take_if_too_many() else { return };
            if next.upgrade().is_some_and(|file| !file.close_if_cold(shared)) {
                lock(&self.files).push_back(next);
            }
        }
    }

    fn take_if_too_many(&self) -> Option<Weak<Descriptor>> {
        let mut files = lock(&self.files);
        (files.len() > self.count_max).then(|| files.pop_front())?
    }
}
