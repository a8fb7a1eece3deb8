//! When the version of a cluster may rise.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use raft_core::NodeId;
use tokio::time::Instant;

use crate::status::NodeStatus;
use holders::HoldReason;

pub(crate) mod holders;

/// How long a member holds the version back while it is unclear what it runs.
const GRACE: Duration = Duration::from_secs(30);

/// Tells a leader how far it may raise the version of commands without stopping a member that runs an
/// older release. A [typed state machine](crate::guide::typed#versions) does this by itself. One on
/// bytes can announce its version in its [metadata](crate::NodeConfig::metadata).
///
/// | member | it has announced | holds the version back |
/// |---|---|---|
/// | any | the newest version, or a later one | no |
/// | any | a version before the oldest | no: [refuse](crate::NodeConfig::incompatible_metadata) it |
/// | a voter, or connected | another older version | yes: going back stays possible |
/// | a learner that is not connected | another older version | for 30 s: it may be restarting |
/// | connected, or not yet called | nothing | for 30 s: it is about to speak |
/// | unreachable | nothing | no |
///
/// If silence means an old release, pass that release's version in place of nothing. A member with a
/// [`version_max`](crate::NodeConfig::version_max) announces no more than that.
#[derive(Debug)]
pub struct VersionRule<V> {
    oldest: V,
    newest: V,
    /// This node's own hold, if that is below `newest`.
    held_at: Option<V>,
    /// Since when each member has been in doubt.
    doubts: BTreeMap<NodeId, Instant>,
    /// The members whose announcements have held the version back at the last decision.
    holders: BTreeMap<NodeId, Link>,
}

/// The leader's view of another member.
#[derive(Clone, Copy, Debug)]
struct Member<V> {
    id: NodeId,
    is_voter: bool,
    link: Link,
    announced: Option<V>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Untried,
    Connected,
    Unreachable,
}

impl<V: Copy + Ord> VersionRule<V> {
    /// For a release that writes these versions. Make a new rule for each time that the node leads.
    #[must_use]
    pub fn new(written: RangeInclusive<V>) -> Self {
        let (oldest, newest) = written.into_inner();
        Self { oldest, newest, held_at: None, doubts: BTreeMap::new(), holders: BTreeMap::new() }
    }

    /// The same for a node with this [`version_max`](crate::NodeConfig::version_max).
    #[must_use]
    pub fn held_at(self, version_max: Option<V>) -> Self {
        Self { held_at: version_max.filter(|it| *it < self.newest), ..self }
    }

    /// The members that have held the version back at the last
    /// [`possible_version`](Self::possible_version), and why. `is_held` tells whether another member has
    /// announced a `version_max`. A member that has announced nothing is left out.
    pub fn holders(
        &self,
        own: NodeId,
        is_held: impl Fn(NodeId) -> bool,
    ) -> BTreeMap<NodeId, HoldReason> {
        let others = self.holders.iter().map(|(&id, link)| match link {
            _ if is_held(id) => (id, HoldReason::Setting),
            Link::Connected => (id, HoldReason::OlderRelease),
            Link::Untried | Link::Unreachable => (id, HoldReason::Unreachable),
        });
        others.chain(self.held_at.map(|_| (own, HoldReason::Setting))).collect()
    }

    /// The newest version that no member holds back. Ask again from time to time.
    pub fn possible_version(
        &mut self,
        status: &NodeStatus,
        announced: impl Fn(NodeId) -> Option<V>,
    ) -> V {
        let membership = &status.raft.membership;
        let members = membership.nodes().filter(|id| *id != status.raft.id).map(|id| {
            let link = match status.peers.iter().find(|peer| peer.id == id) {
                Some(peer) if peer.connected => Link::Connected,
                Some(peer) if peer.error.is_some() => Link::Unreachable,
                _ => Link::Untried,
            };
            Member { id, is_voter: membership.is_voter(id), link, announced: announced(id) }
        });
        self.decide(members, Instant::now())
    }

    fn decide(&mut self, members: impl Iterator<Item = Member<V>>, now: Instant) -> V {
        let before = std::mem::take(&mut self.doubts);
        let mut possible = self.held_at.unwrap_or(self.newest);
        self.holders.clear();
        for Member { id, is_voter, link, announced } in members {
            let holds_back = match announced {
                Some(version) if !(self.oldest..self.newest).contains(&version) => false,
                Some(_) if is_voter || link == Link::Connected => true,
                None if link == Link::Unreachable => false,
                _ => {
                    let since = before.get(&id).copied().unwrap_or(now);
                    self.doubts.insert(id, since);
                    now - since < GRACE
                }
            };
            if holds_back {
                possible = possible.min(announced.unwrap_or(self.oldest));
                self.holders.extend(announced.map(|_| (id, link)));
            }
        }
        possible
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_holds_version_back_as_the_table_says() {
        for (is_voter, link, announced, at_first, after_grace) in [
            (true, Link::Connected, Some(9), 9, 9),
            (true, Link::Untried, Some(10), 9, 9),
            (true, Link::Unreachable, Some(7), 7, 7),
            (false, Link::Connected, Some(8), 8, 8),
            (false, Link::Unreachable, Some(8), 8, 9),
            (true, Link::Untried, None, 7, 9),
            (true, Link::Connected, None, 7, 9),
            (true, Link::Unreachable, None, 9, 9),
            (false, Link::Unreachable, None, 9, 9),
            (true, Link::Unreachable, Some(2), 9, 9),
            (true, Link::Untried, Some(6), 9, 9),
            (true, Link::Connected, Some(0), 9, 9),
        ] {
            let member = Member { id: NodeId::new(2).unwrap(), is_voter, link, announced };
            let (mut rule, now) = (VersionRule::new(7..=9), Instant::now());
            let possible = [now, now + GRACE].map(|now| rule.decide([member].into_iter(), now));
            assert_eq!(possible, [at_first, after_grace], "{member:?}");
        }
    }
}
