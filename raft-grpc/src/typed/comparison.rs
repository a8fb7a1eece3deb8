//! The result of the comparisons of states, as one node knows it.

use std::collections::BTreeSet;

use raft_core::{LogIndex, NodeId};

use super::codec::FormatError;
use super::digest::CborDigest;

/// Divergence check: how this node's state compares with those of the other members, and whether it
/// reads back. A member is in one of the three sets, as of the last index at which both took a digest.
///
/// Comparisons follow writes, so all of this is empty from a start until 10 to 25 s after
/// the node has applied or loaded something. The [guide](crate::guide::typed#alarms) says what to do.
///
/// A member that is down keeps its last result. The comparison sees only what serde writes, so it
/// notices a skipped field only once that has changed something else. It ignores the order of every
/// map, also of an `IndexMap`, and takes `Some(None)` for `None`. Each round adds one entry to the log, and one for each node.
///
/// From 16 MiB of encoded state on, a comparison takes only the digest. It still reads the state
/// back while [`unencodable`](Self::unencodable) is set, or if
/// [`READS_BACK_EXACTLY`](super::Replicated::READS_BACK_EXACTLY) is `false`.
#[doc(alias = "divergence")]
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Comparison {
    /// The index at which this node has last checked its state.
    pub index: Option<LogIndex>,
    /// The members with the same state.
    pub equal: BTreeSet<NodeId>,
    /// The members whose state differs only in the order of a list. Serde writes a `HashSet` as a
    /// list, and then this is harmless. For a `Vec` it is a fault.
    pub reordered: BTreeSet<NodeId>,
    /// The members with another state.
    pub different: BTreeSet<NodeId>,
    /// Why this node's state does not read back. While that lasts, it has no new snapshot or backup.
    /// A comparison finds that out, or for a large state the next snapshot.
    ///
    /// Deploy a release whose types can hold the value, such as a tagged enum in place of an untagged one.
    /// It replays the log, so nothing is lost. If an earlier snapshot has the field's old form, declare
    /// the field in `Replicated::CONVERTED`. Or remove the value with a command. After either fix, call
    /// `RaftHandle::snapshot` on each node.
    pub unencodable: Option<FormatError>,
    /// Set if the replay of the log has given another state at this index than the node had before
    /// its start. It then takes no snapshot, and each start sets this again, until the previous release
    /// runs or an operator [accepts](crate::RaftHandle::accept_replay) the state.
    pub replay_differs: Option<LogIndex>,
}

impl Comparison {
    /// Whether a member has another state, or this node's state does not read back, or its replay differs.
    #[must_use]
    pub fn is_alarm(&self) -> bool {
        !self.different.is_empty() || self.unencodable.is_some() || self.replay_differs.is_some()
    }

    pub(super) fn record(&mut self, member: NodeId, own: CborDigest, other: CborDigest) {
        self.retain_members(|id| id != member);
        let set = match (own.unordered == other.unordered, own.ordered == other.ordered) {
            (true, true) => &mut self.equal,
            (true, false) => &mut self.reordered,
            (false, _) => &mut self.different,
        };
        set.insert(member);
    }

    pub(super) fn members(&self) -> impl Iterator<Item = NodeId> {
        self.equal.iter().chain(&self.reordered).chain(&self.different).copied()
    }

    pub(super) fn retain_members(&mut self, keep: impl Fn(NodeId) -> bool) {
        for set in [&mut self.equal, &mut self.reordered, &mut self.different] {
            set.retain(|&id| keep(id));
        }
    }
}
