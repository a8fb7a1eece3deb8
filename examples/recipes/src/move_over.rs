use raft_grpc::typed::{Replicated, convert_backup};
use raft_grpc::{Backup, Inspector, RestoreError, StateMachine, rescue_backup};

/// Takes the `Inspector::open` of each node's data directory, and your function from the old state
/// to the new one.
pub fn convert<Old: StateMachine + Default, New: Replicated>(
    directories: Vec<Inspector>,
    to_new: impl FnOnce(Old) -> New,
) -> Result<Backup, RestoreError> {
    let mut backups = Vec::new();
    for (number, directory) in (1..).zip(directories) {
        let backup = rescue_backup(directory, Old::default())?;
        if backup.lost.is_some() {
            return Err(format!("directory {number} has lost entries").into());
        }
        backups.push(backup);
    }
    let most_complete = backups.into_iter().max_by_key(|it| it.position).ok_or("no directory")?;
    convert_backup(most_complete, |mut old| Ok(to_new(Old::default().restore(&mut old)?)))
}
