//! The head start: a node that should not lead lets the others campaign first. It still campaigns in
//! the end, because its log may be the only one that can win.

use std::time::Duration;

use raft_core::{Instant as Moment, LogIndex, RoleKind, Term};

use super::observation::LeadershipObservation;
use crate::status::Stall;

/// How many election timeouts a node waits, so that other candidates come first. An ineligible node
/// comes last, also after one with priority zero.
const LOWEST_PRIORITY_DELAY: u32 = 2;
const INELIGIBLE_DELAY: u32 = 4;

/// A node that has stepped down has the longest log, and wins again if the others' links are too slow for
/// their head start. So each sign of that doubles the delay, up to so many times.
const DELAY_DOUBLINGS_MAX: u32 = 2;

/// The longest wait for the votes of others, because the commit latency can outlast the slowness.
const VOTE_TIME_MAX: Duration = Duration::from_secs(2);

/// How long a node that has stepped down lets the others campaign first. It cannot tell whether its
/// entries would get through again.
const PROBATION: Duration = Duration::from_secs(30);

/// The times from which a head start is computed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) now: Moment,
    /// Until then this node takes another leader for alive.
    pub(super) led_until: Moment,
    /// With the slack of a busy host.
    pub(super) election_timeout: Duration,
    pub(super) commit_latency: Duration,
}

#[derive(Debug, Default)]
pub(super) struct HeadStart {
    /// As configured.
    election_timeout: Duration,
    /// In 256ths of an election timeout. It keeps several ineligible nodes from campaigning at once.
    pub(super) jitter: u8,
    deposed_at: Option<Moment>,
    /// Since the probation began.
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
/// Bad links can cost a leader its quorum before it would step down. It has the longest log, so it
/// could win again, and each term would restart the wait. So it lets the others campaign first. That
/// is no probation, which would forbid the next step-down.
#[derive(Clone, Copy, Debug)]
struct ReplicationFailure {
    commit: LogIndex,
    led_until: Moment,
}

impl HeadStart {
    pub(super) fn new(election_timeout: Duration, jitter: u8) -> Self {
        Self { election_timeout, jitter, ..Self::default() }
    }

    /// It only moves forward, so a head start runs out even if its reason has ended.
    pub(super) const fn end(&self) -> Moment {
        self.end
    }

    /// `stall` and `steps_down` are the findings of the watchdog.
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
        // Their pre-vote has found a majority, but their vote is slow or split.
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
        let failed_at = self.replication_failure.map(|it| self.end_of_stickiness(it.led_until));
        let timeouts = if deposed_at.is_some() {
            INELIGIBLE_DELAY << self.delay_doublings
        } else if failed_at.is_some() || is_ineligible {
            INELIGIBLE_DELAY
        } else if priority == 0 {
            LOWEST_PRIORITY_DELAY
        } else {
            return;
        };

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
        let has_failed = self.replication_failure.is_some() || stall == Some(Stall::Replication);
        if has_failed && seen.leads() {
            self.replication_failure = Some(ReplicationFailure { commit, led_until: seen.now });
        }
    }

    /// The others take a leader for alive for one more election timeout.
    fn end_of_stickiness(&self, led_until: Moment) -> Moment {
        led_until.after(self.election_timeout)
    }
}
