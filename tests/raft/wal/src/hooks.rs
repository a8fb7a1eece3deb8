//! A simulated disk with a layer that changes the operations of the log.

use std::io;
use std::sync::Arc;

use raft_wal::sim::SimDisk;
use raft_wal::{Disk, DiskFile};

/// Hooks before, instead of, or after an operation. By default they do nothing.
pub trait DiskHooks: Send + Sync + 'static {
    /// Called before a file is created. An error prevents the creation.
    fn create(&self) -> io::Result<()> {
        Ok(())
    }

    /// Replaces a read, and returns the number of bytes that it claims to have read.
    fn read(&self) -> Option<usize> {
        None
    }

    /// Replaces a write, and returns the number of bytes that it claims to have written.
    fn write(&self) -> Option<usize> {
        None
    }

    /// Called when a file just got this name, before the directory is synced.
    fn renamed(&self, _to: &str) {}

    /// Called with the name of a file that is removed, or the first name of one that is synced.
    fn before_sync_or_removal(&self, _name: &str) {}

    /// Called before a file is synced. An error prevents the sync.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    /// Replaces a sync of the directory, and returns its result.
    fn sync_directory(&self) -> Option<io::Result<()>> {
        None
    }
}

/// The disk in a process that the next crash or restart ends.
pub struct HookedDisk<M> {
    disk: SimDisk,
    hooks: Arc<M>,
}

impl<M: DiskHooks> HookedDisk<M> {
    pub fn wrap(disk: &SimDisk, hooks: Arc<M>) -> Arc<dyn Disk> {
        Arc::new(Self { disk: disk.for_this_boot(), hooks })
    }

    fn wrap_file(&self, name: &str, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(HookedFile { name: name.to_owned(), file, hooks: Arc::clone(&self.hooks) })
    }
}

impl<M: DiskHooks> Disk for HookedDisk<M> {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.hooks.create()?;
        Ok(self.wrap_file(name, self.disk.create(name)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap_file(name, self.disk.open(name)?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)?;
        self.hooks.renamed(to);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.hooks.before_sync_or_removal(name);
        self.disk.remove(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.hooks.sync_directory().unwrap_or_else(|| self.disk.sync_directory())
    }

    fn random(&self) -> io::Result<u64> {
        self.disk.random()
    }
}

struct HookedFile<M> {
    name: String,
    file: Box<dyn DiskFile>,
    hooks: Arc<M>,
}

impl<M: DiskHooks> DiskFile for HookedFile<M> {
    fn bytes(&self) -> io::Result<u64> {
        self.file.bytes()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.hooks.read().map_or_else(|| self.file.read_at(into, offset), Ok)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.hooks.write().map_or_else(|| self.file.write_at(bytes, offset), Ok)
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.file.allocate(bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.hooks.before_sync_or_removal(&self.name);
        self.hooks.sync()?;
        self.file.sync()
    }
}
