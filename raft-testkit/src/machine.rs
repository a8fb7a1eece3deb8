//! A simulated machine, and what can happen to it.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use fastrand::Rng;
use raft_env::sync::lock;
use raft_wal::sim::SimDisk;
use tokio::sync::oneshot;

use crate::connections::ConnectionCount;
use crate::disk::DiskControl;
use crate::fabric::Fabric;
use crate::hooks::{ProcessHooks, WorldHooks};
use crate::invariants::NodeDisk;
use crate::process::{Hardware, SimProcess};
use crate::slowness::{SYNC_TIME_MAX, Slowness, Work};
use crate::sockets::{Dns, NetworkRegistry, Sockets};
use crate::trace::TraceBuffer;

/// The state that the machines of a world share.
pub(crate) struct WorldShared {
    pub(crate) now: Cell<Duration>,
    pub(crate) rng: RefCell<Rng>,
    pub(crate) fabric: RefCell<Fabric>,
    pub(crate) directory: Arc<Mutex<NetworkRegistry>>,
    pub(crate) trace: TraceBuffer,
    pub(crate) hooks: Rc<WorldHooks>,
    pub(crate) epoch: Rc<Cell<Duration>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Halt {
    Paused,
    Suspended,
}

/// A machine with an address, a disk and clocks, on which at most one process runs. Clones are the
/// same machine. Only the test may control it, not a task on a machine.
#[derive(Clone)]
pub struct Machine(Rc<MachineState>);

struct MachineState {
    shared: Rc<WorldShared>,
    name: Arc<str>,
    ip: Cell<IpAddr>,
    hardware: RefCell<Hardware>,
    process: RefCell<Option<SimProcess>>,
    halt: Cell<Option<Halt>>,
    is_on: Cell<bool>,
}

impl Machine {
    pub(crate) fn new(shared: &Rc<WorldShared>, name: &str, ip: IpAddr) -> Self {
        let hardware = Hardware {
            disk: SimDisk::new(shared.rng.borrow_mut().u64(..)),
            control: Arc::default(),
            sockets: Sockets {
                ip,
                directory: Arc::clone(&shared.directory),
                dns: Arc::default(),
                connections: Arc::default(),
            },
            clock_offset_ms: Rc::default(),
            epoch: Rc::clone(&shared.epoch),
        };
        Self(Rc::new(MachineState {
            shared: Rc::clone(shared),
            name: name.into(),
            ip: Cell::new(ip),
            hardware: RefCell::new(hardware),
            process: RefCell::default(),
            halt: Cell::default(),
            is_on: Cell::new(false),
        }))
    }

    /// Its name in the trace.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Its address.
    #[must_use]
    pub fn ip(&self) -> IpAddr {
        self.0.ip.get()
    }

    /// Turns the machine off, and gives it another address of the [world](crate::World).
    pub fn move_to(&self, ip: IpAddr) {
        self.power_off();
        self.0.ip.set(ip);
        self.0.hardware.borrow_mut().sockets.ip = ip;
    }

    /// Runs a task in the machine's process. Turns the machine on and starts a process if
    /// necessary.
    ///
    /// # Panics
    /// If another machine with the same address is turned on.
    pub fn spawn<T: 'static>(&self, task: impl Future<Output = T> + 'static) -> Task<T> {
        let MachineState { shared, hardware, process, .. } = &*self.0;
        if !self.0.is_on.replace(true) {
            let is_free = shared.fabric.borrow_mut().online.insert(self.ip());
            assert!(is_free, "another machine is on at the address of {}", self.name());
        }
        self.wake();
        let mut process = process.borrow_mut();
        let process = process.get_or_insert_with(|| {
            let (host, rng) =
                (shared.fabric.borrow().host_id_of(self.ip()), shared.rng.borrow_mut().fork());
            let (hardware, name) = (hardware.borrow().clone(), Arc::clone(&self.0.name));
            lock(&hardware.sockets.connections).clear();
            let disk = NodeDisk::new(hardware.disk.clone(), Arc::clone(&hardware.control));
            let (world, control) = (Rc::clone(&shared.hooks), Arc::clone(&hardware.control));
            let hooks = ProcessHooks::new(world, name, disk, control, !rng.get_seed());
            SimProcess::start(hardware, hooks, host, rng, shared.now.get())
        });
        let (done, result) = oneshot::channel();
        process.spawn(async move { drop(done.send(task.await)) });
        Task(result)
    }

    /// Whether it is turned on, with or without a process.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.0.is_on.get()
    }

    /// Whether it has a process that is neither paused nor suspended.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.next_due().is_some()
    }

    /// The connections that its latest process has opened, by their destination.
    #[doc(hidden)]
    #[must_use]
    pub fn connections(&self) -> BTreeMap<SocketAddr, ConnectionCount> {
        lock(&self.0.hardware.borrow().sockets.connections).clone()
    }

    /// Kills the process, as `kill -9` does: its connections close, and all its writes stay.
    ///
    /// Its threads unwind, so their destructors run. A `join` there returns an error: don't unwrap it,
    /// or the test aborts.
    pub fn kill(&self) {
        self.disk().restart();
        if self.0.halt.take() == Some(Halt::Suspended) {
            self.0.shared.fabric.borrow_mut().online.insert(self.ip());
        }
        // First, or a destructor that uses the disk would wait for ever for the end of a power loss.
        self.with_disk_control(|control| {
            *control = DiskControl { slowness: control.slowness.clone(), ..DiskControl::default() };
        });
        if let Some(process) = self.0.process.take() {
            self.0.shared.trace.lock_lines().is_muted = true;
            process.kill();
            self.0.shared.trace.lock_lines().is_muted = false;
        }
    }

    /// Power loss: a random part of what is not synced is lost, and nothing answers at its address.
    #[doc(alias = "power_loss")]
    pub fn power_off(&self) {
        self.disk().crash();
        self.kill();
        if self.0.is_on.replace(false) {
            self.0.shared.fabric.borrow_mut().online.remove(&self.ip());
        }
    }

    /// Power loss at a crash point: cuts the power after the process has made so many more changes
    /// to the disk.
    #[doc(alias = "crash_point")]
    pub fn power_off_after(&self, changes: u32) {
        self.with_disk_control(|control| control.changes_left = Some(changes));
    }

    /// Stops the process, as `SIGSTOP` does. Its clocks go on, and its sockets receive.
    pub fn pause(&self) {
        if self.is_running() {
            self.0.halt.set(Some(Halt::Paused));
        }
    }

    /// Suspends the machine: nothing answers at its address, and its monotonic clock stands still.
    pub fn suspend(&self) {
        if self.is_running() {
            self.0.halt.set(Some(Halt::Suspended));
            self.0.shared.fabric.borrow_mut().online.remove(&self.ip());
        }
    }

    /// Goes on after [`pause`](Self::pause) or [`suspend`](Self::suspend).
    pub fn resume(&self) {
        let Some(halt) = self.0.halt.take() else { return };
        self.0.shared.fabric.borrow_mut().online.insert(self.ip());
        let now = self.0.shared.now.get();
        self.with_process(|process| process.skip_time(now, halt == Halt::Suspended));
    }

    /// Lets the threads whose name begins with `prefix` hang at one of their next waits, with any
    /// lock that they have just got; `None` lets them go on. `"apply"` is the state machine.
    pub fn stall_threads(&self, prefix: Option<&str>) {
        if let Some(process) = &*self.0.process.borrow() {
            process.stall_threads(prefix.map(Into::into));
        }
    }

    /// Clock skew: sets how far the wall clock is ahead of the true time, or behind.
    pub fn set_clock_offset_ms(&self, offset: i64) {
        self.0.hardware.borrow().clock_offset_ms.set(offset);
    }

    /// Sets how the name server answers this machine.
    pub fn set_dns(&self, dns: Dns) {
        *lock(&self.0.hardware.borrow().sockets.dns) = dns;
    }

    /// The disk, to fill or damage it. It stands for every directory that the process opens as a
    /// log or by [`raft_env::disk`].
    #[must_use]
    pub fn disk(&self) -> SimDisk {
        self.0.hardware.borrow().disk.clone()
    }

    /// Kills the process, and gives the machine an empty disk.
    pub fn wipe(&self) {
        self.kill();
        self.0.hardware.borrow_mut().disk = SimDisk::new(self.0.shared.rng.borrow_mut().u64(..));
    }

    /// Deletes the directory under the running process.
    pub fn delete_directory(&self) {
        let disk = self.disk();
        for name in disk.names() {
            disk.delete(&name);
        }
        self.with_disk_control(|control| control.is_deleted = self.0.process.borrow().is_some());
    }

    /// Fsync latency: lets each sync take a random time up to this one; `None` for a healthy disk.
    /// Syncs in flight end now.
    pub fn set_sync_time(&self, max: Option<Duration>) {
        self.slow_down(Work::Sync, Duration::ZERO..=max.unwrap_or(SYNC_TIME_MAX));
    }

    /// Lets this work take a random time within the range, also after a restart. It applies to any
    /// state machine on `raft-grpc`. If the range changes, such work in progress ends now.
    #[doc(alias = "gray_failure")]
    pub fn slow_down(&self, work: Work, time: RangeInclusive<Duration>) {
        self.with_disk_control(|control| control.slowness.set(work, time));
    }

    /// Gives all work the speed of a healthy machine. Slow work in progress ends now.
    pub fn end_slowness(&self) {
        self.with_disk_control(|control| control.slowness = Slowness::default());
    }

    /// Lets the process fail to open files, as at its limit of descriptors; or no longer.
    #[doc(alias = "EMFILE")]
    pub fn exhaust_descriptors(&self, is_exhausted: bool) {
        self.with_disk_control(|control| control.lacks_descriptors = is_exhausted);
    }

    fn with_disk_control<T>(&self, change: impl FnOnce(&mut DiskControl) -> T) -> T {
        change(&mut lock(&self.0.hardware.borrow().control))
    }

    /// When the process must run next.
    pub(crate) fn next_due(&self) -> Option<Duration> {
        let process = self.0.process.borrow();
        process.as_ref().filter(|_| self.0.halt.get().is_none()).map(|process| process.due)
    }

    /// Brings the process up to date before something happens to it, and lets it run in this tick.
    pub(crate) fn wake(&self) {
        let now = self.0.shared.now.get();
        if self.next_due().is_some_and(|due| due > now) {
            self.with_process(|process| {
                process.run_tasks(now);
                process.due = now;
            });
        }
    }

    pub(crate) fn step(&self, idle_until: Duration) {
        let now = self.0.shared.now.get();
        self.with_process(|process| process.step(now, idle_until));
        if self.with_disk_control(|control| control.has_lost_power) {
            tracing::info!("{} loses its power", self.name());
            self.power_off();
        }
    }

    fn with_process(&self, work: impl FnOnce(&mut SimProcess)) {
        let trace = &self.0.shared.trace;
        trace.lock_lines().source = Some(Arc::clone(&self.0.name));
        self.0.process.borrow_mut().as_mut().map(work);
        trace.lock_lines().source = None;
    }
}

impl PartialEq for Machine {
    fn eq(&self, other: &Self) -> bool {
        Rc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The result of a task on a machine: `None` if it has panicked, or its process was killed.
/// Dropping this does not stop the task.
#[derive(Debug)]
pub struct Task<T>(oneshot::Receiver<T>);

impl<T> Future for Task<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        Pin::new(&mut self.0).poll(cx).map(Result::ok)
    }
}
