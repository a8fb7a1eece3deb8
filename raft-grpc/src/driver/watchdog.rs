//! The watchdog: health is progress. A heartbeat shows that a small packet arrived, not that
//! entries replicate or apply. A leader that makes no progress gives up its role if another node
//! could do better, and then lets the others campaign first.
//!
//! *T* is the stall timeout: four election timeouts, and at least two seconds. "The others" are the
//! voters without this node. They must be a majority to replace it, because a shorter log does not
//! get its vote.
//!
//! | row | stands still | situation | [`Stall`] | a leader |
//! |--:|---|---|---|---|
//! | 1 | commit index, for *T* | entries reach no majority; the others that answer heartbeats are one | `Replication` | steps down |
//! | 2 | commit index, for *T* | entries reach no majority; too few others answer | `Replication` | steps down after 3 *T*, if all the others are a majority |
//! | 3 | commit index, for 3 *T* | entries reach a majority, which does not store them | `Commit` | steps down, if the others that have stored more or do not answer are a majority |
//! | 4 | applied index | a peer has been ahead for *T*, and for as long as it took to get there | `Apply` | [hands over](super::handover) |
//! | 5 | applied index, for 3 *T* | otherwise: the entry may be slow everywhere | `Apply` | stays |
//! | 6 | a follower's proposals, on their way here | probes show that large packets pass to or from no majority | `Replication` | steps down, if the others that answer heartbeats are a majority |
//!
//! Rows 1 to 3 and 6 apply only to a leader, and take precedence. In rows 2 and 3 the silent voters may
//! be down, in row 6 all links may be bad, and each step-down interrupts reads, so a node steps down only once in [`PROBATION`].
//!
//! A node that does not lead lets the others campaign first while it is [unfit](super::fitness), for
//! [`PROBATION`] after it has stepped down, and always if its priority is zero.

use std::time::Duration;

use raft_core::{Instant as Moment, LogIndex, NodeId, RoleKind, Status};
use raft_env::{random, sim};

use super::Driver;
use super::fitness::Symptoms;
use crate::inbox::Progress;
use crate::status::Stall;
use crate::unfit::Unfit;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The shortest standstill that counts as a stall.
const STALL_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// How many election timeouts a stall lasts at least.
const STALL_ELECTION_TIMEOUTS: u32 = 4;

/// How many election timeouts a node waits, so that other candidates come first. An unfit node comes
/// last, also after one with priority zero.
const LOWEST_PRIORITY_DELAY: u32 = 2;
const UNFIT_DELAY: u32 = 4;

/// A standstill that no other node would avoid counts as a stall after this multiple of the stall
/// timeout.
const SHARED_STALL_FACTOR: u32 = 3;

/// How long a node that has stepped down lets the others campaign first. It cannot tell whether its
/// entries would get through again.
const PROBATION: Duration = Duration::from_secs(30);

/// For how long a leader watches its links after a follower's proposals were lost. A stall shows
/// within a few seconds.
const PROBING_TIME: Duration = Duration::from_secs(8);

/// Watches the commit index and the applied index of a node.
#[derive(Debug)]
pub(crate) struct Watchdog {
    election_timeout: Duration,
    /// Random jitter, which keeps several stalled nodes from campaigning at the same moment.
    jitter: Duration,
    due: Moment,
    commit: Option<StuckIndex>,
    apply: Option<StuckIndex>,
    /// The greatest applied index that another node has reported since the last check.
    peers_applied: LogIndex,
    /// When another node was first seen to have applied what this one waits for.
    overtaken_at: Option<Moment>,
    /// Whether role or leader have changed since the last check, so that the group must not sleep yet.
    pub(super) has_new_role: bool,
    /// Whether row 4 holds.
    pub(super) is_overtaken: bool,
    deposed_at: Option<Moment>,
    /// When a follower has last reported lost proposals.
    unreached_at: Option<Moment>,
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
            jitter: random_part_of(election_timeout),
            due: Moment::default(),
            commit: None,
            apply: None,
            peers_applied: LogIndex(0),
            overtaken_at: None,
            has_new_role: false,
            is_overtaken: false,
            deposed_at: None,
            unreached_at: None,
        }
    }

    /// In this turn, because an idle group may get no other.
    pub(super) const fn check_now(&mut self, now: Moment) {
        self.due = now;
    }

    pub(super) fn on_role(&mut self) {
        self.has_new_role = true;
        // Two nodes with the same jitter would otherwise split the vote at each election.
        self.jitter = random_part_of(self.election_timeout);
    }

    pub(super) const fn is_probing(&self) -> bool {
        self.unreached_at.is_some()
    }

    /// Row 6: whether a leader that proposals do not reach is to blame.
    fn is_unreachable(
        &mut self,
        now: Moment,
        status: &Status,
        loses_packets: impl Fn(NodeId) -> bool,
    ) -> bool {
        self.unreached_at
            .take_if(|at| status.role != RoleKind::Leader || now.since(*at) > PROBING_TIME);
        let members = &status.membership;
        self.is_probing()
            && self.probation_start(now).is_none()
            && !members
                .is_quorum(|id| id == status.id || is_peer_active(status, id) && !loses_packets(id))
            && members.is_quorum(|id| is_peer_active(status, id))
    }

    pub(super) fn stall_timeout(&self) -> Duration {
        self.election_timeout.saturating_mul(STALL_ELECTION_TIMEOUTS).max(STALL_TIMEOUT_MIN)
    }

    fn is_long_stall(&self, standstill: StuckIndex, now: Moment) -> bool {
        now.since(standstill.since) >= self.stall_timeout().saturating_mul(SHARED_STALL_FACTOR)
    }

    /// Rows 4 and 5: whether the state machine hangs.
    fn detect_apply_stall(&mut self, now: Moment, status: &Status) -> Option<Stall> {
        let peers_applied = std::mem::take(&mut self.peers_applied);
        // A restore shows no progress until it ends.
        let is_restoring = status.snapshot.is_some_and(|it| it.position.index > status.applied);
        let goal = if is_restoring { status.applied } else { status.commit };
        self.apply = StuckIndex::track(self.apply, status.applied, goal, now);
        let Some(standstill) = self.apply.filter(|it| it.since < now) else {
            self.overtaken_at = None;
            self.is_overtaken = false;
            return None;
        };
        if peers_applied >= standstill.goal {
            self.overtaken_at.get_or_insert(now);
        }
        // An entry may be slow everywhere, so this node gets twice the time that the fastest took.
        let is_late =
            |at: Moment| now.since(at) >= self.stall_timeout().max(at.since(standstill.since));
        self.is_overtaken = self.overtaken_at.is_some_and(is_late);
        (self.is_overtaken || self.is_long_stall(standstill, now)).then_some(Stall::Apply)
    }

    /// Rows 1 to 3: why the commit index of a leader stands still, if it does.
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

    /// Rows 1 to 3: whether a leader with this stall should step down.
    fn should_step_down(&self, stall: Stall, now: Moment, status: &Status) -> bool {
        let Some(standstill) = self.commit else { return false };
        let others_are_majority = |counts: &dyn Fn(NodeId) -> bool| {
            status.membership.is_quorum(|id| id != status.id && counts(id))
        };
        let answers = |id| is_peer_active(status, id);
        let has_stored_more =
            |id| status.peers.iter().any(|it| it.id == id && it.match_index > status.commit);
        let is_due = self.is_long_stall(standstill, now) && self.probation_start(now).is_none();
        match stall {
            // Row 1.
            Stall::Replication if others_are_majority(&answers) => true,
            // Row 2. A voter that this node does not hear may still reach the others.
            Stall::Replication => is_due && others_are_majority(&|_| true),
            // Row 3.
            Stall::Commit => {
                is_due && others_are_majority(&|id| has_stored_more(id) || !answers(id))
            }
            Stall::Apply => false,
        }
    }

    /// When this node stepped down, if that was less than [`PROBATION`] ago.
    fn probation_start(&self, now: Moment) -> Option<Moment> {
        self.deposed_at.filter(|at| now.since(*at) < PROBATION)
    }
}

fn random_part_of(time: Duration) -> Duration {
    time / 256 * u32::from(random() as u8)
}

/// Whether this peer answers the heartbeats of the leader.
fn is_peer_active(leader: &Status, id: NodeId) -> bool {
    leader.peers.iter().any(|peer| peer.id == id && peer.recently_active)
}

impl Driver {
    /// Takes the report that a peer sends beside its messages.
    pub(super) fn on_peer_progress(&mut self, now: Moment, peer: NodeId, progress: Progress) {
        self.node.note_applied(peer, progress.applied.index);
        self.watchdog.peers_applied = self.watchdog.peers_applied.max(progress.applied.index);
        if progress.unfit == Some(Unfit::Stopping) {
            self.handover.on_stopping(peer);
        }
        if self.node.role().0 == RoleKind::Leader
            && self.node.membership().voters().contains(&peer)
            && self.state.fitness.on_report(peer, progress)
        {
            self.watchdog.check_now(now);
        }
    }

    /// Nothing was stuck while the group slept, and most groups sleep again before this check is due.
    pub(super) fn resume_watchdog(&mut self, now: Moment) {
        self.watchdog.due = now.after(CHECK_INTERVAL);
        self.state.fitness.forget_throttling();
        self.give_others_head_start(now);
    }

    /// Publishes whether this node makes progress and is fit, and has it give way if not.
    pub(super) fn run_watchdog(&mut self, now: Moment) {
        // A full disk refuses commands from this turn on, so the handover must not wait.
        let was_full = self.state.fitness.own() == Some(Unfit::DiskFull);
        if now < self.watchdog.due && self.state.full_disk.is_full() == was_full {
            return;
        }
        self.watchdog.due = now.after(CHECK_INTERVAL);
        let status = self.node.status();
        let apply_stall = self.watchdog.detect_apply_stall(now, &status);
        let is_link_stalled = |id| self.links.was_recently_stalled(id);
        let commit_stall = self.watchdog.detect_commit_stall(now, &status, is_link_stalled);
        self.publisher.set_stall(commit_stall.or(apply_stall));
        self.judge_self(now, &status, apply_stall.or(commit_stall));
        self.judge_voters(now, &status);

        sim::probe("a status is built");
        self.watchdog.has_new_role = false;
        let loses_packets = |id| self.links.loses_large_packets(id);
        let is_unreachable = self.watchdog.is_unreachable(now, &status, loses_packets);
        match commit_stall {
            // Row 6.
            _ if is_unreachable => self.step_down_stalled(now, Stall::Replication),
            // Rows 1 to 3.
            Some(stall) if self.watchdog.should_step_down(stall, now, &status) => {
                self.step_down_stalled(now, stall);
            }
            _ => self.consider_handover(now, &status),
        }
        self.give_others_head_start(now);
    }

    fn judge_self(&mut self, now: Moment, status: &Status, stall: Option<Stall>) {
        let follows = status.leader.filter(|&leader| leader != status.id);
        let symptoms = Symptoms {
            is_disk_full: self.state.full_disk.is_full(),
            is_throttled: self.wal.is_throttled(),
            stall,
            cannot_forward: follows.is_some_and(|leader| self.links.cannot_forward_to(leader)),
        };
        if self.state.fitness.judge_self(now, &symptoms, self.watchdog.stall_timeout()) {
            self.publisher.set_unfit(self.state.fitness.own());
            if self.quiescence.is_some() && follows.is_some() {
                // The answer takes the verdict to an idle leader.
                self.links.request_heartbeat(self.group);
            }
        }
    }

    pub(super) fn judge_voters(&mut self, now: Moment, status: &Status) {
        let timeout = self.stretched_election_timeout();
        let fitness = &mut self.state.fitness;
        fitness.judge_voters(now, status, timeout, |id| {
            if !self.links.is_connected(id) {
                Some(Unfit::Unreachable)
            } else if self.links.loses_large_packets(id) {
                Some(Unfit::LargePackets)
            } else {
                self.links.fails_to_connect_anew(id).then_some(Unfit::NewConnections)
            }
        });
        self.publisher.set_voters(fitness.voter_statuses());
    }

    /// Row 6: finds out whose links have lost the proposals of a follower.
    pub(super) fn probe_voters(&mut self, now: Moment, bytes: u32) {
        if self.node.role().0 == RoleKind::Leader {
            self.watchdog.unreached_at = Some(now);
            let members = self.node.membership();
            members
                .nodes()
                .filter(|&id| members.is_voter(id))
                .for_each(|id| self.links.probe(id, bytes));
        }
    }

    fn step_down_stalled(&mut self, now: Moment, stall: Stall) {
        let node = self.publisher.id();
        tracing::warn!(%node, "steps down, so that a node whose entries get through leads");
        self.publisher.count_step_down(stall);
        self.node.step_down(now);
        // The others take this node for alive for one more election timeout.
        self.watchdog.deposed_at = Some(now.after(self.watchdog.election_timeout));
    }

    fn give_others_head_start(&mut self, now: Moment) {
        let probation_start = self.watchdog.probation_start(now);
        // If forwarding fails, the leader may be to blame, and then its followers must come first.
        let is_unfit = self.state.fitness.own().is_some_and(|reason| reason != Unfit::Forwarding);
        let timeouts = match self.handover.priority {
            _ if self.node.role().0 == RoleKind::Leader => return,
            _ if is_unfit || probation_start.is_some() => UNFIT_DELAY,
            0 => LOWEST_PRIORITY_DELAY,
            _ => return,
        };
        let leaderless_from = self.node.led_until().max(probation_start.unwrap_or_default());
        let delay = self.stretched_election_timeout().saturating_mul(timeouts);
        self.node.postpone_campaign(leaderless_from.after(delay).after(self.watchdog.jitter));
    }

    fn stretched_election_timeout(&self) -> Duration {
        let slack = self.quiescence.as_ref().map_or(Duration::ZERO, |it| it.slack);
        self.watchdog.election_timeout.saturating_add(slack)
    }
}
