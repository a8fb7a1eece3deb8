//! The subcommands for backups. **None replaces a file, or changes a directory that has data.**
//! Each returns its output.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use indicatif::ProgressBarIter;
use raft_core::{LogPosition, Timestamp};
use raft_state_machine::{Capture, RestoreError, StateMachine};
use raft_wal::OpenError;
use raft_wal::inspect::Inspector;

use super::client::BackupStream;
use super::exit::{self, BAD_USAGE, FAILED, Failure, REFUSED_FOR_SAFETY};
use super::loading::{describe_time, load};
use super::output::{list, print_progress};
use super::progress::byte_progress_bar;
use super::stop::Stop;
use crate::api::backup::{BackupReader, restore_backup};
use crate::api::rescue::{Backup, RescueError, rescue_backup};
use crate::config::NodeConfig;

const NOT_LOADED: &str = "only a start shows whether this program can load the state";

pub(super) fn save(config: &NodeConfig, file: &Path, stop: &Stop) -> Result<String, Failure> {
    check_new_file(file)?;
    let from = BackupStream::request(config, stop)?;
    copy_to_file(byte_progress_bar("saving", None).wrap_read(from), file).map_err(|why| {
        let why = if stop.is_requested() { "interrupted".to_owned() } else { why.to_string() };
        Failure::new(FAILED, format!("no backup was saved: {why}"))
    })
}

fn copy_to_file(from: impl Read + Send + 'static, file: &Path) -> io::Result<String> {
    let mut from = BackupReader::new(from)?;
    let (cluster, position, timestamp) = (from.cluster.clone(), from.position, from.timestamp);
    let saved = format!("{} has {}", file.display(), describe(&cluster, position));
    let state = Capture::new(move |to| io::copy(&mut from, to).map(drop));
    Backup { cluster, position, timestamp, state, lost: None, replay_differs: None }.save(file)?;
    Ok(saved)
}

pub(super) fn verify<S: StateMachine>(file: &Path) -> Result<String, Failure> {
    let mut from = open(file, "reading")?;
    let mut counted = Counted { from: &mut from, bytes: 0, damage: None };
    let loaded = S::empty_in_memory().map(|empty| load(&empty, &mut counted));

    // The checksum is at the end. Damage comes first, because it may be why the state does not load.
    let bytes = counted.finish().map_err(|why| file_failure(file, &why))?;
    let summary = loaded.transpose().map_err(|why| load_failure(file, from.timestamp, &why))?;
    let state = summary.as_deref().unwrap_or(NOT_LOADED);

    let verdict = if from.has_checksums() { "whole" } else { "without checksums, so not verified" };
    warn_of_loss(from.lost);
    let (what, when) = (describe(&from.cluster, from.position), describe_time(from.timestamp));
    Ok(format!("{verdict}; {what}, {bytes} bytes\n{when}; {state}"))
}

/// Keeps the file's first error, which a state machine may hide or report as its own.
struct Counted<R> {
    from: R,
    bytes: u64,
    damage: Option<io::Error>,
}

impl<R: Read> Counted<R> {
    /// Reads the rest, and returns the whole length.
    fn finish(mut self) -> io::Result<u64> {
        match self.damage {
            Some(why) => Err(why),
            None => Ok(self.bytes + io::copy(&mut self.from, &mut io::sink())?),
        }
    }
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(buffer);
        match &read {
            Ok(length) => self.bytes += *length as u64,
            Err(why) if why.kind() == io::ErrorKind::Interrupted => {}
            Err(why) => _ = self.damage.get_or_insert(io::Error::new(why.kind(), why.to_string())),
        }
        read
    }
}

pub(super) fn restore<S: StateMachine>(
    config: &NodeConfig,
    file: &Path,
) -> Result<String, Failure> {
    let mut from = open(file, "restoring")?;
    let usage = |why: String| Err(Failure::new(BAD_USAGE, why));
    if from.cluster == config.cluster {
        return usage(format!(
            "the old cluster is called {:?} too: give the new one another name, so that the nodes \
             of the two clusters can't mix",
            config.cluster
        ));
    }
    if config.join {
        return usage("a node that joins gets its state from the leader: remove `join`".into());
    }
    warn_of_loss(from.lost);

    let (position, timestamp) = (from.position, from.timestamp);
    let (restored, state) = match read_and_load::<S>(file, &mut from)? {
        Some(Loaded { bytes, summary }) => {
            (restore_backup(config, position, timestamp, &mut &bytes[..]), summary)
        }
        None => (restore_backup(config, position, timestamp, &mut from), NOT_LOADED.to_owned()),
    };
    restored.map_err(|error| Failure::new(exit::code_of(&error), error))?;

    let (directory, when) = (config.data_dir.display(), describe_time(timestamp));
    let mut done = format!("{directory} is ready for {}\n{when}; {state}", config.id);
    let others = list(config.peers.keys().filter(|&&id| id != config.id));
    if !others.is_empty() {
        done += &format!("\nRestore the same file for {others} before you start any node.");
    }
    Ok(done)
}

/// A state that this program has loaded.
struct Loaded {
    /// Kept for a restore, because the file may be a pipe.
    bytes: Vec<u8>,
    summary: String,
}

/// Returns `None`, and reads nothing, unless the state is one in memory. Any other would need the
/// program's `open`, which may change files that a running node uses.
fn read_and_load<S: StateMachine>(
    file: &Path,
    from: &mut BackupReader<impl Read>,
) -> Result<Option<Loaded>, Failure> {
    let Some(empty) = S::empty_in_memory() else { return Ok(None) };
    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes).map_err(|why| file_failure(file, &why))?;
    let loaded = load(&empty, &mut &bytes[..]);
    let summary = loaded.map_err(|why| load_failure(file, from.timestamp, &why))?;
    Ok(Some(Loaded { bytes, summary }))
}

fn load_failure(file: &Path, timestamp: Timestamp, why: &RestoreError) -> Failure {
    let (file, when) = (file.display(), describe_time(timestamp));
    let advice = "Use the release that has saved it, or an earlier backup";
    let message = format!("{file}: this program cannot load the state: {why}\n{when}. {advice}");
    Failure::new(FAILED, message)
}

/// Calls `open` only once the directory has shown that no node runs in it.
pub(super) fn rescue<S: StateMachine>(
    data_dir: &Path,
    file: &Path,
    may_change_state: bool,
    open: impl FnOnce() -> Result<S, Failure>,
) -> Result<String, Failure> {
    check_new_file(file)?;
    let failed = |error: RescueError| {
        Failure::new(exit::code_of_rescue(&error), format!("{}: {error}", data_dir.display()))
    };
    let shown = data_dir.display();
    let directory = Inspector::open(data_dir).map_err(|why| match why {
        OpenError::Locked { .. } => {
            Failure::new(REFUSED_FOR_SAFETY, format!("a node runs in {shown}: stop it first"))
        }
        OpenError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound => Failure::new(
            BAD_USAGE,
            format!(
                "{shown} does not exist: correct `data_dir`. A relative one begins at the working \
                 directory"
            ),
        ),
        other => failed(other.into()),
    })?;
    let machine = open()?;
    if has_files(&machine) && !may_change_state {
        return Err(Failure::new(
            REFUSED_FOR_SAFETY,
            "a rescue writes entries that may not be committed into the state machine's own files, \
             so no node may start with them again. Keep a copy of them, and add --change-state",
        ));
    }
    let bar = byte_progress_bar("reading", directory.bytes().ok());
    let directory = directory.with_progress(move |bytes| bar.inc(bytes));
    let mut backup = rescue_backup(directory, machine).map_err(failed)?;
    warn_of_loss(backup.lost);
    if let Some(index) = backup.replay_differs {
        print_progress(format!(
            "warning: this program has replayed the log into another state than the node had at \
             index {index}; rescue with the release that the node ran"
        ));
    }
    let saved = format!("{} has {}", file.display(), describe(&backup.cluster, backup.position));
    let (state, bar) = (backup.state, byte_progress_bar("saving", None));
    backup.state = Capture::new(move |to| state.write(&mut bar.wrap_write(to)));
    backup.save(file).map_err(|why| Failure::new(FAILED, why))?;
    Ok(saved)
}

/// Whether the state machine keeps its state on disk. Files that are still empty, or that
/// cannot be read, count too.
pub(super) fn has_files(machine: &impl StateMachine) -> bool {
    let saved = (machine.try_saved(), machine.saved_cluster());
    !matches!(saved, (Ok(LogPosition::ZERO), Ok(None))) || machine.sync().is_some()
}

fn open(file: &Path, what: &'static str) -> Result<BackupReader<ProgressBarIter<File>>, Failure> {
    let read = || {
        let from = File::open(file)?;
        BackupReader::new(byte_progress_bar(what, Some(from.metadata()?.len())).wrap_read(from))
    };
    read().map_err(|why| file_failure(file, &why))
}

fn check_new_file(file: &Path) -> Result<(), Failure> {
    if file == Path::new("-") {
        return Err(Failure::new(BAD_USAGE, "a backup cannot go to standard output: name a file"));
    }
    if fs::symlink_metadata(file).is_err() {
        return Ok(());
    }
    Err(Failure::new(FAILED, format!("{} exists already: choose a new name", file.display())))
}

fn file_failure(file: &Path, error: &io::Error) -> Failure {
    Failure::new(FAILED, format!("{}: {error}", file.display()))
}

/// The term comes first, as it does when two backups are compared.
fn describe(cluster: &str, position: LogPosition) -> String {
    format!("the cluster {cluster:?} as of term {}, entry {}", position.term.0, position.index.0)
}

fn warn_of_loss(lost: Option<LogPosition>) {
    if let Some(lost) = lost {
        print_progress(format!(
            "warning: the node's disk had lost entries, up to {lost}: another node may have them"
        ));
    }
}
