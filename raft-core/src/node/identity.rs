//! Member and cluster identity.
//!
//! A node that comes back with an empty disk has its old `NodeId`, but has lost its votes and its
//! log. It must not count as the member that it was. So each data directory gets a random id,
//! called the *directory*, and configurations record it. A member is a node id *and* a directory.
//! If that pair is taken as the server's id, the proofs of the paper also cover a node that
//! replaces another under the same node id.
//!
//! A cluster has a random id too, of the same type `DirectoryId`, and configurations record it as
//! well. Each message comes with an `Origin`, which tells the sender's directory and cluster id.
//! There are two rules:
//!
//! 1. A vote, an acknowledgement or a read confirmation counts for a member only if it comes from
//!    the directory that the configuration in effect records. Likewise, a node gives its vote to
//!    one directory of a candidate.
//! 2. The id of the cluster never changes, and a node takes no message from another cluster.
//!
//! A node can also lose entries and stay the same member, when its damaged log is repaired. It then
//! raises its *disk epoch*, and what it acknowledged in an earlier epoch no longer counts.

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

impl PeerDisk {
    /// Whether this can be the disk of the node `id` with `directory`. An unknown directory matches
    /// any other.
    fn belongs_to(&self, id: NodeId, directory: Option<DirectoryId>) -> bool {
        self.id == id && !ids_conflict(self.directory, directory)
    }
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

    /// The id of the cluster, or `None` until this node knows it. After that it never changes.
    ///
    /// It is the id that a committed configuration [records](crate::Membership::cluster). If none
    /// does, and this node is the only voter, it is this node's directory.
    #[must_use]
    pub const fn cluster_id(&self) -> Option<DirectoryId> {
        self.cluster
    }

    /// Sets [`Config::joined`](crate::Config::joined). Call this if the node was configured to
    /// bootstrap a cluster, but is added to an existing one instead. The caller must store the flag
    /// before it carries out any later write.
    ///
    /// A campaign in progress ends, because a node that has joined may not campaign until its log
    /// records its directory.
    pub fn mark_joined(&mut self) {
        self.config.joined = true;
        if matches!(self.role, Role::PreCandidate(_) | Role::Candidate(_)) {
            self.become_follower(self.hard_state.term);
        }
    }

    /// Whether this node leads, and the peer has answered a heartbeat that was sent after the peer
    /// was added to the cluster.
    ///
    /// Wait for this before you record a learner's directory, if your connections can outlast the
    /// removal of a member. An earlier answer may be a late one from the removed member that had
    /// the same node id.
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
        self.cluster = self.configurations.committed_cluster_id(self.commit_index);

        // An only voter need not wait for a commit, because no other node can record an id first.
        if self.cluster.is_none() && self.is_surely_only_voter() {
            let recorded = self.membership().cluster();
            self.cluster = recorded.or(self.config.directory);
        }
    }

    /// Whether this node is the only voter, and its log can be trusted on that.
    fn is_surely_only_voter(&self) -> bool {
        let members = self.membership();
        let is_only_voter = members.voters() == [self.config.id] && !members.is_joint();
        // A crash brings the other voters back if their removal is not durable.
        let is_durable = self.configurations.current_index() <= self.log.durable_index();
        // A node that was added to an existing cluster does not choose that cluster's id.
        let has_joined = self.config.joined;
        // A node with an empty log has not begun a cluster yet. And a damaged log may have lost the
        // entries that add other voters.
        let last = self.log.last();
        let has_whole_log = last > LogPosition::ZERO && last >= self.lost();
        is_only_voter && is_durable && !has_joined && has_whole_log
    }

    /// Returns why the sender's identity rules out its message, or `None` if the message may pass.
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

        // The configuration records another directory for the sender's node id. The sender may have
        // replaced that member, in entries that this log lacks. If so, it knows the cluster's id.
        let own_cluster = self.cluster.or(self.membership().cluster());
        let may_be_replacement = origin.cluster == own_cluster;
        match envelope.message {
            // These come from a candidate or a leader. Like any server outside of the
            // configuration, a replacement may campaign and lead (thesis §4.1).
            Message::RequestVote { .. }
            | Message::AppendEntries { .. }
            | Message::ReadIndexReply { .. }
            | Message::InstallSnapshot { .. }
            | Message::SnapshotChunk { .. }
            | Message::TimeoutNow => {
                if may_be_replacement {
                    None
                } else {
                    Some(Ignored::OtherDirectory)
                }
            }
            // These come from a voter or a follower, and would count for the recorded member.
            Message::RequestVoteReply { .. }
            | Message::AppendEntriesReply { .. }
            | Message::ReadIndex { .. }
            | Message::SnapshotRequest { .. } => Some(Ignored::OtherDirectory),
        }
    }

    /// Whether this node may answer a request for its vote.
    ///
    /// Another node may have had this node's id before. A candidate whose configuration records no
    /// directories would count the vote for that earlier node. So a node votes only if its own log
    /// shows that it is the member with its id.
    pub(super) fn may_vote(&self, candidate: Origin) -> bool {
        if self.configurations.matches_node_identity(&self.config) {
            return true;
        }
        // A damaged log may have lost the entry that records this node's directory. The node may
        // still answer a candidate that knows the cluster's id. Such a candidate's log records
        // directories, so the candidate can tell whose vote this is.
        let lacks_lost_entries = self.log.last() < self.lost_in(candidate.cluster);
        lacks_lost_entries && candidate.cluster.is_some()
    }

    /// The highest disk epoch that this node has heard from the sender's directory, or the lowest
    /// possible epoch if it has heard none.
    pub(super) fn disk_epoch_of(&self, from: NodeId, origin: Origin) -> DiskEpoch {
        match self.disks.iter().find(|disk| disk.belongs_to(from, origin.directory)) {
            Some(known) => known.disk_epoch,
            None => DiskEpoch::default(),
        }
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
        let known = self.disks.iter_mut().find(|known| known.belongs_to(from, disk.directory));
        if let Some(known) = known
            && known.disk_epoch == disk_epoch
        {
            // The disk is unchanged, but this may be the first message that tells its directory.
            if known.directory.is_none() {
                known.directory = disk.directory;
            }
            return;
        }

        // If the configuration records another directory, the sender is not the member, and must
        // not reset the member's progress.
        if self.membership().has_other_directory(from, disk.directory) {
            return;
        }

        if let Some(former) = self.disks.iter_mut().find(|known| known.id == from) {
            *former = disk;
            self.events.push(Event::DiskEpochChanged { peer: from, disk_epoch });
            self.reset_progress(from);
        } else if self.should_track_disk_of(from) {
            self.disks.push(disk);
        }
    }

    /// Only members and a leader's peers are tracked, which bounds `disks`. A leader's peers
    /// include nodes that are being removed. Their acknowledgements still matter, because the entry
    /// that removes them may be truncated.
    fn should_track_disk_of(&self, id: NodeId) -> bool {
        self.membership().contains(id)
            || matches!(&self.role, Role::Leader(leader) if leader.peer(id).is_some())
    }

    /// Forgets the disks of peers that were replaced, and what those peers have acknowledged. A
    /// peer was replaced if the configuration records another directory for its node id.
    pub(super) fn reset_replaced_peers(&mut self) {
        while let Some(place) = self.find_replaced_disk() {
            let replaced = self.disks.remove(place);
            self.reset_progress(replaced.id);
        }
    }

    fn find_replaced_disk(&self) -> Option<usize> {
        let members = self.membership();
        self.disks.iter().position(|disk| members.has_other_directory(disk.id, disk.directory))
    }

    /// On a leader: forgets what the peer has acknowledged, and probes its log again.
    fn reset_progress(&mut self, id: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peer_mut(id)
        {
            peer.reset_after_data_loss(self.log.last().index);
        }
    }
}
