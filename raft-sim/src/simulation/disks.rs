//! The disks of the simulation and their faults: power cuts in the middle of an operation, errors,
//! full disks, slow syncs, rot. Also the reactions of drivers and operators.

use std::time::Duration;

use raft_core::{Input, LogPosition, NodeId, RoleKind};
use raft_wal::Repair;
use raft_wal::sim::{Fault, FaultRule, Operation};

use super::leader_checks::TOLERATED_STALL;
use super::{SimEvent, Simulation};
use crate::kinds::{Kind, Moment};
use crate::machine::Workload;
use crate::storage::Storage;
use crate::storage::shipping::{StoreProgress, WalStore};
use crate::transcript;

impl<W: Workload> Simulation<W> {
    fn disk(&mut self, id: NodeId) -> &mut WalStore {
        &mut self.cluster.members.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}")).disk
    }

    /// Lets the log work on its queue. The node gets the receipts when the disk is done.
    pub(super) fn sync_disk(&mut self, id: NodeId) {
        let (boot, now) = (self.cluster.members[&id].boots, self.cluster.now);
        if self.busy.get(&id).is_some_and(|&(of, until)| of == boot && until > now) {
            return; // This is called again when the disk is done.
        }
        if !self.deliver_receipts(id) {
            let waiting = self.disk(id).waiting();
            if waiting == 0 {
                return;
            }
            let count = self.random.usize(1..=waiting);
            self.trace(|| match waiting {
                1 => format!("{id} syncs"),
                _ => format!("{id} syncs {count} of {waiting} writes"),
            });
            if self.chaos && self.disk(id).installs_next() && self.random.u8(..4) == 0 {
                // An installation has so many steps that a power cut between them is worth more
                // tries.
                let cut = self.random.u64(..16);
                self.disk(id).sim.inject(Fault::PowerCut, cut);
            }
            let vote = self.disk(id).durable().hard_state;
            let progress = self.disk(id).work(count);
            let Some(progress) = self.cluster.unless_failed(id, progress) else { return };
            let now_durable = self.disk(id).durable().hard_state;
            if vote != now_durable
                && now_durable.voted_for.is_some()
                && self.inject_at_fault_point(id, Moment::VoteUnsent)
            {
                // No other node learns of the vote.
                self.disk(id).take_receipts().for_each(drop);
                return self.crash(id);
            }
            let took = self.disk(id).sim.take_cost();
            if let StoreProgress::NoSpace = progress {
                self.report.disks.waits_for_room += 1;
                self.trace(|| format!("{id} waits for room"));
                let wait = self.random_delay(Duration::from_millis(100));
                return self.schedule(wait, SimEvent::Sync(id, boot));
            }
            let leads = self.cluster.node(id).role().0 == RoleKind::Leader;
            if self.chaos && leads && took > self.max_election_timeout() {
                self.count_fault(Kind::SlowLeaderDisk);
            }
            if took > Duration::ZERO {
                self.busy.insert(id, (boot, now.after(took)));
                return self.schedule(took, SimEvent::Sync(id, boot));
            }
            self.deliver_receipts(id);
        }
        self.poll_soon(id);
        if !self.is_running(id) {
            return;
        }
        if self.disk(id).waiting() > 0 {
            self.schedule_sync(id);
        } else if self.random.u8(..4) == 0 {
            self.schedule(Duration::from_millis(10), SimEvent::SyncMarker(id, boot));
        }
    }

    /// Passes the available receipts to a node. Returns false if there are none.
    fn deliver_receipts(&mut self, id: NodeId) -> bool {
        let mut some = false;
        for receipt in self.disk(id).take_receipts() {
            let now = self.cluster.clock(id);
            self.delays(id).on_receipt(now);
            self.deliver_receipt(id, Input::Written(receipt));
            some = true;
        }
        some
    }

    pub(super) fn write_sync_marker(&mut self, id: NodeId) {
        // The last room on a full disk is reserved for votes.
        if self.disk(id).waiting() == 0 {
            let marked = self.disk(id).write_sync_marker();
            self.cluster.unless_failed(id, marked);
        }
    }

    /// Lets some node take a step of a scrub, and carries out the repair that it requests.
    pub(super) fn scrub(&mut self) {
        if let Some(id) = self.pick_running_node() {
            let repair = self.disk(id).scrub();
            match self.cluster.unless_failed(id, repair) {
                None | Some(Repair::None) => {}
                Some(repair @ Repair::Entries { .. }) => {
                    self.trace(|| format!("{id} is to write a damaged segment again"));
                    self.cluster.members.get_mut(&id).expect("it was scrubbed just now").repair =
                        repair;
                    self.poll(id);
                    if self.is_running(id) {
                        self.schedule_sync(id);
                    }
                }
                Some(Repair::Snapshot) => {
                    self.trace(|| format!("{id} has a damaged snapshot"));
                    self.without_snapshot.insert(id);
                }
            }
        }
        // Nodes with a damaged snapshot write it again or take a newer one: peers may need it
        // before anything new can be committed.
        for id in self.without_snapshot.clone() {
            if self.is_running(id) && self.cluster.rewrite_snapshot(id) {
                self.trace(|| format!("{id} writes its snapshot again"));
                self.without_snapshot.remove(&id);
            } else {
                self.take_snapshot(id);
            }
        }
        let wait = self.random_delay(self.options.scrub_interval * 2);
        self.schedule(wait, SimEvent::Scrub);
    }

    /// Records that a node must take another snapshot, if its newest one turned out damaged.
    pub(super) fn flag_damaged_snapshot(&mut self, id: NodeId) {
        if let Some(snapshot) = self.is_running(id).then(|| self.cluster.node(id).status().snapshot)
            && let Some(snapshot) = snapshot
            && !self.disk(id).holds_snapshot(snapshot)
        {
            self.without_snapshot.insert(id);
        }
    }

    /// Causes a fault on the disk of some node.
    pub(super) fn inject_disk_fault(&mut self) {
        if !self.chaos {
            return;
        }
        let wait = self.random_delay(self.options.disk_fault_interval * 2);
        self.schedule(wait, SimEvent::DiskFault);
        if !self.may_inject_fault() {
            return;
        }
        match self.random.u8(..7) {
            0 | 1 => return self.inject_bit_rot(),
            2 | 3 => return self.inject_file_fault(),
            _ => {}
        }
        let Some(id) = self.pick_running_node() else { return };
        let soon = self.random.u64(..20);
        let error = |on: Operation| FaultRule::new(Fault::Error).on(&[on]).after(soon / 8);
        let longer = self.random_delay(self.max_election_timeout() * 4);
        let kind = self.random.u8(..8);
        let sim = self.disk(id).sim.clone();
        match kind {
            0 | 1 => sim.inject(Fault::PowerCut, soon),
            2 => sim.inject(Fault::Error, soon),
            3 => sim.add_fault(error(Operation::Sync)),
            4 => sim.add_fault(error(Operation::Write)),
            5 => sim.add_fault(error(Operation::Read)),
            6 => {
                self.fill_disks(id, soon, longer);
            }
            _ => {
                let leader = self.pick_leader().filter(|_| self.random.bool());
                let each = if self.random.bool() { longer } else { longer + TOLERATED_STALL };
                self.inject_slow_syncs(leader.unwrap_or(id), each, 1 + soon / 8);
            }
        }
        let kinds = ["cut", "cut", "error", "sync error", "write error", "read error", "full"];
        let kind = kinds.get(usize::from(kind)).unwrap_or(&"slow");
        self.trace(|| format!("{id} is to have a fault of its disk: {kind}, {soon}"));
    }

    /// Fills a disk for a while, perhaps others as well.
    fn fill_disks(&mut self, id: NodeId, soon: u64, longer: Duration) {
        let others = self.random.bool();
        for other in self.cluster.ids() {
            if other == id || others && self.random.bool() {
                let sim = &self.disk(other).sim;
                sim.set_capacity(Some(sim.used_bytes() + 512 * soon));
                let refusals = sim.stats().space_refusals;
                self.trouble.full.insert(other, refusals);
                self.schedule(longer, SimEvent::Room(other));
            }
        }
    }

    /// Counts the case that several disks are full at the same time and have refused an operation.
    fn count_simultaneous_full_disks(&mut self) {
        let refuses = |(id, before): (&NodeId, &u64)| {
            let member = self.cluster.members.get(id);
            member.is_some_and(|it| it.disk.sim.stats().space_refusals > *before)
        };
        if self.trouble.full.iter().filter(|&it| refuses(it)).count() > 1 {
            self.count_fault(Kind::FullDisks);
            self.trouble.full.clear();
        }
    }

    /// Makes the next `times` syncs of a disk take this long.
    fn inject_slow_syncs(&mut self, id: NodeId, each: Duration, times: u64) {
        let slow = FaultRule::new(Fault::Slow(each)).on(&[Operation::Sync]);
        self.disk(id).sim.add_fault(slow.times(times));
    }

    pub(super) fn free_disk_space(&mut self, id: NodeId) {
        self.count_simultaneous_full_disks();
        self.trouble.full.remove(&id);
        if self.cluster.members.contains_key(&id) {
            self.trace(|| format!("{id} has room again"));
            self.disk(id).sim.set_capacity(None);
        }
    }

    /// Changes bytes on a disk. The node restarts later, so that it reads them.
    pub(super) fn inject_bit_rot(&mut self) {
        let Some(victim) = self.pick_disk_victim() else { return };
        for _ in 0..self.random.u8(1..=2) {
            if let Some((kind, damage)) = self.disk(victim).inject_bit_rot() {
                self.count_fault(kind);
                self.trace(|| format!("the disk of {victim} rots: {damage}"));
                self.report.disks.disks_damaged += 1;
            }
        }
        let wait = self.random_delay(self.max_election_timeout() * 8);
        let boot = self.cluster.members[&victim].boots;
        self.schedule(wait, SimEvent::Crash(victim, boot));
    }

    /// Changes the files of a node that does not run.
    pub(super) fn inject_file_fault(&mut self) {
        let Some(victim) = self.pick_disk_victim() else { return };
        self.crash(victim);
        if self.cluster.is_up(victim) || self.has_unrepaired_data_loss() {
            return;
        }
        if let Some((kind, what)) = self.disk(victim).inject_file_fault() {
            self.count_fault(kind);
            self.trace(|| format!("the disk of {victim}: {what}"));
            self.report.disks.disks_damaged += u64::from(self.disk(victim).is_damaged());
        }
    }

    /// Crashes a node, half of the time in the middle of a disk operation.
    pub(super) fn crash(&mut self, id: NodeId) {
        if !self.cluster.is_up(id) {
            return;
        }
        self.report.crashes += 1;
        let waiting = self.disk(id).waiting();
        if waiting > 0 && self.random.bool() {
            let (cut, count) = (self.random.u64(..5), self.random.usize(1..=waiting));
            self.trace(|| format!("{id} loses power {cut} operations into the next of {waiting}"));
            self.disk(id).sim.inject(Fault::PowerCut, cut);
            let _cut_off = self.disk(id).work(count);
        }
        let lost = self.disk(id).waiting();
        self.report.writes_lost += lost as u64;
        self.trace(|| match lost {
            0 => format!("{id} crashes"),
            1 => format!("{id} crashes, 1 write was not begun"),
            _ => format!("{id} crashes, {lost} writes were not begun"),
        });
        self.cluster.stop(id);
        if self.random.bool() {
            self.broadcast_peer_gone(id);
        }
        self.on_node_stopped(id);
    }

    /// Cleans up after nodes that stopped because of a disk error.
    pub(super) fn reap_failed_nodes(&mut self) {
        for (id, error) in std::mem::take(&mut self.cluster.failed) {
            assert!(self.chaos, "{id}: {error}");
            self.report.disks.ended_by_disk += 1;
            self.trace(|| format!("{id} ends: {error}"));
            self.on_node_stopped(id);
        }
    }

    fn on_node_stopped(&mut self, id: NodeId) {
        self.unpolled.remove(&id);
        self.paused.remove(&id);
        self.trouble.held.remove(&id);
        self.without_snapshot.remove(&id);
        let wait = self.random_downtime();
        self.schedule(wait, SimEvent::Restart(id));
    }

    /// Starts a stopped node. The start may fail again at any point.
    pub(super) fn restart(&mut self, id: NodeId) {
        if self.cluster.is_up(id) || !self.cluster.members.contains_key(&id) {
            return;
        }
        let image = self.random.bool();
        if self.chaos {
            self.inject_boot_faults(id);
        }
        let before = image.then(|| self.disk(id).image());
        let faults = self.disk(id).fault_count();
        let Err(error) = self.cluster.restart(id) else {
            let found = self.disk(id).recovery_report.clone();
            self.report.disks.count_start(&found);
            let (boot, at) = (self.boot_count(id), self.cluster.replica(id).applied());
            self.trace(|| {
                let snapshot = match at {
                    LogPosition::ZERO => String::new(),
                    at => format!(", restores a snapshot as of {at}"),
                };
                format!(
                    "{id} starts, boot {boot}: {}{snapshot}",
                    transcript::format_recovery(&found)
                )
            });
            return self.open_endpoint(id);
        };
        self.trace(|| format!("{id} does not start: {error}"));
        let injected = self.disk(id).fault_count() > faults;
        let hopeless = error.is_safety_refusal() || !injected && self.disk(id).is_permanent(&error);
        self.cluster.stop(id);
        if hopeless {
            self.report.disks.refusals += 1;
            return self.destroy_and_replace(id);
        }
        let excused = injected && self.chaos;
        assert!(excused, "{id} does not start, and nothing is wrong with its disk: {error}");
        self.report.disks.starts_failed += 1;
        // The node never ran in this boot, so no other node heard from it: the old state of its
        // disk is as good.
        if before.is_some_and(|image| self.disk(id).restore_image(&image)) {
            self.count_fault(Kind::ImageRestored);
            self.trace(|| format!("the disk of {id} is what it was before"));
        }
        let wait = self.random_delay(self.max_election_timeout());
        self.schedule(wait, SimEvent::Restart(id));
    }

    fn inject_boot_faults(&mut self, id: NodeId) {
        let (kind, soon) = (self.random.u8(..40), self.random.u64(..24));
        let short_io = self.options.short_io;
        let sim = &self.disk(id).sim;
        match kind {
            0 | 1 => sim.inject(Fault::PowerCut, soon),
            2 => sim.inject(Fault::Error, soon),
            3 => sim.add_fault(FaultRule::new(Fault::Error).on(Operation::READ_ONLY).after(soon)),
            _ => {}
        }
        if short_io {
            let moves = FaultRule::new(Fault::Interrupted).on(&[Operation::Read, Operation::Write]);
            sim.add_fault(moves.always().one_in(20));
        }
    }

    /// Such a node rightly ends at that restore, which a slow disk can put off until the faults are over.
    fn awaits_restore_of_damaged_snapshot(&self, id: NodeId) -> bool {
        if !self.cluster.is_up(id) || !self.without_snapshot.contains(&id) {
            return false;
        }
        let applied = self.cluster.replica(id).applied().index;
        self.cluster.node(id).status().snapshot.is_some_and(|it| it.position.index > applied)
    }

    /// Ends all disk faults, and restarts the nodes that have damage which no start has found yet.
    pub(super) fn heal_disks(&mut self) {
        for id in self.cluster.ids() {
            let is_doomed = self.awaits_restore_of_damaged_snapshot(id);
            let disk = self.disk(id);
            disk.sim.clear_faults();
            disk.sim.set_capacity(None);
            let _done_at_once = disk.sim.take_cost();
            // A node whose power failed while its disk did nothing important has not noticed it
            // yet.
            let starts_again = disk.is_damaged() || disk.has_lost_power() || is_doomed;
            if let Some((boot, _)) = self.busy.remove(&id) {
                // From now on the disk has its normal speed, also for its current operation.
                self.schedule(Duration::ZERO, SimEvent::Sync(id, boot));
            }
            if !starts_again {
                continue;
            }
            if self.cluster.is_up(id) {
                self.cluster.stop(id);
                self.unpolled.remove(&id);
            }
            self.restart(id);
        }
    }
}
