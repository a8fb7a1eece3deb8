//! Fault points: the moments at which a crash, a pause or a lost message does most harm. Each seed
//! chooses some of them, and the probability of a fault.

use std::time::Duration;

use raft_core::{Envelope, Event, Ignored, Message, NodeId};

use super::{SimEvent, Simulation};
use crate::kinds::{Kind, Moment};
use crate::machine::Workload;

impl<W: Workload> Simulation<W> {
    /// Finds such moments in the output of a node, and may cause a fault at one of them. Returns
    /// true if none of the node's messages leave it.
    pub(super) fn inject_faults_on_output(
        &mut self,
        id: NodeId,
        events: &[Event],
        messages: &[Envelope],
    ) -> bool {
        if !self.chaos {
            return false;
        }
        let said = messages.iter().filter_map(|envelope| match &envelope.message {
            Message::TimeoutNow => Some(Moment::TimeoutNowSent),
            Message::ReadIndex { .. } => Some(Moment::ReadRoundOpen),
            _ => None,
        });
        let mut moments: Vec<Moment> = said.collect();
        moments.dedup();
        for event in events {
            moments.extend(self.fault_point_of(id, event));
            match event {
                Event::SnapshotDownloadStarted { .. } => self.schedule_membership_change(),
                Event::DiskEpochChanged { peer, disk_epoch } => {
                    self.send_ack_from_old_disk(id, *peer, *disk_epoch);
                }
                _ => {}
            }
        }
        let mut silent = false;
        for moment in moments {
            silent |= self.inject_at_fault_point(id, moment);
        }
        silent
    }

    fn fault_point_of(&self, id: NodeId, event: &Event) -> Option<Moment> {
        Some(match event {
            Event::MembershipChanged { membership, .. } if membership.is_joint() => {
                Moment::JointBegun
            }
            Event::MembershipChanged { .. } => Moment::JointEnded,
            Event::TransferStarted { .. } => Moment::TransferStarted,
            Event::Committed { .. } if self.cluster.node(id).status().membership.is_joint() => {
                Moment::JointCommitted
            }
            Event::Committed { .. } => Moment::Committed,
            Event::Compacted { .. } => Moment::Compacted,
            Event::SnapshotDownloadStarted { .. } => Moment::SnapshotFetched,
            Event::SnapshotInstalled { .. } => Moment::SnapshotInstalled,
            Event::Promoting { .. } => Moment::Promoting,
            Event::DiskEpochChanged { .. } => Moment::DiskEpochChanged,
            Event::Ignored { why: Ignored::LeaderIsAlive, .. } => Moment::VoteRefused,
            _ => return None,
        })
    }

    /// May crash, pause or silence the node at this moment. Returns true if none of its current
    /// messages leave it.
    pub(super) fn inject_at_fault_point(&mut self, id: NodeId, moment: Moment) -> bool {
        let (chance, seed) = (self.random.f64(), self.random.u64(..));
        let likely = self.options.fault_probability * moment.weight();
        let chosen = self.options.fault_points.contains(&moment);
        if !self.chaos || !chosen || chance >= likely || !self.may_inject_fault_with_seed(seed) {
            return false;
        }
        *self.report.moments.entry(moment).or_default() += 1;
        self.trace(|| format!("{id}: {}", moment.name()));
        let boot = self.cluster.members[&id].boots;
        // The following draws use their own random numbers, so that nothing else depends on them.
        let outer = std::mem::replace(&mut self.random, fastrand::Rng::with_seed(seed));
        let silent = match self.random.u8(..7) {
            0 | 1 => {
                self.schedule(Duration::ZERO, SimEvent::Crash(id, boot));
                true
            }
            2 => {
                self.schedule(Duration::ZERO, SimEvent::Crash(id, boot));
                false
            }
            3 => {
                let wait =
                    self.random_delay(self.options.delay_max.saturating_add(self.options.sync_max));
                self.schedule(wait, SimEvent::Crash(id, boot));
                false
            }
            4 => {
                self.crash_and_restart_fast(id, boot);
                true
            }
            5 => {
                self.schedule(Duration::ZERO, SimEvent::Pause(id));
                self.random.bool()
            }
            _ => {
                let others = self.cluster.ids().into_iter().filter(|&to| to != id);
                let links: Vec<_> = others.map(|to| (id, to)).collect();
                self.block_links_briefly(&links);
                true
            }
        };
        self.random = outer;
        silent
    }

    /// Crashes a node and restarts it before any other node has noticed. Then it receives its last
    /// message again.
    fn crash_and_restart_fast(&mut self, id: NodeId, boot: u64) {
        self.count_fault(Kind::BackAtOnce);
        self.schedule(Duration::ZERO, SimEvent::Crash(id, boot));
        let wait = self.random_delay(self.options.election_timeout / self.options.heartbeats / 2);
        self.schedule(wait, SimEvent::Restart(id));
        if let Some(envelope) = self.trouble.hearing.clone().filter(|it| it.to == id) {
            let wait = wait + self.random_delay(Duration::from_millis(1));
            self.schedule(wait, SimEvent::Deliver(envelope));
        }
    }

    /// Lets an operator request a membership change at this moment.
    fn schedule_membership_change(&mut self) {
        let (chance, seed) = (self.random.u8(..4), self.random.u64(..));
        if chance > 0 || !self.chaos || !self.may_inject_fault_with_seed(seed) {
            return;
        }
        let outer = std::mem::replace(&mut self.random, fastrand::Rng::with_seed(seed));
        self.schedule(Duration::ZERO, SimEvent::Change);
        self.random = outer;
    }

    /// Requests the change; counts it if a leader accepts it.
    pub(super) fn reconfigure_during_snapshot(&mut self) {
        let before = self.report.changes_taken;
        self.request_random_membership();
        if self.report.changes_taken > before {
            self.count_fault(Kind::ChangeDuringSnapshot);
        }
    }
}
