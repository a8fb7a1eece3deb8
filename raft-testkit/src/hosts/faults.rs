//! The faults of the random run: short ones at any time, and those that last until all groups have
//! taken a write.

use std::time::Duration;

use raft_grpc::{Consistency, GroupId, NodeId, ReadError, StateMachine};
use raft_wal::sim::{Fault, FaultRule, Operation};

use super::process::Excuse;
use super::{SimHosts, TEST_TIMEOUT};
use crate::Link;

/// So many proposals without an answer show that a group is down, and not that its clients only read.
const PROPOSALS_MIN: u64 = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostFault {
    PowerCut,
    Blackout,
    PowerCutInWrite,
    Restart,
    CutOff,
    OneWayCut,
    LargePacketsLost,
    Pause,
    HungApply,
    SlowDisk,
    /// One operation fails, and the system drops its cache.
    DiskError,
    FailedDisk,
    FullDisk,
    NoDescriptors,
}

use HostFault as F;

/// The ten seconds for which an ended group waits for its snapshot, and a margin.
const CLOSING_MAX: Duration = Duration::from_secs(12);

const SHORT: &[HostFault] = &[
    F::PowerCut,
    F::PowerCut,
    F::Blackout,
    F::PowerCutInWrite,
    F::PowerCutInWrite,
    F::Restart,
    F::CutOff,
    F::CutOff,
    F::OneWayCut,
    F::Pause,
    F::HungApply,
    F::SlowDisk,
    F::DiskError,
    F::DiskError,
    F::DiskError,
    F::FullDisk,
    F::NoDescriptors,
];

pub(super) const LASTING: &[HostFault] = &[
    F::PowerCut,
    F::CutOff,
    F::OneWayCut,
    F::LargePacketsLost,
    F::Pause,
    F::HungApply,
    F::FailedDisk,
    F::FullDisk,
    F::NoDescriptors,
];

impl<S: StateMachine> SimHosts<S> {
    /// Ends with healthy hosts.
    pub(super) async fn inject_faults(&self) {
        for _ in 0..self.random_in(0..4) {
            self.sleep_ms(1..400).await;
            self.inject(self.random_host(), self.pick(SHORT).unwrap_or(F::Restart));
        }
        self.sleep_ms(1..800).await;
        self.restart_groups_on_faulty_disks().await;
        self.heal();
    }

    /// Fails one sync of the log, and starts a group again without its host when the cache is gone.
    pub(super) async fn fail_sync(&self, id: NodeId, group: GroupId) {
        tracing::info!("a sync of the log will fail on {id}");
        let rule = FaultRule::new(Fault::Error).on(&[Operation::Sync]);
        self.host(id).excuse(Excuse::All);
        self.machine(id).disk().add_fault(rule.files("shared.").after(self.random_in(0..4)));
        self.sleep_ms(20..200).await;
        let config = self.stop_on(id, group).await;
        self.machine(id).disk().forget_cache();
        config.into_iter().for_each(|config| self.host(id).assign(group, config));
        self.sleep_ms(100..300).await;
        self.heal();
        self.await_service(group).await;
    }

    /// A program may start a group again without its host, after the system has dropped its cache.
    async fn restart_groups_on_faulty_disks(&self) {
        let faulty = self.hosts.iter().filter(|it| it.1.troubles().excuse.get() == Excuse::All);
        for (&id, host) in faulty.filter(|it| it.1.machine.is_running()) {
            tracing::info!("{id} drops its cache, and starts its groups again");
            host.machine.disk().forget_cache();
            host.restart_groups();
            self.sleep_ms(100..500).await;
        }
    }

    /// Whether the state machines have files, which must not meet the errors of a disk.
    pub(super) fn has_state_files(&self) -> bool {
        let names = self.hosts.values().flat_map(|it| it.machine.disk().names());
        names.into_iter().any(|name| name.starts_with("state"))
    }

    pub(super) fn inject(&self, id: NodeId, fault: HostFault) {
        let (host, machine, disk) = (self.host(id), self.machine(id), self.machine(id).disk());
        let others = || self.hosts().into_iter().filter(|&it| it != id).map(|it| self.machine(it));
        tracing::info!("{id} gets the fault {fault:?}");
        match fault {
            F::PowerCut => machine.power_off(),
            F::Blackout => others().chain([machine]).for_each(|it| it.power_off()),
            F::PowerCutInWrite => machine.power_off_after(self.random_in(0..40) as u32),
            F::Restart => self.restart(id),
            F::CutOff => others().for_each(|it| self.world.cut(&machine, &it)),
            F::OneWayCut => {
                self.world.set_link(&machine, &self.machine(self.random_host()), Link::CUT);
            }
            F::LargePacketsLost => others().for_each(|it| {
                self.world.set_link(&machine, &it, Link::with_mtu(200));
                self.world.set_link(&it, &machine, Link::with_mtu(200));
            }),
            F::Pause => machine.pause(),
            F::HungApply => machine.stall_threads(Some("apply")),
            F::SlowDisk => machine.set_sync_time(Some(Duration::from_millis(200))),
            // Before the first commands, nobody knows whether the state machines keep files.
            _ if self.has_state_files() || self.proposals.borrow().is_empty() => {}
            F::DiskError => {
                let syncs: &[_] = &[Operation::Sync];
                let kinds = self.pick(&[syncs, syncs, Operation::CHANGES, Operation::LOOKS]);
                let rule = FaultRule::new(Fault::Error).on(kinds.unwrap_or(syncs));
                let files = self.pick(&["", "group-", "shared."]).unwrap_or_default();
                host.excuse(Excuse::All);
                disk.add_fault(rule.files(files).after(self.random_in(0..4)));
            }
            F::FailedDisk => {
                host.excuse(Excuse::All);
                disk.add_fault(FaultRule::new(Fault::Error).on(Operation::CHANGES).always());
            }
            F::FullDisk => {
                host.excuse(Excuse::Starts);
                disk.set_capacity(Some(disk.used_bytes() + self.random_in(0..4096)));
            }
            F::NoDescriptors => {
                host.excuse(Excuse::Starts);
                machine.exhaust_descriptors(true);
            }
        }
    }

    /// Holds a fault until each group that has a majority without the victim has taken a write.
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
        let deadline = self.world.now() + TEST_TIMEOUT / 2;
        while !waiting.is_empty()
            && !self.proposals.borrow().is_empty()
            && self.world.now() < deadline
        {
            self.sleep_ms(100..200).await;
            waiting.retain(|it| progress(it.0).1 == it.1);
        }
        if let Some((group, ..)) =
            waiting.iter().find(|it| progress(it.0).2 >= it.2 + PROPOSALS_MIN)
        {
            self.fail(&format!("{group} takes no write while {victim} has the fault {fault:?}"));
        }
        if fault == F::FailedDisk && self.host(victim).troubles().has_failed.get() {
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
