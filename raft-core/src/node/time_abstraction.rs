//! Time abstraction: removes time from a node's state, for model checkers, which try every order of
//! events instead of measuring time.
//!
//! With time, a node would have infinitely many states, but the order of two points in time matters
//! only in a few places. An [`Alarm`] stands for one kind of timer, and fires at a fixed time of
//! its own, shortly after [`Alarm::ORIGIN`]. [`Node::normalize_time`] sets the clock back to that
//! origin, and moves every deadline that the node remembers: to the origin if it has passed, and
//! else to the time of its alarm. So the caller decides which alarm fires next, without moving any
//! other, and can try every order in which alarms can fire.

use core::time::Duration;

use super::Node;
use super::role::Role;
use crate::alarm::{Alarm, TimeNormalizer};
use crate::latency::Stopwatch;
use crate::random::Random;

impl Node {
    /// Time abstraction for model checking: normalizes every deadline of this node. One that has
    /// expired when `passed` fires, or by [`Alarm::ORIGIN`] if that is `None`, moves to the past;
    /// any other moves to where its [`Alarm`] fires (so a deadline that was set just now expires
    /// only in the next call). This also resets the random numbers and the measured latencies, and
    /// sets the clock to [`Alarm::ORIGIN`].
    ///
    /// # Panics
    /// If leases are on: a lease is made of nothing but time.
    pub fn normalize_time(&mut self, passed: Option<Alarm>) {
        assert!(self.config.lease_clock_drift_ppm.is_none(), "a lease is made of time");
        let expired_up_to = match passed {
            Some(alarm) => alarm.fires_at(),
            None => Alarm::ORIGIN,
        };
        let normalizer = TimeNormalizer { passed: expired_up_to };
        let timeout = self.config.election_timeout;

        self.now = Alarm::ORIGIN;
        self.random = Random::new(0);
        normalizer.normalize_deadline(&mut self.sticky_until, Alarm::Stickiness);
        normalizer.normalize_deadline(&mut self.election_deadline, Alarm::Election);
        normalizer.normalize_deadline(&mut self.campaigns_from, Alarm::Election);
        for read in &mut self.min_index_reads {
            read.normalize_time(normalizer);
        }
        self.snapshots.normalize_time(normalizer, timeout);
        self.outbox.normalize_time(normalizer, timeout);

        // The measured latencies can be forgotten. A latency only moves a deadline, and the caller
        // tries each deadline at every step anyway.
        self.backoff.normalize_time();
        self.commit_time = Stopwatch::default();
        self.former_commit_time = Duration::ZERO;
        self.commit_time_expiry = Alarm::ORIGIN;
        match (&self.role, &mut self.overtaken) {
            (Role::Leader(_), Some(overtaken)) => overtaken.normalize_time(normalizer, timeout),
            // `overtaken` notes that the disk lacks committed entries. Only a leader acts on that,
            // and a new leader has all its entries on disk, so the other roles can forget it.
            _ => self.overtaken = None,
        }

        match &mut self.role {
            Role::Follower(follower) => follower.reads.normalize_time(normalizer),
            Role::PreCandidate(_) | Role::Candidate(_) => {}
            Role::Leader(leader) => {
                normalizer.normalize_deadline(&mut leader.heartbeat_due, Alarm::Heartbeat);
                leader.lease.clear();
                leader.round_trip = Stopwatch::default();
                // Without these two extensions, the leader steps down as soon as a majority counts
                // as silent. So `Alarm::Quorum` alone stands for both timeouts.
                leader.quorum_timeout_min = Duration::ZERO;
                leader.excused_until = Alarm::ORIGIN;
                if let Some(transfer) = &mut leader.transfer {
                    normalizer.normalize_deadline(&mut transfer.deadline, Alarm::Transfer);
                }
                for peer in &mut leader.peers {
                    peer.normalize_time(normalizer, timeout);
                }
            }
        }
        self.debug_check_invariants();
    }
}
