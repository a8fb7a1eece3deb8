//! What must hold for every group.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write as _};
use std::time::Duration;

use raft_grpc::{Consistency, GroupId, NodeId, NodeStatus, RoleKind, StateMachine};

use super::{SimHosts, TEST_TIMEOUT};
use crate::reference::{self, StateSample};

/// Longer than any timer of a group with the default settings.
const QUIET_TIME: Duration = Duration::from_secs(1);

/// An idle group has a new leader this long after the power of its leader has failed.
const FAILOVER_MAX: Duration = Duration::from_secs(3);

impl<S: StateMachine> SimHosts<S> {
    /// Asserts for each group what [`SimCluster::assert_agreement`](crate::SimCluster::assert_agreement)
    /// does, and that it has one id, which no other group has.
    ///
    /// # Panics
    /// If the check fails, or a voter answers no linearizable read within a minute.
    pub async fn assert_agreement<T: PartialEq + Debug + 'static>(&self, view: fn(&S) -> T) {
        for group in self.groups() {
            let mut samples: Vec<StateSample<T>> = Vec::new();
            for id in self.voters(group) {
                let read =
                    async || Some(self.sample(id, group, Consistency::Linearizable, view).await);
                samples.push(self.retry(&format!("read {group} at {id}"), read).await);
            }
            self.assert_one_lineage(group);
            let make = |boot: &_| self.program.make.borrow_mut()(group, boot);
            reference::compare(&self.journal(group), make, samples, view);
        }
    }

    /// Compares the ids that the group has on all hosts, and has had, with each other and with
    /// those of the other groups.
    pub(super) fn assert_one_lineage(&self, group: GroupId) {
        let has_led = |it: &NodeStatus| it.raft.last.index.0 > 0;
        let ids = self.statuses(group).into_values().filter(has_led).filter_map(|it| it.cluster_id);
        for id in ids {
            let first = *self.program.ids.borrow_mut().entry(group).or_insert(id);
            if first != id {
                self.fail(&format!("{group} has two lineages, with the ids {first} and {id}"));
            }
            let twin = self
                .program
                .ids
                .borrow()
                .iter()
                .find(|it| *it.0 != group && *it.1 == id)
                .map(|it| *it.0);
            if let Some(twin) = twin {
                self.fail(&format!("{group} and {twin} have the same id {id}"));
            }
        }
    }

    fn statuses(&self, group: GroupId) -> BTreeMap<NodeId, NodeStatus> {
        let hosts = self.hosts().into_iter().filter(|&id| !self.host(id).is_stray(group));
        hosts.filter_map(|id| Some((id, self.status(id, group)?))).collect()
    }

    /// Waits until no group sends any message. Then cuts the power of a host, and asserts that its
    /// groups elect other leaders without any request.
    pub(super) async fn assert_idle_groups_fail_over(&self, victim: NodeId) {
        let deadline = self.world.now() + TEST_TIMEOUT;
        loop {
            let before = self.messages.get();
            self.world.sleep(QUIET_TIME).await;
            if self.messages.get() == before {
                break;
            } else if self.world.now() > deadline {
                self.fail("idle groups do not stop sending messages");
            }
        }
        let is_led = |group| {
            let statuses = self.statuses(group);
            let voters = self.voters(group).into_iter().filter_map(|id| statuses.get(&id));
            let leads = |id| statuses.get(&id).is_some_and(|it| it.raft.role == RoleKind::Leader);
            voters.into_iter().all(|it| it.raft.leader.is_some_and(leads))
        };
        if let Some(group) = self.groups().into_iter().find(|&group| !is_led(group)) {
            self.fail(&format!("{group} is idle without a leader"));
        }
        tracing::info!("{victim} loses its power while all groups are idle");
        self.machine(victim).power_off();
        let is_stuck = |&group: &GroupId| self.voters(group).len() > 2 && !is_led(group);
        self.world
            .timeout(FAILOVER_MAX, self.world.until(|| !self.groups().iter().any(is_stuck)))
            .await;
        if let Some(group) = self.groups().into_iter().find(is_stuck) {
            self.fail(&format!("{group} sleeps through the death of its leader {victim}"));
        }
    }

    pub(super) fn assert_no_failure(&self) {
        let journals = self.program.journals.borrow().clone();
        let violation = journals.into_iter().find_map(|(group, journal)| {
            Some(format!("in {group}, {}", journal.lock_records().violation.as_ref()?))
        });
        if let Some(failure) = violation.or_else(|| self.program.failure.get().cloned()) {
            panic!("{failure}");
        }
    }

    /// Panics with this symptom and the view of each host, unless a cause is known.
    pub(super) fn fail(&self, symptom: &str) -> ! {
        self.assert_no_failure();
        let mut views = String::new();
        for &group in self.program.initial_members.borrow().keys() {
            for (id, NodeStatus { raft, joining, founding, .. }) in self.statuses(group) {
                let raft_grpc::Status { role, leader, last, commit, membership, .. } = raft;
                // Writing into a string never fails.
                let _ = write!(
                    views,
                    "\n{group} on {id}: {role} of {leader:?}, log to {last}, committed {commit}, {membership}"
                );
                let _ = joining.map(|why| write!(views, ", joins as {why:?}"));
                let _ = founding.map(|why| write!(views, ", waits: {why}"));
            }
        }
        panic!("{symptom}{views}")
    }
}
