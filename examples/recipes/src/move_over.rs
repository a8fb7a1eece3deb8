use std::path::Path;

use raft_grpc::typed::{Replicated, convert_backup};
use raft_grpc::{Backup, Inspector, RestoreError, StateMachine, rescue_backup};

/// Takes the data directories of all nodes, and your function from the old state to the new one.
pub fn convert<Old: StateMachine + Default, New: Replicated>(
    directories: &[impl AsRef<Path>],
    to_new: impl FnOnce(Old) -> New,
) -> Result<Backup, RestoreError> {
    let mut backups = Vec::new();
    for directory in directories {
        backups.push(rescue_backup(Inspector::open(directory)?, Old::default())?);
    }
    let lost = backups.iter().filter_map(|backup| backup.lost).max();
    let most_complete = backups.into_iter().max_by_key(|it| it.position).ok_or("no directory")?;
    if let Some(lost) = lost.filter(|lost| *lost > most_complete.position) {
        return Err(format!("a disk has lost entries up to {lost}, and no other has them").into());
    }
    convert_backup(most_complete, |mut old| Ok(to_new(Old::default().restore(&mut old)?)))
}
