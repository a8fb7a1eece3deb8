//! What must hold while a fault of one host lasts.

use std::time::Duration;

use raft_grpc::{Consistency, GroupId, NodeId, ReadError, StateMachine};

use super::faults::HostFault;
use super::{SimHosts, TEST_TIMEOUT};
use crate::lasting::{ProposalAttempts, has_own_trouble};

/// So many proposals without an answer show that a group is down, and not that its clients only read.
const PROPOSALS_MIN: u64 = 20;

/// The ten seconds for which an ended group waits for its snapshot, and a margin.
const CLOSING_MAX: Duration = Duration::from_secs(12);

impl<S: StateMachine> SimHosts<S> {
    /// Holds a fault until each group that has a majority without the victim has taken a write,
    /// and no caller waits at a healthy host.
    pub(super) async fn hold_fault(&self, victim: NodeId, fault: HostFault) {
        self.inject(victim, fault);
        self.sleep_ms(300..600).await; // Earlier proposals have ended by then.
        let progress = |group| {
            let proposals = self.proposals.borrow().get(&group).copied().unwrap_or_default();
            (group, self.journal(group).lock_records().acknowledged, proposals)
        };
        let has_majority = |group: &GroupId| {
            self.voters(*group).len() > 2 || !self.voters(*group).contains(&victim)
        };
        let mut waiting =
            Vec::from_iter(self.groups().into_iter().filter(has_majority).map(progress));
        for &(group, ..) in &waiting {
            self.journal(group).lock_records().attempts = ProposalAttempts::default();
        }
        let deadline = self.world.now() + TEST_TIMEOUT / 2;
        while !waiting.is_empty()
            && !self.proposals.borrow().is_empty()
            && self.world.now() < deadline
        {
            self.sleep_ms(100..200).await;
            waiting.retain(|it| {
                self.has_waiting_caller(it.0, victim, fault) || progress(it.0).1 == it.1
            });
        }
        // This much holds for any settings, and for sessions that write rarely.
        waiting.retain(|it| progress(it.0).1 == it.1);
        if let Some((group, ..)) =
            waiting.iter().find(|it| progress(it.0).2 >= it.2 + PROPOSALS_MIN)
        {
            self.fail(&format!("{group} takes no write while {victim} has the fault {fault:?}"));
        }
        if fault == HostFault::FailedDisk && self.host(victim).troubles().has_failed.get() {
            self.sleep_ms(500..600).await;
            for group in self.groups() {
                if self.takes_requests(victim, group).await {
                    self.fail(&format!("{group} outlives the disk of {victim}"));
                }
            }
            let deadline = self.world.now() + CLOSING_MAX;
            for group in self.groups() {
                while self.status(victim, group).is_some() {
                    if self.world.now() > deadline {
                        self.fail(&format!("{group} never reports the failed disk of {victim}"));
                    }
                    self.sleep_ms(100..200).await;
                }
            }
        }
        self.heal();
    }

    /// Fails if a caller at a healthy host has waited for longer than promised.
    fn has_waiting_caller(&self, group: GroupId, victim: NodeId, fault: HostFault) -> bool {
        let others = self.servers(group).into_iter().filter(|&id| id != victim);
        let others = Vec::from_iter(others.filter_map(|id| self.status(id, group)));
        let leads = self.status(victim, group).is_some_and(|it| it.raft.leader == Some(victim));
        let is_connected = |id| self.are_connected(group, id, victim);
        let has_follower =
            others.iter().any(|it| it.raft.leader == Some(victim) && is_connected(it.raft.id));
        let lacks_link = |id| match fault {
            HostFault::OneWayCut => {
                leads && self.world.is_partitioned(&self.machine(id), &self.machine(victim))
            }
            // A handshake is a large packet, so a connection that has ended stays down. To the leader
            // that host looks dead, and it may go on with another one.
            HostFault::LargePacketsLost => leads && has_follower && !is_connected(id),
            _ => false,
        };
        let is_waiting = |&id: &NodeId| {
            let waiting =
                self.journal(group).lock_records().attempts.is_waiting(id, self.world.now());
            waiting.unwrap_or_else(|pause| {
                if others.iter().any(has_own_trouble) || self.has_second_fault(group, victim) {
                    return false;
                }
                self.fail(&format!("writes to {group} at {id} pause for {pause:?} while {victim} has the fault {fault:?}"))
            })
        };
        let healthy = others.iter().map(|it| it.raft.id).filter(|&id| !lacks_link(id));
        self.has_default_timeouts && healthy.filter(is_waiting).count() > 0
    }

    /// Whether small messages pass both ways between two hosts.
    fn are_connected(&self, group: GroupId, one: NodeId, other: NodeId) -> bool {
        [(one, other), (other, one)].into_iter().all(|(from, to)| {
            let mut links = self.status(from, group).into_iter().flat_map(|it| it.peers);
            links.any(|it| it.id == to && it.connected)
        })
    }

    /// Whether the test has stopped or cut off another voter.
    fn has_second_fault(&self, group: GroupId, victim: NodeId) -> bool {
        let others = || self.voters(group).into_iter().filter(|&id| id != victim);
        others().any(|id| {
            let machine = self.machine(id);
            !machine.is_running()
                || self.status(id, group).is_none()
                || others().any(|it| self.world.is_partitioned(&machine, &self.machine(it)))
        })
    }

    /// A group that has ended keeps its handle while it waits for a snapshot that is slow or hangs.
    async fn takes_requests(&self, id: NodeId, group: GroupId) -> bool {
        if self.status(id, group).is_none() {
            return false;
        }
        let read = self.query(id, group, Consistency::Linearizable, |_| ());
        let answer = self.world.timeout(Duration::from_millis(10), read).await;
        answer != Some(Err(ReadError::ShuttingDown))
    }
}
