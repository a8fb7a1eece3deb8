//! The head start: a node that should not lead lets the others campaign first. It still campaigns in
//! the end, because its log may be the only one that can win.
//!
//! A node has three reasons to give a head start:
//!
//! - It is on *probation*: it has recently stepped down, because its watchdog found that it made no
//!   progress as the leader.
//! - It is *ineligible* (too unhealthy to lead), or its entries have reached no majority.
//! - Its configured priority is zero.

use std::time::Duration;

use raft_core::{Instant as Moment, LogIndex, RoleKind, Term};

use super::observation::LeadershipObservation;
use crate::status::Stall;

/// The head start of a node with priority zero, in election timeouts.
const LOWEST_PRIORITY_DELAY: u32 = 2;
/// The head start for the other reasons. It is longer, so that an unhealthy node comes last.
const INELIGIBLE_DELAY: u32 = 4;

/// A node that has stepped down has the longest log. It wins again if the others' links are too
/// slow to finish an election within the head start. So during probation the delay doubles with
/// each further step-down and each unfinished election of the others, up to so many times.
const DELAY_DOUBLINGS_MAX: u32 = 2;

/// The longest time that an election of the others is expected to take. The estimate is the commit
/// latency, which can stay high after the slowness has ended.
const VOTE_TIME_MAX: Duration = Duration::from_secs(2);

/// How long a node that has stepped down lets the others campaign first. The time is fixed, because
/// a follower cannot tell whether its entries would get through again.
const PROBATION: Duration = Duration::from_secs(30);

/// The times from which a head start is computed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) now: Moment,
    /// Until this moment, this node assumes that the last leader it has heard is alive.
    pub(super) led_until: Moment,
    /// The election timeout, lengthened while many groups of this process are busy.
    pub(super) election_timeout: Duration,
    pub(super) commit_latency: Duration,
}

#[derive(Debug, Default)]
pub(super) struct HeadStart {
    /// The election timeout as configured, never lengthened.
    election_timeout: Duration,
    /// A random extra delay, in 256ths of an election timeout. It keeps several ineligible nodes
    /// from campaigning at once.
    pub(super) jitter: u8,
    /// When the others cease to assume that this node leads, after its last step-down.
    deposed_at: Option<Moment>,
    /// How often the delay has doubled since the probation began.
    delay_doublings: u32,
    replication_failure: Option<ReplicationFailure>,
    /// The term at the last check.
    term: Term,
    /// When the last election that others began should end: a vote takes as long as a commit.
    others_campaign_until: Moment,
    end: Moment,
}

/// This node's entries have reached no majority, and nothing has committed since.
///
/// Bad links can cost a leader its quorum before the watchdog makes it step down. The node has the
/// longest log, so it could win again, and each new term would restart the watchdog's wait. So the
/// node lets the others campaign first. It is not put on probation, because the watchdog holds back
/// some step-downs during probation.
#[derive(Clone, Copy, Debug)]
struct ReplicationFailure {
    /// The commit index at the failure. The failure is over when that index changes.
    commit: LogIndex,
    /// When this node was last seen to lead.
    last_led_at: Moment,
}

impl HeadStart {
    pub(super) fn new(election_timeout: Duration, jitter: u8) -> Self {
        Self { election_timeout, jitter, ..Self::default() }
    }

    /// When the head start ends. That moment only moves forward, so a head start runs its full time
    /// even if its reason has ended.
    pub(super) const fn end(&self) -> Moment {
        self.end
    }

    /// Runs in each check of the policy. `stall` is the lack of progress that the watchdog has
    /// found, and `steps_down` says whether this node steps down for it.
    pub(super) fn observe(
        &mut self,
        seen: &LeadershipObservation,
        stall: Option<Stall>,
        steps_down: bool,
    ) {
        self.track_replication_failure(seen, stall);
        let status = &seen.status;
        let has_new_term = self.term < status.term;
        self.term = status.term;
        // A new term without a leader means that another node's pre-vote has found a majority, and
        // that its vote is slow or split.
        let others_campaign =
            has_new_term && status.role == RoleKind::Follower && status.leader.is_none();
        if others_campaign {
            self.others_campaign_until = seen.now.after(seen.commit_latency.min(VOTE_TIME_MAX));
        }

        if !self.is_on_probation(seen.now) {
            self.delay_doublings = 0;
        } else if others_campaign || steps_down {
            self.delay_doublings = DELAY_DOUBLINGS_MAX.min(self.delay_doublings + 1);
        }
        if steps_down {
            self.replication_failure = None; // The probation has its own delay.
            self.deposed_at = Some(self.end_of_stickiness(seen.now));
        }
    }

    /// Moves the end, if this node has a reason to wait. Call this only while it does not lead.
    pub(super) fn extend(&mut self, timing: Timing, priority: u8, is_ineligible: bool) {
        let Timing { now, led_until, election_timeout, commit_latency } = timing;
        let deposed_at = if self.is_on_probation(now) { self.deposed_at } else { None };
        let failed_at = self.replication_failure.map(|it| self.end_of_stickiness(it.last_led_at));
        let timeouts = if deposed_at.is_some() {
            INELIGIBLE_DELAY << self.delay_doublings
        } else if failed_at.is_some() || is_ineligible {
            INELIGIBLE_DELAY
        } else if priority == 0 {
            LOWEST_PRIORITY_DELAY
        } else {
            return; // This node has no reason to wait.
        };

        // The head start counts from the moment at which the others are free to campaign.
        let mut leaderless_from = led_until.max(self.others_campaign_until);
        if let Some(own_leadership_ended) = deposed_at.max(failed_at) {
            leaderless_from = leaderless_from.max(own_leadership_ended);
        }
        // On slow links, the others need a commit latency to be heard.
        let delay = election_timeout.saturating_mul(timeouts).saturating_add(commit_latency);
        let jitter = self.election_timeout / 256 * u32::from(self.jitter);
        self.end = self.end.max(leaderless_from.after(delay).after(jitter));
    }

    /// Whether this node has stepped down less than [`PROBATION`] ago.
    pub(super) fn is_on_probation(&self, now: Moment) -> bool {
        self.deposed_at.is_some_and(|at| now.since(at) < PROBATION)
    }

    fn track_replication_failure(&mut self, seen: &LeadershipObservation, stall: Option<Stall>) {
        let commit = seen.status.commit;
        if self.replication_failure.is_some_and(|it| it.commit != commit) {
            self.replication_failure = None;
        }
        // `Stall::Replication` means that this leader's entries reach no majority.
        let has_failed = self.replication_failure.is_some() || stall == Some(Stall::Replication);
        if has_failed && seen.leads() {
            self.replication_failure = Some(ReplicationFailure { commit, last_led_at: seen.now });
        }
    }

    /// Leader stickiness: after a leader's last message, its followers refuse votes for one more
    /// election timeout.
    fn end_of_stickiness(&self, last_led_at: Moment) -> Moment {
        last_led_at.after(self.election_timeout)
    }
}
