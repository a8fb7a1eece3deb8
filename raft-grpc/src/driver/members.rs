//! Cluster membership: recording the ids of the members' disks in the log, and keeping the
//! connections in step with the members.
//!
//! Each data directory has a random *directory id*, so a node that has lost its disk returns with
//! another one. The leader learns these ids from its connections, and records them in a membership
//! entry, together with the id of the cluster. A member is *named* once the log has its id.

use std::time::Duration;

use raft_core::{Event, GroupId, Instant as Moment, LogIndex, Membership, Node, NodeId, RoleKind};

use super::Driver;
use crate::links::handshake::LocalNode;
use crate::links::peer::Links;

/// How often a leader checks whether its log lacks the directory of a member.
const NAMING_INTERVAL: Duration = Duration::from_millis(50);

impl Driver {
    /// On a leader, records the directory ids and the cluster id that the log lacks. From then on,
    /// every node with the log can tell a member from a node that has lost its disk, and this
    /// cluster from another. A cluster of one node records its ids only when it adds a second node.
    pub(super) fn record_directory_ids(&mut self, now: Moment) {
        if now < self.state.naming_due || !self.is_leader() {
            return;
        }
        self.state.naming_due = now.after(NAMING_INTERVAL);
        let every_member = |_| true;
        if !self.has_unnamed_member(every_member) {
            return;
        }
        let status = self.node.status();
        let named = self.with_directory_ids(&status.membership);
        if named != status.membership {
            let expected_index = Some(status.membership_index);
            // If the change is refused now, the next check is soon.
            let _ = self.node.change_membership(now, self.links.time.now(), &named, expected_index);
        }
    }

    /// Whether the log lacks the cluster id, or the directory id of a member for which `counts` is
    /// true. Always false in a cluster of one node.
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

        // A host runs many groups over the same connections. A new learner may have the node id of
        // a dead node, whose connection is still open for other groups, and still delivers late
        // acknowledgements. So a learner is named only once it has entries of this group, and has
        // answered since it was added.
        let peers = self.node.status().peers;
        let replicates = |id| {
            peers.iter().any(|it| it.id == id && it.match_index > LogIndex(0))
                && self.node.has_answered_since_added(id)
        };
        let certain = named.nodes().filter(|&id| members.is_voter(id) || replicates(id));
        let directories = certain.filter_map(|id| Some((id, named.directory(id)?)));
        members.named(named.cluster(), directories)
    }
}

/// Updates the connections after an event. `identity` decides which nodes may connect to this one,
/// and `links` decides which nodes this one calls.
///
/// `are_settled` remembers whether `identity` knows that the latest members are committed. While
/// that is so, it need not be told of further commits.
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
            // An operator gives the leader the address of each new node. A later leader may get
            // another address for that node, so a follower forgets the given addresses of members.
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
