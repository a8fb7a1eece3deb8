//! The faults of the random run: short ones at any time, and those that last until all groups have
//! taken a write.

use raft_grpc::{GroupId, NodeId, StateMachine};
use raft_wal::sim::{Fault, FaultRule, Operation};

use super::process::Excuse;
use super::{SimHosts, TEST_TIMEOUT};
use crate::random_slowness::slow_down_at_random;
use crate::{Link, Work};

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
    /// Of a random kind and degree, at this host or at all.
    Slowness,
    HungDisk,
    /// One operation fails, and the system drops its cache.
    DiskError,
    FailedDisk,
    FullDisk,
    NoDescriptors,
}

use HostFault as F;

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
    F::Slowness,
    F::Slowness,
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
    F::HungDisk,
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
        self.machine(id).disk().drop_caches();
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
            host.machine.disk().drop_caches();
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
            F::Slowness => {
                let all = Vec::from_iter(others().chain([machine.clone()]));
                slow_down_at_random(&self.world, &machine, &all);
            }
            F::HungDisk => machine.slow_down(Work::Sync, TEST_TIMEOUT..=TEST_TIMEOUT),
            // Before the first commands, nobody knows whether the state machines keep files.
            _ if self.has_state_files() || self.proposals.borrow().is_empty() => {}
            F::DiskError => {
                let syncs: &[_] = &[Operation::Sync];
                let kinds = self.pick(&[syncs, syncs, Operation::MUTATING, Operation::READ_ONLY]);
                let rule = FaultRule::new(Fault::Error).on(kinds.unwrap_or(syncs));
                let files = self.pick(&["", "group-", "shared."]).unwrap_or_default();
                host.excuse(Excuse::All);
                disk.add_fault(rule.files(files).after(self.random_in(0..4)));
            }
            F::FailedDisk => {
                host.excuse(Excuse::All);
                disk.add_fault(FaultRule::new(Fault::Error).on(Operation::MUTATING).always());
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
}
