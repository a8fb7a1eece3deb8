//! Member and cluster identity.
//!
//! A node that comes back with an empty disk has its old *number*, its `NodeId`, but has lost its
//! votes and its log. It must not count as the member that it was. So each data directory gets a
//! random id, called the *directory*, and configurations record it. A member is a number *and* a
//! directory. With that pair as the server's id, the proofs of the paper also cover a node that
//! replaces another under its number.
//!
//! A cluster has an id of the same type. A configuration that records it *names* the cluster. The
//! sender's directory and cluster id come beside each message, in its `Origin`. Two rules follow:
//!
//! 1. A vote, an acknowledgement or a read confirmation counts for a member only if it comes from
//!    the directory that the configuration in effect names. A node's vote goes to one directory.
//! 2. The id of the cluster never changes, and a node takes no message from another cluster.
//!
//! A directory can also lose entries and stay the same member, when a damaged log is repaired. It
//! then raises its *disk epoch*, and what it acknowledged in an earlier epoch no longer counts.

use super::Node;
use super::role::Role;
use crate::event::{Event, Ignored};
use crate::message::{Envelope, Message};
use crate::origin::{Origin, ids_conflict};
use crate::progress::Progress;
use crate::types::{DirectoryId, DiskEpoch, Instant, LogPosition, NodeId};

/// The disk from which a peer's messages last came.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct PeerDisk {
    pub(super) id: NodeId,
    pub(super) directory: Option<DirectoryId>,
    disk_epoch: DiskEpoch,
}

impl Node {
    /// Feeds in a message, with the [`origin`](Self::origin) of its sender. The message may be
    /// late, repeated, out of order or nonsense. Read `now` as for [`step`](Self::step).
    pub fn receive(&mut self, now: Instant, origin: Origin, envelope: Envelope) {
        self.advance_clock(now);
        self.on_message(origin, envelope);
        self.debug_check_invariants();
    }

    /// What to send beside each message of this node, for [`receive`](Self::receive) at the other
    /// nodes. It changes as the node applies entries, so ask again after each poll.
    #[must_use]
    pub fn origin(&self) -> Origin {
        Origin {
            directory: self.config.directory,
            cluster: self.cluster,
            applied: Some(self.applied),
            committed: self.position_at(self.applied),
            snapshot_window_bytes: Some(self.config.snapshot_window_bytes),
        }
    }

    /// The id of the cluster: its committed [name](crate::Membership::cluster), or the directory of
    /// the only voter of an unnamed cluster. `None` until this node knows it; then it never
    /// changes.
    #[must_use]
    pub const fn cluster_id(&self) -> Option<DirectoryId> {
        self.cluster
    }

    /// Sets [`Config::joined`](crate::Config::joined): the node was configured to bootstrap a
    /// cluster, and is added to an existing one instead. Store that before any later write.
    pub fn mark_joined(&mut self) {
        self.config.joined = true;
        if matches!(self.role, Role::PreCandidate(_) | Role::Candidate(_)) {
            self.become_follower(self.hard_state.term);
        }
    }

    /// Whether this node leads, and the peer has answered a round of heartbeats that began after
    /// its addition. If connections can outlast a removal, wait for this before you record a
    /// learner's directory: earlier answers may be late ones of the node that had its number
    /// before.
    #[must_use]
    pub fn has_answered_since_added(&self, peer: NodeId) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        leader.peer(peer).is_some_and(Progress::has_answered_since_added)
    }

    /// Takes the id of the cluster from the log, as soon as it is certain.
    pub(super) fn learn_cluster_id(&mut self) {
        if self.cluster.is_some() {
            return;
        }
        let members = self.membership();
        let last = self.log.last();

        // An only voter need not wait for a commit, because no other node can name the cluster
        // first. But it must be sure that it is alone. A crash brings the other voters back if
        // their removal is not durable, and a damaged log may have lost the entries that add them.
        let is_alone = members.voters() == [self.config.id]
            && !members.is_joint()
            && self.configurations.current_index() <= self.log.durable_index()
            && !self.config.joined
            && last > LogPosition::ZERO
            && last >= self.lost();
        let own = if is_alone { members.cluster().or(self.config.directory) } else { None };
        self.cluster = self.configurations.committed_cluster_id(self.commit_index).or(own);
    }

    /// Returns why the sender's identity rules out its message.
    pub(super) fn check_sender_identity(
        &self,
        origin: Origin,
        envelope: &Envelope,
    ) -> Option<Ignored> {
        if ids_conflict(self.cluster, origin.cluster) {
            return Some(Ignored::OtherCluster);
        }
        if !self.membership().has_other_directory(envelope.from, origin.directory) {
            return None;
        }

        // The configuration has another directory for the sender's number. The sender may have
        // replaced that member in entries that this log lacks, and then it knows the cluster's id.
        // Like any server outside of the configuration, it may campaign and lead (thesis §4.1), so
        // the messages of a candidate or a leader pass. Those of a voter or a follower never do,
        // because they would count for the member that the configuration names.
        let may_be_successor = origin.cluster == self.cluster.or(self.membership().cluster());
        match envelope.message {
            Message::RequestVote { .. }
            | Message::AppendEntries { .. }
            | Message::ReadIndexReply { .. }
            | Message::InstallSnapshot { .. }
            | Message::SnapshotChunk { .. }
            | Message::TimeoutNow => (!may_be_successor).then_some(Ignored::OtherDirectory),
            Message::RequestVoteReply { .. }
            | Message::AppendEntriesReply { .. }
            | Message::ReadIndex { .. }
            | Message::SnapshotRequest { .. } => Some(Ignored::OtherDirectory),
        }
    }

    /// Whether this node may answer a request for its vote. As a rule, its own log must show that
    /// the member with its number is this node. Otherwise a candidate whose configuration names no
    /// directory would count the vote for the node that had this number before.
    pub(super) fn may_vote(&self, candidate: Origin) -> bool {
        // The exception is a damaged log, which may have lost the entry that names this node. Such
        // a node may still answer a candidate that knows the cluster's id: that candidate's log
        // names directories, so it can tell whose vote this is.
        let is_degraded = self.log.last() < self.lost_in(candidate.cluster);
        self.configurations.matches_node_identity(&self.config)
            || (is_degraded && candidate.cluster.is_some())
    }

    /// The highest disk epoch that this node has heard of the sender's directory.
    pub(super) fn disk_epoch_of(&self, from: NodeId, origin: Origin) -> DiskEpoch {
        let is_senders =
            |it: &&PeerDisk| it.id == from && !ids_conflict(it.directory, origin.directory);
        self.disks.iter().find(is_senders).map_or(DiskEpoch::default(), |it| it.disk_epoch)
    }

    /// Notes the directory and the disk epoch of a peer. If either has changed, what the peer has
    /// acknowledged no longer counts.
    pub(super) fn track_peer_disk_epoch(
        &mut self,
        from: NodeId,
        origin: Origin,
        disk_epoch: DiskEpoch,
    ) {
        let disk = PeerDisk { id: from, directory: origin.directory, disk_epoch };
        let is_same = |it: &&mut PeerDisk| {
            (it.id, it.disk_epoch) == (from, disk_epoch)
                && !ids_conflict(it.directory, disk.directory)
        };
        if let Some(known) = self.disks.iter_mut().find(is_same) {
            known.directory = known.directory.or(disk.directory);
            return;
        }

        // A sender that is not the member with its number must not reset that member's progress.
        if self.membership().has_other_directory(from, disk.directory) {
            return;
        }

        // Only members and a leader's peers are tracked, which bounds the list. A leader's peers
        // include nodes that are about to leave. It still counts their acknowledgements, because
        // the entry that removes them may be truncated.
        let is_tracked = self.membership().contains(from)
            || matches!(&self.role, Role::Leader(leader) if leader.peer(from).is_some());
        match self.disks.iter_mut().find(|it| it.id == from) {
            Some(known) => *known = disk,
            None if is_tracked => {
                self.disks.push(disk);
                return;
            }
            None => return,
        }
        self.events.push(Event::DiskEpochChanged { peer: from, disk_epoch });
        self.reset_progress(from);
    }

    /// Forgets each peer's disk for which the configuration names another directory, and what that
    /// disk has acknowledged. It is not the disk of the member with that number.
    pub(super) fn reset_replaced_peers(&mut self) {
        let is_replaced =
            |node: &Self, it: &PeerDisk| node.membership().has_other_directory(it.id, it.directory);
        while let Some(index) = self.disks.iter().position(|it| is_replaced(self, it)) {
            let id = self.disks.remove(index).id;
            self.reset_progress(id);
        }
    }

    fn reset_progress(&mut self, id: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peer_mut(id)
        {
            peer.reset_after_data_loss(self.log.last().index);
        }
    }
}
