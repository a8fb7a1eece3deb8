//! Puts a log into a data directory, whole or not at all, and writes nothing beside that directory:
//! it may be a mount point, or all that its user may write.
//!
//! The log is written in a subdirectory. Then its files move up, `IDENTITY` last. A node refuses
//! the subdirectory without that file, so some subdirectory stays until a restore has finished.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

use raft_env::durable;
use raft_wal::restore::{IN_PLACE, MOVING, WRITING};
use raft_wal::{Disk, FileDisk};

use crate::error::StartError;

const IDENTITY: &str = "IDENTITY";
const LOCK: &str = "LOCK";

/// `write` writes the log into the directory that it gets.
pub(super) fn fill_directory(
    dir: &Path,
    write: impl FnOnce(PathBuf) -> Result<(), StartError>,
) -> Result<(), StartError> {
    let is_new = !dir.exists();
    if !is_new {
        leftovers(dir).map_err(StartError::Backup)?; // Before the lock leaves a file there.
    }
    let _lock = FileDisk::open(dir)?;
    let was_interrupted = !leftovers(dir).map_err(StartError::Backup)?.is_empty();
    // A node must get past the lock to say what is wrong.
    give_to_owner_of(dir, &dir.join(LOCK));
    let written = begin(dir).map_err(StartError::Backup).and_then(|()| write(dir.join(WRITING)));
    if written.is_err() {
        let _ = match (is_new, was_interrupted) {
            (_, true) => begin(dir),
            (true, false) => fs::remove_dir_all(dir),
            (false, false) => fs::remove_dir_all(dir.join(WRITING)),
        };
    }
    written?;
    move_up(dir).map_err(StartError::Backup)
}

/// The same on the simulated disk for `dir`, which has no subdirectories: `write` writes in place.
pub(super) fn fill_disk(
    disk: &dyn Disk,
    dir: &Path,
    write: impl FnOnce() -> Result<(), StartError>,
) -> Result<(), StartError> {
    // The state machine's files lie on the same disk.
    let is_of_log = |name: &&String| {
        let others = [IDENTITY, "JOURNAL", "RESERVE", "incomplete-", "group-", "shared."];
        is_log_file(name) || others.iter().any(|prefix| name.starts_with(prefix))
    };
    let names = disk.list().map_err(StartError::Backup)?;
    let was_interrupted = names.iter().any(|name| name == IN_PLACE);
    if !was_interrupted && names.iter().any(|name| is_of_log(&name)) {
        return Err(StartError::Backup(not_empty_error(dir)));
    }
    let clear = || {
        disk.list()?.iter().filter(is_of_log).try_for_each(|it| disk.remove(it))?;
        disk.sync_directory()
    };
    let unmark = || disk.remove(IN_PLACE).and_then(|()| disk.sync_directory());
    if !was_interrupted {
        disk.create(IN_PLACE).map_err(StartError::Backup)?;
    }
    clear().map_err(StartError::Backup)?;
    write().inspect_err(|_| {
        if clear().is_ok() && !was_interrupted {
            let _ = unmark();
        }
    })?;
    unmark().map_err(StartError::Backup)
}

fn file_names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|file| Ok(file?.file_name().to_string_lossy().into_owned())).collect()
}

fn is_log_file(name: &str) -> bool {
    name.starts_with("segment-") || name.starts_with("snapshot-")
}

/// The leftovers of an interrupted restore. Fails if there is anything else.
fn leftovers(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = file_names(dir)?;
    names.retain(|name| name != LOCK && name != "lost+found");
    let was_moving = dir.join(MOVING).join(IDENTITY).exists();
    if names.iter().all(|name| name == WRITING || name == MOVING || was_moving && is_log_file(name))
    {
        return Ok(names);
    }
    Err(not_empty_error(dir))
}

fn not_empty_error(dir: &Path) -> io::Error {
    let why = format!("{} is not empty: choose a new directory", dir.display());
    io::Error::new(ErrorKind::AlreadyExists, why)
}

/// Replaces all leftovers by an empty subdirectory. One of the two names exists at every step.
fn begin(dir: &Path) -> io::Result<()> {
    let (names, writing, moving) = (leftovers(dir)?, dir.join(WRITING), dir.join(MOVING));
    for name in names.iter().filter(|it| is_log_file(it)) {
        // Durably, because only the subdirectory shows that this file is a leftover.
        durable::remove(&dir.join(name))?;
    }
    if writing.exists() {
        durable::create_directory(&moving, 0o700)?;
        fs::remove_dir_all(&writing)?;
    }
    durable::create_directory(&writing, 0o700)?;
    if moving.exists() { fs::remove_dir_all(moving) } else { Ok(()) }
}

/// Only root may give files away, and only root needs to.
fn give_to_owner_of(dir: &Path, file: &Path) {
    let _ = fs::metadata(dir).and_then(|it| lchown(file, Some(it.uid()), Some(it.gid())));
}

fn move_up(dir: &Path) -> io::Result<()> {
    let moving = dir.join(MOVING);
    durable::rename(&dir.join(WRITING), &moving)?;
    let names = file_names(&moving)?;
    for name in names.iter().map(String::as_str).filter(|it| is_log_file(it)).chain([IDENTITY]) {
        give_to_owner_of(dir, &moving.join(name));
        durable::rename(&moving.join(name), &dir.join(name))?;
    }
    fs::remove_dir_all(moving)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_interrupted_while_moving_is_repeated_but_log_without_identity_stays() {
        let dir = tempfile::tempdir().unwrap();
        let write = |log: PathBuf| {
            fs::create_dir_all(&log).unwrap();
            [IDENTITY, "segment-new"].iter().for_each(|it| fs::write(log.join(it), "").unwrap());
            Ok(())
        };
        fs::create_dir(dir.path().join("lost+found")).unwrap();
        fs::write(dir.path().join("segment-old"), "").unwrap();
        assert!(fill_directory(dir.path(), write).is_err());
        write(dir.path().join(MOVING)).unwrap();
        fill_directory(dir.path(), write).unwrap();
        let mut names = file_names(dir.path()).unwrap();
        names.sort();
        assert_eq!(names, [IDENTITY, LOCK, "lost+found", "segment-new"]);
    }
}
