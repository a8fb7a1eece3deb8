//! Files on a [`Disk`], with their names in all errors.

use std::io;
use std::sync::{Arc, Mutex};

pub use raft_env::{Disk, DiskFile};
use rustix::io::Errno;

use crate::error::{DiskError, WalError};
use crate::format::SECTOR_BYTES;

/// Poisons a disk on a failed [`Disk::sync_directory`], so that all later ones fail too. Use it for
/// a disk that a log shares with other users: the failure may have lost file names of the log, and
/// the system reports it to only one caller.
#[doc(alias = "fsyncgate")]
#[must_use]
pub fn with_sticky_errors(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    Arc::new(PoisonOnSyncError::new(disk))
}

/// A disk that never syncs its directory again after one such sync failed. The log and the
/// snapshots sync it from several threads, and the system reports the failure to only one of them.
pub(crate) struct PoisonOnSyncError {
    disk: Arc<dyn Disk>,
    failed: Mutex<bool>,
}

impl PoisonOnSyncError {
    pub(crate) fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, failed: Mutex::new(false) }
    }
}

#[warn(clippy::missing_trait_methods, reason = "a default would hide the disk's own method")]
impl Disk for PoisonOnSyncError {
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.create(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open(name)
    }

    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open_to_write(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn is_in_place(&self, name: &str) -> bool {
        self.disk.is_in_place(name)
    }

    fn sync_directory(&self) -> io::Result<()> {
        // One sync at a time: a sync that succeeds after a failure must not have begun before it.
        let mut failed = raft_env::sync::lock(&self.failed);
        if *failed {
            return Err(io::Error::other("it failed earlier, and what it lost then is unknown"));
        }
        let outcome = self.disk.sync_directory();
        *failed = outcome.is_err();
        outcome
    }

    fn random(&self) -> io::Result<u64> {
        self.disk.random()
    }
}

/// A file with its name, for error messages.
pub(crate) struct NamedFile {
    pub(crate) name: String,
    file: Box<dyn DiskFile>,
}

impl NamedFile {
    pub(crate) fn create(disk: &dyn Disk, name: String) -> Result<Self, DiskError> {
        let file = disk.create(&name).map_err(DiskError::context("create", &name))?;
        Ok(Self { name, file })
    }

    /// An existing file, for reading.
    pub(crate) fn open(disk: &dyn Disk, name: &str) -> Result<Self, DiskError> {
        let file = disk.open(name).map_err(DiskError::context("open", name))?;
        Ok(Self { name: name.to_owned(), file })
    }

    /// An existing file, for reading and writing.
    pub(crate) fn open_to_write(disk: &dyn Disk, name: &str) -> Result<Self, DiskError> {
        let file = disk.open_to_write(name).map_err(DiskError::context("open", name))?;
        Ok(Self { name: name.to_owned(), file })
    }

    pub(crate) fn byte_len(&self) -> Result<u64, DiskError> {
        self.file.bytes().map_err(DiskError::context("read", &self.name))
    }

    /// Fills `into` from this offset, up to the end of the file, and returns the number of bytes
    /// read.
    pub(crate) fn read_at(&self, into: &mut [u8], offset: u64) -> Result<usize, DiskError> {
        read_all(self.file.as_ref(), into, offset).map_err(DiskError::context("read", &self.name))
    }

    /// Reads the beginning of the file `name`, and returns it with the length of the whole file.
    /// The limit `bytes_max` guards against a wrong length.
    pub(crate) fn read(
        disk: &dyn Disk,
        name: &str,
        bytes_max: u64,
    ) -> Result<(Vec<u8>, u64), DiskError> {
        let mut content = Vec::new();
        let length = Self::read_into(&mut content, disk, name, bytes_max)?;
        Ok((content, length))
    }

    /// Like [`Self::read`], but reuses a buffer: allocating memory costs more than reading.
    pub(crate) fn read_into(
        content: &mut Vec<u8>,
        disk: &dyn Disk,
        name: &str,
        bytes_max: u64,
    ) -> Result<u64, DiskError> {
        let result = disk.open(name).and_then(|file| {
            let bytes = file.bytes()?;
            let wanted = usize::try_from(bytes.min(bytes_max)).map_err(io::Error::other)?;
            if content.len() < wanted {
                // The system provides zeroed memory at no cost; `resize` would write the zeros.
                drop(std::mem::take(content));
                *content = vec![0; wanted];
            }
            content.truncate(wanted);
            match read_all(file.as_ref(), content, 0)? {
                read if read == wanted => Ok(bytes),
                _ => Err(io::ErrorKind::UnexpectedEof.into()),
            }
        });
        result.map_err(DiskError::context("read", name))
    }

    /// Writes all of `bytes`, in several steps if the system writes only a part.
    pub(crate) fn write(&self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        write_all(self.file.as_ref(), bytes, offset)
            .map_err(DiskError::context("write", &self.name))
    }

    /// Gives a new file this length without writing to it. Returns false if the disk cannot do that.
    pub(crate) fn try_allocate(&self, bytes: u64) -> Result<bool, DiskError> {
        loop {
            match self.file.allocate(bytes) {
                // Recovery would take a shorter segment for a damaged one.
                Ok(()) => return Ok(self.byte_len()? == bytes),
                Err(error) if error.kind() == io::ErrorKind::Unsupported => return Ok(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(DiskError::context("allocate", &self.name)(error)),
            }
        }
    }

    pub(crate) fn sync(&self) -> Result<(), DiskError> {
        self.file.sync().map_err(DiskError::context("sync", &self.name))
    }

    pub(crate) fn rename(&mut self, disk: &dyn Disk, to: String) -> Result<(), DiskError> {
        disk.rename(&self.name, &to).map_err(DiskError::context("rename", &self.name))?;
        self.name = to;
        Ok(())
    }
}

pub(crate) fn sync_directory(disk: &dyn Disk) -> Result<(), DiskError> {
    disk.sync_directory().map_err(DiskError::context("sync", "the directory"))
}

/// Checks that the next start would find this file.
pub(crate) fn check_file_present(disk: &dyn Disk, name: &str) -> Result<(), WalError> {
    disk.is_in_place(name).ok_or_else(|| WalError::Missing { file: name.to_owned() })
}

/// Removes a file. It is not an error if the file is already gone.
pub(crate) fn remove(disk: &dyn Disk, name: &str) -> Result<(), DiskError> {
    match disk.remove(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done.map_err(DiskError::context("remove", name)),
    }
}

/// Removes a file that is not needed, to free its space. A failure is only logged.
pub(crate) fn remove_best_effort(disk: &dyn Disk, name: &str) {
    if let Err(error) = remove(disk, name) {
        tracing::warn!(%error, "a file that is not needed stays until the next start");
    }
}

/// After a failed sync of the directory a name may exist only in the memory of the system, and later
/// syncs skip it. This has the next sync write it again, and needs no room. A crash can leave the file
/// under the `other` name, where it may also be at the beginning.
pub(crate) fn rename_there_and_back(
    disk: &dyn Disk,
    name: &str,
    other: &str,
) -> Result<(), DiskError> {
    match disk.rename(name, other) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        renamed => renamed.map_err(DiskError::context("rename", name))?,
    }
    disk.rename(other, name).map_err(DiskError::context("rename", other))
}

pub(crate) fn random_u64(disk: &dyn Disk) -> Result<u64, DiskError> {
    disk.random().map_err(DiskError::context("draw", "a random number"))
}

pub(crate) fn random_u128(disk: &dyn Disk) -> Result<u128, DiskError> {
    Ok(u128::from(random_u64(disk)?) << 64 | u128::from(random_u64(disk)?))
}

/// Writes all bytes. After a short write it writes the rest, and it repeats an interrupted write,
/// which wrote nothing. Any other error ends it, because nobody knows whether a failed write
/// arrived.
fn write_all(file: &dyn DiskFile, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.write_at(bytes, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                bytes = &bytes[written.min(bytes.len())..];
                offset += written as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Reads until `into` is full or the file ends. It fills sectors that the medium cannot read with
/// bytes that no checksum matches, so the caller treats them as damaged. Too many such sectors are
/// an error: the disk has failed.
fn read_all(file: &dyn DiskFile, into: &mut [u8], offset: u64) -> io::Result<usize> {
    let (mut done, mut unreadable) = (0, 0);
    while done < into.len() {
        let at = offset + done as u64;
        match file.read_at(&mut into[done..], at) {
            Ok(0) => break,
            Ok(read) => done += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) if is_media_error(&error) => {
                // Less than a sector, so it fits.
                let within = (at % SECTOR_BYTES as u64) as usize;
                let end = into.len().min(done + SECTOR_BYTES - within);
                match file.read_at(&mut into[done..end], at) {
                    Ok(0) => break,
                    Ok(read) => done += read,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) if is_media_error(&error) && unreadable < UNREADABLE_MAX => {
                        into[done..end].fill(UNREADABLE);
                        unreadable += 1;
                        done = end;
                    }
                    Err(error) => return Err(error),
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

/// Whether this is a media error (`EIO`), as from a bad sector.
pub(crate) fn is_media_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::IO.raw_os_error())
}

/// The most sectors that may be unreadable in one read. A bad place takes eight of them on most
/// disks. If the whole disk is gone, the limit makes even reading the identity, sixteen sectors,
/// fail.
const UNREADABLE_MAX: usize = 15;

/// Fills unreadable sectors. It is not zero, because zeros mean that nothing was written.
const UNREADABLE: u8 = 0xBD;

#[cfg(test)]
mod tests {
    use crate::sim::{Corruption, SimDisk};

    use super::*;

    const FILE: &str = "file";
    const SECTORS: u64 = 4;

    fn sample_content() -> Vec<u8> {
        (0..SECTORS * SECTOR_BYTES as u64).map(|at| (at % 181) as u8).collect()
    }

    /// The read replaces exactly the sectors that cannot be read, wherever it begins and ends.
    #[test]
    fn read_replaces_only_bad_sectors_with_filler() {
        for unreadable in 0..SECTORS {
            let disk = SimDisk::new(1);
            disk.put(FILE, sample_content());
            assert!(disk.corrupt(FILE, &Corruption::Unreadable { sector: unreadable }));
            let mut expected = sample_content();
            expected[unreadable as usize * SECTOR_BYTES..][..SECTOR_BYTES].fill(UNREADABLE);
            let file = NamedFile::open(&disk, FILE).unwrap();
            for (start, length) in [(0, 2048), (0, 700), (100, 1000), (511, 1), (513, 1535)] {
                let mut read = vec![0; length];
                assert_eq!(file.read_at(&mut read, start as u64).unwrap(), length);
                assert!(
                    read == expected[start..start + length],
                    "{unreadable}: {length} at {start}"
                );
            }
        }
    }

    /// A file that records the length of each request.
    struct RecordingFile(Mutex<Vec<usize>>);

    impl DiskFile for RecordingFile {
        fn bytes(&self) -> io::Result<u64> {
            Ok(100)
        }

        fn read_at(&self, into: &mut [u8], _offset: u64) -> io::Result<usize> {
            self.0.lock().unwrap().push(into.len());
            Ok(into.len().min(60))
        }

        fn write_at(&self, bytes: &[u8], _offset: u64) -> io::Result<usize> {
            self.0.lock().unwrap().push(bytes.len());
            Ok(bytes.len().min(60))
        }

        fn sync(&self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn short_io_retries_only_remaining_bytes() {
        let file = RecordingFile(Mutex::default());
        assert_eq!(read_all(&file, &mut [0; 100], 0).unwrap(), 100);
        assert_eq!(read_all(&file, &mut [], 0).unwrap(), 0);
        write_all(&file, &[0; 100], 0).unwrap();
        write_all(&file, &[], 0).unwrap();
        assert_eq!(*file.0.lock().unwrap(), [100, 40, 100, 40]);
    }
}
