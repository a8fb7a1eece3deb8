//! The version of commands that the cluster writes. It is in the log, and only rises.
//!
//! No write comes before [`Version::OLDEST_WRITTEN`]: a node that finds the cluster below it raises it.
//! The leader raises it further as soon as no member is known to run an older release, which would
//! stop at that entry:
//!
//! | member | it has announced | holds the version back |
//! |---|---|---|
//! | any | that version, or a later one | no |
//! | any | a version before the oldest written one | no: the handshake refuses it |
//! | a voter, or connected | another older version | yes: going back stays possible |
//! | a learner that is not connected | another older version | for [`GRACE`]: it may be restarting |
//! | connected, or not yet called | nothing | for [`GRACE`]: it is about to speak |
//! | unreachable | nothing | no |

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::version::Version;
use raft_grpc::{Consistency, NodeId, NodeStatus, RaftHandle, ReadError, RoleKind};
use tokio::sync::{SetOnce, watch};
use tokio::time::{Instant, timeout};

use crate::member_metadata;

/// How long a member holds the version back while it is unclear what it runs.
const GRACE: Duration = Duration::from_secs(30);

/// How often a node looks at the version, until it is the newest.
const INTERVAL: Duration = Duration::from_millis(100);

/// The cluster's version of commands, as far as this node has applied the log.
pub(crate) struct CommandVersion {
    raft: RaftHandle<Leaderboard>,
    reached: AtomicU8,
    /// Set once this node has tried to raise the version, or has found that it must not.
    has_tried: SetOnce<()>,
}

impl CommandVersion {
    pub(crate) fn new(raft: RaftHandle<Leaderboard>) -> Self {
        Self { raft, reached: AtomicU8::new(Version::BASE.get()), has_tried: SetOnce::new() }
    }

    /// A version that the cluster has reached, without waiting.
    pub(crate) fn at_least(&self) -> Version {
        Version::new(self.reached.load(Ordering::Relaxed))
    }

    /// The version now, also on a node that lags.
    pub(crate) async fn current(&self, within: Duration) -> Result<Version, ReadError> {
        self.read(Consistency::Linearizable, within).await
    }

    /// The version for a write. Raises the cluster to the oldest written one first, if it is below:
    /// its state would ignore parts of the command.
    pub(crate) async fn for_write(&self, within: Duration) -> Result<Version, ReadError> {
        if self.at_least() < Version::OLDEST_WRITTEN {
            // Boxed, because the future of every write would have this size.
            let raising = Box::pin(timeout(within, self.reach_oldest_written(within)));
            raising.await.unwrap_or(Err(ReadError::Timeout))?;
        }
        Ok(self.at_least())
    }

    /// Does not wait for the leader, whose release may let a member hold the version back.
    async fn reach_oldest_written(&self, within: Duration) -> Result<(), ReadError> {
        while self.current(within).await? < Version::OLDEST_WRITTEN {
            self.wait_for_first_raise(within).await;
            self.raise(Version::OLDEST_WRITTEN).await;
            if self.at_least() < Version::OLDEST_WRITTEN {
                tokio::time::sleep(INTERVAL).await;
            }
        }
        Ok(())
    }

    async fn read(&self, consistency: Consistency, within: Duration) -> Result<Version, ReadError> {
        if self.at_least() < Version::NEWEST {
            let version = self.raft.read_within(consistency, within).await?.command_version();
            self.reached.fetch_max(version.get(), Ordering::Relaxed);
        }
        Ok(self.at_least())
    }

    /// Waits while this node is a new leader that is about to raise the version.
    pub(crate) async fn wait_for_first_raise(&self, within: Duration) {
        let leads = self.raft.watch_status().borrow().raft.role == RoleKind::Leader;
        if leads && self.at_least() < Version::NEWEST {
            let _ = timeout(within, self.has_tried.wait()).await;
        }
    }

    /// Raises the version when this node leads and no member holds it back. Ends when the version
    /// is the newest, or the node stops.
    pub(crate) async fn raise_when_possible(&self, mut stopping: watch::Receiver<bool>) {
        let (mut status, mut holds) = (self.raft.watch_status(), Holds::default());
        while self.read(Consistency::Stale, INTERVAL).await != Ok(Version::NEWEST) {
            let leads = status.borrow().raft.role == RoleKind::Leader;
            if leads {
                let possible = holds.possible_version(members(&self.raft.status()), Instant::now());
                if possible > self.at_least() {
                    self.raise(possible).await;
                }
                let _ = self.has_tried.set(());
            } else {
                holds = Holds::default();
            }
            // A new cluster should get its version before its first write.
            let elected = status.wait_for(|it| !leads && it.raft.role == RoleKind::Leader);
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stopping| *stopping) => return,
                elected = timeout(INTERVAL, elected) => {
                    if matches!(elected, Ok(Err(_))) {
                        return;
                    }
                }
            }
        }
        let _ = self.has_tried.set(());
    }

    async fn raise(&self, version: Version) {
        let command = Command::from(Action::RaiseVersion).encode(version);
        // A new leader may not have applied the raise of its predecessor yet.
        if !self.current(INTERVAL * 10).await.is_ok_and(|current| current < version) {
            return;
        }
        match self.raft.propose(command).await {
            Ok(applied) => {
                let version = version.get();
                self.reached.fetch_max(version, Ordering::Relaxed);
                tracing::info!(at = %applied.position, "the cluster writes commands of version {version} now");
            }
            Err(error) => tracing::debug!(%error, "cannot raise the version of commands yet"),
        }
    }
}

/// The leader's view of another member.
#[derive(Clone, Copy, Debug)]
struct Member {
    id: NodeId,
    is_voter: bool,
    link: Link,
    announced: Option<Version>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Untried,
    Connected,
    Unreachable,
}

fn members(status: &NodeStatus) -> impl Iterator<Item = Member> {
    let membership = &status.raft.membership;
    membership.nodes().filter(|id| *id != status.raft.id).map(|id| {
        let peer = status.peers.iter().find(|peer| peer.id == id);
        let link = match peer {
            Some(peer) if peer.connected => Link::Connected,
            Some(peer) if peer.error.is_some() => Link::Unreachable,
            _ => Link::Untried,
        };
        let announced = peer.and_then(|peer| member_metadata::command_version(&peer.metadata));
        Member { id, is_voter: membership.is_voter(id), link, announced }
    })
}

/// Since when each member has been in doubt.
#[derive(Default)]
struct Holds(BTreeMap<NodeId, Instant>);

impl Holds {
    /// The newest version that none of these members holds back.
    fn possible_version(&mut self, members: impl Iterator<Item = Member>, now: Instant) -> Version {
        let (before, mut possible) = (std::mem::take(&mut self.0), Version::NEWEST);
        for Member { id, is_voter, link, announced } in members {
            match announced {
                Some(version) if !(Version::OLDEST_WRITTEN..Version::NEWEST).contains(&version) => {
                }
                Some(version) if is_voter || link == Link::Connected => {
                    possible = possible.min(version);
                }
                None if link == Link::Unreachable => {}
                version => {
                    let since = before.get(&id).copied().unwrap_or(now);
                    self.0.insert(id, since);
                    if now - since < GRACE {
                        possible = possible.min(version.unwrap_or(Version::OLDEST_WRITTEN));
                    }
                }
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
        let (newest, previous) = (Some(Version::NEWEST), Some(Version::OLDEST_WRITTEN));
        for (is_voter, link, announced, at_first, after_grace) in [
            (true, Link::Connected, newest, false, false),
            (true, Link::Untried, newest, false, false),
            (true, Link::Unreachable, previous, true, true),
            (false, Link::Connected, previous, true, true),
            (false, Link::Unreachable, previous, true, false),
            (true, Link::Untried, None, true, false),
            (true, Link::Connected, None, true, false),
            (true, Link::Unreachable, None, false, false),
            (false, Link::Unreachable, None, false, false),
            (true, Link::Unreachable, Some(Version::new(2)), false, false),
            (true, Link::Unreachable, Some(Version::V6), false, false),
            (true, Link::Untried, Some(Version::V6), false, false),
            (true, Link::Connected, Some(Version::BASE), false, false),
        ] {
            let member = Member { id: NodeId::new(2).unwrap(), is_voter, link, announced };
            let (mut holds, now) = (Holds::default(), Instant::now());
            let possible =
                [now, now + GRACE].map(|now| holds.possible_version([member].into_iter(), now));
            let held_at = announced.unwrap_or(Version::OLDEST_WRITTEN);
            let expected =
                [at_first, after_grace].map(|holds| if holds { held_at } else { Version::NEWEST });
            assert_eq!(possible, expected, "{member:?}");
        }
    }
}
