//! Cluster membership: recording the members' directories in the log, and following its changes.

use std::time::Duration;

use raft_core::{Event, GroupId, Instant as Moment, Membership, Node, NodeId, RoleKind};

use super::Driver;
use crate::links::handshake::LocalNode;
use crate::links::peer::Links;

/// How often a leader checks whether its log lacks the directory of a member.
const NAMING_INTERVAL: Duration = Duration::from_millis(50);

impl Driver {
    /// Records the directories of the members, and the cluster, in the log. From then on every node
    /// with the log can distinguish a member from one that has lost its disk, and this cluster from
    /// another. A single node is recorded when it adds others.
    pub(super) fn record_directory_ids(&mut self, now: Moment) {
        if now < self.state.naming_due || !self.is_leader() {
            return;
        }
        self.state.naming_due = now.after(NAMING_INTERVAL);
        if !self.has_unnamed_member(|_| true) {
            return;
        }
        let status = self.node.status();
        let named = self.with_directory_ids(&status.membership);
        if named != status.membership {
            let expected = Some(status.membership_index);
            // If the change is refused now, the next check is soon.
            let _ = self.node.change_membership(now, self.links.time.now(), &named, expected);
        }
    }

    /// Whether the log lacks the id of the cluster, or the directory of one of these members.
    pub(super) fn has_unnamed_member(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        let members = self.node.membership();
        let is_unnamed = |id| members.directory(id).is_none() && counts(id);
        let has_several_members = members.nodes().nth(1).is_some();
        has_several_members && (members.cluster().is_none() || members.nodes().any(is_unnamed))
    }

    /// These members, with the cluster id and the directory ids that can be recorded now.
    pub(super) fn with_directory_ids(&self, members: &Membership) -> Membership {
        let named = self.identity.add_directory_ids(self.group, members, self.node.cluster_id());
        if !self.identity.is_host() {
            return named;
        }
        // For its other groups, a host may still have the connection of a learner's dead predecessor,
        // and get its late acknowledgements.
        let peers = self.node.status().peers;
        let replicates = |id| {
            peers.iter().any(|it| it.id == id && it.match_index.0 > 0)
                && self.node.has_answered_since_added(id)
        };
        let certain = named.nodes().filter(|&id| members.is_voter(id) || replicates(id));
        let directories = certain.filter_map(|id| Some((id, named.directory(id)?)));
        members.named(named.cluster(), directories)
    }
}

/// Applies a change of members to the connections: which nodes may connect, and which are called.
/// While the latest members `are_settled`, a commit changes nothing there.
pub(super) fn update_connections(
    group: GroupId,
    event: &Event,
    node: &Node,
    (identity, links): (&LocalNode, &Links),
    are_settled: &mut bool,
) {
    match event {
        Event::MembershipChanged { index, membership } => {
            *are_settled = false;
            identity.on_membership(group, membership, *index);
            links.set_members(group, membership);
        }
        Event::SnapshotInstalled { .. } => {
            let status = node.status();
            *are_settled = false;
            identity.on_snapshot(group, &status.membership, status.membership_index);
            links.set_members(group, &status.membership);
        }
        Event::Role { role, term, .. } => {
            identity.lock_admission().on_term(group, *term);
            // The next leader may get another address for a newcomer.
            if *role == RoleKind::Follower {
                let members = node.status().membership;
                identity.book.retain_operator_addresses(|id| !members.contains(id));
            }
        }
        Event::Committed { index } if !*are_settled => {
            identity.on_committed(group, *index);
            *are_settled = *index >= node.status().membership_index;
        }
        _ => {}
    }
}
