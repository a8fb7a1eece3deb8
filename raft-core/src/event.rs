//! Events in a node: enough to log, to count, and to follow it step by step in a specification.
//!
//! A member is known by its *number*, a [`NodeId`], and its *directory*, the random id of its data
//! directory. A node that replaces a member can have the same number, but has another directory.

use crate::membership::Membership;
use crate::snapshot::SnapshotId;
use crate::status::RoleKind;
use crate::types::{DiskEpoch, LogIndex, LogPosition, NodeId, Term};

/// An event in a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Event {
    /// The node changed its role or its term, or learned who leads.
    Role {
        /// The role now.
        role: RoleKind,
        /// The term now.
        term: Term,
        /// The leader of that term, if known.
        leader: Option<NodeId>,
    },
    /// A leader stepped down because it heard from no quorum for two election timeouts, or for two
    /// round trips if that is longer (thesis §6.2).
    QuorumLost {
        /// The term that it led.
        term: Term,
    },
    /// Disk stall: a leader stepped down because its disk has
    /// [stayed behind](crate::Node::is_disk_overtaken) those of a majority.
    DiskStalled {
        /// The term that it led.
        term: Term,
    },
    /// Campaign deferred: this node did not campaign at its election timeout, because its state
    /// machine lags behind the log and another node may lead.
    CampaignDeferred {
        /// The last applied index.
        applied: LogIndex,
        /// The commit index.
        commit: LogIndex,
    },
    /// This node voted in the current term, for another node or for itself (§5.2).
    Voted {
        /// The term.
        term: Term,
        /// The node that gets the vote.
        candidate: NodeId,
    },
    /// This node refused its vote, or its pre-vote.
    VoteRefused {
        /// The node that requested the vote.
        candidate: NodeId,
        /// The reason.
        why: VoteRefusal,
    },
    /// A candidate's log lacks an entry that a peer has [reported](crate::Origin::committed) as
    /// committed. So this node has refused a vote that it would otherwise have given; or it is the
    /// candidate itself, and does not go on although it has the votes. If a majority lacks the
    /// entry, that majority runs on old copies of its disks.
    #[non_exhaustive]
    ElectionBlocked {
        /// The peer that has the entry.
        peer: NodeId,
        /// The entry.
        committed: LogPosition,
    },
    /// This node refused the leader's entries because its log lacks the entry before them; it
    /// hinted at where to look (§5.3).
    AppendRefused {
        /// The entry that is missing here.
        prev: LogPosition,
        /// Where the logs may begin to agree.
        hint: LogPosition,
    },
    /// The commit index rose (§5.3).
    Committed {
        /// The commit index.
        index: LogIndex,
    },
    /// A leadership transfer started (thesis §3.10).
    TransferStarted {
        /// The target.
        to: NodeId,
    },
    /// The target did not take over [in time](crate::Node::transfer_leadership); this node goes on
    /// leading.
    TransferFailed {
        /// The target.
        to: NodeId,
    },
    /// The leader makes a learner that has caught up a voter.
    Promoting {
        /// The learner.
        learner: NodeId,
    },
    /// The log was compacted: it begins after this position, and a snapshot has the entries up to
    /// it (§7).
    Compacted {
        /// The last entry that is no longer in the log.
        base: LogPosition,
    },
    /// Snapshot download started: this node began to fetch a snapshot, because its log ends before
    /// the leader's begins.
    SnapshotDownloadStarted {
        /// The snapshot.
        snapshot: SnapshotId,
        /// The node that sends it.
        from: NodeId,
    },
    /// A snapshot from another node replaced the log.
    SnapshotInstalled {
        /// The snapshot.
        snapshot: SnapshotId,
    },
    /// A peer came back with a repaired or a new disk, which may lack entries. So what it
    /// acknowledged before no longer counts.
    DiskEpochChanged {
        /// The peer.
        peer: NodeId,
        /// The disk epoch that counts from now on.
        disk_epoch: DiskEpoch,
    },
    /// A peer has lost entries that it had acknowledged, and does not know: its disk lost synced
    /// data, or an operator restored an old copy of its directory. The leader sends them again.
    /// Until the peer has them, entries that were committed with its help are on fewer disks than a
    /// majority.
    PeerLostEntries {
        /// The peer.
        peer: NodeId,
        /// The index up to which it had acknowledged the log.
        acknowledged: LogIndex,
    },
    /// The membership in effect changed.
    MembershipChanged {
        /// The index of the entry that brought it.
        index: LogIndex,
        /// The members.
        membership: Membership,
    },
    /// An input had no effect.
    Ignored {
        /// The sender, if the input was a message.
        from: Option<NodeId>,
        /// The reason.
        why: Ignored,
    },
}

/// Why a vote was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum VoteRefusal {
    /// The candidate's log is not up-to-date (§5.4.1).
    LogBehind {
        /// The candidate's last entry.
        candidate: LogPosition,
        /// The position that its log must reach.
        needed: LogPosition,
    },
    /// This node has already voted in this term (§5.2).
    AlreadyVoted {
        /// The node that has the vote.
        candidate: NodeId,
    },
}

/// Why an input had no effect. Late, repeated and reordered messages are normal; the reasons marked
/// *nonsense* never come from a node that runs this code, and are worth an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Ignored {
    /// A message for another group or another node, or from this node itself. Nonsense.
    Misdirected,
    /// A message of an earlier term; if it is a request, the sender gets an answer.
    StaleTerm,
    /// A message of a term so far ahead that it must be corrupt. Nonsense.
    AbsurdTerm,
    /// A request for a vote while the leader is alive (thesis §4.2.3, §9.6).
    LeaderIsAlive,
    /// A request for a vote, but this node may not vote. Either it [joined](crate::Config::joined)
    /// and its log does not record its directory yet, or its log records another directory for its
    /// number.
    NotAdmitted,
    /// A reply to a request that is no longer open.
    StaleReply,
    /// Entries that are not contiguous, fall in term, have a term above the sender's, or replace
    /// entries that the same leader sent before. Nonsense.
    Malformed,
    /// A leader's entries, snapshot or read index that contradict committed entries. Nonsense,
    /// unless disks were rolled back: see [`Node::contradicted_by`](crate::Node::contradicted_by).
    ContradictsCommit,
    /// AppendEntries of this term from a node that is not its leader. Nonsense.
    SecondLeader,
    /// An acknowledgement of entries that the leader does not have. Nonsense.
    BeyondLog,
    /// A message that counts only from a member, from a node that is not one.
    NotAMember,
    /// A request for a leader, but this node does not lead.
    NotLeader,
    /// Backpressure: a request that this node refuses because too many others wait.
    Busy,
    /// A receipt from before the node's last start, or for a write that it did not hand out.
    ForeignReceipt,
    /// An applied index below the last one reported, or above the last one handed out.
    BadAppliedIndex,
    /// Stale disk epoch: a message that the sender sent from a disk that it has since lost.
    StaleDiskEpoch,
    /// A message or report about a snapshot or chunk that this node does not have, did not request,
    /// or no longer needs.
    StaleSnapshot,
    /// A snapshot that does not follow from this node's log, or is not newer than its last one.
    BadSnapshot,
    /// A request to campaign (TimeoutNow) that this node cannot follow: it is not a voter, its disk
    /// hangs, or its state machine lags far behind the log.
    CannotLead,
    /// A message from another directory than that of the member with the sender's number.
    OtherDirectory,
    /// A message from another cluster.
    OtherCluster,
}
