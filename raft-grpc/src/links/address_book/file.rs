//! The file of the address book.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_env::Disk;

pub(super) const FILE: &str = "ADDRESSES";
const TEMPORARY: &str = "ADDRESSES.tmp";

/// The file in the data directory, or on the disk that replaces it. The directory is not opened as
/// a [`Disk`], because that would keep it locked for as long as a handle of the node exists.
pub(crate) struct AddressFile {
    dir: PathBuf,
    disk: Option<Arc<dyn Disk>>,
}

impl AddressFile {
    pub(crate) fn new(dir: &Path, disk: Option<Arc<dyn Disk>>) -> Self {
        Self { dir: dir.to_owned(), disk }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.join(FILE)
    }

    pub(super) fn read(&self) -> io::Result<String> {
        let Some(disk) = &self.disk else { return fs::read_to_string(self.path()) };
        let (file, mut bytes, mut buffer) = (disk.open(FILE)?, Vec::new(), [0; 4096]);
        while let count @ 1.. = file.read_at(&mut buffer, bytes.len() as u64)? {
            bytes.extend(&buffer[..count]);
        }
        String::from_utf8(bytes).map_err(io::Error::other)
    }

    /// Replaces the file, durably: the log has no addresses, and after a power cut of all nodes
    /// nobody could tell them again.
    pub(super) fn write(&self, text: &str) -> io::Result<()> {
        let Some(disk) = &self.disk else {
            let temporary = self.dir.join(TEMPORARY);
            let mut options = File::options();
            options.write(true).create(true).truncate(true).mode(0o600);
            let mut file = options.open(&temporary)?;
            file.write_all(text.as_bytes()).and_then(|()| file.sync_data())?;
            fs::rename(&temporary, self.path())?;
            return File::open(&self.dir)?.sync_all();
        };
        let _ = disk.remove(TEMPORARY); // If it stays, the next line fails.
        let (file, mut written) = (disk.create(TEMPORARY)?, 0);
        while written < text.len() {
            written += file.write_at(&text.as_bytes()[written..], written as u64)?;
        }
        file.sync()?;
        disk.rename(TEMPORARY, FILE)?;
        disk.sync_directory()
    }
}
