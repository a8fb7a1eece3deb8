//! Locks, and durable changes of directories. Each error names its path.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use mini_leaderboard::http::BoxError;

/// Holds an `flock` until it is dropped.
pub(super) struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough while another thread starts a process, which has a copy of the file.
        let _ = self.0.unlock();
    }
}

/// Keeps a second conversion out.
pub(super) fn lock_data(data: &Path) -> Result<Lock, BoxError> {
    lock(data, File::try_lock, "another conversion is running")
}

/// Keeps the nodes out: a vote between the rescue and the move would be lost. The locks are shared,
/// so that an `Inspector` can read.
pub(super) fn lock_nodes(directories: &[PathBuf]) -> Result<Vec<Lock>, BoxError> {
    let mut locks = Vec::new();
    for file in directories.iter().map(|it| it.join("LOCK")) {
        if exists(&file)? {
            locks.push(lock(&file, File::try_lock_shared, "stop all nodes first")?);
        }
    }
    Ok(locks)
}

fn lock(
    path: &Path,
    try_lock: fn(&File) -> Result<(), TryLockError>,
    advice: &str,
) -> Result<Lock, BoxError> {
    let file = File::open(path).map_err(cannot("open", path))?;
    match try_lock(&file) {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => {
            Err(format!("{} is in use: {advice}", path.display()).into())
        }
        Err(TryLockError::Error(why)) => Err(cannot("lock", path)(why)),
    }
}

/// Unlike [`Path::exists`], it takes neither an error nor a broken link for absence.
pub(super) fn exists(path: &Path) -> Result<bool, BoxError> {
    match fs::symlink_metadata(path) {
        Ok(_) => Ok(true),
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(false),
        Err(why) => Err(cannot("read", path)(why)),
    }
}

/// Whether it is a directory on the file system of its parent.
pub(super) fn is_plain_directory(path: &Path, parent: &Path) -> Result<bool, BoxError> {
    let own = fs::symlink_metadata(path).map_err(cannot("read", path))?;
    Ok(own.is_dir() && own.dev() == fs::metadata(parent).map_err(cannot("read", parent))?.dev())
}

/// Creates it if it is missing.
pub(super) fn create_directory(path: &Path) -> Result<(), BoxError> {
    fs::create_dir_all(path).map_err(cannot("create", path))?;
    sync_parent(path)
}

/// Removes it with its content, if it exists.
pub(super) fn remove_directory(path: &Path) -> Result<(), BoxError> {
    if exists(path)? {
        fs::remove_dir_all(path).map_err(cannot("remove", path))?;
    }
    sync_parent(path)
}

pub(super) fn rename(from: &Path, to: &Path, out: &mut dyn Write) -> Result<(), BoxError> {
    fs::rename(from, to).map_err(cannot("move", from))?;
    sync_parent(to)?;
    sync_parent(from)?;
    Ok(writeln!(out, "moved {} to {}", from.display(), to.display())?)
}

pub(super) fn sync(directory: &Path) -> Result<(), BoxError> {
    File::open(directory).and_then(|it| it.sync_all()).map_err(cannot("sync", directory))
}

fn sync_parent(path: &Path) -> Result<(), BoxError> {
    sync(path.parent().expect("each path here is below the data directory"))
}

fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> BoxError {
    move |why| format!("cannot {verb} {}: {why}", path.display()).into()
}
