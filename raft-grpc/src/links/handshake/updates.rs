//! Admission for each group. A connection is older than most groups of a host, so the sender repeats
//! its part of the handshake for a group whenever that has changed, and the receiver checks the
//! sender of each frame against the log of the group.

use std::collections::BTreeMap;

use raft_core::{GroupId, GroupMembers, NotAdmitted, Origin};
use tonic::Status;

use super::{Identity, Peer};
use crate::links::wire;

/// A stream that has told of more groups ends, and the next one begins with none.
const GROUPS_MAX: usize = 1 << 18;

/// What this node has told on one stream since the handshake.
#[derive(Debug, Default)]
pub(crate) struct SentUpdates(BTreeMap<GroupId, GroupMembers>);

impl SentUpdates {
    /// What the peer must know before it gets a frame for these groups.
    pub(crate) fn next(
        &mut self,
        identity: &Identity,
        groups: impl Iterator<Item = u64>,
    ) -> Vec<wire::GroupMembers> {
        if !identity.is_host() {
            return Vec::new();
        }
        let admission = identity.lock_admission();
        let current = groups.filter_map(|group| admission.group_members(GroupId(group)));
        let is_new = |it: &GroupMembers| self.0.insert(it.group, it.clone()).as_ref() != Some(it);
        current.filter(is_new).map(Into::into).collect()
    }
}

/// What the peer has told on one stream since the handshake.
#[derive(Debug, Default)]
pub(crate) struct ReceivedUpdates(BTreeMap<GroupId, GroupMembers>);

impl ReceivedUpdates {
    pub(crate) fn record(
        &mut self,
        identity: &Identity,
        peer: &Peer,
        updates: Vec<wire::GroupMembers>,
    ) -> Result<(), Status> {
        for update in updates {
            let update = GroupMembers::try_from(update)
                .map_err(|why| Status::invalid_argument(format!("malformed members: {why}")))?;
            identity.note_evidence(peer.process.id, std::slice::from_ref(&update));
            self.0.insert(update.group, update);
        }
        match self.0.len() {
            ..=GROUPS_MAX => Ok(()),
            _ => Err(Status::resource_exhausted("too many groups on one stream")),
        }
    }

    /// The origin of the peer's messages to a group, unless that group refuses the peer.
    pub(crate) fn admit(&self, identity: &Identity, peer: &Peer, group: GroupId) -> Option<Origin> {
        let theirs = self.0.get(&group).or_else(|| peer.greeting.group(group));
        let origin = Origin::new(peer.process.directory, theirs.and_then(|it| it.cluster));
        if !identity.is_host() {
            return Some(origin); // The stream ends when its only group refuses it.
        }
        let met = identity.book.directory(peer.process.id);
        let admission = identity.lock_admission();
        match admission.admit_to_group(group, &peer.greeting, theirs, met) {
            Ok(()) => Some(origin),
            // An older release sends no updates, so its greeting may be older than its membership.
            Err(NotAdmitted::Stranger) if !self.0.contains_key(&group) => Some(origin),
            // A removed leader hands over, and a removed follower confirms that it knows.
            Err(NotAdmitted::Stranger) => {
                origin.cluster.filter(|&it| admission.cluster(group) == Some(it)).map(|_| origin)
            }
            Err(why) => {
                let (node, from) = (identity.id, peer.process.id);
                tracing::debug!(target: "raft_grpc::groups", %node, group = group.0, "refuses {from}: {why}");
                None
            }
        }
    }
}
