//! Duties of a leader that take time to check: it refuses a membership change that depends on
//! voters that do not answer, and it steps down if its disk hangs.

use std::time::Duration;

use raft_core::{Instant, LogIndex, Membership, NodeId, RoleKind, Status, Term};

use super::Simulation;
use crate::machine::Workload;

/// One sync of up to this time deposes no leader.
pub(super) const TOLERATED_STALL: Duration = Duration::from_secs(2);

/// Entries that a leader has committed, and that its own disk lacks.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingWrites {
    /// The life of the node, and its term.
    of: (u64, Term),
    /// The durable index when this was recorded.
    durable: LogIndex,
    /// That time, by the clock of the node.
    since: Instant,
}

impl<W: Workload> Simulation<W> {
    /// The leader must have heard a majority of the target's voters recently, or nothing could be
    /// committed any more.
    pub(super) fn check_change_has_live_quorum(&self, leader: NodeId, target: &Membership) {
        // With the slowest clocks an election timeout lasts twice as long.
        let lately = self.max_election_timeout() * 3;
        let heard = |&&id: &&NodeId| {
            // An idle leader relies on its failure detector.
            let last = self.heard.get(&(leader, id)).max(self.cluster.woken_at.get(&leader));
            id == leader || last.is_some_and(|&last| self.cluster.now.since(last) <= lately)
        };
        let (voters, living) =
            (target.voters().len(), target.voters().iter().filter(heard).count());
        assert!(living * 2 > voters, "{leader} takes on {target}: only {living} voters answer");
    }

    /// Records the unfinished writes of a leader after a poll, which has passed all its writes to
    /// the disk.
    pub(super) fn track_pending_writes(&mut self, id: NodeId) {
        if self.cluster.node(id).role().0 != RoleKind::Leader {
            self.unfinished.remove(&id);
            return;
        }
        let Status { term, durable, commit, .. } = self.cluster.node(id).status();
        let of = (self.boot_count(id), term);
        let same = |it: &PendingWrites| it.of == of && it.durable == durable;
        if durable >= commit {
            self.unfinished.remove(&id);
        } else if !self.unfinished.get(&id).is_some_and(same) {
            let since = self.cluster.clock(id);
            self.unfinished.insert(id, PendingWrites { of, durable, since });
        }
    }

    /// When its timer expires, a leader must step down if its disk has hung with entries that are
    /// committed without it: for a tolerated stall, and then for an election timeout and three commits.
    pub(super) fn check_disk_stall_step_down(&mut self, id: NodeId) {
        let Some(&PendingWrites { of, durable, since }) = self.unfinished.get(&id) else { return };
        if self.unpolled.contains(&id) {
            return; // Only its next poll shows how long the latest commit took.
        }
        let timeout = self.stretched_election_timeout(id);
        let patience = TOLERATED_STALL + timeout.max(self.delays(id).commit * 3);
        let hangs = self.cluster.clock(id).since(since) >= patience;
        if !hangs || self.cluster.node(id).role().0 != RoleKind::Leader {
            return;
        }
        let now = self.cluster.node(id).status();
        let same = of == (self.boot_count(id), now.term) && now.durable == durable;
        assert!(!same, "{id} leads on with a disk that hangs");
    }
}
