use std::error::Error;
use std::fs::File;
use std::io;
use std::path::Path;

use raft_grpc::{Backup, BackupReader, NodeConfig, restore_backup};

/// Replaces the backup in this directory, so save one at a time. Blocks its thread, but not the
/// node: call it in `spawn_blocking`.
pub fn save(backup: Backup, directory: &Path) -> io::Result<()> {
    // Under another name first, so that a failure leaves the previous backup whole.
    let mut partial = tempfile::NamedTempFile::new_in(directory)?;
    backup.write_to(&mut partial)?;
    partial.as_file().sync_all()?;
    partial.persist(directory.join("state.backup"))?;
    File::open(directory)?.sync_all().or_else(|error| match error.kind() {
        // Some network shares cannot sync a directory.
        io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => Ok(()),
        _ => Err(error),
    })
}

/// Creates the data directory of one member of a new cluster.
pub fn restore(directory: &Path, member: &NodeConfig) -> Result<(), Box<dyn Error>> {
    let mut backup = BackupReader::new(File::open(directory.join("state.backup"))?)?;
    Ok(restore_backup(member, backup.position, backup.timestamp, &mut backup)?)
}
