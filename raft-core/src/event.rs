//! The events that a node reports, for logs, for metrics, and for checkers that compare each step
//! of the node with a specification.
//!
//! The events use these terms:
//!
//! - A node's *directory* is the random id of its data directory. A node that replaces a member can
//!   have the same [`NodeId`], but has another directory.
//! - A node's *disk epoch* is a counter. The node raises it when it finds that its disk may have
//!   lost entries.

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
    /// Disk stall: a leader stepped down because its own disk was [too
    /// slow](crate::Node::is_disk_overtaken). For too long, the disk lacked entries that a majority
    /// had already stored.
    DiskStalled {
        /// The term that it led.
        term: Term,
    },
    /// Campaign deferred: this node let one election timeout pass without a campaign, because its
    /// state machine is far behind the commit index. That gives a node that can serve clients at
    /// once the chance to win.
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
    /// This node has blocked an election, because the candidate's log lacks an entry that a peer
    /// has [reported](crate::Origin::committed) as committed. If the candidate is another node,
    /// this node has refused its vote. If the candidate is this node, it does not go on although it
    /// has the votes.
    ///
    /// This guards against a majority of nodes that were started from old copies of their disks.
    /// Raft's own rules would let them elect a leader without the committed entry.
    #[non_exhaustive]
    ElectionBlocked {
        /// The peer that has reported the entry as committed.
        peer: NodeId,
        /// The entry.
        committed: LogPosition,
    },
    /// This node refused an AppendEntries, because its log lacks the entry that precedes the new
    /// entries (§5.3).
    AppendRefused {
        /// The entry that is missing here.
        prev: LogPosition,
        /// The hint in the refusal: the last entry of this node's log that may still match the
        /// leader's log.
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
    /// The target of a leadership transfer did not take over [in
    /// time](crate::Node::transfer_leadership), so this node goes on leading.
    TransferFailed {
        /// The target.
        to: NodeId,
    },
    /// A learner has caught up, and the leader begins to make it a voter.
    Promoting {
        /// The learner.
        learner: NodeId,
    },
    /// The log was compacted: it begins after `base`, and a snapshot covers the entries up to
    /// `base` (§7).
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
    /// A peer has a new disk epoch: its disk was damaged or replaced, and may lack entries. So the
    /// peer's earlier acknowledgements no longer count.
    DiskEpochChanged {
        /// The peer.
        peer: NodeId,
        /// The disk epoch that counts from now on.
        disk_epoch: DiskEpoch,
    },
    /// The leader has found that a peer lacks entries which the peer had acknowledged, although the
    /// peer's disk epoch is unchanged. Either the peer's disk has silently lost synced data, or an
    /// operator has restored an old copy of the peer's data directory.
    ///
    /// The leader sends the entries again. Until they arrive, some committed entries may be on
    /// fewer disks than a majority.
    PeerLostEntries {
        /// The peer.
        peer: NodeId,
        /// The index up to which the peer had acknowledged the log.
        acknowledged: LogIndex,
    },
    /// The membership in effect changed.
    MembershipChanged {
        /// The index of the entry that holds the membership.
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
        /// The candidate's last entry would have to be at least as up-to-date as this position.
        needed: LogPosition,
    },
    /// This node has already voted in this term (§5.2).
    AlreadyVoted {
        /// The node that has the vote.
        candidate: NodeId,
    },
}

/// Why an input had no effect.
///
/// Most reasons are normal, because messages can be late, repeated or reordered. A reason that is
/// marked *Abnormal* never arises between correct nodes, and is worth an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Ignored {
    /// A message for another group or another node, or from this node itself. Abnormal.
    Misdirected,
    /// A message of an earlier term. If the message is a request, the node still answers it, so
    /// that the sender learns the current term.
    StaleTerm,
    /// A message of a term so far ahead that it must be corrupt. Abnormal.
    AbsurdTerm,
    /// A request for a vote while the leader is alive (thesis §4.2.3, §9.6).
    LeaderIsAlive,
    /// A request for a vote, but the log does not show that this node is the member with its node
    /// id. There are two cases:
    ///
    /// - The log records another directory for this node's id.
    /// - This node was started to [join](crate::Config::joined) the cluster, and the log does not
    ///   record its directory yet.
    NotAdmitted,
    /// A reply to a request for which this node no longer waits.
    StaleReply,
    /// Entries that no correct leader sends: their indexes have a gap, their terms fall or exceed
    /// the sender's term, or they replace entries that the same leader sent before. Abnormal.
    Malformed,
    /// A leader has sent entries, a snapshot or a read index that contradict this node's committed
    /// entries. Abnormal: only disks that have lost synced data can cause it. See
    /// [`Node::contradicted_by`](crate::Node::contradicted_by).
    ContradictsCommit,
    /// AppendEntries of this term from a node that is not its leader. Abnormal.
    SecondLeader,
    /// An acknowledgement of entries that the leader does not have. Abnormal.
    BeyondLog,
    /// A message that only members may send, but the sender is not a member.
    NotAMember,
    /// A request for a leader, but this node does not lead.
    NotLeader,
    /// Backpressure: a request that this node refuses because too many others wait.
    Busy,
    /// A [`Receipt`](crate::Receipt), the confirmation of a disk write, for a write that this node
    /// has not requested since its last start.
    ForeignReceipt,
    /// The state machine has reported an applied index that is below its previous report, or beyond
    /// the entries that it was given.
    BadAppliedIndex,
    /// A message from an earlier disk epoch of its sender. The sender may since have lost what the
    /// message acknowledges.
    StaleDiskEpoch,
    /// An input about a snapshot, or a chunk of one, that this node does not have, did not request,
    /// or no longer needs.
    StaleSnapshot,
    /// A snapshot that does not match this node's log, or is not newer than the snapshot that the
    /// node has already.
    BadSnapshot,
    /// A request to campaign (TimeoutNow) that this node cannot follow: it is not a voter, its disk
    /// hangs, or its state machine lags far behind the log.
    CannotLead,
    /// A message from a node that has a member's node id, but not that member's directory.
    OtherDirectory,
    /// A message from another cluster.
    OtherCluster,
}
