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

/// Tries until it succeeds, or the stop is requested. Returns the files, which are equal.
pub(super) async fn save<S: StateMachine>(
    node: &RaftHandle<S>,
    missing: &MissingLog,
    data_dir: &Path,
    stop: &Stop,
) -> Option<Vec<PathBuf>> {
    // The node may have stopped without a slow state machine, whose position then still moves.
    let mut applied = node.watch_applied();
    tokio::select! {
        _ = applied.wait_for(|_| false) => {}
        () = stop.requested() => {}
    }
    applied.has_changed().err()?;
    let (mut position, mut timestamp) = {
        let state = node.read_stale();
        (state.applied(), state.timestamp())
    };
    let mut state = node.take_state().await?;
    let lost = apply_rest(&mut state, missing, &mut position, &mut timestamp).ok()?;
    let status = node.status();
    let name = format!("{}-memory-{:08x}.backup", status.raft.id, raft_env::random() as u32);
    // Whatever has deleted the log may strike the data directory again. But the other places may
    // vanish with a container, or take no writes. So each group gets a copy, in its first good place.
    let outside = [data_dir.with_file_name(&name), PathBuf::from(&name)];
    let inside = [data_dir.join(&name)];
    loop {
        let mut failures = Vec::new();
        let mut save_to = |file: &Path| {
            let (cluster, state) = (status.cluster.clone(), state.snapshot());
            let backup = Backup { cluster, position, timestamp, state, lost, replay_differs: None };
            backup.save(file).map_err(|why| failures.push(why.to_string())).is_ok()
        };
        let mut saved = Vec::new();
        for group in [&outside[..], &inside] {
            saved.extend(group.iter().find(|file| save_to(file)).cloned());
        }
        if !saved.is_empty() {
            return Some(saved);
        }
        tracing::error!("stays until it can save its memory: {}", failures.join("; "));
        tokio::time::timeout(PAUSE, stop.requested()).await.err()?;
    }
}

/// Another node may have acknowledged the commands that this one has not applied yet. Returns the
/// last entry if the state must go without them.
fn apply_rest(
    state: &mut impl StateMachine,
    missing: &MissingLog,
    position: &mut LogPosition,
    timestamp: &mut Timestamp,
) -> io::Result<Option<LogPosition>> {
    // Files of the state machine must get no entry that may not be committed.
    if has_files(state) {
        return Ok((missing.last > *position).then_some(missing.last));
    }
    for entry in missing.commands.iter().filter(|it| it.position.index > position.index) {
        state.try_apply(entry)?;
        *timestamp = entry.timestamp.max(*timestamp);
    }
    *position = missing.last.max(*position);
    state.end_batch(*position).map(|()| None)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{LogIndex, Term};
    use raft_state_machine::{AppliedEntry, Capture, RestoreError, SyncState};

    use super::*;

    /// Has saved nothing so far, like a database that is being rebuilt from the log.
    struct Counter {
        count: u64,
        is_on_disk: bool,
    }

    impl StateMachine for Counter {
        fn apply(&mut self, _: &AppliedEntry) -> Bytes {
            self.count += 1;
            Bytes::new()
        }

        fn snapshot(&self) -> Capture {
            Bytes::new().into()
        }

        fn restore(&self, _: &mut dyn io::Read) -> Result<Self, RestoreError> {
            Err("it takes no snapshot".into())
        }

        fn sync(&self) -> Option<SyncState> {
            if self.is_on_disk { Some(Box::new(|| Ok(LogPosition::ZERO))) } else { None }
        }
    }

    #[test]
    fn rest_of_log_is_applied_once_in_memory_and_marked_as_lost_on_disk() {
        let at = |index| LogPosition::new(Term(1), LogIndex(index));
        let entry = |index| AppliedEntry::new(at(index), Timestamp(index), Bytes::new());
        let commands = [1, 2, 3].map(entry).into();
        let missing = MissingLog { file: String::new(), commands, last: at(4) };
        for (is_on_disk, expected) in [(false, (2, at(4), None)), (true, (0, at(1), Some(at(4))))] {
            let (mut state, mut position) = (Counter { count: 0, is_on_disk }, at(1));
            let lost = apply_rest(&mut state, &missing, &mut position, &mut Timestamp(1)).unwrap();
            assert_eq!((state.count, position, lost), expected);
        }
    }
}
