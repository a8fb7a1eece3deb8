//! The directory that a backup has opened and locked, and its *manifest*, the file that lists what
//! the archive has.
//!
//! The directory can be unmounted, moved or replaced while the backup runs. So the writer calls
//! `Directory::check` before it changes files. It then changes nothing while the path leads
//! elsewhere, and replaces no manifest that this process has neither read nor written.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_env::Disk;

use super::files::Files;
use super::manifest::{self, Manifest};

const LOCK_FILE: &str = "LOCK";

/// Why a directory is not written to.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DirectoryRefusal {
    /// The path leads to no archive at the moment. The directory may come back.
    #[error("{} is no longer the directory that the backup has opened: it was unmounted, moved or deleted. Put it back; or restart the backup, which continues the archive that it finds, or begins a new one", .0.display())]
    Displaced(PathBuf),
    #[error(
        "another archive has taken the place of the one that the backup has opened, as when a share is mounted late; or its file LOCK was removed. Nothing was changed: start the backup again to continue the archive that is there now. Delete any that it has begun below a mount point, where it would keep erased names"
    )]
    Replaced,
    #[error("it has files, but not ARCHIVE: choose a new or empty directory")]
    NoArchive,
}

impl DirectoryRefusal {
    /// The refusal inside this error, if it has one.
    pub(crate) fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) disk: Arc<dyn Disk>,
    /// The contents that the manifest's file may have, each an encoded manifest of one line. There
    /// are several after a write, because a failed write leaves either the old line or the new one.
    lines: Vec<String>,
}

impl Directory {
    /// Reads the manifest, or writes one into an empty directory.
    pub(super) fn open(path: &Path, disk: Arc<dyn Disk>) -> io::Result<(Self, Manifest)> {
        disk.sync_directory()?; // A killed process may have left names that are not durable.
        let names = disk.list()?;
        let mut directory = Self { path: path.to_owned(), disk, lines: Vec::new() };
        if names.iter().any(|it| it == manifest::FILE) {
            let (manifest, line) = Manifest::read(&directory.files())?;
            directory.lines.push(line);
            return Ok((directory, manifest));
        }
        let harmless = [LOCK_FILE, "lost+found", manifest::TEMPORARY_FILE];
        if !names.iter().all(|it| harmless.contains(&it.as_str())) {
            return Err(io::Error::other(DirectoryRefusal::NoArchive));
        }
        directory.save(&Manifest::default())?;
        tracing::info!("began a new archive in {}", path.display());
        Ok((directory, Manifest::default()))
    }

    pub(super) fn files(&self) -> Files {
        Files::Disk(Arc::clone(&self.disk))
    }

    /// Fails with a [`DirectoryRefusal`] unless the path still leads to the opened directory, and
    /// no other process has written the manifest there.
    pub(super) fn check(&mut self) -> io::Result<()> {
        // If the lock file at the path is the one that was opened, so is the directory.
        let is_in_place = || self.disk.is_in_place(LOCK_FILE);
        if !is_in_place() {
            // A manifest at the path belongs to another archive, unless the opened directory has
            // come back just now. So the lock file is checked a second time.
            let has_other_archive = self.path.join(manifest::FILE).exists() && !is_in_place();
            let refusal = if has_other_archive {
                DirectoryRefusal::Replaced
            } else {
                DirectoryRefusal::Displaced(self.path.clone())
            };
            return Err(io::Error::other(refusal));
        }
        match manifest::read_line(&self.files()) {
            Ok(Some(line)) if self.lines.contains(&line) => self.lines = vec![line],
            Ok(Some(_)) => return Err(io::Error::other(DirectoryRefusal::Replaced)),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            // The manifest is missing or damaged. The next save writes it anew.
            Ok(None) | Err(_) => self.lines.clear(),
        }
        Ok(())
    }

    pub(super) fn save(&mut self, manifest: &Manifest) -> io::Result<()> {
        let line = manifest.encode();
        self.lines.push(line.clone());
        manifest::write_line(&*self.disk, &line)
    }
}
