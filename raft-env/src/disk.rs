//! The disk interface of the log.

use std::io;

/// One flat directory of files, used by one process at a time. `raft_wal::FileDisk` is the real
/// one, `raft_wal::sim::SimDisk` the simulated one.
///
/// Data and names become durable separately: a file's bytes by [`DiskFile::sync`], its name by
/// [`Disk::sync_directory`]. Implementations pass on errors as they are, and retry nothing.
pub trait Disk: Send + Sync {
    /// Lists the names of all files, in any order.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file for reading and writing. It is an error if the name exists.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Opens an existing file for reading.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Opens an existing file for reading and writing. Only the logs of several groups
    /// need it: to repair files after a power cut, and to start without any free space.
    ///
    /// # Errors
    /// The errors of the operating system, or [`Unsupported`](io::ErrorKind::Unsupported) if the
    /// disk does not provide this method.
    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let _ = name;
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Renames a file atomically, and replaces a file that has the new name already.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Detects a deleted or replaced file. True if the next start would find this file: its name
    /// exists, and still refers to the file that this disk wrote to. A deleted or displaced file
    /// takes writes and syncs without an error, so only this shows that they are lost. The log asks
    /// after every sync.
    ///
    /// True if the disk cannot tell, which is the default.
    fn is_in_place(&self, name: &str) -> bool {
        let _ = name;
        true
    }

    /// Directory fsync: makes all names, and the files that they refer to, durable.
    ///
    /// # Errors
    /// The errors of the operating system. After an error, any name changed since the last success
    /// may be durable or not.
    #[doc(alias = "fsync")]
    fn sync_directory(&self) -> io::Result<()>;

    /// Returns an unpredictable number; in a simulation, one from its seed.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn random(&self) -> io::Result<u64>;
}

/// One open file.
pub trait DiskFile: Send {
    /// The length of the file in bytes.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn bytes(&self) -> io::Result<u64>;

    /// Reads some bytes at this offset and returns how many; 0 at the end of the file.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes some of these bytes at this offset, at least one, and returns how many.
    ///
    /// # Errors
    /// The errors of the operating system.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;

    /// Gives an empty file this length, and reserves its space without writing to it. Whatever is
    /// not written later must read as zeros, also after a power cut. The length is durable after
    /// the next [`sync`](Self::sync).
    ///
    /// # Errors
    /// [`Unsupported`](io::ErrorKind::Unsupported), which is the default, if the disk cannot do
    /// that: the log then writes zeros. Otherwise the errors of the operating system, after which
    /// the file may have a part of the space.
    #[doc(alias = "fallocate")]
    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let _ = bytes;
        Err(io::ErrorKind::Unsupported.into())
    }

    /// File fsync: makes everything written so far durable, with the metadata that is needed to
    /// read it.
    ///
    /// # Errors
    /// The errors of the operating system. After an error, any byte written since the last success
    /// may be durable or not. A second call proves nothing: Linux marks the lost pages clean and
    /// then reports success.
    #[doc(alias("fsync", "fdatasync"))]
    fn sync(&self) -> io::Result<()>;
}
