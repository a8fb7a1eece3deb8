//! Marks a data directory as being restored while the backup is still being read, which can take
//! minutes. If the command is killed meanwhile, a node does not start empty there.
//!
//! The *mark* is the subdirectory `WRITING`, in which the restore later writes the log.

use std::fs;
use std::io;
use std::path::Path;

use raft_env::durable;
use raft_wal::restore::WRITING;

use crate::exit::Failure;

const DIRECTORY_MODE: u32 = 0o700;
const PARENT_MODE: u32 = 0o777;
const LOCK: &str = "LOCK";

/// Marks `dir` if it is new or empty, and runs `restore`. If that fails, the mark is removed.
pub(super) fn with_mark(
    dir: &Path,
    restore: impl FnOnce() -> Result<(), Failure>,
) -> Result<(), Failure> {
    let is_new = !dir.exists();
    // A simulated node has no real directory to mark. A directory that has files, or that cannot
    // be written, is left to the restore itself, which reports what is wrong with it.
    let can_mark = !raft_env::is_simulated() && (is_new || is_empty(dir));
    if !can_mark {
        return restore();
    }
    if mark(dir).is_err() {
        return restore();
    }
    restore().inspect_err(|_| {
        // `remove_dir` removes only an empty directory. That matters, because another restore may
        // be writing into the mark, or a node may hold the lock file in `dir`.
        let is_unmarked = fs::remove_dir(dir.join(WRITING)).is_ok();
        if is_unmarked && is_new {
            let _ = fs::remove_dir(dir);
        }
    })
}

fn is_empty(dir: &Path) -> bool {
    let is_ignored = |file: io::Result<fs::DirEntry>| {
        file.is_ok_and(|it| it.file_name() == "lost+found" || it.file_name() == LOCK)
    };
    fs::read_dir(dir).is_ok_and(|mut files| files.all(is_ignored))
}

fn mark(dir: &Path) -> io::Result<()> {
    durable::create_directory(dir.parent().unwrap_or(dir), PARENT_MODE)?;
    durable::create_directory(&dir.join(WRITING), DIRECTORY_MODE)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::FAILED;

    #[test]
    fn failed_restore_removes_new_directory_unless_it_has_lock() {
        for is_locked in [false, true] {
            let parent = tempfile::tempdir().unwrap();
            let dir = parent.path().join("data");
            let restore = || {
                if is_locked {
                    fs::write(dir.join(LOCK), "").unwrap();
                }
                Err(Failure { exit_code: FAILED, message: String::new() })
            };
            assert!(with_mark(&dir, restore).is_err());
            assert_eq!([dir.exists(), dir.join(LOCK).exists()], [is_locked; 2]);
        }
    }
}
