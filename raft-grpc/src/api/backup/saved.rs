//! A backup under a path. **The path has its previous content, or a whole backup that has been read back.**

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::{LogIndex, LogPosition};
use raft_env::durable::{Draft, publish};
use raft_env::task::spawn_blocking;
use raft_state_machine::StateMachine;
use tokio::sync::OwnedSemaphorePermit;

use super::{BackupReader, restore_backup};
use crate::api::handle::RaftHandle;
use crate::api::rescue::Backup;
use crate::config::NodeConfig;
use crate::error::{ReadError, StartError};

/// A backup has all data, so only its owner may read it.
const MODE: u32 = 0o600;

/// Why [`RaftHandle::backup_to`] has saved no backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// The node could not capture a current state. It is safe to try again.
    #[error("no backup was taken: {0}")]
    Read(#[from] ReadError),
    /// This node is still saving a backup, perhaps for a caller that has given up. Try again later.
    #[error("no backup was taken: another one is in progress")]
    Busy,
    /// This node's [replay differs](Backup::replay_differs) at this index, so its state must not replace
    /// a good backup. To keep that state all the same, call [`RaftHandle::backup`] and [`Backup::save`].
    #[error(
        "no backup was saved: this node has replayed its log into another state than it had at index \
         {0}; go back to the previous release, or accept the replay"
    )]
    ReplayDiffers(LogIndex),
    /// See [`Backup::save`].
    #[error("cannot save the backup: {0}")]
    Save(#[from] io::Error),
}

impl<S: StateMachine> RaftHandle<S> {
    /// Takes a [backup](Self::backup), and [saves](Backup::save) it on another thread. Returns the
    /// last entry that it reflects. [`restore_from`] restores it.
    ///
    /// A node saves one at a time, because each may take the room of the whole state. The saving goes on
    /// if the future is dropped.
    ///
    /// # Errors
    /// See [`BackupError`].
    pub async fn backup_to(&self, path: impl Into<PathBuf>) -> Result<LogPosition, BackupError> {
        let path = path.into();
        let (backup, permit) = self.begin_backup().await?;
        let position = backup.position;
        let save = move || {
            let _permit = permit;
            backup.save(path)
        };
        spawn_blocking(save).await.map_err(io::Error::other)??;
        Ok(position)
    }

    /// Takes a backup that may be saved. Hold the permit until it is written.
    pub(crate) async fn begin_backup(&self) -> Result<(Backup, OwnedSemaphorePermit), BackupError> {
        let permit = Arc::clone(&self.shared().backup_permit).try_acquire_owned();
        let permit = permit.map_err(|_| BackupError::Busy)?;
        let backup = self.backup().await?;
        if let Some(index) = backup.replay_differs {
            return Err(BackupError::ReplayDiffers(index));
        }
        Ok((backup, permit))
    }
}

impl Backup {
    /// Saves the backup durably, in a file that only its owner can read. The file gets its name only
    /// after it has been read back, so a failure leaves a previous backup whole. Blocks the thread.
    ///
    /// A crash can leave a file beside it whose name ends in `.partial`, which you may delete.
    ///
    /// # Errors
    /// Those of the disk and of the [capture](Self::state), and [`ErrorKind::AlreadyExists`] if the
    /// path has something else than a backup, or the backup of a cluster with another name.
    /// The groups of a host share that name, so give each group its own path.
    pub fn save(self, path: impl AsRef<Path>) -> io::Result<()> {
        let path = path.as_ref();
        self.replace_file(path).map_err(|error| with_path(path, &error))
    }

    fn replace_file(self, path: &Path) -> io::Result<()> {
        check_replaceable(path, &self.cluster)?;
        // A name of its own, because two backups may go to one path at a time.
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(format!(".{:016x}.partial", raft_env::random()));
        let temporary = Path::new(&temporary);
        let mut draft = Draft::create(temporary, path, MODE)?;
        self.write_to(&mut draft)?;
        let draft = draft.close()?;
        io::copy(&mut BackupReader::new(File::open(temporary)?)?, &mut io::sink())?;
        publish([draft])
    }
}

/// A mistyped path must not cost a key, a file of a data directory, or another cluster's backup.
fn check_replaceable(path: &Path, cluster: &str) -> io::Result<()> {
    let existing = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        other => other?,
    };
    let no_backup = || io::Error::new(ErrorKind::AlreadyExists, "it exists, and is no backup");
    if !existing.is_file() {
        return Err(no_backup());
    }
    let owner = BackupReader::new(File::open(path)?).map_err(|_| no_backup())?.cluster;
    // An empty name is an unknown one.
    if owner.is_empty() || cluster.is_empty() || owner == cluster {
        return Ok(());
    }
    let why = format!("it is a backup of the cluster {owner:?}, not of {cluster:?}");
    Err(io::Error::new(ErrorKind::AlreadyExists, why))
}

/// Creates the data directory of one member of a new cluster from the file of a backup. Do this with
/// the same file for each initial member, and then start them. [`restore_backup`] has the rules.
/// Blocks the thread.
///
/// # Errors
/// Those of [`restore_backup`]. A file that is cut or changed leaves nothing restored. The exception
/// is a file of release 0.1.4, which has [no checksums](BackupReader::has_checksums) to show that.
pub fn restore_from(config: &NodeConfig, path: impl AsRef<Path>) -> Result<(), StartError> {
    let mut file = open(path.as_ref())?;
    restore_backup(config, file.position, file.timestamp, &mut file)
}

pub(crate) fn open(path: &Path) -> Result<BackupReader<File>, StartError> {
    let file = File::open(path).and_then(BackupReader::new);
    file.map_err(|error| StartError::Backup(with_path(path, &error)))
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
