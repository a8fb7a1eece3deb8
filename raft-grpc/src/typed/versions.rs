//! The task that raises the cluster's version. **It rises only to a version that all members have
//! just announced.**
//!
//! A node whose release is ahead of the cluster *polls* when it starts, and each such node answers with
//! its version, or with its `version_max` if that is less. Any other stays silent, as
//! a node that is down does. Polls and answers are in the log, so each group of a host has its own, every
//! node can name the members that hold the version back, and a cluster that waits for them is idle.
//!
//! A member's metadata could not carry the version: it belongs to a host, whose groups may have
//! different types. Only the answers to a recent poll count, because a node that has gone back to
//! an older release says nothing.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::{Consistency, LogIndex};
use tokio::time::{Instant, timeout};

use super::format::{decode_call, encode_notice, encode_raise};
use super::local::{Local, NodeLocal};
use super::notice::{Announcements, Notice};
use super::replicated::Replicated;
use crate::api::handle::{HandleShared, deadline_in};
use crate::common::state_link::Replay;
use crate::version_rule::VersionRule;
use crate::version_rule::holders::HolderLog;

/// How often a node looks at its role and the members, and repeats what has failed.
const INTERVAL: Duration = Duration::from_secs(1);

/// How long the answers to a poll count. A member may have gone back to an older release since.
const POLL_LIFETIME: Duration = Duration::from_secs(10);

/// Whether this is a call that needs a later version than the cluster has.
pub(super) fn is_early<A: Replicated>(command: &[u8], version: u32) -> bool {
    version < A::VERSION
        && matches!(decode_call::<A>(command), Ok(Some((_, it))) if A::version_needed(&it) > version)
}

/// The highest version that this node lets the cluster have.
pub(super) fn announced_version<A: Replicated>(node: &HandleShared) -> u32 {
    node.typed.version_max.map_or(A::VERSION, |it| it.min(A::VERSION))
}

/// While this node runs, the cluster rises no higher than the node announces. Warns once for each start.
pub(super) fn warn_of_endless_wait<A: Replicated>(node: &HandleShared, wanted: u32) {
    let local = NodeLocal::of(node);
    let highest = announced_version::<A>(node).max(*local.version.borrow());
    if wanted > highest && !local.has_warned_of_wait.swap(true, Ordering::Relaxed) {
        tracing::warn!(
            node = %node.requests.id, group = node.requests.group.0,
            "`wait_for_version` waits for the version {wanted}, but this node keeps the cluster at \
             {highest}. Restart it with a `VERSION` that high, and without `version_max`"
        );
    }
}

pub(super) async fn run<A: Replicated>(node: &HandleShared, local: &Local<A>) {
    futures_util::future::join(raise(node, local), warn_of_late_hold(node, local)).await;
}

async fn warn_of_late_hold<A>(node: &HandleShared, local: &Local<A>) {
    let Some(max) = node.typed.version_max else { return };
    let mut version = local.version.subscribe();
    let Ok(version) = version.wait_for(|it| *it > max).await.map(|it| *it) else { return };
    tracing::warn!(
        node = %node.requests.id, group = node.requests.group.0,
        "`version_max` is {max}, but the cluster has the version {version} already, which never \
         falls: an older release cannot run here"
    );
}

/// Returns when the cluster has the version of this release.
async fn raise<A: Replicated>(node: &HandleShared, local: &Local<A>) {
    // The cure for a replay that differs is the previous release, which a new version would lock out.
    let mut replay = node.requests.link.replay.subscribe();
    let _ = replay.wait_for(|it| *it == Replay::Trusted).await.map(drop);
    let mut announcements = local.announcements.subscribe();
    let mut raiser = Raiser::new::<A>(node);
    while *local.version.borrow() < A::VERSION {
        let (seen, version) = (announcements.borrow_and_update().clone(), *local.version.borrow());
        if raiser.step(&seen, version).await.is_none() {
            tokio::time::sleep(INTERVAL).await;
            continue;
        }
        let _ = timeout(INTERVAL, announcements.changed()).await;
    }
    NodeLocal::of(node).version_holders.send_modify(BTreeMap::clear);
}

struct Raiser<'a> {
    node: &'a HandleShared,
    /// The version of this release.
    release: u32,
    /// The version that this node announces.
    own: u32,
    leads: bool,
    /// Made anew whenever `leads` changes.
    rule: Option<VersionRule<u32>>,
    log: HolderLog,
    /// When this node began its last poll.
    polled_at: Option<Instant>,
    /// The last poll that it has answered.
    answered: Option<LogIndex>,
}

impl<'a> Raiser<'a> {
    fn new<A: Replicated>(node: &'a HandleShared) -> Self {
        Self {
            node,
            release: A::VERSION,
            own: announced_version::<A>(node),
            leads: false,
            rule: None,
            log: HolderLog::default(),
            polled_at: None,
            answered: None,
        }
    }

    /// `None` if a request has failed.
    async fn step(&mut self, seen: &Announcements, version: u32) -> Option<()> {
        let requests = &self.node.requests;
        // After a start or a restore, the node may have missed a poll.
        let (Some(poll), Some(polled_at)) = (seen.poll, self.polled_at) else {
            return self.poll().await;
        };
        if self.answered != Some(poll) {
            let is_held = self.own < self.release;
            self.notify(Notice::Announce { poll, version: self.own, is_held }).await?;
            self.answered = Some(poll);
        }
        let leads = requests.leadership.borrow().leader == Some(requests.id);
        if std::mem::replace(&mut self.leads, leads) != leads {
            self.rule = None;
        }
        let possible = self.possible_version(seen, version);
        if !leads || possible <= version {
            return Some(());
        }
        if polled_at.elapsed() > POLL_LIFETIME {
            return self.poll().await;
        }
        let until = deadline_in(self.node.request_timeout);
        let index = requests.propose(encode_raise(possible), until).await.ok()?.position.index;
        let (node, group) = (requests.id, requests.group.0);
        tracing::info!(%node, group, index = index.0, "the cluster has the version {possible} now");
        Some(())
    }

    /// Also names the members that hold the version back, in the status and in the log.
    fn possible_version(&mut self, seen: &Announcements, version: u32) -> u32 {
        let (node, group) = (self.node.requests.id, self.node.requests.group.0);
        let new_rule = || VersionRule::new(1..=self.release).held_at(self.node.typed.version_max);
        let rule = self.rule.get_or_insert_with(new_rule);
        let announced = |id| Some(seen.versions.get(&id).map_or(version, |it| version.max(*it)));
        let possible = rule.possible_version(&self.node.status.borrow(), announced);
        let holders = rule.holders(node, |id| seen.held.contains(&id));
        if let Some(holders) = self.log.news(&holders) {
            tracing::info!(%node, group, "the cluster stays at the version {version}: {holders}");
        }
        NodeLocal::of(self.node).version_holders.send_replace(holders);
        possible
    }

    async fn poll(&mut self) -> Option<()> {
        let (requests, begin) = (&self.node.requests, Instant::now());
        // Keeps a node that lags, or cannot read the log, from adding to it.
        let until = deadline_in(self.node.request_timeout);
        requests.read_linearizable(Consistency::Linearizable, until).await.ok()?;
        self.notify(Notice::Poll).await?;
        self.polled_at = Some(begin);
        Some(())
    }

    /// Returns when this node has applied the notice.
    async fn notify(&self, notice: Notice) -> Option<()> {
        let (requests, until) = (&self.node.requests, deadline_in(self.node.request_timeout));
        let applied = requests.propose(encode_notice(requests.id, notice), until).await.ok()?;
        requests.read_at_least(applied.position.index, until).await.ok()
    }
}
