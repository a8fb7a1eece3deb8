use std::path::Path;

use raft_grpc::typed::{Replicated, convert_backup};
use raft_grpc::{Backup, Inspector, RestoreError, StateMachine};

use crate::rescue::rescue;

/// Takes the data directories of all nodes, and your function from the old state to the new one.
pub fn convert<Old: StateMachine + Default, New: Replicated>(
    directories: &[impl AsRef<Path>],
    to_new: impl FnOnce(Old) -> New,
) -> Result<Backup, RestoreError> {
    let mut nodes = Vec::new();
    for directory in directories {
        nodes.push((Inspector::open(directory.as_ref())?, Old::default()));
    }
    let most_complete = rescue(nodes)?;
    if let Some(lost) = most_complete.lost {
        return Err(format!("a disk has lost the entries up to {lost}: repair the cluster").into());
    }
    convert_backup(most_complete, |mut old| Ok(to_new(Old::default().restore(&mut old)?)))
}
