//! **A node that would bootstrap alone is in no cluster with another voter.**
//!
//! An empty node asks its initial members whether a cluster exists. The only initial member has
//! nobody to ask. After the loss of its directory it would begin a second cluster, and acknowledge
//! writes that the other voters never get.
//!
//! [`OnlyInitialMember::check`] is that rule. It sees the members on each way into the node's log:
//! those on disk at a start, those of a change before the node proposes it, and those that another
//! leader sends, before the node stores them.
//!
//! The groups of a host are exempt. They ask all hosts in `peers` before they bootstrap, and a host may
//! rightly have groups of one voter beside larger ones. So its operator must list the other hosts.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::{Membership, NodeId};

/// Stands for an address that the node does not know.
const UNKNOWN_ADDRESS: &str = "HOST:PORT";

/// A node that [bootstraps alone](crate::NodeConfig::bootstraps_alone) cannot be in a cluster with
/// another voter: on an empty directory it would begin a second cluster, whose writes are lost.
/// Restart it with these [`peers`](crate::NodeConfig::peers), and with its data.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OnlyInitialMember {
    /// The node.
    pub id: NodeId,
    /// The list that it needs: itself and the voters. An unknown address is the text `HOST:PORT`.
    pub peers: BTreeMap<NodeId, String>,
}

impl OnlyInitialMember {
    /// Refuses these members for the node `id`, which bootstraps alone, if they have another voter.
    /// In a joint configuration, the voters of both halves count.
    pub(crate) fn check(
        id: NodeId,
        members: &Membership,
        address_of: impl Fn(NodeId) -> Option<String>,
    ) -> Result<(), Self> {
        let voters = || members.voters().iter().chain(members.outgoing()).copied();
        if voters().all(|voter| voter == id) {
            return Ok(());
        }

        let address = |peer| address_of(peer).unwrap_or_else(|| UNKNOWN_ADDRESS.to_owned());
        let peers = voters().chain([id]).map(|peer| (peer, address(peer))).collect();
        Err(Self { id, peers })
    }
}

impl fmt::Display for OnlyInitialMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.peers.iter().map(|(id, address)| format!("{} = {address:?}", id.get()));
        write!(
            f,
            "{} is the only initial member, so it cannot be in a cluster with other voters: after the \
             loss of its disk it would begin a second one. Restart it with `peers = {{ {} }}`",
            self.id,
            Vec::from_iter(entries).join(", ")
        )
    }
}

impl std::error::Error for OnlyInitialMember {}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(numbers: &[u64]) -> Vec<NodeId> {
        numbers.iter().copied().filter_map(NodeId::new).collect()
    }

    /// The verdict for node 1, which knows no address of node 3.
    fn check(voters: &[u64], outgoing: &[u64], learners: &[u64]) -> Result<(), String> {
        let members = Membership::from_parts(ids(voters), ids(outgoing), ids(learners)).unwrap();
        let address_of = |id: NodeId| (id.get() != 3).then(|| format!("{id}:7081"));
        OnlyInitialMember::check(ids(&[1])[0], &members, address_of).map_err(|why| why.to_string())
    }

    #[test]
    fn only_voter_with_learners_is_allowed() {
        assert_eq!(check(&[1], &[], &[]), Ok(()));
        assert_eq!(check(&[1], &[], &[2, 3]), Ok(()));
    }

    #[test]
    fn other_voter_in_any_place_is_refused_with_list_of_peers() {
        let both = r#"`peers = { 1 = "n1:7081", 2 = "n2:7081" }`"#;
        for refused in [
            check(&[1, 2], &[], &[4]),
            check(&[2], &[], &[]),
            check(&[2], &[], &[1]),
            check(&[1], &[1, 2], &[]),
            check(&[2], &[1], &[]),
        ] {
            assert!(refused.as_ref().is_err_and(|text| text.ends_with(both)), "{refused:?}");
        }
        assert!(check(&[1, 3], &[], &[]).unwrap_err().contains(r#"3 = "HOST:PORT""#));
    }
}
