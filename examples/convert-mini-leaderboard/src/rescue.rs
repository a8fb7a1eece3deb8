//! Chooses the old state that has all acknowledged votes.

use std::io::Write;
use std::path::{Path, PathBuf};

use raft_grpc::{Backup, Inspector, rescue_backup};

use super::old_state::OldLeaderboard;
use super::{NODES, cluster_of};
use mini_leaderboard::http::BoxError;

const MAJORITY: usize = 2;

/// The backup with the greatest position. An acknowledged vote is in the logs of a majority, so the
/// most complete of any majority has it (§5.4.1). With fewer logs, nothing proves that.
pub(super) fn most_complete(
    directories: &[PathBuf],
    accept_data_loss: bool,
    out: &mut dyn Write,
) -> Result<Backup, BoxError> {
    let mut backups = Vec::new();
    for (node, directory) in NODES.into_iter().zip(directories) {
        match rescue(directory) {
            Ok(backup) => {
                writeln!(out, "node {node}: its log goes up to {}", backup.position)?;
                if let Some(lost) = backup.lost {
                    writeln!(out, "node {node}: WARNING: its disk has lost entries up to {lost}")?;
                }
                backups.push((node, backup));
            }
            Err(why) => writeln!(out, "node {node}: WARNING: {why}")?,
        }
    }
    backups.sort_by_key(|(_, backup)| backup.position);
    let (node, best) = backups.pop().ok_or(
        "no node has an entry that can be read. To begin with an empty board, move the data \
         directory elsewhere",
    )?;
    // A damaged log still counts if the best one reaches as far as it ever did.
    let logs = backups.iter().map(|(_, backup)| backup).chain([&best]);
    let is_proven = logs.filter(|it| it.lost <= Some(best.position)).count() >= MAJORITY;
    if !is_proven && !accept_data_loss {
        return Err(
            "fewer than two logs are whole, so acknowledged votes may be missing. Put the \
                    other directories back, or add --accept-data-loss"
                .into(),
        );
    }
    let doubt = if is_proven { "" } else { ". WARNING: acknowledged votes may be missing" };
    writeln!(out, "takes the votes of node {node}{doubt}")?;
    Ok(best)
}

fn rescue(directory: &Path) -> Result<Backup, BoxError> {
    cluster_of(directory)?.ok_or("it has no log")?;
    let backup = rescue_backup(Inspector::open(directory)?, OldLeaderboard::default())?;
    // A node that began anew after the loss of its disk says nothing about earlier votes.
    if backup.position.index.0 == 0 {
        return Err("its log has no entry".into());
    }
    Ok(backup)
}
