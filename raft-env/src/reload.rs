//! Files that are reloaded when they change, such as certificates, keys and lists.
//!
//! The files are read every second. A change counts only when two reads in a row return the same:
//! files that belong together cannot be replaced at once, and some programs do not replace even one
//! file atomically. Comparing contents works on every file system and with every way to replace a
//! file.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;

mod validity;

pub use validity::{Validity, Validness, roughly};

/// How often the files are read.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The largest file that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The file cannot be read.
    #[error("{}: {source}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The file has the wrong content.
    #[error("{}: {why}", file.display())]
    Unusable {
        /// The file.
        file: PathBuf,
        /// The reason.
        why: String,
    },
}

impl FileError {
    /// Creates a [`FileError::Unusable`].
    pub fn new(file: &Path, why: impl fmt::Display) -> Self {
        Self::Unusable { file: file.to_owned(), why: why.to_string() }
    }
}

/// The path and the bytes of a file.
pub struct Content {
    /// The path.
    pub path: PathBuf,
    /// The bytes.
    pub bytes: Vec<u8>,
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the bytes, which may be a private key.
        f.debug_struct("Content").field("path", &self.path).finish_non_exhaustive()
    }
}

/// A change in the state of followed files.
#[derive(Debug)]
pub enum News {
    /// The files have changed, and the new value is in use from now on.
    Replaced,
    /// The files have changed but cannot be used, for this reason: the old value stays in use.
    Refused(String),
    /// After a refusal, the files have their old contents again.
    Restored,
    /// The files are no longer followed, because the runtime is shutting down or because of a bug.
    /// The old value stays in use.
    Ended(String),
}

type Loader<T> = Box<dyn Fn(&[Content]) -> Result<T, FileError> + Send + Sync>;

/// A value made from files, which is replaced when they change.
pub struct Followed<T> {
    paths: Vec<PathBuf>,
    make: Loader<T>,
    current: watch::Sender<Arc<T>>,
    /// The contents that the first value was made from.
    first: Vec<Vec<u8>>,
    is_refused: AtomicBool,
}

impl<T> fmt::Debug for Followed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omits the contents, which may hold a private key.
        f.debug_struct("Followed").field("paths", &self.paths).finish_non_exhaustive()
    }
}

impl<T: Send + Sync + 'static> Followed<T> {
    /// Reads the files and makes the first value from them.
    ///
    /// # Errors
    /// If a file cannot be read, or `make` returns an error.
    pub fn open(
        paths: Vec<PathBuf>,
        make: impl Fn(&[Content]) -> Result<T, FileError> + Send + Sync + 'static,
    ) -> Result<Self, FileError> {
        let contents = read_all(&paths)?;
        let current = watch::Sender::new(Arc::new(make(&contents)?));
        Ok(Self {
            paths,
            make: Box::new(make),
            current,
            first: into_bytes(contents),
            is_refused: AtomicBool::new(false),
        })
    }

    /// The value in use.
    #[must_use]
    pub fn current(&self) -> Arc<T> {
        Arc::clone(&self.current.borrow())
    }

    /// Whether the files have changed and cannot be used, so that the value in use is only in memory.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.is_refused.load(Ordering::Relaxed)
    }

    /// A receiver of the value in use, which gets every later value too.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Arc<T>> {
        self.current.subscribe()
    }

    /// Follows the files for ever, and reports every change to `tell`. Needs a tokio runtime with
    /// time enabled.
    pub async fn follow(self: Arc<Self>, tell: impl Fn(News)) {
        let mut watch = Watcher::new(&self);
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let this = Arc::clone(&self);
            // A blocking thread reads the files, because a file system may hang.
            let looked = crate::task::spawn_blocking(move || {
                let news = watch.reload_if_changed(&this);
                this.is_refused.store(watch.refused.is_some(), Ordering::Relaxed);
                (watch, news)
            });
            let news;
            (watch, news) = match looked.await {
                Ok(looked) => looked,
                Err(why) => return tell(News::Ended(why.to_string())),
            };
            if let Some(news) = news {
                tell(news);
            }
        }
    }
}

/// The result of one read of the files: their bytes, or the error.
type ReadResult = Result<Vec<Vec<u8>>, String>;

struct Watcher {
    used: Vec<Vec<u8>>,
    /// The result of the last read.
    seen: Option<ReadResult>,
    /// The unusable result that was reported last.
    refused: Option<ReadResult>,
}

impl Watcher {
    fn new<T>(followed: &Followed<T>) -> Self {
        Self { used: followed.first.clone(), seen: None, refused: None }
    }

    fn reload_if_changed<T>(&mut self, followed: &Followed<T>) -> Option<News> {
        let now = read_all(&followed.paths).map(into_bytes).map_err(|why| why.to_string());
        let again = self.seen.as_ref() == Some(&now);
        self.seen = Some(now.clone());
        if now.as_ref() == Ok(&self.used) {
            return self.refused.take().map(|_| News::Restored);
        }
        if !again || self.refused.as_ref() == Some(&now) {
            return None;
        }
        let made = now.clone().and_then(|bytes| {
            let contents = followed.paths.iter().cloned().zip(bytes);
            let contents = contents.map(|(path, bytes)| Content { path, bytes });
            let made = (followed.make)(&contents.collect::<Vec<_>>());
            made.map_err(|why| why.to_string())
        });
        match made {
            Ok(new) => {
                followed.current.send_replace(Arc::new(new));
                self.refused = None;
                self.used = now.unwrap_or_default();
                Some(News::Replaced)
            }
            Err(why) => {
                self.refused = Some(now);
                Some(News::Refused(why))
            }
        }
    }
}

fn into_bytes(contents: Vec<Content>) -> Vec<Vec<u8>> {
    contents.into_iter().map(|content| content.bytes).collect()
}

/// Reads files of at most 1 MiB each.
///
/// # Errors
/// [`FileError::Read`] for the first file that cannot be read.
pub fn read_all(paths: &[PathBuf]) -> Result<Vec<Content>, FileError> {
    let read = |path: &PathBuf| match read(path) {
        Ok(bytes) => Ok(Content { path: path.clone(), bytes }),
        Err(source) => Err(FileError::Read { file: path.clone(), source }),
    };
    paths.iter().map(read).collect()
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Requires that two files have the same contents.
    fn require_equal(contents: &[Content]) -> Result<Vec<u8>, FileError> {
        let [one, other] = contents else { panic!("two files") };
        match one.bytes == other.bytes {
            true => Ok(one.bytes.clone()),
            false => Err(FileError::new(&other.path, "it differs")),
        }
    }

    #[test]
    fn reload_waits_for_valid_and_stable_files() {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["one", "other"].map(|name| dir.path().join(name));
        let write = |place: usize, text: &str| fs::write(&paths[place], text).unwrap();
        assert!(Followed::open(paths.to_vec(), require_equal).is_err(), "nothing is there");
        write(0, "a");
        write(1, "b");
        let why = Followed::open(paths.to_vec(), require_equal).unwrap_err().to_string();
        assert!(why.ends_with("other: it differs"), "{why}");
        write(1, "a");
        let followed = Followed::open(paths.to_vec(), require_equal).unwrap();
        let mut watch = Watcher::new(&followed);
        let mut looks = |count| {
            (0..count)
                .filter(|_| matches!(watch.reload_if_changed(&followed), Some(News::Replaced)))
                .count()
        };
        let current = || String::from_utf8(followed.current().to_vec()).unwrap();
        assert_eq!((looks(3), current()), (0, "a".to_owned()), "nothing has changed");

        write(0, "b");
        assert_eq!((looks(3), current()), (0, "a".to_owned()), "half of it");
        write(1, "b");
        assert_eq!((looks(1), current()), (0, "a".to_owned()), "not at rest yet");
        assert_eq!((looks(1), current()), (1, "b".to_owned()));
        fs::remove_file(&paths[0]).unwrap();
        assert_eq!((looks(3), current()), (0, "b".to_owned()), "gone, and still in use");
        write(0, "b");
        assert_eq!((looks(3), current()), (0, "b".to_owned()));
    }
}
