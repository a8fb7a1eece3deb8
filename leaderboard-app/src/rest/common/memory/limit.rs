//! Whose limit on memory applies, and when a node is too small for its cluster.
//!
//! The smallest limit of the connected voters applies, so that the cluster keeps its redundancy. A
//! learner or an absent voter decides nothing, and neither does a voter that the state has outgrown,
//! if the others are a majority. Such a node stops.
//!
//! Without `--memory-max`, a node's own limit is the lowest of these: its cgroup's limit, the
//! machine's memory, three quarters of `ulimit -d`, and half of `ulimit -v`.

use leaderboard_app_state::memory::Footprint;
use raft_grpc::{NodeId, NodeStatus};

use super::BASE_BYTES;
use crate::member_metadata;

/// The `--memory-max` of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct MemoryLimit {
    pub(super) bytes: u64,
    pub(super) node: NodeId,
}

/// The part of a limit that is left for boards and keys, beside the program.
pub(super) fn state_bytes_max(limit: u64) -> u64 {
    limit - BASE_BYTES.min(limit / 4)
}

impl MemoryLimit {
    /// Whether the node holds the keys, and this many copies of the boards. The index of players' boards
    /// only refuses writes: the state may have been admitted without it, and must not stop its nodes.
    pub(super) fn holds(self, state: Footprint, copies: u64) -> bool {
        copies * state.boards + state.keys <= state_bytes_max(self.bytes)
    }

    /// The limit for the writes that this node admits.
    pub(super) fn of_cluster(self, status: &NodeStatus, state: Footprint) -> Self {
        let members = &status.raft.membership;
        let connected = status.peers.iter().filter(|peer| peer.connected);
        let others = connected.filter_map(|peer| {
            Some(Self { bytes: member_metadata::memory_max(&peer.metadata)?, node: peer.id })
        });
        let voters: Vec<_> = others.chain([self]).filter(|it| members.is_voter(it.node)).collect();
        smallest(&voters, members.voters().len() / 2 + 1, state).unwrap_or(self)
    }

    /// Whether this node must stop: it cannot hold the state, or it has no room for a snapshot of a
    /// state that goes on growing, because a larger limit applies.
    pub(super) fn is_outgrown(self, state: Footprint, of_cluster: Self) -> bool {
        // Keys that can be trimmed stop no node by themselves: all nodes have them.
        let lasting = Footprint { keys: state.large_keys, ..state };
        !self.holds(lasting, 1) || !self.holds(state, 2) && of_cluster.holds(state, 2)
    }
}

/// The smallest limit of the voters that hold the state with a snapshot, if they are a majority;
/// otherwise of all.
fn smallest(voters: &[MemoryLimit], majority: usize, state: Footprint) -> Option<MemoryLimit> {
    let able = voters.iter().filter(|voter| voter.holds(state, 2));
    if able.clone().count() >= majority { able.min() } else { voters.iter().min() }.copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It needs a limit of 40 alone, and of 80 with a snapshot.
    const STATE: Footprint = Footprint { boards: 30, player_index: 0, keys: 0, large_keys: 0 };

    fn limit(bytes: u64) -> MemoryLimit {
        MemoryLimit { bytes, node: NodeId::new(1).unwrap() }
    }

    #[test]
    fn outgrown_voter_decides_only_if_majority_needs_it() {
        for (voters, applies) in [
            (&[900, 90, 500][..], 90),
            (&[900, 50, 500], 500),
            (&[900, 50], 50),
            (&[900, 50, 60], 50),
        ] {
            let voters: Vec<_> = voters.iter().copied().map(limit).collect();
            assert_eq!(smallest(&voters, 2, STATE), Some(limit(applies)), "{voters:?}");
        }
    }

    #[test]
    fn node_stops_only_if_state_does_not_fit_or_grows_without_it() {
        for (own, applies, stops) in
            [(90, 500, false), (50, 500, true), (50, 50, false), (30, 30, true)]
        {
            assert_eq!(limit(own).is_outgrown(STATE, limit(applies)), stops, "{own} {applies}");
        }
        assert!(!limit(50).is_outgrown(Footprint { keys: 50, ..STATE }, limit(50)));
    }

    #[test]
    fn player_index_stops_no_node_that_holds_the_rest() {
        let state = Footprint { player_index: 3, ..STATE };
        assert!(!limit(40).is_outgrown(state, limit(40)));
        assert!(!limit(80).is_outgrown(state, limit(500)));
    }
}
