//! A backup from the directory of a stopped node, for a cluster that has lost its majority.

use std::{fmt, io};

use raft_core::{GroupId, LogIndex, LogPosition, Restored, Snapshot, Timestamp};
use raft_state_machine::{Capture, NodeRef, StateMachine};
use raft_wal::OpenError;
use raft_wal::inspect::{Inspector, Recovered};

use crate::common::clock::wall_clock;
use crate::common::saved_state::{check_cluster_id, saved_cluster_id};
use crate::common::state_link::StateLink;
use crate::driver::apply::AppliedState;
use crate::error::{Fatal, catch_panic};

/// A state, with what [`restore_backup`](crate::restore_backup) needs to know about it.
/// [`save`](Self::save) puts it into a file.
#[non_exhaustive]
pub struct Backup {
    /// The name of the cluster that it comes from. Empty if a host has lost all segments that told it.
    pub cluster: String,
    /// The last entry that the state reflects.
    pub position: LogPosition,
    /// Not earlier than the timestamp of any entry that the state reflects.
    pub timestamp: Timestamp,
    /// Writes the bytes of the snapshot.
    pub state: Capture,
    /// If the node's disk had lost later entries, the last of them. Another node may have them.
    /// If a host's log is too damaged to tell, the first entry that may be lost.
    pub lost: Option<LogPosition>,
    /// Set if this release of a typed state machine has [replayed](crate::guide::typed#a-replay-that-differs)
    /// the log into another state than the node had at this index. The file does not record it.
    pub replay_differs: Option<LogIndex>,
}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, position, .. } = self;
        write!(f, "Backup({cluster:?} as of {position})")
    }
}

/// Why [`rescue_backup`] made no backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RescueError {
    /// The log cannot be read, or a start would be refused.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// The directory has no log, or none of this group.
    #[error("there is no log in it, or none of this group")]
    NoLog,
    /// The state machine cannot follow the log, for a reason that would stop a node.
    #[error(transparent)]
    Replay(#[from] Fatal),
}

/// Disaster recovery after the loss of the quorum: makes a backup of all that a stopped node has:
/// its snapshot and its whole log, committed or not, because without a majority no node can tell.
/// Blocks the thread.
///
/// `directory` is [`Inspector::open`] of the node's data directory, which stays unchanged. For a
/// [`Host`](crate::Host) that means group 0; choose another with [`Inspector::group`].
/// `machine` is the state machine as [`start`](crate::start) would get it. **If it keeps its state
/// on disk, give it a copy of its files**, or never start the node again: it applies entries that
/// may never have been committed.
///
/// If damage keeps a whole host from starting, the backup has only the group's newest whole snapshot,
/// and [`lost`](Backup::lost) is set.
///
/// Of several nodes, the backup with the greatest [`position`](Backup::position) is the most
/// complete (§5.4.1).
///
/// # Errors
/// If a node would not start with this directory and this state machine, except as above. A panic
/// of the state machine is an error too: here, or for its capture when the backup is written.
#[doc(alias("disaster_recovery", "quorum loss"))]
pub fn rescue_backup<S: StateMachine>(
    directory: Inspector,
    machine: S,
) -> Result<Backup, RescueError> {
    let is_host = !directory.groups()?.is_empty();
    let directory = if is_host { directory.group(GroupId(0))? } else { directory };
    let Recovered { identity, restored, snapshots, is_end_unknown, .. } =
        directory.salvage()?.ok_or(RescueError::NoLog)?;
    if let Some(own) = restored.configurations().pop().and_then(|(_, members)| members.cluster()) {
        check_cluster_id(saved_cluster_id(&machine)?, Some(own)).map_err(Fatal::State)?;
    }
    let Restored { base, entries, snapshot, lost, .. } = restored;
    let (last, latest) =
        entries.last().map_or((base.position, base.timestamp), |it| (it.position(), it.timestamp));
    let link = StateLink::new(identity.node, &entries);
    let machine = AppliedState::start(machine, &snapshots, snapshot.as_ref(), &link)?;
    link.on_restore(snapshot.as_ref().map_or(LogIndex(0), Snapshot::index));
    let AppliedState { state, applied: position, .. } =
        machine.replay(entries, &NodeRef::new(&link))?;
    // The files of the state machine may be ahead of the log, and have no timestamps.
    let timestamp = if position > last { latest.max(wall_clock()) } else { latest };
    let capture = catch_panic("snapshot", || state.snapshot())?;
    let state = Capture::new(move |to| {
        let _open = state; // The capture may read its files.
        catch_panic("its capture", || capture.write(to)).map_err(io::Error::other)?
    });
    let lost =
        if is_end_unknown { LogPosition::new(position.term, position.index.next()) } else { lost };
    let lost = (lost > position).then_some(lost);
    let replay_differs = link.replay_differs();
    Ok(Backup { cluster: identity.cluster, position, timestamp, state, lost, replay_differs })
}
