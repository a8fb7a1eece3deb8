//! A host of several groups on a machine.

use std::rc::{Rc, Weak};

use raft_grpc::{GroupConfig, GroupId, Host, SharedDiskStats, StartError};
use raft_testkit::{Machine, Task};
use tokio::sync::{Notify, oneshot};

use super::{Cluster, Counter, Node, block_on, id, wait_for};

/// A running host. Its process owns it, because only there can it wait for its threads.
pub struct RunningHost {
    machine: Machine,
    host: Weak<Host>,
    stop: Rc<Notify>,
    boot: Task<()>,
}

impl RunningHost {
    pub fn start(cluster: &Cluster, number: usize) -> Self {
        let (machine, config) =
            (cluster.machine(number).clone(), cluster.configs[number - 1].clone());
        let (stop, (started, mut host)) = (Rc::new(Notify::new()), oneshot::channel());
        let stopped = Rc::clone(&stop);
        let boot = machine.spawn(async move {
            let host = Rc::new(Host::start(config).await.expect("the host starts"));
            let _ = started.send(Rc::downgrade(&host));
            stopped.notified().await;
            Rc::into_inner(host).expect("no group is starting").shutdown().await;
        });
        Self { machine, host: wait_for("a host to start", || host.try_recv().ok()), stop, boot }
    }

    pub fn try_start_group(&self, group: u64) -> Result<Node, StartError> {
        let start =
            async move |host: &Host| host.start_group(GroupId(group), Counter::default()).await;
        self.call(start).map(|started| Node::new(&self.machine, started))
    }

    pub fn start_group(&self, group: u64) -> Node {
        self.try_start_group(group).expect("the group starts")
    }

    pub fn try_start_group_with(
        &self,
        group: u64,
        config: GroupConfig,
    ) -> Result<Node, StartError> {
        let start = async move |host: &Host| {
            host.start_group_with(GroupId(group), config, Counter::default()).await
        };
        self.call(start).map(|started| Node::new(&self.machine, started))
    }

    pub fn found(&self, group: u64, initial_members: &[usize]) -> Node {
        let config = GroupConfig::found(initial_members.iter().copied().map(id));
        self.try_start_group_with(group, config).expect("the group starts")
    }

    pub fn join(&self, group: u64) -> Node {
        self.try_start_group_with(group, GroupConfig::join()).expect("the group starts")
    }

    pub fn delete_group(&self, group: u64) {
        self.call(async move |host| host.delete_group(GroupId(group)).await)
            .expect("it is deleted");
    }

    /// Begins work in the host's process.
    pub fn spawn<T: 'static>(&self, work: impl AsyncFnOnce(&Host) -> T + 'static) -> Task<T> {
        let host = self.host.upgrade().expect("it runs");
        self.machine.spawn(async move { work(&host).await })
    }

    pub fn call<T: 'static>(&self, work: impl AsyncFnOnce(&Host) -> T + 'static) -> T {
        block_on(self.spawn(work))
    }

    pub fn disk_stats(&self) -> SharedDiskStats {
        self.host.upgrade().expect("it runs").disk_stats()
    }

    pub fn stop(self) {
        self.stop.notify_one();
        block_on(self.boot);
        self.machine.kill();
    }

    pub fn kill(self) {
        self.machine.kill();
    }
}
