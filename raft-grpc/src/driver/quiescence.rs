//! Quiescence: a *host* is a process with many Raft groups, and an idle group of a host has no
//! timers and sends nothing. In place of heartbeats, the group relies on the host's
//! [failure detector](crate::links::failure_detector). That reports each peer's *presence*: down,
//! up, or unmonitored if the peer sends no keepalives. The presence also changes when a peer
//! reconnects, because messages may have been lost.
//!
//! **A follower** is idle while its log is committed and it *trusts* its leader. Trust begins with
//! an AppendEntries, and ends when:
//!
//! - the leader's presence changes;
//! - the leader *resigns*, which is a notice that it has ceased to lead;
//! - the follower *suspects* the leader, because a request has not reached the leader or a member
//!   asks for votes.
//!
//! **A leader** is idle while no [handover](super::leadership) is near, and each peer that is up
//! has the whole log and has answered since the last *disturbance*. A disturbance is a sign that a
//! peer may need a heartbeat: its presence changes, it stops the group, or it asks for votes. A new
//! member must also have answered since it was added. A follower also wakes the leader when it
//! suspects the leader, or when its own eligibility to lead changes.
//!
//! A *turn* is one pass of the driver's event loop for this group. An idle group normally gets a
//! turn only for an input. All of this concerns liveness only: reads and leases need heartbeats as
//! ever.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use raft_core::{
    Envelope, Event, Instant as Moment, LogIndex, Membership, Message, NodeId, RoleKind, Term,
};
use tokio::sync::watch;

use super::{Driver, DriverState};
use crate::inbox::Notice;
use crate::links::failure_detector::{PeerPresence, Presences};

/// How often an idle group has a turn while the driver waits for something that does not wake it.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Each busy group of a host beyond the first few lengthens the election timeout of all groups by
/// this much. Otherwise thousands of elections at once would time out in each other's queues.
/// The Raft node's own backoff cannot prevent that, because it acts only after an answer was late.
const SLACK_PER_GROUP: Duration = Duration::from_micros(50);
const BUSY_GROUPS_WITHOUT_SLACK: u32 = 16;

/// After so long without a message, a leader's links may have become slow.
const LONG_SILENCE: Duration = Duration::from_secs(5);
/// A leader that wakes after a long silence waits so long for answers before it steps down, unless
/// the presence of a member changes.
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The number of a host's groups whose timers run.
#[derive(Clone, Debug, Default)]
pub(crate) struct BusyGroups(Arc<AtomicU32>);

pub(crate) struct Quiescence {
    detector: watch::Receiver<Presences>,
    /// The detector's findings as of the start of this turn.
    presences: Presences,
    busy_groups: BusyGroups,
    /// Whether this group is counted in `busy_groups`.
    is_busy: bool,
    /// How much longer than configured the timeouts are.
    pub(super) slack: Duration,
    /// Whether the node's timers stand still since the last turn.
    is_idle: bool,
    /// When the last message came.
    heard_at: Moment,
    /// The last disturbance. A leader must hear from its peers after it, before it is idle again.
    disturbed_at: Moment,
    /// The trusted leader, with its presence at its last AppendEntries.
    trusted: Option<(NodeId, PeerPresence)>,
    /// The last leader that has resigned, and up to which term. Its AppendEntries use another
    /// connection, so they may arrive after the resignation. They must not restore the trust.
    resigned: Option<(NodeId, Term)>,
    /// The term that this node leads.
    leading_term: Option<Term>,
    /// The last term that this node has led, or 0 if it has led none.
    pub(super) last_led: Term,
    /// The node's commit index, as of its last event.
    commit: LogIndex,
}

impl Quiescence {
    pub(crate) fn new(mut detector: watch::Receiver<Presences>, busy_groups: BusyGroups) -> Self {
        let presences = detector.borrow_and_update().clone();
        Self {
            detector,
            presences,
            busy_groups,
            is_busy: false,
            slack: Duration::ZERO,
            is_idle: false,
            heard_at: Moment::default(),
            disturbed_at: Moment::default(),
            trusted: None,
            resigned: None,
            leading_term: None,
            last_led: Term(0),
            commit: LogIndex(0),
        }
    }

    /// Returns whether the node has begun to suspect its leader, and must ask it for a heartbeat.
    pub(super) fn on_message(
        &mut self,
        now: Moment,
        &Envelope { from, term, ref message, .. }: &Envelope,
    ) -> bool {
        self.heard_at = now;
        match message {
            Message::AppendEntries { .. } => {
                let has_resigned =
                    self.resigned.is_some_and(|(leader, up_to)| leader == from && term <= up_to);
                self.trusted =
                    if has_resigned { None } else { Some((from, self.presences.of(from))) };
            }
            Message::RequestVote { .. } => {
                self.disturb(now, from);
                return self.suspect_leader();
            }
            _ => {}
        }
        false
    }

    /// Returns whether the node has begun to suspect its leader, and must ask it for a heartbeat.
    /// `leader` is the leader that this node knows, with its term.
    pub(super) fn on_notice(
        &mut self,
        now: Moment,
        notice: Notice,
        leader: Option<(NodeId, Term)>,
    ) -> bool {
        match notice {
            Notice::Resigned(peer, term) => self.on_resigned(now, peer, term, leader),
            Notice::PeerGone(peer) => self.disturb(now, peer),
            Notice::LeaderSuspected => return self.suspect_leader(),
            // A follower's proposals have not reached this leader.
            Notice::Unreached(_) => self.disturbed_at = self.disturbed_at.max(now),
            Notice::PeerConnected(_) | Notice::Wake => {}
        }
        false
    }

    /// `peer` says that it leads no term up to `up_to`. It sends 0 if it has never led.
    fn on_resigned(
        &mut self,
        now: Moment,
        peer: NodeId,
        up_to: Term,
        leader: Option<(NodeId, Term)>,
    ) {
        let leads_again = leader.is_some_and(|(id, term)| id == peer && term > up_to);
        if leads_again {
            return;
        }
        let knows_other_leader = leader.is_some_and(|(id, _)| id != peer);
        let has_led = up_to > Term(0);
        if has_led && !knows_other_leader {
            self.resigned = Some((peer, up_to));
        }
        self.disturb(now, peer);
    }

    /// Ends the trust, so that the election timer runs until the next AppendEntries. Returns
    /// whether the leader was trusted. An idle leader sends nothing, so the caller must then ask it
    /// for a heartbeat.
    fn suspect_leader(&mut self) -> bool {
        let was_trusted = self.trusted.is_some();
        self.trusted = None;
        was_trusted
    }

    /// If this node has ceased to lead, returns the term that it led. The caller then resigns.
    pub(super) fn on_event(
        &mut self,
        now: Moment,
        event: &Event,
        members: &Membership,
    ) -> Option<Term> {
        match *event {
            Event::Role { role, term, .. } => {
                let led_before = self.leading_term;
                if role == RoleKind::Leader {
                    self.last_led = term;
                    self.leading_term = Some(term);
                } else {
                    self.leading_term = None;
                }
                return led_before;
            }
            Event::Committed { index } => {
                self.commit = index;
                // A voter that misses the new commit index campaigns, and so wakes the leader. A
                // learner cannot do that. So the leader stays awake until its peers have answered
                // a later heartbeat.
                if !members.learners().is_empty() {
                    self.disturbed_at = now.after(POLL_INTERVAL);
                }
            }
            _ => {}
        }
        None
    }

    /// Notes a sign that `peer` does not lead, and may need a heartbeat.
    fn disturb(&mut self, now: Moment, peer: NodeId) {
        self.disturbed_at = self.disturbed_at.max(now);
        if self.trusted.is_some_and(|(leader, _)| leader == peer) {
            self.trusted = None;
        }
    }

    fn is_down(&self, id: NodeId) -> bool {
        self.presences.of(id) == PeerPresence::Down
    }

    fn is_trusted(&self, leader: NodeId) -> bool {
        let presence = self.presences.of(leader);
        matches!(presence, PeerPresence::Up { .. }) && self.trusted == Some((leader, presence))
    }

    fn set_busy(&mut self, is_busy: bool) {
        if is_busy == self.is_busy {
            return;
        }
        self.is_busy = is_busy;
        if is_busy {
            self.busy_groups.0.fetch_add(1, Ordering::Relaxed);
        } else {
            self.busy_groups.0.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Drop for Quiescence {
    fn drop(&mut self) {
        self.set_busy(false);
    }
}

impl Driver {
    /// Restarts the timers of an idle node. Call this first in each turn.
    pub(super) fn resume_if_idle(&mut self, now: Moment) {
        let Some(quiescence) = &mut self.quiescence else { return };
        let busy = quiescence.busy_groups.0.load(Ordering::Relaxed);
        quiescence.slack = SLACK_PER_GROUP * busy.saturating_sub(BUSY_GROUPS_WITHOUT_SLACK);
        self.node.stretch_timeouts(quiescence.slack);
        if quiescence.is_idle {
            self.node.resume(now, |id| quiescence.is_down(id));
            if now.since(quiescence.heard_at) >= LONG_SILENCE {
                self.node.postpone_quorum_check(now.after(FIRST_ANSWER_TIMEOUT));
            }
        }

        if quiescence.detector.has_changed().unwrap_or(false) {
            let before = std::mem::replace(
                &mut quiescence.presences,
                quiescence.detector.borrow_and_update().clone(),
            );
            if self.node.membership().nodes().any(|id| before.of(id) != quiescence.presences.of(id))
            {
                quiescence.disturbed_at = quiescence.disturbed_at.max(now);
                // This cancels the postponement above, which is only for unchanged presences.
                self.node.postpone_quorum_check(now);
            }
        }
    }

    /// Decides whether the node is idle after this turn. Returns when the group needs its next
    /// turn, or `None` if only an input has to wake it.
    pub(super) fn node_deadline(&mut self, now: Moment) -> Option<Moment> {
        let deadline = self.node.deadline();
        // The leadership policy may need fresh answers of the voters, to choose a successor.
        let watches_voters = self
            .quiescence
            .as_ref()
            .is_some_and(|it| self.leadership.needs_heartbeats(|id| it.is_down(id)));
        let Some(quiescence) = &mut self.quiescence else { return Some(deadline) };
        let is_unmonitored = |id| quiescence.presences.of(id) == PeerPresence::Unmonitored;
        quiescence.is_idle = match quiescence.leading_term {
            Some(_) if watches_voters => false,
            // Without keepalives, only heartbeats show whether a peer is up.
            Some(_) if self.node.membership().nodes().any(is_unmonitored) => false,
            // The peers that are up must have answered since the last disturbance.
            Some(_) => self.node.is_idle(quiescence.disturbed_at, |id| quiescence.is_down(id)),
            // To a follower, a leader that it does not trust counts as down.
            None => self.node.is_idle(now, |id| !quiescence.is_trusted(id)),
        };
        quiescence.set_busy(!quiescence.is_idle && deadline < Moment::FAR_FUTURE);
        if !quiescence.is_idle {
            return Some(deadline);
        }
        if self.needs_timer(now) { Some(now.after(POLL_INTERVAL)) } else { None }
    }

    /// Whether a part of the driver waits for something that gives an idle group no turn.
    fn needs_timer(&self, now: Moment) -> bool {
        let Some(quiescence) = &self.quiescence else { return true };
        // Without `..`, so that a new part cannot be forgotten.
        let DriverState {
            applied,
            give_up_at,
            compaction,
            full_disk,
            // An idle group need not poll for these: an input or the Raft node's own timer ends
            // each of their waits.
            output: _,
            proposals: _,
            reads: _,
            reported: _,
            is_asleep: _,
            sweep_due: _,
            handing_over: _,
            final_snapshot: _,
            repair: _,
            changes: _,
            confirmations: _,
            transfer: _,
            naming_due: _,
            are_members_settled: _,
        } = &self.state;
        // A leader records, or names, the id of each member's data directory in the log. It does
        // not poll for a member that is down.
        let can_be_named = |id| id == self.identity.id || !quiescence.is_down(id);
        self.leadership.needs_timer()
            || compaction.needs_timer(&self.wal)
            || full_disk.awaits_segment()
            || self.apply.needs_timer()
            || self.node.is_disk_overtaken(now)
            || *applied < quiescence.commit
            || give_up_at.is_some()
            || (quiescence.leading_term.is_some() && self.has_unnamed_member(can_be_named))
    }
}
