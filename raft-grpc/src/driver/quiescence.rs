//! Quiescence: an idle group of a host has no timers and sends nothing. It relies on the host's
//! [failure detector](crate::links::failure_detector) instead.
//!
//! | who | is idle while | wakes when |
//! |---|---|---|
//! | a follower | its log is committed, and its leader's host is up in the epoch of the last AppendEntries | that host is down or has reconnected, the leader resigns, a request does not reach it, or a member asks for votes |
//! | a leader | no [handover](super::leadership) is near, and each peer is down, or has the whole log and has answered since the last disturbance and since its addition | a member's host comes or goes, or a member stops the group, suspects it, asks for votes or changes its eligibility |
//!
//! All of this concerns liveness only: reads and leases need heartbeats as ever.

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

/// Each busy group of a host beyond the first few stretches the election timeout of all by this
/// much. Otherwise thousands of elections at once would time out in each other's queues.
/// The core's backoff cannot do that, because it acts only after an answer was late.
const SLACK_PER_GROUP: Duration = Duration::from_micros(50);
const BUSY_GROUPS_WITHOUT_SLACK: u32 = 16;

/// After so long without a message, a leader's links may have become slow. Their first answers then get
/// the second time, unless the failure detector has news.
const LONG_SILENCE: Duration = Duration::from_secs(5);
const FIRST_ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The number of a host's groups whose timers run.
#[derive(Clone, Debug, Default)]
pub(crate) struct BusyGroups(Arc<AtomicU32>);

pub(crate) struct Quiescence {
    detector: watch::Receiver<Presences>,
    presences: Presences,
    busy_groups: BusyGroups,
    is_busy: bool,
    /// How much longer than configured the timeouts are.
    pub(super) slack: Duration,
    /// Whether the node's timers stand still since the last turn.
    is_idle: bool,
    /// When the last message came.
    heard_at: Moment,
    /// A leader must hear from its peers after this.
    disturbed_at: Moment,
    /// The sender of the last AppendEntries, and its presence then.
    trusted: Option<(NodeId, PeerPresence)>,
    /// The last leader that has resigned. Its entries may still arrive, on their own connection.
    resigned: Option<(NodeId, Term)>,
    /// The term that this node leads.
    leads: Option<Term>,
    /// The last term that it has led, or 0.
    pub(super) last_led: Term,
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
            leads: None,
            last_led: Term(0),
            commit: LogIndex(0),
        }
    }

    /// Returns whether the node has begun to [suspect](Self::suspect_leader) its leader.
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

    /// `leader` is the one that this node follows, with the term. Returns the same as `on_message`.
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
            Notice::Unreached(_) => self.disturbed_at = self.disturbed_at.max(now),
            Notice::PeerConnected(_) | Notice::Wake => {}
        }
        false
    }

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

    /// Lets the election timer run until the next AppendEntries. If this returns true, the caller
    /// must ask the leader for one.
    fn suspect_leader(&mut self) -> bool {
        let was_trusted = self.trusted.is_some();
        self.trusted = None;
        was_trusted
    }

    /// Returns the term if this node has ceased to lead it.
    pub(super) fn on_event(
        &mut self,
        now: Moment,
        event: &Event,
        members: &Membership,
    ) -> Option<Term> {
        match *event {
            Event::Role { role, term, .. } => {
                let led_before = self.leads;
                if role == RoleKind::Leader {
                    self.last_led = term;
                    self.leads = Some(term);
                } else {
                    self.leads = None;
                }
                return led_before;
            }
            Event::Committed { index } => {
                self.commit = index;
                // A voter that misses the commit index campaigns. A learner needs a heartbeat.
                if !members.learners().is_empty() {
                    self.disturbed_at = now.after(POLL_INTERVAL);
                }
            }
            _ => {}
        }
        None
    }

    /// The peer does not lead, and may need a heartbeat.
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
        let Some(this) = &mut self.quiescence else { return };
        let busy = this.busy_groups.0.load(Ordering::Relaxed);
        this.slack = SLACK_PER_GROUP * busy.saturating_sub(BUSY_GROUPS_WITHOUT_SLACK);
        self.node.stretch_timeouts(this.slack);
        if this.is_idle {
            self.node.resume(now, |id| this.is_down(id));
            if now.since(this.heard_at) >= LONG_SILENCE {
                self.node.postpone_quorum_check(now.after(FIRST_ANSWER_TIMEOUT));
            }
        }
        if this.detector.has_changed().unwrap_or(false) {
            let before =
                std::mem::replace(&mut this.presences, this.detector.borrow_and_update().clone());
            if self.node.membership().nodes().any(|id| before.of(id) != this.presences.of(id)) {
                this.disturbed_at = this.disturbed_at.max(now);
                self.node.postpone_quorum_check(now);
            }
        }
    }

    /// Decides whether the node is idle after this turn, and returns when its timer is due.
    pub(super) fn node_deadline(&mut self, now: Moment) -> Option<Moment> {
        let deadline = self.node.deadline();
        let watches_voters = self
            .quiescence
            .as_ref()
            .is_some_and(|it| self.leadership.needs_heartbeats(|id| it.is_down(id)));
        let Some(this) = &mut self.quiescence else { return Some(deadline) };
        let is_unmonitored = |id| this.presences.of(id) == PeerPresence::Unmonitored;
        this.is_idle = match this.leads {
            Some(_) if watches_voters => false,
            Some(_) if self.node.membership().nodes().any(is_unmonitored) => false,
            Some(_) => self.node.is_idle(this.disturbed_at, |id| this.is_down(id)),
            None => self.node.is_idle(now, |id| !this.is_trusted(id)),
        };
        this.set_busy(!this.is_idle && deadline < Moment::FAR_FUTURE);
        if !this.is_idle {
            return Some(deadline);
        }
        if self.needs_timer(now) { Some(now.after(POLL_INTERVAL)) } else { None }
    }

    /// Whether a part of the driver waits for something that gives an idle group no turn.
    fn needs_timer(&self, now: Moment) -> bool {
        let Some(this) = &self.quiescence else { return true };
        // Without `..`, so that a new part cannot be forgotten.
        let DriverState {
            applied,
            give_up_at,
            compaction,
            full_disk,
            // An input, or the node's own timer, ends each wait of these.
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
        let can_be_named = |id| id == self.identity.id || !this.is_down(id);
        self.leadership.needs_timer()
            || compaction.needs_timer(&self.wal)
            || full_disk.awaits_segment()
            || self.apply.needs_timer()
            || self.node.is_disk_overtaken(now)
            || *applied < this.commit
            || give_up_at.is_some()
            || (this.leads.is_some() && self.has_unnamed_member(can_be_named))
    }
}
