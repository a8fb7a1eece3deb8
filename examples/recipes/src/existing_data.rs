use std::error::Error;
use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;

use raft_grpc::{LogIndex, LogPosition, NodeConfig, StateMachine, Term, Timestamp, restore_backup};

/// Call this once, with a state machine on the existing database.
pub fn export(existing: &impl StateMachine, directory: &Path) -> io::Result<()> {
    // Under another name first, so that no cluster begins with a part of the data.
    let mut writer = BufWriter::new(tempfile::NamedTempFile::new_in(directory)?);
    existing.snapshot().write(&mut writer)?;
    let whole = writer.into_inner()?;
    whole.as_file().sync_all()?;
    whole.persist(directory.join("initial.snapshot"))?;
    File::open(directory)?.sync_all().or_else(|error| match error.kind() {
        // Some network shares cannot sync a directory.
        io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported => Ok(()),
        _ => Err(error),
    })
}

/// Creates the data directory of one of the first members.
pub fn bootstrap(directory: &Path, member: &NodeConfig) -> Result<(), Box<dyn Error>> {
    let mut snapshot = File::open(directory.join("initial.snapshot"))?;
    let first = LogPosition::new(Term(1), LogIndex(1));
    Ok(restore_backup(member, first, Timestamp(0), &mut snapshot)?)
}
