//! The operators: they add and remove members, transfer leadership, and take snapshots. They
//! replace a node that has lost its disk.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::{Entry, Envelope, LogIndex, LogPosition, Membership, NodeId, Payload};

use super::{SimEvent, Simulation};
use crate::cluster::{DriverCall, n};
use crate::kinds::{Kind, Moment};
use crate::machine::Workload;
use crate::storage::Storage;
use crate::storage::shipping::WalStore;
use crate::transcript;

/// The maximum number of nodes at a time.
pub(super) const NODES_MAX: usize = 8;

impl<W: Workload> Simulation<W> {
    pub(super) fn run_operator_action(&mut self) {
        if !self.chaos {
            return;
        }
        let busy = self.options.churn > 0.5;
        let often =
            if busy { self.max_election_timeout() / 2 } else { self.options.operator_interval };
        let wait = self.random_delay(often.min(self.options.operator_interval) * 2);
        self.schedule(wait, SimEvent::Operator);
        if !self.may_inject_fault() {
            return;
        }
        self.call_as_driver();
        if self.random.f64() < self.options.churn {
            return self.churn_membership();
        }
        if self.random.u8(..64) == 0 {
            return if self.random.bool() {
                self.change_all_addresses();
            } else {
                self.bootstrap_rival_cluster();
            };
        }
        match self.random.u8(..8) {
            0 => drop(self.add_node()),
            1 => self.destroy_non_members(),
            2..=4 => self.request_random_membership(),
            5 => self.transfer_leadership(),
            6 => {
                if let Some(id) = self.pick_running_node() {
                    self.take_snapshot(id);
                }
            }
            _ => self.wipe_or_damage_disk(),
        }
    }

    fn call_as_driver(&mut self) {
        let (Some(id), Some(peer)) = (self.pick_running_node(), self.pick_running_node()) else {
            return;
        };
        let time = self.random_delay(self.options.election_timeout / 2);
        let call = match self.random.u8(..10) {
            0 => DriverCall::StepDown,
            1 => DriverCall::PostponeCampaign(time * 4),
            2 => DriverCall::StretchTimeouts(time),
            3 => DriverCall::Prefer(peer, self.random.u16(..3)),
            4 => DriverCall::AssumeSnapshotLength(self.random.u64(..1000)),
            5 => DriverCall::Trim,
            6 => DriverCall::PostponeQuorumCheck(time * 4),
            // Only after a poll does a node know whether it is idle.
            _ if self.unpolled.contains(&id) => return,
            _ => DriverCall::Sleep,
        };
        self.trace(|| format!("the driver of {id} calls {call:?}"));
        self.cluster.call_as_driver(id, call);
        self.poll_soon(id);
    }

    pub(super) fn pick_running_node(&mut self) -> Option<NodeId> {
        let up: Vec<NodeId> =
            self.cluster.ids().into_iter().filter(|&id| self.is_running(id)).collect();
        (!up.is_empty()).then(|| up[self.random.usize(..up.len())])
    }

    pub(super) fn take_snapshot(&mut self, id: NodeId) {
        if !self.is_running(id) {
            return;
        }
        if let Some(snapshot) = self.cluster.take_snapshot(id) {
            self.report.cuts += 1;
            self.without_snapshot.remove(&id);
            self.trace(|| format!("{id} cuts snapshot {snapshot}"));
            if !self.inject_at_fault_point(id, Moment::SnapshotCut) {
                self.poll_soon(id);
            }
        }
    }

    pub(super) fn add_node(&mut self) -> Option<NodeId> {
        if self.cluster.members.len() >= NODES_MAX {
            return None;
        }
        let (reuses, which) = (self.random.f64() < self.options.reuse, self.random.usize(..));
        let old = self.retired.iter().nth(which % self.retired.len().max(1)).copied();
        let id = old.filter(|_| reuses).unwrap_or_else(|| self.next_node_id());
        self.add_node_with_id(id);
        Some(id)
    }

    /// A node number that was never used before.
    pub(super) fn next_node_id(&mut self) -> NodeId {
        self.next_id += 1;
        n(self.next_id - 1)
    }

    /// Starts a new node, perhaps under the number of a removed one.
    fn add_node_with_id(&mut self, id: NodeId) {
        if self.retired.remove(&id) {
            self.count_fault(Kind::NumberReused);
            // The process that had the number has ended, so its connections are closed.
            let concerns = |it: &Envelope| it.from == id || it.to == id;
            self.agenda.retain(|happening| match happening {
                SimEvent::Deliver(it) | SimEvent::Late(it, _) => !concerns(it),
                _ => true,
            });
            self.trouble.recorded.retain(|it| !concerns(it));
            // A paused node still reads what has arrived before.
            for waiting in self.trouble.held.values_mut().flatten() {
                if let SimEvent::Deliver(envelope) = waiting
                    && envelope.from == id
                {
                    *waiting = SimEvent::FromFormerNode(envelope.clone(), self.cluster.origin(id));
                }
            }
            self.heard.retain(|(one, other), _| *one != id && *other != id);
        }
        self.trace(|| format!("{id} joins"));
        let drift = self.random_drift();
        self.cluster.add_with_drift(id, drift);
        self.open_endpoint(id);
    }

    /// Removes a node and its disk for good.
    pub(super) fn destroy_node(&mut self, id: NodeId) {
        let disk = self.cluster.destroy(id);
        self.report.disks.count_disk(disk);
        self.paused.remove(&id);
        self.trouble.held.remove(&id);
        self.unpolled.remove(&id);
        self.without_snapshot.remove(&id);
        self.doors.remove(&id);
        self.setups.remove(&id);
        self.retired.insert(id);
    }

    /// Gives a node up that will not come back, and starts another one to replace it, as an
    /// operator would.
    pub(super) fn destroy_and_replace(&mut self, id: NodeId) {
        self.destroy_node(id);
        if self.random.f64() < self.options.reuse {
            self.add_node_with_id(id);
            self.schedule(Duration::ZERO, SimEvent::Replace(id, id));
        } else if let Some(new) = self.add_node() {
            self.schedule(Duration::ZERO, SimEvent::Replace(id, new));
        }
    }

    /// Requests the replacement of `old` by `new`, again and again until it is done.
    pub(super) fn replace_member(&mut self, old: NodeId, new: NodeId) {
        if let Some(leader) = self.pick_leader() {
            let now = self.cluster.node(leader).status().membership;
            if old == new {
                if self.advance_rejoin(leader, old, &now) {
                    return;
                }
                let wait = self.random_delay(self.max_election_timeout() * 2);
                return self.schedule(wait, SimEvent::Replace(old, new));
            }
            if !now.contains(old) || !self.cluster.members.contains_key(&new) {
                if now.contains(new) {
                    self.count_fault(Kind::ReAdded);
                }
                return;
            }
            let without = now.target().without(old);
            let target = if self.random.bool() {
                without.map(|it| it.with_voter(new))
            } else {
                without.and_then(|it| it.with_learner(new))
            };
            if let Ok(target) = target {
                self.request_membership_change(leader, &target, None);
            }
        }
        let wait = self.random_delay(self.max_election_timeout() * 2);
        self.schedule(wait, SimEvent::Replace(old, new));
    }

    /// Takes the next step in replacing the former node with this number by the new one. Returns
    /// true if that is done.
    fn advance_rejoin(&mut self, leader: NodeId, id: NodeId, now: &Membership) -> bool {
        let Some(member) = self.cluster.members.get(&id) else { return true };
        let is_meant = now.directory(id) == member.directory;
        if is_meant && now.is_voter(id) {
            self.count_fault(Kind::BackUnderItsNumber);
            return true;
        }
        let now = now.target();
        let target = match (is_meant, now.contains(id)) {
            (true, _) => Ok(now.with_voter(id)),
            (false, true) => now.without(id),
            (false, false) => now.with_learner(id),
        };
        if let Ok(target) = target {
            self.request_membership_change(leader, &target, None);
        }
        false
    }

    /// Removes nodes for good that are in no configuration any more.
    fn destroy_non_members(&mut self) {
        let mut needed: BTreeSet<NodeId> = BTreeSet::new();
        for id in self.cluster.ids() {
            if self.cluster.is_up(id) {
                needed.extend(self.cluster.node(id).status().membership.nodes());
            }
        }
        let down = self.cluster.ids().into_iter().any(|id| !self.cluster.is_up(id));
        if down {
            return; // A node that is down may still need other nodes.
        }
        for id in self.cluster.ids() {
            if !needed.contains(&id) && self.random.bool() {
                self.trace(|| format!("{id} goes"));
                self.cluster.stop(id);
                self.destroy_node(id);
            }
        }
    }

    /// Asks a leader, or a node that believes it is one, for a membership change: of one node, or
    /// to any members.
    pub(super) fn request_random_membership(&mut self) {
        let Some(leader) = self.pick_leader() else { return };
        let status = self.cluster.node(leader).status();
        let now = status.membership;
        let ids = self.cluster.ids();
        let one = ids[self.random.usize(..ids.len())];
        let target = match self.random.u8(..5) {
            0 => Ok(now.with_voter(one)),
            1 => now.with_learner(one),
            2 => now.without(one),
            _ => {
                let mut voters: Vec<NodeId> = Vec::new();
                let mut learners = Vec::new();
                for &id in &ids {
                    match self.random.u8(..4) {
                        0 => learners.push(id),
                        1 => {}
                        _ => voters.push(id),
                    }
                }
                Membership::from_parts(voters, [], learners)
            }
        };
        let Ok(target) = target else { return };
        let expected = self.random.bool().then_some(status.membership_index);
        self.request_membership_change(leader, &target, expected);
    }

    /// Asks a leader for these members. Returns whether it accepted the change.
    pub(super) fn request_membership_change(
        &mut self,
        leader: NodeId,
        target: &Membership,
        expected: Option<LogIndex>,
    ) -> bool {
        let target = &self.with_directory_ids(leader, &self.demote_unready_voters(target.clone()));
        let taken = self.cluster.change(leader, target, expected);
        self.report.changes_taken += u64::from(taken.is_ok());
        self.trace(|| {
            format!(
                "{leader} is asked for the members {target}: {}",
                transcript::format_result(&taken)
            )
        });
        if taken.is_ok() {
            self.set_member_addresses(leader, target);
            self.check_change_has_live_quorum(leader, target);
        }
        self.poll_soon(leader);
        taken.is_ok()
    }

    pub(super) fn transfer_leadership(&mut self) {
        let Some(leader) = self.pick_leader() else { return };
        let ids = self.cluster.ids();
        let to = self.random.bool().then(|| ids[self.random.usize(..ids.len())]);
        let taken = self.cluster.transfer(leader, to);
        self.report.transfers += u64::from(taken.is_ok());
        self.trace(|| format!("{leader} is to hand over: {}", transcript::format_result(&taken)));
        self.poll_soon(leader);
        // The old leader may not receive the messages of the next moments.
        if taken.is_ok() && self.random.f64() < self.options.attack_new_leader {
            let wait = self.random_delay(self.options.delay_max * 4);
            self.schedule(wait, SimEvent::Deafen(leader));
        }
    }

    /// Loses a disk with all its data, or damages it.
    pub(super) fn wipe_or_damage_disk(&mut self) {
        match self.random.u8(..5) {
            0 | 1 => {}
            2 => return self.inject_bit_rot(),
            _ => return self.inject_file_fault(),
        }
        let Some(victim) = self.pick_disk_victim() else { return };
        self.trace(|| format!("{victim} is lost with its disk"));
        self.report.disks.disks_lost += 1;
        if self.cluster.is_up(victim) {
            self.cluster.stop(victim);
        }
        self.destroy_and_replace(victim);
    }

    /// Chooses a node whose disk may be damaged. This happens to one node at a time, and only if
    /// others have all its committed entries: no protocol could survive more.
    pub(super) fn pick_disk_victim(&mut self) -> Option<NodeId> {
        if self.cluster.checker.committed.is_empty() {
            return None; // The bootstrap needs all initial members.
        }
        if self.has_unrepaired_data_loss() {
            return None;
        }
        let ids = self.cluster.ids();
        let victim = *ids.get(self.random.usize(..ids.len().max(1)))?;
        if self.possible_configurations().iter().any(|open| open.voters().len() < 3) {
            return None;
        }
        // Every committed entry must be on at least two other disks.
        let spread = |position: LogPosition| {
            let others = ids.iter().filter(|&&id| id != victim);
            let holds = |&&id: &&NodeId| self.cluster.members[&id].disk.durable().holds(position);
            others.filter(holds).count() >= 2
        };
        let committed = self.cluster.checker.committed.last();
        committed.is_none_or(|entry| spread(entry.position())).then_some(victim)
    }

    /// Whether some disk lacks entries that its node may have acknowledged, or some member is lost
    /// for good.
    pub(super) fn has_unrepaired_data_loss(&self) -> bool {
        let members = &self.cluster.members;
        let wanting = |disk: &WalStore| {
            let durable = disk.durable();
            disk.has_undetected_damage() || durable.last() < durable.lost
        };
        members.values().any(|member| wanting(&member.disk))
            || self
                .possible_configurations()
                .iter()
                .any(|open| open.nodes().any(|id| self.cluster.disk_of(open, id).is_none()))
    }

    /// The last committed configuration, and all later ones in any log, which may still be
    /// committed.
    pub(super) fn possible_configurations(&self) -> Vec<Membership> {
        let (index, last) = self.committed_configuration();
        let mut open = vec![last];
        for member in self.cluster.members.values() {
            let on_disk = member.disk.durable().entries.iter().chain(member.disk.pending());
            let on_disk = on_disk.filter_map(configuration_of);
            open.extend(on_disk.filter(|(at, _)| *at > index).map(|(_, membership)| membership));
            if let Some(node) = &member.node {
                let entries = (index.0 + 1..=node.status().last.index.0).map(LogIndex);
                let in_memory =
                    entries.filter_map(|index| node.entry(index).and_then(configuration_of));
                open.extend(in_memory.map(|(_, membership)| membership));
            }
        }
        open.dedup();
        open
    }

    /// The latest committed configuration, with its index.
    pub(super) fn committed_configuration(&self) -> (LogIndex, Membership) {
        let last = self.cluster.checker.committed.iter().rev().find_map(configuration_of);
        last.unwrap_or_else(|| (LogIndex(0), self.cluster.membership.clone()))
    }
}

fn configuration_of(entry: &Entry) -> Option<(LogIndex, Membership)> {
    match &entry.payload {
        Payload::Membership(membership) => Some((entry.index, membership.clone())),
        Payload::Noop | Payload::Command(_) => None,
    }
}
