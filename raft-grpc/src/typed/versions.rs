//! The task that raises the cluster's version. **It rises only to a version that all members have
//! just announced.**
//!
//! A node whose release is ahead of the cluster *polls* when it starts, and each such node answers with
//! its version. Any other stays silent, as release 0.1.7 and a node that is down do. Polls and answers
//! are in the log, so each group of a host has its own, and a cluster that waits for an upgrade is idle.
//!
//! A member's metadata could not carry the version: it belongs to a host, whose groups may have
//! different types. Only the answers to a recent poll count, because a node that has gone back to
//! an older release says nothing.

use std::time::Duration;

use raft_core::{Consistency, LogIndex};
use tokio::time::{Instant, timeout};

use super::format::{decode_call, encode_notice, encode_raise};
use super::local::Local;
use super::notice::{Announcements, Notice};
use super::replicated::Replicated;
use crate::api::handle::{HandleShared, deadline_in};
use crate::common::state_link::Replay;
use crate::version_rule::VersionRule;

/// How often a node looks at its role and the members, and repeats what has failed.
const INTERVAL: Duration = Duration::from_secs(1);

/// How long the answers to a poll count. A member may have gone back to an older release since.
const POLL_LIFETIME: Duration = Duration::from_secs(10);

/// Whether this is a call that needs a later version than the cluster has.
pub(super) fn is_early<A: Replicated>(command: &[u8], version: u32) -> bool {
    version < A::VERSION
        && matches!(decode_call::<A>(command), Ok(Some((_, it))) if A::version_needed(&it) > version)
}

/// Returns when the cluster has the version of this release.
pub(super) async fn run<A: Replicated>(node: &HandleShared, local: &Local<A>) {
    // The cure for a replay that differs is the previous release, which a new version would lock out.
    let mut replay = node.requests.link.replay.subscribe();
    let _ = replay.wait_for(|it| *it == Replay::Trusted).await.map(drop);
    let mut announcements = local.announcements.subscribe();
    let mut raiser = Raiser { node, own: A::VERSION, rule: None, polled_at: None, answered: None };
    while *local.version.borrow() < A::VERSION {
        let (seen, version) = (announcements.borrow_and_update().clone(), *local.version.borrow());
        if raiser.step(&seen, version).await.is_none() {
            tokio::time::sleep(INTERVAL).await;
            continue;
        }
        let _ = timeout(INTERVAL, announcements.changed()).await;
    }
}

struct Raiser<'a> {
    node: &'a HandleShared,
    /// The version of this release.
    own: u32,
    /// `None` unless this node leads.
    rule: Option<VersionRule<u32>>,
    /// When this node began its last poll.
    polled_at: Option<Instant>,
    /// The last poll that it has answered.
    answered: Option<LogIndex>,
}

impl Raiser<'_> {
    /// `None` if a request has failed.
    async fn step(&mut self, seen: &Announcements, version: u32) -> Option<()> {
        let requests = &self.node.requests;
        // After a start or a restore, the node may have missed a poll.
        let (Some(poll), Some(polled_at)) = (seen.poll, self.polled_at) else {
            return self.poll().await;
        };
        if self.answered != Some(poll) {
            self.notify(Notice::Announce { poll, version: self.own }).await?;
            self.answered = Some(poll);
        }
        if requests.leadership.borrow().leader != Some(requests.id) {
            self.rule = None;
            return Some(());
        }
        let announced = |id| Some(seen.versions.get(&id).map_or(version, |it| version.max(*it)));
        let rule = self.rule.get_or_insert_with(|| VersionRule::new(1..=self.own));
        let possible = rule.possible_version(&self.node.status.borrow(), announced);
        if possible <= version {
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
