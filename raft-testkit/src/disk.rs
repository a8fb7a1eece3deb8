//! A [`SimDisk`] whose syncs take virtual time, and whose power can fail at any operation.

use std::io;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use raft_env::sync::{lock, wait_while};
use raft_env::{Disk, DiskFile};
use raft_wal::sim::SimDisk;

use crate::slowness::{Slowness, Work};

/// The state of a machine's disk beside its content.
#[derive(Debug, Default)]
pub(crate) struct DiskControl {
    pub(crate) slowness: Slowness,
    /// How many more changes succeed before the power fails.
    pub(crate) changes_left: Option<u32>,
    /// A thread waits for the machine to be turned off.
    pub(crate) has_lost_power: bool,
    /// A task waits for a thread, so that time cannot pass.
    pub(crate) is_hurried: bool,
    pub(crate) is_deleted: bool,
    pub(crate) lacks_descriptors: bool,
}

/// Blocks the thread for as long as this work takes, or until that time is changed.
pub(crate) fn spend_time(control: &Mutex<DiskControl>, work: Work) {
    if work != Work::Sync && !lock(control).slowness.takes_time(work) {
        return;
    }
    let range = lock(control).slowness.time_of(work);
    let spread = range.end().saturating_sub(*range.start());
    let time = *range.start() + spread.mul_f64((raft_env::random() % 1024) as f64 / 1024.0);
    sleep_while(control, time, |control| control.slowness.time_of(work) == range);
}

fn sleep_while(control: &Mutex<DiskControl>, time: Duration, lasts: impl Fn(&DiskControl) -> bool) {
    let lasts = |control: &mut DiskControl| !control.is_hurried && lasts(control);
    drop(wait_while(&Condvar::new(), control, Some(time), lasts));
}

/// A disk or a file, with the control of its machine.
pub(crate) struct Timed<T> {
    pub(crate) inner: T,
    pub(crate) control: Arc<Mutex<DiskControl>>,
}

impl<T> Timed<T> {
    fn maybe_lose_power(&self) -> io::Result<()> {
        let mut control = lock(&self.control);
        control.has_lost_power |= control.changes_left == Some(0);
        control.changes_left = control.changes_left.and_then(|left| left.checked_sub(1));
        if !control.has_lost_power {
            return Ok(());
        }
        drop(control);
        sleep_while(&self.control, Duration::MAX, |_| true);
        Err(io::Error::other("the power has failed"))
    }

    fn take_descriptor(&self) -> io::Result<()> {
        const EMFILE: i32 = 24;
        if lock(&self.control).lacks_descriptors {
            Err(io::Error::from_raw_os_error(EMFILE))
        } else {
            Ok(())
        }
    }

    fn simulate_sync_delay(&self) -> io::Result<()> {
        spend_time(&self.control, Work::Sync);
        self.maybe_lose_power()
    }

    fn wrap_file(&self, inner: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(Timed { inner, control: Arc::clone(&self.control) })
    }
}

impl Disk for Timed<SimDisk> {
    fn list(&self) -> io::Result<Vec<String>> {
        self.take_descriptor()?;
        self.inner.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        if name.contains("snapshot-") && name.ends_with(".tmp") {
            spend_time(&self.control, Work::Snapshot);
        }
        self.maybe_lose_power()?;
        if lock(&self.control).is_deleted {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.take_descriptor()?;
        Ok(self.wrap_file(self.inner.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.take_descriptor()?;
        Ok(self.wrap_file(self.inner.open(name)?))
    }

    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.take_descriptor()?;
        Ok(self.wrap_file(self.inner.open_to_write(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.maybe_lose_power()?;
        self.inner.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.maybe_lose_power()?;
        self.inner.remove(name)
    }

    fn is_in_place(&self, _: &str) -> bool {
        !lock(&self.control).is_deleted
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.simulate_sync_delay()?;
        self.inner.sync_directory()
    }

    fn random(&self) -> io::Result<u64> {
        self.inner.random()
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the file's own method")]
impl DiskFile for Timed<Box<dyn DiskFile>> {
    fn bytes(&self) -> io::Result<u64> {
        self.inner.bytes()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_at(into, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.maybe_lose_power()?;
        self.inner.write_at(bytes, offset)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.maybe_lose_power()?;
        self.inner.allocate(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.simulate_sync_delay()?;
        self.inner.sync()
    }
}
