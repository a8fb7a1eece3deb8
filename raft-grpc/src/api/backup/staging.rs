//! Puts a log into a data directory, whole or not at all, and writes nothing beside that directory:
//! it may be a mount point, or all that its user may write.
//!
//! The log is written in a subdirectory. Then its files move up, `IDENTITY` last. A node refuses
//! segments and snapshots without that file.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

use raft_wal::{Disk as _, FileDisk};

use crate::error::StartError;

/// The subdirectory while the log is written, and while its files move.
const WRITING: &str = "restore.incomplete";
const MOVING: &str = "restore.moving";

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
    let disk = FileDisk::open(dir)?;
    remove_leftovers(dir).map_err(StartError::Backup)?;
    write(dir.join(WRITING)).inspect_err(|_| {
        drop(if is_new { fs::remove_dir_all(dir) } else { remove_leftovers(dir) });
    })?;
    move_up(dir, &disk).map_err(StartError::Backup)
}

fn file_names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|file| Ok(file?.file_name().to_string_lossy().into_owned())).collect()
}

fn is_log_file(name: &str) -> bool {
    name.starts_with("segment-") || name.starts_with("snapshot-")
}

/// The leftovers of an interrupted restore, subdirectories last. Fails if there is anything else.
fn leftovers(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = file_names(dir)?;
    names.retain(|name| name != LOCK && name != "lost+found");
    names.sort_by_key(|name| !is_log_file(name));
    let was_moving = dir.join(MOVING).join(IDENTITY).exists();
    if names.iter().all(|name| name == WRITING || name == MOVING || was_moving && is_log_file(name))
    {
        return Ok(names);
    }
    let why = format!("{} is not empty: choose a new directory", dir.display());
    Err(io::Error::new(ErrorKind::AlreadyExists, why))
}

fn remove_leftovers(dir: &Path) -> io::Result<()> {
    leftovers(dir)?.iter().try_for_each(|name| match is_log_file(name) {
        true => fs::remove_file(dir.join(name)),
        false => fs::remove_dir_all(dir.join(name)),
    })
}

fn move_up(dir: &Path, disk: &FileDisk) -> io::Result<()> {
    let (moving, owner) = (dir.join(MOVING), fs::metadata(dir)?);
    // Only root may give files away, and only root needs to.
    let give_away = |file: &Path| drop(lchown(file, Some(owner.uid()), Some(owner.gid())));
    give_away(&dir.join(LOCK));
    disk.rename(WRITING, MOVING)?;
    disk.sync_directory()?;
    let names = file_names(&moving)?;
    for name in names.iter().map(String::as_str).filter(|it| is_log_file(it)).chain([IDENTITY]) {
        give_away(&moving.join(name));
        fs::rename(moving.join(name), dir.join(name))?;
        disk.sync_directory()?;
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
            fs::create_dir(&log).unwrap();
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
