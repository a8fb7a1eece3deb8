//! The messages between nodes: Figure 2 of the paper, pre-votes (thesis §9.6), read-index requests
//! (thesis §6.4), snapshots (§7) and leadership transfer (thesis §3.10).
//!
//! Every message travels in an [`Envelope`], whose `term` is always the sender's current and
//! *durable* term. A pre-vote, too, carries that term, and asks about the one after it.
//!
//! Messages may be late or repeated, so an answer says what it answers. Votes and read indexes echo
//! a [`RequestId`]. Answers to AppendEntries echo a [`Round`]: the number of a broadcast of
//! heartbeats, by which a leader confirms that a majority still follows it.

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
    /// The sender's disk epoch, which rises when it finds that its disk has lost entries. What the
    /// sender acknowledged in an earlier epoch does not count.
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
        /// The sender's campaign.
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
        /// The latest round seen from this leader, or 0 in the answer to a request of an earlier
        /// term. The sender of that request may lead the current term too, and rounds begin at 1 in
        /// every term. So it would take an echo of the old round for a confirmation of a new one.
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
        /// The index that a read must wait for, confirmed after the request arrived; `None` if the
        /// leader refuses the request, or stopped leading before it could answer.
        index: Option<LogIndex>,
    },
    /// The leader names a snapshot to fetch, because the follower's log ends before the leader's
    /// begins (§7). It repeats this until the follower's log has passed the snapshot.
    InstallSnapshot {
        /// The snapshot to fetch.
        snapshot: Snapshot,
    },
    /// A node requests a chunk of a snapshot, from any node that holds it: the receiver sets the
    /// pace.
    SnapshotRequest {
        /// The snapshot.
        snapshot: SnapshotId,
        /// Where the chunk begins: the sender of the request has this many bytes.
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

/// The id of a request, unique over all boots of the requesting node. So the node never takes the
/// reply to an earlier request, even one from before a restart, for the reply to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(rename = "QuestionId"))]
pub struct RequestId {
    /// Identifies one boot of the node. It is the node's random seed, which is new at every start.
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

/// The number of a leadership confirmation (thesis §6.4), counted by each leader from 1 within its
/// term.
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
        /// The logs agree up to here, durable or not: a hint for flow control, which never counts.
        received: LogIndex,
    },
    /// The follower does not have the entry `prev` of the request.
    Refused {
        /// The index of that entry, which distinguishes a late refusal from a fresh one.
        prev: LogIndex,
        /// The follower's last entry at or before `prev` whose term is not above that of `prev`:
        /// the entries after it cannot match (§5.3, the optimisation at its end).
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
    /// Omits the boot id: a transcript of messages covers one boot, or marks where another begins.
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
