//! The events of the model, written in the notation and with the commands of the golden scripts.

use std::fmt;

use raft_core::{
    Alarm, AppendOutcome, DiskEpoch, Envelope, GroupId, LogIndex, Membership, Message, NodeId,
    Origin, RoleKind, Round, Term,
};

/// An event at one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[allow(clippy::large_enum_variant, reason = "most actions are deliveries")]
pub enum Action {
    Deliver(Origin, Envelope),
    Ring(Alarm),
    /// The receipt of the write at this place arrives.
    Written(usize),
    /// The node crashes, loses all unfinished writes except this many parts of them, and restarts.
    Crash(usize),
    Propose(u8),
    Read,
    Change(Membership),
    Transfer(NodeId),
    /// The node takes a snapshot of everything that it has applied.
    Cut,
}

impl Action {
    /// The event as a command for node `id`.
    pub fn to_script_command(&self, id: NodeId) -> String {
        let id = id.get();
        match self {
            Self::Deliver(_, envelope) => format!("> {envelope}"),
            Self::Ring(Alarm::Heartbeat) => format!("heartbeat {id}"),
            Self::Ring(Alarm::Transfer) => format!("timeout {id}  # of the transfer"),
            Self::Ring(Alarm::Disk) => format!("timeout {id}  # of its disk"),
            Self::Ring(Alarm::Quorum) => format!("timeout {id}  # of its quorum"),
            Self::Ring(_) => format!("timeout {id}"),
            Self::Written(place) => format!("sync {id} skip={place} n=1"),
            Self::Crash(atoms) => format!("crash {id}, restart {id}  # survivors: {atoms} parts"),
            Self::Propose(command) => format!("propose {id} {}", char::from(*command)),
            Self::Read => format!("read {id}"),
            Self::Change(target) => format!("change {id} \"{target}\""),
            Self::Transfer(to) => format!("transfer {id} to={}", to.get()),
            Self::Cut => format!("cut {id}"),
        }
    }
}

/// The fate of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    Delivered,
    /// It is delivered, and a copy stays in the network.
    Duplicated,
    Dropped,
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Delivered => "",
            Self::Duplicated => "duplicate, ",
            Self::Dropped => "drop ",
        })
    }
}

/// An answer of term 0 to no request. Its only effect is that the node then knows on which of its
/// disks the sender runs.
pub fn disk_epoch_announcement(from: NodeId, to: NodeId) -> Envelope {
    let outcome = AppendOutcome::Accepted { durable: LogIndex(0), received: LogIndex(0) };
    let message = Message::AppendEntriesReply { round: Round(0), outcome };
    let (group, disk_epoch) = (GroupId(0), DiskEpoch(0));
    Envelope { group, from, to, term: Term(0), disk_epoch, message }
}

/// Whether an answer can never have an effect at a receiver in this role, whose disk is in `term`.
/// The receiver already knows its term, even after a crash, so only the content can matter. And
/// requests never return: a campaign that has ended, a leadership of a term, a read. But a
/// candidate may still become the leader of its current term, and then answers to that leader
/// matter.
pub fn is_obsolete(envelope: &Envelope, role: RoleKind, term: Term) -> bool {
    let past = envelope.term < term;
    let campaigns = matches!(role, RoleKind::PreCandidate | RoleKind::Candidate);
    let over = match &envelope.message {
        Message::RequestVoteReply { granted, .. } => !granted || !campaigns,
        Message::AppendEntriesReply { .. } => {
            !matches!(role, RoleKind::Leader | RoleKind::Candidate)
        }
        Message::ReadIndexReply { .. } => role != RoleKind::Follower,
        Message::TimeoutNow => return past,
        Message::RequestVote { .. }
        | Message::AppendEntries { .. }
        | Message::ReadIndex { .. }
        | Message::InstallSnapshot { .. }
        | Message::SnapshotRequest { .. }
        | Message::SnapshotChunk { .. } => return false,
    };
    past || (over && envelope.term == term)
}
