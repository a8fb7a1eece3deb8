//! Refuses the data of release 0.1.6, which `convert-mini-leaderboard` converts. A new project
//! needs none of this.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use raft_grpc::{Inspector, OpenError};

use crate::http::BoxError;

/// The directories of the nodes.
pub const NODES: [&str; 3] = ["1", "2", "3"];

/// [`CLUSTER`](crate::CLUSTER) differs from this, so each program refuses the other's directories and nodes, also
/// those without a vote. The old program would skip every typed command, and serve an empty board.
pub const OLD_CLUSTER: &str = "mini";

/// The new directories, while a conversion can still begin again.
pub const CONVERTING: &str = "converting";
/// The new directories, once a conversion is committed.
pub const CONVERTED: &str = "converted";

/// Fails if `data` needs the conversion. Changes nothing.
///
/// It checks the directories of all nodes, so that no empty node begins beside old ones.
pub fn refuse_old_data(data: &Path) -> Result<(), BoxError> {
    // An unreadable directory is left to its node, which says what is wrong with it.
    let is_old = |node| cluster_of(&data.join(node)).is_ok_and(|it| it == Some(OLD_CLUSTER.into()));
    let problem = if NODES.into_iter().any(is_old) {
        "has the votes of release 0.1.6 or earlier"
    } else if data.join(CONVERTING).exists() || data.join(CONVERTED).exists() {
        "is only partly converted"
    } else {
        return Ok(());
    };
    let command = format!("cargo run --bin convert-mini-leaderboard -- --data {data:?}");
    Err(format!("{} {problem}. Stop all nodes, and run\n    {command}", data.display()).into())
}

/// `None` if there is no log.
pub fn cluster_of(directory: &Path) -> Result<Option<String>, OpenError> {
    if fs::symlink_metadata(directory).is_err_and(|why| why.kind() == ErrorKind::NotFound) {
        return Ok(None);
    }
    Ok(Inspector::open(directory)?.identity()?.map(|it| it.identity.cluster))
}
