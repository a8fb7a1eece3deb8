//! The version of commands that the cluster writes. It is in the log, and only rises.
//!
//! No write comes before [`Version::OLDEST_WRITTEN`]: a node that finds the cluster below it raises it.
//! The leader raises it further as soon as no member is known to run an older release, which would
//! stop at that entry, or holds the version with `--version-max`. [`VersionRule`] decides that from
//! the members' metadata.

use std::sync::Once;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use leaderboard_app_state::leaderboard::Leaderboard;
use leaderboard_app_state::log::command::{Action, Command};
use leaderboard_app_state::version::Version;
use raft_grpc::{
    Consistency, HolderLog, NodeId, NodeStatus, RaftHandle, ReadError, RoleKind, VersionRule,
};
use tokio::sync::{SetOnce, watch};
use tokio::time::timeout;

use crate::member_metadata;

/// How often a node looks at the version, until it is the newest.
const INTERVAL: Duration = Duration::from_millis(100);

/// The cluster's version of commands, as far as this node has applied the log.
pub(crate) struct CommandVersion {
    raft: RaftHandle<Leaderboard>,
    reached: AtomicU8,
    hold: Option<Version>,
    late_hold_warning: Once,
    /// Set once this node has tried to raise the version, or has found that it must not.
    has_tried: SetOnce<()>,
}

impl CommandVersion {
    pub(crate) fn new(raft: RaftHandle<Leaderboard>, hold: Option<Version>) -> Self {
        let reached = AtomicU8::new(Version::BASE.get());
        Self { raft, reached, hold, late_hold_warning: Once::new(), has_tried: SetOnce::new() }
    }

    /// Whether this node keeps the cluster below the newest version.
    pub(crate) const fn is_held(&self) -> bool {
        self.hold.is_some()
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
            self.warn_of_late_hold(version);
        }
        Ok(self.at_least())
    }

    fn warn_of_late_hold(&self, version: Version) {
        let Some(hold) = self.hold.filter(|hold| *hold < version) else { return };
        let (hold, version) = (hold.get(), version.get());
        self.late_hold_warning.call_once(|| {
            tracing::warn!(
                "--version-max is {hold}, but the cluster writes commands of version {version} \
                 already, and that never falls: an older program cannot run here"
            );
        });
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
        let (mut status, mut rule) = (self.raft.watch_status(), self.new_rule());
        let (mut has_led, mut log) = (false, HolderLog::default());
        while self.read(Consistency::Stale, INTERVAL).await != Ok(Version::NEWEST) {
            let leads = status.borrow().raft.role == RoleKind::Leader;
            if std::mem::replace(&mut has_led, leads) != leads {
                rule = self.new_rule();
            }
            let possible = self.possible_version(&mut rule, &mut log);
            if leads {
                if possible > self.at_least() {
                    self.raise(possible).await;
                }
                let _ = self.has_tried.set(());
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

    fn new_rule(&self) -> VersionRule<Version> {
        VersionRule::new(Version::OLDEST_WRITTEN..=Version::NEWEST).held_at(self.hold)
    }

    /// Also logs the members that hold the version back.
    fn possible_version(&self, rule: &mut VersionRule<Version>, log: &mut HolderLog) -> Version {
        let status = self.raft.status();
        let allowed = |id| member_metadata::allowed_version(metadata_of(&status, id));
        let possible = rule.possible_version(&status, allowed);
        let is_held = |id| member_metadata::is_held(metadata_of(&status, id));
        let mut holders = rule.holders(status.raft.id, is_held);
        if status.raft.leader.is_none() {
            holders.clear(); // Then nobody could raise it.
        }
        if let Some(holders) = log.news(&holders) {
            let version = self.at_least().get();
            tracing::info!("the version of commands stays at {version}: {holders}");
        }
        possible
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

/// The version at which a node with this setting holds the cluster, unless that is the newest anyway.
pub(crate) fn hold_of(version_max: Option<u32>) -> Result<Option<Version>, String> {
    let version = version_max.and_then(|it| u8::try_from(it).ok()).map(Version::new);
    match version {
        Some(version) if version < Version::OLDEST_WRITTEN => Err(format!(
            "--version-max {}: this program writes no version of commands before {}. Leave the \
             option out, and keep a backup from before the upgrade as your way back",
            version.get(),
            Version::OLDEST_WRITTEN.get()
        )),
        _ => Ok(version.filter(|it| *it < Version::NEWEST)),
    }
}

/// Empty until the member has spoken.
fn metadata_of(status: &NodeStatus, id: NodeId) -> &str {
    status.peers.iter().find(|peer| peer.id == id).map_or("", |peer| &peer.metadata)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_max_holds_only_a_written_version_below_the_newest() {
        let newest = u32::from(Version::NEWEST.get());
        assert_eq!(hold_of(Some(10)), Ok(Some(Version::OLDEST_WRITTEN)));
        for no_hold in [None, Some(newest), Some(newest + 1), Some(256 + 9)] {
            assert_eq!(hold_of(no_hold), Ok(None));
        }
        for too_old in [0, 6, 7, 8, 9] {
            assert!(hold_of(Some(too_old)).is_err());
        }
    }
}
