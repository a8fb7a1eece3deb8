//! A node whose log files are gone. **Its process saves the state before it ends**, because that
//! memory may be the last copy. No command could ask for it: the socket was beside the log.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::{LogPosition, Timestamp};
use raft_state_machine::StateMachine;

use super::backup::has_files;
use super::stop::Stop;
use crate::api::handle::RaftHandle;
use crate::api::rescue::Backup;
use crate::common::missing_log::MissingLog;

/// The pause after a failure to save.
const PAUSE: Duration = Duration::from_secs(10);

/// Tries until it succeeds, or the stop is requested. Returns the file.
pub(super) async fn save<S: StateMachine>(
    node: &RaftHandle<S>,
    missing: &MissingLog,
    data_dir: &Path,
    stop: &Stop,
) -> Option<PathBuf> {
    let (mut position, mut timestamp) = {
        let state = node.read_stale();
        (state.applied(), state.timestamp())
    };
    let mut state = node.take_state().await?;
    // Files of the state machine must get no entry that may not be committed.
    if !has_files(&state) {
        apply_rest(&mut state, missing, &mut position, &mut timestamp).ok()?;
    }
    let status = node.status();
    let name = format!("{}-memory-{:08x}.backup", status.raft.id, raft_env::random() as u32);
    let places = [data_dir.with_file_name(&name), PathBuf::from(name)];
    loop {
        for file in &places {
            let (cluster, state) = (status.cluster.clone(), state.snapshot());
            let backup =
                Backup { cluster, position, timestamp, state, lost: None, replay_differs: None };
            match backup.save(file) {
                Ok(()) => return Some(file.clone()),
                Err(why) => tracing::error!("stays until it can save its memory: {why}"),
            }
        }
        tokio::time::timeout(PAUSE, stop.requested()).await.err()?;
    }
}

/// Another node may have acknowledged the commands that this one has not applied yet.
fn apply_rest(
    state: &mut impl StateMachine,
    missing: &MissingLog,
    position: &mut LogPosition,
    timestamp: &mut Timestamp,
) -> io::Result<()> {
    for entry in missing.commands.iter().filter(|it| it.position.index > position.index) {
        state.try_apply(entry)?;
        *timestamp = entry.timestamp.max(*timestamp);
    }
    *position = missing.last.max(*position);
    state.end_batch(*position)
}
