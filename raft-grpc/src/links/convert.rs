//! Conversion between the wire format and raft-core's types. Encoding always succeeds. Decoding
//! checks every field, and never panics. The transport has limited the size of a frame already.
//!
//! Only the format is checked here. raft-core checks whether a message makes sense.
//!
//! Some things have another name on the wire: a disk epoch is an `incarnation`, a boot id is a
//! `life`, and a `RequestId` is a `QuestionId`.

mod admin_messages;
mod answer;
mod progress;

use std::fmt;

pub(crate) use admin_messages::{
    admin_outcome_from_wire, admin_outcome_to_wire, admin_request_from_wire, admin_request_to_wire,
};
pub(crate) use answer::{answer_from_wire, answer_to_wire};
use bytes::Bytes;
pub(crate) use progress::{progress_from_wire, progress_to_wire};
use raft_core::transport::GroupMembers;
use raft_core::{
    AppendOutcome, Ballot, BallotKind, DirectoryId, DiskEpoch, Entry, Envelope, GroupId, LogBase,
    LogIndex, LogPosition, Membership, Message, NodeId, Payload, RequestId, Round, Snapshot,
    SnapshotId, Term, Timestamp,
};

use crate::inbox::packing::pack_commands;
use crate::links::wire;

/// The maximum number of nodes in one list of a membership.
const MEMBERS_MAX: usize = 255;

/// Why received data is not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Malformed {
    /// A required field is missing, or has a value that this version does not know.
    Missing(&'static str),
    /// A node id is zero.
    NoNode(&'static str),
    /// The membership is invalid.
    Membership,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(what) => write!(f, "{what} is missing or unknown"),
            Self::NoNode(what) => write!(f, "{what} is 0, which is no node"),
            Self::Membership => write!(f, "the members cannot be a cluster"),
        }
    }
}

/// Converts a node id. `what` names the field for the error.
pub(crate) fn decode_node_id(id: u64, what: &'static str) -> Result<NodeId, Malformed> {
    NodeId::new(id).ok_or(Malformed::NoNode(what))
}

impl From<Envelope> for wire::Envelope {
    fn from(envelope: Envelope) -> Self {
        let Envelope { group, from, to, term, disk_epoch, message } = envelope;
        Self {
            group: group.0,
            from: from.get(),
            to: to.get(),
            term: term.0,
            incarnation: disk_epoch.0,
            message: Some(message.into()),
        }
    }
}

impl TryFrom<wire::Envelope> for Envelope {
    type Error = Malformed;

    fn try_from(envelope: wire::Envelope) -> Result<Self, Malformed> {
        let wire::Envelope { group, from, to, term, incarnation: disk_epoch, message } = envelope;
        Ok(Self {
            group: GroupId(group),
            from: decode_node_id(from, "Envelope.from")?,
            to: decode_node_id(to, "Envelope.to")?,
            term: Term(term),
            disk_epoch: DiskEpoch(disk_epoch),
            message: message.ok_or(Malformed::Missing("Envelope.message"))?.try_into()?,
        })
    }
}

impl From<Message> for wire::envelope::Message {
    fn from(message: Message) -> Self {
        match message {
            Message::RequestVote { ballot, last } => Self::RequestVote(wire::RequestVote {
                kind: ballot_kind_to_wire(ballot.kind),
                campaign: Some(ballot.campaign.into()),
                last_term: last.term.0,
                last_index: last.index.0,
            }),
            Message::RequestVoteReply { ballot, granted } => {
                Self::RequestVoteReply(wire::RequestVoteReply {
                    kind: ballot_kind_to_wire(ballot.kind),
                    campaign: Some(ballot.campaign.into()),
                    granted,
                })
            }
            Message::AppendEntries { prev, entries, commit, round } => {
                Self::AppendEntries(wire::AppendEntries {
                    prev_term: prev.term.0,
                    prev_index: prev.index.0,
                    entries: entries.iter().cloned().map(Into::into).collect(),
                    commit: commit.0,
                    round: round.0,
                })
            }
            Message::AppendEntriesReply { round, outcome } => {
                Self::AppendEntriesReply(wire::AppendEntriesReply {
                    round: round.0,
                    outcome: Some(outcome.into()),
                })
            }
            Message::ReadIndex { ticket, lease } => {
                Self::ReadIndex(wire::ReadIndex { ticket: Some(ticket.into()), lease })
            }
            Message::ReadIndexReply { ticket, index } => {
                Self::ReadIndexReply(wire::ReadIndexReply {
                    ticket: Some(ticket.into()),
                    index: index.map(|index| index.0),
                })
            }
            Message::InstallSnapshot { snapshot } => Self::InstallSnapshot(snapshot.into()),
            Message::SnapshotRequest { snapshot, offset } => {
                Self::SnapshotRequest(wire::SnapshotRequest { id: Some(snapshot.into()), offset })
            }
            Message::SnapshotChunk { snapshot, offset, bytes } => {
                Self::SnapshotChunk(wire::SnapshotChunk {
                    id: Some(snapshot.into()),
                    offset,
                    bytes,
                })
            }
            Message::TimeoutNow => Self::TimeoutNow(wire::TimeoutNow {}),
        }
    }
}

impl TryFrom<wire::envelope::Message> for Message {
    type Error = Malformed;

    fn try_from(message: wire::envelope::Message) -> Result<Self, Malformed> {
        use wire::envelope::Message as Wire;
        Ok(match message {
            Wire::RequestVote(request) => Self::RequestVote {
                ballot: decode_ballot(request.kind, request.campaign)?,
                last: position(request.last_term, request.last_index),
            },
            Wire::RequestVoteReply(reply) => Self::RequestVoteReply {
                ballot: decode_ballot(reply.kind, reply.campaign)?,
                granted: reply.granted,
            },
            Wire::AppendEntries(append) => {
                let entries = append.entries.into_iter().map(TryInto::try_into);
                let mut entries: Vec<Entry> = entries.collect::<Result<_, _>>()?;
                // Each command is a slice of the received frame, and would keep the whole frame in
                // memory. So copy the commands out.
                pack_commands(&mut entries, |entry| match &mut entry.payload {
                    Payload::Command(command) => Some(command),
                    Payload::Noop | Payload::Membership(_) => None,
                });
                Self::AppendEntries {
                    prev: position(append.prev_term, append.prev_index),
                    entries: entries.into(),
                    commit: LogIndex(append.commit),
                    round: Round(append.round),
                }
            }
            Wire::AppendEntriesReply(reply) => Self::AppendEntriesReply {
                round: Round(reply.round),
                outcome: reply
                    .outcome
                    .ok_or(Malformed::Missing("AppendEntriesReply.outcome"))?
                    .into(),
            },
            Wire::ReadIndex(request) => {
                Self::ReadIndex { ticket: decode_request_id(request.ticket)?, lease: request.lease }
            }
            Wire::ReadIndexReply(reply) => Self::ReadIndexReply {
                ticket: decode_request_id(reply.ticket)?,
                index: reply.index.map(LogIndex),
            },
            Wire::InstallSnapshot(offer) => Self::InstallSnapshot { snapshot: offer.try_into()? },
            Wire::SnapshotRequest(request) => Self::SnapshotRequest {
                snapshot: decode_snapshot_id(request.id)?,
                offset: request.offset,
            },
            Wire::SnapshotChunk(chunk) => Self::SnapshotChunk {
                snapshot: decode_snapshot_id(chunk.id)?,
                offset: chunk.offset,
                bytes: chunk.bytes,
            },
            Wire::TimeoutNow(wire::TimeoutNow {}) => Self::TimeoutNow,
        })
    }
}

fn ballot_kind_to_wire(kind: BallotKind) -> i32 {
    match kind {
        BallotKind::PreVote => wire::BallotKind::PreVote.into(),
        BallotKind::Vote => wire::BallotKind::Vote.into(),
        BallotKind::Transfer => wire::BallotKind::Transfer.into(),
    }
}

fn decode_ballot(kind: i32, campaign: Option<wire::QuestionId>) -> Result<Ballot, Malformed> {
    let kind = match wire::BallotKind::try_from(kind) {
        Ok(wire::BallotKind::PreVote) => BallotKind::PreVote,
        Ok(wire::BallotKind::Vote) => BallotKind::Vote,
        Ok(wire::BallotKind::Transfer) => BallotKind::Transfer,
        Ok(wire::BallotKind::Unspecified) | Err(_) => {
            return Err(Malformed::Missing("the kind of a ballot"));
        }
    };
    let campaign = decode_request_id(campaign)?;
    Ok(Ballot { kind, campaign })
}

impl From<RequestId> for wire::QuestionId {
    fn from(RequestId { boot_id, number }: RequestId) -> Self {
        Self { life: boot_id, number }
    }
}

fn decode_request_id(id: Option<wire::QuestionId>) -> Result<RequestId, Malformed> {
    let wire::QuestionId { life: boot_id, number } =
        id.ok_or(Malformed::Missing("a request's number"))?;
    Ok(RequestId { boot_id, number })
}

impl From<SnapshotId> for wire::SnapshotId {
    fn from(SnapshotId { position, length, digest }: SnapshotId) -> Self {
        Self {
            term: position.term.0,
            index: position.index.0,
            length,
            digest: Bytes::copy_from_slice(&digest.to_be_bytes()),
        }
    }
}

fn decode_snapshot_id(id: Option<wire::SnapshotId>) -> Result<SnapshotId, Malformed> {
    let id = id.ok_or(Malformed::Missing("a snapshot's id"))?;
    let wire::SnapshotId { term, index, length, digest } = id;
    let digest = (&*digest).try_into();
    let digest = digest.map_err(|_| Malformed::Missing("a snapshot's digest (16 bytes)"))?;
    Ok(SnapshotId { position: position(term, index), length, digest: u128::from_be_bytes(digest) })
}

impl From<Snapshot> for wire::InstallSnapshot {
    fn from(snapshot: Snapshot) -> Self {
        let id = snapshot.id();
        let LogBase { position: _, timestamp, membership, membership_index } = snapshot.base;
        Self {
            id: Some(id.into()),
            timestamp: timestamp.0,
            membership: Some(membership.into()),
            membership_index: membership_index.0,
        }
    }
}

impl TryFrom<wire::InstallSnapshot> for Snapshot {
    type Error = Malformed;

    fn try_from(offer: wire::InstallSnapshot) -> Result<Self, Malformed> {
        let wire::InstallSnapshot { id, timestamp, membership, membership_index } = offer;
        let SnapshotId { position, length, digest } = decode_snapshot_id(id)?;
        let membership = membership.ok_or(Malformed::Missing("InstallSnapshot.membership"))?;
        let base = LogBase {
            position,
            timestamp: Timestamp(timestamp),
            membership: membership.try_into()?,
            membership_index: LogIndex(membership_index),
        };
        Ok(Self { base, length, digest })
    }
}

fn position(term: u64, index: u64) -> LogPosition {
    LogPosition::new(Term(term), LogIndex(index))
}

impl From<AppendOutcome> for wire::append_entries_reply::Outcome {
    fn from(outcome: AppendOutcome) -> Self {
        match outcome {
            AppendOutcome::Accepted { durable, received } => {
                Self::Accepted(wire::append_entries_reply::Accepted {
                    durable: durable.0,
                    received: received.0,
                })
            }
            AppendOutcome::Refused { prev, hint } => {
                Self::Refused(wire::append_entries_reply::Refused {
                    prev: prev.0,
                    hint_term: hint.term.0,
                    hint_index: hint.index.0,
                })
            }
        }
    }
}

impl From<wire::append_entries_reply::Outcome> for AppendOutcome {
    fn from(outcome: wire::append_entries_reply::Outcome) -> Self {
        use wire::append_entries_reply::Outcome;
        match outcome {
            Outcome::Accepted(accepted) => Self::Accepted {
                durable: LogIndex(accepted.durable),
                received: LogIndex(accepted.received),
            },
            Outcome::Refused(refused) => Self::Refused {
                prev: LogIndex(refused.prev),
                hint: position(refused.hint_term, refused.hint_index),
            },
        }
    }
}

impl From<Entry> for wire::Entry {
    fn from(entry: Entry) -> Self {
        let Entry { index, term, timestamp, payload } = entry;
        Self {
            index: index.0,
            term: term.0,
            timestamp: timestamp.0,
            payload: Some(match payload {
                Payload::Noop => wire::entry::Payload::Noop(wire::Noop {}),
                Payload::Command(command) => wire::entry::Payload::Command(command),
                Payload::Membership(members) => wire::entry::Payload::Membership(members.into()),
            }),
        }
    }
}

impl TryFrom<wire::Entry> for Entry {
    type Error = Malformed;

    fn try_from(entry: wire::Entry) -> Result<Self, Malformed> {
        let wire::Entry { index, term, timestamp, payload } = entry;
        let payload = match payload.ok_or(Malformed::Missing("Entry.payload"))? {
            wire::entry::Payload::Noop(wire::Noop {}) => Payload::Noop,
            wire::entry::Payload::Command(command) => Payload::Command(command),
            wire::entry::Payload::Membership(members) => Payload::Membership(members.try_into()?),
        };
        Ok(Self {
            index: LogIndex(index),
            term: Term(term),
            timestamp: Timestamp(timestamp),
            payload,
        })
    }
}

impl From<GroupMembers> for wire::GroupMembers {
    fn from(members: GroupMembers) -> Self {
        let GroupMembers { group, membership, index, cluster, is_empty } = members;
        let mut membership = wire::Membership::from(membership);
        // `cluster` is the cluster id only if that is committed. It replaces the id in the
        // membership, which may never be committed.
        membership.cluster = cluster.map_or_default(|it| directory_id_to_wire(it.get()));
        let membership = Some(membership);
        Self { group: group.0, membership, membership_index: index.0, is_empty }
    }
}

impl TryFrom<wire::GroupMembers> for GroupMembers {
    type Error = Malformed;

    fn try_from(members: wire::GroupMembers) -> Result<Self, Malformed> {
        let wire::GroupMembers { group, membership, membership_index, is_empty } = members;
        let membership = membership.ok_or(Malformed::Missing("GroupMembers.membership"))?;
        let (group, index) = (GroupId(group), LogIndex(membership_index));
        let membership = Membership::try_from(membership)?;
        let cluster = membership.cluster();
        Ok(Self { group, membership, index, cluster, is_empty })
    }
}

impl From<Membership> for wire::Membership {
    fn from(membership: Membership) -> Self {
        let numbers = |ids: &[NodeId]| ids.iter().map(|id| id.get()).collect();
        let directory = |id: NodeId| {
            let directory = directory_id_to_wire(membership.directory(id)?.get());
            Some(wire::MemberDirectory { node: id.get(), directory })
        };
        let cluster = membership.cluster().map(|it| directory_id_to_wire(it.get()));
        Self {
            voters: numbers(membership.voters()),
            outgoing: numbers(membership.outgoing()),
            learners: numbers(membership.learners()),
            directories: membership.nodes().filter_map(directory).collect(),
            cluster: cluster.unwrap_or_default(),
        }
    }
}

impl TryFrom<wire::Membership> for Membership {
    type Error = Malformed;

    fn try_from(membership: wire::Membership) -> Result<Self, Malformed> {
        let wire::Membership { voters, outgoing, learners, directories, cluster } = membership;
        let members = Self::from_parts(
            decode_node_ids(&voters)?,
            decode_node_ids(&outgoing)?,
            decode_node_ids(&learners)?,
        )
        .map_err(|_| Malformed::Membership)?;
        let cluster = if cluster.is_empty() { None } else { decode_directory_id(&cluster)? };
        let mut member_directories = Vec::new();
        for wire::MemberDirectory { node, directory } in directories {
            let directory = decode_directory_id(&directory)?;
            // An entry in which either id is zero is skipped.
            if let (Some(id), Some(directory)) = (NodeId::new(node), directory) {
                member_directories.push((id, directory));
            }
        }
        // `named` adds the cluster id, and the id of each member's data directory.
        Ok(members.named(cluster, member_directories))
    }
}

fn decode_node_ids(ids: &[u64]) -> Result<Vec<NodeId>, Malformed> {
    if ids.len() > MEMBERS_MAX {
        return Err(Malformed::Membership);
    }
    ids.iter().map(|&id| decode_node_id(id, "a member")).collect()
}

/// Encodes the random number of a data directory in 16 bytes.
pub(crate) fn directory_id_to_wire(directory_id: u128) -> Bytes {
    Bytes::copy_from_slice(&directory_id.to_be_bytes())
}

/// Decodes a directory id or a cluster id, which have the same type. Zero stands for none.
fn decode_directory_id(bytes: &[u8]) -> Result<Option<DirectoryId>, Malformed> {
    decode_raw_directory_id(bytes).map(DirectoryId::new)
}

/// Decodes the random number of a data directory.
pub(crate) fn decode_raw_directory_id(bytes: &[u8]) -> Result<u128, Malformed> {
    let bytes = bytes.try_into();
    let bytes = bytes.map_err(|_| Malformed::Missing("the directory id (16 bytes)"))?;
    Ok(u128::from_be_bytes(bytes))
}

#[cfg(test)]
mod golden;
#[cfg(test)]
pub(crate) mod tests;
