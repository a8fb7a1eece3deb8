//! The files of a real directory, opened for an inspection.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use crate::disk::DiskFile;
use crate::error::{DiskError, OpenError};
use crate::file_disk::{
    LOCK_FILE, RealFile, descriptors_max, list_file_names, lock_error, open_regular, unlock,
};

/// All files of a directory at one moment, kept open since then.
///
/// A node may start meanwhile, because an inspection that takes hours must not keep it from
/// serving. A start removes and renames files, and writes new ones, but changes existing
/// ones only on a host without room for a segment. So the inspection reads them as they were.
pub(super) struct OpenedFiles {
    dir: PathBuf,
    names: Vec<String>,
    files: BTreeMap<String, File>,
}

impl OpenedFiles {
    /// Opens all files, and creates nothing. Holds the lock only until all files are open. Without
    /// a `LOCK` file, as in a copy, there is no other process to lock out.
    pub(super) fn open(dir: &Path) -> Result<Self, OpenError> {
        let failed = |doing| DiskError::context(doing, &dir.display().to_string());
        File::open(dir).map_err(failed("open"))?;
        let lock = match open_regular(&dir.join(LOCK_FILE)) {
            Ok(lock) => Some(lock),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(DiskError::context("open", LOCK_FILE)(error).into()),
        };
        if let Some(lock) = &lock {
            lock.try_lock_shared().map_err(|error| lock_error(error, dir))?;
        }
        let names = list_file_names(dir).map_err(failed("list"))?;
        // If a file cannot be opened, or there are too many, a later read tries again and reports the error.
        let open = |name: &String| Some((name.clone(), open_regular(&dir.join(name)).ok()?));
        let files = names.iter().take(descriptors_max()).filter_map(open).collect();
        if let Some(lock) = &lock {
            unlock(lock);
        }
        Ok(Self { dir: dir.to_owned(), names, files })
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.names.clone()
    }

    pub(super) fn file(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = match self.files.get(name) {
            Some(file) => file.try_clone()?,
            None => open_regular(&self.dir.join(name))?,
        };
        Ok(Box::new(RealFile::new(file)))
    }
}
