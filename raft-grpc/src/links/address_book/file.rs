//! The file of the address book.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use raft_env::Disk;
use raft_env::durable::Draft;

pub(super) const FILE: &str = "ADDRESSES";
const TEMPORARY: &str = "ADDRESSES.tmp";
/// The permissions of the file.
const OWNER_ONLY: u32 = 0o600;

/// The file in the data directory, or on the [`Disk`] that a program has given in its place.
pub(crate) struct AddressFile {
    dir: PathBuf,
    /// `None` for a real directory: an open `Disk` would keep that directory locked for as long as
    /// a handle of the node exists.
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
        let file = disk.open(FILE)?;
        let mut bytes = Vec::new();
        let mut buffer = [0; 4096];
        while let count @ 1.. = file.read_at(&mut buffer, bytes.len() as u64)? {
            bytes.extend(&buffer[..count]);
        }
        String::from_utf8(bytes).map_err(io::Error::other)
    }

    /// Replaces the file, durably. The Raft log has no addresses, so after a power cut of all nodes
    /// these files are the only record of the addresses that were learnt.
    pub(super) fn write(&self, text: &str) -> io::Result<()> {
        let draft = match &self.disk {
            Some(disk) => Draft::create_on(disk.as_ref(), TEMPORARY, FILE),
            None => Draft::create(&self.dir.join(TEMPORARY), &self.path(), OWNER_ONLY),
        };
        draft?.publish_with(text.as_bytes())
    }
}
