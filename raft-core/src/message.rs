//! The messages between nodes: Figure 2 of the paper, pre-votes (thesis §9.6), read-index requests
//! (thesis §6.4), snapshots (§7) and leadership transfer (thesis §3.10).
//!
//! Every message travels in an [`Envelope`], whose `term` is the sender's current term. A node
//! sends a term only once it is on the node's disk. A pre-vote carries the current term too,
//! although it asks about the next term.
//!
//! Messages may be late or repeated, so every answer says which request it answers:
//!
//! - An answer to a request for a vote or for a read index repeats the request's [`RequestId`].
//! - An answer to AppendEntries repeats a [`Round`]. A *round* is a numbered broadcast of
//!   heartbeats. When a majority has answered a round, the leader knows that it still led when the
//!   round began.

use core::fmt;

use bytes::Bytes;

use crate::entries::Entries;
use crate::snapshot::{Snapshot, SnapshotId};
use crate::types::{DiskEpoch, GroupId, LogIndex, LogPosition, NodeId, Term};

/// A message with its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Envelope {
    /// The Raft group of the message.
    pub group: GroupId,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term, durable at the sender.
    pub term: Term,
    /// The sender's *disk epoch*: a counter that the sender raises when it finds that its disk may
    /// have lost entries. The sender's acknowledgements from an earlier epoch do not count.
    #[cfg_attr(feature = "serde", serde(rename = "incarnation"))]
    pub disk_epoch: DiskEpoch,
    /// The message.
    pub message: Message,
}

/// A message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum Message {
    /// A candidate requests a vote (§5.2), or asks whether it would get one in the next term
    /// (thesis §9.6).
    RequestVote {
        /// The campaign to which the request belongs.
        ballot: Ballot,
        /// The candidate's last entry, for the up-to-date rule of §5.4.1.
        last: LogPosition,
    },
    /// The answer to [`Message::RequestVote`].
    RequestVoteReply {
        /// The ballot of the request, unchanged: an answer to an earlier campaign does not count.
        ballot: Ballot,
        /// Whether the vote is granted.
        granted: bool,
    },
    /// The leader sends entries of its log, or none as a heartbeat (§5.3).
    AppendEntries {
        /// The entry just before `entries`, which the follower must have.
        prev: LogPosition,
        /// The entries after `prev`: contiguous indexes, terms that never fall.
        entries: Entries,
        /// The leader's commit index.
        commit: LogIndex,
        /// The latest round of leadership confirmation (thesis §6.4) that the leader has started.
        round: Round,
    },
    /// The answer to [`Message::AppendEntries`].
    AppendEntriesReply {
        /// The latest round that the follower has seen from this leader.
        ///
        /// The answer to a request of an earlier term has round 0, which confirms nothing.
        /// Repeating that request's round would be unsafe: the same node may lead the current term
        /// too, and rounds begin at 1 in every term. That leader would mistake the old round for a
        /// round of its current term.
        round: Round,
        /// Whether the logs match.
        outcome: AppendOutcome,
    },
    /// A follower asks at which index a linearizable read may be served (thesis §6.4).
    ReadIndex {
        /// The request id, chosen by the follower.
        ticket: RequestId,
        /// Whether the leader may answer from its lease (thesis §6.4.1).
        lease: bool,
    },
    /// The leader's answer to [`Message::ReadIndex`].
    ReadIndexReply {
        /// The request id.
        ticket: RequestId,
        /// The index that the state machine must have applied before it serves the read. `None` if
        /// the leader refuses the request, or stopped leading before it could answer.
        index: Option<LogIndex>,
    },
    /// The leader tells a follower to fetch a snapshot, because the follower's log ends before the
    /// leader's log begins (§7). Unlike in the paper, this message carries no data: the follower
    /// asks for each chunk with [`Message::SnapshotRequest`]. The leader repeats this message until
    /// the follower has caught up with the snapshot.
    InstallSnapshot {
        /// The snapshot to fetch.
        snapshot: Snapshot,
    },
    /// A node requests a chunk of a snapshot from any node that holds the snapshot. So the
    /// downloading node sets the pace.
    SnapshotRequest {
        /// The snapshot.
        snapshot: SnapshotId,
        /// Where the chunk begins. The requesting node already has the bytes before this offset.
        offset: u64,
    },
    /// The answer to [`Message::SnapshotRequest`].
    SnapshotChunk {
        /// The snapshot.
        snapshot: SnapshotId,
        /// The offset of the request.
        offset: u64,
        /// The bytes from that offset on, never empty; `None` if the snapshot is gone.
        #[cfg_attr(feature = "serde", serde(with = "crate::serialization::optional_byte_string"))]
        bytes: Option<Bytes>,
    },
    /// The leader tells the target of a leadership transfer to campaign at once (thesis §3.10).
    TimeoutNow,
}

/// The id of a request. A node never uses an id twice, not even after a restart. So it cannot
/// mistake the reply to an earlier request for the reply to this request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename = "QuestionId"))]
pub struct RequestId {
    /// Identifies the node's *boot*, the time from one start to the next stop. It is a random
    /// number that is new at every start.
    #[cfg_attr(feature = "serde", serde(rename = "life"))]
    pub boot_id: u64,
    /// The sequence number of the request within that boot, from 1.
    pub number: u64,
}

/// One campaign for votes. Its id distinguishes the campaigns of a node, even within one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Ballot {
    /// A binding vote or a pre-vote.
    pub kind: BallotKind,
    /// The id that the candidate gave to this campaign.
    pub campaign: RequestId,
}

/// The kinds of requests for a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum BallotKind {
    /// A pre-vote for the term after the envelope's; it changes nothing at the voter (thesis §9.6).
    PreVote,
    /// A vote for the envelope's term, which binds the voter (§5.2).
    Vote,
    /// As [`BallotKind::Vote`], but the leader has asked the candidate to take over. So a voter
    /// grants it even if it has just heard from that leader (thesis §3.10, §4.2.3).
    Transfer,
}

impl BallotKind {
    /// Whether the answer binds the voter.
    #[must_use]
    pub const fn binds(self) -> bool {
        matches!(self, Self::Vote | Self::Transfer)
    }
}

/// The number of a round of heartbeats, by which a leader confirms its leadership (thesis §6.4). A
/// leader counts from 1 in each term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Round(pub u64);

impl Round {
    /// The round after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// A follower's result of an [`Message::AppendEntries`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "kebab-case"))]
pub enum AppendOutcome {
    /// The logs agree.
    Accepted {
        /// The logs agree up to here **and** the follower has the entries on disk. Only this
        /// promise counts towards a commit.
        durable: LogIndex,
        /// The logs agree up to here, but the entries may not be on disk yet. The leader uses this
        /// index only for flow control, never for a commit.
        received: LogIndex,
    },
    /// The follower does not have the entry `prev` of the request.
    Refused {
        /// The index of the missing entry. By this index the leader recognizes a late refusal of an
        /// earlier request.
        prev: LogIndex,
        /// Where the leader should try next: the follower's last entry whose index and term are
        /// both at most those of the missing entry. No later entry of the follower can match the
        /// leader's log (the optimisation at the end of §5.3).
        hint: LogPosition,
    },
}

impl fmt::Display for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group: _, from, to, term, disk_epoch: _, message } = self;
        write!(f, "{from}@{term} → {to} {message}")
    }
}

impl fmt::Display for RequestId {
    /// Omits the boot id. This text is for traces of messages, which show the restarts of a node
    /// separately.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.number)
    }
}

impl fmt::Display for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            BallotKind::PreVote => write!(f, "PreVote"),
            BallotKind::Vote => write!(f, "RequestVote"),
            BallotKind::Transfer => write!(f, "TransferVote"),
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RequestVote { ballot, last } => write!(f, "{ballot} last={last}"),
            Self::RequestVoteReply { ballot, granted } => {
                write!(f, "{ballot}Reply {}", if *granted { "granted" } else { "refused" })
            }
            Self::AppendEntries { prev, entries, commit, round } => {
                write!(f, "AppendEntries prev={prev} commit={commit} round={}", round.0)?;
                write!(f, " [")?;
                for (n, entry) in entries.iter().enumerate() {
                    let gap = if n == 0 { "" } else { " " };
                    write!(f, "{gap}{entry}")?;
                }
                write!(f, "]")
            }
            Self::AppendEntriesReply { round, outcome } => {
                write!(f, "AppendEntriesReply {outcome} round={}", round.0)
            }
            Self::ReadIndex { ticket, lease } => {
                write!(f, "ReadIndex {ticket}{}", if *lease { " lease" } else { "" })
            }
            Self::ReadIndexReply { ticket, index: Some(index) } => {
                write!(f, "ReadIndexReply {ticket} index={index}")
            }
            Self::ReadIndexReply { ticket, index: None } => {
                write!(f, "ReadIndexReply {ticket} refused")
            }
            Self::InstallSnapshot { snapshot } => {
                write!(f, "InstallSnapshot {} {}", snapshot.id(), snapshot.base.membership)
            }
            Self::SnapshotRequest { snapshot, offset } => {
                write!(f, "SnapshotRequest {snapshot} offset={offset}")
            }
            Self::SnapshotChunk { snapshot, offset, bytes: Some(bytes) } => {
                write!(f, "SnapshotChunk {snapshot} offset={offset} bytes={}", bytes.len())
            }
            Self::SnapshotChunk { snapshot, offset, bytes: None } => {
                write!(f, "SnapshotChunk {snapshot} offset={offset} gone")
            }
            Self::TimeoutNow => write!(f, "TimeoutNow"),
        }
    }
}

impl fmt::Display for AppendOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted { durable, received } if durable == received => {
                write!(f, "durable={durable}")
            }
            Self::Accepted { durable, received } => {
                write!(f, "durable={durable} received={received}")
            }
            Self::Refused { prev, hint } => write!(f, "refused prev={prev} hint={hint}"),
        }
    }
}
