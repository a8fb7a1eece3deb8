//! Migration of mini-leaderboard's data of release 0.1.6, whose state machine stored JSON.
//!
//! 1. Rescue the old directories, and choose the most complete state.
//! 2. Restore the new directories in `converting/`, and move the old ones to `before-conversion/`.
//! 3. Rename `converting/` to `converted/`. This is the commit point. Until then, a repetition
//!    begins at step 1, because the old program may have taken more votes.
//! 4. Move the new directories into place, and remove `converted/`.
//!
//! No node starts while `converting/` or `converted/` exists, so neither has a vote of its own.

mod files;
mod old_state;
mod rescue;

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use mini_leaderboard::old_data::{CONVERTED, CONVERTING, NODES, OLD_CLUSTER, cluster_of};
use mini_leaderboard::{CLUSTER, http::BoxError, state::Leaderboard};
use raft_grpc::typed::convert_backup;
use raft_grpc::{Backup, NodeConfig, NodeId, RestoreError, restore_backup};
use serde_json::json;

use old_state::OldLeaderboard;

const KEPT: &str = "before-conversion";

/// Converts the directories in `data`, and writes a line to `out` after each step.
pub fn run(data: &Path, accept_data_loss: bool, out: &mut dyn Write) -> Result<(), BoxError> {
    if !files::exists(data)? {
        return Ok(writeln!(out, "{} does not exist: nothing to convert", data.display())?);
    }
    let _only_conversion = files::lock_data(data)?;
    if !files::exists(&data.join(CONVERTED))? {
        let old = find_directories(data)?;
        let _no_node_starts = files::lock_nodes(&old)?;
        if let Some(why) = reason_to_skip(data, &old)? {
            return Ok(writeln!(out, "{} {why}: nothing to convert", data.display())?);
        }
        let backup = rescue::most_complete(&old, accept_data_loss, out)?;
        restore(&data.join(CONVERTING), backup, out)?;
        move_aside(data, out)?;
        files::rename(&data.join(CONVERTING), &data.join(CONVERTED), out)?;
    }
    move_into_place(data, out)?;
    Ok(writeln!(out, "Converted. The old directories are in {}", data.join(KEPT).display())?)
}

/// The directory of each node, which an interrupted conversion may have moved aside.
fn find_directories(data: &Path) -> Result<Vec<PathBuf>, BoxError> {
    let is_resumed = files::exists(&data.join(CONVERTING))?;
    let find = |node| {
        let kept = data.join(KEPT).join(node);
        Ok(if is_resumed && files::exists(&kept)? { kept } else { data.join(node) })
    };
    NODES.into_iter().map(find).collect()
}

/// Says why there is nothing to convert, or fails if the directories cannot be converted safely.
fn reason_to_skip(data: &Path, directories: &[PathBuf]) -> Result<Option<&'static str>, BoxError> {
    let (mut has_old, mut other, mut unreadable) = (false, None, None);
    for directory in directories {
        match cluster_of(directory) {
            Ok(Some(name)) if name == OLD_CLUSTER => has_old = true,
            Ok(Some(name)) => other = Some((directory.display(), name)),
            Ok(None) => {}
            Err(why) => unreadable = Some(format!("cannot read {}: {why}", directory.display())),
        }
    }
    let converting = data.join(CONVERTING);
    match (has_old, other, unreadable) {
        (true, None, _) => check_movable(data).map(|()| None),
        (true, Some((it, name)), _) if name == CLUSTER => Err(format!(
            "{it} is of the new program, and may have newer votes than the old directories beside \
             it. If so, move the old ones elsewhere, and convert nothing. If it has no votes, move \
             it elsewhere"
        )
        .into()),
        (_, Some((it, name)), _) if name != CLUSTER => {
            Err(format!("{it} is of another cluster, {name:?}: move it elsewhere").into())
        }
        (_, _, Some(why)) => Err(why.into()),
        _ if files::exists(&converting)? => {
            let it = converting.display();
            Err(format!("the old directories are gone: put them back, or remove {it}").into())
        }
        (_, Some(_), _) => Ok(Some("is converted already")),
        (_, None, _) => Ok(Some("has no log")),
    }
}

/// Finds before the first change what would stop [`move_aside`].
fn check_movable(data: &Path) -> Result<(), BoxError> {
    for node in NODES {
        let (from, to) = (data.join(node), data.join(KEPT).join(node));
        if !files::exists(&from)? {
            continue;
        }
        if files::exists(&to)? {
            let both = format!("{} and {} both exist", from.display(), to.display());
            return Err(format!("{both}: move one elsewhere, and keep the node's votes").into());
        }
        if !files::is_plain_directory(&from, data)? {
            let why = "is a link, a mount point or a file, so it cannot be moved aside";
            return Err(format!("{} {why}: put a copy in its place", from.display()).into());
        }
    }
    Ok(())
}

/// Writes the three new directories from the same bytes, so that they form one cluster.
fn restore(converting: &Path, old: Backup, out: &mut dyn Write) -> Result<(), BoxError> {
    let Backup { position, timestamp, state, .. } = convert_backup(old, convert_state)?;
    let mut snapshot = Vec::new();
    state.write(&mut snapshot)?;

    // A restored directory has the members' ids, but no addresses: each start brings its own.
    let unused = SocketAddr::from(([127, 0, 0, 1], 1));
    let ids = NODES.map(|node| node.parse::<NodeId>().expect("numbers begin at 1"));
    let peers = ids.map(|id| (id, format!("127.0.0.1:{}", id.get())));
    files::create_directory(converting)?;
    writeln!(out, "created {}", converting.display())?;
    for (node, id) in NODES.into_iter().zip(ids) {
        let directory = converting.join(node);
        files::remove_directory(&directory)?;
        let config = NodeConfig::new(CLUSTER, id, &directory, unused, peers.clone().into());
        restore_backup(&config, position, timestamp, &mut &snapshot[..])?;
        files::sync(converting)?;
        writeln!(out, "wrote {}", directory.display())?;
    }
    Ok(())
}

/// Goes through serde, so that this module still compiles after an edit of `state.rs`.
fn convert_state(snapshot: &[u8]) -> Result<Leaderboard, RestoreError> {
    let scores = json!(serde_json::from_slice::<OldLeaderboard>(snapshot)?.scores);
    let board = serde_json::from_value(json!({ "scores": scores }))?;
    if serde_json::to_value(&board)?["scores"] != scores {
        return Err("`Leaderboard` would not keep the old field `scores`".into());
    }
    Ok(board)
}

fn move_aside(data: &Path, out: &mut dyn Write) -> Result<(), BoxError> {
    files::create_directory(&data.join(KEPT))?;
    move_nodes(data, &data.join(KEPT), out)
}

fn move_into_place(data: &Path, out: &mut dyn Write) -> Result<(), BoxError> {
    let converted = data.join(CONVERTED);
    move_nodes(&converted, data, out)?;
    files::remove_directory(&converted)
}

/// Moves those directories of nodes that are still in `from`.
fn move_nodes(from: &Path, to: &Path, out: &mut dyn Write) -> Result<(), BoxError> {
    // An interrupted conversion may not have synced its last move.
    files::sync(to)?;
    files::sync(from)?;
    let mut moves = Vec::new();
    for (from, to) in NODES.map(|node| (from.join(node), to.join(node))) {
        match (files::exists(&from)?, files::exists(&to)?) {
            // The old program has begun a new cluster there, during an interruption.
            (true, true) => Err(format!("{} is in the way: move it elsewhere", to.display()))?,
            (true, false) => moves.push((from, to)),
            (false, _) => {}
        }
    }
    moves.iter().try_for_each(|(from, to)| files::rename(from, to, out))
}
