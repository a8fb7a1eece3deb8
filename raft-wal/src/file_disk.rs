//! The real disk: a directory of this machine, locked against other processes.
//!
//! After a failed sync of a directory, a file system with a journal or copy-on-write refuses writes
//! until it is mounted again. Others, such as ext4 without its journal, can go on showing files
//! that are not on the disk. So those need a remount before the node restarts.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{DirBuilder, File, Metadata, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt as _, FileExt, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use rustix::fd::AsFd;
use rustix::fs::{
    AtFlags, CWD, Dir, FileType, Mode, OFlags, StatVfsMountFlags, openat, renameat, statat,
    unlinkat,
};
use rustix::io::Errno;

use crate::disk::{Disk, DiskFile};
use crate::error::{DiskError, OpenError, is_not_found};

/// The lock file, which keeps a second process out. It is empty and never removed.
pub(crate) const LOCK_FILE: &str = "LOCK";

/// How long a start waits for the lock. An inspection holds it for a moment, and so does a process
/// that was killed.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// The modes of a new directory and its files: only the owner has access.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;

/// The permissions of the group, which new files take from `LOCK`.
const GROUP_MODE: u32 = 0o060;

/// A directory of real files.
///
/// It holds an exclusive `flock` on `LOCK` as long as it lives. The system releases the lock when
/// the process ends, however it ends.
///
/// The directory is the one that was opened, whatever its path means later. While the path leads
/// elsewhere, as after a move or a mount, no file is [in place](Disk::is_in_place), and creating,
/// renaming and removing fail.
///
/// A new directory and new files are private to their owner. If the group may read `LOCK`, it may
/// read new files too, as far as the umask allows.
#[derive(Debug)]
pub struct FileDisk {
    dir: PathBuf,
    /// All names are looked up in it.
    directory: File,
    lock: File,
    /// The mode of new files.
    mode: u32,
    /// The files that were opened for writing, by their current names.
    written: Mutex<BTreeMap<String, Inode>>,
}

/// The device and the inode number, which tell a file from a copy of it.
type Inode = (u64, u64);

fn inode_of(metadata: &Metadata) -> Inode {
    (metadata.dev(), metadata.ino())
}

/// The inode at this path below `dir`. On Linux it asks for no timestamps: once they were read, the next write
/// must store a finer one (multigrain timestamps), so every commit would dirty the inode.
fn inode_at(dir: impl AsFd, path: &Path) -> io::Result<Inode> {
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{StatxFlags, makedev, statx};
        // Asking for the number of links makes NFS check its cached attributes.
        if let Ok(found) = statx(&dir, path, AtFlags::empty(), StatxFlags::INO | StatxFlags::NLINK)
            && found.stx_mask & StatxFlags::INO.bits() != 0
        {
            return Ok((makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino));
        }
    }
    // Also after an error: old kernels and some sandboxes refuse `statx`.
    let found = statat(dir, path, AtFlags::empty())?;
    #[allow(clippy::unnecessary_cast, reason = "the types differ between systems")]
    Ok((found.st_dev as u64, found.st_ino as u64))
}

/// Opens a directory like [`FileDisk::open`], or the simulated disk for it in a simulation.
pub(crate) fn open_directory(dir: &Path) -> Result<Arc<dyn Disk>, OpenError> {
    raft_env::disk(dir).map_or_else(|| Ok(Arc::new(FileDisk::open(dir)?) as _), Ok)
}

impl FileDisk {
    /// Opens and locks the directory; creates it, with its parents, if it does not exist.
    ///
    /// # Errors
    /// [`OpenError::Locked`] if the directory stays in use for more than a moment,
    /// [`OpenError::Io`] if it cannot be used.
    pub fn open(dir: &Path) -> Result<Self, OpenError> {
        let failed = |doing| DiskError::context(doing, &dir.display().to_string());
        create_dir_durably(dir, DIRECTORY_MODE).map_err(failed("create"))?;
        // An earlier run may have created it, and ended before its name was durable.
        sync_parent(dir).map_err(explain_directory_sync).map_err(failed("sync the parent of"))?;
        let directory = File::open(dir).map_err(failed("open"))?;
        let name = Path::new(LOCK_FILE);
        if inode_at(&directory, name).is_err() {
            disable_copy_on_write(&directory);
        }
        let lock = open_at(&directory, name, OFlags::RDWR | OFlags::CREATE, FILE_MODE);
        let lock =
            lock.map_err(DiskError::context("open", &dir.join(name).display().to_string()))?;
        wait_for_lock(&lock, dir)?;
        let metadata = lock.metadata().map_err(failed("open"))?;
        let mode = FILE_MODE | (metadata.mode() & GROUP_MODE);
        let written = Mutex::new(BTreeMap::from([(LOCK_FILE.to_owned(), inode_of(&metadata))]));
        Ok(Self { dir: dir.to_owned(), directory, lock, mode, written })
    }

    /// The directory, for a change of its names.
    fn directory_in_place(&self) -> io::Result<&File> {
        if inode_at(CWD, &self.dir)? == inode_at(&self.directory, Path::new("."))? {
            return Ok(&self.directory);
        }
        // Not `NotFound`, which a removal would take for success.
        Err(io::Error::new(io::ErrorKind::NotADirectory, "another directory has taken its place"))
    }

    fn written_inodes(&self) -> MutexGuard<'_, BTreeMap<String, Inode>> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn track_inode_for_writing(&self, name: &str, file: File) -> io::Result<Box<dyn DiskFile>> {
        let inode = inode_of(&file.metadata()?);
        self.written_inodes().insert(name.to_owned(), inode);
        Ok(Box::new(RealFile::new(file)))
    }
}

/// Disables copy-on-write, with which preallocated space is useless when the disk is full. New
/// files inherit the flag from their directory. Most file systems do not support it, and refuse.
#[cfg(target_os = "linux")]
fn disable_copy_on_write(directory: &File) {
    use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
    let flags = ioctl_getflags(directory);
    let _ = flags.and_then(|flags| ioctl_setflags(directory, flags | IFlags::NOCOW));
}

#[cfg(not(target_os = "linux"))]
fn disable_copy_on_write(_directory: &File) {}

fn wait_for_lock(lock: &File, dir: &Path) -> Result<(), OpenError> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    let mut is_told = false;
    loop {
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {}
            outcome => return outcome.map_err(|error| lock_error(error, dir)),
        }
        if !std::mem::replace(&mut is_told, true) {
            tracing::info!(dir = %dir.display(), "the log directory is in use: waiting for it");
        }
        thread::sleep(LOCK_TIMEOUT / 100);
    }
}

pub(crate) fn lock_error(error: TryLockError, dir: &Path) -> OpenError {
    match error {
        TryLockError::WouldBlock => OpenError::Locked { dir: dir.to_owned() },
        TryLockError::Error(error) => DiskError::context("lock", LOCK_FILE)(error).into(),
    }
}

/// How many files a directory may keep open: half of what the process may, and at most 2,048.
pub(crate) fn descriptors_max() -> usize {
    const MAX: usize = 2048;
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    limit.and_then(|it| usize::try_from(it / 2).ok()).map_or(MAX, |it| it.min(MAX))
}

/// Opens a regular file for reading, and refuses others: opening a pipe would wait for a writer.
pub(crate) fn open_regular(path: &Path) -> io::Result<File> {
    open_regular_at(CWD, path, OFlags::RDONLY)
}

fn open_regular_at(dir: impl AsFd, path: &Path, flags: OFlags) -> io::Result<File> {
    if !FileType::from_raw_mode(statat(&dir, path, AtFlags::empty())?.st_mode).is_file() {
        return Err(io::Error::other("it is no regular file"));
    }
    open_at(dir, path, flags, 0)
}

fn open_at(dir: impl AsFd, path: &Path, flags: OFlags, mode: u32) -> io::Result<File> {
    let open = || openat(&dir, path, flags | OFlags::CLOEXEC, Mode::from_raw_mode(mode as _));
    Ok(rustix::io::retry_on_intr(open)?.into())
}

/// Creates a directory with its parents, and makes each new name durable in the directory above it.
fn create_dir_durably(dir: &Path, mode: u32) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    // An empty path is its own parent, and so is a working directory that this user may not enter.
    if parent_of(dir) != dir {
        // Other users may keep their directories in the same parent.
        create_dir_durably(parent_of(dir), 0o777)?;
    }
    let created = DirBuilder::new().mode(mode).create(dir);
    // Another process may have created it at the same time; the lock decides who owns it.
    if dir.is_dir() { sync_parent(dir).map_err(explain_directory_sync) } else { created }
}

fn parent_of(dir: &Path) -> &Path {
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) => Path::new("."),
        None => dir, // The root is its own parent.
    }
}

/// Some network shares and FUSE file systems answer a sync of a directory with a bare "invalid argument".
fn explain_directory_sync(error: io::Error) -> io::Error {
    if !matches!(Errno::from_io_error(&error), Some(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS)) {
        return error;
    }
    let why = format!(
        "this file system cannot sync a directory ({error}), so a crash could lose whole files: \
         choose another one, such as ext4, XFS or NFS"
    );
    io::Error::new(error.kind(), why)
}

/// Makes the name of a directory durable.
fn sync_parent(dir: &Path) -> io::Result<()> {
    match File::open(parent_of(dir)) {
        // The process may enter the parent, but not read it. It can still sync the whole file
        // system.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => sync_file_system_of(dir),
        parent => parent?.sync_all(),
    }
}

#[cfg(target_os = "linux")]
fn sync_file_system_of(dir: &Path) -> io::Result<()> {
    Ok(rustix::fs::syncfs(File::open(dir)?)?)
}

#[cfg(not(target_os = "linux"))]
fn sync_file_system_of(_dir: &Path) -> io::Result<()> {
    rustix::fs::sync();
    Ok(())
}

pub(crate) fn list_file_names(dir: &Path) -> io::Result<Vec<String>> {
    list_names(Dir::new(open_at(CWD, dir, OFlags::RDONLY | OFlags::DIRECTORY, 0)?)?)
}

fn list_names(dir: Dir) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for file in dir {
        // A name that is not text is not one of our files.
        let file = file?;
        let name = file.file_name().to_str().ok().filter(|name| ![".", ".."].contains(name));
        names.extend(name.map(str::to_owned));
    }
    Ok(names)
}

/// Releases the lock explicitly. Closing the file is not enough: a process that another thread is
/// just starting has a copy, and would keep the lock until it runs its own program.
pub(crate) fn unlock(lock: &File) {
    let _ = lock.unlock(); // Closing the file unlocks it too, a moment later.
}

impl Drop for FileDisk {
    fn drop(&mut self) {
        unlock(&self.lock);
    }
}

impl Disk for FileDisk {
    fn list(&self) -> io::Result<Vec<String>> {
        list_names(Dir::read_from(&self.directory)?)
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL;
        let file = open_at(self.directory_in_place()?, Path::new(name), flags, self.mode)?;
        self.track_inode_for_writing(name, file)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(RealFile::new(open_regular_at(
            &self.directory,
            Path::new(name),
            OFlags::RDONLY,
        )?)))
    }

    fn open_to_write(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = open_regular_at(self.directory_in_place()?, Path::new(name), OFlags::RDWR)?;
        self.track_inode_for_writing(name, file)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let directory = self.directory_in_place()?;
        renameat(directory, from, directory, to)?;
        let mut written = self.written_inodes();
        match written.remove(from) {
            Some(inode) => written.insert(to.to_owned(), inode),
            None => written.remove(to),
        };
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let directory = self.directory_in_place()?;
        self.written_inodes().remove(name);
        Ok(unlinkat(directory, name, AtFlags::empty())?)
    }

    fn is_in_place(&self, name: &str) -> bool {
        // By its path, as the next start looks for it: the open directory may have moved.
        let is_same = inode_at(CWD, &self.dir.join(name)).and_then(|found| {
            let known = self.written_inodes().get(name).copied();
            Ok(found == known.map_or_else(|| inode_at(&self.directory, Path::new(name)), Ok)?)
        });
        // A disk that fails says so at the next write.
        is_same.unwrap_or_else(|error| !is_not_found(&error))
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.directory.sync_all().map_err(explain_directory_sync)
    }

    fn random(&self) -> io::Result<u64> {
        let mut bytes = [0; 8];
        File::open("/dev/urandom")?.read_exact(&mut bytes)?;
        Ok(u64::from_le_bytes(bytes))
    }
}

pub(crate) struct RealFile {
    file: File,
    is_allocated: Cell<bool>,
}

impl RealFile {
    pub(crate) const fn new(file: File) -> Self {
        Self { file, is_allocated: Cell::new(false) }
    }
}

impl DiskFile for RealFile {
    fn bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, into: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(into, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.file.write_at(bytes, offset)
    }

    #[cfg(target_os = "linux")]
    fn allocate(&self, bytes: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::empty(), 0, bytes) {
            // File systems and sandboxes differ in how they refuse the call.
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => {
                Err(io::ErrorKind::Unsupported.into())
            }
            Err(error) => Err(error.into()),
            // ZFS reports success, and reserves nothing.
            Ok(()) if self.file.metadata()?.blocks() < bytes / 512 => {
                Err(io::ErrorKind::Unsupported.into())
            }
            Ok(()) => {
                self.is_allocated.set(true);
                Ok(())
            }
        }
    }

    fn sync(&self) -> io::Result<()> {
        // `fdatasync` where there is one: segments have their length before they are used.
        self.file.sync_data()?;
        if self.is_allocated.get() {
            // If ext4 shuts down during a sync, it may leave the new blocks marked as unwritten, and
            // still report success. It refuses every write from then on, even an empty one.
            rustix::io::retry_on_intr(|| rustix::io::write(&self.file, &[]))?;
            // An aborted journal may only make it read-only.
            if rustix::fs::fstatvfs(&self.file)?.f_flag.contains(StatVfsMountFlags::RDONLY) {
                return Err(io::ErrorKind::ReadOnlyFilesystem.into());
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn open_creates_parents_and_locks_directory() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("a/b");
        let disk = FileDisk::open(&dir).unwrap();
        assert_eq!(disk.list().unwrap(), [LOCK_FILE]);
        assert!(matches!(FileDisk::open(&dir), Err(OpenError::Locked { .. })));
        drop(disk);
        FileDisk::open(&dir).unwrap();
    }

    #[test]
    fn open_of_path_without_existing_ancestor_fails() {
        assert!(FileDisk::open(Path::new("")).is_err());
    }

    #[test]
    fn file_is_in_place_until_replaced_by_copy_or_removed() {
        let dir = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(dir.path()).unwrap();
        let _open = disk.create("log").unwrap();
        assert!(disk.is_in_place("log"));
        let [log, copy] = ["log", "copy"].map(|name| dir.path().join(name));
        fs::copy(&log, &copy).unwrap();
        fs::rename(&copy, &log).unwrap();
        assert!(!disk.is_in_place("log"));
        fs::remove_file(&log).unwrap();
        assert!(!disk.is_in_place("log"));
    }

    #[test]
    fn replaced_directory_changes_neither_until_it_is_back() {
        let parent = tempfile::tempdir().unwrap();
        let [dir, away, other] = ["dir", "away", "other"].map(|name| parent.path().join(name));
        let disk = FileDisk::open(&dir).unwrap();
        fs::write(dir.join("old"), "own").unwrap();
        fs::rename(&dir, &away).unwrap();
        drop(FileDisk::open(&dir).unwrap());
        fs::write(dir.join("old"), "foreign").unwrap();
        let changes = [disk.create("new").map(drop), disk.rename("old", "new"), disk.remove("old")];
        assert_eq!(changes.map(|it| it.unwrap_err().kind()), [io::ErrorKind::NotADirectory; 3]);
        assert!(!disk.is_in_place("old") && !disk.is_in_place(LOCK_FILE));
        assert_eq!(disk.open("old").unwrap().bytes().unwrap(), 3);
        assert_eq!([&dir, &away].map(|it| list_file_names(it).unwrap().len()), [2, 2]);
        fs::rename(&dir, &other).unwrap();
        fs::rename(&away, &dir).unwrap();
        assert!(disk.is_in_place("old") && disk.is_in_place(LOCK_FILE));
        disk.remove("old").unwrap();
    }

    /// A process that is being started has a copy of every open file for a moment, also of the
    /// lock.
    #[test]
    fn drop_unlocks_despite_duplicated_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(dir.path()).unwrap();
        let copy = disk.lock.try_clone().unwrap();
        drop(disk);
        FileDisk::open(dir.path()).unwrap();
        drop(copy);
    }

    /// As in `/srv` with mode 0711.
    #[cfg(target_os = "linux")]
    #[test]
    fn open_succeeds_with_unreadable_parent_directory() {
        use std::os::unix::fs::PermissionsExt as _;

        use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

        let parent = tempfile::tempdir().unwrap();
        let mode = |mode| fs::set_permissions(parent.path(), fs::Permissions::from_mode(mode));
        mode(0o300).unwrap();
        // Only for this thread: root may read everything.
        let mut own = capabilities(None).unwrap();
        own.effective.remove(CapabilitySet::DAC_OVERRIDE | CapabilitySet::DAC_READ_SEARCH);
        set_capabilities(None, own).unwrap();
        assert!(File::open(parent.path()).is_err());
        for _ in 0..2 {
            FileDisk::open(&parent.path().join("a/b")).unwrap();
            FileDisk::open(&parent.path().join("c")).unwrap();
        }
        mode(0o700).unwrap();
    }

    #[test]
    fn concurrent_directory_creation_succeeds() {
        let parent = tempfile::tempdir().unwrap();
        let start = std::sync::Barrier::new(4);
        for round in 0..50 {
            let dir = parent.path().join(format!("{round}/a/b"));
            std::thread::scope(|scope| {
                let create = || {
                    start.wait();
                    create_dir_durably(&dir, DIRECTORY_MODE)
                };
                let created = [(); 4].map(|()| scope.spawn(create));
                for outcome in created.map(|thread| thread.join().unwrap()) {
                    outcome.unwrap();
                }
            });
        }
    }

    #[test]
    fn error_reports_file_in_place_of_directory() {
        let parent = tempfile::tempdir().unwrap();
        let file = parent.path().join("data");
        std::fs::write(&file, "").unwrap();
        for dir in [file.clone(), file.join("n1")] {
            let error = FileDisk::open(&dir).unwrap_err();
            assert!(error.is_disk_failure(), "{error}");
            assert!(error.to_string().contains(&format!("create {}", dir.display())), "{error}");
        }
        assert_eq!(std::fs::read(&file).unwrap(), b"");
    }

    /// rustix cannot make a named pipe on macOS.
    #[cfg(target_os = "linux")]
    #[test]
    fn opening_non_regular_file_fails_without_blocking() {
        use rustix::fs::{CWD, FileType, Mode, mknodat};
        let dir = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(dir.path()).unwrap();
        mknodat(CWD, dir.path().join("pipe"), FileType::Fifo, Mode::RUSR, 0).unwrap();
        fs::create_dir(dir.path().join("directory")).unwrap();
        for name in ["pipe", "directory"] {
            let error = disk.open(name).map(drop).unwrap_err();
            assert!(error.to_string().contains("no regular file"), "{error}");
        }
    }

    #[test]
    fn parent_of_handles_root_and_relative_paths() {
        let above = [("a/b", "a"), ("/a", "/"), ("a", "."), ("/", "/")];
        for (dir, parent) in above {
            assert_eq!(parent_of(Path::new(dir)), Path::new(parent));
        }
    }

    #[test]
    fn files_are_written_read_renamed_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let disk = FileDisk::open(dir.path()).unwrap();
        let file = disk.create("one").unwrap();
        assert_eq!(file.write_at(b"word", 4).unwrap(), 4);
        file.sync().unwrap();
        disk.rename("one", "two").unwrap();
        disk.sync_directory().unwrap();
        let file = disk.open("two").unwrap();
        let mut read = [0; 8];
        assert_eq!((file.bytes().unwrap(), file.read_at(&mut read, 0).unwrap()), (8, 8));
        assert_eq!(&read, b"\0\0\0\0word");
        assert!(disk.create("two").is_err(), "the name is taken");
        disk.remove("two").unwrap();
        assert!(disk.open("two").is_err());
        assert_ne!(disk.random().unwrap(), disk.random().unwrap());
    }
}
