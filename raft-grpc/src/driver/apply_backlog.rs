//! The limit of a slow follower's memory. Committed entries stay in memory until they are applied,
//! so a follower with too many takes no more commands. To its leader they seem lost.

use raft_core::{Entry, Message, Node, Payload};
use raft_env::sim;

/// Four times what the state machine gets at once.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// Returns whether the node may receive this message. At its limit, entries lose their commands. The rest
/// still passes: as a heartbeat, with the commit index, and with the empty and membership entries before.
///
/// `queued_bytes` wait for the state machine. They include entries from before an installed snapshot.
pub(super) fn admit(node: &Node, queued_bytes: u64, message: &mut Message) -> bool {
    match message {
        Message::AppendEntries { entries, .. } => {
            let is_command = |entry: &Entry| matches!(entry.payload, Payload::Command(_));
            if let Some(first_command) = entries.iter().position(is_command)
                && is_full(node)
            {
                *entries = entries[..first_command].to_vec().into();
            }
            true
        }
        // It would empty the log, but not the queue of the state machine, which would grow with each one.
        Message::InstallSnapshot { .. } => {
            !is_full(node) && queued_bytes < BACKLOG_BYTES_MAX as u64 / 2
        }
        _ => true,
    }
}

fn is_full(node: &Node) -> bool {
    let backlog = node.unapplied_bytes();
    // A long restore must not leave the node so far behind that it needs the next snapshot.
    backlog
        >= sim::knob("bytes that a follower has not applied", BACKLOG_BYTES_MAX, 16 << 10) as u64
        && node.status().snapshot.is_none_or(|snapshot| backlog >= snapshot.length)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft_core::{
        Config, Envelope, GroupId, Incarnation, Input, Instant, LogBase, LogIndex, Membership,
        NodeId, Output, Restored, Round, Snapshot, Term, Timestamp,
    };

    use super::*;

    /// Offers committed entries to the node, and returns how many it takes.
    fn offer(node: &mut Node, payloads: &[&Payload]) -> u64 {
        let (prev, term) = (node.last(), Term(1));
        let entry = |(index, &payload): (u64, &&Payload)| Entry {
            index: LogIndex(index),
            term,
            timestamp: Timestamp(0),
            payload: payload.clone(),
        };
        let entries = Vec::from_iter((prev.index.0 + 1..).zip(payloads).map(entry)).into();
        let mut message =
            Message::AppendEntries { prev, entries, commit: LogIndex(1000), round: Round(1) };
        assert!(admit(node, 0, &mut message));
        let [from, to] = [1, 2].map(|id| NodeId::new(id).unwrap());
        let envelope =
            Envelope { group: GroupId(0), from, to, term, incarnation: Incarnation(0), message };
        node.step(Instant::default(), Input::Message(envelope));
        node.poll(&mut Output::default());
        node.last().index.0 - prev.index.0
    }

    #[test]
    fn follower_at_limit_takes_no_commands_until_it_has_applied_some() {
        let ids = [1, 2].map(|id| NodeId::new(id).unwrap());
        let empty = Restored::empty(Membership::new(ids).unwrap());
        let mut node = Node::new(Config::new(ids[1], 1), empty, Instant::default()).unwrap();
        let command = &Payload::Command(Bytes::from(vec![0; 1 << 20]));
        assert_eq!((0..100).map(|_| offer(&mut node, &[command])).sum::<u64>(), 64);
        let members = &Payload::Membership(node.membership().clone());
        assert_eq!(offer(&mut node, &[&Payload::Noop, members, command]), 2);
        let base = LogBase {
            position: node.last(),
            timestamp: Timestamp(0),
            membership: node.membership().clone(),
            membership_index: LogIndex(0),
        };
        let mut snapshot =
            Message::InstallSnapshot { snapshot: Snapshot { base, length: 1, digest: 0 } };
        assert!(!admit(&node, 0, &mut snapshot));
        node.step(Instant::default(), Input::Applied(LogIndex(1)));
        assert!(admit(&node, 0, &mut snapshot));
        assert!(!admit(&node, 32 << 20, &mut snapshot));
        assert_eq!(offer(&mut node, &[command]), 1);
    }
}
