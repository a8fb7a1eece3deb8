//! The watchdog: health is progress. A heartbeat shows that a small packet arrived, not that
//! entries replicate or apply. A leader that makes no progress gives up its role if another node
//! could do better, and then lets the others campaign first.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Instant as Moment, LogIndex, NodeId, RoleKind, Status};
use raft_env::random;

use super::Driver;
use crate::status::Stall;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest standstill that counts as a stall.
const STALL_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// How many election timeouts a stall lasts at least.
const STALL_ELECTION_TIMEOUTS: u32 = 4;

/// How many election timeouts a stalled node waits, so that other candidates come first.
const HEAD_START_TIMEOUTS: u32 = 2;

/// A standstill that no other node would avoid counts as a stall after this multiple of the stall
/// timeout.
const SHARED_STALL_FACTOR: u32 = 3;

/// How long a node that has stepped down lets the others campaign first. It cannot tell whether its
/// entries would get through again.
const PROBATION: Duration = Duration::from_secs(30);

/// Watches the commit index and the applied index of a node.
#[derive(Debug)]
pub(crate) struct Watchdog {
    election_timeout: Duration,
    /// Random jitter, which keeps several stalled nodes from campaigning at the same moment.
    jitter: Duration,
    due: Moment,
    commit: Option<StuckIndex>,
    apply: Option<StuckIndex>,
    /// The applied indexes that other nodes have reported since the last check.
    peers_applied: BTreeMap<NodeId, LogIndex>,
    /// When another node was first seen to have applied what this one waits for.
    overtaken_at: Option<Moment>,
    deposed_at: Option<Moment>,
}

/// An index that has not moved, though it had a goal.
#[derive(Clone, Copy, Debug)]
struct StuckIndex {
    index: LogIndex,
    goal: LogIndex,
    since: Moment,
}

impl StuckIndex {
    fn track(before: Option<Self>, index: LogIndex, goal: LogIndex, now: Moment) -> Option<Self> {
        let new = Self { index, goal, since: now };
        (index < goal).then(|| before.filter(|it| it.index == index).unwrap_or(new))
    }
}

impl Watchdog {
    pub(crate) fn new(election_timeout: Duration) -> Self {
        Self {
            election_timeout,
            jitter: election_timeout / 256 * u32::from(random() as u8),
            due: Moment::default(),
            commit: None,
            apply: None,
            peers_applied: BTreeMap::new(),
            overtaken_at: None,
            deposed_at: None,
        }
    }

    pub(super) fn record_peer_applied(&mut self, peer: NodeId, index: LogIndex) {
        self.peers_applied.insert(peer, index);
    }

    fn campaign_delay(&self) -> Duration {
        self.election_timeout.saturating_mul(HEAD_START_TIMEOUTS)
    }

    fn stall_timeout(&self) -> Duration {
        self.election_timeout.saturating_mul(STALL_ELECTION_TIMEOUTS).max(STALL_TIMEOUT_MIN)
    }

    fn is_long_stall(&self, standstill: StuckIndex, now: Moment) -> bool {
        now.since(standstill.since) >= self.stall_timeout().saturating_mul(SHARED_STALL_FACTOR)
    }

    /// If the state machine hangs: the nodes that have applied what it waits for, the best
    /// successor first.
    fn detect_apply_stall(&mut self, now: Moment, status: &Status) -> Option<Vec<NodeId>> {
        let peers_applied = std::mem::take(&mut self.peers_applied);
        // A restore shows no progress until it ends.
        let is_restoring = status.snapshot.is_some_and(|it| it.position.index > status.applied);
        let goal = if is_restoring { status.applied } else { status.commit };
        self.apply = StuckIndex::track(self.apply, status.applied, goal, now);
        let Some(standstill) = self.apply.filter(|it| it.since < now) else {
            self.overtaken_at = None;
            return None;
        };
        let ahead = peers_applied.into_iter().filter(|(_, index)| *index >= standstill.goal);
        let mut ahead: Vec<_> = ahead.map(|(peer, _)| peer).collect();
        let matched = |id| status.peers.iter().find(|it| it.id == id).map(|it| it.match_index);
        ahead.sort_by_key(|&id| Reverse(matched(id)));
        self.overtaken_at = self.overtaken_at.or((!ahead.is_empty()).then_some(now));
        // An entry may be slow everywhere, so this node gets twice the time that the fastest took.
        let is_late =
            |at: Moment| now.since(at) >= self.stall_timeout().max(at.since(standstill.since));
        if self.overtaken_at.is_some_and(is_late) {
            return Some(ahead);
        }
        self.is_long_stall(standstill, now).then(Vec::new)
    }

    /// Why the commit index of a leader stands still, if it does.
    fn detect_commit_stall(
        &mut self,
        now: Moment,
        status: &Status,
        is_stalled: impl Fn(NodeId) -> bool,
    ) -> Option<Stall> {
        let goal = if status.role == RoleKind::Leader { status.last.index } else { status.commit };
        self.commit = StuckIndex::track(self.commit, status.commit, goal, now);
        let standstill = self.commit.filter(|it| now.since(it.since) >= self.stall_timeout())?;
        let gets_entries = |id| id == status.id || is_peer_active(status, id) && !is_stalled(id);
        if !status.membership.is_quorum(gets_entries) {
            return Some(Stall::Replication);
        }
        self.is_long_stall(standstill, now).then_some(Stall::Commit)
    }

    /// Whether a leader with this stall should step down. The others must be a majority, because a
    /// shorter log does not get its vote. A voter that it does not hear may still reach them.
    fn should_step_down(&self, stall: Stall, now: Moment, status: &Status) -> bool {
        let Some(standstill) = self.commit else { return false };
        let others_are = |able: &dyn Fn(NodeId) -> bool| {
            status.membership.is_quorum(|id| id != status.id && able(id))
        };
        if stall == Stall::Replication && others_are(&|id| is_peer_active(status, id)) {
            return true;
        }
        // The unheard voters may be down, and each step-down interrupts reads.
        let is_due = self.is_long_stall(standstill, now)
            && self.deposed_at.is_none_or(|at| now.since(at) >= PROBATION);
        let stores =
            |id| status.peers.iter().any(|it| it.id == id && it.match_index > status.commit);
        is_due
            && others_are(&|id| {
                stall == Stall::Replication || stores(id) || !is_peer_active(status, id)
            })
    }
}

/// Whether this peer answers the heartbeats of the leader.
fn is_peer_active(leader: &Status, id: NodeId) -> bool {
    leader.peers.iter().any(|peer| peer.id == id && peer.recently_active)
}

impl Driver {
    /// Publishes whether this node makes progress, and has it give way if not.
    pub(super) fn run_watchdog(&mut self, now: Moment) {
        if now < self.watchdog.due {
            return;
        }
        self.watchdog.due = now.after(CHECK_INTERVAL);
        let status = self.node.status();
        let ahead = self.watchdog.detect_apply_stall(now, &status);
        let stall = self
            .watchdog
            .detect_commit_stall(now, &status, |id| self.links.was_recently_stalled(id));
        let node = status.id;
        self.publisher.set_stall(stall.or(ahead.as_ref().map(|_| Stall::Apply)));

        if let Some(stall) = stall.filter(|&it| self.watchdog.should_step_down(it, now, &status)) {
            tracing::warn!(%node, "steps down, so that a node whose entries get through leads");
            self.publisher.count_step_down(stall);
            self.node.step_down(now);
            // The others take this node for alive for one more election timeout.
            self.watchdog.deposed_at = Some(now.after(self.watchdog.election_timeout));
        } else if let Some(to) = (ahead.iter().flatten())
            .find_map(|&to| self.node.transfer_leadership(now, Some(to)).ok())
        {
            tracing::warn!(%node, "its state machine hangs: {to} is to lead");
            self.publisher.count_step_down(Stall::Apply);
        }

        let on_probation = self.watchdog.deposed_at.filter(|at| now.since(*at) < PROBATION);
        if self.node.role().0 != RoleKind::Leader && (ahead.is_some() || on_probation.is_some()) {
            let leaderless_from = self.node.led_until().max(on_probation.unwrap_or_default());
            self.node.campaign_from(
                leaderless_from.after(self.watchdog.campaign_delay()).after(self.watchdog.jitter),
            );
        }
    }
}
