//! Duties of a leader that take time to check: it refuses a membership change that depends on
//! voters that do not answer, and it steps down if its disk hangs or stays behind.

use std::time::Duration;

use raft_core::{Input, Instant, LogIndex, Membership, NodeId, RoleKind, Status, Term};

use super::Simulation;
use crate::machine::Workload;

/// One sync of up to this time deposes no leader.
pub(super) const TOLERATED_STALL: Duration = Duration::from_secs(2);

/// Entries that a leader has committed, and that its own disk lacks.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingWrites {
    /// The boot of the node, and its term.
    of: (u64, Term),
    /// The durable index, and since when it has stood there. All times are by the clock of the node.
    durable: (LogIndex, Instant),
    /// A commit index that the disk has not reached, and since when it is known.
    goal: (LogIndex, Instant),
    /// The longest disk timeout since then.
    timeout_max: Duration,
    /// Since when the node has found its disk overtaken at each receipt.
    late_since: Option<Instant>,
}

impl<W: Workload> Simulation<W> {
    /// The leader must have heard a majority of the target's voters recently, or nothing could be
    /// committed any more.
    pub(super) fn check_change_has_live_quorum(&self, leader: NodeId, target: &Membership) {
        // With the slowest clocks an election timeout lasts twice as long.
        let lately = self.max_election_timeout() * 3;
        let heard = |&&id: &&NodeId| id == leader || self.has_heard(leader, id, lately);
        let (voters, living) =
            (target.voters().len(), target.voters().iter().filter(heard).count());
        assert!(living * 2 > voters, "{leader} takes on {target}: only {living} voters answer");
    }

    /// Whether a leader has heard a peer within this time, or may assume so: an idle leader relies on
    /// its failure detector.
    pub(super) fn has_heard(&self, leader: NodeId, peer: NodeId, within: Duration) -> bool {
        let last = self.heard.get(&(leader, peer)).max(self.cluster.woken_at.get(&leader));
        last.is_some_and(|&last| self.cluster.now.since(last) <= within)
    }

    /// Records the unfinished writes of a leader after a poll, which has passed all its writes to
    /// the disk.
    pub(super) fn track_pending_writes(&mut self, id: NodeId) {
        if self.cluster.node(id).role().0 != RoleKind::Leader {
            self.unfinished.remove(&id);
            return;
        }
        let Status { term, durable, commit, .. } = self.cluster.node(id).status();
        if durable >= commit {
            self.unfinished.remove(&id);
            return;
        }
        let (of, now) = ((self.boot_count(id), term), self.cluster.clock(id));
        let timeout_max = self.disk_timeout(id);
        let new = PendingWrites {
            of,
            durable: (durable, now),
            goal: (commit, now),
            timeout_max,
            late_since: None,
        };
        let known = self.unfinished.entry(id).or_insert(new);
        if known.of != of {
            *known = new;
        } else if durable >= known.goal.0 {
            *known = PendingWrites { late_since: known.late_since, ..new };
        } else if durable != known.durable.0 {
            known.durable = new.durable;
        }
        known.timeout_max = known.timeout_max.max(timeout_max);
    }

    /// Passes a receipt to a node, and notes whether its disk is late again.
    pub(super) fn deliver_receipt(&mut self, id: NodeId, receipt: Input) {
        let now = self.cluster.clock(id);
        let is_late = self.cluster.node(id).is_disk_overtaken(now);
        self.cluster.step(id, receipt);
        if let Some(known) = self.unfinished.get_mut(&id) {
            let Status { durable, commit, .. } = self.cluster.node(id).status();
            let stays_behind = is_late && durable < commit;
            known.late_since = known.late_since.or(Some(now)).filter(|_| stays_behind);
        }
    }

    /// The time in which a disk must store what the others have: an election timeout and three commits.
    pub(super) fn catch_up_timeout(&mut self, id: NodeId) -> Duration {
        self.stretched_election_timeout(id).max(self.delays(id).commit * 3)
    }

    /// The same for a node's own disk, where one quick commit does not yet show that slowness has ended.
    fn disk_timeout(&mut self, id: NodeId) -> Duration {
        self.catch_up_timeout(id).max(TOLERATED_STALL.min(self.delays(id).former_commit * 3))
    }

    /// When its timer expires, a leader must step down if its disk has been overtaken for longer than
    /// a tolerated stall.
    pub(super) fn check_disk_stall_step_down(&mut self, id: NodeId) {
        let (node, now) = (self.cluster.node(id), self.cluster.clock(id));
        let (RoleKind::Leader, term) = node.role() else { return };
        let stall = u64::try_from(TOLERATED_STALL.as_nanos()).expect("a short time");
        let before_stall = Instant::from_nanos(now.as_nanos().saturating_sub(stall));
        assert!(!node.is_disk_overtaken(before_stall), "{id} leads on, and knows it is overtaken");
        let Some(&known) = self.unfinished.get(&id) else { return };
        if known.of != (self.boot_count(id), term) || self.unpolled.contains(&id) {
            return; // Only its next poll shows how long the latest commit took.
        }
        let is_overtaken = node.is_disk_overtaken(now);
        let timeout = self.disk_timeout(id);
        let (stands_for, allowance) = (now.since(known.durable.1), TOLERATED_STALL + timeout);
        assert!(stands_for < allowance, "{id} leads on with a disk that hangs");
        // The node's own goal can be an earlier one. If the disk reaches that in time, a new stall is
        // tolerated; if later, the next goal still gets its timeout.
        let misses_goal = now.since(known.goal.1) >= known.timeout_max + allowance;
        assert!(!misses_goal || stands_for < timeout, "{id} leads on with a disk that creeps");
        let is_steady = known.late_since.is_some_and(|since| now.since(since) >= allowance);
        assert!(!is_steady || !is_overtaken, "{id} leads on with a disk that is always late");
    }
}
