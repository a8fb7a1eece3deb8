//! What must hold while a fault of one node lasts.

use raft_grpc::{NodeId, NodeStatus, StateMachine};

use super::{SimCluster, TEST_TIMEOUT};
use crate::Work;
use crate::lasting::{ProposalAttempts, has_own_trouble};

impl<S: StateMachine> SimCluster<S> {
    /// Holds a fault of one node, more often of the leader, until no caller waits at another node.
    pub(super) async fn hold_fault(&self) {
        self.assert_no_failure();
        let leader = self.find_leader().filter(|_| self.random_in(0..2) == 0);
        let victim = leader.unwrap_or_else(|| self.random_member());
        self.inject_lasting_fault(victim);
        self.sleep_ms(50..100).await; // Earlier proposals have their answers by then.
        self.journal.lock_records().attempts = ProposalAttempts::default();
        self.sleep_ms(250..500).await;
        while self.has_waiting_caller(victim) {
            self.sleep_ms(50..100).await;
        }
    }

    fn inject_lasting_fault(&self, id: NodeId) {
        let machine = self.machine(id);
        match self.random_in(0..6) {
            0 | 1 => self.crash(id),
            2 => self.isolate(id),
            3 => {
                tracing::info!("{id} is paused");
                machine.pause();
            }
            4 => {
                tracing::info!("the state machine of {id} hangs");
                machine.slow_down(Work::Apply, TEST_TIMEOUT..=TEST_TIMEOUT);
            }
            _ => {
                tracing::info!("the disk of {id} hangs");
                machine.slow_down(Work::Sync, TEST_TIMEOUT..=TEST_TIMEOUT);
            }
        }
    }

    /// Fails if a caller at a healthy node has waited for longer than promised.
    fn has_waiting_caller(&self, victim: NodeId) -> bool {
        let Some(others) = self.healthy_majority_without(victim) else { return false };
        let is_waiting = |&id: &NodeId| {
            let waiting = self.journal.lock_records().attempts.is_waiting(id, self.world.now());
            waiting.unwrap_or_else(|pause| {
                if others.iter().any(has_own_trouble) {
                    return false;
                }
                self.fail(&format!("writes at {id} pause for {pause:?} while {victim} has a fault"))
            })
        };
        others.iter().map(|it| it.raft.id).filter(is_waiting).count() > 0
    }

    /// `None` while the members change, or the test has a fault of its own beside that of the run.
    fn healthy_majority_without(&self, victim: NodeId) -> Option<Vec<NodeStatus>> {
        let members = self.members();
        let others = || members.iter().copied().filter(|&id| id != victim);
        let healthy_status = |id| {
            let (machine, status) = (self.machine(id), self.status(id)?);
            let is_healthy = machine.is_running()
                && !others().any(|it| self.world.is_partitioned(&machine, &self.machine(it)))
                && status.log.degraded_until.is_none()
                && status.raft.membership.voters() == members
                && status.raft.membership.is_quorum(|it| others().any(|other| other == it));
            is_healthy.then_some(status)
        };
        others().map(healthy_status).collect()
    }
}
