//! A read-only view of a disk.

use std::io;
use std::sync::Arc;

use super::opened::OpenedFiles;
use crate::disk::{Disk, DiskFile};

type ProgressCallback = Arc<dyn Fn(u64) + Send + Sync>;

/// Passes reads on and reports their length; refuses everything else.
pub(crate) struct ReadOnlyDisk {
    files: FileSource,
    watcher: Option<ProgressCallback>,
}

/// The source of the files.
pub(super) enum FileSource {
    Disk(Arc<dyn Disk>),
    Opened(OpenedFiles),
}

impl ReadOnlyDisk {
    pub(super) fn new(files: FileSource) -> Self {
        Self { files, watcher: None }
    }

    pub(super) fn set_progress_callback(&mut self, watcher: ProgressCallback) {
        self.watcher = Some(watcher);
    }
}

fn read_only_error<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for ReadOnlyDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        match &self.files {
            FileSource::Disk(disk) => disk.list(),
            FileSource::Opened(files) => Ok(files.names()),
        }
    }

    fn create(&self, _name: &str) -> io::Result<Box<dyn DiskFile>> {
        read_only_error()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = match &self.files {
            FileSource::Disk(disk) => disk.open(name)?,
            FileSource::Opened(files) => files.file(name)?,
        };
        Ok(Box::new(ReadOnlyFile { file, watcher: self.watcher.clone() }))
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        read_only_error()
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        read_only_error()
    }

    fn sync_directory(&self) -> io::Result<()> {
        read_only_error()
    }

    fn random(&self) -> io::Result<u64> {
        read_only_error()
    }
}

struct ReadOnlyFile {
    file: Box<dyn DiskFile>,
    watcher: Option<ProgressCallback>,
}

impl DiskFile for ReadOnlyFile {
    fn bytes(&self) -> io::Result<u64> {
        self.file.bytes()
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        // Read in pieces, so that the watcher sees progress in a large file.
        let piece = into.len().min(READ_BYTES_MAX);
        let read = self.file.read_at(&mut into[..piece], offset)?;
        if let Some(watcher) = &self.watcher {
            watcher(read as u64);
        }
        Ok(read)
    }

    fn write_at(&self, _bytes: &[u8], _offset: u64) -> io::Result<usize> {
        read_only_error()
    }

    fn sync(&self) -> io::Result<()> {
        read_only_error()
    }
}

const READ_BYTES_MAX: usize = 4 << 20;

#[cfg(test)]
mod tests {
    use crate::sim::SimDisk;

    use super::*;

    #[test]
    fn read_only_disk_rejects_all_mutations() {
        let disk = SimDisk::new(1);
        disk.put("file", vec![7; 100]);
        let operations = disk.stats().operations;
        let read_only = ReadOnlyDisk::new(FileSource::Disk(Arc::new(disk.for_this_boot())));
        let file = read_only.open("file").unwrap();
        let mut content = [0; 100];
        assert_eq!((file.bytes().unwrap(), file.read_at(&mut content, 0).unwrap()), (100, 100));
        assert_eq!(content, [7; 100]);
        let outcomes = [
            read_only.create("other").map(drop),
            read_only.rename("file", "other"),
            read_only.remove("file"),
            read_only.sync_directory(),
            read_only.random().map(drop),
            file.write_at(&[1], 0).map(drop),
            file.sync(),
        ];
        for outcome in outcomes {
            assert_eq!(outcome.unwrap_err().kind(), io::ErrorKind::ReadOnlyFilesystem);
        }
        assert_eq!(disk.stats().operations, operations);
        assert_eq!(disk.read("file").unwrap(), [7; 100]);
    }
}
