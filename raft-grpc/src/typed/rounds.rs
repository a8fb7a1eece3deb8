//! Rounds in which the nodes compare their states, and check that they read back.
//!
//! Some time after a change, the leader proposes a *mark*. At that entry each node copies its state,
//! hashes the copy in the background, and proposes a *report* with the digest. So all nodes compare
//! at one index, however late they are, and need no other messages. Every node reports, because only
//! then does each know whether it is in the minority. Marks and reports change nothing, so they
//! cause no further round, and an idle group stays idle.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::{Consistency, NodeId, RoleKind};
use raft_env::pool::Pool;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::alarms::Alarms;
use super::budget;
use super::check::{Checked, check};
use super::codec::ReadBack;
use super::comparison::Comparison;
use super::digest::CborDigest;
use super::format::{DigestReport, MARK_COMMAND, encode_notice};
use super::mailbox::{Mail, Mailbox, Marked, StateCopy};
use super::notice::Notice;
use super::replicated::Replicated;
use crate::api::handle::{HandleShared, deadline_in};
use crate::common::state_link::Replay;
use crate::status::NodeStatus;

/// From a change until the mark. A follower waits this long again for the leader's mark, and then
/// proposes its own: the leader sees no change in a follower that has restarted.
const DELAY: Duration = Duration::from_secs(10);

/// Spreads the marks of a host's groups, and keeps two followers from proposing theirs together.
const JITTER_MS: u64 = 5000;

/// Between two attempts to catch up.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// No report can switch the comparisons off.
const PAUSE_MAX: Duration = Duration::from_hours(24);

/// Runs the rounds of this node, for ever.
pub(super) async fn run<A: Replicated>(
    node: Arc<HandleShared>,
    pool: Pool,
    mailbox: Arc<Mailbox<A>>,
    alarms: Alarms,
) {
    let rounds = Rounds {
        node,
        pool,
        mailbox,
        alarms,
        comparison: Comparison::default(),
        digest: None,
        changed_at: None,
        jitter: Duration::ZERO,
        paused_until: Instant::now(),
    };
    rounds.run().await;
}

struct Rounds<A> {
    node: Arc<HandleShared>,
    pool: Pool,
    mailbox: Arc<Mailbox<A>>,
    alarms: Alarms,
    comparison: Comparison,
    /// This node's digest at its last mark.
    digest: Option<CborDigest>,
    /// Since when a change waits for a mark.
    changed_at: Option<Instant>,
    jitter: Duration,
    /// The end of the longest pause that a node has asked for.
    paused_until: Instant,
}

impl<A: Replicated> Rounds<A> {
    async fn run(mut self) {
        self.open_after_catching_up().await;
        loop {
            let Mail { marked, digests, pause, is_changed, stall } = self.mailbox.take();
            if let Some(cost) = stall {
                self.alarms.on_stall(cost);
            }
            self.paused_until = self.paused_until.max(Instant::now() + pause.min(PAUSE_MAX));
            if marked.is_some() {
                self.changed_at = None;
            }
            if is_changed && self.changed_at.is_none() {
                self.changed_at = Some(Instant::now());
                self.jitter = Duration::from_millis(raft_env::random() % JITTER_MS);
            }
            if let Some(marked) = marked {
                self.check_and_report(marked).await;
            }
            self.compare(digests);
            self.wait_or_mark().await;
        }
    }

    /// Skips the rounds from before this start, in this node's log or only in the leader's. Their
    /// reports may be of another release, and the others no longer wait for this node's.
    async fn open_after_catching_up(&mut self) {
        // A group without a state has nothing to compare, and sends nothing.
        self.mailbox.wait().await;
        let node = Arc::clone(&self.node);
        let HandleShared { requests, request_timeout, .. } = &*node;
        let mut replay = requests.link.replay.subscribe();
        let _ = replay.wait_for(|it| *it != Replay::Unchecked).await.map(drop);
        loop {
            // The alarm of a replay does not wait for a leader.
            self.publish();
            let until = deadline_in(*request_timeout);
            if requests.read_linearizable(Consistency::Linearizable, until).await.is_ok() {
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        self.mailbox.open();
    }

    async fn check_and_report(&mut self, marked: Marked<A>) {
        let Marked { index: mark, copy: StateCopy { number, state, cost: copy_cost } } = marked;
        let read_back = ReadBack::of::<A>(self.node.requests.link.is_test());
        // Otherwise the alarm of a large state would last until its next snapshot.
        let doubt = self.mailbox.unencodable().is_some();
        let work = move || {
            let checked = check(&state, read_back, doubt);
            drop(state); // That is part of the cost.
            checked
        };
        let (done, outcome) = oneshot::channel();
        self.pool.spawn(move || drop(done.send(budget::processor_time(work))));
        // Only the pool of a node that ends drops its work.
        let Ok((Checked { digest, read_back }, cost)) = outcome.await else { return };
        let cost = cost + copy_cost;
        let pause = budget::charge(cost);
        self.paused_until = self.paused_until.max(Instant::now() + pause);
        self.mailbox.reopen_at(Instant::now() + budget::refusal_after(cost));
        self.alarms.record_check(cost);
        self.digest = digest;
        self.comparison.index = Some(mark);
        if let Some(outcome) = read_back {
            self.mailbox.on_read_back(number, outcome.err());
        }
        self.publish();

        let Some(digest) = digest else { return };
        let report = DigestReport { mark, node: self.node.requests.id, digest, pause };
        if !self.report(report).await {
            // The others may not have heard of this state, so it needs another round.
            self.mailbox.on_change();
        }
    }

    async fn report(&self, report: DigestReport) -> bool {
        // The next start must check against the digest from before the replay that differs.
        let distrust = encode_notice(report.node, Notice::Distrust { mark: report.mark });
        let is_trusted = self.comparison.replay_differs.is_none();
        (is_trusted || self.propose(distrust).await) && self.propose(report.encode()).await
    }

    fn compare(&mut self, digests: impl IntoIterator<Item = (NodeId, CborDigest)>) {
        if let Some(own) = self.digest {
            for (member, other) in digests {
                self.comparison.record(member, own, other);
            }
        }
        let members = self.node.status.borrow().raft.membership.clone();
        self.comparison.retain_members(|id| id != self.node.requests.id && members.contains(id));
        self.publish();
    }

    fn publish(&mut self) {
        self.comparison.replay_differs = self.node.requests.link.replay_differs();
        self.comparison.unencodable = self.mailbox.unencodable();
        self.alarms.publish(&self.comparison);
    }

    /// Returns when there may be mail, or the replay was accepted.
    async fn wait_for_news(&self) {
        let mut replay = self.node.requests.link.replay.subscribe();
        let is_alarm = self.comparison.replay_differs.is_some();
        tokio::select! {
            biased;
            () = self.mailbox.wait() => {}
            true = async { replay.wait_for(|it| *it == Replay::Trusted).await.is_ok() }, if is_alarm => {}
        }
    }

    /// Waits for mail, or proposes a mark if one is due first.
    async fn wait_or_mark(&mut self) {
        let Some(changed_at) = self.changed_at else { return self.wait_while_idle().await };
        let due = self.paused_until.max(changed_at + DELAY) + self.jitter;
        if timeout_at(due, self.wait_for_news()).await.is_ok() {
            return;
        }
        let leads = self.node.status.borrow().raft.role == RoleKind::Leader;
        if !leads && timeout_at(due + DELAY, self.wait_for_news()).await.is_ok() {
            return;
        }
        // If this node does not get to take the mark, the change waits anew.
        self.changed_at = None;
        self.propose(MARK_COMMAND).await;
    }

    /// The removal of a member changes no state, so no round would end its alarm.
    async fn wait_while_idle(&self) {
        let mut status = self.node.status.clone();
        let has_lost_member =
            |it: &NodeStatus| self.comparison.members().any(|id| !it.raft.membership.contains(id));
        tokio::select! {
            biased;
            () = self.wait_for_news() => {}
            true = async { status.wait_for(has_lost_member).await.is_ok() } => {}
        }
    }

    async fn propose(&self, command: Bytes) -> bool {
        let deadline = deadline_in(self.node.request_timeout);
        self.node.requests.propose(command, deadline).await.is_ok()
    }
}
