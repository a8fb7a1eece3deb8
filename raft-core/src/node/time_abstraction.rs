//! Time abstraction: removes time from a node's state, for model checkers, which try every order of
//! events instead of measuring time.
//!
//! With real times, a node would have infinitely many states. But all that matters about a deadline
//! is whether it has passed. So after each step the checker calls [`Node::normalize_time`], which
//! replaces every time in the node by one of a few fixed times:
//!
//! - The clock, and each deadline that has passed, become [`Alarm::ORIGIN`].
//! - Each pending deadline becomes the time of its [`Alarm`]. An alarm stands for one kind of
//!   timer, such as the election timer, and has a fixed time shortly after the origin.
//!
//! To *fire* an alarm, the checker steps the node at that alarm's time. The next normalization sets
//! the clock back, so the checker can try every order in which alarms can fire.

use core::time::Duration;

use super::Node;
use super::role::Role;
use crate::alarm::{Alarm, TimeNormalizer};
use crate::latency::Stopwatch;
use crate::random::Random;

impl Node {
    /// Time abstraction for model checking: sets the clock to [`Alarm::ORIGIN`], and normalizes
    /// every deadline of this node. This also resets the random numbers and the measured latencies.
    ///
    /// `passed` is the alarm that has just fired, or `None` if no time has passed. A deadline up to
    /// that alarm's time has expired, and moves to the origin. Any later deadline moves to the time
    /// of its own [`Alarm`]. So a deadline that the last step has set can expire only in a later
    /// step.
    ///
    /// # Panics
    /// If leases are on. A lease is safe only because of real durations, which this would discard.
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
            // `overtaken` times how long the disk has lacked committed entries. Only a leader acts
            // on that. A node that becomes the leader has all its entries on disk, so in the other
            // roles the timer can be dropped.
            _ => self.overtaken = None,
        }

        match &mut self.role {
            Role::Follower(follower) => follower.reads.normalize_time(normalizer),
            Role::PreCandidate(_) | Role::Candidate(_) => {}
            Role::Leader(leader) => {
                normalizer.normalize_deadline(&mut leader.heartbeat_due, Alarm::Heartbeat);
                // Leases are off, so the times that the leader has noted for one are never used.
                leader.lease.clear();
                leader.round_trip = Stopwatch::default();
                // The next two fields make a leader wait longer for a majority than it takes a
                // single peer to count as silent. With both cleared, the two timeouts are equal,
                // and `Alarm::Quorum` can stand for both.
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
