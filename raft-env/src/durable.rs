//! Atomic and durable files outside the log: [`publish`] syncs a temporary file, renames it, and
//! syncs the directory.
//!
//! Files that are named by a path may lie on a network share, so a sync that the file system does
//! not offer is no error there. A [`Disk`] passes on every error.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use crate::{Disk, DiskFile};

/// A file under a temporary name. Dropping it removes the file, unless that is on a [`Disk`].
pub struct Draft<'a>(FileLocation<'a>);

enum FileLocation<'a> {
    /// The file is closed before its name changes: some shares refuse that for an open file.
    Path {
        file: Option<File>,
        temporary: PathBuf,
        path: PathBuf,
        is_renamed: bool,
    },
    Disk {
        file: Box<dyn DiskFile>,
        end: u64,
        disk: &'a dyn Disk,
        names: [&'a str; 2],
    },
}

impl<'a> Draft<'a> {
    /// Begins the next content of `path`. A symbolic link there is replaced, and not followed.
    ///
    /// # Errors
    /// If `temporary` cannot be created, or `path` is a pipe, a device or a directory.
    pub fn create(temporary: &Path, path: &Path, mode: u32) -> io::Result<Self> {
        if fs::symlink_metadata(path).is_ok_and(|it| !it.is_file() && !it.is_symlink()) {
            return Err(io::Error::other(format!("{} is no regular file", path.display())));
        }
        // A leftover would keep its mode and its readers. If it stays, the next line fails.
        let _ = fs::remove_file(temporary);
        let file = File::options().write(true).create_new(true).mode(mode).open(temporary)?;
        let (temporary, path) = (temporary.to_owned(), path.to_owned());
        Ok(Self(FileLocation::Path { file: Some(file), temporary, path, is_renamed: false }))
    }

    /// Begins the next content of the file `name` on a disk.
    ///
    /// # Errors
    /// If `temporary` cannot be created.
    pub fn create_on(disk: &'a dyn Disk, temporary: &'a str, name: &'a str) -> io::Result<Self> {
        let _ = disk.remove(temporary); // If it stays, the next line fails.
        let file = disk.create(temporary)?;
        Ok(Self(FileLocation::Disk { file, end: 0, disk, names: [temporary, name] }))
    }

    /// Syncs and closes the file, which keeps its temporary name. Do this before you read it back:
    /// some shares upload a file only when it is closed, and report a failure only then.
    ///
    /// # Errors
    /// The errors of the operating system, also that of the close. The draft is then dropped.
    pub fn close(mut self) -> io::Result<Self> {
        match &mut self.0 {
            FileLocation::Path { file, .. } => {
                if let Some(file) = file.take() {
                    sync_file(&file)?;
                    nix::unistd::close(file)?;
                }
            }
            FileLocation::Disk { file, .. } => file.sync()?,
        }
        Ok(self)
    }

    /// Writes these bytes, and [publishes](publish) the file.
    ///
    /// # Errors
    /// The errors of the operating system.
    pub fn publish_with(mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_all(bytes)?;
        publish([self])
    }
}

impl Write for Draft<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.0 {
            FileLocation::Path { file: Some(file), .. } => file.write(bytes),
            FileLocation::Path { file: None, .. } => Err(io::Error::other("the draft is closed")),
            FileLocation::Disk { file, end, .. } => {
                file.write_at(bytes, *end).inspect(|&count| *end += count as u64)
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Draft<'_> {
    fn drop(&mut self) {
        if let FileLocation::Path { file, temporary, is_renamed: false, .. } = &mut self.0 {
            *file = None;
            let _ = fs::remove_file(temporary);
        }
    }
}

/// [Closes](Draft::close) the drafts, and gives them their names, durably. After a crash, each name
/// has its old content or the whole new one.
/// No sync of a path lies between the renames, so a crash rarely parts a key from its certificate.
///
/// # Errors
/// The errors of the operating system. Some files may have their new content then.
pub fn publish<'a>(drafts: impl IntoIterator<Item = Draft<'a>>) -> io::Result<()> {
    let mut drafts = drafts.into_iter().map(Draft::close).collect::<io::Result<Vec<_>>>()?;
    let mut directories = BTreeSet::new();
    for draft in &mut drafts {
        match &mut draft.0 {
            FileLocation::Path { temporary, path, is_renamed, .. } => {
                fs::rename(temporary, &path)?;
                *is_renamed = true;
                directories.insert(parent_of(path).to_owned());
            }
            FileLocation::Disk { disk, names: [temporary, name], .. } => {
                rename_on(*disk, temporary, name)?;
            }
        }
    }
    directories.iter().try_for_each(|it| sync_directory(it)).map_err(|error| {
        let why = format!("the file is complete, but a crash could still lose it: {error}");
        io::Error::new(error.kind(), why)
    })
}

/// Renames a file whose content is durable, and makes the new name durable.
///
/// # Errors
/// The errors of the operating system. The file may have either name then.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_name(to)
}

/// [`rename`] on a disk.
///
/// # Errors
/// The same as for [`rename`].
pub fn rename_on(disk: &dyn Disk, from: &str, to: &str) -> io::Result<()> {
    disk.rename(from, to)?;
    disk.sync_directory()
}

/// Removes a file, so that no crash brings it back.
///
/// # Errors
/// The errors of the operating system.
pub fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    sync_name(path)
}

/// Creates a directory and its parents, as far as they are missing, and makes their names durable.
///
/// # Errors
/// The errors of the operating system.
pub fn create_directory(dir: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |it: &&Path| !it.as_os_str().is_empty() && !it.exists();
    let missing = Vec::from_iter(dir.ancestors().take_while(is_missing));
    DirBuilder::new().recursive(true).mode(mode).create(dir)?;
    missing.into_iter().try_for_each(sync_name)
}

/// Makes the content of a file durable.
///
/// # Errors
/// If the disk fails, but not if the file is a pipe, or its file system offers no sync.
pub fn sync_file(file: &File) -> io::Result<()> {
    // A simulated power cut spares real files.
    if crate::is_simulated() {
        return Ok(());
    }
    file.sync_all().or_else(|error| is_not_offered(&error).ok_or(error))
}

/// Makes the name of a file durable.
///
/// # Errors
/// The same as for [`sync_directory`].
pub fn sync_name(path: &Path) -> io::Result<()> {
    sync_directory(parent_of(path))
}

/// Makes the names in a directory durable.
///
/// # Errors
/// If the disk fails, but not if the file system offers no sync, or the directory may not be read.
pub fn sync_directory(dir: &Path) -> io::Result<()> {
    match File::open(dir).and_then(|it| sync_file(&it)) {
        Err(error) if error.kind() != ErrorKind::PermissionDenied && !is_not_offered(&error) => {
            let why = format!("cannot sync the directory {}: {error}", dir.display());
            Err(io::Error::new(error.kind(), why))
        }
        _ => Ok(()),
    }
}

/// `EINVAL`, `ENOSYS` or `ENOTSUP`. On macOS, the last one has no [`ErrorKind`].
fn is_not_offered(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported)
        || cfg!(target_os = "macos") && error.raw_os_error() == Some(45)
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_draft_can_be_read_back_and_published_but_not_written() {
        let dir = tempfile::tempdir().unwrap();
        let (temporary, path) = (dir.path().join("a.incomplete"), dir.path().join("a"));
        let mut draft = Draft::create(&temporary, &path, 0o600).unwrap();
        draft.write_all(b"whole").unwrap();
        let mut draft = draft.close().unwrap();
        assert!(draft.write_all(b"more").is_err());
        assert_eq!(fs::read(&temporary).unwrap(), b"whole");
        assert!(!path.exists());
        publish([draft]).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"whole");
    }
}
