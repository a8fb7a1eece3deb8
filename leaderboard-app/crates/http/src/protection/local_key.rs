//! The local admin key, which a server without `--api-keys` requires for administration.
//!
//! All servers and commands of one user share its file. They read the file for each request that
//! needs the key, so they agree in whichever order they start, and deleting the file revokes the key.

use std::fs::{self, File};
use std::io::{self, ErrorKind, IsTerminal as _, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use leaderboard_app_ops::data_home::data_path;
use raft_env::durable;
use rustix::fs::OFlags;

use super::keys::random_secret;

/// It begins like every API key, so that logs and messages hide it too.
pub(super) const PREFIX: &str = "lbk_local";

/// The digits after the prefix.
const DIGITS: usize = 64;

/// Enough for a key and the white space that an editor may add.
const FILE_BYTES_MAX: u64 = 256;

/// The place of a local admin key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalKeyFile(Option<PathBuf>);

/// Why there is no local admin key. Clients get this text, so it names no path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LocalKeyError {
    #[error("the user has no home directory; set XDG_DATA_HOME to a directory for the key")]
    NoHome,
    #[error("its file is not the user's alone; delete the file to get a new key")]
    NotPrivate,
    #[error("its file holds something else; delete the file to get a new key")]
    Malformed,
    #[error(
        "its file cannot be read or created ({0}); fix that, or set XDG_DATA_HOME to another directory"
    )]
    Io(ErrorKind),
}

impl From<io::Error> for LocalKeyError {
    fn from(error: io::Error) -> Self {
        Self::Io(error.kind())
    }
}

impl LocalKeyFile {
    /// The file of the user who runs this process. A simulated machine has no user.
    pub fn of_user() -> Self {
        Self(data_path("admin.key").filter(|_| !raft_env::is_simulated()))
    }

    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self(Some(path.into()))
    }

    /// Reads the key. A file that another user could have read or written is refused.
    pub fn read(&self) -> Result<String, LocalKeyError> {
        // Opening a pipe would block.
        let flags = OFlags::NONBLOCK.bits().cast_signed();
        let file = File::options().read(true).custom_flags(flags).open(self.path()?)?;
        let metadata = file.metadata()?;
        if metadata.uid() != rustix::process::geteuid().as_raw() || metadata.mode() & 0o077 != 0 {
            return Err(LocalKeyError::NotPrivate);
        }
        let mut bytes = Vec::new();
        file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        let key = str::from_utf8(bytes.trim_ascii()).ok().filter(|it| is_well_formed(it));
        key.map(str::to_owned).ok_or(LocalKeyError::Malformed)
    }

    /// Reads the key, after creating it if the file is missing.
    pub fn read_or_create(&self) -> Result<String, LocalKeyError> {
        match self.read() {
            Err(LocalKeyError::Io(ErrorKind::NotFound)) => {
                create(self.path()?)?;
                self.read()
            }
            read => read,
        }
    }

    /// Whether the next [`Self::read_or_create`] would create a key.
    pub(super) fn is_missing(&self) -> bool {
        self.read() == Err(LocalKeyError::Io(ErrorKind::NotFound))
    }

    /// The error with the file's path, for the user of this machine.
    pub fn explain(&self, error: LocalKeyError) -> String {
        format!("no {}: {error}", self.describe())
    }

    /// "local admin key in PATH", for the user of this machine.
    pub(super) fn describe(&self) -> String {
        let place = self.0.as_ref().map_or_default(|path| format!(" in {}", path.display()));
        format!("local admin key{place}")
    }

    /// The end of a link that signs a page in. `None` unless standard output is a terminal, because
    /// any other output may be a log.
    pub fn fragment_for_terminal(&self) -> Option<String> {
        let key = io::stdout().is_terminal().then(|| self.read_or_create().ok())??;
        Some(format!("#key={key}"))
    }

    fn path(&self) -> Result<&Path, LocalKeyError> {
        self.0.as_deref().ok_or(LocalKeyError::NoHome)
    }
}

fn is_well_formed(key: &str) -> bool {
    let digits = key.strip_prefix(PREFIX).unwrap_or_default();
    digits.len() == DIGITS && digits.bytes().all(|it| it.is_ascii_hexdigit())
}

/// Creates the file, unless another process is faster.
fn create(path: &Path) -> io::Result<()> {
    durable::create_directory(path.parent().unwrap_or(path), 0o700)?;
    let key = random_secret(PREFIX).map_err(io::Error::other)?;
    let draft = path.with_added_extension(random_secret("").map_err(io::Error::other)?);
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&draft)?;
    // Unlike a rename, a link replaces no key that is in use already.
    let linked = writeln!(file, "{key}")
        .and_then(|()| durable::sync_file(&file))
        .and_then(|()| fs::hard_link(&draft, path));
    let _ = fs::remove_file(draft);
    match linked {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => durable::sync_name(path),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::os::unix::fs::PermissionsExt as _;
    use std::sync::Barrier;
    use std::thread;

    use super::*;

    #[test]
    fn simultaneous_starts_agree_on_one_private_key() {
        let home = tempfile::tempdir().unwrap();
        let directory = home.path().join("leaderboard");
        let (file, barrier) = (LocalKeyFile::at(directory.join("admin.key")), Barrier::new(8));
        let start = || {
            barrier.wait();
            file.read_or_create().unwrap()
        };
        let keys: BTreeSet<_> = thread::scope(|scope| {
            [(); 8].map(|()| scope.spawn(start)).map(|it| it.join().unwrap()).into()
        });
        assert_eq!(Vec::from_iter(keys), [file.read().unwrap()]);
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "no draft stays");
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        assert_eq!((mode(&directory), mode(file.path().unwrap())), (0o700, 0o600));
    }

    #[test]
    fn shared_or_malformed_file_is_refused_and_kept() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("admin.key");
        let file = LocalKeyFile::at(&path);
        let key = file.read_or_create().unwrap();
        for (mode, read) in [
            (0o640, Err(LocalKeyError::NotPrivate)),
            (0o602, Err(LocalKeyError::NotPrivate)),
            (0o600, Ok(key.clone())),
        ] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(file.read_or_create(), read, "{mode:o}");
        }
        for content in ["", "secret", PREFIX, &key[..key.len() - 1]] {
            fs::write(&path, content).unwrap();
            assert_eq!(file.read_or_create(), Err(LocalKeyError::Malformed), "{content}");
        }
        assert_eq!(LocalKeyFile(None).read_or_create(), Err(LocalKeyError::NoHome));
    }
}
