//! The limit of a slow follower's memory. Committed entries stay in memory until they are applied,
//! so a follower with too many takes no more commands. To its leader they seem lost.

use raft_core::{Entry, Message, Node, Payload};
use raft_env::sim;

/// Four times what the state machine gets at once.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// Removes the commands from a message for a node that is at its limit. The rest still passes: as a
/// heartbeat, with the commit index, and with the empty and membership entries before the commands.
pub(super) fn withhold_commands_if_full(node: &Node, message: &mut Message) {
    let Message::AppendEntries { entries, .. } = message else { return };
    let is_command = |entry: &Entry| matches!(entry.payload, Payload::Command(_));
    if let Some(first_command) = entries.iter().position(is_command)
        && is_full(node)
    {
        *entries = entries[..first_command].to_vec().into();
    }
}

fn is_full(node: &Node) -> bool {
    let backlog = node.unapplied_bytes();
    // A long restore must not leave the node so far behind that it needs the next snapshot.
    backlog
        >= sim::knob("bytes that a follower has not applied", BACKLOG_BYTES_MAX, 16 << 10) as u64
        && node.status().snapshot.is_none_or(|snapshot| backlog >= snapshot.length)
}
