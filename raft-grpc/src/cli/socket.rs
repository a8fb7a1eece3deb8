//! The Unix socket through which commands reach a node. **Only the node's user and root can connect.**
//!
//! The socket lies in a subdirectory of the data directory, which is private before the socket
//! exists. The mode of a socket itself could only be set after others might have connected.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::os::unix::net::{SocketAddr, UnixStream};
use std::path::{Path, PathBuf};

use tokio::net::UnixListener;

const DIRECTORY: &str = "admin";
const NAME: &str = "socket";
const PRIVATE: u32 = 0o700;

pub(super) fn path(data_dir: &Path) -> PathBuf {
    data_dir.join(DIRECTORY).join(NAME)
}

/// Call this only while the node has locked its directory: a socket that exists is then stale.
pub(super) fn bind(data_dir: &Path) -> io::Result<UnixListener> {
    let directory = data_dir.join(DIRECTORY);
    match DirBuilder::new().mode(PRIVATE).create(&directory) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            if !fs::symlink_metadata(&directory)?.is_dir() {
                return Err(io::Error::other(format!("{} is no directory", directory.display())));
            }
            fs::set_permissions(&directory, Permissions::from_mode(PRIVATE))?;
        }
        created => created?,
    }
    match fs::remove_file(path(data_dir)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => with_short_path(data_dir, |path| UnixListener::bind(path)),
    }
}

/// Call this only while the node has locked its directory, or the socket may be its successor's.
pub(super) fn remove(data_dir: &Path) {
    let _ = fs::remove_file(path(data_dir));
    let _ = fs::remove_dir(data_dir.join(DIRECTORY));
}

pub(super) fn connect(data_dir: &Path) -> io::Result<UnixStream> {
    with_short_path(data_dir, |path| UnixStream::connect(path))
}

/// The address of a socket has room for about 100 bytes. Linux has a short name for each open directory.
fn with_short_path<T>(data_dir: &Path, open: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let path = path(data_dir);
    if SocketAddr::from_pathname(&path).is_ok() {
        return open(&path);
    }
    if !cfg!(target_os = "linux") {
        return Err(io::Error::other("that is too long for a socket: give a shorter `data_dir`"));
    }
    let directory = File::open(data_dir.join(DIRECTORY))?;
    open(Path::new(&format!("/proc/self/fd/{}/{NAME}", directory.as_raw_fd())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn socket_is_private_and_replaces_stale_one_also_under_long_path() {
        let root = tempfile::tempdir().unwrap();
        let long = "long".repeat(if cfg!(target_os = "linux") { 50 } else { 1 });
        for data in ["d", &long].map(|it| root.path().join(it)) {
            fs::create_dir(&data).unwrap();
            let directory = data.join(DIRECTORY);
            for _ in 0..2 {
                let _listener = bind(&data).unwrap();
                assert_eq!(fs::metadata(&directory).unwrap().permissions().mode() & 0o777, PRIVATE);
                connect(&data).unwrap();
                fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
            }
            remove(&data);
            assert_eq!(fs::read_dir(&data).unwrap().count(), 0);
        }
    }

    #[tokio::test]
    async fn link_in_place_of_directory_is_refused() {
        let [data, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        std::os::unix::fs::symlink(&other, data.path().join(DIRECTORY)).unwrap();
        bind(data.path()).unwrap_err();
        assert_eq!(fs::read_dir(&other).unwrap().count(), 0);
    }
}
