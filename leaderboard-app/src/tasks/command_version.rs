//! The version of commands that the cluster writes. It is in the log, and only rises.
//!
//! No write comes before [`Version::OLDEST_WRITTEN`]: a node that finds the cluster below it raises it.
//! The leader raises it further as soon as no member is known to run an older release, which would
//! stop at that entry. [`VersionRule`] decides that from the members' metadata.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::version::Version;
use raft_grpc::{Consistency, NodeId, NodeStatus, RaftHandle, ReadError, RoleKind, VersionRule};
use tokio::sync::{SetOnce, watch};
use tokio::time::timeout;

use crate::member_metadata;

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
        let (mut status, mut rule) = (self.raft.watch_status(), new_rule());
        while self.read(Consistency::Stale, INTERVAL).await != Ok(Version::NEWEST) {
            let leads = status.borrow().raft.role == RoleKind::Leader;
            if leads {
                let now = self.raft.status();
                let possible = rule.possible_version(&now, |id| announced(&now, id));
                if possible > self.at_least() {
                    self.raise(possible).await;
                }
                let _ = self.has_tried.set(());
            } else {
                rule = new_rule();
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

fn new_rule() -> VersionRule<Version> {
    VersionRule::new(Version::OLDEST_WRITTEN..=Version::NEWEST)
}

fn announced(status: &NodeStatus, id: NodeId) -> Option<Version> {
    let peer = status.peers.iter().find(|peer| peer.id == id)?;
    member_metadata::command_version(&peer.metadata)
}
